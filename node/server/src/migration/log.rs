//! The log of slot migrations, running and ended, for CLUSTER GETSLOTMIGRATIONS.

use std::collections::VecDeque;

use base::{NodeId, Slot};
use cluster::SlotSet;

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

#[derive(Debug, Clone)]
pub struct MigrationJob {
    /// Its ID, the same on both nodes.
    pub name: NodeId,
    pub direction: Direction,
    pub ranges: Vec<(Slot, Slot)>,
    pub source: NodeId,
    pub target: NodeId,
    /// Start time, unix seconds.
    pub created_s: u64,
    /// Time of the last change of `state`, unix seconds.
    pub updated_s: u64,
    /// Time of the last message from the other node, unix seconds.
    pub acked_s: u64,
    /// The state, as Valkey names it.
    pub state: &'static str,
    /// Why it failed; empty if it did not.
    pub message: String,
}

impl MigrationJob {
    /// A migration that starts at `now_s`, without a state.
    pub fn new(
        name: NodeId,
        direction: Direction,
        slots: &[Slot],
        source: NodeId,
        target: NodeId,
        now_s: u64,
    ) -> MigrationJob {
        let set: SlotSet = slots.iter().copied().collect();
        let (created_s, updated_s, acked_s) = (now_s, now_s, now_s);
        let (ranges, state, message) = (set.ranges(), "", String::new());
        MigrationJob {
            name,
            direction,
            ranges,
            source,
            target,
            created_s,
            updated_s,
            acked_s,
            state,
            message,
        }
    }

    pub fn has_ended(&self) -> bool {
        matches!(self.state, "success" | "failed" | "cancelled")
    }
}

/// The migrations that a node remembers, newest first.
#[derive(Debug, Default)]
pub struct MigrationLog(VecDeque<MigrationJob>);

impl MigrationLog {
    /// Adds a migration and drops the oldest ended ones, so that at most `keep` ended ones remain.
    pub fn begin(&mut self, job: MigrationJob, state: &'static str, keep: u64) {
        self.0.retain(|request| request.name != job.name || request.state != REQUESTED);
        self.0.push_front(MigrationJob { state, ..job });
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
    pub fn set_state(&mut self, name: NodeId, state: &'static str, now_s: u64) {
        if let Some(job) = self.0.iter_mut().find(|job| job.name == name) {
            (job.state, job.updated_s, job.acked_s) = (state, now_s, now_s);
        }
    }

    /// Sets the final state of a migration, and why it failed.
    pub fn end(&mut self, name: NodeId, state: &'static str, message: &str, now_s: u64) {
        if let Some(job) = self.0.iter_mut().find(|job| job.name == name) {
            (job.state, job.updated_s, job.acked_s) = (state, now_s, now_s);
            job.message = message.to_owned();
        }
    }

    /// All migrations, newest first.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &MigrationJob> {
        self.0.iter()
    }
}

#[deprecated = "migration: use has_granted_export(), running_imports()"]
pub type Migration = MigrationJob;
