//! The keys that MIGRATE is moving away from the cores of this process.
//!
//! The replicas of the process must not hear of a key that only changes its core. Addresses cannot tell whether it does: a
//! sibling has many, and another server may use the same port. So the source lists its keys here, and a sibling that gets one
//! notes that.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use bytes::Bytes;
use runtime::allocator;
use store::DbIndex;

/// Each key with its database, and whether a sibling has got it. A name is in one MIGRATE at a time (`migrating_keys`).
type Keys = BTreeMap<Vec<u8>, (DbIndex, bool)>;

#[derive(Default)]
pub struct Transit(Mutex<Keys>);

impl Transit {
    fn with<R>(&self, work: impl FnOnce(&mut Keys) -> R) -> R {
        allocator::shared(|| work(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner)))
    }

    /// The source will delete these keys when they have arrived.
    pub(super) fn begin(&self, db: DbIndex, keys: &[Bytes]) {
        self.with(|all| all.extend(keys.iter().map(|key| (key.to_vec(), (db, false)))));
    }

    /// This core has stored `key`. Returns whether a sibling is moving it.
    pub fn arrive(&self, db: DbIndex, key: &[u8]) -> bool {
        self.with(|all| all.get_mut(key).filter(|known| known.0 == db).map(|known| known.1 = true).is_some())
    }

    /// Forgets `keys`. Returns how many of those that have `arrived` are on a sibling.
    pub(super) fn end(&self, keys: &[Bytes], arrived: &[Bytes]) -> usize {
        self.with(|all| {
            let count = arrived.iter().filter(|key| all.get(&key[..]).is_some_and(|known| known.1)).count();
            keys.iter().for_each(|key| _ = all.remove(&key[..]));
            count
        })
    }
}
