//! Decides whom to dial next: one loop for each process that is missed, whatever the number of cores at either end.
//!
//! A loop takes the ports of the missed nodes in turn, and does not wait for an attempt to end, because the core behind a
//! port may be stuck. Nodes whose process is not known share one loop for each host. It pauses ever longer: a process that
//! comes back dials by itself.

use std::collections::BTreeMap;

use base::NodeId;

use crate::publish::ProcessId;
use crate::trunk::Target;

/// How long a core's wish for a node holds, ms.
const WISH_MS: u64 = 3000;
/// The shortest pause, ms. Two of them are what `fast_failure` needs.
const SHORTEST_PAUSE_MS: u64 = 80;
/// A pause is this part of the time for which the loop has run.
const PAUSES_PER_AGE: u64 = 8;
/// How long the first attempt for a node of an unknown process waits for the previous one, which may find it too, ms.
const STAGGER_MS: u64 = 20;

/// A host, and the process there if it is known.
type Place = (String, Option<ProcessId>);

#[derive(Debug, Default)]
pub(super) struct Dialer {
    loops: BTreeMap<Place, Loop>,
    /// The process in which each node was last found.
    homes: BTreeMap<NodeId, ProcessId>,
}

#[derive(Debug, Default)]
struct Loop {
    wishes: BTreeMap<Target, Wish>,
    began: u64,
    due: u64,
}

#[derive(Debug, Default)]
struct Wish {
    until: u64,
    tried: Option<u64>,
    is_being_tried: bool,
}

impl Loop {
    fn has_untried(&self) -> bool {
        self.wishes.values().any(|wish| wish.tried.is_none())
    }
}

impl Dialer {
    pub(super) fn home(&self, id: NodeId) -> Option<ProcessId> {
        self.homes.get(&id).copied()
    }

    fn place(&self, target: &Target) -> Place {
        (target.ip.clone(), self.home(target.id))
    }

    pub(super) fn wish(&mut self, target: Target, now: u64) {
        let place = self.place(&target);
        let is_known = place.1.is_some();
        let turns = self.loops.entry(place).or_insert(Loop { began: now, due: now, ..Loop::default() });
        let wish = turns.wishes.entry(target).or_default();
        wish.until = now + WISH_MS;
        if wish.tried.is_none() && !is_known {
            turns.due = turns.due.min(now + STAGGER_MS);
        }
    }

    pub(super) fn next_deadline(&self) -> u64 {
        self.loops.values().map(|turns| turns.due).min().unwrap_or(u64::MAX)
    }

    /// The attempts to make now.
    pub(super) fn take_due(&mut self, longest_pause: u64, now: u64) -> Vec<Target> {
        let mut targets = Vec::new();
        for ((_, process), turns) in self.loops.iter_mut().filter(|(_, turns)| now >= turns.due) {
            turns.wishes.retain(|_, wish| now < wish.until);
            let idle = turns.wishes.iter_mut().filter(|(_, wish)| !wish.is_being_tried);
            if let Some((target, wish)) = idle.min_by_key(|(_, wish)| wish.tried) {
                (wish.tried, wish.is_being_tried) = (Some(now), true);
                targets.push(target.clone());
            }
            let pause = ((now - turns.began) / PAUSES_PER_AGE).min(longest_pause).max(SHORTEST_PAUSE_MS);
            turns.due = now + if process.is_none() && turns.has_untried() { STAGGER_MS } else { pause };
        }
        self.loops.retain(|_, turns| !turns.wishes.is_empty());
        targets
    }

    /// Notes that the attempt for `target` has ended, in whatever way.
    pub(super) fn end_attempt(&mut self, target: &Target, now: u64) {
        let place = self.place(target);
        let Some(turns) = self.loops.get_mut(&place) else { return };
        if let Some(wish) = turns.wishes.get_mut(target) {
            wish.is_being_tried = false;
        }
        if place.1.is_none() && turns.has_untried() {
            turns.due = now;
        }
    }

    /// The missed nodes that share the loop of `target`.
    pub(super) fn companions(&self, target: &Target) -> Vec<Target> {
        self.loops.get(&self.place(target)).iter().flat_map(|turns| turns.wishes.keys()).cloned().collect()
    }

    /// Notes that something else has the address of `target`. Its former siblings are then looked for one by one.
    pub(super) fn give_up(&mut self, target: &Target, now: u64) {
        let others = self.companions(target);
        if let Some(process) = self.home(target.id) {
            self.forget(process);
            others.into_iter().for_each(|other| self.wish(other, now));
        }
        if let Some(turns) = self.loops.get_mut(&self.place(target)) {
            turns.wishes.remove(target);
        }
    }

    pub(super) fn forget(&mut self, process: ProcessId) {
        self.homes.retain(|_, home| *home != process);
        self.loops.retain(|(_, home), _| *home != Some(process));
    }

    /// Notes that `process` has answered at `ip`.
    pub(super) fn found(&mut self, ip: &str, process: ProcessId, members: &[NodeId]) {
        self.homes.extend(members.iter().map(|id| (*id, process)));
        self.loops.retain(|(host, home), turns| {
            let is_outdated = host == ip || *home != Some(process);
            turns.wishes.retain(|target, _| !(is_outdated && members.contains(&target.id)));
            !turns.wishes.is_empty()
        });
    }

    /// Notes that the process of `members` has dialed this one. It is tried at once.
    pub(super) fn hurry(&mut self, members: &[NodeId], now: u64) {
        for turns in self.loops.values_mut() {
            let wishes = turns.wishes.iter_mut().filter(|(target, _)| members.contains(&target.id));
            if let Some((_, wish)) = wishes.min_by_key(|(_, wish)| (wish.is_being_tried, wish.tried)) {
                (wish.tried, wish.is_being_tried, turns.due) = (None, false, now);
            }
        }
    }
}
