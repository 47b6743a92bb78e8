//! The state that recognizes a resharding tool; see `migration::migrate::reshard_tools`.

use base::Slot;
use bytes::Bytes;

use crate::migration::migrate::args::MigrateArgs;
use crate::process::session::SessionId;

/// A reply to CLUSTER GETKEYSINSLOT, after which the session may send MIGRATE with exactly these keys.
pub struct ListedKeys {
    session: SessionId,
    slot: Slot,
    keys: Vec<Bytes>,
}

impl ListedKeys {
    /// `session` was given these keys of `slot`.
    pub fn new(session: SessionId, slot: Slot, keys: Vec<Bytes>) -> ListedKeys {
        ListedKeys { session, slot, keys }
    }

    /// Whether a MIGRATE of `session` with these arguments names exactly these keys.
    pub fn are_named(&self, session: SessionId, words: &MigrateArgs) -> bool {
        self.session == session && self.slot == words.slot && self.keys == words.keys
    }
}
