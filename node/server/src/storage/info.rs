//! Section Persistence of INFO.

use crate::core::Core;
use crate::process::env::Env;
use crate::storage::aof::writer::Writer;
use crate::storage::{Aof, AofState, Loading, Saves, shows_old_data};
use crate::telemetry::Fields;

impl Saves {
    /// Whether the last save succeeded.
    pub fn last_save_ok(&self) -> bool {
        self.results().last_ok
    }
}

impl Aof {
    fn add_aof(&self, fields: &mut Fields) {
        let (rewrites, writer) = (self.rewrites(), self.writer());
        fields.first("aof_enabled", self.state() != AofState::Off);
        // Operators wait for this field before they rely on a new AOF.
        let awaits_siblings = self.state() == AofState::On && !self.is_in_force();
        fields.max("aof_rewrite_in_progress", rewrites.is_running() || awaits_siblings);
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
        fields.sum("aof_current_size", writer.map(|_| self.current_bytes()));
        fields.sum("aof_base_size", writer.map(|_| self.base_bytes()));
        fields.max("aof_pending_rewrite", writer.map(|_| rewrites.is_scheduled()));
        fields.sum("aof_buffer_length", writer.map(Writer::buffered));
        fields.max("aof_pending_bio_fsync", writer.map(Writer::is_syncing));
        fields.sum("aof_delayed_fsync", writer.map(Writer::delayed));
    }

    /// Whether the last write to the append-only file succeeded; `None` while none is written.
    pub fn last_aof_write_ok(&self) -> Option<bool> {
        self.writer().map(Writer::last_write_ok)
    }
}

/// Section Persistence.
pub fn add_persistence(core: &Core, fields: &mut Fields) {
    let (is_syncing, serves_old_data) =
        (core.replication.incoming_snapshot().is_some(), shows_old_data(core.env.config()));
    fields.max("loading", core.loading.is_loading() || is_syncing && !serves_old_data);
    fields.max("async_loading", is_syncing && serves_old_data || core.replication.is_process_syncing());
    add_rdb(core, fields);
    core.aof.add_aof(fields);
    fields.max("storage_stalled_files", stalled_files(&core.env));
    add_loading(core, fields);
}

fn add_rdb(core: &Core, fields: &mut Fields) {
    let results = core.saves.results();
    let (saved, total) = core.saves.running().map_or((0, 0), |(id, _)| core.data.snapshots().progress(id));
    fields.sum("current_cow_peak", 0);
    fields.sum("current_cow_size", core.data.snapshots().buffered_bytes());
    fields.max("current_cow_size_age", 0);
    fields.first("current_fork_perc", 0.0);
    fields.sum("current_save_keys_processed", saved);
    fields.sum("current_save_keys_total", total);
    fields.sum("rdb_changes_since_last_save", core.data.dirty());
    // A snapshot for replicas counts too.
    fields.max(
        "rdb_bgsave_in_progress",
        core.saves.running().is_some() || core.replication.is_sending_snapshot(),
    );
    // A save is of all cores, even if it skips those that have not changed.
    fields.max("rdb_last_save_time", results.last_s);
    fields.min("rdb_last_bgsave_status", status(results.last_ok));
    fields.max("rdb_last_bgsave_time_sec", seconds(results.last_took_s));
    fields.max("rdb_current_bgsave_time_sec", seconds(core.saves.running().map(|(_, s)| s)));
    fields.sum("rdb_saves", results.count);
    fields.sum("rdb_last_cow_size", 0);
    fields.sum("rdb_last_load_keys_expired", core.loading.last_load().expired);
    fields.sum("rdb_last_load_keys_loaded", core.loading.last_load().loaded);
}

/// The progress of loading from a file or from the master. These fields are absent at other times.
fn add_loading(core: &Core, fields: &mut Fields) {
    let loading: Option<Loading> = core.loading.progress().or(core.replication.incoming_snapshot());
    fields.min("loading_start_time", loading.map(|loading| loading.started_s()));
    fields.sum("loading_total_bytes", loading.map(|loading| loading.total_bytes()));
    fields.sum("loading_rdb_used_mem", loading.map(|_| 0));
    fields.sum("loading_loaded_bytes", loading.map(|loading| loading.loaded_bytes()));
    fields.sum("loading_loaded_perc", loading.map(|loading| loading.percent()));
    fields.max("loading_eta_seconds", loading.map(|loading| loading.eta_s()));
}

/// The number of files of the process with which a storage thread has made no progress for several seconds.
pub fn stalled_files(env: &Env) -> usize {
    env.process().storage().stalled_files()
}

fn status(is_ok: bool) -> &'static str {
    if is_ok { "ok" } else { "err" }
}

/// A duration in seconds, or -1 if there is none.
fn seconds(duration: Option<u64>) -> i64 {
    duration.map_or(-1, |seconds| seconds as i64)
}
