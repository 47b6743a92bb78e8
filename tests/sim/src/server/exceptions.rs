//! Works out from the history of a run whether one of the exceptions in `checks` applies to a write.
//!
//! Each applies only as far as the manual says. With `appendfsync everysec`, for example, a kill excuses nothing, and a
//! power cut only the last writes before it.

use std::time::Duration;

use super::books::{Outcome, Reading, Record, Source, Write};
use super::checks::{
    AOF_SWITCH, DISK_ERROR, EMPTY_REPLICA, EVICTED, Exception, Judge, KEY_BY_KEY, NOT_FOLLOWED,
    NOT_REPLICATED, NOT_SAVED, NOT_SYNCED, SEVERAL_FAULTS, SPLIT, STALE_READ,
};
use super::history::{Aof, End, Ending, Files, Handover, History, Move};
use super::topology::contains;

/// `appendfsync everysec` begins an fsync once a second, and that takes a moment.
const SYNC_LAG: Duration = Duration::from_secs(2);
/// A replica that is in sync lacks at most a second of writes, as measured by pings that are 350 ms apart.
const REPLICA_LAG: Duration = Duration::from_millis(1500);

impl Judge<'_> {
    /// Why an acknowledged write may be gone.
    pub fn loss(&self, write: &Write) -> Option<Exception> {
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
        let is_cut_off =
            self.has_long_outage() && self.history.outages.iter().any(|span| is_recent(span.until));
        ends.find_map(|end| self.loss_with_replicas(end, write))
            .or((is_cut_off && write.replicated.is_none()).then_some(NOT_REPLICATED))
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
        let Files { aof, saved_at, unsynced_since, failing_since } = end.files;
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
            (_, Ending::PowerCut) => is_near(unsynced_since.min(end.down.from)).then_some(NOT_SYNCED),
        }
    }

    /// Whether a write has survived `end` that was sent after `write` had been acknowledged. One server cannot keep the
    /// second without the first. An AOF promises that for writes to the ingress, unless its disk has failed.
    fn has_kept_later_write(&self, end: &End, write: &Write) -> bool {
        let (Files { aof, failing_since, .. }, crash) = (end.files, end.down.from);
        let is_promised = |later: &Write| aof == Aof::Off || later.is_to_ingress && failing_since.is_none();
        let is_later = |later: &&Write| write.over.is_some_and(|over| over.tick < later.sent.at.tick);
        let mut later = self.books.writes.iter().filter(is_later);
        kernel::count("a write that is lost has no later one that is kept");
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
        if (has_outages || later.clone().count() > 1)
            && later.any(|end| self.not_on_disk(end, write).is_some())
        {
            return Some(SEVERAL_FAULTS);
        }
        // A master with an AOF resumes with that, even if its replica has more.
        if end.files.aof != Aof::Off && not_on_disk.is_some() {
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
    fn time_to_settle(&self) -> Duration {
        self.setup.node_timeout * 4
    }

    /// Why anything may have happened to the keys of a slot that has moved.
    pub fn damage(&self, moved: &Move) -> Option<Exception> {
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
            let has_second_fault = ends.clone().count() > 1 || !history.outages.is_empty();
            return (has_second_fault && ends.clone().any(is_volatile)).then_some(SEVERAL_FAULTS);
        }
        match (moved.is_key_by_key, moved.is_between_processes) {
            (false, false) => None,
            (false, true) => {
                let has_no_file = |end: &End| end.files.aof == Aof::Off && !self.setup.has_save_points;
                faults.any(has_no_file).then_some(NOT_SAVED)
            }
            (true, true) => (faults.next().is_some() || history.has_resets).then_some(KEY_BY_KEY),
            (true, false) => {
                let is_unsynced = |end: &End| end.how == Ending::PowerCut && !self.setup.syncs_always;
                faults.any(|end| end.files.aof == Aof::On && is_unsynced(end)).then_some(KEY_BY_KEY)
            }
        }
    }

    pub fn moves_of<'a>(&'a self, record: &'a Record) -> impl Iterator<Item = &'a Move> {
        self.history
            .moves
            .iter()
            .filter(|moved| record.slots.iter().any(|slot| contains(&moved.slots, *slot)))
    }

    /// Why a write may have reached only one of its keys.
    pub fn tear(&self, record: &Record, write: &Write) -> Option<Exception> {
        let is_switching = |end: &End| {
            self.not_on_disk(end, write).is_some() && end.files.aof != Aof::On && end.files.aof != Aof::Off
        };
        match write.outcome {
            Outcome::Refused => None,
            _ if write.is_split => Some(SPLIT),
            _ => (record.crosses_slots() && self.history.ends.iter().any(is_switching)).then_some(AOF_SWITCH),
        }
    }

    pub fn eviction(&self, write: &Write) -> Option<Exception> {
        self.history.evictions.iter().any(|span| write.sent.at.time <= span.until).then_some(EVICTED)
    }

    /// Why a read may not show the effect of a write that was acknowledged before it.
    pub fn absence(&self, reading: &Reading, write: &Write) -> Option<Exception> {
        if let Source::Follower { machine, .. } = reading.source {
            // Its start was refused then, and the operator has had it load whatever each core has.
            let is_as_is = |end: &End| end.machine == machine && end.files.aof == Aof::Switching;
            let as_is = self.history.ends.iter().any(is_as_is).then_some(AOF_SWITCH);
            // That the master has it by now says nothing about a follower which is behind.
            return self.loss(&write.as_first_sent()).or(as_is);
        }
        let lag = self.history.outage() + Duration::from_secs(1);
        let is_fresh = write.acknowledged().saturating_add(lag) >= reading.sent.at.time;
        let has_new_owner = self.history.has_handovers || self.setup.has_replicas() && self.has_long_outage();
        let may_be_stale =
            reading.source == Source::Master && has_new_owner && is_fresh && !self.setup.is_synchronous;
        let lacks_write =
            |end: &End| Some(end.machine) == reading.ingress && self.not_on_disk(end, write).is_some();
        let may_be_empty = self.setup.has_replicas()
            && !self.setup.is_synchronous
            && self.history.ends.iter().any(lacks_write);
        self.loss(write).or(may_be_stale.then_some(STALE_READ)).or(may_be_empty.then_some(EMPTY_REPLICA))
    }

    /// With snapshots, a crash can bring back deleted keys of a slot that MIGRATE has moved between cores.
    pub fn comeback(&self, record: &Record) -> Option<Exception> {
        if self.setup.is_synchronous {
            return self
                .moves_of(record)
                .filter(|moved| moved.is_key_by_key)
                .find_map(|moved| self.damage(moved));
        }
        let has_crashed =
            self.history.ends.iter().any(|end| end.files.aof == Aof::Off && !self.is_harmless(end));
        (has_crashed && self.moves_of(record).any(|moved| moved.is_key_by_key)).then_some(KEY_BY_KEY)
    }
}

/// A promotion loses the writes that the follower lacks. It must keep those that a read or WAIT has found there.
fn not_followed(handover: &Handover, write: &Write) -> Option<Exception> {
    let promoted = handover.promoted?;
    let may_lack = match handover.over {
        Some(over) => write.confirmed <= over.time && !handover.kept.contains(&write.number),
        None => write.reached[promoted].is_none(),
    };
    may_lack.then_some(NOT_FOLLOWED)
}
