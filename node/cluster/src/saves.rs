//! When a change is saved to `nodes.conf`.
//!
//! Every core has a file with a line for every node, and a machine that joins or fails is news about many nodes. To save
//! each piece would cost the cube of the number of cores. But other nodes repeat what they have announced, so news about
//! other shards is collected for a time that grows with the size of the files. What concerns this node's own shard, and
//! what it promises, never waits.
//!
//! While a promise is not on disk, the node sends nothing, not even to its siblings. It still hears the others, so no timeout
//! tells it that they are about to replace it. It therefore counts itself as cut off when that has lasted too long.

use crate::effects::{Effect, Save};
use crate::fsync_barrier::FsyncBarrier;
use crate::node::NodeIndex;
use crate::state::Cluster;
use crate::tick::{IDLE_TICK_MS, TICK_MS};

/// How many lines the files of a process may take for news.
const LINES_PER_MS: usize = 2;
/// A shorter time for a batch would save little, so the news is written at once, ms.
const SHORTEST_BATCH_MS: u64 = 100;
const LONGEST_BATCH_MS: u64 = 10_000;
/// A save may take this long with any node timeout, because a busy disk does, ms.
const LEAST_PATIENCE_MS: u64 = 800;

impl Cluster {
    /// Requests a save of something that was learned about `node`.
    pub(crate) fn save_news_of(&mut self, node: NodeIndex) {
        self.todo.request_save(if self.same_shard(node, self.me) { Save::Soon } else { Save::Batched });
    }

    /// Requests a save of the new config epoch of the master `node`. Answers about in-sync sets may rest on it.
    pub(crate) fn save_epoch_of(&mut self, node: NodeIndex) {
        if self.same_shard(node, self.me) || self.batch_ms() == 0 {
            self.save_later(true);
        } else {
            self.todo.request_save(if self.knows_sets() { Save::Promise } else { Save::Batched });
        }
    }

    /// Whether news waits for its batch. A shutdown must save it.
    pub fn has_unsaved_news(&self) -> bool {
        self.unsaved_since.is_some()
    }

    /// Called when the driver has requested or completed a save.
    pub fn note_saves<T>(&mut self, barrier: &FsyncBarrier<T>, now: u64) {
        if self.awaited_saves.last().is_none_or(|(last, _)| *last < barrier.asked()) {
            self.awaited_saves.push((barrier.asked(), now));
        }
        self.awaited_saves.retain(|(number, _)| !barrier.has_saved(*number));
    }

    /// Whether this master has been waiting for a save for so long that a replica may soon replace it.
    pub(crate) fn is_silenced(&self, now: u64) -> bool {
        // Its siblings count from its last sign of life.
        let lead = self.sign_period() + IDLE_TICK_MS + 2 * TICK_MS;
        let patience = self.config.node_timeout.saturating_sub(lead).max(LEAST_PATIENCE_MS);
        self.awaited_saves.first().is_some_and(|(_, since)| now >= since + patience)
            && self.myself().is_voter()
            && self.has_replicas()
            && self.quorum() < self.size()
    }

    fn batch_ms(&self) -> u64 {
        let by_size = (self.nodes.len() * self.siblings.cores() / LINES_PER_MS) as u64;
        let by_size = if by_size < SHORTEST_BATCH_MS { 0 } else { by_size.min(LONGEST_BATCH_MS) };
        by_size.max(self.config.least_batch_ms)
    }

    /// Ends an event: asks the driver for the save that is due.
    pub(crate) fn emit_save(&mut self, now: u64) {
        let save = match self.todo.save.take() {
            None if !self.has_unsaved_news() => return,
            None | Some(Save::Batched) => match self.batch_ms() {
                0 => Save::Soon,
                wait if now < *self.unsaved_since.get_or_insert(now) + wait => return,
                _ => Save::Batched,
            },
            Some(save) => save,
        };
        self.unsaved_since = None;
        self.effects.push_back(Effect::SaveConfig { save });
    }
}
