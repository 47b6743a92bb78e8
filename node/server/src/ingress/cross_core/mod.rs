//! Units: the requests of the ingress that may need any core, and run atomically all the same. `coordinator::jobs` has the
//! way in which the cores work together.
//!
//! - This file: which requests are units, and their way from the checks to the reply.
//! - `locate`: finds the owners of keys, and asks them whether a command may run.
//! - `keys`, `lend`: data commands on named keys.
//! - `all_cores`: commands on whole databases, and commands about the server.
//! - `blocked`: commands that wait for keys of several slots.

pub mod all_cores;
pub mod blocked;
pub mod keys;
pub mod lend;
pub mod locate;
pub mod scan;

use base::{Slot, key_slot};
use commands::table::{CommandRef, Run, ServerCommand};
use commands::{Args, CommandResult};

use crate::client::connection::Client;
use crate::client::reply_queue::ReplyEntry;
use crate::client::transaction::Transaction;
use crate::cluster_node::route;
use crate::cluster_node::route::KeySlots;
use crate::command::{Demand, Obstacle};
use crate::coordinator::Coordinate;
use crate::core::Core;
use crate::ingress::cross_core::all_cores::is_on_all_keys;
use crate::ingress::cross_core::keys::keys_of;
use crate::ingress::cross_core::lend::has_patterns;
use crate::ingress::forward::is_script;
use crate::ingress::part_width;

impl Core {
    /// Whether a command of the ingress is not simply routed by the slot of its keys.
    #[inline]
    pub fn may_use_any_core(&self, command: CommandRef, args: &Args<'_>, keys: KeySlots) -> bool {
        match (command.run, keys) {
            (Run::Data(_), KeySlots::In(_)) => has_patterns(command, args),
            (Run::Data(_), KeySlots::None) => is_on_all_keys(command),
            (Run::Server(ServerCommand::Migrate), _) => false,
            (Run::Server(ServerCommand::Watch), _) | (_, KeySlots::Across) => true,
            (_, KeySlots::In(_)) => {
                is_script(command) && !self.env.config().ringmaster.ingress_parallel_scripts
            }
            (_, KeySlots::None) => is_script(command),
        }
    }

    /// Runs a request of the ingress that has passed the checks: a server command, or one that may use any core.
    pub fn run_for_ingress(
        &mut self,
        client: &mut Client,
        command: CommandRef,
        args: &Args<'_>,
        slot: Option<Slot>,
    ) -> CommandResult {
        let splits = self.env.config().ringmaster.ingress_split_commands && part_width(command).is_some();
        let is_unit = match command.run {
            Run::Server(ServerCommand::Exec) => {
                client.transaction.as_deref().is_some_and(|t| self.is_unit(t))
            }
            Run::Server(_) => {
                holds_all_cores(command, args)
                    || self.counts_moving_keys(command)
                    || is_script(command) && slot.is_none()
            }
            _ => !splits,
        };
        let outcome = match () {
            () if is_unit => return self.run_unit(client, command, args),
            () if splits => self.scatter(client, command, args),
            // It must not confirm writes that are still on their way to their cores.
            () if is_wait(command) && client.awaits_commands() => {
                self.turn_away(client, command, Obstacle::Later)
            }
            () if self.spans_process(command, args) => self.run_on_process(client, command, args),
            () => return self.run_here(client, command, args, slot),
        };
        client.release_ready(&mut self.clients.spare_queues);
        outcome
    }

    /// Whether a transaction runs and needs more than data commands on one slot, with its watched keys on that core.
    fn is_unit(&self, transaction: &Transaction) -> bool {
        let is_plain = |slot: Slot| {
            let watched_there = match self.cluster.serving_sibling(slot) {
                Some(core) => {
                    !transaction.watches && transaction.watched_siblings.iter().all(|one| *one == core)
                }
                None => transaction.watched_siblings.is_empty() && self.serves_settled(slot),
            };
            watched_there
                && transaction.queue.iter().all(|queued| {
                    let (row, words) = (&queued.command, queued.words());
                    matches!(row.run, Run::Data(_))
                        && route::keys_of(row, &Args::new(&words)) == KeySlots::In(slot)
                        && !row.reads_unnamed_keys()
                })
        };
        transaction.queueing && !transaction.has_errors && !transaction.slot.is_some_and(is_plain)
    }

    /// Whether a command of a unit may have to run on another core.
    fn needs_siblings(&self, command: CommandRef, args: &Args<'_>) -> bool {
        is_script(command)
            || holds_all_cores(command, args)
            || is_on_all_keys(command)
            || has_patterns(command, args)
            || self.spans_process(command, args)
            || keys_of(command, args).iter().any(|key| !self.serves_settled(key_slot(key)))
    }

    /// Runs a request as a unit.
    pub fn run_unit(&mut self, client: &mut Client, command: CommandRef, args: &Args<'_>) -> CommandResult {
        // Jobs would overtake the client's commands that are still on their way to siblings.
        if client.awaits_commands() {
            return self.turn_away(client, command, Obstacle::Later);
        }
        let needs_siblings = match client.transaction.as_deref().filter(|transaction| transaction.queueing) {
            None => self.needs_siblings(command, args),
            Some(Transaction { queue, watched_siblings, .. }) => {
                !watched_siblings.is_empty()
                    || queue
                        .iter()
                        .any(|queued| self.needs_siblings(queued.command, &Args::new(&queued.words())))
            }
        };
        if let Err(error) = self.begin_unit(needs_siblings) {
            return self.turn_away(client, command, Obstacle::State(error));
        }
        if let Err(obstacle) = self.admit_request(client, command, args) {
            self.end_unit(true);
            return self.turn_away(client, command, obstacle);
        }
        // The reply follows what the siblings have to write to their files, and the invalidations that they send.
        let siblings_follow =
            self.env.config().persistence.appendonly || self.tracking.of(client.index).is_some();
        let waits = self.coordinator.leads && siblings_follow && !client.is_muted();
        let commit =
            waits.then(|| client.reserve_reply(ReplyEntry::Commit(0), &mut self.clients.spare_queues));
        let mark = client.reply.mark();
        if let Err(error) = self.call(client, command, args, None) {
            self.fail(&mut client.reply, mark, &error);
        }
        let (session, suspended) =
            (self.session(client), self.scripting.running().map(|script| script.origin));
        if let Some((reply_seq, queue)) = commit.zip(client.reply_queue.as_mut()) {
            let all = self.mesh.cores() - 1;
            queue.expect_commits(
                reply_seq,
                if suspended.is_some() { all } else { self.request_commits(session, reply_seq) },
            );
            client.release_ready(&mut self.clients.spare_queues);
        }
        if suspended.is_some() {
            commit.into_iter().for_each(|reply_seq| self.request_commits_later(session, reply_seq));
            self.set_siblings_busy(suspended);
            self.release_siblings();
        } else {
            self.end_unit(!client.blocked);
        }
        Ok(())
    }

    /// Asks the owners of all named keys whether the request may run. If a transaction may, its watches end.
    fn admit_request(
        &mut self,
        client: &mut Client,
        command: CommandRef,
        args: &Args<'_>,
    ) -> Result<(), Obstacle> {
        let context = self.exec_context(client);
        let Some(transaction) = client.transaction.as_deref_mut().filter(|transaction| transaction.queueing)
        else {
            return self.admit(Demand::request(command, self.flags_of(command, args)), args, context);
        };
        let mut slots = Vec::new();
        for queued in &transaction.queue {
            slots
                .extend(keys_of(queued.command, &Args::new(&queued.words())).iter().map(|key| key_slot(key)));
        }
        self.confirm_owners(&slots);
        for queued in &transaction.queue {
            self.admit(Demand::request(queued.command, queued.flags), &Args::new(&queued.words()), context)?;
        }
        let watched = std::mem::take(&mut transaction.watched_siblings);
        transaction.changed_at_sibling =
            self.on_cores(&watched, |core| core.end_watches(context.session)).contains(&true);
        Ok(())
    }
}

/// Whether a server command of the ingress needs all cores at one moment.
fn holds_all_cores(command: CommandRef, args: &Args<'_>) -> bool {
    match command.run {
        Run::Server(
            ServerCommand::Save | ServerCommand::Bgsave | ServerCommand::Replicaof | ServerCommand::Slaveof,
        ) => true,
        Run::Server(ServerCommand::ClientTracking) => (3..args.len()).any(|at| args.is(at, "redirect")),
        // They write on all cores, or are refused on all.
        Run::Server(
            ServerCommand::FunctionDelete
            | ServerCommand::FunctionFlush
            | ServerCommand::FunctionLoad
            | ServerCommand::FunctionRestore
            | ServerCommand::ClusterFlushslot,
        ) => true,
        _ => false,
    }
}

fn is_wait(command: CommandRef) -> bool {
    matches!(command.run, Run::Server(ServerCommand::Wait | ServerCommand::Waitaof))
}
