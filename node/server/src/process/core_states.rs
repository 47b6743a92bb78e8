//! Which cores are in each of the states that their siblings must know of without asking.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicIsize};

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
    /// It has monitors.
    HasMonitors,
    /// Some of them are clients of the ingress, and so get the commands of all cores.
    HasIngressMonitors,
}

const STATES: usize = CoreState::HasIngressMonitors as usize + 1;

/// The states of all cores. They rarely change, and each core changes only its own.
pub struct CoreStates {
    by_core: Box<[[AtomicBool; STATES]]>,
    /// The number of cores in each state.
    counts: [AtomicIsize; STATES],
}

impl CoreStates {
    pub fn new(cores: usize) -> CoreStates {
        CoreStates { by_core: (0..cores).map(|_| Default::default()).collect(), counts: Default::default() }
    }

    /// Whether any core is in this state.
    #[inline]
    pub fn any(&self, state: CoreState) -> bool {
        self.counts[state as usize].load(Relaxed) > 0
    }

    /// Whether `core` is in this state.
    #[inline]
    pub fn is(&self, core: u16, state: CoreState) -> bool {
        self.by_core[usize::from(core)][state as usize].load(Relaxed)
    }

    /// Notes whether `core` is in this state.
    #[inline]
    pub fn set(&self, core: u16, state: CoreState, is_so: bool) {
        if self.is(core, state) != is_so {
            self.by_core[usize::from(core)][state as usize].store(is_so, Relaxed);
            self.counts[state as usize].fetch_add(if is_so { 1 } else { -1 }, Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::CoreState::{HoldsWrites, Refuses};
    use super::*;

    #[test]
    fn a_core_is_counted_once_however_often_it_sets_a_state() {
        let states = CoreStates::new(2);
        (0..2).for_each(|_| states.set(1, HoldsWrites, true));
        assert!(states.any(HoldsWrites) && !states.any(Refuses));
        assert_eq!([0, 1].map(|core| states.is(core, HoldsWrites)), [false, true]);
        states.set(1, HoldsWrites, false);
        assert!(!states.any(HoldsWrites));
    }
}
