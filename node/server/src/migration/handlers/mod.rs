//! The commands that move keys and slots, or work on all keys of a slot.

mod atomic;
mod migrate;
mod redis;
mod slot_keys;

pub(super) use self::atomic::check_source;
pub use self::atomic::{
    cancel_slot_migrations, get_slot_migrations, migrate_slots, read_establish, sync_slots,
};
pub use self::migrate::migrate;
pub use self::redis::migration;
pub use self::slot_keys::{clusterscan, flushslot, trimslots};
