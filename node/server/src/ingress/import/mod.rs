//! Takes over the data of a standalone server from its files, at a first start (`files`).
//!
//! The data become commands (`feed`), which run as cross-core transactions. So each key reaches the core that owns it,
//! and from there that core's files and replicas.

mod feed;
mod files;

use std::cell::RefCell;
use std::time::Duration;

use base::{Slot, key_slot};
use commands::table::{CommandRef, Run, ServerCommand};
use commands::{Args, Error, ExpiredKeys, Origin};
pub use files::import_files;

use rdb::load::Loader;
use resp::Reply;
use runtime::executor;
use store::DbIndex;

use crate::client::exec_context::ExecContext;
use crate::client::reply_queue::to_bytes;
use crate::core::Core;
use crate::ingress::cross_core::{confirm_owners, holds_nothing_back};
use crate::ingress::import::feed::{Command, Feed};
use crate::mesh::frame::Words;
use crate::scripts::with_internal_client;
use crate::writes::with_expired_keys;

/// How long to wait for a core that takes no writes now.
pub(super) const RETRY: Duration = Duration::from_millis(10);

/// A reader of snapshots that checks them as the configuration says.
fn snapshot_loader(core: &Core) -> Loader {
    Loader::new(core.env.config().persistence.rdbchecksum, core.data.settings().restore_checks.versions)
}

/// Runs the complete commands of `feed`.
///
/// # Errors
/// Why the data cannot be taken, as part of a sentence.
async fn apply(core: &RefCell<Core>, feed: &mut Feed) -> Result<(), String> {
    loop {
        let commands = feed.next_commands(&core.borrow().data.settings().limits)?;
        if commands.is_empty() {
            return Ok(());
        }
        while !try_import(&mut core.borrow_mut(), &commands, &mut feed.db)? {
            executor::sleep(RETRY).await;
        }
        executor::yield_now().await;
    }
}

/// Runs `commands` as one cross-core transaction. Returns false, and runs none, if a core takes no writes now.
fn try_import(core: &mut Core, commands: &[Command], db: &mut DbIndex) -> Result<bool, String> {
    if core.begin_cross_core(true).is_err() {
        return Ok(false);
    }
    let is_ready = !core.on_cores(&core.all_cores(), |core| takes_writes(core)).contains(&false);
    let outcome = with_expired_keys(core, ExpiredKeys::Keep, |core| {
        if !is_ready {
            return Ok(false);
        }
        let slots: Vec<Slot> = commands.iter().filter_map(|words| Some(key_slot(words.get(1)?))).collect();
        confirm_owners(core, &slots);
        core.begin_batch();
        let outcome = commands.iter().try_for_each(|command| {
            let words: Words<'_> = command.iter().map(Vec::as_slice).collect();
            run_imported(core, &Args::new(&words), db).map_err(|error| describe_failure(words[0], &error))
        });
        core.end_batch();
        outcome.map(|()| true)
    });
    core.end_cross_core(true);
    outcome
}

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
pub(super) fn run_imported(core: &mut Core, args: &Args<'_>, db: &mut DbIndex) -> Result<(), Error> {
    let Some(command) = resolve_imported(args)? else { return Ok(()) };
    let (context, mut reply) = (imported_context(core, *db), Reply::default());
    with_internal_client(core, &mut reply, context, |core, client| {
        core.call_once(client, command, args, None, context).map(|()| *db = client.db())
    })?;
    check_reply(&reply)
}
