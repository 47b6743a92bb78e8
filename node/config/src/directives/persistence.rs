//! Directives for snapshots and the append-only file.

use crate::checks;
use crate::kind::Kind;
use crate::row::{INT_MAX, INT_MIN, LONG_MAX, checked, group, memory, number, one_of, special, yes_no};
use crate::value::{AppendFsync, RdbFamily, RdbVersionCheck, SavePoint};

group! {
    /// Snapshots and the append-only file.
    Persistence in config.persistence;

    /// Save a snapshot after this many seconds if there were at least this many changes. Several pairs are allowed.
    /// An empty string disables automatic snapshots.
    save: Vec<SavePoint> = special("save", Kind::Save, "3600 1 300 100 60 10000");
    /// Name of the RDB file.
    dbfilename: String = checked("dbfilename", "dump.rdb", checks::db_filename).protected();
    /// Compress strings in RDB files.
    rdbcompression: bool = yes_no("rdbcompression", "yes");
    /// Whether RDB files and DUMP payloads store hash field expiration in the format of Redis or of Valkey. `auto`
    /// uses the format of the loaded data, and otherwise Valkey's.
    rdb_family: RdbFamily = one_of("rdb-family", RdbFamily::WORDS, "auto");
    /// Write a checksum to RDB files, and verify it when loading.
    rdbchecksum: bool = yes_no("rdbchecksum", "yes").fixed();
    /// `strict` rejects RDB files and DUMP payloads of unknown versions. `relaxed` loads them as long as their
    /// content is understood.
    rdb_version_check: RdbVersionCheck =
        one_of("rdb-version-check", RdbVersionCheck::WORDS, "strict");
    /// Sync an RDB file to disk in steps while it is written, unless it is written with direct I/O.
    rdb_save_incremental_fsync: bool = yes_no("rdb-save-incremental-fsync", "yes");
    /// Reject writes after a background save has failed.
    stop_writes_on_bgsave_error: bool = yes_no("stop-writes-on-bgsave-error", "yes");
    /// Log every write to the append-only file (AOF).
    appendonly: bool = yes_no("appendonly", "no").not_while_loading();
    /// Prefix of the AOF file names.
    appendfilename: String =
        checked("appendfilename", "appendonly.aof", checks::append_filename).fixed();
    /// Name of the AOF directory, inside `dir`.
    appenddirname: String =
        checked("appenddirname", "appendonlydir", checks::append_dirname).fixed();
    /// When the AOF is synced to disk: once per second, before each reply to a write, or when the operating system
    /// decides.
    appendfsync: AppendFsync = one_of("appendfsync", AppendFsync::WORDS, "everysec");
    /// Do not sync the AOF to disk while it is being rewritten, or during a background save.
    no_appendfsync_on_rewrite: bool = yes_no("no-appendfsync-on-rewrite", "no");
    /// Rewrite the AOF when it has grown by this percentage since the last rewrite. 0 disables automatic rewrites.
    auto_aof_rewrite_percentage: u32 =
        number("auto-aof-rewrite-percentage", 0, INT_MAX, "100");
    /// Minimum size of a core's AOF for an automatic rewrite.
    auto_aof_rewrite_min_size: u64 =
        memory("auto-aof-rewrite-min-size", 0, LONG_MAX, "64mb");
    /// Sync a rewritten AOF to disk in steps while it is written, unless it is written with direct I/O.
    aof_rewrite_incremental_fsync: bool =
        yes_no("aof-rewrite-incremental-fsync", "yes");
    /// Load an AOF even if its last command is incomplete.
    aof_load_truncated: bool = yes_no("aof-load-truncated", "yes");
    /// Load an AOF that is damaged within this many bytes of its end, without the damaged part.
    aof_load_corrupt_tail_max_size: u64 = memory("aof-load-corrupt-tail-max-size", 0, LONG_MAX, "0");
    /// Write the base file of the AOF in RDB format.
    aof_use_rdb_preamble: bool = yes_no("aof-use-rdb-preamble", "yes");
    /// Write timestamp annotations to the AOF.
    aof_timestamp_enabled: bool = yes_no("aof-timestamp-enabled", "no");
    /// For tests: keep AOF files that are no longer needed.
    aof_disable_auto_gc: bool = yes_no("aof-disable-auto-gc", "no").hidden();
    /// For tests: microseconds to wait after saving each key. A negative value means a fraction of a microsecond.
    rdb_key_save_delay: i32 =
        number("rdb-key-save-delay", INT_MIN, INT_MAX, "0").hidden();
    /// For tests: microseconds to wait after loading each key. A negative value means a fraction of a microsecond.
    key_load_delay: i32 = number("key-load-delay", INT_MIN, INT_MAX, "0").hidden();
}
