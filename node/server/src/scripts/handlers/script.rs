//! SCRIPT LOAD, EXISTS, FLUSH, SHOW, KILL, DEBUG.

use commands::{Args, CommandResult, Error};
use resp::Reply;
use scripting::Catalog;

use crate::scripts::Scripting;

const NO_SCRIPT: Error = Error::new("NOSCRIPT No matching script. Please use EVAL.");

const FLUSH_OPTIONS: Error = Error::new("ERR SCRIPT FLUSH only support SYNC|ASYNC option");

const DEBUG_OPTIONS: Error = Error::new("ERR Use SCRIPT DEBUG YES/SYNC/NO");

const NO_DEBUGGER: Error = Error::new("ERR there is no Lua debugger in this server");

/// SCRIPT LOAD script: replies its SHA-1.
pub fn load(scripting: &mut Scripting, args: &Args<'_>, reply: &mut Reply) -> CommandResult {
    let script = scripting.engine.load_script(args[2], true);
    let script = script.map_err(|text| Error::text(format!("ERR {text}")))?;
    reply.bulk(script.sha.as_bytes());
    Ok(())
}

/// SCRIPT EXISTS sha1 [sha1 ...]
pub fn exists(scripting: &mut Scripting, args: &Args<'_>, reply: &mut Reply) -> CommandResult {
    reply.array(args.len() - 2);
    for sha in &args[2..] {
        reply.integer(i64::from(scripting.engine.script_of_sha(sha).is_some()));
    }
    Ok(())
}

/// SCRIPT FLUSH [ASYNC | SYNC]
pub fn flush(
    scripting: &mut Scripting,
    args: &Args<'_>,
    is_first_of_all: bool,
    reply: &mut Reply,
) -> CommandResult {
    match args.len() {
        2 => {}
        3 if args.is(2, "async") || args.is(2, "sync") => {}
        _ => return Err(FLUSH_OPTIONS),
    }
    if is_first_of_all {
        // A core could fetch a script again from one that this command has yet to reach.
        scripting.catalogs.iter().for_each(Catalog::withdraw_all);
    }
    scripting.engine.flush_scripts();
    reply.ok();
    Ok(())
}

/// SCRIPT SHOW sha1: replies the script's text.
pub fn show(scripting: &mut Scripting, args: &Args<'_>, reply: &mut Reply) -> CommandResult {
    let script = scripting.engine.script_of_sha(args[2]).ok_or(NO_SCRIPT)?;
    reply.blob(&script.body);
    Ok(())
}

/// SCRIPT KILL and FUNCTION KILL.
pub fn kill(scripting: &mut Scripting, is_function: bool, reply: &mut Reply) -> CommandResult {
    scripting.kill(is_function)?;
    reply.ok();
    Ok(())
}

/// SCRIPT DEBUG YES | SYNC | NO
pub fn debug(args: &Args<'_>, reply: &mut Reply) -> CommandResult {
    if args.is(2, "yes") || args.is(2, "sync") {
        return Err(NO_DEBUGGER);
    }
    if !args.is(2, "no") {
        return Err(DEBUG_OPTIONS);
    }
    reply.ok();
    Ok(())
}
