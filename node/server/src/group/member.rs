//! The cluster state machine of a member, and what the process must do according to it.

use bytes::Bytes;
use cluster::{Cluster, FsyncBarrier, LinkId, NoFailover};
use config::Config;

use crate::group::{Ingress, Role, Status};
use crate::process::CoreLocation;
use crate::process::settings;
use crate::replication::Joining;
use crate::replication::process::{Address, Shared};

/// Who changes the keys of the process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Duty {
    /// Nobody.
    Idle,
    /// The master of the group.
    Follow(Address),
    /// It is the master: its clients, or the server that the group follows.
    Lead(Option<Address>),
}

impl Duty {
    pub(super) fn leads(&self) -> bool {
        matches!(self, Duty::Lead(_))
    }
}

/// The process as a node of its group. Times are on the clock of the bus.
pub(super) struct Member {
    pub(super) cluster: Cluster,
    /// The saves of `group.conf`, and the packets that wait for them.
    pub(super) saves: FsyncBarrier<(LinkId, Bytes)>,
    pub(super) cannot_save: bool,
    /// What the cores do now.
    pub(super) duty: Duty,
    /// Whether they are paused, and whether a manual failover asks for that.
    pub(super) is_paused: bool,
    pub(super) hands_over: bool,
    /// A task is about to change the duty or the pause.
    pub(super) is_switching: bool,
    /// Whether the files had any data; `None` until they are loaded.
    pub(super) had_data: Option<bool>,
    /// When the stream of a master was last read; 0 if not since this process has started or led.
    pub(super) last_seen: u64,
    /// The same, but a start counts too.
    pub(super) last_acked: u64,
    pub(super) joining: Joining,
    /// The state machine has had an event.
    pub(super) has_news: bool,
    /// It follows its master no longer.
    is_stopped: bool,
    pub(super) next_run: u64,
    /// The versions of the configuration and of the users that the state machine has.
    pub(super) versions: Option<(u64, u64)>,
}

/// The settings of the state machine. It announces the ports of the ingress, and that of the first core as the one for clients.
pub(super) fn cluster_config(config: &Config, first: &CoreLocation, has_source: bool) -> cluster::Config {
    let of_core = settings::cluster_config(config, 0, first);
    let ((port, tls_port), announced) =
        (config.ingress_ports(), config.replication.replica_announce_port.of_core(0));
    let never_stands = config.ringmaster.cluster_witness || of_core.replica_no_failover == NoFailover::Yes;
    cluster::Config {
        is_group: true,
        port,
        tls_port,
        announce_port: if config.tls.replication { 0 } else { announced },
        announce_tls_port: if config.tls.replication { announced } else { 0 },
        announce_client_port: config.main_port(),
        require_full_coverage: false,
        allow_replica_migration: false,
        replica_no_failover: if never_stands { NoFailover::Yes } else { NoFailover::IfEmpty },
        // It cannot add rounds to the stream of another server, and acknowledges no writes.
        synchronous: config.ringmaster.synchronous_replication && !has_source,
        ..of_core
    }
}

impl Member {
    pub(super) fn new(cluster: Cluster, now: u64) -> Member {
        Member {
            cluster,
            saves: FsyncBarrier::default(),
            cannot_save: false,
            duty: Duty::Idle,
            is_paused: false,
            hands_over: false,
            is_switching: false,
            had_data: None,
            last_seen: 0,
            last_acked: now,
            joining: Joining::default(),
            has_news: true,
            is_stopped: false,
            next_run: 0,
            versions: None,
        }
    }

    /// Whether a restart would know all that the state machine has decided.
    pub(super) fn is_saved(&self) -> bool {
        self.saves.has_saved(self.saves.asked()) && !self.cluster.has_effects()
    }

    /// What the cores should do.
    pub(super) fn due_duty(&self, config: &Config) -> Duty {
        let due = match (self.cluster.master(), self.cluster.accepted_roster()) {
            _ if self.had_data.is_none() || config.ringmaster.cluster_witness => Duty::Idle,
            (Some(master), _) => {
                Duty::Follow((master.address.ip.clone(), master.main_port(config.tls.replication)))
            }
            (None, Some(roster)) if !self.cluster.may_be_outbid() => Duty::Lead(roster.source.clone()),
            (None, _) => Duty::Idle,
        };
        match () {
            () if due == self.duty || self.is_saved() => due,
            () if due.leads() && self.duty.leads() => self.duty.clone(),
            () => Duty::Idle,
        }
    }

    /// Whether the cores should be paused while they have this `duty`.
    pub(super) fn needs_pause(&self, duty: &Duty) -> bool {
        matches!(duty, Duty::Lead(source) if self.hands_over || *source != self.cluster.roster().source)
    }

    /// Whether this is the master, both for the group and for the cores.
    pub(super) fn leads(&self) -> bool {
        self.duty.leads() && self.cluster.accepted_roster().is_some()
    }

    fn has_copy(&self) -> bool {
        self.had_data == Some(true) || self.last_seen != 0
    }

    /// What the state machine must know about the data.
    pub(super) fn facts(&mut self, shared: &Shared, config: &Config) -> cluster::Replication {
        let master = shared.master().filter(|_| !self.duty.leads());
        if let Some(master) = &master {
            self.last_seen = self.last_seen.max(master.last_seen_ms());
            self.last_acked = self.last_acked.max(self.last_seen);
        }
        let left_behind = master.as_ref().is_some_and(|master| master.stopped.is_some());
        self.has_news |= std::mem::replace(&mut self.is_stopped, left_behind) != left_behind;
        let offset = shared.offset().max(self.has_copy().into()) as i64;
        cluster::Replication {
            offset,
            position: shared.data_position(),
            master_last_seen: if left_behind { 0 } else { self.last_seen },
            link_up: master.is_some_and(|master| master.link.is_up()) && self.due_duty(config) == self.duty,
            left_behind,
            ..Default::default()
        }
    }

    pub(super) fn status(&self, config: &Config) -> Status {
        let (cluster, leads) = (&self.cluster, self.leads());
        let role =
            match cluster.master().filter(|master| !master.is_unreachable()).map(|master| &master.address) {
                _ if !cluster.is_ok() || cluster.reign().is_none() => Role::Unknown,
                Some(at) => {
                    Role::Replica(Ingress { ip: at.ip.clone(), port: at.ports.tcp, tls_port: at.ports.tls })
                }
                None if leads => Role::Master,
                None => Role::Unknown,
            };
        let follows = cluster.myself().is_replica() && !self.duty.leads() && self.has_copy();
        let (reachable, in_sync) =
            (cluster.nodes().filter(|node| !node.is_unreachable()), cluster.in_sync_replicas());
        Status {
            role,
            present: reachable.map(|node| (node.id, in_sync.contains(&node.id))).collect(),
            removed: cluster.removed_members().collect(),
            epoch: cluster.reign().unwrap_or(0),
            refuses: !cluster.is_ok() || !(leads || follows) || config.ringmaster.cluster_witness,
            leads,
            is_elected: !self.duty.leads() && self.due_duty(config).leads(),
            may_lack_writes: self.had_data.is_none() || cluster.may_lack_writes(),
            has_left: cluster.has_left(),
        }
    }
}
