//! Resumes a suspended script for one time slice per iteration of the event loop.

use std::time::Duration;

use base::probe::{self, Mark};
use commands::{Args, Error};
use resp::Reply;
use smallvec::SmallVec;

use crate::client::pause::MAY_WRITE;
use crate::connections::log_clients::set_log_client;
use crate::core::Core;
use crate::core::message::Message;
use crate::exec::multi::resume_transaction;
use crate::scripts::drive::{TimeLimit, end_script, run_steps};
use crate::scripts::running::Continuation;
use crate::scripts::{
    Caller, Demotion, RemainingExec, RunningScript, ScriptKind, SuspendedScript, end_reservation,
};
use crate::{replication, tracking};

/// Time slice of a suspended script per event loop iteration.
const SLICE: Duration = Duration::from_millis(1);

/// The reply of a script or a wait whose core has become a replica under it, and of each command of its transaction.
pub const DEMOTED: Error = Error::new(
    "UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)",
);

/// Kills the suspended script, unless its request writes, and runs that request to its end. `reason` is for the log. Returns
/// whether there was such a script.
pub fn abort_request(core: &mut Core, reason: &str) -> bool {
    let is_aborted = core.scripting.abort(reason);
    while core.scripting.running().is_some_and(RunningScript::is_killed) {
        run_slice(core);
    }
    is_aborted
}

/// Kills the script that keeps this core busy, here or on a sibling. The shard would have a master that answers only BUSY.
pub fn abort_for_promotion(core: &mut Core) {
    abort_request(core, "This replica becomes a primary");
    if core.scripting.suspended_at_sibling.is_some() {
        core.mesh.send_to_all(|| Message::BusyCoreIsPromoted);
    }
}

/// The same for a script of this core that keeps the sibling `promoted` busy. It ends in its next time slice.
pub fn abort_for_sibling(core: &mut Core, promoted: u16) {
    if core.coordinator.has_claimed(promoted) {
        core.scripting.abort("Another core becomes a primary");
    }
}

/// Runs the suspended script, if there is one, for one time slice.
pub fn run_slice(core: &mut Core) {
    let Some(suspended) = core.scripting.take_suspended() else { return };
    let SuspendedScript { next, command, args, proto, rest } = *suspended;
    let Some(&RunningScript { caller, started, clock_ms, is_cross_core, .. }) = core.scripting.running()
    else {
        return;
    };
    debug_assert!(!core.coordinator.is_open(), "no transaction begins while a script is suspended");
    if is_cross_core {
        core.resume_cross_core();
    }
    let had_all = core.coordinator.has_all();
    // No key expires during a script.
    let now_ms = core.env.set_clock(clock_ms);
    let step = match next {
        Continuation::Answer(answer) => core.scripting.engine.resume(answer),
        Continuation::Retry(step) => step,
    };
    let outcome = run_steps(core, step, TimeLimit::new(SLICE.as_nanos() as u64));
    match outcome {
        Err(next) => core.scripting.suspend(SuspendedScript { next, command, args, proto, rest }),
        Ok(finished) => {
            let mut reply = Reply::new(proto);
            end_script(core, finished, &mut reply);
            let demotion = final_demotion(core, rest.as_ref());
            if demotion != Demotion::None {
                probe::mark(Mark::ScriptOutlivesMaster);
                core.telemetry.fail(&mut reply, (0, 0), &DEMOTED);
            }
            let words: SmallVec<&[u8], 12> = args.iter().map(|arg| &arg[..]).collect();
            let (failed, mark) = (core.telemetry.take_script_failure(), core.telemetry.log_mark());
            core.count_call(command, &Args::new(&words), started, failed);
            core.telemetry.record_hot_keys(command, &Args::new(&words), started, reply.len(), false);
            set_log_client(core, caller.context.session, mark);
            complete_request(core, caller, reply, rest, demotion);
            if !core.scripting.is_suspended() {
                core.scripting.review_demotion();
            }
        }
    }
    core.env.set_clock(now_ms);
    if !core.scripting.is_suspended() {
        end_reservation(core);
        if core.coordinator.is_open() || core.coordinator.owes_commit() {
            set_siblings_busy(core, None);
            core.end_resumed_cross_core();
        }
    } else if core.coordinator.is_open() {
        if core.coordinator.has_all() && !had_all {
            // It has left its slots.
            set_siblings_busy(core, core.scripting.running_kind());
        }
        core.suspend_cross_core();
    }
}

/// Lets the suspended script use the slots that this core had until its demotion, at the price of a full synchronization. An
/// error would end the script, and leave half of its writes on the cores that are still masters. Returns whether it may.
pub fn outlive_master(core: &mut Core) -> bool {
    if core.scripting.demotion == Demotion::Untouched && core.replication.is_replica() {
        probe::mark(Mark::ScriptReachesDemotedCore);
        core.scripting.demotion = Demotion::AfterWrites;
        replication::diverge(core);
    }
    core.scripting.outlives_master()
}

/// At the end of a script: the demotion that its client must hear of. The `rest` of its transaction may come to any core.
fn final_demotion(core: &mut Core, rest: Option<&RemainingExec>) -> Demotion {
    let mut queue = rest.into_iter().flat_map(|rest| &rest.queue);
    let needs_all = queue.any(|queued| core.scripting.must_finish() || queued.flags & MAY_WRITE != 0);
    let demotions = core.on_cores(&core.claimed_cores(), |core| {
        if needs_all {
            outlive_master(core);
        }
        if core.scripting.demotion == Demotion::Untouched {
            core.scripting.demotion = Demotion::None;
        }
        match core.scripting.demotion {
            // That is the state of the sibling's own script.
            Demotion::BeforeWrites if core.scripting.is_suspended() => Demotion::None,
            demotion => demotion,
        }
    });
    demotions.into_iter().max().unwrap_or(Demotion::None)
}

/// Tells the siblings that a script of this core's cross-core transaction is suspended, or has ended.
pub fn set_siblings_busy(core: &mut Core, script: Option<ScriptKind>) {
    let mut siblings = core.claimed_cores();
    siblings.retain(|core_index| *core_index != core.env.index());
    core.on_cores(&siblings, |core| core.scripting.set_suspended_at_sibling(script));
}

/// Runs the `rest` of the script's transaction, if there is one, and sends the reply to the client that waits.
fn complete_request(
    core: &mut Core,
    caller: Caller,
    reply: Reply,
    rest: Option<RemainingExec>,
    demotion: Demotion,
) {
    let whole = match rest {
        Some(rest) => resume_transaction(core, caller, rest, &reply, demotion),
        None => Some(reply),
    };
    if let Some(whole) = whole {
        core.send_blocked_reply(caller.context, &whole, true);
        // The invalidations for its own writes have left while it was suspended, and the reply may have older values.
        tracking::invalidate_cache_of(core, caller.context.session);
    }
}
