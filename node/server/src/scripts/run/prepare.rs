//! Starting EVAL, EVALSHA and FCALL: finds the script, counts its keys and checks its flags.
//!
//! The order of checks and the error texts follow Redis and its scripting manual, "Script flags".

use std::rc::Rc;

use base::key_slot;
use commands::table::{CommandRef, Flags as CommandFlags, Run, ServerCommand};
use commands::{Args, CommandResult, Error, table};
use resp::Reply;
use scripting::{Flags, Function, Script, Step};

use crate::core::Core;
use crate::mesh::sized_message::Parcel;
use crate::scripts::run::nested::DENIED;
use crate::scripts::{Caller, RunningScript, ScriptKind};

const NO_SCRIPT: Error = Error::new("NOSCRIPT No matching script. Please use EVAL.");

const NO_FUNCTION: Error = Error::new("ERR Function not found");

const BAD_KEYS: Error = Error::new("ERR Bad number of keys provided");

const TOO_MANY_KEYS: Error = Error::new("ERR Number of keys can't be greater than number of args");

const NEGATIVE_KEYS: Error = Error::new("ERR Number of keys can't be negative");

const NOT_IN_CLUSTER: Error = Error::new("ERR Can not run script on cluster, 'no-cluster' flag is set.");

const WRITES_IN_READ: Error = Error::new("ERR Can not execute a script with write flag using *_ro command.");

const NO_MEMORY: Error =
    Error::new("OOM allow-oom flag is not set on the script, can not run it when used memory > 'maxmemory'");

/// A script or a function that is about to run.
enum Code {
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

    fn name(&self) -> &Rc<str> {
        match self {
            Code::Script(script) => &script.sha,
            Code::Function(function) => &function.name,
        }
    }
}

impl Core {
    /// The flags of a command that runs a script. The script's own declaration replaces the pessimistic flags of the
    /// command's row.
    pub fn script_flags(&self, command: CommandRef, args: &Args<'_>) -> CommandFlags {
        let row = command.flags;
        let engine = &self.scripting.engine;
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

    /// Runs EVAL, EVALSHA, FCALL or one of their read-only forms for `caller`. On return the script either has
    /// completed and its reply is written, or it is suspended and nothing is written yet.
    pub fn run_script(
        &mut self,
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
        if self.scripting.engine.is_running() {
            return Err(DENIED);
        }
        let (code, keys) = match origin {
            ScriptKind::Script => {
                // For scripts a malformed number of keys is reported before an unknown script, for functions after it.
                let keys = count_keys(args, commands::error::NOT_INTEGER)?;
                (Code::Script(self.find_script(command, args)?), keys)
            }
            ScriptKind::Function => {
                let function = self.scripting.engine.find_function(args[1]).ok_or(NO_FUNCTION)?;
                (Code::Function(function), count_keys(args, BAD_KEYS)?)
            }
        };
        self.check_flags(code.flags(), is_read_only)?;
        let (name, slot) = (code.name().clone(), (keys > 0).then(|| key_slot(args[3])));
        let mut running = RunningScript::new(origin, name, code.flags(), is_read_only, caller, slot);
        running.in_unit = self.coordinator.is_open();
        let (keys, rest) = args[3..].split_at(keys);
        self.begin_batch();
        // The clock is frozen at the script's start time, which is later than the start of this event loop iteration.
        self.env.set_clock(running.started_us / 1000);
        self.scripting.start(running);
        let step = self.begin_script(&code, keys, rest, reply);
        self.drive_script(step, command, args, reply);
        Ok(())
    }

    fn begin_script(&mut self, code: &Code, keys: &[&[u8]], args: &[&[u8]], reply: &Reply) -> Step {
        let engine = &mut self.scripting.engine;
        match code {
            Code::Script(script) => engine.start_script(script, keys, args, reply.proto),
            Code::Function(function) => engine.start_function(function, keys, args, reply.proto),
        }
    }

    fn find_script(&mut self, command: CommandRef, args: &Args<'_>) -> Result<Rc<Script>, Error> {
        let engine = &mut self.scripting.engine;
        if matches!(command.run, Run::Server(ServerCommand::Evalsha | ServerCommand::EvalshaRo)) {
            return engine.script_of_sha(args[1]).or_else(|| self.fetch_script(args[1])).ok_or(NO_SCRIPT);
        }
        engine.load_script(args[1], false).map_err(|text| Error::text(format!("ERR {text}")))
    }

    /// Within a unit: loads a script that EVAL has brought to another core.
    fn fetch_script(&mut self, sha: &[u8]) -> Option<Rc<Script>> {
        let cores = self.coordinator.has_lock().then(|| self.all_cores())?;
        let bodies = self.on_cores(&cores, |core| {
            let script = core.scripting.engine.script_of_sha(sha);
            Parcel::new(|| script.as_ref().map(|script| script.body.to_vec()))
        });
        let body = bodies.into_iter().map(Parcel::open).fold(None, Option::or)?;
        self.scripting.engine.load_script(&body, false).ok()
    }

    /// Checks whether a script with these flags may run now. Without flags, each of its commands is checked instead.
    fn check_flags(&self, flags: Option<Flags>, is_read_only: bool) -> CommandResult {
        let Some(flags) = flags else { return Ok(()) };
        if flags.has(Flags::NO_CLUSTER) && !self.coordinator.is_open() {
            return Err(NOT_IN_CLUSTER);
        }
        if !flags.has(Flags::NO_WRITES) && is_read_only {
            return Err(WRITES_IN_READ);
        }
        let allows_oom = flags.has(Flags::ALLOW_OOM) || flags.has(Flags::NO_WRITES);
        if self.eviction.is_out_of_memory() && !allows_oom {
            return Err(NO_MEMORY);
        }
        Ok(())
    }
}

/// Parses the number of keys in `args`. Returns `malformed` if it is not a number.
fn count_keys(args: &Args<'_>, malformed: Error) -> Result<usize, Error> {
    let count = resp::parse_integer(args[2]).ok_or(malformed)?;
    if count > (args.len() - 3) as i64 {
        return Err(TOO_MANY_KEYS);
    }
    usize::try_from(count).map_err(|_| NEGATIVE_KEYS)
}
