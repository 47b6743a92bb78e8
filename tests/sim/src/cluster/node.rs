//! A virtual node: a core with its clock, its file and a simulated replication.

use std::collections::BTreeMap;
use std::rc::Rc;

use base::NodeId;
use cluster::trunk::Notice;
use cluster::{Cluster, Config, Random, Replication, SiblingMessage};
use foldhash::HashMap;

use crate::disk::Disk;
use crate::network::{ConnId, Segment, Socket};

/// The start of virtual time, unix ms.
pub const EPOCH_MS: u64 = 1_700_000_000_000;

/// An event that reached a stopped node and waits in its kernel.
#[derive(Debug)]
pub enum Waiting {
    /// A parcel for an end of a connection.
    Parcel(ConnId, usize, Segment),
    /// A new connection.
    Accept(ConnId),
    /// A message from another core of the process.
    Sibling(NodeId, SiblingMessage),
}

/// A virtual node.
#[derive(Debug)]
pub struct SimNode {
    /// Its cluster state machine; `None` while its process is down.
    pub cluster: Option<Cluster>,
    /// In a run with moves: that of its last crash, unless its file lacked something.
    pub crashed: Option<Cluster>,
    /// The generation of its process. Events for older ones are ignored.
    pub life: u32,
    /// Its node ID, which never changes.
    pub id: NodeId,
    /// Its directives.
    pub config: Config,
    /// The index of its process, which is also its host.
    pub process: usize,
    /// The current content of its `nodes.conf`.
    pub conf: String,
    /// The synced content of its `nodes.conf`, which remains after a crash of the host.
    pub synced_conf: String,
    /// Its disk, with the messages that wait for it.
    pub disk: Disk,
    /// How far its clock is ahead, ms.
    pub skew: i64,
    /// Whether it is stuck, or its process is stopped by SIGSTOP.
    pub stopped: bool,
    /// Whether its host is up. If the host is up but the process is down, connections are refused.
    pub host_up: bool,
    /// The time of its next tick, in virtual ms.
    pub tick_at: u64,
    /// The connection and end of each of its links.
    pub links: HashMap<Socket, (ConnId, usize)>,
    /// Events that wait in its kernel while it is stopped.
    pub waiting: Vec<Waiting>,
    /// What its switch has for it.
    pub notices: Vec<Rc<Notice>>,
    /// Its replication offset.
    pub offset: i64,
    /// The master that it replicates, and the time at which its full synchronization completes.
    pub following: Option<(NodeId, u64)>,
    /// Whether it received that stream at its last tick.
    pub in_step: bool,
    /// When it last received data from its master, by its own clock.
    pub master_last_seen: u64,
    /// The end of a pause of client writes, in virtual ms.
    pub paused_until: u64,
    /// The voters with which it cannot communicate, and since when in virtual ms.
    pub unreachable_voters: BTreeMap<NodeId, u64>,
}

impl SimNode {
    /// Creates a node whose process is down.
    pub fn new(id: NodeId, config: Config, process: usize, skew: i64) -> SimNode {
        SimNode {
            cluster: None,
            crashed: None,
            life: 0,
            id,
            config,
            process,
            conf: String::new(),
            synced_conf: String::new(),
            disk: Disk::default(),
            skew,
            stopped: false,
            host_up: true,
            tick_at: u64::MAX,
            links: HashMap::default(),
            waiting: Vec::new(),
            notices: Vec::new(),
            offset: 0,
            following: None,
            in_step: false,
            master_last_seen: 0,
            paused_until: 0,
            unreachable_voters: BTreeMap::new(),
        }
    }

    /// The time of its clock.
    pub fn clock(&self, now: u64) -> u64 {
        (EPOCH_MS + now).saturating_add_signed(self.skew)
    }

    /// Converts a time of its clock to virtual time, ms.
    pub fn world_time(&self, at: u64) -> u64 {
        at.saturating_add_signed(-self.skew).saturating_sub(EPOCH_MS)
    }

    /// Starts its process with its file.
    pub fn boot(&mut self, now: u64, random: &mut Random) -> Result<(), cluster::ConfError> {
        let seed = std::array::from_fn(|_| random.next());
        let clock = self.clock(now);
        let brain = Cluster::load(&self.conf, self.config.clone(), Random::new(seed), clock)?;
        self.life += 1;
        self.notices.clear();
        self.stopped = false;
        self.host_up = true;
        self.tick_at = u64::MAX;
        self.following = None;
        self.paused_until = 0;
        self.unreachable_voters.clear();
        (self.cluster, self.crashed) = (Some(brain), None);
        Ok(())
    }

    /// Passes the state of replication to the cluster state machine.
    pub fn report_replication(&mut self) {
        let replication = Replication {
            offset: self.offset,
            position: cluster::Position { generation: 0, offset: self.offset as u64 },
            master_last_seen: self.master_last_seen,
            link_up: self.following.is_some() && self.in_step,
            left_behind: false,
            hides_offset: false,
            ..Default::default()
        };
        if let Some(brain) = &mut self.cluster {
            brain.set_replication(replication);
        }
    }

    /// Whether it is running and not stopped.
    pub fn runs(&self) -> bool {
        self.cluster.is_some() && !self.stopped
    }
}
