//! The server's part when SETSLOT STABLE cancels a migration of which both nodes may have keys. The cluster state machine
//! asks the other node, and keeps the slot open until its owner has them all.

use std::time::{Duration, Instant};

use base::{NodeId, Slot};
use commands::Error;
use resp::Reply;
use runtime::executor;

use crate::client::call::Call;
use crate::core::Core;
use crate::migration::replicas::replicas_reach;

const NO_ANSWER: Error =
    Error::new("TRYAGAIN The other node of the migration has not said whether it has keys of the slot");

/// How long the reply to STABLE waits. The slot stays open if the answer is later.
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
        while core.borrow().cluster.awaits_other_holder(slot) && Instant::now() < deadline {
            executor::sleep(POLL).await;
        }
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

/// Tells the node `to` whether this one has keys of `slot`. Those that its replicas may still have count too.
pub fn report_keys(core: &mut Core, to: NodeId, slot: Slot) {
    let has_keys = core.data.keys().total_in_slot(slot) > 0 || core.migration.holds_writes_in(slot);
    let now = core.env.bus_now();
    core.cluster.report_keys(to, slot, has_keys, now);
}
