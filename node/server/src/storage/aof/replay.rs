//! Runs commands from an AOF file again, without a client and without replies.

use commands::table::{CommandRef, Run, ServerCommand};
use commands::{Args, Error, Origin};
use config::PropagationError;
use resp::Reply;
use runtime::log::warning;
use store::DbIndex;

use crate::client::connection::Client;
use crate::client::exec_context::ExecContext;
use crate::core::Core;
use crate::propagation::batch::is_empty_hdel;
use crate::route;
use crate::route::KeySlots;

/// Runs the commands of one file in order.
#[derive(Default)]
pub struct Replay {
    /// The transaction being read: the offset of its MULTI, and its commands so far.
    transaction: Option<(u64, Vec<Vec<Vec<u8>>>)>,
    /// Receives the replies, which are discarded.
    reply: Reply,
    /// The selected database.
    db: DbIndex,
    /// An HDEL without a field was already logged.
    has_logged_empty_hdel: bool,
    has_failed: bool,
}

impl Replay {
    /// Whether a command has had an error.
    pub fn has_failed(&self) -> bool {
        self.has_failed
    }

    /// Offset of the MULTI whose EXEC was not read yet.
    pub fn multi_offset(&self) -> Option<u64> {
        self.transaction.as_ref().map(|(at, _)| *at)
    }

    /// Runs the command at file offset `at`, or keeps it until EXEC.
    ///
    /// # Errors
    /// Why the command is invalid, as the beginning of a sentence.
    pub fn run(&mut self, core: &mut Core, words: &[&[u8]], at: u64) -> Result<(), String> {
        if words[0].eq_ignore_ascii_case(b"multi") && self.transaction.is_none() {
            self.transaction = Some((at, Vec::new()));
        } else if words[0].eq_ignore_ascii_case(b"exec")
            && let Some((_, queue)) = self.transaction.take()
        {
            for words in queue {
                let words: Vec<&[u8]> = words.iter().map(|word| &word[..]).collect();
                self.run_one(core, &words)?;
            }
        } else if let Some((_, queue)) = &mut self.transaction {
            queue.push(words.iter().map(|word| word.to_vec()).collect());
        } else {
            self.run_one(core, words)?;
        }
        Ok(())
    }

    fn run_one(&mut self, core: &mut Core, words: &[&[u8]]) -> Result<(), String> {
        if is_empty_hdel(words) {
            if !std::mem::replace(&mut self.has_logged_empty_hdel, true) {
                warning!("Skipping HDEL commands without a field, which earlier versions wrote");
            }
            return Ok(());
        }
        let args = Args::new(words);
        let name = || String::from_utf8_lossy(words[0]).into_owned();
        let command =
            CommandRef::resolve_trusted(&args).map_err(|error| match commands::table::find(words[0]) {
                None => format!("Unknown command '{}'", name()),
                Some(_) => format!("Malformed command '{}' ({})", name(), error.as_str()),
            })?;
        let slot = match route::keys_of(&command, &args) {
            KeySlots::None | KeySlots::Across => None,
            KeySlots::In(slot) => Some(slot),
        };
        let outcome = match command.run {
            Run::Data(_) => {
                let context = ExecContext::replay(core.env.index(), self.db);
                core.run_data(&mut self.reply, command, &args, slot, context)
            }
            Run::Server(ServerCommand::Select) => {
                let db =
                    args.integer(1).and_then(|number| core.data.settings().database(Origin::Replay, number));
                self.db = db.map_err(|_| format!("No such database '{}'", words[1].escape_ascii()))?;
                Ok(())
            }
            _ => run_server_command(core, command, &args, slot, self.db),
        };
        self.reply.clear();
        if let Err(error) = outcome {
            self.has_failed = true;
            warning!(
                "== CRITICAL == This server is sending an error to its AOF-loading-client: '{}' after processing the \
                 command '{}'",
                error.as_str(),
                command.name
            );
            if core.env.config().replication.propagation_error_behavior == PropagationError::Panic {
                return Err(format!("The command '{}' failed", command.name));
            }
        }
        Ok(())
    }
}

/// Runs a server command with a temporary client that has no connection.
fn run_server_command(
    core: &mut Core,
    command: CommandRef,
    args: &Args<'_>,
    slot: Option<base::Slot>,
    db: DbIndex,
) -> Result<(), Error> {
    let user = core.access.users().default_user().clone();
    let mut client = Client::for_replay(&core.env, user).map_err(|e| Error::text(format!("ERR {e}")))?;
    client.select(db);
    let context = ExecContext::replay(core.env.index(), db);
    core.call_once(&mut client, command, args, slot, context)
}
