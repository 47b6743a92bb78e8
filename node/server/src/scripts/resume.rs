//! Resumes a suspended script for one time slice per iteration of the event loop.

use std::time::Duration;

use base::probe::{self, Mark};
use commands::{Args, Error};
use resp::Reply;
use smallvec::SmallVec;

use crate::client::log_clients::HasLogClients;
use crate::coordinator::Coordinate;
use crate::scripts::drive::{TimeLimit, end_script, run_steps};
use crate::scripts::running::Continuation;
use crate::scripts::{
    Caller, Demotion, HasScripts, RemainingExec, RunScripts, RunningScript, ScriptKind, SuspendedScript,
};

/// Time slice of a suspended script per event loop iteration.
const SLICE: Duration = Duration::from_millis(1);

/// The reply of a script whose core has become a replica under it, and of the rest of its transaction.
pub const DEMOTED: Error = Error::new(
    "UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)",
);

/// What it takes to bring a suspended script to its end.
pub trait ResumeScripts: RunScripts + HasLogClients {
    /// Runs the `rest` of the script's transaction, if there is one, and sends the reply to the client that waits.
    fn complete_request(
        &mut self,
        caller: Caller,
        reply: Reply,
        rest: Option<RemainingExec>,
        demotion: Demotion,
    );
}

/// Runs a script that was marked to be killed until it has ended.
pub fn end_killed_script(host: &mut impl ResumeScripts) {
    while host.scripting().running().is_some_and(RunningScript::is_killed) {
        run_slice(host);
    }
}

/// Runs the suspended script, if there is one, for one time slice.
pub fn run_slice(host: &mut impl ResumeScripts) {
    let Some(suspended) = host.scripting_mut().take_suspended() else { return };
    let SuspendedScript { next, command, args, proto, rest } = *suspended;
    let Some(&RunningScript { caller, started, started_us, is_cross_core, .. }) = host.scripting().running()
    else {
        return;
    };
    debug_assert!(!host.coordinator().is_open(), "no transaction begins while a script is suspended");
    if is_cross_core {
        host.resume_cross_core();
    }
    // No key expires during a script.
    let now_ms = host.env().set_clock(started_us / 1000);
    let step = match next {
        Continuation::Answer(answer) => host.scripting_mut().engine.resume(answer),
        Continuation::Retry(step) => step,
    };
    let outcome = run_steps(host, step, TimeLimit::new(SLICE.as_nanos() as u64));
    if !is_cross_core && host.coordinator().is_open() {
        // It has left its slot.
        set_siblings_busy(host, host.scripting().running_kind());
    }
    let is_cross_core = host.coordinator().is_open();
    match outcome {
        Err(next) => host.scripting_mut().suspend(SuspendedScript { next, command, args, proto, rest }),
        Ok(finished) => {
            let mut reply = Reply::new(proto);
            end_script(host, finished, &mut reply);
            let cores = host.claimed_cores();
            let demotions = host.on_cores(&cores, |host| host.scripting().demotion);
            let demotion = demotions.into_iter().max().unwrap_or(Demotion::None);
            let mut calls = host.script_calls();
            if demotion != Demotion::None {
                probe::mark(Mark::ScriptOutlivesMaster);
                calls.telemetry.fail(&mut reply, (0, 0), &DEMOTED);
            }
            let words: SmallVec<[&[u8]; 12]> = args.iter().map(|arg| &arg[..]).collect();
            let (failed, mark) = (calls.telemetry.take_script_failure(), calls.telemetry.log_mark());
            calls.count(command, &Args::new(&words), started, failed);
            calls.telemetry.record_hot_keys(command, &Args::new(&words), started, reply.len(), false);
            host.log_clients().set_log_client(caller.context.session, mark);
            host.complete_request(caller, reply, rest, demotion);
            if !host.scripting().is_suspended() {
                host.scripting_mut().demotion = Demotion::None;
            }
        }
    }
    host.env().set_clock(now_ms);
    match (is_cross_core, host.scripting().is_suspended()) {
        (true, true) => host.suspend_cross_core(),
        (true, false) => {
            set_siblings_busy(host, None);
            host.end_resumed_cross_core();
        }
        (false, _) => {}
    }
}

/// Tells the siblings that a script of this core's cross-core transaction is suspended, or has ended.
pub fn set_siblings_busy(host: &mut (impl Coordinate + HasScripts), script: Option<ScriptKind>) {
    let mut siblings = host.claimed_cores();
    siblings.retain(|core| *core != host.env().index());
    host.on_cores(&siblings, |host| host.scripting_mut().set_suspended_at_sibling(script));
}
