//! The plan of a run with a group: a few faults that follow or overlap each other, and clients around each.

use std::time::Duration;

use crate::server::dice::Dice;
use crate::server::plan::{Action, Plan, Step};
use crate::server::setup::Setup;

const FAULTS: &[(Action, usize)] = &[
    (Action::Kill, 20),
    (Action::PowerCut, 10),
    (Action::LoseDisk, 5),
    (Action::Shutdown, 12),
    (Action::Failover, 12),
    (Action::Cut, 25),
    (Action::Stop, 12),
    (Action::Stall, 8),
    (Action::Delay, 5),
    (Action::Reset, 5),
    (Action::SlowDisk, 5),
    (Action::SlowScript, 8),
    (Action::MoveSlots, 4),
    (Action::Resync, 10),
    (Action::Rewrite, 3),
    (Action::StepClock, 2),
];

/// The machines of the steps count from the one that is the master at their time.
pub fn draw(dice: &mut Dice, is_synchronous: bool) -> Plan {
    let setup = Setup::draw_group(dice, is_synchronous);
    let (mut steps, mut at, timeout) =
        (Vec::new(), Duration::from_millis(50), setup.node_timeout.as_micros() as usize);
    let mut faults = Vec::from_iter((0..dice.between(1, 5)).map(|_| dice.weighted(FAULTS)));
    if setup.is_synchronous && dice.chance(12) {
        faults.insert(dice.below(faults.len()), Action::Replace);
    } else if setup.is_synchronous && dice.chance(15) {
        faults.insert(dice.below(faults.len()), Action::Dismiss);
    }
    for action in faults {
        let length =
            if dice.chance(50) { dice.micros(timeout, 3 * timeout) } else { dice.micros(10_000, timeout) };
        let machine = if dice.chance(60) { 0 } else { dice.below(setup.machines) };
        let hits_all =
            matches!(action, Action::Kill | Action::PowerCut | Action::Shutdown) && dice.chance(12);
        for machine in (0..setup.machines).filter(|other| hits_all || *other == machine) {
            let disk_events = if dice.chance(20) { dice.scale(1, 12) } else { 0 };
            steps.push(Step { disk_events, ..Step::new(action, at, length, machine, dice) });
        }
        for moment in [at, at, at + length] {
            let length = dice.micros(2000, 60_000);
            steps.push(Step::new(
                Action::Client,
                moment - length / 2,
                length,
                dice.pick(&[0, 0, 1, 2]),
                dice,
            ));
        }
        let gaps = [
            dice.micros(100, 300_000),
            dice.micros(150_000, 2 * timeout),
            length + dice.micros(1000, timeout),
        ];
        at += dice.pick(&gaps);
    }
    let length = steps.iter().map(|step| step.at + step.length).max().unwrap_or_default();
    steps.extend(
        (0..setup.machines).map(|machine| Step::new(Action::Client, Duration::ZERO, length, machine, dice)),
    );
    steps.push(Step::new(Action::Onlookers, Duration::ZERO, length, 0, dice));
    steps.sort_by_key(|step| step.at);
    Plan { setup, steps }
}
