//! Driving a script: answers its steps until it completes or its time is up.

use commands::Args;
use commands::table::CommandRef;
use resp::Reply;
use runtime::clock::TscInstant;
use runtime::log;
use runtime::log::warning;
use scripting::{Answer, Call, Finished, LogLevel, Step};

use crate::command::Obstacle;
use crate::core::Core;
use crate::pubsub;
use crate::scripts::nested::{run_nested, script_may_run};
use crate::scripts::running::Continuation;
use crate::scripts::{BUSY_TEXT, RunningScript, ScriptKind, Scripting, SuspendedScript, end_reservation};

/// The error raised in a script that is killed.
const KILLED: &str = "ERR Script killed by user with SCRIPT KILL...";

const NANOSECONDS_A_MILLISECOND: u64 = 1_000_000;

/// A time limit for a script.
#[derive(Clone, Copy)]
pub struct TimeLimit {
    from: TscInstant,
    limit_ns: u64,
}

impl TimeLimit {
    /// A limit that expires `limit_ns` from now.
    pub fn new(limit_ns: u64) -> TimeLimit {
        TimeLimit { from: TscInstant::now(), limit_ns }
    }

    /// Whether the limit has expired.
    pub fn is_over(self) -> bool {
        self.from.elapsed_ns() >= self.limit_ns
    }
}

/// Runs a script that was started by the command `args`. Writes its reply when it completes, or suspends it after
/// `busy-reply-threshold`.
pub fn drive_script(core: &mut Core, step: Step, command: CommandRef, args: &Args<'_>, reply: &mut Reply) {
    let threshold_ms = u64::try_from(core.env.config().limits.busy_reply_threshold).unwrap_or(0);
    let limit_ns = match threshold_ms {
        0 => u64::MAX,
        _ if core.scripting.running().is_some_and(|running| running.is_confined) => u64::MAX,
        ms => ms.saturating_mul(NANOSECONDS_A_MILLISECOND),
    };
    match run_steps(core, step, TimeLimit::new(limit_ns)) {
        Ok(finished) => end_script(core, finished, reply),
        Err(next) => {
            log_slow_script(&core.scripting);
            core.scripting.suspend(SuspendedScript {
                next,
                command,
                args: (0..args.len()).map(|i| args.to_bytes(i)).collect(),
                proto: reply.proto,
                rest: None,
            });
        }
    }
}

/// Answers steps until the script completes. If the limit expires first, returns how to resume it.
pub fn run_steps(core: &mut Core, mut step: Step, limit: TimeLimit) -> Result<Finished, Continuation> {
    loop {
        let answer = match step {
            Step::Done(finished) => return Ok(finished),
            // It could be killed only because it had not written, and that must stay true.
            Step::Call(_) | Step::Slice if core.scripting.running().is_some_and(RunningScript::is_killed) => {
                warning!("Lua script killed by user with SCRIPT KILL.");
                Answer::Kill(KILLED)
            }
            Step::Call(call) => answer_call(core, call)?,
            Step::Permission(call) => Answer::Permission(answer_permission(core, &call)),
            Step::Log(level, text) => {
                log_line(level, &text);
                Answer::Continue
            }
            Step::Slice => Answer::Continue,
        };
        if limit.is_over() {
            // It may never end.
            pubsub::post(core);
            return Err(Continuation::Answer(answer));
        }
        step = core.scripting.engine.resume(answer);
    }
}

fn answer_call(core: &mut Core, mut call: Box<Call>) -> Result<Answer, Continuation> {
    match run_nested(core, &mut call) {
        Ok(()) => Ok(Answer::Replied(call)),
        Err(Obstacle::Later) => Err(Continuation::Retry(Step::Call(call))),
        // It has not written. If it caught the error, it would go on in the middle of the other script.
        Err(Obstacle::State(error)) if error.code() == "BUSY" => {
            core.scripting.running_mut().into_iter().for_each(|running| running.is_killed = true);
            Ok(Answer::Kill(BUSY_TEXT))
        }
        Err(Obstacle::State(error) | Obstacle::Route(error)) => {
            core.telemetry.count_error(&error);
            Ok(Answer::Refused(call, error.as_str().to_owned()))
        }
    }
}

fn answer_permission(core: &mut Core, call: &Call) -> Option<bool> {
    let words = call.words();
    let command = CommandRef::resolve(&Args::new(&words)).ok()?;
    Some(script_may_run(core, command, &Args::new(&words)))
}

/// Counts the errors of a completed script, appends its reply, and ends its propagation batch.
pub fn end_script(core: &mut Core, finished: Finished, reply: &mut Reply) {
    if core.coordinator.has_all() {
        let Core { telemetry, scripting, coordinator, .. } = core;
        let running = scripting.running().filter(|running| running.is_cross_core);
        // One that has left its tag began without the lock.
        let locked_ns = |running: &RunningScript| running.started.elapsed_ns().min(coordinator.locked_ns());
        running.inspect(|running| telemetry.count_locked_script(&running.name, locked_ns(running)));
        if let Some(context) = running.map(|running| running.caller.context) {
            crate::ingress::request_confirmations(core, context);
        }
    }
    core.telemetry.count_script_errors(&finished.errors, finished.failed);
    reply.append(&finished.reply);
    core.scripting.engine.recycle(finished);
    core.scripting.finish();
    core.end_batch();
    if !core.propagation.in_batch() {
        end_reservation(core);
    }
}

fn log_slow_script(scripting: &Scripting) {
    let Some(running) = scripting.running() else { return };
    let command = if running.origin == ScriptKind::Script { "SCRIPT KILL" } else { "FUNCTION KILL" };
    warning!(
        "Slow script detected: still in execution after {} milliseconds. You can try killing the script using \
         the {command} command. Script name is: {}.",
        running.started.elapsed_ns() / NANOSECONDS_A_MILLISECOND,
        running.name
    );
}

/// Writes a line that a script logged with `redis.log`.
pub fn log_line(level: LogLevel, text: &str) {
    match level {
        LogLevel::Debug => log::debug!("{text}"),
        LogLevel::Verbose => log::verbose!("{text}"),
        LogLevel::Notice => log::notice!("{text}"),
        LogLevel::Warning => log::warning!("{text}"),
    }
}
