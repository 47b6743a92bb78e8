//! Section Persistence of INFO.

use crate::keyspace::Data;
use crate::process::env::Env;
use crate::replication::Replication;
use crate::storage::aof::writer::Writer;
use crate::storage::{Aof, AofState, LoadState, Loading, Saves, shows_old_data};
use crate::telemetry::Fields;

view! {
    /// Reads the state of saves, of loading and of the append-only file.
    pub struct StorageInfo<'a> {
        env: &'a Env,
        data: &'a Data,
        saves: &'a Saves,
        loading: &'a LoadState,
        aof: &'a Aof,
        replication: &'a Replication,
    }
    pub fn storage_info(&self);
}

impl StorageInfo<'_> {
    /// Section Persistence.
    pub fn add_persistence(&self, fields: &mut Fields) {
        let (is_syncing, serves_old_data) =
            (self.replication.incoming_snapshot().is_some(), shows_old_data(self.env.config()));
        fields.max("loading", self.loading.is_loading() || is_syncing && !serves_old_data);
        fields.max("async_loading", is_syncing && serves_old_data);
        self.add_rdb(fields);
        self.add_aof(fields);
        fields.max("storage_stalled_files", self.stalled_files());
        self.add_loading(fields);
    }

    fn add_rdb(&self, fields: &mut Fields) {
        let results = self.saves.results();
        let (saved, total) =
            self.saves.running().map_or((0, 0), |(id, _)| self.data.snapshots().progress(id));
        fields.sum("current_cow_peak", 0);
        fields.sum("current_cow_size", self.data.snapshots().buffered_bytes());
        fields.max("current_cow_size_age", 0);
        fields.first("current_fork_perc", 0.0);
        fields.sum("current_save_keys_processed", saved);
        fields.sum("current_save_keys_total", total);
        fields.sum("rdb_changes_since_last_save", self.data.dirty());
        // A snapshot for replicas counts too.
        fields.max(
            "rdb_bgsave_in_progress",
            self.saves.running().is_some() || self.replication.is_sending_snapshot(),
        );
        fields.min("rdb_last_save_time", results.last_s);
        fields.min("rdb_last_bgsave_status", status(results.last_ok));
        fields.max("rdb_last_bgsave_time_sec", seconds(results.last_took_s));
        fields.max("rdb_current_bgsave_time_sec", seconds(self.saves.running().map(|(_, s)| s)));
        fields.sum("rdb_saves", results.count);
        fields.sum("rdb_last_cow_size", 0);
        fields.sum("rdb_last_load_keys_expired", self.loading.last_load().expired);
        fields.sum("rdb_last_load_keys_loaded", self.loading.last_load().loaded);
    }

    fn add_aof(&self, fields: &mut Fields) {
        let (rewrites, writer) = (self.aof.rewrites(), self.aof.writer());
        fields.first("aof_enabled", self.aof.state() != AofState::Off);
        fields.max("aof_rewrite_in_progress", rewrites.running_s().is_some());
        fields.max("aof_rewrite_scheduled", rewrites.is_scheduled());
        fields.max("aof_last_rewrite_time_sec", seconds(rewrites.results().last_took_s));
        fields.max("aof_current_rewrite_time_sec", seconds(rewrites.running_s()));
        fields.min("aof_last_bgrewrite_status", status(rewrites.results().last_ok));
        fields.sum("aof_rewrites", rewrites.results().count);
        fields.max("aof_rewrites_consecutive_failures", rewrites.results().failures);
        fields.min("aof_last_write_status", status(self.last_aof_write_ok().unwrap_or(true)));
        fields.sum("aof_last_cow_size", 0);
        fields.max("module_fork_in_progress", 0);
        fields.sum("module_fork_last_cow_size", 0);
        fields.sum("aof_current_size", writer.map(|_| self.aof.current_bytes()));
        fields.sum("aof_base_size", writer.map(|_| self.aof.base_bytes()));
        fields.max("aof_pending_rewrite", writer.map(|_| rewrites.is_scheduled()));
        fields.sum("aof_buffer_length", writer.map(Writer::buffered));
        fields.max("aof_pending_bio_fsync", writer.map(Writer::is_syncing));
        fields.sum("aof_delayed_fsync", writer.map(Writer::delayed));
    }

    /// The progress of loading from a file or from the master. These fields are absent at other times.
    fn add_loading(&self, fields: &mut Fields) {
        let loading: Option<Loading> = self.loading.progress().or(self.replication.incoming_snapshot());
        fields.min("loading_start_time", loading.map(|loading| loading.started_s()));
        fields.sum("loading_total_bytes", loading.map(|loading| loading.total_bytes()));
        fields.sum("loading_rdb_used_mem", loading.map(|_| 0));
        fields.sum("loading_loaded_bytes", loading.map(|loading| loading.loaded_bytes()));
        fields.sum("loading_loaded_perc", loading.map(|loading| loading.percent()));
        fields.max("loading_eta_seconds", loading.map(|loading| loading.eta_s()));
    }

    /// The memory of the commands that are not yet written to the append-only file, in bytes.
    pub fn aof_memory(&self) -> u64 {
        self.aof.buffered()
    }

    /// The number of files of the process with which a storage thread has made no progress for several seconds.
    pub fn stalled_files(&self) -> usize {
        self.env.process().storage().stalled_files()
    }

    /// Whether the last save succeeded.
    pub fn last_save_ok(&self) -> bool {
        self.saves.results().last_ok
    }

    /// Whether the last write to the append-only file succeeded; `None` while none is written.
    pub fn last_aof_write_ok(&self) -> Option<bool> {
        self.aof.writer().map(Writer::last_write_ok)
    }
}

fn status(is_ok: bool) -> &'static str {
    if is_ok { "ok" } else { "err" }
}

/// A duration in seconds, or -1 if there is none.
fn seconds(duration: Option<u64>) -> i64 {
    duration.map_or(-1, |seconds| seconds as i64)
}
