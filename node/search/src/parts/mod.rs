//! A command on an index has a part on each core. The parts work in rounds: each gets an [`Order`], and answers with a
//! [`Report`]. Reports add up, so a process answers for its cores as one core would.
//!
//! - This file: what is asked and answered. `wire`: its bytes.
//! - `work`: what a core does with its index. `merge`: brings the hits of all parts into one order.
//! - `leaders`: spares the cores of a process from loading hits that lose.

mod leaders;
mod merge;
mod wire;
mod work;

use std::sync::Arc;

use base::{NodeId, Slot};
pub(crate) use leaders::Leaders;
pub(crate) use merge::Found;
pub use merge::Merge;
pub use wire::Wire;
pub(crate) use wire::wire_struct;
pub use work::{View, Work};

use crate::job::LOADED_LATE_MAX;
use crate::request::Output;
use crate::{Command, Definition, Error, Request, Result, Statistics, Summary};

/// A report has at most this many hits of a part, and ends after the hit that reaches this many bytes.
const BATCH: (usize, usize) = (1024, 256 << 10);

/// What a command needs of each part.
pub enum Task {
    /// FT.SEARCH or FT.AGGREGATE
    Find(Box<Request>),
    /// FT.TAGVALS for this field
    Tags(Vec<u8>),
    /// FT.INFO
    Describe,
    /// The deletion of FT.DROPINDEX with DD
    Delete,
}

impl Task {
    /// Parses a whole command on the index with this definition.
    ///
    /// # Errors
    /// As for [`Request::parse`].
    pub fn parse(definition: &Arc<Definition>, command: &[&[u8]], maxmemory: usize) -> Result<Task> {
        Ok(match command {
            [name, _, field] if name.eq_ignore_ascii_case(b"FT.TAGVALS") => Task::Tags(field.to_vec()),
            [name, _] if name.eq_ignore_ascii_case(b"FT.INFO") => Task::Describe,
            [name, _, _] if name.eq_ignore_ascii_case(b"FT.DROPINDEX") => Task::Delete,
            _ => Task::Find(Box::new(Request::parse(definition, command, maxmemory)?)),
        })
    }

    /// Prepares it for one run on several cores.
    pub fn share(&mut self) {
        if let (Some(keeps @ ..=LOADED_LATE_MAX), Task::Find(request)) = (self.keeps(), self) {
            request.leaders = Leaders::new(keeps);
        }
    }

    /// The step with which the parts begin to read their indexes.
    pub fn first_step(&self) -> Step {
        match self {
            Task::Find(request) if request.scorer.is_some() && request.query.has_scores() => Step::Count,
            _ => Step::Find,
        }
    }

    /// How many of the best hits are needed; `None` for all, in any order.
    fn keeps(&self) -> Option<usize> {
        let Task::Find(request) = self else { return Some(usize::MAX) };
        match (&request.query.nearest, &request.output) {
            (Some(nearest), _) => Some(nearest.count),
            (None, Output::Page(page)) => Some(page.offset + page.count),
            (None, Output::Stages(_)) => None,
        }
    }
}

/// The kinds of rounds, in their order. Only [`Step::Find`] is always needed.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum Step {
    /// Keep keys from moving to other nodes, and tell which slots are split between two.
    Pin,
    /// Tell the statistics that scores need.
    Count,
    /// Give the next hits.
    #[default]
    Find,
    /// Confirm that no keys have moved since [`Step::Pin`], and end.
    Confirm,
    /// End without a report.
    Cancel,
}

/// What the parts must do in a round.
#[derive(Clone, Default)]
pub struct Order {
    /// The kind of the round.
    pub step: Step,
    /// The parts begin with it.
    pub is_first: bool,
    /// In the round after [`Step::Pin`]: those of all parts.
    pub splits: Vec<Split>,
    /// In the round after [`Step::Count`]: those of all parts.
    pub statistics: Option<Statistics>,
}

/// A slot whose keys MIGRATE is moving. Its owner and the target each search those that they have.
#[derive(Clone)]
pub struct Split {
    /// The slot.
    pub slot: Slot,
    /// The master that gets its keys.
    pub target: NodeId,
    /// The keys of the owner that the target may have too. It leaves them out.
    pub copies: Vec<Vec<u8>>,
}

/// What some parts answer in a round.
#[derive(Clone, Default)]
pub struct Report {
    /// In the first round: the ranges of slots that they search.
    pub slots: Vec<(Slot, Slot)>,
    /// For [`Step::Pin`]: the masters that they stand for.
    pub masters: Vec<NodeId>,
    /// For [`Step::Pin`]: those among their slots.
    pub splits: Vec<Split>,
    /// For [`Step::Count`].
    pub statistics: Option<Statistics>,
    /// [`Step::Find`] must be repeated.
    pub has_more: bool,
    /// The number of matches since the last report.
    pub(crate) total: u64,
    pub(crate) summary: Option<Summary>,
    /// Each has encoded hits, the best first.
    pub(crate) runs: Vec<Vec<u8>>,
}

fn add_to<T>(sum: &mut Option<T>, other: Option<T>, add: fn(&mut T, T)) {
    match (sum.as_mut(), other) {
        (Some(sum), Some(other)) => add(sum, other),
        (None, other) => *sum = other,
        (_, None) => {}
    }
}

impl Report {
    /// Adds that of other parts.
    pub fn add(&mut self, other: Report) {
        self.slots.extend(other.slots);
        self.masters.extend(other.masters);
        self.splits.extend(other.splits);
        add_to(&mut self.statistics, other.statistics, Statistics::add);
        self.has_more |= other.has_more;
        self.total = self.total.saturating_add(other.total);
        add_to(&mut self.summary, other.summary, Summary::add);
        self.runs.extend(other.runs);
    }

    /// The first slot that no part searches, or more than one.
    pub fn miscounted_slot(&mut self) -> Option<Slot> {
        self.slots.sort_unstable();
        let mut next = 0;
        for (first, last) in &self.slots {
            if first.index() != next {
                next = next.min(first.index());
                break;
            }
            next = last.index() + 1;
        }
        Slot::new(next as u16)
    }
}

/// Why a part has no report.
#[derive(Clone, Debug)]
pub struct Fault {
    /// The error for the client.
    pub text: String,
    /// Another attempt may succeed.
    pub may_pass: bool,
}

impl From<Error> for Fault {
    fn from(Error(text): Error) -> Fault {
        Fault { text, may_pass: false }
    }
}

/// The answer to an [`Order`].
pub type Outcome = Result<Report, Fault>;

/// What another process needs to begin its parts.
#[derive(Clone, Default)]
pub struct Opening {
    /// What [`Task::parse`] takes.
    pub command: Command,
    /// The FT.CREATE of the index.
    pub definition: Command,
    /// The name of the client's command, and that of its user.
    pub caller: (Vec<u8>, Vec<u8>),
    /// The patterns of the keys that the user may read; `None` for all keys.
    pub readable: Option<Vec<Vec<u8>>>,
}

/// A request to another process. It answers with an [`Outcome`].
pub struct Question {
    /// Random, and the same in all rounds.
    pub id: NodeId,
    /// In the first round.
    pub opening: Option<Opening>,
    /// `None` only shows that both sides are still there.
    pub order: Option<Order>,
}
