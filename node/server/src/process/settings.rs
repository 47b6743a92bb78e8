//! Converts the configuration into the settings of the parts of a core.

use std::net::IpAddr;

use commands::{ExpiredKeys, Lfu, Settings};
use config::{AppendFsync, Config, EndpointType, MaxmemoryPolicy, NoFailover, RdbFamily, RdbVersionCheck};
use rdb::dump::Checks;
use rdb::format::{Family, Versions};
use store::types::Limits;
use store::types::stream::Retention;

use crate::process::CoreLocation;

/// `bind-source-addr`: the source address of outgoing connections, if one is set.
pub fn source_address(config: &Config) -> Option<IpAddr> {
    config.network.bind_source_addr.parse().ok()
}

/// The settings of the data commands.
pub fn data_settings(config: &Config) -> Settings {
    let e = &config.encodings;
    let limits = Limits {
        hash_max_listpack_entries: e.hash_max_listpack_entries,
        hash_max_listpack_value: e.hash_max_listpack_value,
        set_max_intset_entries: e.set_max_intset_entries,
        set_max_listpack_entries: e.set_max_listpack_entries,
        set_max_listpack_value: e.set_max_listpack_value,
        list_max_listpack_size: e.list_max_listpack_size,
        list_compress_depth: e.list_compress_depth,
        zset_max_listpack_entries: e.zset_max_listpack_entries,
        zset_max_listpack_value: e.zset_max_listpack_value,
        stream_node_max_bytes: e.stream_node_max_bytes,
        stream_node_max_entries: e.stream_node_max_entries as usize,
        stream_retention: Retention { seconds: e.stream_idmp_duration, count: e.stream_idmp_maxsize },
        hll_sparse_max_bytes: e.hll_sparse_max_bytes,
        ..Limits::default()
    };
    let is_lfu =
        matches!(config.limits.maxmemory_policy, MaxmemoryPolicy::VolatileLfu | MaxmemoryPolicy::AllkeysLfu);
    let lfu = is_lfu.then_some(Lfu {
        log_factor: config.limits.lfu_log_factor,
        decay_minutes: config.limits.lfu_decay_time,
    });
    Settings {
        limits,
        string_max: config.limits.proto_max_bulk_len,
        lfu,
        only_writes_touch: matches!(
            config.limits.maxmemory_policy,
            MaxmemoryPolicy::VolatileLrm | MaxmemoryPolicy::AllkeysLrm
        ),
        family: rdb_family(config, Family::default()),
        expired_keys: ExpiredKeys::default(),
        lazy_server_del: config.keyspace.lazyfree_lazy_server_del,
        databases: config.general.databases,
        cluster_databases: config.general.cluster_databases,
        compress_dumps: config.persistence.rdbcompression,
        accepts_equal_copies: false,
        restore_checks: Checks { versions: rdb_versions(config), skip_checksum: false },
        ..Settings::default()
    }
}

/// Whose format to write, if the data came from a server of the family `origin`.
pub fn rdb_family(config: &Config, origin: Family) -> Family {
    match config.persistence.rdb_family {
        RdbFamily::Auto => origin,
        RdbFamily::Redis => Family::Redis,
        RdbFamily::Valkey => Family::Valkey,
    }
}

/// The versions of snapshots and DUMP payloads to read.
fn rdb_versions(config: &Config) -> Versions {
    match config.persistence.rdb_version_check {
        RdbVersionCheck::Strict => Versions::Known,
        RdbVersionCheck::Relaxed => Versions::Any,
    }
}

/// The port of core `core` if the first core has port `first`; 0 for none.
pub fn nth_port(first: u16, core: usize) -> u16 {
    if first == 0 { 0 } else { first + core as u16 }
}

/// The settings of the cluster state machine, for core `core` at `location`.
pub fn cluster_config(config: &Config, core: usize, location: &CoreLocation) -> cluster::Config {
    let c = &config.cluster;
    cluster::Config {
        port: nth_port(config.network.port, core),
        tls_port: nth_port(config.tls.port, core),
        bus_port: location.bus_port,
        tls_cluster: config.tls.cluster,
        tls_replication: config.tls.replication,
        announce_ip: (!c.announce_ip.is_empty()).then(|| c.announce_ip.clone()),
        announce_port: c.announce_port.of_core(core),
        announce_tls_port: c.announce_tls_port.of_core(core),
        announce_bus_port: c.announce_bus_port.of_core(core),
        announce_hostname: c.announce_hostname.clone(),
        announce_human_nodename: c.announce_human_nodename.clone(),
        announce_client_ipv4: c.announce_client_ipv4.clone(),
        announce_client_ipv6: c.announce_client_ipv6.clone(),
        announce_client_port: c.announce_client_port.of_core(core),
        announce_client_tls_port: c.announce_client_tls_port.of_core(core),
        availability_zone: config.general.availability_zone.clone(),
        preferred_endpoint: match c.preferred_endpoint_type {
            EndpointType::Ip => cluster::EndpointType::Ip,
            EndpointType::Hostname => cluster::EndpointType::Hostname,
            EndpointType::UnknownEndpoint => cluster::EndpointType::Unknown,
        },
        node_timeout: c.node_timeout,
        ping_interval: c.ping_interval,
        link_sendbuf_limit: c.link_sendbuf_limit as usize,
        require_full_coverage: c.require_full_coverage,
        // A master that is down has no lease.
        allow_reads_when_down: c.allow_reads_when_down && !config.ringmaster.synchronous_replication,
        allow_pubsubshard_when_down: c.allow_pubsubshard_when_down,
        replica_validity_factor: u64::from(c.replica_validity_factor),
        repl_ping_period_s: u64::from(config.replication.repl_ping_replica_period),
        replica_no_failover: match c.replica_no_failover {
            NoFailover::No => cluster::NoFailover::No,
            NoFailover::Yes => cluster::NoFailover::Yes,
            NoFailover::IfEmpty => cluster::NoFailover::IfEmpty,
        },
        migration_barrier: c.migration_barrier,
        allow_replica_migration: c.allow_replica_migration,
        blacklist_ttl_s: c.blacklist_ttl,
        fast_failure_detection: config.ringmaster.cluster_fast_failure_detection,
        manual_failover_timeout: c.manual_failover_timeout,
        syncs_set_slot: config.persistence.appendonly
            && config.persistence.appendfsync == AppendFsync::Always,
        synchronous: has_synchronous_cores(config),
        is_group: false,
        warns_of_placement: !config.is_replicated(),
        writes_across_cores: config.ringmaster.synchronous_replication_cross_slot,
        has_aof: config.persistence.appendonly,
        starts_empty: !config.persistence.appendonly && config.persistence.save.is_empty(),
        standard_elections: false,
        least_batch_ms: 0,
    }
}

/// Whether each core has its own stream confirmed. In a group, the process does that.
pub fn has_synchronous_cores(config: &Config) -> bool {
    config.ringmaster.synchronous_replication && !config.is_replicated()
}

/// Whether every write is on disk before it is acknowledged.
pub fn syncs_every_write(config: &Config) -> bool {
    let files = &config.persistence;
    files.appendonly && files.appendfsync == AppendFsync::Always && !files.no_appendfsync_on_rewrite
}
