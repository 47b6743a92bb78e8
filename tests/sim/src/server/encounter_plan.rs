//! The plans in which one operation meets the same few kinds of steps again and again, on only two slots.
//!
//! Most faults of the server need two things to happen to one key within a millisecond. An ordinary plan tries many
//! pairs once. These try few pairs at many distances, and have no other faults that would excuse a loss.

use std::ops::Range;
use std::time::Duration;

use super::dice::Dice;
use super::plan::Action::{self, *};
use super::plan::{Plan, Step};
use super::setup::Setup;
use super::setup::Shape::{self, Followed, Masters, Pair, Replicated, Single};

/// The seeds that have such a plan.
pub const SEEDS: Range<u64> = 700_000_000..800_000_000;

/// Operations, the steps that they can meet, and the shapes and setups in which that matters.
type Encounter = (&'static [Action], &'static [Action], &'static [Shape], fn(&Setup) -> bool);

const MOVES: &[Action] = &[MoveSlots, MigrateKeys];
const ENDS: &[Action] = &[Kill, PowerCut, Shutdown];

const ENCOUNTERS: &[Encounter] = &[
    (MOVES, &[Census, Consumer, Scripts, SlowScript, Flush, Stall], &[Single], |_| true),
    (MOVES, &[BackgroundSave], &[Single], has_only_snapshots),
    (MOVES, &[Scripts], &[Single], |setup| setup.appendonly && setup.scripts_block()),
    (&[MoveUnderScript, ChangeDir], &[Client], &[Single], |setup| setup.appendonly && setup.cores > 2),
    (&[Workers], &[Workers, ReadReplica], &[Pair], |setup| setup.is_synchronous && !setup.allows_cross_slot),
    (&[MigrateKeys], &[Consumer], &[Single], |_| true),
    (&[MoveSlots, MigrateKeys, Rivals, Pause], &[StreamWorkers, Stall], &[Single], |setup| setup.cores > 1),
    (&[MigrateKeys], &[Client, PowerCut], &[Masters, Masters, Pair], |setup| setup.appendonly),
    (&[MigrateKeys], &[SlowScript], &[Pair, Replicated], suspends_scripts_on_slow_links),
    (&[MoveSlots], &[SlowScript], &[Masters, Pair], suspends_scripts_on_slow_links),
    (&[MoveSlots], &[Census, Client, Stall], &[Single], |setup| !setup.appendonly),
    (&[MoveSlots], &[Flush], &[Masters], |_| true),
    (&[MoveSlots], &[Client, Scripts], &[Masters], |setup| has_only_snapshots(setup) && setup.cores == 1),
    (&[MoveSlots], &[FullDisk, FailingDisk], &[Masters], |setup| setup.appendonly && setup.cores == 1),
    (&[Resync], &[SlowScript], &[Pair], suspends_scripts_on_slow_links),
    (&[Resync], &[PowerCut], &[Pair], |setup| setup.appendonly),
    (&[Resync], &[Kill, PowerCut], &[Replicated], has_only_snapshots),
    (&[Failover], &[SlowScript], &[Pair], |setup| !setup.scripts_block()),
    (&[Failover], &[SlowScript, Workers, ReadReplica], &[Pair], |_| true),
    (&[Failover], &[Client, Delay], &[Replicated], |setup| setup.replicas() > 1),
    (&[Failover], &[Stop], &[Replicated], |setup| !setup.is_synchronous && !setup.link_delay.is_zero()),
    (ENDS, &[LimitMemory, Cache], &[Single], |setup| setup.appendonly),
    (&[Kill, Shutdown], &[Cache, Cut], &[Pair], |setup| has_only_snapshots(setup) && !setup.is_synchronous),
    (ENDS, &[SlowScript, Workers, Flush, MoveSlots], &[Masters, Pair, Pair, Replicated], |_| true),
    (&[Kill, PowerCut], &[Cut, Flush, MoveSlots], &[Pair], |_| true),
    (&[Stop, Cut], &[SlowScript], &[Masters], |setup| !setup.scripts_block()),
    (&[Flush, Resync], &[ReadFollower, SlowScript], &[Followed], |_| true),
    (&[Rivals], &[Workers, Publishers, Stall, Onlookers], &[Single], |setup| !setup.has_parallel_scripts),
    (&[Rivals], &[ReadFollower, Stall, Publishers], &[Followed], |setup| !setup.has_parallel_scripts),
    (MOVES, &[Rivals, Stall], &[Followed], |setup| setup.cores > 2),
    (MOVES, &[Rivals, Onlookers, Publishers], &[Single], |setup| setup.has_tagged_scripts),
    (ENDS, &[Rivals, Stall, Rivals, Rewrite, BackgroundSave], &[Single], |setup| setup.has_tagged_scripts),
    (&[AbortShutdown, Hang], &[Stop, Workers], &[Single], |_| true),
];

/// Directives that make an operation last longer, or leave the roles as they are. A run has about half of them.
const TUNING: &[(&str, &str)] = &[
    ("key-load-delay", "500"),
    ("rdb-key-save-delay", "500"),
    ("shutdown-failover", "no"),
    ("repl-diskless-sync-delay", "1"),
];

fn has_only_snapshots(setup: &Setup) -> bool {
    !setup.appendonly && setup.has_save_points
}

fn suspends_scripts_on_slow_links(setup: &Setup) -> bool {
    !setup.scripts_block() && !setup.link_delay.is_zero()
}

/// Draws some rounds of one encounter. The data is checked after each, before the next can cover up a fault.
pub fn draw(dice: &mut Dice) -> Plan {
    let (operations, others, shapes, fits) = dice.pick(ENCOUNTERS);
    let mut setup = draw_setup(dice.pick(shapes), fits, dice);
    let (operation, first) = (dice.pick(operations), dice.below(others.len()));
    if operation == Rivals && dice.chance(50) {
        // Two coordinators run at once only if they have no core in common.
        (setup.cores, setup.is_crowded) = (dice.between(4, 6), false);
    }
    let mut others = [Client, others[first], others[(first + 1) % others.len()], dice.pick(others)];
    if (operation, others[1]) == (Failover, Stop) {
        // One stop can outlast the timeout of the failover, as with the default timeouts, and be too short to excuse a loss.
        others[2..].fill(Client);
        setup.node_timeout = Duration::from_secs(3);
        setup.tuning.insert("cluster-manual-failover-timeout".to_owned(), "500".to_owned());
    }
    // What a move has left in the files shows only in a crash.
    let crashes = MOVES.contains(&operation)
        && !setup.has_replicas()
        && dice.chance(if has_only_snapshots(&setup) || others.contains(&FullDisk) { 80 } else { 40 });
    let rounds =
        if MOVES.contains(&operation) && !crashes { dice.between(5, 10) } else { dice.between(2, 4) };
    let mut steps = vec![Step::new(Client, Duration::ZERO, Duration::from_millis(50), 0, dice)];
    for _ in 0..rounds {
        steps.push(Step::new(Settle, Duration::ZERO, Duration::ZERO, 0, dice));
        steps.extend(draw_round(&setup, operation, &others, crashes, dice));
    }
    Plan { setup, steps }
}

fn draw_round(
    setup: &Setup,
    operation: Action,
    others: &[Action],
    crashes: bool,
    dice: &mut Dice,
) -> Vec<Step> {
    let part = |dice: &mut Dice, of: Duration| of * dice.below(100) as u32 / 100;
    // About as long as the operation takes.
    let window = dice.micros(4000, 40_000) + 10 * setup.link_delay + 4 * setup.fsync_delay;
    let (at, machine) = (window + dice.micros(1000, 100_000), dice.below(setup.machines));
    let is_outage = matches!(operation, Hang | Stop | Cut);
    let length = match operation {
        Rivals => window,
        _ if is_outage => 2 * setup.node_timeout,
        _ => dice.micros(20_000, 600_000),
    };
    let times = if operation.repeats() && !crashes { dice.between(1, 2) } else { 1 };
    let mut steps = vec![Step { times, ..Step::new(operation, at, length, machine, dice) }];
    // The end of a process is followed by a start.
    for moment in [at].into_iter().chain(ENDS.contains(&operation).then_some(at + length)) {
        for &action in others {
            let (before, during) = (moment - part(dice, window / 4), moment + part(dice, window));
            let (from, length) = match action {
                PowerCut => (during + dice.micros(100_000, 1_000_000), window),
                // A process is not ready at once.
                Flush | MoveSlots if moment > at => (during + dice.micros(1000, 500_000), window),
                // The other nodes notice an outage only after the node timeout.
                SlowScript if is_outage => (during + setup.node_timeout + part(dice, length / 4), length / 8),
                SlowScript => (during, dice.micros(60_000, 300_000)),
                Stop if operation == Failover => (during, dice.micros(800_000, 1_450_000)),
                Cut => (before, dice.micros(3_000_000, 4_000_000)),
                LimitMemory | BackgroundSave | FullDisk | FailingDisk | Delay | Stop => (before, 4 * window),
                _ if action.client_length().is_some() => (before, window),
                _ => (during, window),
            };
            let machine = if dice.chance(70) { machine } else { dice.below(setup.machines) };
            let step = Step::new(action, from, length, machine, dice);
            let is_aimed = from >= at
                && operation != Rivals
                && !is_outage
                && !ENDS.contains(&operation)
                && dice.chance(50);
            let orders = if operation == MigrateKeys { dice.between(1, 4) } else { 1 };
            steps.push(if is_aimed { Step { at, orders, ..step } } else { step });
        }
    }
    if crashes {
        let at = at + window * dice.scale(100, 2000) as u32 / 100;
        steps.push(Step::new(dice.pick(&[Kill, PowerCut]), at, window, machine, dice));
    }
    steps.sort_by_key(|step| step.at);
    steps
}

fn draw_setup(shape: Shape, fits: fn(&Setup) -> bool, dice: &mut Dice) -> Setup {
    // More nodes would only cost time.
    let is_small = |setup: &Setup| match shape {
        Masters => setup.machines == 2,
        Pair => setup.cores == 2,
        _ => (2..=3).contains(&setup.cores),
    };
    let mut setup = loop {
        let is_synchronous = matches!(shape, Pair | Replicated) && dice.chance(50);
        let setup = Setup::draw(dice, shape == Followed, is_synchronous);
        if setup.shape == shape && is_small(&setup) && fits(&setup) {
            break setup;
        }
    };
    setup.is_crowded = true;
    setup.fsync_delay /= 20;
    setup.link_delay /= 10;
    let tuning = TUNING.iter().filter(|_| dice.chance(50));
    setup.tuning.extend(tuning.map(|&(name, value)| (name.to_owned(), value.to_owned())));
    setup
}
