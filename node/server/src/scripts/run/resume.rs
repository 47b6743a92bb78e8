//! Resuming a suspended script for one time slice per event loop iteration, and delivering its reply when it completes.

use std::time::Duration;

use commands::{Args, Error};
use resp::Reply;
use smallvec::SmallVec;

use crate::client::log_clients::HasLogClients;
use crate::coordinator::Coordinate;
use crate::core::Core;
use crate::replication;
use crate::scripts::run::drive::TimeLimit;
use crate::scripts::suspended::{AfterScript, SuspendedScript};
use crate::scripts::{Caller, RunningScript};
use crate::telemetry::CommandRun;

/// Time slice of a suspended script per event loop iteration.
const SLICE: Duration = Duration::from_millis(1);

/// The reply of a script whose core has become a replica under it, and of the rest of its transaction.
pub const DEMOTED: Error = Error::new(
    "UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)",
);

impl Core {
    /// Runs the suspended script, if any, for one time slice. After its end, resumes what has waited for that.
    #[inline]
    pub fn resume_script(&mut self) {
        // After the last step of a shutdown, its writes would not reach the replicas.
        if self.scripting.is_suspended() && !self.shutdown.is_ready() {
            self.run_slice();
            if self.scripting.is_suspended() {
                self.scheduler.keep_awake();
            }
        }
        if self.scripting.take_end() {
            replication::apply_kept_stream(self);
            self.serve_blocked();
            if let Some(until) = self.scripting.postponed_pause.take() {
                self.pause_for_failover(until);
                self.cluster_changed();
            }
            self.resume_paused();
        }
    }

    /// Runs a script that was marked to be killed until it has ended.
    pub fn end_killed_script(&mut self) {
        while self.scripting.running().is_some_and(RunningScript::is_killed) {
            self.run_slice();
        }
    }

    fn run_slice(&mut self) {
        let Some(suspended) = self.scripting.take_suspended() else { return };
        let SuspendedScript { answer, command, args, proto, then } = *suspended;
        let Some(running) = self.scripting.running() else { return };
        let (caller, started, in_unit) = (running.caller, running.started, running.in_unit);
        // The script's clock is frozen at its start time.
        let now_ms = self.env.set_clock(running.started_us / 1000);
        if in_unit {
            self.resume_cross_core();
        }
        let step = self.scripting.engine.resume(answer);
        match self.run_steps(step, TimeLimit::new(SLICE.as_nanos() as u64)) {
            Err(answer) => {
                self.scripting.suspend(SuspendedScript { answer, command, args, proto, then });
            }
            Ok(finished) => {
                let mut reply = Reply::new(proto);
                self.end_script(finished, &mut reply);
                let cores = if in_unit { self.all_cores() } else { [self.env.index()].into_iter().collect() };
                let is_demoted = self.on_cores(&cores, |core| core.scripting.take_demotion()).contains(&true);
                if is_demoted {
                    self.telemetry.fail(&mut reply, (0, 0), &DEMOTED);
                }
                let words: SmallVec<[&[u8]; 12]> = args.iter().map(|arg| &arg[..]).collect();
                let failed = self.telemetry.take_script_failure();
                let noted = self.telemetry.log_mark();
                let is_nested = self.propagation.batch().depth() > 0;
                self.telemetry.count_command(
                    &self.env,
                    CommandRun { command, args: &Args::new(&words), start: started, failed, is_nested },
                );
                self.telemetry.record_hot_keys(
                    command,
                    &Args::new(&words),
                    started,
                    reply.len(),
                    self.scripting.is_running(),
                );
                self.log_clients().set_log_client(caller.context.session, noted);
                match then {
                    AfterScript::Reply => self.deliver_script_reply(caller, &reply),
                    AfterScript::Exec(rest) => self.resume_exec(caller, rest, &reply, is_demoted),
                }
            }
        }
        self.env.set_clock(now_ms);
        match (in_unit, self.scripting.is_suspended()) {
            (true, true) => self.suspend_cross_core(),
            (true, false) => {
                self.on_cores(&self.sibling_cores(), |core| core.scripting.set_suspended_at_sibling(None));
                self.end_resumed_cross_core()
            }
            (false, _) => {}
        }
    }

    /// Sends a reply to the client that waits for the script, on this core or a sibling, and unblocks it.
    pub fn deliver_script_reply(&mut self, caller: Caller, reply: &Reply) {
        self.reply_to_blocked(caller.context, reply, true);
    }
}
