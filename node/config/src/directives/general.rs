//! Process directives: data directory, log, startup and shutdown.

use crate::checks;
use crate::kind::Kind;
use crate::row::{INT_MAX, checked, group, number, one_of, optional, special, text, yes_no};
use crate::value::{LogFormat, LogLevel, LogTimestamp, SHUTDOWN_NAMES, Supervised};

group! {
    /// Process settings.
    General in config.general;

    /// Data directory. With several cores, each core uses its own subdirectory.
    dir: String = checked("dir", ".", checks::dir).protected().not_while_loading();
    /// Path of the log file. If it is empty or cannot be opened, the server logs to standard output.
    logfile: String = text("logfile", "").fixed();
    /// Verbosity of the log.
    loglevel: LogLevel = one_of("loglevel", LogLevel::WORDS, "notice");
    /// Format of log lines.
    log_format: LogFormat = one_of("log-format", LogFormat::WORDS, "legacy");
    /// Format of the timestamps in the log.
    log_timestamp_format: LogTimestamp = one_of("log-timestamp-format", LogTimestamp::WORDS, "legacy");
    /// Notify systemd when the data is loaded and when the server shuts down, and send watchdog pings while all cores
    /// respond.
    supervised: Supervised = one_of("supervised", Supervised::WORDS, "no").fixed();
    /// Path of the PID file. If empty, none is written.
    pidfile: String = optional("pidfile").fixed();
    /// Disable transparent huge pages for this process.
    disable_thp: bool = yes_no("disable-thp", "yes").fixed();
    /// Number of databases on the ingress.
    databases: u32 = number("databases", 1, INT_MAX, "16").fixed();
    /// Number of databases on the ports of the cores.
    cluster_databases: u32 = number("cluster-databases", 1, INT_MAX, "1").hidden().fixed();
    /// No effect: background work runs in short time slices between client requests. INFO shows the value, clamped to
    /// the range 1 to 500.
    hz: u32 = number("hz", 0, INT_MAX, "10");
    /// Maximum number of seconds that a shutdown waits for lagging replicas.
    shutdown_timeout: u32 = number("shutdown-timeout", 0, INT_MAX, "10");
    /// Options of the shutdown that SIGINT starts, as for the SHUTDOWN command.
    shutdown_on_sigint: u32 = special("shutdown-on-sigint", Kind::Flags(SHUTDOWN_NAMES), "default");
    /// Options of the shutdown that SIGTERM starts, as for the SHUTDOWN command.
    shutdown_on_sigterm: u32 = special("shutdown-on-sigterm", Kind::Flags(SHUTDOWN_NAMES), "default");
    /// Availability zone of this server. INFO and HELLO report it. Other nodes learn it too unless the name contains
    /// characters that `nodes.conf` cannot store, such as spaces or commas.
    availability_zone: String = checked("availability-zone", "", checks::zone);
}
