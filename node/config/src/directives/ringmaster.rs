//! Directives that only Ringmaster has.

use crate::kind::Kind;
use crate::row::{PORT_MAX, group, number, one_of, special, yes_no};
use crate::value::{
    Cores, Layout, MismatchedFiles, MultiplexingApi, ParallelScripts, RoleBalance, SlotBalance, StorageIo,
};

group! {
    /// Settings for a process with several cores.
    Ringmaster in config.ringmaster;

    /// Number of cores to run. Each is a cluster node with its own port, counting up from `port`. `auto` runs one per
    /// CPU.
    cores: Cores = special("cores", Kind::Cores, "1").fixed().hidden();
    /// Form a cluster of the cores and divide all slots among them, unless they have been in a cluster before.
    bootstrap: bool = yes_no("bootstrap", "no").fixed().hidden();
    /// Port on which the process acts as one standalone server. Commands are forwarded to the core that owns the key.
    /// 0 disables it.
    ingress_port: u16 = number("ingress-port", 0, PORT_MAX, "0").fixed().hidden();
    /// TLS port of the ingress. 0 disables it. With `port 0` and a certificate, `ingress-port` itself uses TLS.
    ingress_tls_port: u16 = number("ingress-tls-port", 0, PORT_MAX, "0").fixed().hidden();
    /// Hide the cluster from clients of the ingress. INFO and CONFIG GET describe a standalone server, and CLUSTER is
    /// rejected.
    ingress_standalone: bool = yes_no("ingress-standalone", "no");
    /// With `synchronous-replication`, let MSET, DEL and UNLINK on the ingress write keys of several slots, although a
    /// failover can keep only some of these writes.
    ingress_split_commands: bool = yes_no("ingress-split-commands", "no");
    /// Which scripts run on the core of their declared keys, although they may use other keys. `tagged`: those whose
    /// keys share a hash tag. `yes`: those whose keys are in one slot, and they cannot access keys of other cores.
    ingress_parallel_scripts: ParallelScripts = one_of("ingress-parallel-scripts", ParallelScripts::WORDS, "no");
    /// Give a new connection of the ingress to the core whose CPU receives its packets, or to one with fewer clients, and later
    /// move it to the core that has most of its keys. The client does not notice.
    ingress_move_clients: bool = yes_no("ingress-move-clients", "yes");
    /// `auto` uses io_uring, or epoll where io_uring is not available. With `io_uring`, the server does not start without
    /// it.
    multiplexing_api: MultiplexingApi = one_of("multiplexing-api", MultiplexingApi::WORDS, "auto").fixed().hidden();
    /// Microseconds for which an idle core polls the network card before it sleeps. This lowers latency and costs CPU time.
    /// It needs io_uring and Linux 6.9. 0 disables it.
    busy_poll_usec: u32 = number("busy-poll-usec", 0, 10_000, "0").fixed().hidden();
    /// `direct` writes and reads snapshots with direct I/O where the system allows it. `buffered` uses ordinary system
    /// calls.
    storage_io: StorageIo = one_of("storage-io", StorageIo::WORDS, "direct");
    /// Start even if the data files of the cores do not belong together. `rewind` takes all AOFs back to the last state
    /// that they have in common. `as-is` loads whatever there is.
    load_mismatched_files: MismatchedFiles = one_of("load-mismatched-files", MismatchedFiles::WORDS, "no").fixed().hidden();
    /// HTTP port of the Prometheus metrics and the dashboard. 0 disables it.
    metrics_port: u16 = number("metrics-port", 0, PORT_MAX, "0").fixed().hidden();
    /// Addresses that `metrics-port` listens on, in the syntax of `bind`.
    metrics_bind: Vec<String> = special("metrics-bind", Kind::Bind, "127.0.0.1 -::1").fixed().hidden();
    /// `auto` moves slots between cores to even out their load. `advise` only logs these moves.
    slot_balance: SlotBalance = one_of("slot-balance", SlotBalance::WORDS, "off");
    /// Maximum number of moves that each core starts per minute for `slot-balance`.
    slot_balance_moves_per_minute: u64 = number("slot-balance-moves-per-minute", 1, 1000, "10");
    /// `sharded` divides the keys among the processes. With `replicated`, one process has all keys, and the others are its
    /// replicas and elect its successor.
    cluster_layout: Layout = one_of("cluster-layout", Layout::WORDS, "sharded").fixed();
    /// With `cluster-layout replicated`, this process votes but stores no data.
    cluster_witness: bool = yes_no("cluster-witness", "no").fixed();
    /// Addresses or hostnames of the processes in the cluster. They are contacted at startup, and again while a peer is
    /// missing.
    cluster_seeds: Vec<String> = special("cluster-seeds", Kind::Seeds, "");
    /// Number of replicas per master in a new cluster, which the processes in `cluster-seeds` create if they are all
    /// empty. -1 disables automatic cluster creation.
    cluster_replicas: i32 = number("cluster-replicas", -1, 100, "-1");
    /// Number of processes that must meet before the cluster is created. 0 means one per entry in `cluster-seeds`.
    cluster_processes: u16 = number("cluster-processes", 0, 16384, "0");
    /// Promotes replicas until the hosts have about the same number of masters, and no zone has half of them. `restore`
    /// replaces only masters that an automatic failover has promoted, and `auto` any master. `advise` only logs what
    /// `auto` would do.
    cluster_role_balance: RoleBalance = one_of("cluster-role-balance", RoleBalance::WORDS, "restore");
    /// Milliseconds for which a replica must have been healthy before `cluster-role-balance restore` promotes it.
    cluster_role_balance_delay: u64 = number("cluster-role-balance-delay", 0, 86_400_000, "10000");
    /// Reply only when all in-sync replicas have the write, and elect only those replicas.
    synchronous_replication: bool = yes_no("synchronous-replication", "no");
    /// With `synchronous-replication`, let a request on the ingress write several slots, although a failover can apply it in
    /// part.
    synchronous_replication_cross_slot: bool = yes_no("synchronous-replication-cross-slot", "no");
    /// Milliseconds that a master waits for an in-sync replica before it has that replica removed from the set.
    synchronous_replication_timeout: u64 = number("synchronous-replication-timeout", 100, 3_600_000, "1000");
    /// Fail over to replicas in other processes before a graceful shutdown.
    shutdown_failover: bool = yes_no("shutdown-failover", "yes");
    /// Flag a peer as PFAIL as soon as it has closed its connections and refuses new ones, without waiting for
    /// `cluster-node-timeout`.
    cluster_fast_failure_detection: bool = yes_no("cluster-fast-failure-detection", "yes");
}
