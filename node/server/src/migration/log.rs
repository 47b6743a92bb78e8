//! The log of slot migrations, running and ended, for CLUSTER GETSLOTMIGRATIONS.

use std::collections::VecDeque;

use base::{NodeId, Random, Slot};
use cluster::SlotSet;

use crate::process::env::Env;

/// The state of an import that this node has asked for, until the source begins.
pub const REQUESTED: &str = "connecting";

/// This node's role in a migration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// This node receives slots.
    Import,
    /// This node gives slots away.
    Export,
}

/// One slot migration, running or ended.
#[derive(Debug, Clone)]
pub struct MigrationJob {
    /// Its ID, the same on both nodes.
    pub(super) name: NodeId,
    pub(super) direction: Direction,
    pub(super) ranges: Vec<(Slot, Slot)>,
    pub(super) source: NodeId,
    pub(super) target: NodeId,
    /// Start time, unix seconds.
    pub(super) created_s: u64,
    /// Time of the last change of `state`, unix seconds.
    pub(super) updated_s: u64,
    /// The state, as Valkey names it.
    pub(super) state: &'static str,
    /// Why it failed; empty if it did not.
    pub(super) message: String,
}

/// A random name for a migration.
pub fn random_name(random: &mut Random) -> NodeId {
    let mut bytes = [0; 20];
    bytes.chunks_mut(8).for_each(|chunk| {
        chunk.copy_from_slice(&random.next_u64().to_ne_bytes()[..chunk.len()]);
    });
    NodeId::from_random(bytes)
}

impl MigrationJob {
    /// A migration that gets its state and its times from [`MigrationLog::begin`].
    pub fn new(
        name: NodeId,
        direction: Direction,
        slots: &SlotSet,
        source: NodeId,
        target: NodeId,
    ) -> MigrationJob {
        let (ranges, state, message) = (slots.ranges(), "", String::new());
        MigrationJob { name, direction, ranges, source, target, created_s: 0, updated_s: 0, state, message }
    }

    pub fn has_ended(&self) -> bool {
        matches!(self.state, "success" | "failed" | "cancelled")
    }
}

/// The migrations that a node remembers, newest first.
#[derive(Debug, Default)]
pub struct MigrationLog(VecDeque<MigrationJob>);

impl MigrationLog {
    /// Adds a migration that starts now. Of the ended ones, the newest `cluster-slot-migration-log-max-len` remain.
    pub fn begin(&mut self, env: &Env, job: MigrationJob, state: &'static str) {
        let (now_s, keep) = (env.now_ms() / 1000, env.config().cluster.slot_migration_log_max_len);
        self.0.retain(|request| request.name != job.name || request.state != REQUESTED);
        self.0.push_front(MigrationJob { state, created_s: now_s, updated_s: now_s, ..job });
        let mut ended = 0;
        self.0.retain(|job| {
            ended += u64::from(job.has_ended());
            !job.has_ended() || ended <= keep
        });
    }

    /// The name of the import of these slots that this node has asked `source` for.
    pub fn requested(&self, source: NodeId, slots: &SlotSet) -> Option<NodeId> {
        self.0
            .iter()
            .find(|job| job.state == REQUESTED && job.source == source && job.ranges == slots.ranges())
            .map(|job| job.name)
    }

    /// Sets the state of a running migration.
    pub fn set_state(&mut self, env: &Env, name: NodeId, state: &'static str) {
        self.update(env, name, state);
    }

    /// Sets the final state of a migration, and why it failed.
    pub fn end(&mut self, env: &Env, name: NodeId, state: &'static str, message: &str) {
        if let Some(job) = self.update(env, name, state) {
            job.message = message.to_owned();
        }
    }

    fn update(&mut self, env: &Env, name: NodeId, state: &'static str) -> Option<&mut MigrationJob> {
        let job = self.0.iter_mut().find(|job| job.name == name)?;
        (job.state, job.updated_s) = (state, env.now_ms() / 1000);
        Some(job)
    }

    /// All migrations, newest first.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &MigrationJob> {
        self.0.iter()
    }
}
