//! The faults that must not take the service down, with the checks that they do not.
//!
//! Any other request of the workload may be refused, and the cluster only has to heal in the end.

use std::time::Duration;

use kernel::Signal;

use super::checks::{self, ON_TIME, ONLY_SLOW, SURVIVES};
use super::connection::{Command, Connection, Node, Value};
use super::dice::Dice;
use super::faults;
use super::history::Ending;
use super::operator::POLL;
use super::plan::Step;
use super::rest::healed;
use super::setup::FIRST_PORT;
use super::tally::NOT_REELECTED;
use super::topology::View;
use super::world::World;

/// After this time, a health check must notice a core that does not run.
const TIME_TO_NOTICE: Duration = Duration::from_millis(1200);

/// The default of `cluster-manual-failover-timeout`.
const TIME_TO_LAPSE: Duration = Duration::from_secs(5);

/// Stalls a core of a standalone process for longer than the node timeout. A worker that was blocked must stay so,
/// PING must wait, and the process must serve as soon as the core runs again.
pub async fn hang(world: &'static World, step: Step, dice: &mut Dice) -> Option<()> {
    let (node, key) = (Node::ingress(step.machine), format!("none:{}", dice.below(1000)));
    let (mut client, mut worker) =
        (Connection::open(world, node, 0).await?, Connection::open(world, node, 0).await?);
    client.call(format!("GET {key}")).await.filter(|reply| *reply == Value::Null)?;
    let pop = Command::from(format!("BLPOP {key} {:.3}", step.length.as_secs_f64()));
    worker.send([&pop]);
    let (process, until) = (client.process, kernel::now() + step.length);
    let health_check = kernel::spawn(async move {
        kernel::sleep(TIME_TO_NOTICE).await;
        if world.ask(node, "PING").await?.error().is_none() && process.exit().is_none() {
            checks::require(ONLY_SLOW, kernel::now() >= until, || {
                format!("{node} answers PING during the stall")
            });
        }
        Some(())
    });
    faults::stall(world, step, dice).await?;
    for reply in [client.call(format!("GET {key}")).await?, worker.read(&pop).await?] {
        let is_down = reply.error().is_some_and(|error| error.starts_with("CLUSTERDOWN"));
        checks::require(ONLY_SLOW, !is_down, || format!("{node} answers with {reply}"));
    }
    health_check.await
}

/// Blocks a client of an idle process, whose cores have begun their long sleep.
pub async fn time_out(world: &'static World, machine: usize, dice: &mut Dice) -> Option<()> {
    let mut worker = Connection::open(world, Node::ingress(machine), 0).await?;
    // A core that begins a rewrite is not idle: it waits for the disk.
    worker.call("CONFIG SET auto-aof-rewrite-percentage 0").await?;
    while worker.call("INFO persistence").await?.field("aof_rewrite_in_progress") == "1" {
        kernel::sleep(POLL).await;
    }
    kernel::sleep(dice.micros(200_000, 400_000)).await;
    let began = kernel::now();
    worker.call(format!("BLPOP none:{} 0.01", dice.below(1000))).await?;
    let time = kernel::now() - began;
    checks::require(ON_TIME, time < Duration::from_millis(200), || {
        format!("a timeout of 10 ms takes {time:?}")
    });
    Some(())
}

/// The manual promises a failover within the node timeout and a second. Slow links and the in-sync sets add to that.
pub fn time_to_fail_over(world: &World) -> Duration {
    world.setup.node_timeout * 2 + Duration::from_secs(3)
}

/// Kills or stops a machine that a cluster at rest can do without. All shards must take writes before it is back.
/// It looks for one from the machine `first` on. The check is left out after more than `faults_max` faults.
pub async fn survive(world: &'static World, first: usize, faults_max: usize, dice: &mut Dice) -> Option<()> {
    let (views, machines) = (healed(world).await.ok()?, world.setup.machines);
    let machine = (0..machines)
        .map(|turn| (first + turn) % machines)
        .find(|machine| is_dispensable(&views, *machine) && !has_empty_set(world, &views, *machine))?;
    let (process, is_killed) = (world.machines[machine].running()?, dice.chance(40));
    // A move that a fault has interrupted leaves a grant, which no node shows. A successor waits until it lapses.
    let may_have_grant = faults_max > 1 && !world.history.borrow().moves.is_empty();
    let (began, limit) = (kernel::now(), time_to_fail_over(world) + TIME_TO_LAPSE * may_have_grant.into());
    if is_killed {
        faults::crash(world, machine, Ending::Crash, limit + 4 * POLL);
    } else {
        kernel::note(format_args!("machine {machine} is stopped until the others serve all slots"));
        world.history.borrow_mut().enter_stall(machine, limit);
        process.signal(Signal::Stop);
    }
    let others = Vec::from_iter(world.cores().into_iter().filter(|node| node.machine != machine));
    let masters = views.iter().filter(|view| !view.myself.slots.is_empty());
    for master in masters.clone() {
        let key = (0..)
            .map(|n| format!("none:{n}"))
            .find(|key| master.owns(base::key_slot(key.as_bytes()).number()))?;
        let is_only_fault = || world.history.borrow().disturbances() <= faults_max;
        while !takes_write(world, &others, &key).await && kernel::now() < began + limit {
            kernel::sleep(4 * POLL).await;
        }
        if is_only_fault() {
            // The vote of such a master may be with its replica on the lost machine, which may then have the majority.
            let votes = |view: &&View| view.node.machine != machine && !stands_as_master(world, view.node);
            let lacks_majority = 2 * masters.clone().filter(votes).count() <= masters.clone().count();
            let exception = NOT_REELECTED
                .when(faults_max > 1 && (lacks_majority || stands_as_master(world, master.node)));
            checks::require_or(SURVIVES, kernel::now() < began + limit, exception, || {
                format!(
                    "{limit:?} after the loss of machine {machine}, the shard of {} takes no writes",
                    master.node
                )
            });
            if exception.is_some() {
                break;
            }
        }
    }
    process.signal(Signal::Cont);
    Some(())
}

/// Whether the last election of `node` was one as a master, and is not won. The balance of roles can begin at any moment.
fn stands_as_master(world: &World, node: Node) -> bool {
    let log = world.machines[node.machine].running().map(|process| process.log()).unwrap_or_default();
    let core = format!("[core {}]", node.port - FIRST_PORT);
    let is_of_election =
        |line: &&String| line.contains("Starting a failover election") || line.contains("Elected again");
    let last = log.iter().filter(|line| line.contains(&core)).rfind(is_of_election);
    last.is_some_and(|line| line.contains(":M ") && line.contains("Starting"))
}

/// Whether the masters of a machine are a minority, and all have a replica elsewhere.
fn is_dispensable(views: &[View], machine: usize) -> bool {
    let masters = views.iter().filter(|view| !view.myself.slots.is_empty());
    let mut lost = masters.clone().filter(|view| view.node.machine == machine);
    2 * lost.clone().count() < masters.count()
        && lost.all(|master| views.iter().any(|view| view.follows(master) && view.node.machine != machine))
}

/// Whether a master of the machine has an empty in-sync set, and so no successor. Under load, a replica can miss a short
/// `synchronous-replication-timeout` at any moment. The file has the new set before any other node hears of it.
fn has_empty_set(world: &World, views: &[View], machine: usize) -> bool {
    let host = &world.machines[machine];
    views.iter().filter(|view| view.node.machine == machine && !view.myself.slots.is_empty()).any(|view| {
        let paths = [format!("{}/nodes.conf", view.node.port), "nodes.conf".to_owned()];
        let file = paths.iter().find_map(|path| host.host.read_file(&format!("{}/{path}", host.dir.get())));
        let (text, empty_set) =
            (String::from_utf8(file.unwrap_or_default()), format!(":{}:", view.myself.id));
        text.unwrap_or_default().split([',', ' ', '\n']).any(|set| set.ends_with(&empty_set))
    })
}

/// Whether one of the `nodes` acknowledges a write to `key`, which leaves nothing behind.
pub async fn takes_write(world: &'static World, nodes: &[Node], key: &str) -> bool {
    let (set, delete) = (format!("SET {key} 1"), format!("DEL {key}"));
    for node in nodes {
        let write = async { Connection::open(world, *node, 0).await?.transaction(&[&set, &delete]).await };
        if let Some(Some(Value::Array(_))) = kernel::timeout(10 * POLL, write).await {
            return true;
        }
    }
    false
}
