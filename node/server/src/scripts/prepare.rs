//! Starting EVAL, EVALSHA and FCALL: finds the script, counts its keys and checks its flags.
//!
//! The order of checks and the error texts follow Redis and its scripting manual, "Script flags".

use std::rc::Rc;

use base::key_slot;
use bytes::Bytes;
use commands::table::{CommandRef, Flags as CommandFlags, Run, ServerCommand};
use commands::{Args, CommandResult, Error, Origin, table};
use config::ParallelScripts;
use resp::Reply;
use scripting::{Flags, Function, Script, Step, Text};

use crate::core::Core;
use crate::definitions::may_lack_functions;
use crate::scripts::drive::drive_script;
use crate::scripts::nested::DENIED;
use crate::scripts::summary::Summary;
use crate::scripts::{Caller, Reach, RunningScript, ScriptKind, Scripting};

const NO_SCRIPT: Error = Error::new("NOSCRIPT No matching script. Please use EVAL.");

const NO_FUNCTION: Error = Error::new("ERR Function not found");

const NO_FUNCTION_YET: Error =
    Error::new("TRYAGAIN Function not found, but this core has not synchronized with its primary");

const BAD_KEYS: Error = Error::new("ERR Bad number of keys provided");

const TOO_MANY_KEYS: Error = Error::new("ERR Number of keys can't be greater than number of args");

const NEGATIVE_KEYS: Error = Error::new("ERR Number of keys can't be negative");

const NOT_IN_CLUSTER: Error = Error::new("ERR Can not run script on cluster, 'no-cluster' flag is set.");

const WRITES_IN_READ: Error = Error::new("ERR Can not execute a script with write flag using *_ro command.");

const NO_MEMORY: Error =
    Error::new("OOM allow-oom flag is not set on the script, can not run it when used memory > 'maxmemory'");

/// A script or a function that is about to run.
pub(super) enum Code {
    Script(Rc<Script>),
    Function(Rc<Function>),
}

impl Code {
    fn flags(&self) -> Option<Flags> {
        match self {
            Code::Script(script) => script.flags,
            Code::Function(function) => Some(function.flags),
        }
    }

    pub(super) fn has(&self, flag: Flags) -> bool {
        self.flags().is_some_and(|flags| flags.has(flag))
    }

    pub(super) fn text(&self) -> &Text {
        match self {
            Code::Script(script) => &script.text,
            Code::Function(function) => &function.text,
        }
    }

    pub(super) fn name(&self) -> &Rc<str> {
        match self {
            Code::Script(script) => &script.sha,
            Code::Function(function) => &function.name,
        }
    }
}

/// Runs EVAL, EVALSHA, FCALL or one of their read-only forms for `caller`. On return the script either has
/// completed and its reply is written, or it is suspended and nothing is written yet.
pub fn run_script(
    core: &mut Core,
    caller: Caller,
    command: CommandRef,
    args: &Args<'_>,
    reply: &mut Reply,
) -> CommandResult {
    let (origin, is_read_only) = match command.run {
        Run::Server(ServerCommand::Fcall) => (ScriptKind::Function, false),
        Run::Server(ServerCommand::FcallRo) => (ScriptKind::Function, true),
        Run::Server(ServerCommand::EvalRo | ServerCommand::EvalshaRo) => (ScriptKind::Script, true),
        _ => (ScriptKind::Script, false),
    };
    if core.scripting.engine.is_running() {
        return Err(DENIED);
    }
    // The ingress has sent it here for what is known of its keys.
    let is_on_slot = caller.context.origin == Origin::Ingress
        && !core.coordinator.is_open()
        && (caller.is_confined
            || core.env.config().ringmaster.ingress_parallel_scripts != ParallelScripts::Yes);
    if !is_on_slot && !core.coordinator.has_lock() {
        // It may be suspended, with any slot half written.
        core.close_gate();
    }
    let (code, keys) = find_code(core, command, args).map_err(|error| {
        if error == NO_FUNCTION && may_lack_functions(core) { NO_FUNCTION_YET } else { error }
    })?;
    let is_alone = !core.propagation.in_batch();
    if is_alone {
        core.scripting.begin_request(false);
    }
    check_flags(core, code.flags(), is_read_only, is_on_slot)?;
    // A cross-core transaction follows its keys, and EXEC has been checked as a whole.
    let meets_open_slots = core.cluster.has_open_slots() && !core.coordinator.is_open();
    if meets_open_slots && is_alone {
        Reach::of_command(core, command, args).check_open_slots(&core.cluster, &[])?;
    }
    let (name, slot) = (code.name().clone(), (keys > 0).then(|| key_slot(args[3])));
    let mut running = RunningScript::new(origin, name, code.flags(), is_read_only, caller, slot);
    running.is_confined = is_on_slot && core.scripting.reserved.is_empty() || core.coordinator.is_brief();
    running.is_cross_core = core.coordinator.is_open();
    let (keys, rest) = args[3..].split_at(keys);
    if caller.context.origin == Origin::Ingress {
        running.receivers = Summary::of(code.text()).receivers(rest);
    }
    if meets_open_slots {
        running.routed_keys = keys.iter().map(|key| Bytes::copy_from_slice(key)).collect();
    }
    running.user = caller.context.user.and_then(|user| core.access.user(user).cloned());
    core.begin_batch();
    // The script's start is later than that of this event loop iteration. But no key may expire within a transaction.
    if is_alone {
        core.advance_clock(running.started_us / 1000);
    }
    running.clock_ms = core.env.now_ms();
    core.scripting.start(running);
    let step = core.scripting.begin_script(&code, keys, rest, reply);
    drive_script(core, step, command, args, reply);
    Ok(())
}

#[inline]
pub fn is_function(command: CommandRef) -> bool {
    matches!(command.run, Run::Server(ServerCommand::Fcall | ServerCommand::FcallRo))
}

#[inline]
pub(super) fn has_sha(command: CommandRef) -> bool {
    matches!(command.run, Run::Server(ServerCommand::Evalsha | ServerCommand::EvalshaRo))
}

/// The script or function of a call, and the number of its keys.
pub(super) fn find_code(
    core: &mut Core,
    command: CommandRef,
    args: &Args<'_>,
) -> Result<(Code, usize), Error> {
    // For scripts a malformed number of keys is reported before an unknown script, for functions after it.
    if is_function(command) {
        let function = core.scripting.engine.find_function(args[1]).ok_or(NO_FUNCTION)?;
        return Ok((Code::Function(function), count_keys(args, BAD_KEYS)?));
    }
    let keys = count_keys(args, commands::error::NOT_INTEGER)?;
    Ok((Code::Script(find_script(core, command, args)?), keys))
}

fn find_script(core: &mut Core, command: CommandRef, args: &Args<'_>) -> Result<Rc<Script>, Error> {
    if has_sha(command) {
        if core.coordinator.has_lock() {
            core.scripting.fetch(command, args);
        }
        return core.scripting.engine.script_of_sha(args[1]).ok_or(NO_SCRIPT);
    }
    core.scripting.engine.load_script(args[1], false).map_err(|text| Error::text(format!("ERR {text}")))
}

/// Checks whether a script with these flags may run now. Without flags, each of its commands is checked instead.
fn check_flags(core: &Core, flags: Option<Flags>, is_read_only: bool, is_on_slot: bool) -> CommandResult {
    let Some(flags) = flags else { return Ok(()) };
    if flags.has(Flags::NO_CLUSTER) && !core.coordinator.is_open() && !is_on_slot {
        return Err(NOT_IN_CLUSTER);
    }
    if !flags.has(Flags::NO_WRITES) && is_read_only {
        return Err(WRITES_IN_READ);
    }
    let allows_oom = flags.has(Flags::ALLOW_OOM) || flags.has(Flags::NO_WRITES);
    if core.eviction.is_out_of_memory() && !allows_oom && !core.scripting.must_finish() {
        return Err(NO_MEMORY);
    }
    Ok(())
}

/// Parses the number of keys in `args`. Returns `malformed` if it is not a number.
fn count_keys(args: &Args<'_>, malformed: Error) -> Result<usize, Error> {
    let count = resp::parse_integer(args[2]).ok_or(malformed)?;
    if count > (args.len() - 3) as i64 {
        return Err(TOO_MANY_KEYS);
    }
    usize::try_from(count).map_err(|_| NEGATIVE_KEYS)
}

impl Scripting {
    /// The flags of a command that runs now: those of its table row, or those that a script declares.
    #[inline]
    pub fn flags_of(&self, command: CommandRef, args: &Args<'_>) -> CommandFlags {
        if command.has(table::NO_MANDATORY_KEYS) { self.declared_flags(command, args) } else { command.flags }
    }

    /// The flags of a command that runs a script. The script's own declaration replaces the pessimistic flags of the
    /// command's row.
    fn declared_flags(&self, command: CommandRef, args: &Args<'_>) -> CommandFlags {
        let row = command.flags;
        let engine = &self.engine;
        let declared = match command.run {
            Run::Server(ServerCommand::Eval | ServerCommand::EvalRo) => Flags::declared_by(args[1]),
            Run::Server(ServerCommand::Evalsha | ServerCommand::EvalshaRo) => {
                engine.script_of_sha(args[1]).and_then(|s| s.flags)
            }
            _ => engine.find_function(args[1]).map(|function| function.flags),
        };
        let Some(declared) = declared else { return row };
        let mut flags = row & !(table::STALE | table::DENYOOM | table::WRITE | table::MAY_REPLICATE);
        if !declared.has(Flags::NO_WRITES) {
            flags |= table::WRITE;
            if !declared.has(Flags::ALLOW_OOM) {
                flags |= table::DENYOOM;
            }
        }
        if declared.has(Flags::ALLOW_STALE) {
            flags |= table::STALE;
        }
        flags
    }

    fn begin_script(&mut self, code: &Code, keys: &[&[u8]], args: &[&[u8]], reply: &Reply) -> Step {
        let engine = &mut self.engine;
        match code {
            Code::Script(script) => engine.start_script(script, keys, args, reply.proto),
            Code::Function(function) => engine.start_function(function, keys, args, reply.proto),
        }
    }
}
