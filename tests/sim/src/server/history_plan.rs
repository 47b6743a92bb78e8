//! The plans in which a cluster lives through one operation after the other, and comes to rest after each.
//!
//! What a failover leaves behind may show only when its nodes have other roles, and the next fault comes. An ordinary plan
//! is too short for that, and its overlapping faults excuse too much.

use std::ops::Range;
use std::time::Duration;

use super::dice::Dice;
use super::plan::{Action, Plan, Step};
use super::setup::{Setup, Shape};

/// The seeds that have such a plan.
pub const SEEDS: Range<u64> = 800_000_000..900_000_000;

/// The operations come from these lists in turn: the roles change, then the layout, and then something fails.
const STAGES: [&[(Action, usize)]; 3] = [
    &[(Action::Failover, 5), (Action::Shutdown, 3), (Action::Kill, 3)],
    &[(Action::ChangeShard, 7), (Action::MoveSlots, 2), (Action::MigrateKeys, 1)],
    &[(Action::Survive, 7), (Action::PowerCut, 1), (Action::Cut, 1), (Action::Stall, 1)],
];

/// Draws three to six operations, each with clients.
pub fn draw(dice: &mut Dice) -> Plan {
    let is_synchronous = dice.chance(65);
    let mut setup = Setup::draw(dice, false, is_synchronous);
    while setup.shape != Shape::Replicated || setup.replicas() > 1 {
        setup = Setup::draw(dice, false, is_synchronous);
    }
    // Such replicas may be out of sync when a machine fails, and the cluster then has to wait for it.
    setup.drops_replicas = false;
    let mut steps = Vec::new();
    for stage in STAGES.iter().cycle().take(dice.pick(&[3, 3, 4, 6])) {
        let (at, length) =
            (dice.micros(20_000, 800_000), dice.micros(100_000, 2 * setup.node_timeout.as_micros() as usize));
        let (start, short) = (at - dice.micros(1000, 20_000), dice.micros(20_000, 300_000));
        let operation = dice.weighted(stage);
        let reader = dice.pick(&[Action::Workers, Action::ReadReplica]);
        let parts = [
            (Action::Client, Duration::ZERO, at + length),
            (Action::Client, start, short),
            (reader, start, short),
            (operation, at, length),
            (Action::Settle, Duration::ZERO, Duration::ZERO),
        ];
        // A master that restarts has to wait for a replica that is slow to answer.
        let is_overlapping = operation == Action::Kill && dice.chance(50);
        let pause = is_overlapping.then_some((Action::Stop, start, length + Duration::from_secs(3)));
        for (action, at, length) in pause.into_iter().chain(parts) {
            let machine = dice.below(setup.machines);
            steps.push(Step::new(action, at, length, machine, dice));
        }
    }
    // Every run ends at rest.
    steps.pop();
    Plan { setup, steps }
}
