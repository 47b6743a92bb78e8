//! The server's part when SETSLOT STABLE cancels a migration of which both nodes may have keys. The cluster state machine
//! asks the other node, and keeps the slot open until its owner has them all.

use std::time::{Duration, Instant};

use base::{NodeId, Slot};
use commands::Error;
use resp::Reply;
use runtime::executor;

use crate::client::call::Call;
use crate::migration::migrate::MigrateHost;
use crate::migration::replicas::replicas_reach;

const NO_ANSWER: Error =
    Error::new("TRYAGAIN The other node of the migration has not said whether it has keys of the slot");

/// How long the reply to STABLE waits. The slot stays open if the answer is later.
const PATIENCE: Duration = Duration::from_secs(2);

/// The time between two looks for the answer.
const POLL: Duration = Duration::from_millis(1);

/// Replies to STABLE when the other node has answered and the replicas know the result. A slot that is whole is then served
/// again, and the other node keeps its keys if the client's next step takes the slot from it.
pub fn await_other_holder(host: &mut impl MigrateHost, call: &mut Call<'_>, slot: Slot) {
    let (context, mut reply) = (host.exec_context(call.client), Reply::new(call.client.proto()));
    let deadline = Instant::now() + PATIENCE;
    call.client.block();
    host.spawn(move |host| async move {
        while host.borrow().cluster().awaits_other_holder(slot) && Instant::now() < deadline {
            executor::sleep(POLL).await;
        }
        if host.borrow().cluster().has_replicas() {
            let offset = host.borrow_mut().replication_mut().ask_for_offset();
            replicas_reach(&host, offset, |_| Instant::now() < deadline).await;
        }
        let host = &mut *host.borrow_mut();
        match host.cluster().awaits_other_holder(slot) {
            true => host.telemetry_mut().reply_error(&mut reply, &NO_ANSWER),
            false => reply.ok(),
        }
        host.send_blocked_reply(context, &reply, true);
    });
}

/// Tells the node `to` whether this one has keys of `slot`. Those that its replicas may still have count too.
pub fn report_keys(host: &mut impl MigrateHost, to: NodeId, slot: Slot) {
    let has_keys = host.data().keys().total_in_slot(slot) > 0 || host.migration().holds_writes_in(slot);
    let now = host.env().bus_now();
    host.cluster_mut().report_keys(to, slot, has_keys, now);
}
