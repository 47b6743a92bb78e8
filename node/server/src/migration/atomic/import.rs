//! The target's side of an atomic slot migration: stores the keys that the source sends, then claims the slots.
//!
//! Until then the keys are a copy that must stay complete, and that is nobody's to see. This node does not serve their
//! slots, and hides them from what is about all keys: DBSIZE, SCAN, eviction, expiry. Whatever else would change them
//! fails the import. Its keys are deleted then, and the source keeps the slots.

use base::NodeId;
use cluster::{Cluster, SlotSet};
use commands::table::{CommandRef, DENYOOM, Run, ServerCommand};
use commands::{Args, CommandResult, Error, ExpiredKeys};
use runtime::log::{notice, warning};

use crate::client::connection::Client;
use crate::cluster_node::route::KeySlots;
use crate::core::Core;
use crate::migration::atomic::imports::Import;
use crate::migration::atomic::role_forbids_migration;
use crate::migration::log::{Direction, MigrationJob};
use crate::process::session::SessionId;
use crate::scheduler::BACKGROUND_SLICE;

const UNKNOWN_SOURCE: Error = Error::new("ERR Target node does not know the source node");

const NOT_A_MASTER: Error = Error::new("ERR Slot migration can only be used on primary nodes.");

const WRONG_OWNER: Error = Error::new("ERR Target node does not agree about current slot ownership");

const COMMAND_FAILED: &str =
    "Failed to process command during slot migration. Check logs for more information";

const BUSY: Error = Error::new("ERR Slot is already being imported on the target by a different migration");

const MANUAL_MIGRATION: Error = Error::new("ERR Slots are being manually migrated");

impl Core {
    /// CLUSTER SYNCSLOTS ESTABLISH: from now on, `client` is the node `source` and sends the keys of `slots`.
    pub fn begin_import(
        &mut self,
        client: &mut Client,
        name: NodeId,
        source: NodeId,
        slots: SlotSet,
    ) -> CommandResult {
        if !self.cluster.myself().is_master() {
            return Err(NOT_A_MASTER);
        }
        if let Some(why) = role_forbids_migration(&self.cluster) {
            return Err(Error::text(format!("ERR {why}")));
        }
        if self.cluster.find_node(source).is_none() {
            return Err(UNKNOWN_SOURCE);
        }
        if !owns_all(&self.cluster, source, &slots) {
            return Err(WRONG_OWNER);
        }
        if slots.iter().any(|slot| self.cluster.importing_from(slot).is_some()) {
            return Err(MANUAL_MIGRATION); // This node already has keys of the slot that exist nowhere else.
        }
        if client.import.is_some() || slots.iter().any(|slot| self.migration.imports.contains(slot)) {
            return Err(BUSY);
        }
        self.delete_slots(&slots);
        let numbers: Vec<_> = slots.iter().collect();
        let me = self.cluster.my_id();
        // An import that this node asked for keeps the name that its client was given.
        let name = self.migration.log.requested(source, &slots).unwrap_or(name);
        let job = MigrationJob::new(name, Direction::Import, &numbers, source, me, self.env.now_ms() / 1000);
        self.migration.log.begin(
            job,
            "receiving-snapshot",
            self.env.config().cluster.slot_migration_log_max_len,
        );
        notice!("Slot migration {name} begins: {} slots from node {source}", numbers.len());
        self.migration.imports.add(Import { name, source, slots, sender: self.session(client) });
        self.hide_imported_keys();
        client.import = Some(Box::default());
        client.reply.ok();
        Ok(())
    }

    /// Handles the CLUSTER SYNCSLOTS subcommands that follow ESTABLISH.
    pub fn advance_import(&mut self, client: &mut Client, word: &str) {
        let name = self.migration.imports.of(self.session(client)).map(|import| import.name);
        let (Some(name), Some(progress)) = (name, &mut client.import) else { return client.shut() };
        if progress.is_granted_by(word) {
            // The source grants the slots in the first half of its pause. This check uses up at most another quarter,
            // which leaves a quarter for the claim to reach the source.
            if progress.waited_ms(self.env.now_ms()) > self.env.config().cluster.manual_failover_timeout / 4 {
                return self.fail_import(client, "Slots were granted too late");
            }
            return self.claim_import(client);
        }
        let Some((state, answer)) = progress.advance(word, self.env.now_ms()) else {
            return self.fail_import(client, "Unexpected state machine transition");
        };
        if let Some(state) = state {
            self.migration.log.set_state(name, state, self.env.now_ms() / 1000);
        }
        if word != "snapshot-eof" || !self.begin_saving_import(self.session(client), answer) {
            send_word(client, answer);
        }
    }

    /// Claims the slots, which the source has granted while its writes are paused.
    fn claim_import(&mut self, client: &mut Client) {
        self.fail_hopeless_imports();
        let sender = self.session(client);
        let Some(import) = self.migration.imports.take(|import| import.sender == sender) else {
            return client.shut();
        };
        client.import = None;
        self.hide_imported_keys();
        self.store_imported_slots(&import.slots);
        let (slots, now) = (import.slots.iter().collect::<Vec<_>>(), self.env.bus_now());
        self.cluster.take_granted_slots(&slots, import.source, now);
        self.cluster_changed();
        self.node.nodes_file.hold_replies();
        notice!("Slot migration {} completed: this node serves the slots now", import.name);
        self.migration.log.end(import.name, "success", "", self.env.now_ms() / 1000);
    }

    fn hide_imported_keys(&mut self) {
        self.data.keys.hide_slots(self.migration.imports.slots());
    }

    /// Runs a command of the source other than SYNCSLOTS.
    #[deprecated = "migration: use migration::run_import(host: impl ImportHost, ..)"]
    pub fn run_import(&mut self, client: &mut Client, command: CommandRef, keys: KeySlots, args: &Args<'_>) {
        let Some(import) = self.migration.imports.of(self.session(client)) else { return client.shut() };
        // The keys of a sibling are in this process already.
        let needs_memory = command.has(DENYOOM) && !self.mesh.node_ids.contains(&import.source);
        if needs_memory && self.eviction.out_of_memory {
            return self.fail_import(client, "Ran out of memory (OOM) during slot import");
        }
        let mark = client.reply.mark();
        let outcome = match (keys, command.run) {
            // As on a replica, only the source decides that a key has expired: it may have extended its life.
            (KeySlots::In(slot), Run::Data(_)) if import.slots.contains(slot) => {
                self.with_expired_keys(ExpiredKeys::Keep, |core| core.call(client, command, args, Some(slot)))
            }
            (_, Run::Server(ServerCommand::Select)) => self.call(client, command, args, None),
            // Clients cannot see these slots yet, so transactions need not be atomic.
            (
                KeySlots::None,
                Run::Server(ServerCommand::Multi | ServerCommand::Exec | ServerCommand::Ping),
            ) => Ok(()),
            _ => Err(Error::new("ERR command not allowed on a slot migration connection")),
        };
        client.reply.truncate(mark);
        if let Err(error) = outcome {
            warning!("Slot migration command {} failed: {error}", command.full_name());
            self.fail_import(client, COMMAND_FAILED);
        }
        if self.scheduler.started.elapsed_ns() >= BACKGROUND_SLICE.as_nanos() as u64 {
            self.yield_client(client);
            self.scheduler.serve_clients_next = true;
        }
    }

    /// Fails the import of `session`, if it has one, because a command that it had to wait for failed.
    #[deprecated = "migration: use migration::fail_import_of(host: impl AbortHost, ..)"]
    pub fn fail_import_of(&mut self, session: SessionId, error: &Error) {
        if let Some(import) = self.migration.imports.take(|import| import.sender == session) {
            warning!("Slot migration command failed: {error}");
            self.drop_import(&import, COMMAND_FAILED);
        }
    }

    /// Fails the import of `client`, if it has one.
    #[deprecated = "migration: use migration::fail_import(host: impl AbortHost, ..)"]
    pub fn fail_import(&mut self, client: &mut Client, why: &str) {
        let sender = self.session(client);
        if let Some(import) = self.migration.imports.take(|import| import.sender == sender) {
            self.drop_import(&import, why);
            client.shut();
        }
    }

    /// Fails all imports.
    pub fn fail_imports(&mut self, why: &str) {
        while let Some(import) = self.migration.imports.take(|_| true) {
            self.drop_import(&import, why);
        }
    }

    /// Fails the imports that the state of the cluster rules out. Call this before the effects of a change are
    /// applied: a master must write nothing during the pause of a failover, and a replica nothing of its own.
    #[deprecated = "migration: use migration::fail_hopeless_imports(host: impl AbortHost, ..)"]
    pub fn fail_hopeless_imports(&mut self) {
        if let Some(why) = role_forbids_migration(&self.cluster) {
            return self.fail_imports(why);
        }
        while let Some(import) =
            self.migration.imports.take(|import| !owns_all(&self.cluster, import.source, &import.slots))
        {
            self.drop_import(&import, "Slots are no longer owned by source node");
        }
    }

    /// Deletes the keys of an import that has been removed, and closes its connection.
    pub fn drop_import(&mut self, import: &Import, why: &str) {
        warning!("Slot migration {} failed: {why}", import.name);
        // A replica leaves that to its master, which may be the source.
        if self.cluster.myself().is_master() {
            let foreign = import.slots.iter().filter(|slot| !self.cluster.serves(*slot));
            self.delete_slots(&foreign.collect());
        }
        self.hide_imported_keys();
        self.migration.log.end(import.name, "failed", why, self.env.now_ms() / 1000);
        if let Some(mut sender) = self.clients.table.take(import.sender.index, import.sender.generation) {
            sender.shut();
            self.clients.table.put(sender);
            self.queue_flush(import.sender.index);
        }
    }
}

/// The source expects commands, not replies.
pub fn send_word(source: &mut Client, word: &str) {
    source.reply.array(3);
    [&b"CLUSTER"[..], b"SYNCSLOTS", word.as_bytes()].iter().for_each(|word| source.reply.bulk(word));
}

fn owns_all(cluster: &Cluster, node: NodeId, slots: &SlotSet) -> bool {
    cluster
        .find_node(node)
        .is_some_and(|node| !node.is_myself() && slots.iter().all(|slot| node.slots.contains(slot)))
}
