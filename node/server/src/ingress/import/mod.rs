//! Takes over the data of a standalone server: from its files at a first start (`files`), or as its replica (`follow`).
//!
//! Either way the data become commands (`feed`), which run as cross-core transactions. So each key reaches the core that
//! owns it, and from there that core's files and replicas. The cores stay masters.
//!
//! A new core takes over the functions of its siblings (`functions`).

mod feed;
mod files;
mod follow;
mod functions;
pub mod source;

use std::cell::RefCell;
use std::time::Duration;

use base::{Slot, key_slot};
use commands::table::{CommandRef, Run, ServerCommand};
use commands::{Args, Error, ExpiredKeys, Origin};
pub use files::{ImportFiles, import_files};
pub use follow::{FollowSource, set_source};
pub use functions::{ShareFunctions, awaits_functions, share_functions};
use rdb::load::Loader;
use resp::Reply;
use runtime::executor;
use store::DbIndex;

use crate::client::exec_context::ExecContext;
use crate::client::reply_queue::to_bytes;
use crate::command::Execute;
use crate::ingress::cross_core::{LocateKeys, confirm_owners};
use crate::ingress::import::feed::{Command, Feed};
use crate::keyspace::{HasData, with_expired_keys};
use crate::mesh::frame::Words;
use crate::process::env::HasEnv;
use crate::scripts::{HasInternalClient, HasScripts, with_internal_client};

/// How long to wait for a core that takes no writes now.
const RETRY: Duration = Duration::from_millis(10);

/// Runs imported commands on the cores that own their keys.
pub trait ApplyImport: LocateKeys + Execute + HasInternalClient + HasScripts {}

/// A reader of snapshots that checks them as the configuration says.
fn snapshot_loader(host: &(impl HasEnv + HasData)) -> Loader {
    Loader::new(host.env().config().persistence.rdbchecksum, host.data().settings().restore_checks.versions)
}

/// Runs the complete commands of `feed`, as long as the import `is_wanted`.
///
/// # Errors
/// Why the data cannot be taken, as part of a sentence.
async fn apply<H: ApplyImport>(
    core: &RefCell<H>,
    feed: &mut Feed,
    is_wanted: impl Fn(&H) -> bool,
) -> Result<(), String> {
    loop {
        let commands = feed.next_commands(&core.borrow().data().settings().limits)?;
        if commands.is_empty() {
            return Ok(());
        }
        while !try_import(&mut *core.borrow_mut(), &commands, &mut feed.db, &is_wanted)? {
            executor::sleep(RETRY).await;
        }
        executor::yield_now().await;
    }
}

/// Runs `commands` as one cross-core transaction. Returns false, and runs none, if a core takes no writes now.
fn try_import<H: ApplyImport>(
    host: &mut H,
    commands: &[Command],
    db: &mut DbIndex,
    is_wanted: impl Fn(&H) -> bool,
) -> Result<bool, String> {
    if host.begin_cross_core(true).is_err() {
        return Ok(false);
    }
    let are_ready = host.on_cores(&host.all_cores(), |core| {
        core.locator().holds_nothing_back() && !core.scripting().is_busy()
    });
    let outcome = match (is_wanted(host), are_ready.contains(&false)) {
        (false, _) => Ok(true),
        (true, true) => Ok(false),
        (true, false) => with_expired_keys(host, ExpiredKeys::Keep, |core| {
            let slots: Vec<Slot> =
                commands.iter().filter_map(|words| Some(key_slot(words.get(1)?))).collect();
            confirm_owners(core, &slots);
            core.begin_batch();
            let outcome = commands.iter().try_for_each(|words| {
                let hint = if words[0].eq_ignore_ascii_case(b"select") {
                    "; see the directive databases"
                } else {
                    ""
                };
                run_imported(core, words, db)
                    .map_err(|error| format!("{} fails here ({error}){hint}", words[0].escape_ascii()))
            });
            core.end_batch();
            outcome.map(|()| true)
        }),
    };
    host.end_cross_core(true);
    outcome
}

fn run_imported(host: &mut impl ApplyImport, row: &Command, db: &mut DbIndex) -> Result<(), Error> {
    let words: Words<'_> = row.iter().map(Vec::as_slice).collect();
    let args = &Args::new(&words);
    let command = CommandRef::resolve_trusted(args)?;
    if matches!(
        command.run,
        Run::Server(
            ServerCommand::Multi | ServerCommand::Exec | ServerCommand::Ping | ServerCommand::Replconf
        )
    ) {
        return Ok(());
    }
    if command.is_script() {
        return Err(Error::new(
            "ERR the source must pass on the effects of scripts: lua-replicate-commands yes",
        ));
    }
    let (context, mut reply) = (
        ExecContext { origin: Origin::Ingress, ..ExecContext::replay(host.env().index(), *db) },
        Reply::default(),
    );
    with_internal_client(host, &mut reply, context, |core, client| {
        core.call_once(client, command, args, None, context).map(|()| *db = client.db())
    })?;
    match to_bytes(&reply).strip_prefix(b"-") {
        Some(error) => Err(Error::text(String::from_utf8_lossy(error.trim_ascii_end()).into_owned())),
        None => Ok(()),
    }
}
