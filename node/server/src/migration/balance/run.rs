//! `slot-balance`: moves slots between the cores of a process until all have a similar load.
//!
//! Once a second, each core measures its load, reports it to its siblings, and decides whether to give slots away
//! (`migration::balance::plan`).
//!
//! - The load of a core is the CPU time of its thread. It is divided among the slots in proportion to their measured
//!   costs: the run time of their commands (`telemetry::slot_stats`) plus a fixed cost per request.
//! - With many forwarded requests (ingress), the thread's CPU time depends on which clients are connected to the core,
//!   not on its slots. Then only the measured costs of the slots count.
//! - Single measurements are noisy. So costs are averaged, an imbalance must last for some time (longer if it is
//!   small), and each move is followed by a pause.

use base::Slot;
use config::SlotBalance;
use runtime::log::{notice, warning};

use crate::core::Core;
use crate::mesh::message::Message;
use crate::mesh::sized_message::SizedMessage;
use crate::migration::balance::plan;
use crate::migration::balance::plan::{CoreLoad, Move};
use crate::telemetry::Telemetry;

/// How many measurements to wait after a move.
const COOLDOWN: u32 = 5;

/// How many measurements to wait after a move that failed or was only advised.
const COOLDOWN_FAILED: u32 = 60;

impl Core {
    /// Measures the load, and moves slots if necessary. Called once a second.
    #[deprecated = "migration: use migration::balance_slots(host: impl HandoverHost, ..)"]
    pub fn balance_slots(&mut self) {
        let policy = self.env.config().ringmaster.slot_balance;
        if policy == SlotBalance::Off || self.mesh.node_ids.len() < 2 {
            return;
        }
        let mine = self.slot_costs();
        let load = CoreLoad { load: mine.iter().map(|(_, cost)| cost).sum(), slots: mine.len() };
        let is_known = self.migration.balance.core_cost.is_known();
        let load = (self.cluster.myself().is_master() && is_known).then_some(load);
        for core in self.mesh.siblings() {
            self.mesh.send(core, SizedMessage::new(|| Message::Load(load)));
        }
        self.migration.balance.on_load(self.env.index(), load);
        // A save would have to write the leaving slots at once, while clients wait.
        if self.migration.balance.count_cooldown()
            || self.saves.running().is_some()
            || self.is_shutting_down()
        {
            return;
        }
        let loads = self.known_loads();
        let plan = load.and_then(|_| plan::plan(usize::from(self.env.index()), &loads, &mine));
        if let Some(plan) = self.migration.balance.confirm(plan) {
            self.apply_move(plan, policy);
        }
    }

    /// The loads of all cores, without those that are not in the cluster yet.
    fn known_loads(&self) -> Vec<Option<CoreLoad>> {
        let is_known = |core: usize| {
            self.mesh.node_ids.get(core).is_some_and(|id| self.cluster.find_node(*id).is_some())
        };
        let loads = self.migration.balance.loads().iter().enumerate();
        loads.map(|(core, load)| load.filter(|_| is_known(core))).collect()
    }

    /// The slots of this core, each with its cost in microseconds of CPU time per second.
    fn slot_costs(&mut self) -> Vec<(Slot, u64)> {
        let (cluster, balance) = (&self.cluster, &mut self.migration.balance);
        let Telemetry { slot_stats, stats, .. } = &self.telemetry;
        let (mut costs, mut same) = (Vec::new(), true);
        for slot in Slot::all() {
            let is_mine = cluster.owner(slot) == cluster::Owner::Me;
            let average = balance.measure_slot(slot, slot_stats.of(slot), is_mine);
            if is_mine {
                costs.push((slot, average.cost));
                same &= average.samples > 1;
            }
        }
        balance.core_cost.measure(
            (stats.loop_stats.cpu_us, stats.forwarded + stats.run_for_siblings),
            costs.len(),
            same,
        );
        let sum: f32 = costs.iter().map(|(_, cost)| cost).sum();
        let scale = if sum > 0.0 { balance.core_cost.slots_cost(sum) / sum } else { 0.0 };
        costs.into_iter().map(|(slot, cost)| (slot, (cost * scale) as u64)).collect()
    }

    fn apply_move(&mut self, plan: Move, policy: SlotBalance) {
        let Move { to, slots, reason, .. } = plan;
        let (count, id) = (slots.len(), self.mesh.node_ids[to]);
        self.migration.balance.cool_down(COOLDOWN);
        if policy == SlotBalance::Advise {
            notice!("slot-balance advises: {count} slots to core {to} ({id}): {reason}");
            self.migration.balance.cool_down(COOLDOWN_FAILED);
            return;
        }
        if !self
            .migration
            .balance
            .count_move(self.env.now_ms(), self.env.config().ringmaster.slot_balance_moves_per_minute)
        {
            return;
        }
        match self.move_slots(slots.into_iter().collect(), id) {
            Ok(()) => notice!("slot-balance: {count} slots to core {to} ({id}): {reason}"),
            Err(e) => {
                warning!("slot-balance: {count} slots should go to core {to} ({id}): {reason}; but: {e}");
                self.migration.balance.cool_down(COOLDOWN_FAILED);
            }
        }
    }
}
