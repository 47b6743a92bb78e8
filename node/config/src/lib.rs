//! Configuration: `redis.conf` syntax, `--directive value`, CONFIG GET, SET and REWRITE, `--help`.
//!
//! There are about 270 directives. Six features need to know each one (configuration file, command line, three CONFIG
//! commands, `--help`), and so does the code that it controls. Separate definitions would get out of step. So each
//! directive is one row of a table (`directives/`) from which the six features work, and the server reads typed
//! fields:
//!
//! ```text
//! arguments, files > load > Row::kind.parse > Value > Row::write > Config   (config.network.port, ...)
//! CONFIG GET, REWRITE, --help < Row::kind.show < Value < Row::read <---'
//! ```
//!
//! Parsing has no side effects. Files are read through [`Files`]. The caller of [`Config::set`] gets a list of the
//! changed directives and applies them (opens a listener, resizes the backlog). `Config` is plain data, and every core
//! has its own copy.
//!
//! Source: redis.conf of Redis 7.2 and Valkey 8.0, and the CONFIG pages of their command reference.

#![forbid(unsafe_code)]

mod announced_ports;
mod checks;
mod directives;
pub mod durable;
mod files;
mod help;
mod hint;
mod kind;
mod load;
#[cfg(test)]
mod load_tests;
mod rewrite;
mod row;
mod run_time;
#[cfg(test)]
mod run_time_tests;
mod shared;
mod special;
#[cfg(test)]
mod text_tests;
mod value;

pub use announced_ports::{AnnouncedPorts, is_per_core_port};
pub use directives::GROUPS;
pub use directives::cluster::Cluster;
pub use directives::defrag::Defrag;
pub use directives::encodings::Encodings;
pub use directives::general::General;
pub use directives::keyspace::Keyspace;
pub use directives::limits::Limits;
pub use directives::monitoring::Insight;
pub use directives::network::Network;
pub use directives::persistence::Persistence;
pub use directives::replication::Replication;
pub use directives::ringmaster::Ringmaster;
pub use directives::security::Security;
pub use directives::tls::Tls;
pub use files::{Disk, Files, read_text, reason};
pub use help::help;
pub use kind::{Kind, Unit};
pub use load::{ConfigError, Loaded, find_secrets, load};
pub use rewrite::rewrite;
pub use row::Row;
pub use run_time::{Change, SetContext, SetError, is_secret};
pub use shared::SharedConfig;
pub use special::CORES_MAX;
pub use value::{
    AclPubsubDefault, Allowed, AppendFsync, BUFFER_CLASSES, BufferLimit, Cores, DisklessLoad, EndpointType,
    Layout, LogFormat, LogLevel, LogTimestamp, MaxmemoryPolicy, MismatchedFiles, MultiplexingApi, NoFailover,
    ParallelScripts, PropagationError, REPLY_BUFFER, RdbFamily, RdbVersionCheck, RoleBalance,
    SanitizeDumpPayload, SavePoint, SlotBalance, StorageIo, Supervised, TlsAuthClients, notify, shutdown,
};

use std::collections::BTreeMap;

/// The configuration of a process: one field for each group, and in it one field for each directive.
#[derive(Clone, Debug)]
pub struct Config {
    /// Settings only Ringmaster has: cores, bootstrap, ingress port.
    pub ringmaster: Ringmaster,
    /// Listening and connections.
    pub network: Network,
    /// TLS.
    pub tls: Tls,
    /// Data directory, log, startup and shutdown.
    pub general: General,
    /// Passwords, users and protected commands.
    pub security: Security,
    /// Limits for clients and memory.
    pub limits: Limits,
    /// Active defragmentation.
    pub defrag: Defrag,
    /// Expiry, background freeing and keyspace events.
    pub keyspace: Keyspace,
    /// Thresholds of encodings.
    pub encodings: Encodings,
    /// Slow logs and latency statistics.
    pub insight: Insight,
    /// Cluster settings.
    pub cluster: Cluster,
    /// Replication.
    pub replication: Replication,
    /// Snapshots and the append-only file.
    pub persistence: Persistence,
    /// The values of directives without effect that are not at their default, by name.
    ineffective: BTreeMap<&'static str, value::Value>,
}

impl Default for Config {
    /// All directives with their defaults.
    fn default() -> Config {
        let mut config = Config {
            ringmaster: Default::default(),
            network: Default::default(),
            tls: Default::default(),
            general: Default::default(),
            security: Default::default(),
            limits: Default::default(),
            defrag: Default::default(),
            keyspace: Default::default(),
            encodings: Default::default(),
            insight: Default::default(),
            cluster: Default::default(),
            replication: Default::default(),
            persistence: Default::default(),
            ineffective: BTreeMap::new(),
        };
        for row in directives::rows() {
            row.write(&mut config, row.default_value());
        }
        config
    }
}

/// The range of `hz`, background runs per second. Values outside are clamped, as in Redis.
const HZ: std::ops::RangeInclusive<u32> = 1..=500;

/// The number of a database has 16 bits.
const DATABASES_MAX: u32 = 1 << 16;

impl Config {
    /// The addresses of the cluster bus.
    pub fn bus_bind(&self) -> &[String] {
        if self.cluster.bind.is_empty() { &self.network.bind } else { &self.cluster.bind }
    }

    /// Whether `cluster-bus-port-protected-mode` forbids this configuration.
    fn lacks_bus_protection(&self) -> bool {
        self.cluster.bus_port_protected_mode && !self.tls.cluster && self.cluster.secret.is_empty()
    }

    /// The port that identifies the first core: `port`, or `tls-port` if `port` is 0.
    pub fn main_port(&self) -> u16 {
        if self.network.port == 0 { self.tls.port } else { self.network.port }
    }

    /// Whether a process that starts with this configuration has an ingress, on a port or on the Unix socket.
    pub fn has_ingress(&self) -> bool {
        self.ingress_port() != 0 || self.ringmaster.ingress_standalone && !self.network.unixsocket.is_empty()
    }

    /// The port that identifies the process: `ingress-port`, or `ingress-tls-port` if that is 0; 0 when both are off.
    pub fn ingress_port(&self) -> u16 {
        let Ringmaster { ingress_port, ingress_tls_port, .. } = self.ringmaster;
        if ingress_port == 0 { ingress_tls_port } else { ingress_port }
    }

    /// The ports of the ingress without and with TLS; 0 for none.
    pub fn ingress_ports(&self) -> (u16, u16) {
        match (self.ringmaster.ingress_port, self.ringmaster.ingress_tls_port) {
            (port, tls) if self.requires_tls() => (0, if tls == 0 { port } else { tls }),
            ports => ports,
        }
    }

    /// Whether the process is a member of a group, or waits to become one.
    #[inline]
    pub fn is_replicated(&self) -> bool {
        self.ringmaster.cluster_layout == Layout::Replicated
    }

    /// Whether new cores divide all slots among themselves.
    pub fn bootstraps(&self) -> bool {
        self.ringmaster.bootstrap || self.is_replicated()
    }

    /// The host and the port of `replicaof`, if it is set.
    pub fn master_address(&self) -> Option<(String, u16)> {
        let [host, port] = &self.replication.replicaof[..] else { return None };
        Some((host.clone(), port.parse().ok()?))
    }

    /// Whether clients must use TLS on every port. This is the case if `port` is 0 and a certificate is configured.
    pub fn requires_tls(&self) -> bool {
        self.network.port == 0 && !self.tls.cert_file.is_empty()
    }

    /// Whether clients must present a certificate.
    pub fn requires_certificate(&self) -> bool {
        self.requires_tls() && self.tls.auth_clients == TlsAuthClients::Yes
    }

    /// Corrects values that are accepted but not supported. Returns a warning for each.
    fn normalize(&mut self) -> Vec<String> {
        let mut warnings = Vec::new();
        let general = &mut self.general;
        for (name, count) in
            [("databases", &mut general.databases), ("cluster-databases", &mut general.cluster_databases)]
        {
            if *count > DATABASES_MAX {
                warnings.push(format!("{name} {count} is treated as {DATABASES_MAX}, which is the maximum"));
                *count = DATABASES_MAX;
            }
        }
        if !self.cluster.enabled {
            warnings
                .push("cluster-enabled no is treated as yes: every core is always a cluster node".to_owned());
            self.cluster.enabled = true;
        }
        let silent = special::show_notify(self.keyspace.notify_keyspace_events & notify::NEVER_SENT);
        if !silent.is_empty() {
            warnings.push(format!("notify-keyspace-events never sends events for '{silent}'; the data type classes report every write"));
        }
        self.general.hz = self.general.hz.clamp(*HZ.start(), *HZ.end());
        warnings
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashSet;

    #[test]
    fn every_row_is_sound() {
        let config = Config::default();
        let mut names = HashSet::new();
        for row in directives::rows() {
            assert!(row.names().all(|name| names.insert(name)), "{} twice", row.name);
            assert!(row.description().ends_with('.'), "{} has no description", row.name);
            assert_eq!(row.read(&config), row.default_value(), "{}", row.name);
            assert!(row.place.is_some() || matches!(row.effect, row::Effect::Never(_)), "{}", row.name);
        }
        assert!(names.len() > 250, "{}", names.len());
    }

    #[test]
    fn typed_defaults() {
        let config = Config::default();
        assert_eq!(config.network.port, 6379);
        assert_eq!(config.network.bind, ["*", "-::*"]);
        assert_eq!(config.limits.client_output_buffer_limit[1].hard_bytes, 256 << 20);
        assert_eq!(config.encodings.list_max_listpack_size, -2);
        assert_eq!(config.insight.slowlog_log_slower_than, 10_000);
        assert_eq!(config.limits.maxmemory_policy, MaxmemoryPolicy::NoEviction);
        assert_eq!(config.ringmaster.cores, Cores::Count(1));
        assert!(config.cluster.enabled);
    }
}
