//! FUNCTION LOAD, DELETE, FLUSH, DUMP, RESTORE, LIST, STATS.

use commands::glob::{Case, matches};
use commands::{Args, CommandResult, Error};
use rdb::functions;
use rdb::functions::FunctionsError;
use resp::Reply;
use scripting::{Engine, Library};

use crate::client::call::Call;
use crate::core::Core;
use crate::definitions;
use crate::mesh::sized_message::{Parcel, first_error};
use crate::scripts::{LibraryChange, LibraryScope, RestorePolicy, ScriptKind};

const NO_LIBRARY: Error = Error::new("ERR Library not found");

const NO_NAME: Error = Error::new("ERR library name argument was not given");

const FLUSH_OPTIONS: Error = Error::new("ERR FUNCTION FLUSH only supports SYNC|ASYNC option");

const FLUSH_ARGUMENTS: Error =
    Error::new("ERR unknown subcommand or wrong number of arguments for 'flush'. Try FUNCTION HELP.");

const RESTORE_ARGUMENTS: Error =
    Error::new("ERR unknown subcommand or wrong number of arguments for 'restore'. Try FUNCTION HELP.");

const RESTORE_POLICY: Error =
    Error::new("ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.");

/// FUNCTION LOAD [REPLACE] code: replies the library's name.
pub fn load(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let args = call.args;
    let last = args.len() - 1;
    let mut replace = false;
    for i in 2..last {
        if !args.is(i, "replace") {
            return Err(Error::text(format!(
                "ERR Unknown option given: {}",
                String::from_utf8_lossy(args[i])
            )));
        }
        replace = true;
    }
    let name = Engine::library_name(args[last]).map_err(refusal)?;
    let exists = !replace && core.scripting.engine.library(name.as_bytes()).is_some();
    let objection = exists.then(|| refusal(format!("Library '{name}' already exists")));
    let policy = if replace { RestorePolicy::Replace } else { RestorePolicy::Append };
    change(core, call, LibraryChange::Load(&[args[last].to_vec()], policy), args, objection)?;
    call.client.reply_mut().bulk(name.as_bytes());
    Ok(())
}

/// FUNCTION DELETE library
pub fn delete(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let args = call.args;
    let objection = core.scripting.engine.library(args[2]).is_none().then_some(NO_LIBRARY);
    change(core, call, LibraryChange::Delete(args[2]), args, objection)?;
    call.client.reply_mut().ok();
    Ok(())
}

/// FUNCTION FLUSH [ASYNC | SYNC]
pub fn flush(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let args = call.args;
    match args.len() {
        2 => {}
        3 if args.is(2, "async") || args.is(2, "sync") => {}
        3 => return Err(FLUSH_OPTIONS),
        _ => return Err(FLUSH_ARGUMENTS),
    }
    change(core, call, LibraryChange::Load(&[], RestorePolicy::Flush), args, None)?;
    call.client.reply_mut().ok();
    Ok(())
}

/// FUNCTION DUMP
pub fn dump(core: &Core, reply: &mut Reply) -> CommandResult {
    let codes = core.scripting.engine.libraries().map(|library| library.code.as_ref());
    reply.bulk(&functions::dump(codes, core.env.config().persistence.rdbcompression));
    Ok(())
}

/// FUNCTION RESTORE payload [FLUSH | APPEND | REPLACE]
pub fn restore(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let args = call.args;
    let policy = match args.len() {
        3 => RestorePolicy::Append,
        4 if args.is(3, "append") => RestorePolicy::Append,
        4 if args.is(3, "replace") => RestorePolicy::Replace,
        4 if args.is(3, "flush") => RestorePolicy::Flush,
        4 => return Err(RESTORE_POLICY),
        _ => return Err(RESTORE_ARGUMENTS),
    };
    let codes =
        functions::restore(args[2], core.data.settings().restore_checks.versions).map_err(|refused| {
            Error::new(match refused {
                FunctionsError::Footer => "ERR DUMP payload version or checksum are wrong",
                FunctionsError::NotFunction => "ERR given type is not a function",
                FunctionsError::PreGa => "ERR Pre-GA function format not supported",
                FunctionsError::Code => "ERR failed loading the given functions payload",
            })
        })?;
    // A replica may refuse the version of the client's payload.
    let payload = functions::dump(codes.iter().map(Vec::as_slice), false);
    let words = [&args[..2], &[&payload[..]], &args[3..]].concat();
    change(core, call, LibraryChange::Load(&codes, policy), &words, None)?;
    call.client.reply_mut().ok();
    Ok(())
}

fn refusal(text: String) -> Error {
    Error::text(format!("ERR {text}"))
}

/// Changes the libraries of the process, and propagates `words`. The `objection` is the error for a client.
fn change(
    core: &mut Core,
    call: &Call<'_>,
    change: LibraryChange<'_>,
    words: &[&[u8]],
    objection: Option<Error>,
) -> CommandResult {
    let is_replayed = core.data.is_replaying();
    if is_replayed && !core.coordinator.is_open() {
        return replay(core, change.forced(), words).map_err(refusal);
    }
    let is_own_port = !is_replayed && !call.client.is_ingress();
    if is_own_port && core.scripting.take_repetition(change) {
        return Ok(());
    }
    objection.map_or(Ok(()), Err)?;
    let mut names = change.names();
    if let LibraryChange::Load(_, RestorePolicy::Flush) = change {
        names.extend(core.scripting.engine.libraries().map(|library| library.name.clone()));
    }
    let now_ms = core.env.now_ms();
    let apply = |core: &mut Core, change, is_addressed: bool| {
        let stores = is_addressed || core.cluster.myself().is_master();
        change_here(core, change, LibraryScope { runs: true, stores_at: stores.then_some(now_ms) }, words)
    };
    apply(core, change, is_own_port).map_err(refusal)?;
    if core.env.process().core_count() == 1 || is_own_port && definitions::is_alone(core) {
        return Ok(());
    }

    let follow = |core: &mut Core| {
        if is_own_port && definitions::is_alone(core) {
            return Parcel::new(|| Ok(()));
        } else if is_own_port {
            core.scripting.expect_repetition(change.names());
        }
        Parcel::copy_of(apply(core, change.forced(), false))
    };
    // A transaction on the port of a core does not hold the others.
    let holds_all = core.coordinator.has_all();
    let outcomes = if holds_all { core.on_cores(&core.sibling_cores(), follow) } else { Default::default() };
    let outcome: Result<(), String> = first_error(outcomes);
    if !holds_all || outcome.is_err() {
        core.scripting.libraries.unshared.extend(names);
        core.alignment.note_change();
    }
    definitions::review(core);
    outcome.map_err(refusal)
}

/// Applies a change that comes from the master or the file of this core alone.
fn replay(core: &mut Core, change: LibraryChange<'_>, words: &[&[u8]]) -> Result<(), String> {
    let stores_at = Some(if core.loading.is_loading() { 0 } else { core.env.now_ms() });
    let scope = LibraryScope { runs: !definitions::defers_to_siblings(core), stores_at };
    // The name of a function may be taken by a library of another master.
    change_here(core, change, scope, words).or_else(|why| match core.cluster.myself().is_replica() {
        true => change_here(core, change, LibraryScope { runs: false, ..scope }, words),
        false => Err(why),
    })?;
    core.alignment.note_change();
    definitions::review(core);
    Ok(())
}

fn change_here(
    core: &mut Core,
    change: LibraryChange<'_>,
    scope: LibraryScope,
    words: &[&[u8]],
) -> Result<(), String> {
    core.scripting.change_libraries(change, scope)?;
    if scope.stores_at.is_some() {
        core.propagate_definition(words);
    }
    Ok(())
}

/// FUNCTION LIST [LIBRARYNAME pattern] [WITHCODE]
pub fn list(core: &Core, args: &Args<'_>, reply: &mut Reply) -> CommandResult {
    let (mut pattern, mut with_code, mut at) = (None, false, 2);
    while at < args.len() {
        if !with_code && args.is(at, "withcode") {
            with_code = true;
        } else if pattern.is_none() && args.is(at, "libraryname") {
            at += 1;
            pattern = Some(*args.get(at).ok_or(NO_NAME)?);
        } else {
            let word = String::from_utf8_lossy(args[at]);
            return Err(Error::text(format!("ERR Unknown argument {word}")));
        }
        at += 1;
    }
    let wanted = |library: &&Library| {
        pattern.is_none_or(|pattern| matches(pattern, library.name.as_bytes(), Case::Insensitive))
    };
    let libraries: Vec<&Library> = core.scripting.engine.libraries().filter(wanted).collect();
    reply.array(libraries.len());
    for library in libraries {
        describe(library, with_code, reply);
    }
    Ok(())
}

fn describe(library: &Library, with_code: bool, reply: &mut Reply) {
    reply.map(if with_code { 4 } else { 3 });
    reply.bulk(b"library_name");
    reply.bulk(library.name.as_bytes());
    reply.bulk(b"engine");
    reply.bulk(b"LUA");
    reply.bulk(b"functions");
    reply.array(library.functions.len());
    for function in &library.functions {
        reply.map(3);
        reply.bulk(b"name");
        reply.bulk(function.name.as_bytes());
        reply.bulk(b"description");
        match &function.description {
            Some(description) => reply.bulk(description),
            None => reply.null(),
        }
        reply.bulk(b"flags");
        reply.set(function.flags.names().count());
        function.flags.names().for_each(|name| reply.simple(name));
    }
    if with_code {
        reply.bulk(b"library_code");
        reply.blob(&library.code);
    }
}

/// For FUNCTION STATS: the suspended function, and the numbers of libraries and functions.
pub struct Functions {
    running: Option<Running>,
    libraries: usize,
    functions: usize,
}

/// A function that has exceeded its time limit and is suspended.
struct Running {
    name: String,
    words: Vec<Box<[u8]>>,
    ms: u64,
}

impl Functions {
    /// Collects the data of `core`.
    ///
    /// # Errors
    /// A script of EVAL is suspended: the core is busy.
    pub fn collect(core: &Core) -> Result<Functions, Error> {
        let is_eval = core.scripting.running().is_some_and(|running| running.origin == ScriptKind::Script);
        if is_eval && core.scripting.is_suspended() {
            return Err(core.scripting.busy());
        }
        let running = core.scripting.suspended_script().map(|(words, name, ms)| {
            let words = words.iter().map(|word| word[..].into()).collect();
            let name = name.to_owned();
            Running { name, words, ms }
        });
        let usage = core.scripting.engine.usage();
        Ok(Functions { running, libraries: usage.libraries, functions: usage.functions })
    }

    /// Merges the data of another core. All cores have the same libraries, so only the running function matters. If
    /// several run, one is shown.
    pub fn merge(&mut self, other: Functions) {
        if self.running.is_none() {
            self.running = other.running;
        }
    }

    /// Writes the reply.
    pub fn write(&self, reply: &mut Reply) {
        reply.map(2);
        reply.bulk(b"running_script");
        match &self.running {
            Some(running) => {
                reply.map(3);
                reply.bulk(b"name");
                reply.bulk(running.name.as_bytes());
                reply.bulk(b"command");
                reply.array(running.words.len());
                running.words.iter().for_each(|word| reply.bulk(word));
                reply.bulk(b"duration_ms");
                reply.integer(running.ms as i64);
            }
            None => reply.null(),
        }
        reply.bulk(b"engines");
        reply.map(1);
        reply.bulk(b"LUA");
        reply.map(2);
        reply.bulk(b"libraries_count");
        reply.integer(self.libraries as i64);
        reply.bulk(b"functions_count");
        reply.integer(self.functions as i64);
    }
}
