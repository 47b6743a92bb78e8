//! Directives and values of Redis 8.0 to 8.12 and Valkey 9.2 that have no effect here; see `accepted`.

use crate::row::{INT_MAX, LONG_MAX, Row, memory, number, optional, text, yes_no};

const ARRAYS: &str = "the array type is not supported";
const BACKUP: &str = "BACKUP is not supported; use BGSAVE and copy the files";
const HANDOFF: &str = "a slot changes owner once its whole migration stream is transferred; see cluster-manual-failover-timeout";
const HOTKEYS: &str = "use HOTKEYS START";
const NO_FORK: &str = "the server never forks";
const ONE_CERTIFICATE: &str = "only one certificate is supported; see tls-cert-file";
const ONE_STREAM: &str = "a full sync uses one connection; see client-output-buffer-limit on the master";
const PRIORITY: &str = "all connections have the same priority; leave headroom in maxclients";
const SLOWLOG: &str = "the slow log keeps up to 32 arguments, and up to 128 bytes of each";
const TEMPLATES: &str = "small hashes share common field names automatically";

/// The directives of this group.
pub const ROWS: &[Row] = &[
    // Redis.
    number("array-slice-size", 256, 65536, "4096").without_effect(ARRAYS),
    number("array-sparse-kmax", 0, 256, "10").without_effect(ARRAYS),
    number("array-sparse-kmin", 0, 256, "5").without_effect(ARRAYS),
    text("backupdirname", "backupdir").fixed().hidden().without_effect(BACKUP),
    number("backup-sealed-ttl", 0, LONG_MAX, "0").without_effect(BACKUP),
    yes_no("bitmap-default-roaring", "no").without_effect("bitmaps are strings"),
    number("cluster-compatibility-sample-ratio", 0, 100, "0")
        .without_effect("see the count of CROSSSLOT errors in INFO errorstats"),
    memory("cluster-slot-migration-handoff-max-lag-bytes", 0, LONG_MAX, "1mb").without_effect(HANDOFF),
    number("cluster-slot-migration-max-archived-tasks", 1, INT_MAX, "32")
        .hidden()
        .without_effect("see cluster-slot-migration-log-max-len"),
    number("cluster-slot-migration-sync-buffer-drain-timeout", 0, LONG_MAX, "60000")
        .hidden()
        .without_effect(HANDOFF),
    number("cluster-slot-migration-write-pause-timeout", 0, LONG_MAX, "10000").without_effect(HANDOFF),
    number("hash-min-template-entries", 0, LONG_MAX, "0").without_effect(TEMPLATES),
    number("hash-max-template-entries", 0, LONG_MAX, "0").without_effect(TEMPLATES),
    number("hash-rdb-load-min-template-entries", 0, LONG_MAX, "0").without_effect(TEMPLATES),
    number("hash-rdb-load-max-template-entries", 0, LONG_MAX, "0").without_effect(TEMPLATES),
    number("hash-rdb-load-template-disassembly-threshold", 0, LONG_MAX, "0").without_effect(TEMPLATES),
    yes_no("key-memory-histograms", "no").without_effect("use INFO keysizes or redis-cli --memkeys"),
    yes_no("lazyexpire-nested-arbitrary-keys", "yes")
        .hidden()
        .without_effect("SCAN and RANDOMKEY always delete the expired keys that they find"),
    number("lookahead", 1, INT_MAX, "16")
        .without_effect("the requests of an event loop iteration are always parsed ahead"),
    optional("preload-file")
        .fixed()
        .hidden()
        .without_effect("copy the file to dir, under the name that dbfilename sets"),
    yes_no("repl-rdb-channel", "no").hidden().without_effect(ONE_STREAM),
    memory("replica-full-sync-buffer-limit", 0, LONG_MAX, "0").without_effect(ONE_STREAM),
    number("slowlog-entry-max-argc", 2, INT_MAX, "32").without_effect(SLOWLOG),
    number("slowlog-entry-max-string-len", 1, LONG_MAX, "128").without_effect(SLOWLOG),
    optional("tls-expected-peer-name")
        .without_effect("peer names are not verified; use a dedicated CA for the cluster"),
    yes_no("vset-force-single-threaded-execution", "no").without_effect("vector sets are not supported"),
    // Valkey.
    number("cluster-replica-priority", 0, LONG_MAX, "0").without_effect(
        "the replica with the most data starts its election first; see cluster-replica-no-failover",
    ),
    yes_no("forkless-infrastructure-enabled", "no").fixed().hidden().without_effect(NO_FORK),
    optional("forkless-policy").without_effect(NO_FORK),
    number("hotkeys-sampling-percentage", 0, 100, "1").without_effect(HOTKEYS),
    number("hotkeys-top-k", 0, INT_MAX, "0").without_effect(HOTKEYS),
    number("hotkeys-window-seconds", 0, INT_MAX, "1").without_effect(HOTKEYS),
    number("maxclients-reserved", 0, LONG_MAX, "0").without_effect(PRIORITY),
    text("maxmemory-scripts", "0").without_effect("see lua-memory-limit"),
    number("priority-preemptive-poll-interval-us", 0, LONG_MAX, "0").without_effect(PRIORITY),
    optional("priority-subnets").without_effect(PRIORITY),
    text("repl-compression", "no").without_effect("the replication stream is not compressed"),
    yes_no("repl-throttling-enabled", "no").without_effect("writes do not wait for replicas; see WAIT"),
    optional("tls-alt-cert-file").without_effect(ONE_CERTIFICATE),
    optional("tls-alt-key-file").without_effect(ONE_CERTIFICATE),
    optional("tls-alt-key-file-pass").secret().without_effect(ONE_CERTIFICATE),
];

/// Directives, their newer values, and the nearest value here.
const VALUES: &[(&str, &[&str], &str)] = &[
    ("cluster-slot-stats-enabled", &["cpu", "net", "mem"], "yes"),
    ("rdbcompression", &["lzf", "lz4", "zstd"], "yes"),
    ("repl-diskless-load", &["flushdb", "flush-before-load"], "disabled"),
    ("tls-auth-clients-user", &["uri"], "off"),
];

/// What is taken in place of `value`, if that has newer words.
pub fn nearest_value(row: &Row, value: &str) -> Option<String> {
    let (_, newer, nearest) = VALUES.iter().find(|(name, ..)| *name == row.name)?;
    let (unknown, known): (Vec<&str>, Vec<&str>) =
        value.split(' ').partition(|word| newer.iter().any(|newer| newer.eq_ignore_ascii_case(word)));
    (!unknown.is_empty()).then(|| if known.is_empty() { (*nearest).to_owned() } else { known.join(" ") })
}

/// The modules that Redis and Valkey ship: a part of the file's name, the beginnings of their directives, and their
/// commands unless these are built in.
const MODULES: &[(&str, &[&str], &str)] = &[
    ("bloom", &["bf-", "cf-", "bf."], "BF.*, CF.*, CMS.*, TOPK.* and TDIGEST.*"),
    ("json", &["json."], ""),
    ("search", &["search-", "search."], ""),
    ("timeseries", &["ts-"], "TS.*"),
];

/// The commands that are missing, if this line loads or configures one of these modules.
pub fn module_commands(name: &str, args: &[String]) -> Option<&'static str> {
    let file = args.first()?.rsplit('/').next().filter(|_| name == "loadmodule").unwrap_or_default();
    let module = MODULES
        .iter()
        .find(|(part, starts, _)| file.contains(part) || starts.iter().any(|start| name.starts_with(start)));
    module.map(|(.., commands)| *commands)
}
