//! What the core does for `storage`.

use base::Slot;
use cluster::SlotSet;
use replication::Id;
use store::DbIndex;

use crate::core::Core;
use crate::migration;

impl Core {
    /// The auxiliary fields with the position in the replication stream.
    pub fn saved_replication_fields(&self) -> Vec<(&'static str, Vec<u8>)> {
        self.replication.aux_fields(&self.cluster)
    }

    /// The slots whose keys an atomic migration is copying to this core.
    pub fn slots_copied_in(&self) -> SlotSet {
        self.migration.importing_slots().collect()
    }

    /// Whether an atomic migration is sending the keys of `slot` away.
    pub fn is_slot_copied_out(&self, slot: Slot) -> bool {
        self.migration.is_exporting(slot)
    }

    /// Whether a shutdown has begun to store the data of this core for the last time.
    pub fn stores_for_shutdown(&self) -> bool {
        self.shutdown.is_storing()
    }

    /// Has `cores` take the slots that are on their way to them, so that each slot is on one core.
    pub fn settle_slots_for_save(&mut self, cores: &[u16]) {
        migration::collect_moving_slots(self, cores);
    }

    /// Notes that the keys are no longer those of the loaded file, so that no replica may resume from its position.
    pub fn forget_loaded_position(&mut self) {
        self.replication.change_id();
    }

    /// Tells replication which database the stream had selected when the loaded RDB file was saved, and its ID and
    /// offset if the file has them.
    pub fn restore_loaded_position(&mut self, db: DbIndex, position: Option<(Id, u64)>) {
        self.replication.set_stream_db(db);
        if let Some((id, offset)) = position {
            self.replication.restore_position(id, offset, &self.cluster, self.env.now_ms());
            self.update_recording();
        }
    }
}
