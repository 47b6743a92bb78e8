//! The incoming atomic slot migrations. The protocol is described in `migration::atomic`.

use base::{NodeId, Slot};
use cluster::{Cluster, SlotSet};

use crate::client::connection::Client;
use crate::keyspace::Data;
use crate::process::env::Env;
use crate::process::session::SessionId;

/// The word that asks for the slots.
const REQUEST: &str = "REQUEST-FAILOVER";

/// Slots whose keys another node is sending.
pub struct Import {
    /// The ID of the migration.
    pub(super) name: NodeId,
    /// The node that owns the slots.
    pub(super) source: NodeId,
    pub(super) slots: SlotSet,
    /// The connection of the source.
    pub(super) sender: SessionId,
    pub(in crate::migration) progress: Progress,
}

impl Import {
    /// Whether the source waits until it knows how the migration has ended. Others resume their writes after a timeout.
    pub fn is_from_ringmaster(&self, cluster: &Cluster) -> bool {
        cluster.find_node(self.source).is_some_and(|node| node.sibling || node.is_ringmaster)
    }

    /// Sends `CLUSTER SYNCSLOTS word` on the connection of the `source`, which expects commands, not replies.
    pub fn respond(&self, source: &mut Client, cluster: &Cluster, word: &str) {
        // See `grants` in the crate `cluster`. Versions that exchange no epochs ignore it.
        let epoch = (word == REQUEST && self.is_from_ringmaster(cluster))
            .then(|| cluster.myself().config_epoch.to_string());
        let words = Vec::from_iter(["CLUSTER", "SYNCSLOTS", word].into_iter().chain(epoch.as_deref()));
        source.reply_mut().array(words.len());
        words.iter().for_each(|word| source.reply_mut().bulk(word.as_bytes()));
    }
}

/// The stages of an import.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum Stage {
    /// The source sends a snapshot of the keys.
    #[default]
    Snapshot,
    /// The source sends the changes since the snapshot, and was asked to pause its writes.
    Changes,
    /// The source has paused, and was asked for the slots.
    Requested,
    /// The source has granted them.
    Granted,
}

/// How far the source has got.
#[derive(Default)]
pub struct Progress {
    stage: Stage,
    /// When the source was last asked for something, by the clock of the bus.
    since_ms: u64,
    /// When the source last sent something, steady ms.
    heard_ms: u64,
    /// The seconds since then. They are counted, so that a change of the system clock does not matter.
    silent_s: u32,
}

impl Progress {
    /// Whether the source has sent all keys.
    pub fn is_complete(&self) -> bool {
        matches!(self.stage, Stage::Requested | Stage::Granted)
    }

    /// Takes `word` as the grant of the slots, if it is that and the source was asked for them.
    pub fn accept_grant(&mut self, word: &str) -> bool {
        let is_grant = self.stage == Stage::Requested && word == "failover-granted";
        if is_grant {
            self.stage = Stage::Granted;
        }
        is_grant
    }

    /// Enters the stage that follows `word` of the source. Returns the new state of the migration, if it has changed,
    /// and the word to respond with. `None` if `word` does not fit the present stage.
    pub fn advance(&mut self, word: &str, now_ms: u64) -> Option<(Option<&'static str>, &'static str)> {
        let (stage, state, response) = match (self.stage, word) {
            (_, "ack") => return Some((None, "ACK")),
            (Stage::Snapshot, "snapshot-eof") => (Stage::Changes, "waiting-for-paused", "REQUEST-PAUSE"),
            (Stage::Changes, "paused") => (Stage::Requested, "failover-requested", REQUEST),
            _ => return None,
        };
        (self.stage, self.since_ms) = (stage, now_ms);
        Some((Some(state), response))
    }

    /// Notes that the response which begins this stage is sent only now.
    pub fn begin_wait(&mut self, now_ms: u64) {
        self.since_ms = now_ms;
    }

    /// Notes that a second has passed. The source was last heard at `heard_ms`.
    pub fn count_silence(&mut self, heard_ms: u64) {
        self.silent_s = if heard_ms == self.heard_ms { self.silent_s + 1 } else { 0 };
        self.heard_ms = heard_ms;
    }

    /// Notes that the source is waiting for this node, and so has nothing to say.
    pub fn excuse_silence(&mut self) {
        self.silent_s = 0;
    }

    /// Whether the source has been silent for `seconds`.
    pub fn is_silent_for(&self, seconds: u32) -> bool {
        self.silent_s >= seconds
    }

    /// Whether the source may resume its writes before a claim reaches it.
    ///
    /// It grants the slots in the first half of its pause. This allows another quarter, which leaves a quarter for the claim.
    pub fn is_late(&self, env: &Env) -> bool {
        env.bus_now().saturating_sub(self.since_ms) > env.config().cluster.manual_failover_timeout / 4
    }
}

/// All imports of a core.
#[derive(Default)]
pub struct Imports(Vec<Import>);

impl Imports {
    pub fn add(&mut self, import: Import) {
        self.0.push(import);
    }

    /// Removes an import for which `is_over` holds.
    pub fn take(&mut self, is_over: impl Fn(&Import) -> bool) -> Option<Import> {
        self.0.iter().position(is_over).map(|at| self.0.remove(at))
    }

    /// The import that `sender` feeds, unless it has ended.
    pub fn of(&self, sender: SessionId) -> Option<&Import> {
        self.0.iter().find(|import| import.sender == sender)
    }

    /// See [`Imports::of`].
    pub fn of_mut(&mut self, sender: SessionId) -> Option<&mut Import> {
        self.0.iter_mut().find(|import| import.sender == sender)
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut Import> {
        self.0.iter_mut()
    }

    /// Removes the import that `sender` feeds.
    pub fn take_of(&mut self, sender: SessionId) -> Option<Import> {
        self.take(|import| import.sender == sender)
    }

    /// Whether `slot` is being imported.
    pub fn contains(&self, slot: Slot) -> bool {
        self.0.iter().any(|import| import.slots.contains(slot))
    }

    /// Hides the keys of the slots that are being imported, and no others. Call this after each change of the imports.
    pub fn hide_keys(&self, data: &mut Data) {
        data.keys_mut().hide_slots(self.slots());
    }

    /// The slots that are being imported.
    pub fn slots(&self) -> impl Iterator<Item = Slot> {
        self.0.iter().flat_map(|import| import.slots.iter())
    }
}
