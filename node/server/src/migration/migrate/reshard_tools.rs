//! Speeds up tools that move a slot with MIGRATE in small steps.
//!
//! Such a tool repeats CLUSTER GETKEYSINSLOT and MIGRATE with exactly these keys until the slot is empty.
//! `redis-cli --cluster reshard` moves ten keys per step. With small keys, nearly all time is spent on round trips.
//!
//! When a client shows this pattern, the next small keys of the slot are sent along with the named ones. The tool just
//! finishes sooner. Keys that fail to arrive stay here, and the tool moves them later. See "Resharding" in
//! `node/docs/design.md`.

use std::collections::HashSet;

use base::Slot;
use bytes::Bytes;
use cluster::Cluster;

use crate::core::Core;
use crate::migration::migrate::args::MigrateArgs;
use crate::process::session::SessionId;

/// A client that asks for fewer keys may want to move only these.
const STEP_MIN: usize = 10;

/// Maximum number of keys sent along. Anything that takes longer must be requested by the client.
const KEYS_MAX: usize = 1000;

/// Maximum total memory of these keys, in bytes.
const BYTES_MAX: usize = 256 * 1024;

/// Maximum memory of each of them, in bytes.
const KEY_BYTES_MAX: usize = 4 * 1024;

/// A reply to CLUSTER GETKEYSINSLOT, after which the session may send MIGRATE with exactly these keys.
pub struct ListedKeys {
    session: SessionId,
    slot: Slot,
    keys: Vec<Bytes>,
}

impl ListedKeys {
    /// Whether a MIGRATE of `session` with these arguments names exactly these keys.
    fn are_named(&self, session: SessionId, args: &MigrateArgs) -> bool {
        self.session == session && self.slot == args.slot && self.keys == args.keys
    }
}

/// Remembers that CLUSTER GETKEYSINSLOT returned `count` keys of `slot` to `session`, if the slot is migrating.
pub fn note_listed_keys(core: &mut Core, session: SessionId, slot: Slot, count: usize) {
    let Core { cluster, data, migration, .. } = core;
    migration.migrate.expected_migrate = None;
    if count < STEP_MIN || cluster.migrating_to(slot).is_none() {
        return;
    }
    let mut keys = Vec::with_capacity(count);
    data.keys().keys_in_slot(slot, count, |entry| keys.push(Bytes::copy_from_slice(entry.key())));
    if keys.len() == count {
        migration.migrate.expected_migrate = Some(ListedKeys { session, slot, keys });
    }
}

/// The keys to send along with those of `args`. Empty unless `session` migrates exactly the keys it was just
/// given.
pub fn extra_keys(core: &mut Core, session: SessionId, args: &MigrateArgs) -> Vec<Bytes> {
    let listed = core.migration.migrate.expected_migrate.take();
    let is_step = listed.is_some_and(|listed| listed.are_named(session, args));
    if !is_step || args.copy || !is_migrating_to(&core.cluster, args.slot, &args.host, args.port) {
        return Vec::new();
    }
    let (named, mut bytes): (HashSet<&[u8]>, _) = (args.keys.iter().map(|key| &key[..]).collect(), 0);
    let mut extra = Vec::new();
    core.data.keys().keys_in_slot(args.slot, named.len() + KEYS_MAX, |entry| {
        let memory = entry.memory_usage();
        let fits =
            memory <= KEY_BYTES_MAX && bytes + memory <= BYTES_MAX && !entry.is_expired(core.env.now_ms());
        if fits && !named.contains(entry.key()) && !core.migration.holds_key(entry.key()) {
            bytes += memory;
            extra.push(Bytes::copy_from_slice(entry.key()));
        }
    });
    extra
}

/// Whether `slot` is migrating to the node at this address.
fn is_migrating_to(cluster: &Cluster, slot: Slot, host: &str, port: u16) -> bool {
    let target = cluster.migrating_to(slot).and_then(|node| cluster.node(node));
    target.is_some_and(|node| {
        let address = &node.address;
        address.ip == host && [address.ports.tcp, address.ports.tls].contains(&port)
    })
}
