//! The plan of a run: a setup, and steps that each make sense without the others.
//!
//! A seed uses only a few kinds of steps. Many runs thus have no fault that would excuse a loss, and the kinds that a
//! run has meet often. The steps gather around a few moments, at distances from microseconds to seconds.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::dice::Dice;
use super::setup::{Setup, Shape};
use super::{durations, encounter_plan, history_plan, move_plan};

/// All seeds from this one on have followers, so that a run can have only that shape.
const FIRST_FOLLOWED_SEED: u64 = 1_000_000_000;

/// From this one on they have `synchronous-replication` instead.
const FIRST_SYNCHRONOUS_SEED: u64 = 2_000_000_000;
/// From these on they have `cluster-layout replicated`: with synchronous replication, and without.
const FIRST_GROUP_SEEDS: (u64, u64) = (3_000_000_000, 4_000_000_000);

/// The names of the families of seeds, and the first of each. The general seeds include some plans of the others, except groups.
pub const FAMILIES: &[(&str, u64)] = &[
    ("general", 1),
    ("encounters", encounter_plan::SEEDS.start),
    ("histories", history_plan::SEEDS.start),
    ("moves", move_plan::SEEDS.start),
    ("followers", FIRST_FOLLOWED_SEED),
    ("synchronous", FIRST_SYNCHRONOUS_SEED),
    ("groups", FIRST_GROUP_SEEDS.0),
    ("asynchronous-groups", FIRST_GROUP_SEEDS.1),
];

/// What a step does. `play` names the function for each.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    Client,
    Workers,
    SlowScript,
    Scripts,
    Onlookers,
    Rivals,
    Publishers,
    ReadReplica,
    Cache,
    Census,
    Consumer,
    StreamWorkers,
    Tracker,
    ReadFollower,
    Search,

    Subscribers,
    Save,
    BackgroundSave,
    Rewrite,
    SwitchAof,
    ChangeDir,
    Resync,
    MoveSlots,
    MoveUnderScript,
    MigrateKeys,
    Balance,
    LimitMemory,
    RefuseWrites,
    Pause,
    Failover,
    ChangeShard,
    Promote,
    SwitchRoles,
    Flush,
    KillScript,
    Shutdown,
    AbortShutdown,
    ChangeCores,
    Kill,
    KillWhileForming,
    PowerCut,
    LoseDisk,
    /// The member of a group comes back without any file.
    Replace,
    /// The same after GROUP REMOVE.
    Dismiss,
    FullDisk,
    FailingDisk,
    SlowDisk,
    Cut,
    Delay,
    Reset,
    Stall,
    Hang,
    Stop,
    Survive,
    StepClock,
    /// Waits until the steps before it have ended and the cluster is at rest. The times of later steps count from then.
    Settle,
}

/// Something that a client, the operator or the environment does.
#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Step {
    pub action: Action,
    /// When it begins, counted from the moment at which the cluster is ready.
    #[serde(with = "durations")]
    pub at: Duration,
    /// It is then put off until the disk of its machine has changed a directory or synced a file this many times.
    #[serde(default)]
    pub disk_events: usize,
    /// The same for orders of the operator, so that it meets one phase of an operation.
    #[serde(default)]
    pub orders: usize,
    /// How often it is taken, one time after the other.
    pub times: usize,
    /// How long it lasts, or how long the process stays down.
    #[serde(with = "durations")]
    pub length: Duration,
    pub machine: usize,
    /// The seed of all its other choices.
    pub seed: u64,
}

impl Step {
    /// A step that is taken once, at its time.
    pub fn new(action: Action, at: Duration, length: Duration, machine: usize, dice: &mut Dice) -> Step {
        Step { action, at, disk_events: 0, orders: 0, times: 1, length, machine, seed: dice.seed() }
    }
}

/// All that is decided before a run.
pub struct Plan {
    pub setup: Setup,
    pub steps: Vec<Step>,
}

/// How often a run with this setup has each kind of step, in relation to the others.
fn weights(setup: &Setup) -> Vec<(Action, usize)> {
    let only = |fits: bool, weight: usize| if fits { weight } else { 0 };
    let (is_single, has_replicas) = (setup.shape == Shape::Single, setup.has_replicas());
    let (is_standalone, has_followers) = (setup.is_standalone(), setup.has_followers());
    let has_masters = setup.cores > 1 || setup.shape == Shape::Masters || has_followers;
    vec![
        (Action::Workers, 10),
        (Action::SlowScript, 12),
        (Action::Scripts, 10),
        (Action::Onlookers, 5),
        (Action::Rivals, only(setup.cores > 1, 14)),
        (Action::Publishers, 6),
        (Action::ReadReplica, only(has_replicas, 15)),
        (Action::Cache, 4),
        (Action::Census, only(is_standalone, 8)),
        (Action::Consumer, only(is_standalone, 4)),
        (Action::StreamWorkers, only(is_standalone, 8)),
        (Action::Tracker, only(is_standalone, 10)),
        (Action::Subscribers, 3),
        (Action::Save, 5),
        (Action::BackgroundSave, if setup.appendonly { 4 } else { 16 }),
        (Action::Rewrite, if setup.appendonly { 12 } else { 1 }),
        // A replica without an AOF never joins a master that has `appendfsync always`.
        (Action::SwitchAof, only(!setup.is_synchronous || !setup.syncs_always, 3)),
        (Action::ChangeDir, only(is_single && setup.appendonly, 4)),
        (Action::Resync, only(has_replicas || has_followers, 25)),
        (Action::MoveSlots, only(has_masters, if setup.shape == Shape::Masters { 45 } else { 25 })),
        (Action::MoveUnderScript, only(is_standalone && setup.cores > 2, 20)),
        (Action::MigrateKeys, only(has_masters, 7)),
        (Action::Balance, only(is_standalone && has_masters, 2)),
        (Action::LimitMemory, 7),
        (Action::RefuseWrites, 4),
        (Action::Pause, 7),
        (Action::Failover, only(has_replicas, 25)),
        (Action::Promote, only(has_followers, 30)),
        (Action::SwitchRoles, only(has_followers, 25)),
        (Action::Flush, 6),
        (Action::KillScript, 1),
        (Action::Shutdown, 18),
        (Action::AbortShutdown, 3),
        (Action::ChangeCores, only(is_standalone, 5)),
        (Action::Kill, if setup.shape == Shape::Replicated { 30 } else { 14 }),
        (Action::KillWhileForming, only(matches!(setup.shape, Shape::Masters | Shape::Replicated), 5)),
        (Action::PowerCut, 7),
        (Action::LoseDisk, only(setup.is_synchronous, 20)),
        (Action::FullDisk, 5),
        (Action::FailingDisk, 3),
        (Action::SlowDisk, 7),
        (Action::Cut, only(!is_single, if setup.is_synchronous { 60 } else { 10 })),
        (Action::Delay, only(!is_single, 10)),
        (Action::Reset, if is_single { 2 } else { 5 }),
        (Action::Stall, 7),
        (Action::Hang, only(is_standalone && setup.cores > 1, 5)),
        (
            Action::Stop,
            if is_single {
                1
            } else if setup.is_synchronous {
                25
            } else {
                4
            },
        ),
        (Action::StepClock, 2),
    ]
}

impl Action {
    /// For how many microseconds a client of this kind works, at least and at most. It is `None` for other steps.
    pub fn client_length(self) -> Option<(usize, usize)> {
        match self {
            Action::Client | Action::Workers | Action::Cache | Action::ReadFollower => Some((2000, 300_000)),
            Action::ReadReplica => Some((20_000, 2_000_000)),
            Action::Scripts
            | Action::Onlookers
            | Action::Rivals
            | Action::Publishers
            | Action::StreamWorkers => Some((2000, 100_000)),
            Action::SlowScript => Some((12_000, 500_000)),
            Action::Census | Action::Consumer | Action::Tracker | Action::Subscribers => Some((2000, 60_000)),
            _ => None,
        }
    }

    /// Whether it is so short that it may be taken several times in a row, which makes it more likely to meet another.
    pub fn repeats(self) -> bool {
        matches!(
            self,
            Action::MoveSlots
                | Action::MoveUnderScript
                | Action::BackgroundSave
                | Action::Rewrite
                | Action::Flush
                | Action::SlowScript
        )
    }

    /// How many such steps a run has at most. Restarts take much CPU time, and many of them excuse too much.
    fn most(self) -> usize {
        match self {
            Action::Balance
            | Action::KillWhileForming
            | Action::Subscribers
            | Action::Hang
            | Action::ChangeDir => 1,
            Action::Kill | Action::PowerCut | Action::LoseDisk | Action::ChangeCores => 2,
            Action::Flush | Action::Resync => 2,
            Action::MoveSlots | Action::BackgroundSave => 4,
            _ => 3,
        }
    }
}

impl Plan {
    /// The plan of a seed.
    pub fn draw(seed: u64) -> Plan {
        let dice = &mut Dice::new(seed);
        let mut plan = Plan::of_family(seed, dice);
        let is_event = |step: &Step| step.action.client_length().is_none() && step.action != Action::Settle;
        let events = Vec::from_iter((0..plan.steps.len()).filter(|at| is_event(&plan.steps[*at])));
        // It is drawn last, so that it does not change the other steps of a seed.
        if !plan.setup.is_group() && !events.is_empty() && dice.chance(25) {
            let (place, scale) = (dice.pick(&events), if plan.setup.is_standalone() { 1 } else { 10 });
            let (early, length) = (dice.micros(1000, 50_000) * scale, dice.micros(20_000, 300_000) * scale);
            let (at, machine) = (plan.steps[place].at.saturating_sub(early), plan.steps[place].machine);
            plan.steps.insert(place, Step::new(Action::Search, at, early + length, machine, dice));
        }
        plan
    }

    fn of_family(seed: u64, dice: &mut Dice) -> Plan {
        if seed >= FIRST_GROUP_SEEDS.0 {
            return super::group::plan::draw(dice, seed < FIRST_GROUP_SEEDS.1);
        }
        let is_general = seed < encounter_plan::SEEDS.start;
        if encounter_plan::SEEDS.contains(&seed) || is_general && seed % 5 >= 2 {
            return encounter_plan::draw(dice);
        }
        if history_plan::SEEDS.contains(&seed) || is_general && dice.chance(6) {
            return history_plan::draw(dice);
        }
        let is_synchronous = seed >= FIRST_SYNCHRONOUS_SEED || is_general && dice.chance(8);
        if move_plan::SEEDS.contains(&seed)
            || is_synchronous && dice.chance(25)
            || is_general && dice.chance(5)
        {
            return move_plan::draw(dice, is_synchronous);
        }
        let is_followed = !is_synchronous && (!is_general || dice.chance(17));
        let setup = Setup::draw(dice, is_followed, is_synchronous);
        let mut actions = draw_actions(&setup, dice);
        // The clients are placed last, so that they are at work when something else happens.
        actions.sort_by_key(|action| action.client_length().is_some());
        // Elections and synchronizations take seconds.
        let latest_ms = if setup.has_replicas() { 4500 } else { 1500 };
        let some_time = |dice: &mut Dice| Duration::from_millis(dice.between(100, latest_ms) as u64);
        let moments: Vec<Duration> = (0..dice.between(1, 3)).map(|_| some_time(dice)).collect();
        let favorite = dice.below(setup.machines);
        let mut steps: Vec<Step> = Vec::new();
        for action in actions {
            let longest = if dice.chance(30) { 2 * setup.node_timeout.as_micros() as usize } else { 300_000 };
            let (least, most) = match action.client_length() {
                // Clients must still be at work when a replica is removed or elected.
                Some(_) if setup.is_synchronous && action == Action::Client && dice.chance(50) => {
                    (500_000, 6_000_000)
                }
                Some(range) => range,
                None if setup.is_synchronous && matches!(action, Action::Cut | Action::Stop) => {
                    (200_000, 2 * setup.node_timeout.as_micros() as usize)
                }
                None if action == Action::Hang => {
                    let timeout = setup.node_timeout.as_micros() as usize;
                    (timeout, 3 * timeout)
                }
                None => (longest / 100, longest),
            };
            let (length, is_client) = (dice.micros(least, most), action.client_length().is_some());
            let others: Vec<&Step> = steps
                .iter()
                .filter(|step| !matches!(step.action, Action::Client | Action::ReadFollower))
                .collect();
            let other = (!others.is_empty()).then(|| *dice.pick(&others));
            let part = |dice: &mut Dice, of: Duration, percent| of * dice.below(percent) as u32 / 100;
            let at = match (other, dice.below(10)) {
                (Some(other), 0..=8) if is_client => other.at.saturating_sub(part(dice, length, 70)),
                (Some(other), 0) => other.at.saturating_sub(part(dice, length, 70)),
                (Some(other), 1..=4) => {
                    other.at + dice.micros(10, 20_000) + part(dice, setup.fsync_delay, 300)
                }
                (Some(other), 5) => other.at + part(dice, other.length, 120),
                (_, 6..=8) if setup.has_replicas() => some_time(dice),
                _ => dice.pick(&moments) + dice.micros(20, 100_000),
            };
            let disk_events = if !is_client && dice.chance(25) { dice.scale(1, 12) } else { 0 };
            let machine = if dice.chance(60) { favorite } else { dice.below(setup.machines) };
            let times = if action.repeats() && dice.chance(50) { dice.between(2, 6) } else { 1 };
            steps.push(Step { disk_events, times, ..Step::new(action, at, length, machine, dice) });
        }
        // One client is there all the time.
        let length = steps.iter().map(|step| step.at + step.length).max().unwrap_or_default();
        steps.push(Step::new(Action::Client, Duration::ZERO, length, favorite, dice));
        steps.sort_by_key(|step| step.at);
        Plan { setup, steps }
    }
}

/// Draws a few kinds of steps, and returns some steps of each in a random order, followed by ordinary clients.
fn draw_actions(setup: &Setup, dice: &mut Dice) -> Vec<Action> {
    let (mut weights, mut actions) = (weights(setup), Vec::new());
    for _ in 0..dice.between(2, 7) {
        let action = dice.weighted(&weights);
        weights.retain(|(other, _)| *other != action);
        for _ in 0..dice.between(1, action.most()) {
            actions.insert(dice.between(0, actions.len()), action);
        }
    }
    // What the other steps have left in the files shows only in a crash. Being last, it is placed near one of them.
    let crashes = [Action::Kill, Action::Kill, Action::PowerCut];
    if !actions.iter().any(|action| crashes.contains(action)) && dice.chance(35) {
        actions.push(dice.pick(&crashes));
    }
    actions.extend(vec![Action::Client; dice.between(4, 10)]);
    if actions.contains(&Action::MoveSlots) && dice.chance(40) {
        actions.push(Action::Scripts);
    }
    if setup.has_followers() {
        actions.extend(vec![Action::ReadFollower; dice.between(3, 6)]);
    }
    actions
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Step { action, at, disk_events, orders, times, length, machine, .. } = self;
        write!(f, "at {:.6} s", at.as_secs_f64())?;
        if *orders > 0 {
            write!(f, " and {orders} orders")?;
        }
        if *disk_events > 0 {
            write!(f, " and {disk_events} disk events")?;
        }
        write!(f, ": {action:?}, machine {machine}, length {length:?}")?;
        if *times > 1 { write!(f, ", {times} times") } else { Ok(()) }
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.setup.fmt(f)
    }
}
