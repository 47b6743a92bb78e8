//! A whole run: forms the cluster, writes the first data, takes the steps of the plan, and checks what is left.

use std::time::Duration;

use super::books::Kind;
use super::checks::{self, HEALS};
use super::clients::{self, Client};
use super::connection::{Command, Node};
use super::dice::Dice;
use super::history::{Ending, History};
use super::plan::{Action, Plan, Step};
use super::requests::{Operation, Request};
use super::rest::{self, answer, eventually, healed};
use super::setup::{Shape, address};
use super::world::World;
use super::{
    availability, faults, followers, group, handovers, moves, observers, operator, scripts, searcher,
    stream_workers,
};

/// Plays a plan. A broken promise ends the run by `kernel::fail`.
pub async fn play(plan: Plan) {
    let world = World::new(plan.setup);
    for machine in &world.machines[..world.setup.machines] {
        machine.host.set_resident_pages(if world.setup.wastes_memory() { 1 << 16 } else { 0 });
        kernel::spawn(machine.supervise(world));
    }
    let (early, steps) = plan.steps.into_iter().partition(|step| step.action == Action::KillWhileForming);
    take_all(world, early).await;
    if world.setup.is_group() {
        eventually(async || group::healed(world).await).await;
        faults::slow_down(world);
        take_all(world, steps).await;
        return group::check(world).await;
    }
    form(world).await;
    fill(world).await;
    // The first data is safe only now, so nothing before can excuse its loss.
    let processes = world.history.take().processes;
    let without_slots = (world.setup.shape == Shape::Pair).then_some(1).into_iter().collect();
    world.history.replace(History { processes, without_slots, ..History::default() });
    faults::slow_down(world);
    kernel::note("the cluster is ready, and the steps begin");
    take_all(world, steps).await;
    rest::check(world).await;
}

/// Waits until all slots are served and each master has its replica, if it is to have one.
async fn form(world: &'static World) {
    if world.setup.shape == Shape::Pair {
        for (master, replica) in world.cores_of(0).into_iter().zip(world.cores_of(1)) {
            let id = eventually(async || answer(world, master, "CLUSTER MYID").await).await;
            eventually(async || {
                answer(world, replica, format!("CLUSTER MEET {} {}", address(0), master.port)).await
            })
            .await;
            eventually(async || answer(world, replica, format!("CLUSTER REPLICATE {}", id.text())).await)
                .await;
        }
    }
    let wanted = world.cores().len() / (1 + world.setup.replicas()) * world.setup.replicas();
    eventually(async || match healed(world).await?.iter().filter(|view| !view.is_master()).count() {
        replicas if replicas == wanted => Ok(()),
        replicas => Err((HEALS, format!("the new cluster has {replicas} replicas instead of {wanted}"))),
    })
    .await;
}

/// Loads the function libraries and the ballast, and makes them as safe as the setup allows.
async fn fill(world: &'static World) {
    let (setup, dice) = (&world.setup, &mut Dice::new(world.setup.seed));
    eventually(async || {
        for view in healed(world).await?.iter().filter(|view| view.is_master()) {
            for library in scripts::libraries() {
                answer(world, view.node, Command::from("FUNCTION LOAD REPLACE").with(library)).await?;
            }
        }
        Ok(())
    })
    .await;
    let ballast = world.books.borrow().select(|record| matches!(record.kind, Kind::Ballast(_)));
    let mut tasks = Vec::new();
    for record in ballast {
        let mut client = Client::new(world, 0, false, world.books.borrow().records[record].database);
        let mut requests = vec![Request { record, operation: Operation::Fill, padding: dice.scale(1, 300) }];
        let patience = Duration::from_secs(10);
        let wait = Operation::Wait { replicas: 1, time: patience };
        requests.extend(setup.has_replicas().then(|| Request::new(record, wait)));
        requests.extend(setup.appendonly.then(|| Request::new(record, Operation::WaitAof(patience))));
        tasks.push(kernel::spawn(async move { client.send(&requests).await }));
    }
    for task in tasks {
        checks::require(HEALS, task.await, || "the new cluster does not take its first data");
    }
    eventually(async || followers::compare(world).await).await;
    for machine in
        (0..setup.machines).filter(|_| !setup.appendonly && (setup.has_save_points || dice.chance(50)))
    {
        operator::save(world, Node::ingress(machine)).await;
    }
}

async fn take_all(world: &'static World, steps: Vec<Step>) {
    let is_barrier = |step: &Step| step.action == Action::Settle;
    for together in steps.chunk_by(|one, next| !is_barrier(one) && !is_barrier(next)) {
        let tasks: Vec<_> = together.iter().map(|step| kernel::spawn(take(world, *step))).collect();
        for task in tasks {
            task.await;
        }
    }
}

async fn take(world: &'static World, step: Step) {
    let (dice, machine) = (&mut Dice::new(step.seed), step.machine);
    if step.action != Action::KillWhileForming {
        kernel::sleep(step.at).await;
        let events = async {
            let awaited = world.orders.get() + step.orders;
            while world.orders.get() < awaited {
                kernel::sleep(Duration::from_micros(100)).await;
            }
            for _ in 0..step.disk_events {
                world.machines[machine].host.disk_event().await;
            }
        };
        kernel::timeout(Duration::from_millis(100), events).await;
    }
    if world.setup.is_group() {
        return group::act(world, step, dice).await;
    }
    for _ in 1..step.times {
        act(world, step, dice).await;
        kernel::sleep(dice.micros(50, 10_000)).await;
    }
    act(world, step, dice).await;
}

pub async fn act(world: &'static World, step: Step, dice: &mut Dice) {
    let (machine, port) = (step.machine, world.some_port(step.machine, dice));
    match step.action {
        Action::Client => clients::mixed(world, step, dice).await,
        Action::Workers => clients::workers(world, step, dice).await,
        Action::SlowScript => clients::slow_script(world, step, dice).await,
        Action::Scripts => clients::scripts(world, step, dice).await,
        Action::Rivals => clients::rivals(world, step, dice).await,
        Action::Publishers => _ = observers::publishers(world, step, dice).await,
        Action::Onlookers => clients::onlookers(world, step, dice).await,
        Action::ReadReplica => clients::replica_reader(world, step, dice).await,
        Action::Tracker => _ = observers::tracker(world, step, dice).await,
        Action::Cache => _ = observers::cache(world, step, dice).await,
        Action::Census => _ = observers::census(world, step, dice).await,
        Action::Search => searcher::search(world, step, dice).await,
        Action::Consumer => _ = observers::consumer(world, step, dice).await,
        Action::StreamWorkers => _ = stream_workers::produce(world, step, dice).await,
        Action::ReadFollower => _ = followers::reader(world, step, dice).await,
        Action::Subscribers => _ = observers::subscribers(world, step, dice).await,
        Action::Save => _ = operator::save(world, port).await,
        Action::BackgroundSave if dice.chance(10) => _ = world.order(port, "BGSAVE CANCEL").await,
        Action::BackgroundSave => _ = world.order(port, dice.pick(&["BGSAVE", "BGSAVE SCHEDULE"])).await,
        Action::Rewrite => _ = world.order(port, "BGREWRITEAOF").await,
        Action::SwitchAof => _ = operator::switch_aof(world, step).await,
        Action::ChangeDir => _ = operator::change_dir(world, step, dice).await,
        Action::Resync if world.setup.has_followers() => followers::resync(world, step, dice).await,
        Action::Resync => _ = operator::resync(world, step, dice).await,
        Action::MoveSlots => _ = moves::move_slots(world, step, dice).await,
        Action::MoveUnderScript => _ = moves::move_under_script(world, step, dice).await,
        Action::MigrateKeys => _ = moves::migrate_keys(world, step, dice).await,
        Action::Balance => moves::balance(world, step).await,
        Action::LimitMemory => operator::limit_memory(world, step, dice).await,
        Action::RefuseWrites => operator::refuse_writes(world, step).await,
        Action::Pause => _ = operator::pause(world, step, dice).await,
        Action::Failover => operator::fail_over(world, dice).await,
        Action::ChangeShard => _ = operator::change_shard(world, dice).await,
        Action::Promote | Action::SwitchRoles => handovers::hand_over(world, step, dice).await,
        Action::Flush => _ = operator::flush(world, step, dice).await,
        Action::KillScript => _ = world.order(port, dice.pick(&["SCRIPT KILL", "FUNCTION KILL"])).await,
        Action::Shutdown => _ = operator::restart(world, step, dice).await,
        Action::AbortShutdown => _ = operator::abort_shutdown(world, step, dice).await,
        Action::ChangeCores => moves::change_cores(world, step, dice).await,
        Action::Kill => _ = faults::crash(world, machine, Ending::Crash, step.length),
        Action::KillWhileForming => faults::kill_while_forming(world, step, dice).await,
        Action::PowerCut => _ = faults::crash(world, machine, Ending::PowerCut, step.length),
        Action::LoseDisk | Action::Replace | Action::Dismiss => {
            _ = faults::crash(world, machine, Ending::LostDisk, step.length)
        }
        Action::FullDisk | Action::FailingDisk | Action::SlowDisk => faults::disk(world, step, dice).await,
        Action::Cut | Action::Delay => faults::network(world, step, dice).await,
        Action::Reset => faults::reset(world, step, dice),
        Action::Stall => _ = faults::stall(world, step, dice).await,
        Action::Stop => _ = faults::stop(world, step, dice).await,
        Action::Hang => _ = availability::hang(world, step, dice).await,
        Action::Survive => _ = availability::survive(world, step.machine, 1, dice).await,
        Action::Settle => rest::settle(world).await,
        Action::StepClock => faults::step_clock(world, step, dice).await,
    }
}
