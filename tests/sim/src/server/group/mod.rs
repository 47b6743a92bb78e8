//! A run with `cluster-layout replicated`. It shares the machines and the faults with the others. Its clients and checks are
//! its own, because a group promises more: see `ledger`.

mod ledger;
mod losses;
pub mod plan;
mod takeover;

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::time::Duration;

use self::ledger::{KEYS, Transaction};
use super::availability::{takes_write, time_to_fail_over};
use super::checks::{HEALS, PATIENCE, REPLICAS_EQUAL, SURVIVES, Unmet, WRITES_STAY, require};
use super::connection::{Connection, Node, Value};
use super::dice::Dice;
use super::history::Ending;
use super::machine::Restart;
use super::operator::POLL;
use super::plan::{Action, Step};
use super::rest::{answer, eventually};
use super::world::World;
use super::{faults, play};

/// How many pipelines a client sends in its time, at most.
const ROUNDS: u32 = 16;

/// What the tasks of such a run share.
#[derive(Default)]
pub struct Group {
    transactions: RefCell<Vec<Transaction>>,
    /// The machines that have lost their memory and not caught up since, and those whose files lack writes too.
    restarted: RefCell<BTreeSet<usize>>,
    damaged: RefCell<BTreeSet<usize>>,
    /// The tick at which the last in-sync copy was lost.
    loss: Cell<Option<u64>>,
    /// Which of the ends in the history are those of a master.
    ends_of_masters: RefCell<Vec<usize>>,
    /// The machine that is about to be replaced by an empty one.
    replaces: Cell<Option<usize>>,
}

fn state_file(world: &World, machine: usize) -> String {
    String::from_utf8(world.machines[machine].host.read_file("/data/group.conf").unwrap_or_default())
        .unwrap_or_default()
}

fn owns_slots(world: &World, machine: usize) -> bool {
    state_file(world, machine).lines().any(|line| line.contains("myself") && line.contains("0-16383"))
}

fn own_id(file: &str) -> Option<&str> {
    file.lines().find(|line| line.contains("myself"))?.split(' ').next()
}

/// The machines in the newest in-sync set that any file has, beginning with the master.
fn in_sync(world: &World) -> Vec<usize> {
    let files = Vec::from_iter((0..world.setup.machines).map(|machine| state_file(world, machine)));
    let sets = files.iter().filter_map(|file| file.split_once("inSyncSets ")?.1.split('/').next());
    let sets = sets.map(|set| Vec::from_iter(set.split([':', '+'])));
    let newest = sets.max_by_key(|words| [1, 2].map(|at| words[at].parse::<u64>().ok())).unwrap_or_default();
    newest.iter().filter_map(|id| files.iter().position(|file| own_id(file) == Some(id))).collect()
}

/// Called when a process has ended, and its machine has lost what it is to lose.
pub fn note_end(world: &'static World, machine: usize, how: Ending) {
    if world.setup.is_witness(machine) && how != Ending::LostDisk {
        return;
    }
    if owns_slots(world, machine) {
        world.group.ends_of_masters.borrow_mut().push(world.history.borrow().ends.len() - 1);
    }
    let (Group { restarted, damaged, loss, .. }, setup) = (&world.group, &world.setup);
    if how == Ending::LostDisk && world.group.replaces.get() == Some(machine) {
        world.group.replaces.set(None);
        world.machines[machine].host.lose_files(|path| !path.ends_with("group.conf.lock"));
    } else if setup.appendonly && setup.syncs_always && how != Ending::LostDisk {
        // It has lost nothing, but cannot know that of the files which a full synchronization was replacing.
        if world.machines[machine].host.files().iter().any(|(path, _)| path.ends_with(".outdated")) {
            restarted.borrow_mut().insert(machine);
            kernel::spawn(watch_recovery(world, machine));
        }
        return;
    }
    restarted.borrow_mut().insert(machine);
    // The snapshot of a replica does not count.
    let has_saved = how == Ending::Shutdown && setup.has_save_points && owns_slots(world, machine);
    if !setup.appendonly && !has_saved || matches!(how, Ending::PowerCut | Ending::LostDisk) {
        damaged.borrow_mut().insert(machine);
    }
    if in_sync(world).iter().all(|member| damaged.borrow().contains(member)) {
        kernel::note("every in-sync copy is lost");
        loss.set(Some(world.stamp().tick));
    }
    kernel::spawn(watch_recovery(world, machine));
}

async fn watch_recovery(world: &'static World, machine: usize) {
    while world.group.restarted.borrow().contains(&machine)
        && world.setup.is_synchronous
        && !world.setup.is_witness(machine)
    {
        kernel::sleep(Duration::from_millis(200)).await;
        let info = world.ask(Node::core(machine, 0), "INFO group").await;
        if info.is_some_and(|info| info.field("group_synchronous_replication") == "ok")
            && world.machines[machine].running().is_some()
        {
            world.group.restarted.borrow_mut().remove(&machine);
            world.group.damaged.borrow_mut().remove(&machine);
        }
    }
}

/// Takes a step, whose machine counts from the master.
pub async fn act(world: &'static World, step: Step, dice: &mut Dice) {
    let machine = (in_sync(world).first().unwrap_or(&0) + step.machine) % world.setup.machines;
    let (step, first) = (Step { machine, ..step }, Node::core(machine, 0));
    match step.action {
        Action::Client | Action::Onlookers | Action::SlowScript => client(world, step, dice).await,
        Action::Failover => {
            let machine = dice.below(world.setup.machines);
            world.order(Node::core(machine, 0), "GROUP FAILOVER").await;
            // An election is too short for other steps to meet it.
            if dice.chance(50) {
                kernel::sleep(dice.micros(2000, 50_000)).await;
                let (action, length) = (
                    dice.pick(&[Action::Stop, Action::Cut, Action::Kill]),
                    step.length + 2 * world.setup.node_timeout,
                );
                play::act(world, Step { action, machine, length, ..step }, dice).await;
            }
        }
        Action::Resync => resynchronize(world, step, dice).await,
        Action::Rewrite => _ = world.order(first, "BGREWRITEAOF").await,
        Action::Shutdown => shut_down(world, step),
        Action::MoveSlots => {
            let slot = base::key_slot(format!("list{}", dice.below(KEYS)).as_bytes());
            let Some(target) = world.ask(dice.pick(&world.cores_of(machine)), "CLUSTER MYID").await else {
                return;
            };
            for core in world.cores_of(machine) {
                world
                    .order(
                        core,
                        format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {}", target.text()),
                    )
                    .await;
            }
        }
        Action::Replace => replace(world, step),
        Action::Dismiss => dismiss(world, step, dice).await,
        _ => play::act(world, step, dice).await,
    }
}

/// Has the replicas synchronize again. At times they must wait for that, and the master ends meanwhile.
async fn resynchronize(world: &'static World, step: Step, dice: &mut Dice) {
    let (ends, ingress) = (dice.chance(70), Node::ingress(step.machine));
    if ends {
        let order = format!(
            "CONFIG SET repl-diskless-sync-delay {} shutdown-timeout {}",
            dice.between(1, 4),
            dice.pick(&[0, 10])
        );
        world.order(Node::core(step.machine, 0), order).await;
    }
    world.order(ingress, "DEBUG CHANGE-REPL-ID").await;
    world.order(ingress, "CLIENT KILL TYPE replica").await;
    if ends {
        // A write ends when the replicas have left the in-sync set.
        client(world, Step { length: step.length / dice.pick(&[1, 100]), ..step }, dice).await;
        match dice.pick(&[Ending::Shutdown, Ending::Shutdown, Ending::Crash, Ending::PowerCut]) {
            Ending::Shutdown => shut_down(world, step),
            how => _ = faults::crash(world, step.machine, how, step.length),
        }
    }
}

fn shut_down(world: &World, Step { machine, length, .. }: Step) {
    world.machines[machine].expect_end(Restart::after(Ending::Shutdown, length));
    world.machines[machine].running().inspect(|process| process.signal(kernel::Signal::Term));
}

fn replace(world: &World, step: Step) {
    world.group.replaces.set(Some(step.machine));
    faults::crash(world, step.machine, Ending::LostDisk, step.length);
}

/// Removes a replica, at times during its election. It runs on for a while, and then returns empty.
async fn dismiss(world: &'static World, step: Step, dice: &mut Dice) {
    let master = *in_sync(world).first().unwrap_or(&0);
    let machine = (master + dice.between(1, world.setup.machines - 1)) % world.setup.machines;
    let order = format!("GROUP REMOVE {}", own_id(&state_file(world, machine)).expect("it is a member"));
    if dice.chance(60) {
        world.order(Node::core(machine, 0), "GROUP FAILOVER").await;
        kernel::sleep(dice.micros(1000, 100_000)).await;
    }
    world.order(Node::core(master, 0), order).await;
    kernel::sleep(step.length).await;
    while world.machines[machine].running().is_none() {
        kernel::sleep(POLL).await;
    }
    replace(world, Step { machine, ..step });
}

/// A plain client, which keeps to the address of one machine.
async fn client(world: &'static World, step: Step, dice: &mut Dice) {
    let (end, mut connection) = (kernel::now() + step.length, None);
    while kernel::now() < end {
        if connection.is_none() {
            connection = Connection::open(world, Node::ingress(step.machine), 0).await;
        }
        if let Some(open) = &mut connection
            && pipeline(world, open, step, dice).await.is_none()
        {
            connection = None;
        }
        kernel::sleep(step.length * dice.between(50, 200) as u32 / 100 / ROUNDS).await;
    }
}

async fn pipeline(
    world: &'static World,
    connection: &mut Connection,
    step: Step,
    dice: &mut Dice,
) -> Option<()> {
    let mut requests = Vec::new();
    for _ in 0..dice.pick(&[1, 1, 1, 3]) {
        let write_percent = if step.action == Action::Onlookers { 0 } else { dice.pick(&[0, 60, 100]) };
        let compute = match step.action {
            Action::SlowScript => Some(dice.micros(1000, 20_000)),
            _ => dice.chance(25).then_some(Duration::ZERO),
        };
        let (all, one) = (
            &mut *world.group.transactions.borrow_mut(),
            Transaction::draw(dice, write_percent, world.stamp()),
        );
        requests.push((all.len(), one.commands(all.len(), compute)));
        all.push(one);
    }
    connection.send(requests.iter().flat_map(|(_, commands)| commands));
    for (number, commands) in &requests {
        let mut reply = None;
        for command in commands {
            reply = Some(connection.read(command).await?);
        }
        world.group.transactions.borrow_mut()[*number].reply = Some((world.stamp().tick, reply?));
    }
    if !world.setup.is_synchronous && dice.chance(40) {
        let replicas = world.setup.members_with_data().count() as i64 - 1;
        let counts_all = connection.call(format!("WAIT {replicas} 30")).await? == Value::Integer(replicas);
        for (number, _) in requests {
            let one = &mut world.group.transactions.borrow_mut()[number];
            one.is_on_all_members = counts_all && one.writes();
        }
    }
    Some(())
}

/// The master, if all members agree on it, vote, and could take over.
pub async fn healed(world: &'static World) -> Result<usize, Unmet> {
    let (count, mut masters, mut epochs) = (world.setup.machines, Vec::new(), BTreeSet::new());
    let replicas = world.setup.members_with_data().count() - 1;
    for machine in 0..count {
        let info = answer(world, Node::core(machine, 0), "INFO group").await?;
        let is_master = info.field("group_role") == "master";
        let has_all =
            ["group_voters", "group_reachable_voters"].iter().all(|name| info.number(name) == count as i64);
        if info.field("group_state") != "ok"
            || !has_all
            || is_master && info.number("group_members") != count as i64
            || is_master && info.text().matches("ready=1").count() != replicas
        {
            return Err((HEALS, format!("machine {machine} reports {}", info.text().replace("\r\n", " "))));
        }
        masters.extend(is_master.then_some(machine));
        epochs.insert(info.number("group_epoch"));
    }
    match masters[..] {
        [master] if epochs.len() == 1 => Ok(master),
        _ => Err((HEALS, format!("the masters are {masters:?}, with the epochs {epochs:?}"))),
    }
}

/// The lists of a member.
async fn lists(world: &'static World, machine: usize) -> Option<Vec<Vec<usize>>> {
    let (mut connection, mut lists) = (Connection::open(world, Node::ingress(machine), 0).await?, Vec::new());
    connection.call("READONLY").await?;
    for key in 0..KEYS {
        let list =
            connection.call(format!("LRANGE list{key} 0 -1")).await.filter(|list| list.error().is_none())?;
        lists.push(list.items().iter().filter_map(|item| item.text().parse().ok()).collect());
    }
    Some(lists)
}

/// The checks after the last step.
pub async fn check(world: &'static World) {
    let began = kernel::now();
    let lists = eventually(async || {
        // If the master is gone for good and no copy is certain, the manual leaves the choice to the operator.
        let has_no_master = || !(0..world.setup.machines).any(|machine| owns_slots(world, machine));
        if in_sync(world).iter().all(|member| world.group.restarted.borrow().contains(member))
            && kernel::now() > began + 5 * world.setup.node_timeout
            && has_no_master()
        {
            let is_replica = |machine: &usize| {
                state_file(world, *machine).contains("myself,slave") && !world.setup.is_witness(*machine)
            };
            let rank = |machine: &usize| {
                (world.group.damaged.borrow().contains(machine), !in_sync(world).contains(machine))
            };
            if let Some(machine) = (0..world.setup.machines).filter(is_replica).min_by_key(rank) {
                world.order(Node::core(machine, 0), "GROUP FAILOVER FORCE").await;
            }
        }
        let of_master = lists(world, healed(world).await?).await;
        for machine in world.setup.members_with_data() {
            if lists(world, machine).await != of_master {
                return Err((REPLICAS_EQUAL, format!("machine {machine} differs from the master")));
            }
        }
        of_master.ok_or((HEALS, "no member can be read".to_owned()))
    })
    .await;
    ledger::check(&world.group.transactions.borrow(), &lists, |one| losses::loss(world, one));
    if world
        .history
        .borrow()
        .processes
        .iter()
        .flat_map(|process| process.log())
        .any(|line| line.contains("Elected again"))
    {
        kernel::count("the master of a group is elected again");
    }
    if world.setup.ends_with_takeover {
        settled_master(world).await;
        takeover::split_and_join(world, &mut Dice::new(world.setup.seed)).await;
    }
    if world.setup.ends_with_failover {
        survive(world, &lists).await;
    }
}

/// The master, once the group can bear a fault.
async fn settled_master(world: &'static World) -> usize {
    // A member that is shutting down can look healthy, and would be a second loss. But a shutdown can also be called off.
    let deadline = kernel::now() + PATIENCE / 4;
    while world.machines.iter().any(|machine| machine.is_asked_to_end()) && kernel::now() < deadline {
        kernel::sleep(4 * POLL).await;
    }
    eventually(async || healed(world).await).await
}

/// Takes the master away for good. The others must take writes, and still have the `wanted` lists.
async fn survive(world: &'static World, wanted: &[Vec<usize>]) {
    let master = settled_master(world).await;
    let how = Dice::new(world.setup.seed).pick(&[Ending::Crash, Ending::PowerCut]);
    faults::crash(world, master, how, 3 * PATIENCE);
    let (began, limit) = (kernel::now(), time_to_fail_over(world));
    let other = world.setup.members_with_data().find(|machine| *machine != master).expect("it has a replica");
    while !takes_write(world, &[Node::ingress(other)], "none").await && kernel::now() < began + limit {
        kernel::sleep(4 * POLL).await;
    }
    require(SURVIVES, kernel::now() < began + limit, || {
        format!("{limit:?} after the loss of machine {master}, the group takes no writes")
    });
    let unreadable = || (SURVIVES, format!("machine {other} cannot be read"));
    let found = eventually(async || lists(world, other).await.ok_or_else(unreadable)).await;
    require(WRITES_STAY, found == wanted, || {
        format!("machine {other} has {found:?} after the last failover")
    });
}
