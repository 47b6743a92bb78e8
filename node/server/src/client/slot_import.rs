//! The state of a connection on which another node sends slots. `migration::atomic::import` has the steps.

use crate::client::connection::Client;

/// The progress of an import.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum ImportStage {
    /// The source sends a snapshot of the keys.
    #[default]
    Snapshot,
    /// The source sends the changes since the snapshot, and was asked to pause its writes.
    Changes,
    /// The source has paused, and was asked for the slots.
    Requested,
}

/// How far the source has got.
#[derive(Default)]
pub struct SlotImport {
    stage: ImportStage,
    /// When this stage began, unix ms.
    since_ms: u64,
}

impl SlotImport {
    /// Whether the source grants the slots with `word`, after it was asked for them.
    pub fn is_granted_by(&self, word: &str) -> bool {
        self.stage == ImportStage::Requested && word == "failover-granted"
    }

    /// Enters the stage that follows `word` of the source. Returns the new state of the migration, if it has changed,
    /// and the answer. `None` if `word` does not fit the present stage.
    pub fn advance(&mut self, word: &str, now_ms: u64) -> Option<(Option<&'static str>, &'static str)> {
        let (stage, state, answer) = match (self.stage, word) {
            (_, "ack") => return Some((None, "ACK")),
            (ImportStage::Snapshot, "snapshot-eof") => {
                (ImportStage::Changes, "waiting-for-paused", "REQUEST-PAUSE")
            }
            (ImportStage::Changes, "paused") => {
                (ImportStage::Requested, "failover-requested", "REQUEST-FAILOVER")
            }
            _ => return None,
        };
        (self.stage, self.since_ms) = (stage, now_ms);
        Some((Some(state), answer))
    }

    /// How long the present stage has lasted, in ms.
    pub fn waited_ms(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.since_ms)
    }
}

impl Client {
    /// Whether the peer is a node that sends slots.
    #[inline]
    pub fn is_importing(&self) -> bool {
        self.import.is_some()
    }

    /// How far that node has got.
    pub fn import_mut(&mut self) -> Option<&mut SlotImport> {
        self.import.as_deref_mut()
    }

    /// The peer begins to send slots.
    pub fn begin_import(&mut self) {
        self.import = Some(Box::default());
    }

    /// The import has succeeded or failed.
    pub fn end_import(&mut self) {
        self.import = None;
    }
}
