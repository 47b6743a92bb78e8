//! `slot-balance`: moves slots between the cores of a process until all have a similar load.
//!
//! Once a second, each core measures its load, reports it to its siblings, and decides whether to give slots away
//! (`plan`).
//!
//! - The load of a core is the CPU time of its thread. It is divided among the slots in proportion to their measured
//!   costs: the run time of their commands (`telemetry::slot_stats`) plus a fixed cost per request.
//! - With many forwarded requests (ingress), the thread's CPU time depends on which clients are connected to the core,
//!   not on its slots. Then only the measured costs of the slots count.
//! - Single measurements are noisy. So costs are averaged, an imbalance must last for some time (longer if it is
//!   small), and each move is followed by a pause.

use base::probe::{self, Mark};
use base::{SLOT_COUNT, Slot};
use config::SlotBalance;
use runtime::log::{notice, warning};

use crate::core::Core;
use crate::core::message::Message;
use crate::migration::balance::plan;
use crate::migration::balance::plan::{CoreLoad, Move};
use crate::migration::balance::ranges::Map;
use crate::migration::handlers::check_source;
use crate::migration::handover::move_slots;

/// How many measurements to wait after a move.
const COOLDOWN: u32 = 5;

/// How many measurements to wait after a move that failed or was only advised.
const COOLDOWN_FAILED: u32 = 60;

/// Measures the load, and moves slots if necessary. Called once a second.
pub fn balance_slots(core: &mut Core) {
    // The loads do not show a running copy yet, so its slots would be chosen again.
    let may_move = !core.shutdown.is_in_progress(&core.shared.shutdown) && !core.migration.has_exports();
    let Some(Move { to, slots, reason, .. }) = next_move(core, may_move) else { return };
    probe::mark(Mark::BalanceMovesSlots);
    core.close_gate();
    let (count, id) = (slots.len(), core.mesh.node_ids()[to]);
    match check_source(&core.cluster).and_then(|()| move_slots(core, slots.into_iter().collect(), id)) {
        Ok(()) => notice!("slot-balance: {count} slots to core {to} ({id}): {reason}"),
        Err(e) => {
            warning!(
                "slot-balance: failed to move {count} slots to core {to} ({id}): {e}. Reason for the move: {reason}"
            );
            core.migration.balance.cool_down(COOLDOWN_FAILED);
        }
    }
}

/// Takes a measurement and reports it to the siblings. Returns the move that is due now, if `may_move`.
fn next_move(core: &mut Core, may_move: bool) -> Option<Move> {
    if core.env.config().ringmaster.slot_balance == SlotBalance::Off || core.mesh.node_ids().len() < 2 {
        return None;
    }
    let (mine, map) = (slot_costs(core), slot_map(core));
    let merges = map.needs_merging(core.migration.balance.merges);
    core.migration.balance.merges = merges;
    let load = CoreLoad { load: mine.iter().map(|(_, cost)| cost).sum(), slots: mine.len(), merges };
    let is_known = core.migration.balance.core_cost.is_known();
    let load = (core.cluster.myself().is_master() && is_known).then_some(load);
    core.mesh.send_to_all(|| Message::Load(load));
    core.migration.record_load(core.env.index(), load);
    // A save would have to write the leaving slots at once, while clients wait.
    if core.migration.balance.count_cooldown() || core.saves.running().is_some() || !may_move {
        return None;
    }
    let loads = known_loads(core);
    let is_near = |core_index: usize| {
        core.env.process().cores()[core_index].numa_node() == core.env.location().numa_node()
    };
    let plan = load.and_then(|_| plan::plan(usize::from(core.env.index()), &loads, &mine, &map, is_near));
    core.migration.balance.confirm(plan).filter(|plan| admit_move(core, plan))
}

/// The loads of all cores, without those that are not in the cluster yet.
fn known_loads(core: &Core) -> Vec<Option<CoreLoad>> {
    let is_known = |core_index: usize| {
        core.mesh.node_ids().get(core_index).is_some_and(|id| core.cluster.find_node(*id).is_some())
    };
    let loads = core.migration.balance.loads().iter().enumerate();
    loads.map(|(core, load)| load.filter(|_| is_known(core))).collect()
}

fn slot_map(core: &Core) -> Map {
    let mut owners = vec![None; SLOT_COUNT];
    for (id, index) in core.mesh.node_ids().iter().zip(0..) {
        let ranges = core.cluster.find_node(*id).map(|node| node.slots.ranges());
        for (first, last) in ranges.unwrap_or_default() {
            owners[first.index()..=last.index()].fill(Some(index));
        }
    }
    Map(owners)
}

/// The slots of this core, each with its cost in microseconds of CPU time per second.
fn slot_costs(core: &mut Core) -> Vec<(Slot, u64)> {
    let (cluster, balance) = (&core.cluster, &mut core.migration.balance);
    let (mut costs, mut same) = (Vec::new(), true);
    for slot in Slot::all() {
        let is_mine = cluster.owner(slot) == cluster::Owner::Me;
        let average = balance.measure_slot(slot, core.telemetry.slot_cost(slot), is_mine);
        if is_mine {
            costs.push((slot, average.cost));
            same &= average.samples > 1;
        }
    }
    balance.core_cost.measure(
        (core.telemetry.cpu_us(), core.telemetry.cross_core_commands()),
        costs.len(),
        same,
    );
    let sum: f32 = costs.iter().map(|(_, cost)| cost).sum();
    let scale = if sum > 0.0 { balance.core_cost.slots_cost(sum) / sum } else { 0.0 };
    costs.into_iter().map(|(slot, cost)| (slot, (cost * scale) as u64)).collect()
}

/// Whether the configuration lets `plan` be carried out now. Either way a pause follows.
fn admit_move(core: &mut Core, plan: &Move) -> bool {
    let (config, balance) = (&core.env.config().ringmaster, &mut core.migration.balance);
    if config.slot_balance == SlotBalance::Advise {
        let Move { to, slots, reason, .. } = plan;
        let (count, id) = (slots.len(), core.mesh.node_ids()[*to]);
        notice!("slot-balance advises: {count} slots to core {to} ({id}): {reason}");
        balance.cool_down(COOLDOWN_FAILED);
        return false;
    }
    balance.cool_down(probe::limit(COOLDOWN, 1));
    balance.count_move(core.env.steady_ms(), config.slot_balance_moves_per_minute)
}
