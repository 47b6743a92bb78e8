//! What happens to a blocked command when its slot moves.
//!
//! A client of a core's own port is redirected. The command of an ingress client follows its slot to another core,
//! because such a client knows no redirection.

use base::Slot;
use base::probe::{self, Mark};
use cluster::{NodeIndex, Owner};
use commands::table::{CrossCore, Lend};
use commands::{Args, Origin, table};

use crate::blocking::unblock::cancel_blocked;
use crate::blocking::{Blocked, offload_restore, unblock};
use crate::client::reply_queue::ReplyEntry;
use crate::core::Core;
use crate::core::message::Message;
use crate::process::session::SessionId;
use crate::route::{Route, RouteFlags, blocked_client_error, core_of_node, ingress_reads_replicas, refusal};

/// How often a wait is passed on in a row. The limit breaks a loop between cores that each take the other for the owner.
const HOPS_MAX: u8 = 8;

/// Removes the wait of an ingress client. For a client of this core, the command counts as forwarded from now on.
pub fn take_ingress_wait(core: &mut Core, session: SessionId) -> Option<Blocked> {
    let Core { env, clients, blocked, .. } = core;
    let context = &mut blocked.get_mut(session)?.context;
    if context.reply_seq.is_none() && session.core == env.index() {
        let client = clients.of_mut(session).filter(|client| client.is_ingress())?;
        client.await_sibling();
        context.user = Some(client.user().id());
        context.reply_seq = clients.reserve_reply_of(session, ReplyEntry::Pending);
        clients.of_mut(session)?.end_wait();
    }
    let wait = blocked.remove(session);
    core.update_event_recording();
    wait
}

/// Sends a wait to `node`, if that is a sibling and the client is one of the ingress. Returns whether it did.
pub(super) fn pass_wait(core: &mut Core, session: SessionId, node: NodeIndex) -> bool {
    let may_hop = core.blocked.get(session).is_some_and(|wait| wait.hops < HOPS_MAX);
    let Some(core_index) = core_of_node(&core.cluster, node).filter(|_| may_hop) else {
        return false;
    };
    let Some(wait) = take_ingress_wait(core, session) else { return false };
    probe::mark(Mark::BlockedClientFollowsSlot);
    core.mesh.send_in_order(core_index, || Message::Wait(Box::new(wait.copied())));
    true
}

/// Takes a wait from a sibling. Its keys may have been written, and its slot may have moved on, since it left.
pub fn adopt_wait(core: &mut Core, mut wait: Blocked) {
    let (session, slot) = (wait.context.session, wait.slot);
    let Core { cluster, blocked, .. } = core;
    let has_arrived = cluster.migrating_to(slot).is_none()
        && (cluster.serves(slot) || cluster.importing_from(slot).is_some());
    wait.hops = if has_arrived { 0 } else { wait.hops + 1 };
    blocked.add_as_due(wait);
    core.update_event_recording();
    core.scheduler.wake_cron();
    end_wait_if_hopeless(core, session, slot);
    confirm_wait(core, session);
    offload_restore(core, session);
    core.serve_blocked();
}

/// Sends a wait after its keys if MIGRATE has taken them to a sibling, or redirects it. Returns whether it is gone.
pub(super) fn follow_migrated_keys(core: &mut Core, session: SessionId, slot: Slot, args: &Args<'_>) -> bool {
    let Some(wait) = core.blocked.get(session) else { return false };
    // Other commands can wait without their keys until the slot has moved. XREADGROUP would report that its group is
    // gone, and a move would create its destination again.
    let is_move = wait.command.cross_core == CrossCore::Lend(Lend::Move);
    let needs_keys = (wait.is_xreadgroup() || is_move) && core.cluster.migrating_to(slot).is_some();
    match core.route(wait.command, args, wait.context.db, slot, RouteFlags::default()) {
        Route::Ask(node) if pass_wait(core, session, node) => true,
        route @ (Route::Ask(_) | Route::Refuse(_)) if needs_keys => {
            let transport = core.clients.of(session).map(|client| client.transport()).unwrap_or_default();
            let error = refusal(route, &core.cluster, slot, transport);
            cancel_blocked(core, session, Some(&error));
            true
        }
        _ => false,
    }
}

/// Asks the client's core about a wait that has come late or by a detour. The message that ends it may have come first.
pub fn confirm_wait(core: &mut Core, session: SessionId) {
    match core.blocked.get(session) {
        None => {}
        Some(_) if session.core == core.env.index() => end_unwanted_wait(core, session, session.core),
        Some(_) => core.mesh.send(session.core, || Message::ConfirmWait(session)),
    }
}

/// Ends the wait at `core_index` of a client of this core, if the client has closed or was unblocked.
pub fn end_unwanted_wait(core: &mut Core, session: SessionId, core_index: u16) {
    let Core { env, mesh, clients, .. } = core;
    let open = clients.of(session).filter(|client| client.is_open());
    let Some(with_error) = open.map_or(Some(false), |client| client.unblocked_with_error()) else { return };
    match core_index == env.index() {
        true => unblock(core, session, with_error),
        false => mesh.send_in_order(core_index, || Message::Unblock { session, with_error }),
    }
}

/// After a change of the cluster: ends the waits that can never succeed, because the cluster is down or this core no
/// longer serves the slot. Cross-core waits with such a key run again: they follow it, or fail.
pub fn end_hopeless_waits(core: &mut Core) {
    let Core { cluster, blocked, .. } = core;
    let is_gone = |slot| !cluster.is_ok() || !cluster.serves(slot);
    if !blocked.waits_in_any(is_gone) {
        return;
    }
    for (session, slot) in blocked.in_slots(is_gone) {
        match slot {
            Some(slot) => end_wait_if_hopeless(core, session, slot),
            None => core.blocked.make_due(session),
        }
    }
}

/// The same for one wait, unless it can go on at a sibling.
fn end_wait_if_hopeless(core: &mut Core, session: SessionId, slot: Slot) {
    let is_importing = core.migration.is_importing(slot);
    let may_read_replica = ingress_reads_replicas(&core.env, &core.cluster);
    let Core { clients, cluster, blocked, .. } = core;
    if is_importing && cluster.myself().is_master() {
        // Only the client that sends the slot can wait here, and it must finish.
        return;
    }
    let client = clients.of(session);
    let is_readonly = client.is_some_and(|client| client.is_readonly());
    // A wait of the ingress also stays at a replica whose siblings are promoted before it.
    let only_reads = blocked.get(session).is_some_and(|wait| {
        (is_readonly || wait.context.origin == Origin::Ingress && may_read_replica)
            && !wait.command.has(table::WRITE)
    });
    let transport = client.map(|client| client.transport()).unwrap_or_default();
    let Some(error) = blocked_client_error(cluster, slot, only_reads, transport) else { return };
    match (cluster.is_ok(), cluster.owner(slot)) {
        (true, Owner::Node(node)) if pass_wait(core, session, node) => {}
        _ => {
            probe::mark(Mark::BlockedClientIsTurnedAway);
            cancel_blocked(core, session, Some(&error));
        }
    }
}
