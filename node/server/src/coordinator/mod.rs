//! A core's share in *units*: commands, transactions and scripts that run atomically on the keys of any cores.
//! `coordinator::jobs` begins and ends them, `ingress::cross_core` runs their commands.

pub mod jobs;

use std::collections::{BTreeMap, BTreeSet};

use base::Slot;
use smallvec::SmallVec;

use crate::process::session::SessionId;

/// Numbers of cores.
pub type Cores = SmallVec<[u16; 8]>;

/// The cores among `cores`, each once and in ascending order.
pub fn distinct(cores: impl IntoIterator<Item = u16>) -> Cores {
    let mut cores: Cores = cores.into_iter().collect();
    cores.sort_unstable();
    cores.dedup();
    cores
}

/// A core's state regarding units, its own and those of its siblings.
#[derive(Default)]
pub struct Unit {
    /// The commands that run now belong to a unit of this core.
    pub is_open: bool,
    /// This core has the lead. It keeps it while a script of its unit is suspended.
    pub leads: bool,
    /// The siblings that it holds.
    pub held: Cores,
    /// Slots that any command of the unit may use, with the cores that have confirmed this.
    pub owners: BTreeMap<Slot, u16>,
    /// The entry of a reply queue that waits for the files of the siblings, while the unit's script is suspended.
    pub commit: Option<(SessionId, u32)>,
    /// This core runs jobs of another one now.
    pub is_held: bool,
    /// It has a batch open for that core's unit.
    pub has_batch: bool,
    /// Cores whose units this one has held back. They are told when to try again.
    pub postponed: BTreeSet<u16>,
    /// Whether it is counted in `Process::cores_holding_writes`.
    pub holds_writes: bool,
    /// Whether it is counted in `Process::cores_refusing`.
    pub refuses: bool,
}
