//! What the core does for `storage`.

use base::Slot;
use cluster::SlotSet;
use replication::Id;
use store::DbIndex;

use crate::core::Core;
use crate::migration;
use crate::propagation::Propagate;
use crate::storage::{GatherHost, SaveHost, StartupHost};

impl SaveHost for Core {
    fn saved_replication_fields(&self) -> Vec<(&'static str, Vec<u8>)> {
        self.replication.aux_fields(&self.cluster)
    }

    fn slots_copied_in(&self) -> SlotSet {
        self.migration.importing_slots().collect()
    }

    fn is_slot_copied_out(&self, slot: Slot) -> bool {
        self.migration.is_exporting(slot)
    }

    fn stores_for_shutdown(&self) -> bool {
        self.shutdown.is_storing()
    }

    fn settle_slots_for_save(&mut self, cores: &[u16]) {
        migration::collect_moving_slots(self, cores);
    }
}

impl GatherHost for Core {
    fn forget_loaded_position(&mut self) {
        self.replication.change_id();
    }
}

impl StartupHost for Core {
    fn restore_loaded_position(&mut self, db: DbIndex, position: Option<(Id, u64)>) {
        self.replication.set_stream_db(db);
        if let Some((id, offset)) = position {
            self.replication.restore_position(id, offset, &self.cluster, self.env.now_ms());
            Propagate::update_recording(self);
        }
    }
}
