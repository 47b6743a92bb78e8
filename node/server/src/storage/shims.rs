//! The former methods of the core, until their callers use those of the subject.
#![allow(dead_code)]

use std::path::PathBuf;

use base::Slot;
use cluster::SlotSet;
use commands::table::{CommandRef, Flags};
use commands::{Args, Error};
use rdb::format::Family;

use crate::core::Core;
use crate::keyspace::snapshots::{Pull, SnapshotId, SnapshotOptions};
use crate::process::session::SessionId;
use crate::replication::upstream_state::Link;
use crate::storage::{self, HasSlotFiles, HasSnapshotter, Loading};

impl Core {
    #[deprecated = "storage: use loading.begin(env.now_ms(), total)"]
    pub fn begin_loading(&mut self, total: u64) {
        self.loading.begin(self.env.now_ms(), total)
    }
    #[deprecated = "storage: use loading.advance(bytes)"]
    pub fn note_loaded(&mut self, bytes: u64) {
        self.loading.advance(bytes)
    }
    #[deprecated = "storage: use loading.end()"]
    pub fn end_loading(&mut self) {
        self.loading.end()
    }
    #[deprecated = "storage: use loading.forbids(flags, is_replaying())"]
    pub fn loading_forbids(&self, flags: Flags) -> Option<Error> {
        self.loading.forbids(flags, self.is_replaying())
    }
    #[deprecated = "storage: use replication.incoming_snapshot(), which cluster provides"]
    pub fn incoming_snapshot(&self) -> Option<Loading> {
        match self.replication.upstream.as_ref()?.link {
            Link::ReceivingSnapshot(loading) => Some(loading),
            _ => None,
        }
    }
    #[deprecated = "storage: use storage::shows_old_data(env.config())"]
    pub fn shows_old_data(&self) -> bool {
        storage::shows_old_data(self.env.config())
    }
    #[deprecated = "storage: use host.snapshotter().begin(options) (storage::HasSnapshotter, or Snapshotter::new(env, data, scheduler))"]
    pub fn begin_snapshot(&mut self, options: SnapshotOptions) -> SnapshotId {
        self.snapshotter().begin(options)
    }
    #[deprecated = "storage: use host.snapshotter().begin_for(reader, options) (storage::HasSnapshotter, or Snapshotter::new(env, data, scheduler))"]
    pub fn begin_snapshot_for(&mut self, reader: Family, options: SnapshotOptions) -> SnapshotId {
        self.snapshotter().begin_for(reader, options)
    }
    #[deprecated = "storage: use host.snapshotter().pull(id, out) (storage::HasSnapshotter, or Snapshotter::new(env, data, scheduler))"]
    pub fn pull_snapshot(&mut self, id: SnapshotId, out: &mut Vec<u8>) -> Pull {
        self.snapshotter().pull(id, out)
    }
    #[deprecated = "storage: use host.snapshotter().end(id) (storage::HasSnapshotter, or Snapshotter::new(env, data, scheduler))"]
    pub fn end_snapshot(&mut self, id: SnapshotId) {
        self.snapshotter().end(id)
    }
    #[deprecated = "storage: use storage::preserve_old_values(&env, &mut data, command, args, slot)"]
    pub fn preserve_old_values(&mut self, command: CommandRef, args: &Args<'_>, slot: Option<Slot>) {
        storage::preserve_old_values(&self.env, &mut self.data, command, args, slot)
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
    #[deprecated = "storage: use aof.synced_offset(replication.offset())"]
    pub fn aof_synced_offset(&self) -> Option<u64> {
        self.aof.synced_offset(self.replication.offset())
    }
    #[deprecated = "storage: use aof.error()"]
    pub fn aof_error(&self) -> Option<Error> {
        self.aof.error()
    }
    #[deprecated = "storage: use saves.blocks_writes(env.config())"]
    pub fn save_error_blocks_writes(&self) -> bool {
        self.saves.blocks_writes(self.env.config())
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
    #[deprecated = "storage: use shutdown.request(&env, session, flags)"]
    pub fn ask_shutdown(&mut self, session: SessionId, flags: u32) {
        self.shutdown.request(&self.env, session, flags)
    }
    #[deprecated = "storage: use shutdown.waiters()"]
    pub fn shutdown_waiters(&self) -> usize {
        self.shutdown.waiters()
    }
    #[deprecated = "storage: use shutdown.remaining_ms(env.now_ms())"]
    pub fn shutdown_ms(&self) -> Option<u64> {
        self.shutdown.remaining_ms(self.env.now_ms())
    }
    #[deprecated = "storage: use shutdown.is_in_progress(env); a lower subject needs an up-call for it"]
    pub fn is_shutting_down(&self) -> bool {
        self.shutdown.is_in_progress(&self.env)
    }
}

pub trait Whole {
    fn whole(&mut self) -> &mut Core;
}
impl Whole for Core {
    fn whole(&mut self) -> &mut Core {
        self
    }
}
pub trait InstallHost: Whole {}
impl InstallHost for Core {}
pub trait SaveHost: Whole {}
impl SaveHost for Core {}
pub trait RewriteHost: Whole {}
impl RewriteHost for Core {}

pub fn save_despite_running(host: &mut impl SaveHost) -> Result<(), Error> {
    host.whole().save_despite_running()
}
pub fn save_if_due(host: &mut impl SaveHost) {
    host.whole().save_if_due()
}
pub fn begin_due_aof_rewrite(host: &mut impl RewriteHost) {
    host.whole().begin_due_aof_rewrite()
}
pub fn restart_aof(host: &mut impl RewriteHost) {
    host.whole().restart_aof()
}
pub fn set_aof_enabled(host: &mut impl RewriteHost, on: bool) -> Result<(), &'static str> {
    host.whole().set_aof_enabled(on)
}
