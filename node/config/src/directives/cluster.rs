//! Cluster and cluster bus directives.

use crate::announced_ports::AnnouncedPorts;
use crate::checks;
use crate::kind::Kind;
use crate::row::{
    INT_MAX, LONG_MAX, PORT_MAX, ULONG_MAX, checked, group, memory, number, one_of, optional,
    optional_checked, special, yes_no,
};
use crate::value::{EndpointType, NoFailover};

group! {
    /// The behaviour of the cluster node that each core runs.
    Cluster in config.cluster;

    /// Always `yes`, because every core is a cluster node.
    enabled: bool = yes_no("cluster-enabled", "yes").fixed();
    /// Name of the file in which each node saves the cluster configuration.
    config_file: String = checked("cluster-config-file", "nodes.conf", checks::cluster_config_file).fixed();
    /// Cluster bus port of the first core. 0 means its client port plus 10000.
    port: u16 = number("cluster-port", 0, PORT_MAX, "0").fixed();
    /// Addresses that the cluster bus listens on and connects from, in the syntax of `bind`. If empty, it uses `bind`.
    bind: Vec<String> = special("cluster-bind", Kind::Bind, "").fixed().hidden();
    /// Secret that nodes must prove to each other on the cluster bus. Redis and Valkey nodes cannot. If empty, none is required.
    secret: String = optional("cluster-secret").secret();
    /// Another secret that this node proves and accepts, but does not require. Use it to change `cluster-secret` without downtime.
    secondary_secret: String = optional("cluster-secondary-secret").secret();
    /// Refuse to run unless `tls-cluster` or `cluster-secret` authenticates the cluster bus.
    bus_port_protected_mode: bool = yes_no("cluster-bus-port-protected-mode", "no");
    /// Milliseconds for which a node must be unreachable before it is flagged as possibly failing.
    node_timeout: u64 = number("cluster-node-timeout", 0, LONG_MAX, "15000");
    /// Milliseconds between pings to random nodes. 0 means the default interval of the protocol.
    ping_interval: u64 = number("cluster-ping-interval", 0, LONG_MAX, "0").hidden();
    /// Address or hostname to announce. If empty, other nodes use the address that they see.
    announce_ip: String = optional_checked("cluster-announce-ip", checks::announced_ip);
    /// Client port to announce. Give the port of the first core, or one port for each core. 0 announces the listening
    /// port.
    announce_port: AnnouncedPorts = special("cluster-announce-port", Kind::Ports, "0");
    /// TLS port to announce. Give the port of the first core, or one port for each core. 0 announces the listening
    /// port.
    announce_tls_port: AnnouncedPorts = special("cluster-announce-tls-port", Kind::Ports, "0");
    /// Cluster bus port to announce. Give the port of the first core, or one port for each core. 0 announces the
    /// listening port.
    announce_bus_port: AnnouncedPorts = special("cluster-announce-bus-port", Kind::Ports, "0");
    /// Port to announce to clients only. Give the port of the first core, or one port for each core. 0 means
    /// `cluster-announce-port`.
    announce_client_port: AnnouncedPorts = special("cluster-announce-client-port", Kind::Ports, "0");
    /// TLS port to announce to clients only. Give the port of the first core, or one port for each core. 0 means
    /// `cluster-announce-tls-port`.
    announce_client_tls_port: AnnouncedPorts = special("cluster-announce-client-tls-port", Kind::Ports, "0");
    /// Hostname to announce to clients and other nodes.
    announce_hostname: String = optional_checked("cluster-announce-hostname", checks::hostname);
    /// Human-readable name of the node, which appears in logs.
    announce_human_nodename: String =
        optional_checked("cluster-announce-human-nodename", checks::node_name);
    /// IPv4 address to announce to clients instead of the address that other nodes use.
    announce_client_ipv4: String = optional_checked("cluster-announce-client-ipv4", checks::ipv4);
    /// IPv6 address to announce to clients instead of the address that other nodes use.
    announce_client_ipv6: String = optional_checked("cluster-announce-client-ipv6", checks::ipv6);
    /// Type of address that clients get in redirections and in CLUSTER SLOTS.
    preferred_endpoint_type: EndpointType =
        one_of("cluster-preferred-endpoint-type", EndpointType::WORDS, "ip");
    /// Consider the cluster down while any slot is not served.
    require_full_coverage: bool = yes_no("cluster-require-full-coverage", "yes");
    /// Serve reads while the cluster is down.
    allow_reads_when_down: bool = yes_no("cluster-allow-reads-when-down", "no");
    /// Serve sharded Pub/Sub while the cluster is down.
    allow_pubsubshard_when_down: bool = yes_no("cluster-allow-pubsubshard-when-down", "yes");
    /// A replica does not start a failover if it has been disconnected from its master for more than this many node
    /// timeouts. 0 means no limit.
    replica_validity_factor: u32 =
        number("cluster-replica-validity-factor", 0, INT_MAX, "10").alias("cluster-slave-validity-factor");
    /// Prevent automatic failover to this replica. `if-empty` prevents it only while the replica has no data from its
    /// master.
    replica_no_failover: NoFailover =
        one_of("cluster-replica-no-failover", NoFailover::WORDS, "no").alias("cluster-slave-no-failover");
    /// Allow a replica to move to a master that has no replicas.
    allow_replica_migration: bool = yes_no("cluster-allow-replica-migration", "yes");
    /// Number of replicas that a master must keep when one of them moves to another master.
    migration_barrier: u32 = number("cluster-migration-barrier", 0, INT_MAX, "1");
    /// Close a cluster bus link, or drop the messages for another process, when its send buffer exceeds this size. 0 means no limit.
    link_sendbuf_limit: u64 = memory("cluster-link-sendbuf-limit", 0, ULONG_MAX, "0");
    /// Maximum number of finished slot migrations that CLUSTER GETSLOTMIGRATIONS lists.
    slot_migration_log_max_len: u64 = number("cluster-slot-migration-log-max-len", 0, LONG_MAX, "1000");
    /// Seconds after CLUSTER FORGET during which gossip cannot add the node again.
    blacklist_ttl: u64 = number("cluster-blacklist-ttl", 0, ULONG_MAX, "60");
    /// Milliseconds after which a manual failover is aborted.
    manual_failover_timeout: u64 = number("cluster-manual-failover-timeout", 1, INT_MAX, "5000");
}
