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
use crate::storage::ExpiredPolicy;
use crate::storage::Progress;
use crate::storage::StagedLoad;
use crate::storage::{self, HasSlotFiles, HasSnapshotter, Loading};
use std::time::Duration;

impl Core {
    #[deprecated = "storage: use shutdown::advance(core)"]
    pub fn advance_shutdown(&mut self) {
        crate::shutdown::advance(self)
    }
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
        self.loading.forbids(flags, self.data.is_replaying())
    }
    #[deprecated = "storage: use replication.incoming_snapshot(), which cluster provides"]
    pub fn incoming_snapshot(&self) -> Option<Loading> {
        self.replication.incoming_snapshot()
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
    #[deprecated = "storage: use data.preserve_old_values(command, args, slot, now_ms)"]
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
    #[deprecated = "storage: use storage::save_despite_running(host) (storage::SaveHost)"]
    pub fn save_despite_running(&mut self) -> Result<(), Error> {
        storage::save_despite_running(self)
    }
    #[deprecated = "storage: use storage::save_if_due(host)"]
    pub fn save_if_due(&mut self) {
        storage::save_if_due(self)
    }
    #[deprecated = "storage: use storage::begin_due_aof_rewrite(host)"]
    pub fn begin_due_aof_rewrite(&mut self) {
        storage::begin_due_aof_rewrite(self)
    }
    #[deprecated = "storage: use storage::restart_aof(host) (storage::RewriteHost)"]
    pub fn restart_aof(&mut self) {
        storage::restart_aof(self)
    }
    #[deprecated = "storage: use storage::set_aof_enabled(host, on) (storage::RewriteHost)"]
    pub fn set_aof_enabled(&mut self, on: bool) -> Result<(), &'static str> {
        storage::set_aof_enabled(self, on)
    }
}

impl StagedLoad {
    /// Begins to load a snapshot.
    #[deprecated = "storage: use StagedLoad::begin(env, data, expired)"]
    pub fn new(core: &Core, expired: ExpiredPolicy) -> StagedLoad {
        StagedLoad::begin(&core.env, &core.data, expired)
    }
    #[deprecated = "storage: use staged.load_slice(env, data, limit); staged.install(host, ..) takes an impl storage::InstallHost"]
    pub fn run(&mut self, core: &Core, limit: Duration) -> Result<Progress, String> {
        self.load_slice(&core.env, &core.data, limit)
    }
}

#[deprecated = "storage: use data.preserve_old_values(command, args, slot, now_ms)"]
pub fn preserve_old_values(
    env: &crate::process::env::Env,
    data: &mut crate::keyspace::Data,
    command: CommandRef,
    args: &Args<'_>,
    slot: Option<Slot>,
) {
    data.preserve_old_values(command, args, slot, env.now_ms())
}
