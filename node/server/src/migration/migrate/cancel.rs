//! The server's part when SETSLOT ends a migration of which both nodes may have keys. The cluster state machine
//! asks the other node, and keeps the slot open until its owner has them all.

use std::cell::RefCell;
use std::time::{Duration, Instant};

use base::{NodeId, Slot};
use commands::Error;
use resp::Reply;
use runtime::executor;

use crate::client::call::Call;
use crate::cluster_node::handlers::{finish_set_slot, replicate_set_slot};
use crate::core::Core;
use crate::migration::replicas::replicas_reach;
use crate::scripts::spawn_between_scripts;

const NO_ANSWER: Error =
    Error::new("TRYAGAIN The other node of the migration has not said whether it has keys of the slot");

/// How long the reply waits. The slot stays open if the answer is later.
const PATIENCE: Duration = Duration::from_secs(2);

/// The time between two looks for the answer.
const POLL: Duration = Duration::from_millis(1);

/// Replies to STABLE when the other node has answered and the replicas know the result. A slot that is whole is then served
/// again, and the other node keeps its keys if the client's next step takes the slot from it.
pub fn await_other_holder(core: &mut Core, call: &mut Call<'_>, slot: Slot) {
    let (context, mut reply) = (core.exec_context(call.client), Reply::new(call.client.proto()));
    let deadline = Instant::now() + PATIENCE;
    call.client.block();
    core.spawn(move |core| async move {
        await_answer(&core, slot, deadline).await;
        if core.borrow().cluster.has_replicas() {
            let offset = core.borrow_mut().replication.ask_for_offset();
            replicas_reach(&core, offset, |_| Instant::now() < deadline).await;
        }
        let core = &mut *core.borrow_mut();
        match core.cluster.awaits_other_holder(slot) {
            true => core.telemetry.reply_error(&mut reply, &NO_ANSWER),
            false => reply.ok(),
        }
        core.send_blocked_reply(context, &reply, true);
    });
}

/// Runs the `words` of a SETSLOT NODE on the target, when the source has answered that it has no keys of `slot` left.
pub fn claim_if_emptied(core: &mut Core, call: &mut Call<'_>, slot: Slot, words: Vec<String>) {
    let (context, mut reply) = (core.exec_context(call.client), Reply::new(call.client.proto()));
    call.client.block();
    spawn_between_scripts(core, move |core| async move {
        await_answer(&core, slot, Instant::now() + PATIENCE).await;
        let core = &mut *core.borrow_mut();
        let is_overtaken =
            core.cluster.importing_from(slot).is_none() && !core.cluster.serves(slot) || core.pause.is_on();
        let waits = match () {
            () if is_overtaken || core.cluster.awaits_other_holder(slot) => Err(NO_ANSWER),
            () if core.cluster.is_split(slot) => Err(Error::text(format!(
                "ERR The source still has keys in slot {slot}. Migrate those of all databases first, for example with \
                 valkey-cli --cluster fix"
            ))),
            () => replicate_set_slot(
                core,
                &Vec::from_iter(words.iter().map(String::as_str)),
                Some(context.session),
            ),
        };
        if matches!(waits, Ok(true)) {
            return;
        }
        match waits.and_then(|_| finish_set_slot(core, slot, &words, context.session)) {
            Ok(()) => reply.ok(),
            Err(error) => core.telemetry.reply_error(&mut reply, &error),
        }
        core.send_blocked_reply(context, &reply, true);
    });
}

async fn await_answer(core: &RefCell<Core>, slot: Slot, deadline: Instant) {
    while core.borrow().cluster.awaits_other_holder(slot) && Instant::now() < deadline {
        executor::sleep(POLL).await;
    }
}

/// Tells the node `to` whether this one has keys of `slot`. Those that its replicas may still have count too.
pub fn report_keys(core: &mut Core, to: NodeId, slot: Slot) {
    let has_keys = core.data.keys().total_in_slot(slot) > 0 || core.migration.holds_writes_in(slot);
    let now = core.env.bus_now();
    core.cluster.report_keys(to, slot, has_keys, now);
}
