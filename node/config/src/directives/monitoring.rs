//! Directives for slow logs and latency statistics.

use crate::kind::Kind;
use crate::row::{LONG_MAX, group, number, special, yes_no};

group! {
    /// Slow commands, large requests and replies, and latencies.
    Insight in config.insight;

    /// Record commands that take at least this many microseconds in the slow log. 0 records every command, and -1
    /// disables the slow log.
    slowlog_log_slower_than: i64 =
        number("slowlog-log-slower-than", -1, LONG_MAX, "10000").alias("commandlog-execution-slower-than");
    /// Maximum number of entries in the slow log.
    slowlog_max_len: u64 =
        number("slowlog-max-len", 0, LONG_MAX, "128").alias("commandlog-slow-execution-max-len");
    /// Size threshold in bytes for recording a request in COMMANDLOG. -1 disables it.
    commandlog_request_larger_than: i64 =
        number("commandlog-request-larger-than", -1, LONG_MAX, "1048576");
    /// Maximum number of large requests in COMMANDLOG.
    commandlog_large_request_max_len: u64 =
        number("commandlog-large-request-max-len", 0, LONG_MAX, "128");
    /// Size threshold in bytes for recording a reply in COMMANDLOG. -1 disables it.
    commandlog_reply_larger_than: i64 = number("commandlog-reply-larger-than", -1, LONG_MAX, "1048576");
    /// Maximum number of large replies in COMMANDLOG.
    commandlog_large_reply_max_len: u64 = number("commandlog-large-reply-max-len", 0, LONG_MAX, "128");
    /// Record events that take at least this many milliseconds in the latency monitor. 0 disables it.
    latency_monitor_threshold: i64 = number("latency-monitor-threshold", 0, LONG_MAX, "0");
    /// Keep a latency histogram for each command.
    latency_tracking: bool = yes_no("latency-tracking", "yes");
    /// Latency percentiles that INFO shows for each command.
    latency_tracking_info_percentiles: Vec<f64> =
        special("latency-tracking-info-percentiles", Kind::Percentiles, "50 99 99.9");
    /// Count CPU time and network traffic per slot, for CLUSTER SLOT-STATS.
    cluster_slot_stats_enabled: bool = yes_no("cluster-slot-stats-enabled", "no");
}
