//! `cluster-layout replicated`: the process as a member of a group, in which one process is the master of the others.
//!
//! The cores own all slots and know no other process. The first core runs a second cluster state machine, in which the whole
//! process is one node, and gives its bus to that. The data travel in the stream of the process (`replication::process`,
//! `ingress::follow`).
//!
//! - This file: what every core knows of the group.
//! - `member`: the state machine, and what follows from its state. `drive` runs it.
//! - `switch`: changes what all cores do, at one moment.
//! - `file`: `group.conf`, and the start.
//! - `handlers`: the GROUP command, and REPLICAOF for a group.

mod drive;
mod file;
pub mod handlers;
mod member;
mod switch;

use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Mutex, MutexGuard, PoisonError};

use base::NodeId;
use base::probe::{self, Mark};
use cluster::Cluster;
use config::Config;

pub use self::drive::{begin, files_loaded, update_facts};
pub use self::file::{adopt_layout, load};
use self::member::Member;
use crate::core::Core;
use crate::{relay, scripts};

/// The ingress of another member. A port is 0 if it is closed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ingress {
    pub ip: String,
    pub port: u16,
    pub tls_port: u16,
}

/// Where the requests of clients are served.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum Role {
    /// Here, because the layout is `sharded`.
    #[default]
    Alone,
    Master,
    /// At this master. A witness has this role too.
    Replica(Ingress),
    /// Nowhere at the moment.
    Unknown,
}

impl Role {
    /// Whether they are served by this process.
    #[inline]
    pub fn serves(&self) -> bool {
        matches!(self, Role::Alone | Role::Master)
    }
}

/// What the first core tells the others.
#[derive(Clone, PartialEq, Eq, Default)]
struct Status {
    role: Role,
    /// Changes when the master is replaced or restarts.
    epoch: u64,
    /// Clients must not use the keys of this process.
    refuses: bool,
    /// The other members may synchronize with it.
    leads: bool,
    /// It is about to lead.
    is_elected: bool,
    may_lack_writes: bool,
    /// A shutdown need not wait for the group.
    has_left: bool,
    /// The members that answer, and whether each is in sync.
    present: Vec<(NodeId, bool)>,
    removed: Vec<NodeId>,
}

/// What the cores share.
#[derive(Default)]
pub struct SharedGroup {
    /// Counts the changes of the status.
    version: AtomicU64,
    status: Mutex<Status>,
    /// The master's [`Cluster::stall_deadline`], or 0.
    stall_deadline: AtomicU64,
    report: Mutex<Vec<(String, String)>>,
    lacks_log: AtomicBool,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl SharedGroup {
    /// The names and values of INFO group.
    pub fn report(&self) -> Vec<(String, String)> {
        lock(&self.report).clone()
    }

    /// One of these values; empty without a group.
    pub fn field(&self, name: &str) -> String {
        lock(&self.report)
            .iter()
            .find(|field| field.0 == name)
            .map(|field| field.1.clone())
            .unwrap_or_default()
    }

    /// The IP addresses of the members.
    pub fn member_ips(&self) -> Vec<std::net::IpAddr> {
        let report = lock(&self.report);
        report
            .iter()
            .flat_map(|field| field.1.split(','))
            .filter_map(|part| part.strip_prefix("ip=")?.parse().ok())
            .collect()
    }

    /// Whether some core has started without a current AOF.
    pub fn lacks_log(&self) -> bool {
        self.lacks_log.load(SeqCst)
    }

    /// Notes whether a core has loaded an AOF that `is_current`.
    pub fn note_load(&self, is_current: bool) {
        self.lacks_log.fetch_or(!is_current, SeqCst);
    }
}

/// What a core knows of the group.
#[derive(Default)]
pub struct Group {
    version: u64,
    status: Status,
    is_draining: bool,
    /// Only on the first core.
    member: Option<Box<Member>>,
}

impl Group {
    pub fn new(config: &Config) -> Group {
        let starting =
            Status { role: Role::Unknown, refuses: true, may_lack_writes: true, ..Status::default() };
        Group {
            status: if config.is_replicated() { starting } else { Status::default() },
            ..Group::default()
        }
    }

    #[inline]
    pub fn role(&self) -> &Role {
        &self.status.role
    }

    /// Changes when the master is replaced or restarts.
    #[inline]
    pub fn epoch(&self) -> u64 {
        self.status.epoch
    }

    /// Whether clients must not use the keys of this process.
    #[inline]
    pub fn refuses_keys(&self) -> bool {
        self.status.refuses
    }

    /// The same, unless that has just ended. A sibling that has heard of it first may already pass requests to this core.
    #[inline]
    pub fn still_refuses_keys(&self, shared: &SharedGroup) -> bool {
        self.status.refuses && (shared.version.load(SeqCst) == self.version || lock(&shared.status).refuses)
    }

    /// Whether a handover is about to pause the clients, and waits for the requests that have begun.
    #[inline]
    pub fn is_draining(&self) -> bool {
        self.is_draining
    }

    /// Whether the process may give its data to a replica, which perhaps `is_member` of a group.
    pub fn may_feed(&self, is_member: bool) -> bool {
        self.status.leads || !self.status.refuses && !is_member
    }

    /// Whether `member` has got GROUP REMOVE. It may not know that, and a synchronization would replace its data.
    pub fn has_removed(&self, member: NodeId) -> bool {
        self.status.removed.contains(&member)
    }

    /// Whether another member may have writes that this one has lost in a restart.
    pub fn may_lack_writes(&self) -> bool {
        self.status.may_lack_writes
    }

    /// Whether a shutdown need no longer wait for the other members.
    pub fn has_left(&self) -> bool {
        self.status.has_left
    }

    /// On the first core: the state machine of the group.
    pub fn cluster(&self) -> Option<&Cluster> {
        self.member.as_ref().map(|member| &member.cluster)
    }

    /// The same, for an event. Its effects are applied in this iteration or the next.
    pub fn cluster_mut(&mut self) -> Option<&mut Cluster> {
        let member = self.member.as_mut()?;
        member.has_news = true;
        Some(&mut member.cluster)
    }

    /// On the first core: the ID of this member, if it follows another one.
    pub fn follower_id(&self) -> Option<NodeId> {
        self.member.as_ref().filter(|member| !member.duty.leads()).map(|member| member.cluster.my_id())
    }

    /// Whether the core must not sleep.
    pub fn has_work(&self) -> bool {
        self.member.as_ref().is_some_and(|member| member.has_news)
    }
}

impl Core {
    /// The state machine that the bus of this core belongs to.
    pub fn bus_cluster(&mut self) -> &mut Cluster {
        self.group.cluster_mut().unwrap_or(&mut self.cluster)
    }
}

/// Called before the commands of an iteration, and before its replies: a sibling may know of a change earlier, and its
/// refusals must not reach a client.
#[inline]
pub fn keep_up(core: &mut Core) {
    if core.group.member.is_some() {
        drive::run_if_due(core);
    }
    if must_stop_serving(core) {
        stop_serving(core);
    }
    if core.shared.group.version.load(SeqCst) != core.group.version {
        adopt_status(core);
    }
    // The group would have no master until a client of this former replica has its reply.
    if core.group.status.is_elected {
        scripts::abort_request(core, "This member becomes the primary");
    }
}

/// Whether this core has yet to notice that the master has stalled. [`keep_up`] then closes the clients that wait for replies.
#[inline]
pub fn must_stop_serving(core: &Core) -> bool {
    matches!(core.group.role(), Role::Master) && has_stalled(core)
}

/// Whether the first core has been silent for so long that another member may have become the master.
fn has_stalled(core: &Core) -> bool {
    let deadline = core.shared.group.stall_deadline.load(SeqCst);
    deadline != 0 && core.env.bus_now() > deadline
}

/// Publishes what the first core will find when it runs again.
fn stop_serving(core: &Core) {
    let mut status = lock(&core.shared.group.status);
    if status.role == Role::Master && has_stalled(core) {
        probe::mark(Mark::GroupStopsForItsFirstCore);
        (status.role, status.refuses) = (Role::Unknown, true);
        core.shared.group.version.fetch_add(1, SeqCst);
        drop(status);
        core.env.process().wake_cores();
    }
}

fn adopt_status(core: &mut Core) {
    core.close_gate();
    core.group.version = core.shared.group.version.load(SeqCst);
    let before = std::mem::replace(&mut core.group.status, lock(&core.shared.group.status).clone());
    core.settle_loaded_aof();
    core.publish_obstacles();
    for (member, _) in before.present.iter().chain(&core.group.status.present) {
        // Absent, present or in sync, in this order.
        let [was, is] = [&before, &core.group.status]
            .map(|status| status.present.iter().find(|it| it.0 == *member).map(|it| it.1));
        if is != was {
            core.clients.set_guests_cut_off(*member, is < was);
        }
    }
    if before.role != core.group.status.role
        || before.epoch != core.group.epoch() && matches!(before.role, Role::Replica(_))
    {
        relay::role_changed(core, before.role.serves() && !core.group.role().serves());
    }
}
