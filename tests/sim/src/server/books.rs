//! The books: the keys of a run, and every write that was sent to them with its outcome.
//!
//! Keys come in pairs, called records. A write adds an element that bears its number, so the value of a key tells
//! which writes have been applied, how often, and in which order. Any client may write to any record.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use super::connection::Node;
use super::dice::Dice;
use super::setup::{MOST_MACHINES, Setup};
use super::tally::Exception;

/// A moment. Ticks order the moments of a run even where the time is the same.
#[derive(Clone, Copy)]
pub struct Stamp {
    pub tick: u64,
    pub time: Duration,
}

/// The type of a record's keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    String,
    List,
    Stream,
    /// A hash that counts how often each element was added.
    Hash,
    /// A sorted set that does the same.
    SortedSet,
    /// Two lists. Jobs are pushed to the second and move to the first, so together they hold the jobs in order.
    Queue,
    /// This many strings, which are written once. They make saves and moves take a while.
    Ballast(usize),
}

/// Two keys that transactions change together.
pub struct Record {
    pub kind: Kind,
    pub database: usize,
    pub keys: [String; 2],
    pub slots: [u16; 2],
    /// The numbers of its writes.
    pub writes: Vec<usize>,
    /// The elements of each key when a master last showed it.
    pub last_read: [Vec<usize>; 2],
}

impl Record {
    /// Whether its keys are in different slots, so that only the ingress takes them together.
    pub fn crosses_slots(&self) -> bool {
        self.slots[0] != self.slots[1]
    }

    pub fn keeps_order(&self) -> bool {
        !matches!(self.kind, Kind::Hash | Kind::SortedSet)
    }

    /// The keys of ballast. Other records have none.
    pub fn ballast(&self) -> impl Iterator<Item = String> {
        let count = if let Kind::Ballast(count) = self.kind { count } else { 0 };
        (0..count).map(|number| format!("{}:{number}", self.keys[0]))
    }
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Record { kind, database, keys: [a, b], slots, .. } = self;
        write!(f, "{kind:?} {a} and {b} (slots {slots:?}, database {database})")
    }
}

/// What a write does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    Add,
    /// Deletes all elements, and adds its own.
    Replace,
    Clear,
    /// Takes a job out of a queue. The reply tells which.
    Pop(Option<usize>),
    /// Moves a job to the first list of a queue. The reply tells which.
    Advance(Option<usize>),
}

/// What the client knows about a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// No reply has come so far, or none will.
    Unknown,
    /// It was acknowledged, or a read has shown it.
    Applied,
    Refused,
}

/// When a request was sent, and on which connection.
#[derive(Clone, Copy)]
pub struct Sent {
    pub connection: u64,
    pub at: Stamp,
}

/// A request that changes a record.
pub struct Write {
    pub number: usize,
    pub record: usize,
    pub effect: Effect,
    /// The keys that it changes. A queue counts as its first key.
    pub sides: [bool; 2],
    /// The length of its element beyond the number.
    pub padding: usize,
    /// It is a flush of a single core.
    pub is_split: bool,
    pub is_script: bool,
    /// It is a script that does not declare all its keys.
    pub hides_keys: bool,
    pub is_to_ingress: bool,
    /// The machine that it was sent to.
    pub machine: usize,
    pub sent: Sent,
    pub outcome: Outcome,
    /// From here on it cannot take effect any more: it has done so, or its process has ended.
    pub over: Option<Stamp>,
    /// When the last request was sent that found it applied. At first, that is the write itself.
    pub confirmed: Duration,
    /// WAITAOF has counted it as synced.
    pub is_synced: bool,
    /// WAIT or WAITAOF has said that it may be lost, so later ones are not about it.
    pub is_doubted: bool,
    /// When WAIT counted a replica that has it.
    pub replicated: Option<Stamp>,
    /// How many replicas that WAIT has counted.
    pub replicas: usize,
    /// For each machine: since when its process is known to have the write as a follower.
    pub reached: [Option<Stamp>; MOST_MACHINES],
    /// The tick at which the first read was sent that found it on a master, and the tick of its reply.
    pub first_seen: Option<(u64, u64)>,
    /// The tick at which the last read was sent that missed it on a master, while that was still possible.
    pub last_missed: Option<u64>,
    /// A later write of its connection that a follower, or the files of a master, had without it.
    pub logged_after: Option<usize>,
    /// Why it may have been lost or torn before the cluster last came to rest.
    pub old_loss: Option<Exception>,
    pub old_tear: Option<Exception>,
}

impl Write {
    pub fn adds(&self) -> bool {
        matches!(self.effect, Effect::Add | Effect::Replace)
    }

    pub fn has_two_keys(&self) -> bool {
        self.sides == [true; 2] || matches!(self.effect, Effect::Advance(_))
    }

    pub fn clears(&self) -> bool {
        matches!(self.effect, Effect::Clear | Effect::Replace) && self.outcome != Outcome::Refused
    }

    /// Whether it may have removed the element of `write`.
    pub fn may_remove(&self, write: &Write) -> bool {
        let removes = self.clears() || matches!(self.effect, Effect::Pop(_));
        removes && self.number != write.number && !self.precedes(write.sent)
    }

    /// Whether it cannot have taken effect after the `other` request.
    pub fn precedes(&self, other: Sent) -> bool {
        let is_earlier_in_line =
            self.sent.connection == other.connection && self.sent.at.tick < other.at.tick;
        is_earlier_in_line || self.over.is_some_and(|over| over.tick < other.at.tick)
    }

    /// Whether it was known as applied before the `tick` at which another write was sent. It may be that one's cause.
    pub fn is_applied_before(&self, tick: u64) -> bool {
        self.outcome == Outcome::Applied && self.over.is_some_and(|over| over.tick < tick)
    }

    /// When it became known as applied.
    pub fn acknowledged(&self) -> Duration {
        self.over.map_or(Duration::MAX, |over| over.time)
    }

    /// The write as it was before any read had confirmed it.
    pub fn as_first_sent(&self) -> Write {
        Write { confirmed: self.sent.at.time, ..*self }
    }

    /// The element that it adds.
    pub fn element(&self) -> String {
        let mut element = format!("{}:", self.number);
        let length = element.len() + self.padding;
        while element.len() < length {
            element.extend_from_within(..element.len().min(length - element.len()));
        }
        element
    }

    /// Notes that a request which was sent at `asked` has found it applied.
    pub fn confirm(&mut self, asked: Duration, now: Stamp) {
        if self.outcome != Outcome::Applied {
            (self.outcome, self.over) = (Outcome::Applied, Some(now));
        }
        self.confirmed = self.confirmed.max(asked);
    }
}

impl fmt::Display for Write {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Write { number, effect, sent, outcome, .. } = self;
        write!(
            f,
            "write {number} ({effect:?} by client {}, sent at {:?}, {outcome:?}",
            sent.connection, sent.at.time
        )?;
        self.over.iter().try_for_each(|over| write!(f, " at {:?}", over.time))?;
        f.write_str(")")
    }
}

/// What a read has found in a record.
pub struct Reading {
    pub record: usize,
    pub sent: Sent,
    /// The numbers of the elements in each key that was read.
    pub sides: [Option<Vec<usize>>; 2],
    /// The jobs in the second list of a queue.
    pub waiting: Vec<usize>,
    pub source: Source,
    pub node: Node,
}

impl Reading {
    /// The numbers of the writes that it shows in any key.
    pub fn shown(&self) -> impl Iterator<Item = usize> {
        self.sides.iter().flatten().flatten().copied()
    }
}

/// Who has answered a read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Source {
    Master,
    /// The master, after the cluster has come to rest.
    MasterAtRest,
    Replica,
    /// A follower. Of the writes that its reply shows, the last was sent at the tick `latest`.
    Follower {
        machine: usize,
        latest: u64,
    },
}

impl Source {
    pub fn is_master(self) -> bool {
        matches!(self, Source::Master | Source::MasterAtRest)
    }
}

/// All records and writes. The number of a write is its index.
pub struct Books {
    pub records: Vec<Record>,
    pub writes: Vec<Write>,
    /// The writes to which an exception applies, and those that have needed it.
    pub covered: RefCell<BTreeSet<(usize, Exception)>>,
    pub excused: RefCell<BTreeSet<(usize, Exception)>>,
}

impl Books {
    /// Draws the records. They share a few slots, so that what happens to a slot concerns several clients.
    pub fn draw(setup: &Setup) -> Books {
        let dice = &mut Dice::new(setup.seed);
        let slots = if setup.is_crowded { 2 } else { dice.between(3, 8) };
        let tags: Vec<usize> = (0..slots).map(|_| dice.below(10_000)).collect();
        let mut records = Vec::new();
        let mut add = |kind, database, tags: [usize; 2]| {
            let keys = [0, 1].map(|side| format!("{{{}}}{}{}", tags[side], records.len(), ["a", "b"][side]));
            let slots = [0, 1].map(|side| base::key_slot(keys[side].as_bytes()).number());
            records.push(Record {
                kind,
                database,
                keys,
                slots,
                writes: Vec::new(),
                last_read: Default::default(),
            });
        };
        let most_ballast = dice.pick(&[4, 30, 100]);
        for tag in &tags {
            add(Kind::Ballast(dice.between(1, most_ballast)), dice.below(setup.databases), [*tag; 2]);
        }
        let kinds = [Kind::String, Kind::String, Kind::List, Kind::Stream, Kind::Hash, Kind::SortedSet];
        for number in 0..dice.between(8, 14) {
            // Most queues are in one slot, so that one pipeline can block on several.
            let is_queue = number < 3;
            let first = if is_queue && dice.chance(70) { tags[0] } else { dice.pick(&tags) };
            let second = if dice.chance(setup.cross_slot_percent()) { dice.pick(&tags) } else { first };
            match is_queue {
                true => add(Kind::Queue, 0, [first, second]),
                false => add(dice.pick(&kinds), dice.below(setup.databases), [first, second]),
            }
        }
        Books { records, writes: Vec::new(), covered: RefCell::default(), excused: RefCell::default() }
    }

    /// The indexes of the records that fit.
    pub fn select(&self, fits: impl Fn(&Record) -> bool) -> Vec<usize> {
        (0..self.records.len()).filter(|index| fits(&self.records[*index])).collect()
    }

    pub fn writes_of(&self, record: usize) -> impl Iterator<Item = &Write> + Clone {
        self.records[record].writes.iter().map(|number| &self.writes[*number])
    }

    /// The number of keys that a database has if all its records exist.
    pub fn most_keys(&self, database: usize) -> usize {
        let keys = |record: &Record| if let Kind::Ballast(count) = record.kind { count } else { 2 };
        self.records.iter().filter(|record| record.database == database).map(keys).sum()
    }

    /// Enters a write that is being sent.
    pub fn enter(&mut self, record: usize, effect: Effect, sides: [bool; 2], sent: Sent) -> &mut Write {
        let number = self.writes.len();
        self.records[record].writes.push(number);
        self.writes.push(Write {
            number,
            record,
            effect,
            sides,
            padding: 0,
            hides_keys: false,
            is_split: false,
            is_script: false,
            is_to_ingress: false,
            machine: 0,
            sent,
            outcome: Outcome::Unknown,
            over: None,
            confirmed: sent.at.time,
            is_synced: false,
            is_doubted: false,
            replicated: None,
            replicas: 0,
            reached: [None; MOST_MACHINES],
            first_seen: None,
            last_missed: None,
            logged_after: None,
            old_loss: None,
            old_tear: None,
        });
        &mut self.writes[number]
    }

    /// Notes the writes that a follower has shown, and those that it must have because they came before.
    pub fn enter_reached(&mut self, readings: &[Reading], now: Stamp) {
        for reading in readings {
            let Source::Follower { machine, latest } = reading.source else { continue };
            let shown: BTreeSet<usize> = reading.shown().collect();
            for write in &mut self.writes {
                // A script that has left its hash tag may reach a follower in two parts.
                let is_whole = || reading.sides.iter().flatten().all(|found| found.contains(&write.number));
                if write.is_applied_before(latest)
                    || shown.contains(&write.number) && (!write.hides_keys || is_whole())
                {
                    write.reached[machine].get_or_insert(now);
                }
            }
        }
    }

    /// Notes the writes to an ingress that `readings` of one moment lack, although they show a later one of that connection.
    pub fn enter_gaps(&mut self, readings: &[Reading]) {
        let shown = BTreeSet::from_iter(readings.iter().flat_map(Reading::shown));
        let last =
            BTreeMap::from_iter(shown.iter().map(|number| (self.writes[*number].sent.connection, *number)));
        for reading in readings.iter().filter(|reading| reading.sides.iter().all(Option::is_some)) {
            for number in self.records[reading.record].writes.iter().filter(|number| !shown.contains(number))
            {
                let write = &mut self.writes[*number];
                let later = last.get(&write.sent.connection).copied().filter(|later| later > number);
                // An earlier loss was judged when the cluster last came to rest.
                write.logged_after = write
                    .logged_after
                    .or(later.filter(|_| write.adds() && write.is_to_ingress && write.old_loss.is_none()));
            }
        }
    }

    /// Notes which of the writes that were under way a master has shown, and which it has not.
    pub fn enter_sightings(&mut self, reading: &Reading, now: Stamp) {
        for number in &self.records[reading.record].writes {
            let (write, asked) = (&mut self.writes[*number], reading.sent.at.tick);
            if !write.adds() || write.precedes(reading.sent) {
                continue;
            }
            for (found, _) in reading.sides.iter().zip(write.sides).filter(|(_, is_written)| *is_written) {
                match found.as_ref().map(|found| found.contains(number)) {
                    Some(true) => _ = write.first_seen.get_or_insert((asked, now.tick)),
                    Some(false) => write.last_missed = write.last_missed.max(Some(asked)),
                    None => {}
                }
            }
        }
    }

    /// Notes the writes that a master has shown in all their keys. They count as acknowledged from now on.
    pub fn confirm(&mut self, reading: &Reading, now: Stamp) {
        for (last, found) in self.records[reading.record].last_read.iter_mut().zip(&reading.sides) {
            found.iter().filter(|_| reading.source.is_master()).for_each(|found| last.clone_from(found));
        }
        for number in reading.sides.iter().flatten().flatten() {
            let write = &mut self.writes[*number];
            let has = |side: usize| reading.sides[side].as_ref().is_some_and(|found| found.contains(number));
            if reading.source.is_master() && (0..2).all(|side| !write.sides[side] || has(side)) {
                write.confirm(reading.sent.at.time, now);
            }
        }
    }
}
