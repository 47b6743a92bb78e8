//! How many cores are in each of the states that their siblings must know of without asking.

use std::mem;
use std::sync::atomic::AtomicIsize;
use std::sync::atomic::Ordering::Relaxed;

/// Such a state.
#[derive(Clone, Copy)]
pub enum CoreState {
    /// It holds back writes, or may do so soon.
    HoldsWrites,
    /// It could refuse the command of a script that has left its hash tag.
    StopsScripts,
    /// It has slots, and its state forbids some commands.
    Refuses,
    /// It has replicas. Its siblings may hear that on the bus only after the replica is in sync.
    HasReplicas,
    /// It may have keys outside database 0.
    HasDatabases,
}

const STATES: usize = CoreState::HasDatabases as usize + 1;

/// The states in which one core is counted.
pub type Counted = [bool; STATES];

/// The number of cores in each state.
#[derive(Default)]
pub struct CoreStates([AtomicIsize; STATES]);

impl CoreStates {
    /// Whether any core is in this state.
    #[inline]
    pub fn any(&self, state: CoreState) -> bool {
        self.0[state as usize].load(Relaxed) > 0
    }

    /// Notes whether a core is in this state.
    #[inline]
    pub fn set(&self, counted: &mut Counted, state: CoreState, is_so: bool) {
        if mem::replace(&mut counted[state as usize], is_so) != is_so {
            self.0[state as usize].fetch_add(if is_so { 1 } else { -1 }, Relaxed);
        }
    }
}
