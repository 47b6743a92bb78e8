//! The plans in which faults hit slot moves between masters with replicas.
//!
//! The last step of a move takes a few round trips, so the faults of an ordinary plan seldom meet it.

use std::ops::Range;
use std::time::Duration;

use super::dice::Dice;
use super::plan::{Action, Plan, Step};
use super::setup::{Setup, Shape};

/// The seeds that have such a plan.
pub const SEEDS: Range<u64> = 900_000_000..1_000_000_000;

const FAULTS: [(Action, usize); 7] = [
    (Action::Kill, 40),
    (Action::PowerCut, 15),
    (Action::Cut, 20),
    (Action::Stop, 8),
    (Action::Reset, 5),
    (Action::Failover, 7),
    (Action::Shutdown, 5),
];

/// Draws moves of one kind, one or two faults while they run, and clients.
pub fn draw(dice: &mut Dice, is_synchronous: bool) -> Plan {
    let mut setup = Setup::draw(dice, false, is_synchronous);
    while setup.shape != Shape::Replicated {
        setup = Setup::draw(dice, false, is_synchronous);
    }
    setup.link_delay = dice.micros(200, 20_000);
    // The replicas are known to be in sync by then.
    let begin = Duration::from_millis(dice.between(1000, 1500) as u64);
    let round_trip = 2 * setup.link_delay + setup.fsync_delay + Duration::from_micros(500);
    let step = |dice: &mut Dice, action, at, length| {
        let machine = dice.below(setup.machines);
        Step::new(action, at, length, machine, dice)
    };
    let action = dice.pick(&[Action::MoveSlots, Action::MigrateKeys]);
    let mut steps = vec![Step { times: dice.between(1, 4), ..step(dice, action, begin, Duration::ZERO) }];
    let mut at = begin + round_trip * dice.below(2000) as u32 / 100;
    if dice.chance(70) {
        // Some nodes hear of the move later than others.
        let (action, from) =
            (dice.pick(&[Action::Delay, Action::Cut]), at - round_trip * dice.below(500) as u32 / 100);
        let length = at - from + dice.micros(20_000, 400_000);
        steps.push(step(dice, action, from, length));
    }
    for _ in 0..dice.between(1, 2) {
        let (action, longest) = (dice.weighted(&FAULTS), 3 * setup.node_timeout.as_micros() as usize);
        let length = dice.micros(longest / 50, longest);
        steps.push(step(dice, action, at, length));
        at += round_trip * dice.scale(1, 1000) as u32 / 100;
    }
    for _ in 0..dice.between(3, 6) {
        let (from, length) = (begin - dice.micros(1000, 50_000), at - begin + dice.micros(60_000, 300_000));
        steps.push(step(dice, Action::Client, from, length));
    }
    let length = steps.iter().map(|step| step.at + step.length).max().unwrap_or_default();
    steps.push(step(dice, Action::Client, Duration::ZERO, length));
    steps.sort_by_key(|step| step.at);
    Plan { setup, steps }
}
