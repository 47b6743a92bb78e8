//! What has happened to the servers in a run, as far as the promises of the manual depend on it.
//!
//! These are only facts. `exceptions` decides what they excuse.

use std::collections::BTreeSet;
use std::time::Duration;

use kernel::Process;

use super::books::Stamp;
use super::tally::Exception;
use super::topology::contains;

/// A stretch of time. It ends at [`Span::OPEN`] while its end is not known.
#[derive(Clone, Copy)]
pub struct Span {
    pub from: Duration,
    pub until: Duration,
}

impl Span {
    pub const OPEN: Duration = Duration::from_secs(1 << 30);

    pub fn from_now(length: Duration) -> Span {
        Span { from: kernel::now(), until: kernel::now() + length }
    }
}

/// How a process has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    Shutdown,
    ShutdownNosave,
    /// It was killed, or has exited because of a disk error.
    Crash,
    PowerCut,
    /// A power cut after which all files but `nodes.conf` are gone.
    LostDisk,
}

/// The state of the append-only files of a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Aof {
    Off,
    /// CONFIG SET `appendonly` has been sent and not answered.
    Switching,
    /// The first base files are being written.
    Starting,
    On,
}

/// What is known about the files of a machine.
#[derive(Clone, Copy)]
pub struct Files {
    pub aof: Aof,
    /// The snapshots have all writes that were acknowledged before this time.
    pub saved_at: Duration,
    /// The earliest time at which a slow disk or a crash may have put off an fsync.
    pub unsynced_since: Duration,
    /// Since when the process is stopped, and so cannot begin one.
    pub stopped_since: Option<Duration>,
    /// The time at which the disk began to fail, if it has done so under this process.
    pub failing_since: Option<Duration>,
}

/// The end of a process.
pub struct End {
    pub machine: usize,
    /// The next process is a follower, so what its files lack comes back from the master.
    pub is_of_follower: bool,
    pub how: Ending,
    /// From the end to the next start.
    pub down: Span,
    pub files: Files,
    /// One of its masters had no replica in sync.
    pub has_lone_master: bool,
    /// [`History::recovered_ends`] at that time.
    pub recovered_ends: usize,
}

/// An attempt to move slots.
pub struct Move {
    pub slots: Vec<(u16, u16)>,
    pub span: Span,
    pub is_key_by_key: bool,
    pub is_between_processes: bool,
}

/// An attempt to make a follower the master.
pub struct Handover {
    /// The follower that is promoted without regard to what it lacks. FAILOVER has none.
    pub promoted: Option<usize>,
    /// The writes that this follower was known to have when the clients turned to it.
    pub kept: BTreeSet<usize>,
    /// The writes that older connections have sent to the target of a FAILOVER, before the operator made it a follower again.
    pub taken_back: BTreeSet<usize>,
    /// When the clients turned to the new master, or the attempt was given up.
    pub over: Option<Stamp>,
    /// It has ended with another master.
    pub has_succeeded: bool,
}

/// The events of a run since the cluster was last at rest, and those before that still matter.
#[derive(Default)]
pub struct History {
    pub ends: Vec<End>,
    /// After so many of the ends, all replicas were in sync again.
    pub recovered_ends: usize,
    /// All processes that have run, for their logs.
    pub processes: Vec<Process>,
    /// When some node could not be reached in time.
    pub outages: Vec<Span>,
    /// The machines on which a core or the whole process has not run during one of them.
    pub stalled: BTreeSet<usize>,
    /// The last of them in which a whole process was stopped.
    pub stop: Option<(usize, Span)>,
    pub moves: Vec<Move>,
    pub handovers: Vec<Handover>,
    /// When `maxmemory` could evict keys without an expire time.
    pub evictions: Vec<Span>,
    /// Slots may have gone to another process, by a move or a failover.
    pub has_handovers: bool,
    /// CLUSTER FAILOVER FORCE was sent.
    pub has_forced_failovers: bool,
    /// A replica may have had to synchronize again.
    pub has_resyncs: bool,
    /// The sum of the times that masters were told to wait before a full synchronization.
    pub sync_delays: Duration,
    pub has_resets: bool,
    pub has_disk_errors: bool,
    /// `min-replicas-to-write` has been set.
    pub has_demanded_replicas: bool,
    pub has_clock_steps: bool,
    /// The keys that are not in the books. They may expire.
    pub other_keys: BTreeSet<String>,
    /// For each replica that has joined another shard, the slots of that shard.
    pub shard_changes: Vec<Vec<(u16, u16)>>,
    /// The machines of those that may not have synchronized yet.
    pub new_replicas: BTreeSet<usize>,
    /// The machines that have a master without a replica.
    pub lone_masters: BTreeSet<usize>,
    /// The machines that had only replicas when the cluster was last at rest.
    pub without_slots: BTreeSet<usize>,
    /// Why the function library may have been lost before the cluster was last at rest.
    pub library_loss: Option<Exception>,
}

impl History {
    /// How many replicas may have joined the shards that have these `slots`.
    pub fn joined_replicas(&self, slots: [u16; 2]) -> usize {
        let is_in = |ranges: &[(u16, u16)]| slots.iter().any(|slot| contains(ranges, *slot));
        let has_moved = self.moves.iter().any(|moved| is_in(&moved.slots));
        self.shard_changes.iter().filter(|ranges| has_moved || is_in(ranges)).count()
    }

    /// Forgets the faults from which the cluster has recovered, so that they excuse nothing new.
    pub fn forget_faults(&mut self) {
        let History { processes, moves, has_disk_errors, has_clock_steps, other_keys, shard_changes, .. } =
            std::mem::take(self);
        *self = History {
            processes,
            moves,
            has_disk_errors,
            has_clock_steps,
            other_keys,
            shard_changes,
            ..History::default()
        };
    }

    /// The number of events that may keep a cluster from serving.
    pub fn disturbances(&self) -> usize {
        self.ends.len()
            + self.outages.len()
            + self.new_replicas.len()
            + usize::from(self.has_resyncs || self.has_resets)
    }

    /// Notes that some node cannot be reached for this long.
    pub fn enter_outage(&mut self, length: Duration) {
        self.outages.push(Span::from_now(length));
    }

    /// Notes that a core of `machine` does not run for up to this long.
    pub fn enter_stall(&mut self, machine: usize, length: Duration) {
        self.stalled.insert(machine);
        self.enter_outage(length);
    }

    /// The sum of all outages. Several short ones can add up to a node timeout.
    pub fn outage(&self) -> Duration {
        self.outages.iter().map(|span| span.until - span.from).sum()
    }

    /// Whether the roles of the processes may have changed since `tick`.
    pub fn has_handover_since(&self, tick: u64) -> bool {
        self.handovers.last().is_some_and(|last| last.over.is_none_or(|over| over.tick > tick))
    }

    pub fn has_ended_since(&self, machine: usize, time: Duration) -> bool {
        self.ends.iter().any(|end| end.machine == machine && end.down.until >= time)
    }

    /// Enters a move that begins now. Returns its index.
    pub fn begin_move(
        &mut self,
        slots: &[(u16, u16)],
        is_key_by_key: bool,
        is_between_processes: bool,
    ) -> usize {
        self.has_handovers |= is_between_processes;
        let span = Span::from_now(Span::OPEN);
        self.moves.push(Move { slots: slots.to_vec(), span, is_key_by_key, is_between_processes });
        self.moves.len() - 1
    }
}
