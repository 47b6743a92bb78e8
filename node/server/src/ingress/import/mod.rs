//! Takes over the data of a standalone server: from its files at a first start (`files`), or as its replica (`follow`).
//!
//! Either way the data become commands (`feed`), which run as units. So each key reaches the core that owns it, and
//! from there that core's files and replicas. The cores stay masters.
//!
//! A new core takes over the functions of its siblings (`functions`).

pub mod feed;
pub mod files;
pub mod follow;
pub mod functions;

use std::cell::RefCell;
use std::time::Duration;

use base::{Slot, key_slot};
use commands::table::{CommandRef, Run, ServerCommand};
use commands::{Args, Error, ExpiredKeys, Origin};
use resp::Reply;
use runtime::executor;
use store::DbIndex;

use crate::client::exec_context::ExecContext;
use crate::core::Core;
use crate::ingress::forward::is_script;
use crate::ingress::import::feed::{Command, Feed};
use crate::ingress::to_bytes;
use crate::mesh::frame::Words;

/// How long to wait for a core that takes no writes now.
const RETRY: Duration = Duration::from_millis(10);

/// Runs the complete commands of `feed`, as long as the import `is_wanted`.
///
/// # Errors
/// Why the data cannot be taken, as part of a sentence.
async fn apply(
    core: &RefCell<Core>,
    feed: &mut Feed,
    is_wanted: impl Fn(&Core) -> bool,
) -> Result<(), String> {
    loop {
        let commands = feed.next_commands(&core.borrow().data.settings.limits)?;
        if commands.is_empty() {
            return Ok(());
        }
        while !core.borrow_mut().try_import(&commands, &mut feed.db, &is_wanted)? {
            executor::sleep(RETRY).await;
        }
        executor::yield_now().await;
    }
}

impl Core {
    /// Runs `commands` as one unit. Returns false, and runs none, if a core takes no writes now.
    fn try_import(
        &mut self,
        commands: &[Command],
        db: &mut DbIndex,
        is_wanted: impl Fn(&Core) -> bool,
    ) -> Result<bool, String> {
        if self.begin_unit(true).is_err() {
            return Ok(false);
        }
        let are_ready =
            self.on_cores(&self.all_cores(), |core| core.holds_nothing_back() && !core.scripting.is_busy());
        let outcome = match (is_wanted(self), are_ready.contains(&false)) {
            (false, _) => Ok(true),
            (true, true) => Ok(false),
            (true, false) => self.with_expired_keys(ExpiredKeys::Keep, |core| {
                let slots: Vec<Slot> =
                    commands.iter().filter_map(|words| Some(key_slot(words.get(1)?))).collect();
                core.confirm_owners(&slots);
                core.begin_batch();
                let outcome = commands.iter().try_for_each(|words| {
                    let hint = if words[0].eq_ignore_ascii_case(b"select") {
                        "; see the directive databases"
                    } else {
                        ""
                    };
                    core.run_imported(words, db)
                        .map_err(|error| format!("{} fails here ({error}){hint}", words[0].escape_ascii()))
                });
                core.end_batch();
                outcome.map(|()| true)
            }),
        };
        self.end_unit(true);
        outcome
    }

    fn run_imported(&mut self, row: &Command, db: &mut DbIndex) -> Result<(), Error> {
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
        if is_script(command) {
            return Err(Error::new(
                "ERR the source must pass on the effects of scripts: lua-replicate-commands yes",
            ));
        }
        let (context, mut reply) = (
            ExecContext { origin: Origin::Ingress, ..ExecContext::replay(self.env.index(), *db) },
            Reply::default(),
        );
        self.with_internal_client(&mut reply, context, |core, client| {
            core.call_once(client, command, args, None, context).map(|()| *db = client.db)
        })?;
        match to_bytes(&reply).strip_prefix(b"-") {
            Some(error) => Err(Error::text(String::from_utf8_lossy(error.trim_ascii_end()).into_owned())),
            None => Ok(()),
        }
    }
}
