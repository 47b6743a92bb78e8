//! Runs single commands of another server.

use commands::table::{CommandRef, Run, ServerCommand};
use commands::{Args, Error, Origin};
use resp::Reply;
use store::DbIndex;

use crate::client::exec_context::ExecContext;
use crate::client::reply_queue::to_bytes;
use crate::core::Core;
use crate::ingress::cross_core::holds_nothing_back;
use crate::scripts::with_internal_client;

/// Whether no pause, migration or script keeps this core from running the commands of another server now.
pub(super) fn takes_writes(core: &Core) -> bool {
    holds_nothing_back(core) && !core.scripting.is_busy()
}

/// Says that the command with this `name` has failed, as part of a sentence.
pub(super) fn describe_failure(name: &[u8], error: &Error) -> String {
    let hint = if name.eq_ignore_ascii_case(b"select") { "; see the directive databases" } else { "" };
    format!("{} fails here{hint} ({error})", name[..name.len().min(64)].escape_ascii())
}

/// The row for a command of another server; `None` if it only frames or serves the stream.
pub(super) fn resolve_imported(args: &Args<'_>) -> Result<Option<CommandRef>, Error> {
    use ServerCommand::{Exec, Multi, Ping, Replconf};
    let command = CommandRef::resolve_trusted(args)?;
    if command.is_script() {
        return Err(Error::new(
            "ERR the source must pass on the effects of scripts: lua-replicate-commands yes",
        ));
    }
    Ok((!matches!(command.run, Run::Server(Multi | Exec | Ping | Replconf))).then_some(command))
}

/// The context of such a command.
pub(super) fn imported_context(core: &Core, db: DbIndex) -> ExecContext {
    ExecContext { origin: Origin::Ingress, ..ExecContext::replay(core.env.index(), db) }
}

/// Fails if `reply` is an error.
pub(super) fn check_reply(reply: &Reply) -> Result<(), Error> {
    match reply.segments().next().filter(|first| first.bytes().starts_with(b"-")) {
        Some(_) => {
            Err(Error::text(String::from_utf8_lossy(to_bytes(reply)[1..].trim_ascii_end()).into_owned()))
        }
        None => Ok(()),
    }
}

/// Within a cross-core transaction: runs a command of another server on whichever cores have its keys.
pub(super) fn run_imported(core: &mut Core, args: &Args<'_>, db: DbIndex) -> Result<(), Error> {
    let Some(command) = resolve_imported(args)? else { return Ok(()) };
    let (context, mut reply) = (imported_context(core, db), Reply::default());
    with_internal_client(core, &mut reply, context, |core, client| {
        core.call_once(client, command, args, None, context)
    })?;
    check_reply(&reply)
}
