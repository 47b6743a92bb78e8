//! Blocks a command, and runs it again when its keys are written.

use base::probe::{self, Mark};
use base::{Slot, key_slot};
use commands::{Args, ExpiredKeys};
use resp::Reply;
use store::types::Stream;

use crate::blocking::claims::{Pop, try_pop};
use crate::blocking::moving::follow_migrated_keys;
use crate::blocking::unblock::cancel_blocked;
use crate::blocking::{Blocked, WaitResult, finish_blocked, offload_restore};
use crate::client::connection::Client;
use crate::client::postponed::Postponed;
use crate::command::Demand;
use crate::connections::log_clients::set_log_client;
use crate::connections::permissions::permit_session;
use crate::core::Core;
use crate::exec::admission;
use crate::mesh::frame::Words;
use crate::process::session::SessionId;
use crate::writes::with_expired_keys;
use crate::{migration, tracking};

/// Keeps a command that has found nothing, after it ran for `spent_ns`. A blocked client whose command has run again
/// keeps its place in the queue.
pub fn block_client(core: &mut Core, session: SessionId, spent_ns: u64, new_wait: impl FnOnce() -> Blocked) {
    let Core { telemetry, blocked, .. } = core;
    // A command that follows its slot can overtake the end of the client's last cross-core wait.
    if let Some(earlier) = blocked.get_mut(session).filter(|earlier| !earlier.is_copy()) {
        earlier.spent_ns += spent_ns;
        return;
    }
    let mut wait = new_wait();
    (wait.spent_ns, wait.bytes) = (spent_ns, telemetry.request_bytes());
    blocked.add(wait);
    core.update_event_recording();
    offload_restore(core, session);
}

/// Serves blocked clients in their order. Returns true if it stopped at a cross-core wait, which takes a cross-core
/// transaction.
pub fn serve_local_waiters(core: &mut Core) -> bool {
    let needs_lock = serve_in_order(core);
    // The pops behind such a wait must not take from their later keys meanwhile.
    core.mesh.gates_mut().show_unserved(core.blocked.has_written_keys());
    needs_lock
}

fn serve_in_order(core: &mut Core) -> bool {
    // A transaction or a suspended script may still change these keys.
    if !core.blocked.has_due() || core.scripting.is_busy() || core.propagation.in_batch() {
        return false;
    }
    // The command that wrote the key may have taken long, so the key may have expired by now.
    core.update_clock();
    while let Some((session, key)) = core.blocked.next_due() {
        let Some(key) = key else { return true };
        // A closed client keeps its wait until it is removed, and must take nothing meanwhile.
        let is_closed = core.clients.of(session).is_some_and(Client::is_closed);
        if is_closed || core.blocked.get(session).is_some_and(Blocked::has_ended) {
            core.blocked.take_due();
            core.blocked.leave_queue(session, &key);
            continue;
        }
        let servable = core.blocked.get(session).filter(|wait| {
            let entry = core.data.keys().get_in(wait.context.db, key_slot(&key), &key);
            let entry = entry.filter(|entry| !entry.is_expired(core.env.now_ms()));
            wait.accepts(entry)
        });
        if servable.is_some_and(Blocked::is_cross_core) {
            match try_pop(core, session, Some(&key)) {
                Pop::Done => continue,
                Pop::Nothing | Pop::NeedsLock => return true,
            }
        }
        if servable.is_some() {
            core.blocked.take_due();
            rerun_blocked(core, session);
        } else {
            core.blocked.skip_alike();
        }
    }
    false
}

/// Whether a blocked command must not run now: its slot is being migrated, it is paused, or a script is suspended.
pub(super) fn is_held_back(core: &Core, wait: &Blocked) -> bool {
    admission::check_owner(core, Demand::resumed(wait.command), core.migration.holds_writes_in(wait.slot))
        .is_err()
}

/// Runs the command of a blocked client again. The client gets its reply, or stays blocked and keeps its place.
pub fn rerun_blocked(core: &mut Core, session: SessionId) {
    as_sender_of(core, session, |core| rerun(core, session));
}

/// Runs `work` for a blocked command. A large RESTORE of a slot migration runs like the other commands of its source.
pub(super) fn as_sender_of<R>(core: &mut Core, session: SessionId, work: impl FnOnce(&mut Core) -> R) -> R {
    match core.blocked.get(session).filter(|wait| wait.payload().is_some()).map(|wait| wait.slot) {
        Some(slot) if core.migration.is_importing(slot) => with_expired_keys(core, ExpiredKeys::Keep, work),
        _ => work(core),
    }
}

fn rerun(core: &mut Core, session: SessionId) {
    let Some(wait) = core.blocked.get(session).filter(|wait| !wait.is_cross_core()) else { return };
    if is_held_back(core, wait) {
        probe::mark(Mark::BlockedClientIsHeldBack);
        return core.postponed.push(Postponed::Wait(session));
    }
    run_again(core, session, None);
}

/// Runs a blocked command that nothing holds back. If this core has taken its claim, it finds a key in the slot `claimed`.
pub(super) fn run_again(core: &mut Core, session: SessionId, claimed: Option<Slot>) {
    let Some(wait) = core.blocked.get(session) else { return };
    let Blocked { command, slot, proto, context, bytes: request_bytes, .. } = *wait;
    let (args, own_args) = (wait.args.clone(), claimed.and_then(|_| wait.args_for_own_streams()));
    let [words, own_words] = [&args, own_args.as_ref().unwrap_or(&args)]
        .map(|args| Words::from_iter(args.iter().map(|arg| &arg[..])));
    let own_args = Args::from_buffers(&own_words, own_args.as_ref().unwrap_or(&args));
    let args = Args::new(&words);
    if claimed.is_none() && follow_migrated_keys(core, session, slot, &args) {
        return;
    }
    let mut reply = Reply::new(proto);
    let mark = reply.mark();
    let Core { telemetry, clients, .. } = core;
    let (interrupted, log_mark) = (telemetry.begin_request(request_bytes), telemetry.log_mark());
    clients.begin_resumed(session);
    tracking::hold_invalidations(core, session);
    let (outcome, end) = match permit_session(core, context, command, &args) {
        Ok(()) => {
            claimed.inspect(|slot| core.telemetry.bill_slot(*slot));
            let slot = claimed.is_none().then_some(slot);
            (core.run_data(&mut reply, command, &own_args, slot, context), WaitResult::Ran)
        }
        Err(error) => (core.telemetry.reject_command(command, error), WaitResult::Refused),
    };
    if let Err(error) = outcome {
        migration::fail_import_of(core, session, &error);
        core.telemetry.fail(&mut reply, mark, &error);
    }
    set_log_client(core, session, log_mark);
    assert!(claimed.is_none() || !reply.is_empty(), "a claim is taken only for a sure reply");
    if !reply.is_empty() {
        finish_blocked(core, session, &reply, end);
    }
    tracking::release_invalidations(core);
    core.clients.end_resumed(&core.env, &mut core.telemetry);
    core.telemetry.resume_request(interrupted);
}

/// Whether the streams of this core may have something for an XREADGROUP with CLAIM. To run it could take other cores.
fn may_claim(core: &Core, session: SessionId) -> bool {
    let (Some(wait), now_ms) = (core.blocked.get(session), core.env.now_ms()) else { return false };
    let streams = wait.keys().iter().map(|key| {
        let entry = core.data.keys().get_in(wait.context.db, key_slot(key), key);
        entry.filter(|entry| !entry.is_expired(now_ms))?.get::<Stream>()
    });
    commands::may_claim(&Args::new(&wait.words()), streams, now_ms)
}

/// Ends the waits that the passing of time ends: claims that became due, and timeouts.
pub fn time_out_blocked(core: &mut Core) {
    if !core.pause.is_on() && !core.scripting.is_busy() {
        let claimers = Vec::from_iter(core.blocked.claimers().filter(|session| may_claim(core, *session)));
        for session in claimers {
            match core.blocked.get(session).map(Blocked::is_cross_core) {
                Some(true) => core.blocked.make_due(session),
                _ => rerun_blocked(core, session),
            }
        }
    }
    for session in core.blocked.timed_out(core.env.now_ms()) {
        cancel_blocked(core, session, None);
    }
}
