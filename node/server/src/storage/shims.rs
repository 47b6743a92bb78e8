//! The former methods of the core, until their callers use those of the subject.
#![allow(dead_code)]

use std::path::PathBuf;

use base::Slot;
use cluster::SlotSet;
use commands::Error;

use crate::core::Core;
use crate::keyspace::snapshots::{SnapshotId, SnapshotOptions};
use crate::storage::{self, HasSlotFiles, HasSnapshotter};

impl Core {
    #[deprecated = "storage: use shutdown::advance(core)"]
    pub fn advance_shutdown(&mut self) {
        crate::shutdown::advance(self)
    }

    #[deprecated = "storage: use loading.end()"]
    pub fn end_loading(&mut self) {
        self.loading.end()
    }

    #[deprecated = "storage: use host.snapshotter().begin(options) (storage::HasSnapshotter, or Snapshotter::new(env, data, scheduler))"]
    pub fn begin_snapshot(&mut self, options: SnapshotOptions) -> SnapshotId {
        self.snapshotter().begin(options)
    }

    #[deprecated = "storage: use host.snapshotter().end(id) (storage::HasSnapshotter, or Snapshotter::new(env, data, scheduler))"]
    pub fn end_snapshot(&mut self, id: SnapshotId) {
        self.snapshotter().end(id)
    }

    #[deprecated = "storage: use storage::rdb_file(&env)"]
    pub fn rdb_file(&self) -> PathBuf {
        storage::rdb_file(&self.env)
    }
    #[deprecated = "storage: use storage::temporary_path(&env, &cluster, prefix, id, extension)"]
    pub fn temporary_path(&self, prefix: &str, id: SnapshotId, extension: &str) -> PathBuf {
        storage::temporary_path(&self.env, &self.cluster, prefix, id, extension)
    }
    #[deprecated = "storage: use aof.finish()"]
    pub fn finish_aof(&mut self) {
        self.aof.finish()
    }

    #[deprecated = "storage: use aof.error()"]
    pub fn aof_error(&self) -> Option<Error> {
        self.aof.error()
    }

    #[deprecated = "storage: use saves.schedule_for_new_slots(env.config())"]
    pub fn schedule_save_of_slots(&mut self) {
        self.saves.schedule_for_new_slots(self.env.config())
    }
    #[deprecated = "storage: use storage::is_in_process(&cluster, slot)"]
    pub fn is_in_process(&self, slot: Slot) -> bool {
        storage::is_in_process(&self.cluster, slot)
    }
    #[deprecated = "storage: use storage::note_migrated(&env, &cluster, slot)"]
    pub fn note_migrated(&self, slot: Slot) {
        storage::note_migrated(&self.env, &self.cluster, slot)
    }
    #[deprecated = "storage: use host.slot_files().store_imported_slots(slots) (storage::HasSlotFiles)"]
    pub fn store_imported_slots(&mut self, slots: &SlotSet) {
        self.slot_files().store_imported_slots(slots)
    }

    #[deprecated = "storage: use shutdown.is_in_progress(env); a lower subject needs an up-call for it"]
    pub fn is_shutting_down(&self) -> bool {
        self.shutdown.is_in_progress(&self.env)
    }
    #[deprecated = "storage: use storage::save_despite_running(host) (storage::SaveHost)"]
    pub fn save_despite_running(&mut self) -> Result<(), Error> {
        storage::save_despite_running(self)
    }
}
