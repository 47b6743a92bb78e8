//! What other subjects still use under its old name.

use crate::core::Core;
use crate::migration;

impl Core {
    #[deprecated = "migration: use migration::take_arrived_slots(host: impl HandoverHost)"]
    pub fn take_arrived_slots(&mut self) {
        migration::take_arrived_slots(self)
    }

    #[deprecated = "migration: use migration::collect_moving_slots(host: impl HandoverHost + Coordinate, cores)"]
    pub fn collect_moving_slots(&mut self, cores: &[u16]) {
        migration::collect_moving_slots(self, cores)
    }
}

#[deprecated = "migration: use migration::handlers::X (same names)"]
pub mod slot_keys {
    pub use crate::migration::handlers::*;
}
