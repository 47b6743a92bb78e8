//! Which keys a core answers for, and how a search keeps them in place.
//!
//! A part searches the slots of its core, and fails if they change meanwhile. So if the reported slots add up, each key counts
//! once. That is not enough while MIGRATE splits a slot: a key could leave the owner before it is searched there, and arrive
//! after the target was searched. Then all parts first *pin* their keys, and confirm in the end that none has moved.

use std::collections::BTreeSet;

use ::search::{Fault, Report, Split};
use base::{NodeId, Slot, key_slot};
use cluster::SlotSet;
use commands::table::{CommandRef, Run, ServerCommand};

use crate::core::Core;
use crate::search::inquiry::Inquiry;
use crate::search::{Searches, passing};

/// How long a move waits before no further search may pin, and how long moves may then run undisturbed, in ms.
const TURN_MS: u64 = 10;

/// How long a move waits at most, in ms. The searches then begin again.
const WAIT_MAX_MS: u64 = 1000;

pub(super) fn moving() -> Fault {
    passing("TRYAGAIN keys were moving between nodes during the search")
}

/// Lets searches and moves take turns.
#[derive(Default)]
pub(super) struct Pins {
    /// The number of parts that hold moves back.
    pub(super) count: usize,
    move_waits_since_ms: Option<u64>,
    moves_run_until_ms: u64,
}

impl Pins {
    /// Returns false if the part must wait. It must not wait for other searches, which may be waiting for it elsewhere.
    pub(super) fn pin(&mut self, now_ms: u64) -> Result<bool, Fault> {
        if self.move_waits_since_ms.is_some_and(|since| now_ms > since + TURN_MS) {
            return Err(moving());
        }
        self.count += usize::from(now_ms >= self.moves_run_until_ms);
        Ok(now_ms >= self.moves_run_until_ms)
    }

    pub(super) fn has_waiting_move(&self) -> bool {
        self.move_waits_since_ms.is_some()
    }

    /// Returns whether the waiting moves may run now.
    pub(super) fn begin_moves(&mut self, now_ms: u64) -> bool {
        let since =
            self.move_waits_since_ms.take_if(|since| self.count == 0 || now_ms >= *since + WAIT_MAX_MS);
        since.inspect(|since| self.moves_run_until_ms = now_ms + (now_ms - since).clamp(1, TURN_MS)).is_some()
    }
}

impl Searches {
    /// Whether a command must be postponed, because it would move keys that are pinned.
    #[inline]
    pub fn holds_back(&mut self, command: CommandRef, now_ms: impl Fn() -> u64) -> bool {
        use ServerCommand::{ClusterMigrateslots, ClusterSetslot, Migrate};
        let holds = self.pins.count > 0
            && matches!(command.run, Run::Server(Migrate | ClusterSetslot | ClusterMigrateslots))
            && now_ms() >= self.pins.moves_run_until_ms;
        if holds {
            self.pins.move_waits_since_ms.get_or_insert_with(now_ms);
        }
        holds
    }
}

/// The master for whose keys this core answers.
pub(super) fn master_of(core: &Core, inquiry: &Inquiry) -> Option<NodeId> {
    let (cluster, myself) = (&core.cluster, core.cluster.myself());
    match myself.is_master() {
        true => Some(myself.id),
        false if inquiry.terms.uses_replicas && cluster.stands_for_master() => {
            Some(cluster.node(myself.master?)?.id)
        }
        false => None,
    }
}

/// Whether some slots of this core may be served elsewhere already, or their keys are not visible here yet.
pub(super) fn is_changing_hands(core: &Core) -> bool {
    let migration = &core.migration;
    migration.holds_writes() && migration.busy_slots().0.any(|slot| migration.holds_reads_in(slot))
        || migration.importing_slots().any(|slot| core.cluster.shard_slots().contains(slot))
}

/// The keys that a part searches.
pub(super) struct Holding {
    master: NodeId,
    slots: SlotSet,
    /// `None` if what the part has read cannot be trusted.
    stamp: Option<Stamp>,
    /// The index may have documents of other slots.
    has_strangers: bool,
    /// The split slots of which it is the target, and the keys in them that the owners search.
    received: (SlotSet, BTreeSet<Vec<u8>>),
}

/// It changes when keys come or go other than by writes.
#[derive(PartialEq)]
struct Stamp {
    generation: u64,
    /// Each with a number that changes when MIGRATE moves its keys.
    open_slots: Vec<(Slot, u64)>,
}

impl Stamp {
    fn of(core: &Core, inquiry: &Inquiry) -> Stamp {
        let progress = |slot| match core.cluster.myself().is_master() {
            true => (slot, core.migration.migrate_calls()),
            false => (slot, core.data.keys().total_in_slot(slot) as u64),
        };
        let generation = core.data.indexes().generation(inquiry.definition.name());
        Stamp { generation, open_slots: core.cluster.open_slots().map(progress).collect() }
    }
}

impl Holding {
    /// What the core has now, and the report of that.
    pub(super) fn of(core: &Core, inquiry: &Inquiry, master: NodeId) -> (Holding, Report) {
        let (cluster, keys) = (&core.cluster, core.data.keys().of(0));
        let (slots, mut report) = (cluster.shard_slots().clone(), Report::default());
        report.slots = slots.ranges();
        for slot in cluster.open_slots().filter(|slot| slots.contains(*slot)) {
            let Some(target) = cluster.migrating_to(slot).and_then(|target| cluster.node(target)) else {
                continue;
            };
            let has_copies = cluster.is_move_interrupted(slot)
                || cluster.is_collected(slot)
                || cluster.myself().is_replica();
            let entries = keys.filter(|_| has_copies).into_iter().flat_map(|keys| keys.slot(slot).iter());
            let copies = entries.map(|entry| entry.key().to_vec()).collect();
            report.splits.push(Split { slot, target: target.id, copies });
        }
        let gaps = report.slots.iter().map(|(_, last)| last.index() + 1).chain([0]);
        let has_strangers = cluster.has_open_slots()
            || gaps.filter_map(|from| keys?.next_filled_slot(from)).any(|slot| !slots.contains(slot));
        (
            Holding {
                master,
                slots,
                stamp: Some(Stamp::of(core, inquiry)),
                has_strangers,
                received: Default::default(),
            },
            report,
        )
    }

    /// Whether the core still has the same keys, apart from writes.
    pub(super) fn is_current(&self, core: &Core, inquiry: &Inquiry) -> bool {
        master_of(core, inquiry) == Some(self.master)
            && self.slots == *core.cluster.shard_slots()
            && self.stamp == Some(Stamp::of(core, inquiry))
    }

    pub(super) fn doubt(&mut self) {
        self.stamp = None;
    }

    /// Adds what has arrived here of the split slots.
    pub(super) fn receive(&mut self, splits: Vec<Split>, includes_copies: bool) {
        for split in splits.into_iter().filter(|split| split.target == self.master) {
            self.received.0.insert(split.slot);
            self.received.1.extend(split.copies.into_iter().filter(|_| !includes_copies));
        }
    }

    /// Whether [`Holding::has`] is true of all documents of the core.
    pub(super) fn has_all(&self) -> bool {
        !self.has_strangers
    }

    pub(super) fn has(&self, key: &[u8]) -> bool {
        self.has_all() || {
            let slot = key_slot(key);
            self.slots.contains(slot) || self.received.0.contains(slot) && !self.received.1.contains(key)
        }
    }
}
