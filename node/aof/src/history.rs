//! What the marks in one log say about its last run. Earlier runs were settled by the start that followed them.
//!
//! A start puts the anchor of its run into all logs before it writes anything else. So a run that has nothing but its
//! anchor may be missing from other logs, and the run before it still counts.

use std::collections::{BTreeMap, VecDeque};
use std::iter;

use crate::marks::{Anchor, Mark, Relation};

/// A place in the incremental files of a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// The index of the file.
    pub file: usize,
    /// The offset in that file.
    pub offset: u64,
}

/// How far a log has got. Both numbers only rise.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct Reach {
    pub position: u64,
    /// The number of its last transaction.
    pub transaction: u64,
}

impl Reach {
    pub fn at(position: u64) -> Reach {
        Reach { position, transaction: 0 }
    }

    fn raise(&mut self, to: Reach) {
        *self = Reach {
            position: self.position.max(to.position),
            transaction: self.transaction.max(to.transaction),
        };
    }

    /// As much of it as is within `limit`.
    pub fn within(self, limit: Reach) -> Reach {
        Reach {
            position: self.position.min(limit.position),
            transaction: self.transaction.min(limit.transaction),
        }
    }

    /// The least number of bytes that it lacks of `needed`.
    pub fn lack(self, needed: Reach) -> u64 {
        needed.position.saturating_sub(self.position).max((self.transaction < needed.transaction).into())
    }
}

/// From `place` on, where it has `reached` so far, a log counts only if those of some cores reach far enough. There is one for
/// each mark, because one for each core would take far more memory than the file.
#[derive(Debug)]
pub(crate) struct Need {
    pub place: Place,
    pub reached: Reach,
    cores: Box<[u16]>,
    /// Of the first of these cores. The others need only the `transaction`.
    positions: Box<[u64]>,
    transaction: u64,
}

impl Need {
    /// Each core, and how far its log must reach.
    pub fn each(&self) -> impl Iterator<Item = (u16, Reach)> + '_ {
        let positions = self.positions.iter().copied().chain(iter::repeat(0));
        self.cores
            .iter()
            .copied()
            .zip(positions.map(|position| Reach { position, transaction: self.transaction }))
    }
}

/// What a log has of one run.
#[derive(Debug, Default)]
pub(crate) struct Run {
    /// `None` for what was written without marks: by a single core, by an earlier version, or by Redis.
    pub anchor: Option<Anchor>,
    /// Its end, or where the gap is.
    pub end: Reach,
    /// The anchor of a file that does not go on where the one before it ends.
    pub gap: Option<Place>,
    pub needs: VecDeque<Need>,
    /// For each [`Relation`], the greatest position of each core.
    greatest: [BTreeMap<u16, Reach>; 4],
    /// How many of the needs are known to be on disk.
    safe_needs: usize,
    /// Where the [`Mark::Steps`] since the last anchor have led.
    steps: BTreeMap<u16, u64>,
}

impl Run {
    pub fn greatest(&self, relation: Relation) -> impl Iterator<Item = (u16, Reach)> + '_ {
        self.greatest[relation as usize].iter().map(|(core, reach)| (*core, *reach))
    }
}

/// The marks of a log. The default is the history of a log that does not exist.
#[derive(Debug)]
pub struct History {
    /// The last run that has more than its anchor, and those after it.
    pub(crate) runs: Vec<Run>,
    /// Needs are kept even where no crash can break them.
    keeps_all: bool,
}

impl Default for History {
    fn default() -> History {
        History::new(false)
    }
}

impl History {
    /// An empty history. Unless it `keeps_all`, it can be cut only where a crash can make that necessary.
    pub fn new(keeps_all: bool) -> History {
        History { runs: vec![Run::default()], keeps_all }
    }

    /// The last run, to which something is added.
    fn used_run(&mut self) -> &mut Run {
        self.runs.drain(..self.runs.len() - 1);
        &mut self.runs[0]
    }

    /// Adds complete commands or transactions of `len` bytes.
    pub fn add_commands(&mut self, len: u64) {
        let run = self.used_run();
        run.end.position = run.end.position.saturating_add(if run.gap.is_none() { len } else { 0 });
    }

    /// Adds the annotation at `place`.
    pub fn add_mark(&mut self, place: Place, mark: Mark) {
        match mark {
            Mark::Other => {}
            Mark::Steps(mut list) => {
                for (core, step) in &mut list {
                    let position = self.used_run().steps.entry(*core).or_default();
                    *position = position.saturating_add(*step);
                    *step = *position;
                }
                self.add_positions(place, Relation::After, list);
            }
            Mark::Share { number, len, cores } => self.add_share(place, number, len, cores),
            Mark::Run(anchor) => self.add_anchor(place, anchor),
            Mark::Positions(relation, positions) => self.add_positions(place, relation, positions),
        }
    }

    fn add_share(&mut self, place: Place, transaction: u64, len: u64, cores: Vec<u16>) {
        let run = self.used_run();
        let (Some(anchor), None, reached) = (&run.anchor, run.gap, run.end) else { return };
        run.end = Reach { position: reached.position.saturating_add(1), transaction };
        // A torn share cuts its own log, which then lacks the transaction.
        let positions = [run.end.position.saturating_add(len)].into();
        let cores = iter::once(anchor.core).chain(cores).collect();
        run.needs.push_back(Need { place, reached, cores, positions, transaction });
    }

    fn add_anchor(&mut self, place: Place, anchor: Anchor) {
        let end = Reach { position: anchor.position, transaction: anchor.transaction };
        match self.runs.last_mut().filter(|run| run.anchor.as_ref().is_some_and(|own| own.run == anchor.run))
        {
            Some(run) => {
                run.gap = run.gap.or((run.end.lack(end) > 0).then_some(place));
                run.steps.clear();
            }
            None => self.runs.push(Run { end, anchor: Some(anchor), ..Run::default() }),
        }
    }

    fn add_positions(&mut self, place: Place, relation: Relation, positions: Vec<(u16, u64)>) {
        let keeps_all = self.keeps_all;
        let run = self.used_run();
        let own = run.anchor.as_ref().map(|anchor| anchor.core);
        for (core, needed) in &positions {
            run.greatest[relation as usize].entry(*core).or_default().raise(Reach::at(*needed));
        }
        match relation {
            Relation::After | Relation::With if run.gap.is_none() => {
                let cores = positions.iter().map(|(core, _)| *core).collect();
                let positions = positions.iter().map(|(_, needed)| *needed).collect();
                run.needs.push_back(Need { place, reached: run.end, cores, positions, transaction: 0 });
            }
            // What a safe position depends on is on disk too.
            Relation::Safe => {
                let Some((_, safe)) = positions.iter().find(|(core, _)| Some(*core) == own) else { return };
                while let Some(need) =
                    run.needs.get(run.safe_needs).filter(|need| need.reached.position < *safe)
                {
                    for (core, needed) in need.each() {
                        run.greatest[relation as usize].entry(core).or_default().raise(needed);
                    }
                    run.safe_needs += 1;
                }
                if !keeps_all {
                    run.needs.drain(..std::mem::take(&mut run.safe_needs));
                }
            }
            _ => {}
        }
    }
}
