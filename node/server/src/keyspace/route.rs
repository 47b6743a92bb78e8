//! What routing must know about the keys that this core has.

use base::Slot;
use cluster::Cluster;
use commands::Args;
use commands::table::{CommandRef, WRITE};
use store::DbIndex;

use crate::keyspace::Data;
use crate::process::env::Env;
use crate::route;
use crate::route::KeysPresent;

/// Counts the keys of a command.
pub fn presence_of<'a>(
    command: CommandRef,
    args: &'a Args<'_>,
    is_here: impl Fn(&[u8]) -> bool,
) -> KeysPresent<'a> {
    let mut presence = KeysPresent::default();
    // A command with a malformed number of keys names none here. Its handler refuses it.
    let _ = command.each_key(args, &mut |i| presence.add(args[i], is_here(args[i])));
    presence
}

impl Data {
    /// Whether a command changes whole databases, and would uncover copies that MIGRATE has left on another node.
    #[inline(always)]
    pub fn uncovers_copies(&self, cluster: &Cluster, command: CommandRef) -> bool {
        command.is_on_all_keys()
            && command.has(WRITE)
            && !self.is_replaying()
            && cluster.interrupted_moves().any(|slot| self.keys.total_in_slot(slot) > 0)
    }

    /// Whether a key of a slot that MIGRATE is moving counts as being here. A sibling must not create it again before it is
    /// deleted here, or the replicas of the process would get the deletion last.
    pub fn has_key(&self, env: &Env, cluster: &Cluster, db: DbIndex, slot: Slot, key: &[u8]) -> bool {
        let entry = self.keys.get_in(db, slot, key);
        entry
            .is_some_and(|entry| !entry.is_expired(env.now_ms()) || route::migrates_to_sibling(cluster, slot))
    }
}
