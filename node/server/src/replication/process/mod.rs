//! The process as one master or one replica, for the clients of the ingress.
//!
//! All cores write to one [`Stream`], under a lock; `propagation::journal` says when. The core that has accepted a replica
//! sends it the keys of all cores (`snapshot`). The stream then comes from a thread of its own (`sender`).
//!
//! A process that follows a master (`ingress::follow`) writes nothing of its own. It appends what it has applied, so that
//! its replicas, and the process itself after a promotion, continue the same stream.

mod points;
pub mod sender;
pub mod snapshot;

use std::sync::atomic::Ordering::{Acquire, Relaxed, Release, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use base::SLOT_COUNT;
use cluster::{Cluster, Node};
use commands::{CommandResult, Error};
use config::Config;
use replication::Id;
use resp::Segment;
use runtime::clock::TscInstant;
use runtime::log::notice;
use socket2::Socket;
use store::DbIndex;

use crate::process::Process;
use crate::propagation::journal::{Feed, Journal, Journals, Published};
use crate::replication::demotions::Demotions;
use crate::replication::replicas::{Replica, Replicas};
use crate::replication::stream::GET_ACK;
use crate::replication::synchronous::process::Confirmation;
use crate::replication::{MasterReport, Replication, Scope, Stream, random_id};

/// The steps in which the cores learn the size of the backlog, so that not every write changes it.
const MEMORY_STEP: u64 = 4096;

/// How often a promotion gives way to the stream, which may never end. A time limit could pass in a stall.
const DELAYS_MAX: u32 = 50;

/// A promotion that has not been tried again for this long was given up.
const PROMOTION_LAPSE: Duration = Duration::from_secs(1);

/// A host and a port.
pub type Address = (String, u16);

fn cores(cluster: &Cluster) -> impl Iterator<Item = &Node> {
    cluster.nodes().filter(|node| node.core.is_some() || node.is_myself())
}

/// The field of a snapshot that names the slots of which it has all keys.
pub fn whole_slots_field(slots: &cluster::SlotSet) -> (&'static str, Vec<u8>) {
    let text: String = slots.ranges().iter().map(|(first, last)| format!("{first}-{last} ")).collect();
    (rdb::file::WHOLE_SLOTS, text.into_bytes())
}

/// Whether the cores of the process serve all slots.
pub fn serves_all_slots(cluster: &Cluster) -> bool {
    cores(cluster).map(|core| core.slots.len()).sum::<usize>() >= SLOT_COUNT
}

/// Whether the process can stand for one server: its cores are masters, and serve all slots.
pub fn is_whole(cluster: &Cluster) -> bool {
    serves_all_slots(cluster) && cores(cluster).all(Node::is_master)
}

/// Whether any core of the process serves slots.
pub fn has_slots(cluster: &Cluster) -> bool {
    cores(cluster).any(Node::is_voter)
}

/// Whether any core of the process is a replica.
pub fn has_replica_core(cluster: &Cluster) -> bool {
    cores(cluster).any(Node::is_replica)
}

/// The first core that is a replica, unless the others serve all slots.
pub fn first_replica_core(cluster: &Cluster) -> Option<&Node> {
    cores(cluster)
        .filter(|core| core.is_replica())
        .min_by_key(|core| core.id)
        .filter(|_| !serves_all_slots(cluster))
}

/// The master that the process follows.
#[derive(Default)]
pub struct Source {
    /// Tells this master from earlier ones, whose tasks may still run.
    pub id: u64,
    pub master: MasterReport,
    /// The connection, so that any core can close it.
    pub socket: Option<Socket>,
    /// The link may have whole commands to apply. The rest of a torn one may never come.
    pub is_applying: bool,
    /// A master has got REPLICAOF, which is the order to give up its keys.
    pub replaces_own_keys: bool,
    /// How often in a row a promotion has found the stream not applied.
    pub(super) delays: u32,
    /// When one has last found that.
    pub(super) delayed_at: Option<Instant>,
}

impl Source {
    /// Closes the connection. Returns whether there was one.
    pub fn disconnect(&mut self) -> bool {
        self.socket.take().is_some_and(|socket| socket.shutdown(std::net::Shutdown::Both).is_ok())
    }
}

/// The arguments of FAILOVER.
#[derive(Clone, Default)]
pub struct FailoverPlan {
    pub target: Option<Address>,
    pub timeout_ms: Option<u64>,
    pub is_forced: bool,
}

/// The state of a FAILOVER.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Failover {
    /// Writes are paused until a replica has them all. The number tells it from earlier ones.
    WaitingForSync(u64),
    /// The process follows that replica, and asks it to take over.
    InProgress,
}

impl Failover {
    /// As INFO names it.
    pub fn name(self) -> &'static str {
        if self == Failover::InProgress { "failover-in-progress" } else { "waiting-for-sync" }
    }
}

/// What is changed under the lock. It shares no cache line with what the cores read without it.
#[repr(align(128))]
pub struct Shared {
    pub(super) stream: Stream,
    published: Published,
    points: points::Points,
    pub(super) sender: sender::Sender,
    pub(super) source: Option<Source>,
    pub(super) failover: Option<Failover>,
    /// The offset behind the last write. What follows only serves the stream itself.
    end_of_writes: u64,
    /// Set while the process replicates synchronously.
    pub(super) confirmation: Option<Confirmation>,
    /// Keys have changed since its last round began.
    pub(super) has_new_writes: bool,
    /// The cores whose clients wait for the next acknowledgement.
    waiting_cores: Vec<u16>,
    /// For how long the lock has been held, in nanoseconds.
    held_ns: u64,
}

/// The replication state of the process.
pub struct ProcessReplication {
    cores: u64,
    shared: Mutex<Shared>,
    /// The next fields repeat what is asked for too often to take the lock.
    is_used: AtomicBool,
    has_backlog: AtomicBool,
    is_link_up: AtomicBool,
    good_replicas: AtomicU64,
    backlog_memory: AtomicU64,
    series: AtomicU64,
    /// `u64::MAX` for none.
    clear_until: AtomicU64,
    too_few_since: AtomicU64,
    demotions: Demotions,
    news: Box<[News]>,
}

/// Set for a core when a replica has acknowledged something that it waits for, or one of its own needs it.
#[derive(Default)]
#[repr(align(128))]
struct News(AtomicBool);

impl ProcessReplication {
    /// For a process that starts with `config`.
    pub fn new(config: &Config, cores: usize) -> ProcessReplication {
        let source = config
            .master_address()
            .filter(|_| !config.is_replicated())
            .map(|address| Source { id: 0, ..Source::new(address) });
        let (stream, waiting_cores) = (Stream::new(Scope::Process, 0), Vec::with_capacity(cores));
        ProcessReplication {
            cores: cores as u64,
            is_used: AtomicBool::new(source.is_some()),
            has_backlog: AtomicBool::new(false),
            is_link_up: AtomicBool::new(false),
            good_replicas: AtomicU64::new(0),
            backlog_memory: AtomicU64::new(0),
            series: AtomicU64::new(0),
            clear_until: AtomicU64::new(u64::MAX),
            too_few_since: AtomicU64::new(0),
            demotions: Demotions::new(cores),
            news: (0..cores).map(|_| News::default()).collect(),
            shared: Mutex::new(Shared {
                stream,
                published: Published::new(cores),
                points: points::Points::new(cores),
                sender: sender::Sender::default(),
                source,
                failover: None,
                end_of_writes: 0,
                confirmation: None,
                has_new_writes: false,
                waiting_cores,
                held_ns: 0,
            }),
        }
    }

    /// Runs `work` under the lock.
    pub fn with<R>(&self, work: impl FnOnce(&mut Shared) -> R) -> R {
        let shared = &mut *self.shared.lock().unwrap_or_else(PoisonError::into_inner);
        let (start, result) = (TscInstant::now(), work(shared));
        self.publish(shared);
        shared.held_ns += start.elapsed_ns();
        result
    }

    /// For how long the lock has been held.
    pub fn lock_seconds(&self) -> f64 {
        self.with(|shared| shared.held_ns) as f64 / 1e9
    }

    /// Copies what the cores read without the lock.
    fn publish(&self, shared: &mut Shared) {
        // Even a store of the same value would take the cache line from all cores.
        let set =
            |copy: &AtomicU64, value| _ = (copy.load(Relaxed) != value).then(|| copy.store(value, Release));
        let flag =
            |copy: &AtomicBool, value| _ = (copy.load(Relaxed) != value).then(|| copy.store(value, Relaxed));
        set(&self.series, shared.point().map_or(0, |point| point.series));
        // In this order: a core that sees one of these must see those before it.
        set(&self.good_replicas, shared.in_sync_replicas().unwrap_or(shared.stream.replicas.good()).into());
        set(&self.too_few_since, shared.too_few_since());
        set(&self.clear_until, shared.clear_until().unwrap_or(u64::MAX));
        let Shared { stream, source, .. } = &*shared;
        let has_replicas = stream.replicas.connections().next().is_some();
        flag(&self.is_used, stream.backlog.is_some() || source.is_some() || has_replicas);
        flag(&self.has_backlog, stream.backlog.is_some());
        flag(&self.is_link_up, source.as_ref().is_some_and(|source| source.master.link.is_up()));
        set(&self.backlog_memory, stream.memory().next_multiple_of(MEMORY_STEP));
    }

    /// Has `core` look at the replicas of the process. Any thread may call this, outside the lock.
    pub(super) fn tell(&self, process: &Process, core: u16) {
        if !self.news[usize::from(core)].0.swap(true, SeqCst) {
            process.wake_core(core);
        }
    }

    /// Whether `core` was told that since the last call.
    #[inline]
    pub(super) fn take_news(&self, core: u16) -> bool {
        let News(is_set) = &self.news[usize::from(core)];
        is_set.load(Acquire) && is_set.swap(false, SeqCst)
    }

    /// Whether the process has a master or replicas, or has had replicas within `repl-backlog-ttl`.
    pub fn is_used(&self) -> bool {
        self.is_used.load(Relaxed)
    }

    /// Whether the stream must get every write.
    pub fn has_backlog(&self) -> bool {
        self.has_backlog.load(Relaxed)
    }

    /// See [`Shared::clear_until`].
    #[inline]
    pub(super) fn clear_until(&self) -> Option<u64> {
        Some(self.clear_until.load(Acquire)).filter(|end| *end != u64::MAX)
    }

    /// When the in-sync set became smaller than `min-replicas-to-write`; 0 if it is not.
    #[inline]
    pub(super) fn too_few_since(&self) -> u64 {
        self.too_few_since.load(Acquire)
    }

    pub(super) fn is_link_up(&self) -> bool {
        self.is_link_up.load(Relaxed)
    }

    pub(super) fn good_replicas(&self) -> u32 {
        self.good_replicas.load(Relaxed) as u32
    }

    /// One core's part of the bytes that the backlog has beyond `size`.
    pub(super) fn backlog_share(&self, size: u64) -> u64 {
        self.backlog_memory.load(Relaxed).saturating_sub(size) / self.cores
    }

    pub fn demotions(&self) -> &Demotions {
        &self.demotions
    }

    /// The offset that a replica needs to have all writes that were published.
    pub(super) fn end_of_writes(&self) -> u64 {
        self.with(|shared| {
            if shared.stream.backlog.is_some() { shared.end_of_writes } else { shared.stream.offset() + 1 }
        })
    }
}

/// As a master.
impl Shared {
    fn add_journal(&mut self, journal: &mut Journal, all: &Journals, core: u16, wake: impl FnMut(u16)) {
        let Shared { stream, published, points, has_new_writes, end_of_writes, .. } = self;
        let feed: Feed<'_> = &mut |parts, span| {
            stream.feed(parts, span);
            (*has_new_writes, *end_of_writes) = (true, stream.offset());
        };
        let before = points.digest;
        journal.publish((all, published), core, feed, &mut points.digest, wake);
        if points.digest != before {
            journal.note_point(0, self.point());
        }
    }

    /// Creates the backlog if there is none. A replica is not taken to have the earlier writes before it says so.
    pub(super) fn ensure_backlog(&mut self) {
        if self.stream.backlog.is_none() {
            self.stream.ensure_backlog();
            (self.has_new_writes, self.end_of_writes) = (true, self.stream.offset());
        }
    }

    /// Writes a command that serves the stream itself, and returns whether it did. A failover compares offsets, so the
    /// stream hardly grows during one: while it waits, a ping keeps the links up, and asks for the new offset at once.
    /// The handover of a group, which has the number 0, announces its offset beforehand, and so gets none.
    pub(super) fn feed_control(&mut self, command: &[u8]) -> bool {
        let keeps_links = matches!(self.failover, Some(Failover::WaitingForSync(1..))) && command != GET_ACK;
        let is_wanted = self.source.is_none()
            && (self.failover.is_none() || keeps_links)
            && self.stream.replicas.len() > 0;
        if is_wanted {
            self.stream.append(Segment::Bytes(if keeps_links { GET_ACK } else { command }));
        }
        is_wanted
    }

    /// Notes that clients of `core` wait for replicas.
    pub(super) fn tell_of_next_ack(&mut self, core: u16) {
        if !self.waiting_cores.contains(&core) {
            self.waiting_cores.push(core);
        }
    }

    /// After an acknowledgement: ends the rounds that it confirms, and returns the cores that must hear of it.
    pub(super) fn take_waiting_cores(&mut self, now_ms: u64) -> impl Iterator<Item = u16> {
        self.confirm(now_ms);
        self.waiting_cores.drain(..)
    }

    /// Begins a history that nobody can resume.
    pub fn change_id(&mut self) {
        self.stream.change_id();
    }

    /// The same, and has all replicas synchronize again.
    pub fn break_history(&mut self) {
        self.has_new_writes = true;
        self.change_id();
        self.stream.replicas.drop_all();
        self.source.iter_mut().for_each(|source| _ = source.disconnect());
    }

    /// The state of FAILOVER, if there is one.
    pub fn failover(&self) -> Option<Failover> {
        self.failover
    }

    /// Sets that state. Before the stream stops growing, the replicas are asked for their offsets.
    pub fn set_failover(&mut self, failover: Option<Failover>) {
        if failover.is_some() {
            self.feed_control(GET_ACK);
        }
        self.failover = failover;
    }

    /// Checks FAILOVER against the role and the replicas.
    pub fn check_failover(&self, plan: &FailoverPlan) -> CommandResult {
        let target = plan
            .target
            .as_ref()
            .map(|target| self.stream.replicas.iter().find(|replica| replica.address() == *target));
        Err(Error::new(match target {
            _ if self.failover.is_some() => "ERR FAILOVER already in progress.",
            _ if self.source.is_some() => "ERR FAILOVER is not valid when server is a replica.",
            _ if self.stream.replicas.len() == 0 => "ERR FAILOVER requires connected replicas.",
            _ if plan.is_forced && (target.is_none() || plan.timeout_ms.is_none()) => {
                "ERR FAILOVER with force option requires both a timeout and target HOST and IP."
            }
            Some(None) => "ERR FAILOVER target HOST and PORT is not a replica.",
            Some(Some(replica)) if !replica.is_online() => "ERR FAILOVER target replica is not online.",
            _ => return Ok(()),
        }))
    }

    pub fn replicas(&self) -> &Replicas {
        &self.stream.replicas
    }

    /// A replica that has the whole stream; `target` if one is given.
    pub fn replica_in_sync(&self, target: Option<&Address>) -> Option<Address> {
        let in_sync =
            self.stream.replicas.iter().filter(|replica| replica.can_take_over(self.stream.offset()));
        in_sync
            .map(Replica::address)
            .find(|address| address.1 != 0 && target.is_none_or(|target| target == address))
    }
}

/// As a replica.
impl Shared {
    /// The master, if the process has one.
    pub fn master(&self) -> Option<MasterReport> {
        self.source.as_ref().map(|source| source.master.clone())
    }

    /// Whether a promotion must be tried again later, because a part of the stream has arrived and is not applied yet.
    pub fn delays_promotion(&mut self) -> bool {
        self.source.as_mut().is_some_and(|source| {
            let is_behind = source.is_applying || source.has_input();
            source.delays = if is_behind { source.delays.saturating_add(1) } else { 0 };
            source.delayed_at = (1..=DELAYS_MAX).contains(&source.delays).then(Instant::now);
            source.delayed_at.is_some()
        })
    }

    /// Whether a promotion is waiting for the stream.
    pub fn has_delayed_promotion(&self) -> bool {
        self.source
            .as_ref()
            .and_then(|source| source.delayed_at)
            .is_some_and(|at| at.elapsed() < PROMOTION_LAPSE)
    }

    pub fn forget_delays(&mut self) {
        self.source.iter_mut().for_each(|source| source.delays = 0);
    }

    /// The master, unless another has replaced the one with this `id`.
    pub fn source(&mut self, id: u64) -> Option<&mut Source> {
        self.source.as_mut().filter(|source| source.id == id)
    }

    /// Closes the connection to the master. Returns whether there was one.
    pub fn disconnect_master(&mut self) -> bool {
        self.source.as_mut().is_some_and(Source::disconnect)
    }

    pub fn offset(&self) -> u64 {
        self.stream.offset()
    }

    /// Has the replicas look for their master again.
    pub fn drop_replicas(&mut self) {
        self.stream.replicas.drop_all();
    }

    /// Follows another master, or none. Replicas stay connected until they must learn a new replication ID.
    pub fn set_source(&mut self, source: Option<Source>, is_promoted: bool, now_ms: u64) {
        self.disconnect_master();
        if source.is_some() {
            self.undo_promotion();
        }
        self.source = source;
        if is_promoted {
            self.stream.promote(now_ms);
            self.stream.replicas.drop_all();
            self.end_of_writes = self.stream.offset();
        }
    }

    /// Checks PSYNC FAILOVER from a master whose stream has this `id`, and goes on at the offset `next`.
    pub(super) fn check_takeover(&self, id: &[u8], next: &[u8]) -> CommandResult {
        let lacks_writes = resp::parse_integer(next).is_some_and(|next| next > self.offset() as i64 + 1);
        match &self.source {
            None => Err(Error::new("ERR PSYNC FAILOVER can't be sent to a master.")),
            _ if !id.eq_ignore_ascii_case(self.stream.history.id.as_str().as_bytes()) => {
                Err(Error::new("ERR PSYNC FAILOVER replid must match my replid."))
            }
            // The master may rely on an offset that this replica acknowledged before it restarted. Otherwise only FORCE finds it behind.
            Some(source) if lacks_writes && !source.master.has_been_up() => Err(Error::new(
                "ERR PSYNC FAILOVER refused: this replica lacks writes, and has not reached its master yet.",
            )),
            _ => Ok(()),
        }
    }

    /// The replication ID and the offset of the keys, if the stream has all their changes.
    pub fn position(&self) -> Option<(Id, u64)> {
        self.stream.backlog.as_ref().map(|backlog| (self.stream.history.id, backlog.end()))
    }

    /// The database that is selected at the end of the stream.
    pub fn db(&self) -> DbIndex {
        self.stream.db
    }

    /// Continues after a partial resynchronization, perhaps under a new replication ID.
    pub fn resume(&mut self, id: Option<Id>) {
        if self.stream.resume(id) {
            self.stream.replicas.drop_all();
        }
    }

    /// Begins again at the `place` of a snapshot, behind which `db` is selected.
    pub fn restart(&mut self, place: Option<(Id, u64)>, db: DbIndex) {
        let (id, offset) = place.unwrap_or_else(|| (random_id(), 0));
        self.stream.replicas.drop_all();
        self.stream.restart(id, offset);
        self.points.end_series();
        self.stream.db = db;
    }

    /// Appends commands of the master that were applied, and leave `db` selected.
    pub fn relay(&mut self, bytes: &[u8], db: DbIndex) {
        self.stream.append(Segment::Bytes(bytes));
        self.stream.db = db;
    }
}

impl Replication {
    /// Changes the state of the process, and then serves its replicas.
    pub fn change_process<R>(&mut self, change: impl FnOnce(&mut Shared) -> R) -> R {
        self.has_process_news = true;
        self.process.with(change)
    }

    /// Adds what this core has collected to the stream of the process (see [`Journal::publish`]), and `then` uses the lock for more.
    pub fn publish_journal<R>(
        &mut self,
        journal: &mut Journal,
        all: &Journals,
        wake: impl FnMut(u16),
        then: impl FnOnce(&mut Shared) -> R,
    ) -> R {
        // First, or a replica could get the writes that came after the break.
        if journal.take_break() {
            self.break_process_history();
        }
        let core = self.core;
        self.change_process(|shared| {
            shared.add_journal(journal, all, core, wake);
            then(shared)
        })
    }

    /// Call this when keys of this core have changed in a way that no command for one server describes.
    pub fn break_process_history(&mut self) {
        if self.process.is_used() {
            notice!(
                "The keys of one core have changed as a whole. The replicas of the ingress need a full synchronization."
            );
            self.change_process(Shared::break_history);
        }
    }

    /// The memory of the snapshot that this core is loading. No keys may be evicted for it, neither on a sibling nor
    /// after a promotion.
    pub fn staged_bytes(&self) -> u64 {
        self.staged_bytes.max(0) as u64
    }

    pub fn add_staged_bytes(&mut self, bytes: isize) {
        self.staged_bytes += bytes;
    }
}
