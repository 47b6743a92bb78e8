//! Replication directives.

use crate::announced_ports::AnnouncedPorts;
use crate::kind::Kind;
use crate::row::{INT_MAX, LONG_MAX, group, memory, number, one_of, optional, special, yes_no};
use crate::value::{DisklessLoad, PropagationError};

group! {
    /// Settings of masters and replicas.
    Replication in config.replication;

    /// The master that the whole process [replicates](ingress.md#replication). It needs an ingress, and implies `bootstrap yes`.
    /// REPLICAOF changes it.
    replicaof: Vec<String> = special("replicaof", Kind::ReplicaOf, "").alias("slaveof").fixed();
    /// User that a replica authenticates as on its master. If empty, it is the default user.
    masteruser: String = optional("masteruser").alias("primaryuser").secret();
    /// Password that a replica sends to its master. If empty, it does not authenticate.
    masterauth: String = optional("masterauth").alias("primaryauth").secret();
    /// Serve reads on a replica while the link to its master is down.
    replica_serve_stale_data: bool =
        yes_no("replica-serve-stale-data", "yes").alias("slave-serve-stale-data");
    /// Reject writes on a replica.
    replica_read_only: bool =
        yes_no("replica-read-only", "yes").alias("slave-read-only");
    /// Do not evict keys on a replica. Its master evicts them and replicates the deletions.
    replica_ignore_maxmemory: bool =
        yes_no("replica-ignore-maxmemory", "yes").alias("slave-ignore-maxmemory");
    /// No effect: a replica always frees its old data in the background after a full sync.
    replica_lazy_flush: bool =
        yes_no("replica-lazy-flush", "yes").alias("slave-lazy-flush");
    /// Priority that INFO reports for failover outside a cluster. Lower values are preferred, and 0 means never.
    /// Cluster elections do not use it.
    replica_priority: u32 =
        number("replica-priority", 0, INT_MAX, "100").alias("slave-priority");
    /// The value that INFO reports as `replica_announced` on a replica.
    replica_announced: bool = yes_no("replica-announced", "yes");
    /// Address that a replica reports to its master. If empty, the master uses the address that it sees.
    replica_announce_ip: String =
        optional("replica-announce-ip").alias("slave-announce-ip");
    /// Port that a replica reports to its master. 0 reports the listening port.
    replica_announce_port: AnnouncedPorts =
        special("replica-announce-port", Kind::Ports, "0").alias("slave-announce-port");
    /// Keep applying the replication stream when writes to disk fail. A process that follows a master as a whole
    /// always does.
    replica_ignore_disk_write_errors: bool =
        yes_no("replica-ignore-disk-write-errors", "no");
    /// Send a full sync directly to the socket, without an RDB file.
    repl_diskless_sync: bool = yes_no("repl-diskless-sync", "yes");
    /// Seconds to wait for more replicas before a diskless sync starts.
    repl_diskless_sync_delay: u32 = number("repl-diskless-sync-delay", 0, INT_MAX, "5");
    /// Start a diskless sync without further delay when this many replicas wait. 0 always waits for the full delay.
    /// Only replicas that are connected to the same core count, and share a snapshot.
    repl_diskless_sync_max_replicas: u32 =
        number("repl-diskless-sync-max-replicas", 0, INT_MAX, "0");
    /// With `swapdb`, INFO on a replica core reports a full sync as `async_loading` instead of `loading`. The replica serves
    /// reads during a full sync regardless of this setting.
    repl_diskless_load: DisklessLoad =
        one_of("repl-diskless-load", DisklessLoad::WORDS, "disabled").not_while_loading();
    /// Send fewer, larger packets to replicas, at the cost of more replication lag.
    repl_disable_tcp_nodelay: bool = yes_no("repl-disable-tcp-nodelay", "no");
    /// Seconds without traffic after which a replication link is closed.
    repl_timeout: u32 = number("repl-timeout", 1, INT_MAX, "60");
    /// Seconds between the pings that a master sends to its replicas.
    repl_ping_replica_period: u32 =
        number("repl-ping-replica-period", 1, INT_MAX, "10")
            .alias("repl-ping-slave-period");
    /// Size of the replication backlog, from which a reconnecting replica gets a partial resynchronization.
    repl_backlog_size: u64 = memory("repl-backlog-size", 1, LONG_MAX, "10mb");
    /// Seconds without replicas after which a master frees the backlog. 0 keeps it forever.
    repl_backlog_ttl: u64 = number("repl-backlog-ttl", 0, LONG_MAX, "3600");
    /// Reject writes unless this many replicas are within `min-replicas-max-lag`, or in the in-sync set if they are synchronous. 0 disables the check.
    min_replicas_to_write: u32 =
        number("min-replicas-to-write", 0, INT_MAX, "0").alias("min-slaves-to-write");
    /// Maximum lag in seconds of a replica that counts for `min-replicas-to-write`. 0 turns that check off, unless replication is synchronous.
    min_replicas_max_lag: u32 =
        number("min-replicas-max-lag", 0, INT_MAX, "10").alias("min-slaves-max-lag");
    /// What the server does when a replicated command fails. With `ignore`, a process that follows a master as a whole
    /// begins a full synchronization.
    propagation_error_behavior: PropagationError =
        one_of("propagation-error-behavior", PropagationError::WORDS, "ignore");
}
