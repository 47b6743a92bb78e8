//! Redis and Valkey directives that have no effect here, each with the reason.
//!
//! They are parsed, validated, shown by CONFIG GET and changed by CONFIG SET like any other directive, so that stock
//! configuration files load and tools that read these values keep working. If a configuration file sets one, the
//! server logs a warning at startup.

use crate::kind::Kind;
use crate::row::{
    INT_MAX, LONG_MAX, PORT_MAX, Row, UINT_MAX, memory, number, one_of, optional, special, text, yes_no,
};

const FOREGROUND: &str = "the server runs in the foreground; use systemd or a container, or set logfile and start it with 'setsid -f'";
const MODULES: &str = "modules are not supported";
const NO_COPY: &str = "large values are always sent without a copy";
const NO_FORK: &str = "the server never forks";
const NO_SYNC_FILES: &str = "RDB files written for a full sync are always deleted";
const OOM_SCORE: &str = "the process keeps the OOM score that it was started with";
const PINNED: &str = "the server pins its threads itself; see the cores directive";
const RING: &str = "a core accepts all pending connections";
const RDMA: &str = "RDMA is not supported";
const SYSLOG: &str = "the server logs to logfile or standard output";
const THREADS: &str = "each core does its own I/O; use the cores directive instead";
const TITLE: &str = "the process title never changes";
const CRASH: &str = "a panic is reported on standard error and terminates the process";

const FACILITIES: &[&str] =
    &["user", "local0", "local1", "local2", "local3", "local4", "local5", "local6", "local7"];

/// The directives of this group.
pub const ROWS: &[Row] = &[
    // The process.
    yes_no("daemonize", "no").fixed().without_effect(FOREGROUND),
    yes_no("always-show-logo", "no").fixed().without_effect("there is no logo"),
    yes_no("set-proc-title", "yes").fixed().without_effect(TITLE),
    text("proc-title-template", "{title} {listen-addr} {server-mode}").without_effect(TITLE),
    yes_no("crash-log-enabled", "yes").without_effect(CRASH),
    yes_no("crash-memcheck-enabled", "yes").without_effect(CRASH),
    yes_no("use-exit-on-panic", "no").hidden().without_effect(CRASH),
    yes_no("enable-debug-assert", "no")
        .fixed()
        .hidden()
        .without_effect("assertions are chosen at build time"),
    text("debug-context", "").hidden().without_effect(CRASH),
    number("watchdog-period", 0, INT_MAX, "0")
        .hidden()
        .without_effect("use SLOWLOG and LATENCY to find what stalls a core"),
    yes_no("syslog-enabled", "no").fixed().without_effect(SYSLOG),
    text("syslog-ident", "ringmaster").fixed().without_effect(SYSLOG),
    one_of("syslog-facility", FACILITIES, "local0").fixed().without_effect(SYSLOG),
    text("locale-collate", "").without_effect("SORT ALPHA compares bytes"),
    text("ignore-warnings", "").without_effect("the warnings that it suppresses never prevent startup"),
    one_of("oom-score-adj", &["no", "yes", "relative", "absolute"], "no").without_effect(OOM_SCORE),
    special("oom-score-adj-values", Kind::OomScores, "0 200 800").without_effect(OOM_SCORE),
    yes_no("dynamic-hz", "yes").without_effect("background work runs in time slices"),
    yes_no("extended-redis-compatibility", "no").without_effect("replies already use the wording of Redis"),
    text("hash-seed", "").fixed().hidden().without_effect("the seed is chosen at random at startup"),
    yes_no("import-mode", "no").without_effect("expired keys are never visible, even during an import"),
    // Files.
    yes_no("rdb-del-sync-files", "no").without_effect(NO_SYNC_FILES),
    number("loading-process-events-interval-bytes", 1024, INT_MAX, "2097152")
        .hidden()
        .without_effect("during loading, clients are served at fixed time intervals"),
    // Threads and CPUs.
    number("io-threads", 1, 256, "1").without_effect(THREADS),
    yes_no("io-threads-do-reads", "yes").without_effect(THREADS),
    yes_no("io-threads-always-active", "no").hidden().without_effect(THREADS),
    number("min-io-threads-avoid-copy-reply", 0, INT_MAX, "7").hidden().without_effect(NO_COPY),
    number("min-string-size-avoid-copy-reply", 0, INT_MAX, "16384").hidden().without_effect(NO_COPY),
    number("min-string-size-avoid-copy-reply-threaded", 0, INT_MAX, "65536").hidden().without_effect(NO_COPY),
    number("events-per-io-thread", 0, INT_MAX, "2").without_effect(THREADS),
    number("prefetch-batch-max-size", 0, 128, "16").without_effect(THREADS),
    optional("server-cpulist").alias("server_cpulist").fixed().without_effect(PINNED),
    optional("bio-cpulist").alias("bio_cpulist").fixed().without_effect(PINNED),
    optional("aof-rewrite-cpulist").alias("aof_rewrite_cpulist").fixed().without_effect(NO_FORK),
    optional("bgsave-cpulist").alias("bgsave_cpulist").fixed().without_effect(NO_FORK),
    // The network.
    number("socket-mark-id", 0, UINT_MAX, "0").fixed().without_effect("sockets are not marked"),
    number("max-new-connections-per-cycle", 1, 1000, "10").without_effect(RING),
    number("max-new-tls-connections-per-cycle", 1, 1000, "1").without_effect(RING),
    yes_no("mptcp", "no").fixed().hidden().without_effect("Multipath TCP is not supported"),
    yes_no("repl-mptcp", "no").fixed().hidden().without_effect("Multipath TCP is not supported"),
    special("rdma-bind", Kind::Bind, "").fixed().hidden().without_effect(RDMA),
    number("rdma-port", 0, PORT_MAX, "0").fixed().hidden().without_effect(RDMA),
    number("rdma-rx-size", 65536, 16777216, "1048576").fixed().hidden().without_effect(RDMA),
    number("rdma-completion-vector", -1, 1024, "-1").fixed().hidden().without_effect(RDMA),
    optional("tls-dh-params-file")
        .without_effect("the key exchange uses elliptic curves, which need no DH parameters"),
    one_of("tls-auth-clients-user", &["off", "cn"], "off")
        .without_effect("client certificates are not mapped to users"),
    // Memory.
    yes_no("jemalloc-bg-thread", "yes").without_effect("the allocator is mimalloc"),
    number("active-defrag-max-scan-fields", 1, LONG_MAX, "1000")
        .without_effect("collections of any size are defragmented in small steps"),
    // Commands and modules.
    yes_no("lua-enable-insecure-api", "no")
        .alias("lua-enable-deprecated-api")
        .hidden()
        .without_effect("the Lua functions that scripts may use are fixed"),
    one_of("enable-module-command", &["no", "yes", "local"], "no").fixed().without_effect(MODULES),
    // Replication, files and the cluster.
    yes_no("dual-channel-replication-enabled", "no").without_effect("a full sync uses one connection"),
    number("cluster-message-gossip-perc", 1, 100, "10")
        .hidden()
        .without_effect("a heartbeat describes at most a tenth of the nodes"),
    one_of("cluster-config-save-behavior", &["sync", "best-effort"], "sync")
        .without_effect("nodes.conf is always synced to disk"),
    memory("slot-migration-max-failover-repl-bytes", -1, LONG_MAX, "0")
        .without_effect("a slot changes owner once its whole migration stream is transferred"),
];
