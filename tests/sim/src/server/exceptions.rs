//! Works out from the history of a run whether one of the exceptions in `tally` applies to a write.
//!
//! Each applies only as far as the manual says. With `appendfsync everysec`, for example, a kill excuses nothing, and a
//! power cut only the last writes before it.

use std::time::Duration;

use super::books::{Effect, Kind, Outcome, Reading, Source, Write};
use super::checks::Judge;
use super::history::{Aof, End, Ending, Files, Handover, History, Move};
use super::scripts::has_interrupted;
use super::setup::Shape;
use super::tally::{
    AOF_SWITCH, CORES_APART, DISK_ERROR, EMPTY_REPLICA, EVICTED, Exception, FOREIGN_KEY, KEY_BY_KEY,
    NOT_FOLLOWED, NOT_REPLICATED, NOT_SAVED, NOT_SYNCED, OLD_COPY, OVERTAKEN, PARTED, REPLICA_IN_MOVE,
    SEVERAL_FAULTS, SPLIT, STALE_READ, TAKEN_BACK, TWO_PARTS,
};
use super::topology::contains;

/// `appendfsync everysec` begins an fsync once a second, and that takes a moment.
const SYNC_LAG: Duration = Duration::from_secs(2);
/// A replica that is in sync lacks at most a second of writes, as measured by pings that are 350 ms apart.
const REPLICA_LAG: Duration = Duration::from_millis(1500);
/// A replica tries to reach its master once a second, and the first try may find it loading.
const RECONNECT: Duration = Duration::from_millis(2500);
/// An idle node may have planned its next tick this late, and counts a stall from there.
const TICK_MAX: Duration = Duration::from_secs(1);

impl Judge<'_> {
    /// Why an acknowledged write may be gone.
    pub fn loss(&self, write: &Write) -> Option<Exception> {
        write.old_loss.or_else(|| self.new_loss(write))
    }

    /// Why the function library may be gone. It was loaded on all masters just before the first write, whose WAITAOF has
    /// covered only one process.
    pub fn library_loss(&self) -> Option<Exception> {
        let first = self.books.writes.first().map(Write::as_first_sent);
        let library =
            first.map(|first| Write { is_synced: first.is_synced && self.setup.is_standalone(), ..first });
        self.history.library_loss.or_else(|| self.new_loss(&library?))
    }

    fn new_loss(&self, write: &Write) -> Option<Exception> {
        let mut ends = self.history.ends.iter();
        if self.setup.is_synchronous {
            return self.loss_of_last_copy(write.confirmed, |end| self.not_on_disk(end, write).is_some());
        }
        if !self.setup.has_replicas() {
            return ends
                .filter(|end| !end.is_of_follower && write.confirmed <= end.down.from)
                .find_map(|end| self.not_on_disk(end, &self.as_inherited(end, write)))
                .or_else(|| {
                    self.history.handovers.iter().find_map(|handover| not_followed(handover, write))
                });
        }
        let is_recent = |until: Duration| write.confirmed <= until + self.time_to_settle();
        let is_cut_off = self.has_long_outage()
            && self.history.outages.iter().any(|span| is_recent(span.until))
            && !self.follows_only_stop(write);
        ends.find_map(|end| self.loss_with_replicas(end, write))
            .or((is_cut_off && write.replicated.is_none()).then_some(NOT_REPLICATED))
    }

    /// Whether the only fault is a stop that its process must notice, and a write was sent there after it had begun.
    fn follows_only_stop(&self, write: &Write) -> bool {
        let Some((machine, stop)) = self.history.stop.filter(|_| self.history.disturbances() == 1) else {
            return false;
        };
        stop.until > stop.from + self.setup.node_timeout + TICK_MAX
            && write.machine == machine
            && write.sent.at.time > stop.from
    }

    /// A write as the process that has had `end` knows it. If it came from an earlier master, it may have arrived just
    /// before the handover, and no reply has said that it is on this disk.
    fn as_inherited(&self, end: &End, write: &Write) -> Write {
        let handovers = self.history.handovers.iter().filter(|handover| handover.has_succeeded);
        let last = handovers.filter_map(|handover| handover.over).rfind(|over| over.time <= end.down.until);
        match last.filter(|over| write.sent.at.tick < over.tick) {
            Some(over) => Write { over: Some(over), is_synced: false, ..*write },
            None => Write { ..*write },
        }
    }

    /// Why the files that a process has left may lack a write.
    pub fn not_on_disk(&self, end: &End, write: &Write) -> Option<Exception> {
        let Files { aof, saved_at, unsynced_since, stopped_since, failing_since } = end.files;
        let is_near = |time: Duration| write.acknowledged() >= time.saturating_sub(SYNC_LAG);
        match (aof, end.how) {
            (_, Ending::LostDisk) => Some(NOT_SAVED),
            (Aof::Switching, _) | (Aof::Starting, Ending::Crash | Ending::PowerCut) => Some(AOF_SWITCH),
            (Aof::Off, Ending::Shutdown) if self.setup.has_save_points => None,
            _ if self.has_kept_later_write(end, write) => None,
            (Aof::Off, _) => (write.acknowledged() >= saved_at).then_some(NOT_SAVED),
            (_, Ending::Shutdown | Ending::ShutdownNosave) => None,
            _ if self.setup.syncs_always || write.is_synced => None,
            _ if failing_since.is_some_and(is_near) => Some(DISK_ERROR),
            (_, Ending::Crash) => None,
            (_, Ending::PowerCut) => {
                is_near(unsynced_since.min(stopped_since.unwrap_or(end.down.from))).then_some(NOT_SYNCED)
            }
        }
    }

    /// Whether a write has survived `end` that was sent after `write` had been acknowledged. One server cannot keep the
    /// second without the first. An AOF promises that for writes to the ingress, unless its disk has failed.
    fn has_kept_later_write(&self, end: &End, write: &Write) -> bool {
        let (Files { aof, failing_since, .. }, crash) = (end.files, end.down.from);
        let is_promised = |later: &Write| aof == Aof::Off || later.is_to_ingress && failing_since.is_none();
        let is_later = |later: &&Write| write.over.is_some_and(|over| over.tick < later.sent.at.tick);
        let mut later = self.books.writes.iter().filter(is_later);

        // A promoted follower has the later write from the stream, and not from these files.
        let is_promoted_since = |handover: &Handover| handover.over.is_none_or(|over| over.time >= crash);
        self.setup.is_standalone()
            && !self.history.handovers.iter().any(is_promoted_since)
            && later.any(|later| later.sent.at.time < crash && later.confirmed > crash && is_promised(later))
    }

    fn loss_with_replicas(&self, end: &End, write: &Write) -> Option<Exception> {
        let (has_outages, has_other_ends) = (!self.history.outages.is_empty(), self.history.ends.len() > 1);
        let last = if has_outages || has_other_ends {
            end.down.until + self.time_to_settle()
        } else {
            end.down.from
        };
        if write.confirmed > last || self.is_harmless(end) {
            return None;
        }
        let not_on_disk = self.not_on_disk(end, write);
        // One fault may take the write from the master's files, and another keep its replica from taking over.
        let mut later = self.history.ends.iter().filter(|end| end.down.from >= write.sent.at.time);
        if later.clone().count() > 1 && later.any(|end| self.not_on_disk(end, write).is_some()) {
            return Some(SEVERAL_FAULTS);
        }
        // A master with an AOF resumes with that, even if its replica has more.
        if (end.files.aof != Aof::Off || end.has_lone_master) && not_on_disk.is_some() {
            return not_on_disk;
        }
        // Before the node timeout, only a replica that was in sync may replace the master.
        let is_old = write.acknowledged().saturating_add(REPLICA_LAG) < end.down.from;
        let is_safe = is_old && !has_other_ends && not_on_disk.is_none() && self.is_back_in_time(end);
        (!is_safe && write.replicated.is_none()).then_some(NOT_REPLICATED)
    }

    /// Whether this was a graceful shutdown that has stored all data, and that no lagging replica can have used.
    fn is_harmless(&self, end: &End) -> bool {
        let History { ends, outages, has_resyncs, has_resets, .. } = self.history;
        let may_lag =
            ends.len() > 1 || !outages.is_empty() || *has_resyncs || *has_resets || self.setup.drops_replicas;
        self.has_stored_all(end) && (!self.setup.has_replicas() || !may_lag || self.is_back_in_time(end))
    }

    pub fn has_stored_all(&self, end: &End) -> bool {
        match (end.how, end.files.aof) {
            (Ending::Crash | Ending::PowerCut | Ending::LostDisk, _) | (_, Aof::Switching) => false,
            (how, Aof::Off) => how == Ending::Shutdown && self.setup.has_save_points,
            _ => true,
        }
    }

    fn is_back_in_time(&self, end: &End) -> bool {
        let away = end.down.until - end.down.from + Duration::from_millis(500);
        away < self.setup.node_timeout && self.history.outages.is_empty()
    }

    /// Whether a node may have been taken for failed although it was running.
    pub fn has_long_outage(&self) -> bool {
        self.history.outage() >= self.setup.node_timeout / 2
    }

    /// How long a replaced master may go on after a fault. The manual reports 3.4 node timeouts.
    pub fn time_to_settle(&self) -> Duration {
        self.setup.node_timeout * 4
    }

    /// Why the files or the replicas may not have followed the keys of a move.
    fn damage(&self, moved: &Move) -> Option<Exception> {
        let history = self.history;
        let ends = history.ends.iter().filter(|end| end.down.until >= moved.span.from);
        let mut faults = ends.clone().filter(|end| !self.is_harmless(end));

        if self.setup.is_synchronous {
            return self.loss_of_last_copy(moved.span.from, |end| !self.has_stored_all(end));
        }
        if self.setup.has_replicas() {
            // Keys that have moved are like a new write: the replicas have them, and a snapshot may not.
            // Only the target saves at once, and FORCE may promote its replica after a start from an older snapshot.
            let is_saved =
                self.setup.has_save_points && !moved.is_key_by_key && !history.has_forced_failovers;
            let is_volatile = |end: &End| !self.has_stored_all(end) && end.files.aof != Aof::On && !is_saved;
            let has_second_fault = ends.clone().count() > 1
                || !history.outages.is_empty()
                || ends.clone().any(|end| end.has_lone_master);
            return (has_second_fault && ends.clone().any(is_volatile)).then_some(SEVERAL_FAULTS);
        }
        match (moved.is_key_by_key, moved.is_between_processes) {
            (_, false) => None,
            (false, true) => {
                let has_no_file = |end: &End| end.files.aof == Aof::Off && !self.setup.has_save_points;
                faults.any(has_no_file).then_some(NOT_SAVED)
            }
            (true, true) => {
                let has_no_aof = |end: &End| end.files.aof != Aof::On || end.files.failing_since.is_some();
                faults.any(has_no_aof).then_some(KEY_BY_KEY)
            }
        }
    }

    /// The slots of the keys that a write changes.
    fn slots_of(&self, write: &Write) -> [u16; 2] {
        let record = &self.books.records[write.record];
        match write.sides {
            [true, false] if record.kind != Kind::Queue => [record.slots[0]; 2],
            [false, true] => [record.slots[1]; 2],
            _ => record.slots,
        }
    }

    fn moves_of(&self, write: &Write) -> impl Iterator<Item = &Move> {
        let slots = self.slots_of(write);
        self.history.moves.iter().filter(move |moved| slots.iter().any(|slot| contains(&moved.slots, *slot)))
    }

    /// The moves that may have carried a write.
    fn moves_with(&self, write: &Write) -> impl Iterator<Item = &Move> {
        self.moves_of(write).filter(|moved| write.sent.at.time <= moved.span.until)
    }

    /// Why a write may be gone together with one of its keys.
    pub fn loss_of_key(&self, write: &Write) -> Option<Exception> {
        EVICTED
            .when(self.history.evictions.iter().any(|span| write.sent.at.time <= span.until))
            .or_else(|| self.moves_with(write).find_map(|moved| self.damage(moved)))
    }

    /// Why a write may have reached only one of its keys.
    pub fn tear(&self, write: &Write) -> Option<Exception> {
        if write.outcome == Outcome::Refused || !write.has_two_keys() {
            return None;
        }
        (write.old_tear.or(SPLIT.when(write.is_split)).or(self.cut_script(write)))
            .or_else(|| self.may_span_cores(write).then(|| self.loss_of_one_part(write))?)
            .or_else(|| self.interruption(write).filter(|_| self.may_lose_either_part(write)))
    }

    /// Whether a fault or a deletion may have come between the two parts of a script.
    fn may_lose_either_part(&self, write: &Write) -> bool {
        let is_concurrent = |other: &Write| other.may_remove(write) && !write.precedes(other.sent);
        let has_crashed = self.history.ends.iter().any(|end| end.how != Ending::Shutdown);
        self.loss(write).is_some()
            || has_crashed && write.outcome == Outcome::Unknown
            || self.books.writes_of(write.record).any(is_concurrent)
    }

    /// Why a script may take effect in two parts. Once it is acknowledged, both must be there.
    pub fn interruption(&self, write: &Write) -> Option<Exception> {
        let may_leave = self.setup.has_tagged_scripts && write.hides_keys && self.may_span_cores(write);
        TWO_PARTS.when(
            may_leave && self.history.processes.iter().any(|process| has_interrupted(*process, write.number)),
        )
    }

    /// Whether the keys of a write may be on two cores.
    fn may_span_cores(&self, write: &Write) -> bool {
        let [first, second] = self.slots_of(write);
        write.is_to_ingress && (first != second || self.meets_open_slot(write))
    }

    fn meets_open_slot(&self, write: &Write) -> bool {
        self.moves_with(write).any(|moved| moved.is_key_by_key && moved.span.from <= write.acknowledged())
    }

    /// Why one shard of a cluster may lose its part of a write while another keeps its own.
    fn loss_of_one_part(&self, write: &Write) -> Option<Exception> {
        // Without a directive, such a write must be refused, unless a script hides it behind a declared hash tag.
        let is_allowed = self.setup.allows_cross_slot
            || write.hides_keys
            || self.setup.splits_commands && matches!(write.effect, Effect::Replace | Effect::Clear);
        let are_parted = self.moves_with(write).any(|moved| moved.is_between_processes);
        let is_interrupted = self.setup.is_synchronous && write.outcome == Outcome::Unknown && is_allowed;
        CORES_APART
            .when(is_interrupted || self.setup.has_replicas() && self.loss(write).is_some())
            .or_else(|| PARTED.when(are_parted && self.loss(write).is_some()))
    }

    /// Why a script may have failed after its first write. As in Redis Cluster, it must declare the keys that another node
    /// may have. With `ingress-parallel-scripts yes`, the other cores count as such nodes.
    pub fn cut_script(&self, write: &Write) -> Option<Exception> {
        if !write.hides_keys || write.outcome != Outcome::Unknown {
            return None;
        }
        let has_all_keys =
            write.is_to_ingress && self.setup.is_standalone() && !self.setup.has_parallel_scripts;
        let are_apart = self.books.records[write.record].crosses_slots() || self.meets_open_slot(write);
        FOREIGN_KEY.when(are_apart && !has_all_keys)
    }

    /// Why the effect of a write may show in only one of its keys, for good or in this `reading`.
    pub fn in_one_key(&self, write: &Write, reading: Option<&Reading>) -> Option<Exception> {
        let so_far = reading
            .filter(|reading| reading.source != Source::MasterAtRest)
            .and_then(|_| self.interruption(write));
        (self.tear(write).or(so_far).or(self.loss_of_key(write)).or(self.comeback(write))).or_else(|| {
            let reading = reading.filter(|reading| self.may_be_from_replica(reading))?;
            CORES_APART.when(self.may_span_cores(write)).or(self.replica_in_move(reading, write))
        })
    }

    /// Why a job may be in both lists of its queue, or in neither.
    pub fn torn_advance(&self, job: &Write, reading: Option<&Reading>) -> Option<Exception> {
        let may_have_moved = |write: &&Write| match write.effect {
            Effect::Advance(Some(moved)) => moved == job.number,
            Effect::Advance(None) => write.outcome == Outcome::Unknown && !write.precedes(job.sent),
            _ => false,
        };
        self.books
            .writes_of(job.record)
            .filter(may_have_moved)
            .find_map(|advance| self.in_one_key(advance, reading))
    }

    /// Why a read may have missed a write after a `later` one of its pipeline had been seen.
    pub fn overtaking(&self, write: &Write, later: &Write) -> Option<Exception> {
        (self.unordered_script(write, later, write.number + 1).or(self.loss(&write.as_first_sent())))
            .or(self.loss_of_key(write))
            .or(STALE_READ.when(self.may_have_former_owner()))
    }

    /// Why a log may have had the `later` write without this one.
    pub fn gap_in_logs(&self, write: &Write, later: &Write) -> Option<Exception> {
        // A connection can outlive the demotion of its master, and the loss of its writes.
        let is_broken = self.history.has_disk_errors || self.history.has_handover_since(write.sent.at.tick);
        (self.unordered_script(write, later, write.number).or(self.loss_of_key(write)))
            .or(self.loss(&write.as_first_sent()).filter(|_| is_broken))
    }

    /// With `ingress-parallel-scripts yes`, the scripts from the write `first` up to `later` keep no order.
    fn unordered_script(&self, write: &Write, later: &Write, first: usize) -> Option<Exception> {
        let ([a, b], [c, d]) = (self.slots_of(write), self.slots_of(later));
        let are_apart = [b, c, d] != [a; 3] || self.meets_open_slot(write);
        let mut between = self.books.writes[first..=later.number].iter();
        let has_script =
            between.any(|other| other.is_script && other.sent.connection == write.sent.connection);
        OVERTAKEN.when(self.setup.has_parallel_scripts && has_script && write.is_to_ingress && are_apart)
    }

    fn may_have_former_owner(&self) -> bool {
        !self.setup.is_synchronous
            && (self.history.has_handovers || self.setup.has_replicas() && self.has_long_outage())
    }

    /// The ingress of a process that has only replicas serves reads without being asked to.
    fn may_be_from_replica(&self, reading: &Reading) -> bool {
        let may_be_demoted =
            reading.node.is_ingress() && self.setup.has_replicas() && !self.setup.is_synchronous;
        reading.source == Source::Replica || reading.source == Source::Master && may_be_demoted
    }

    /// Whether a read may be from the ingress of a process of replicas, and show what is lost with their master. They keep
    /// that after its restart, until they have synchronized again.
    pub fn may_show_lost_writes(&self, reading: &Reading) -> bool {
        let (History { ends, has_handovers, without_slots, .. }, node) = (self.history, reading.node);
        let may_lack_slots = *has_handovers || without_slots.contains(&node.machine);
        let is_missed = |end: &End| {
            let lag = if may_lack_slots && end.machine != node.machine { RECONNECT } else { Duration::ZERO };
            end.down.until.saturating_add(lag) >= reading.sent.at.time
        };
        let may_be_replica =
            self.setup.shape == Shape::Pair || self.setup.has_replicas() && ends.iter().any(is_missed);
        node.is_ingress() && may_be_replica && !self.setup.is_synchronous
    }

    /// A replica learns from the bus that a slot has moved, and from its master that the keys have.
    fn replica_in_move(&self, reading: &Reading, write: &Write) -> Option<Exception> {
        let History { ends, has_resyncs, has_resets, .. } = self.history;
        let may_be_detached = !ends.is_empty() || *has_resyncs || *has_resets || self.setup.drops_replicas;
        let lag = self.history.outage() + REPLICA_LAG;
        let is_recent = |moved: &Move| may_be_detached || moved.span.until + lag >= reading.sent.at.time;
        REPLICA_IN_MOVE.when(self.moves_of(write).any(is_recent))
    }

    /// Why a read may not show the effect of a write that was acknowledged before it.
    pub fn absence(&self, reading: &Reading, write: &Write) -> Option<Exception> {
        if let Source::Follower { latest, .. } = reading.source {
            let is_due =
                write.is_applied_before(latest) || !reading.shown().any(|number| number == write.number);
            let first_part = self.interruption(write).filter(|_| !is_due);
            // That the master has it by now says nothing about a follower which is behind.
            return self.loss(&write.as_first_sent()).or(first_part);
        }
        let is_of_replicas =
            self.may_be_from_replica(reading) && self.history.without_slots.contains(&reading.node.machine);
        // Replicas go on serving while they wait for a full synchronization.
        let sync_delays = if is_of_replicas { self.history.sync_delays } else { Duration::ZERO };
        let lag = self.history.outage() + sync_delays + Duration::from_secs(1);
        let is_fresh = write.acknowledged().saturating_add(lag) >= reading.sent.at.time;
        let may_be_stale =
            reading.source == Source::Master && (self.may_have_former_owner() || is_of_replicas) && is_fresh;
        self.loss(write).or(STALE_READ.when(may_be_stale)).or_else(|| self.absence_on_replica(reading, write))
    }

    fn absence_on_replica(&self, reading: &Reading, write: &Write) -> Option<Exception> {
        if !self.may_be_from_replica(reading) {
            return None;
        }
        // A full sync may have brought the write long after it was acknowledged.
        let has_forgotten = |end: &End| {
            end.machine == reading.node.machine
                && end.down.from >= write.sent.at.time
                && !self.has_stored_all(end)
        };
        let is_new = self.history.new_replicas.contains(&reading.node.machine);
        EMPTY_REPLICA
            .when(is_new || self.history.ends.iter().any(has_forgotten))
            .or(self.replica_in_move(reading, write))
    }

    /// Why a key may be back as it was before a move, with the element of `write`.
    pub fn comeback(&self, write: &Write) -> Option<Exception> {
        // The snapshot of the source still has the keys that MIGRATE has moved.
        let has_crashed = !self.setup.is_synchronous
            && self.history.ends.iter().any(|end| end.files.aof == Aof::Off && !self.is_harmless(end));
        OLD_COPY.when(
            self.moves_with(write)
                .any(|moved| moved.is_key_by_key && (has_crashed || self.damage(moved).is_some())),
        )
    }
}

/// A promotion loses the writes that the follower lacks. It must keep those that a read or WAIT has found there.
fn not_followed(handover: &Handover, write: &Write) -> Option<Exception> {
    let Some(promoted) = handover.promoted else {
        return TAKEN_BACK.when(handover.taken_back.contains(&write.number));
    };
    let may_lack = match handover.over {
        Some(over) => write.confirmed <= over.time && !handover.kept.contains(&write.number),
        None => write.reached[promoted].is_none(),
    };
    may_lack.then_some(NOT_FOLLOWED)
}
