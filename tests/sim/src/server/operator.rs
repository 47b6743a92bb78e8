//! What the operator does, apart from moving slots: saves, settings, failovers, flushes and shutdowns.
//!
//! An order may be refused, or find the server down. The step then ends, and returns `None` where that is shorter.

use std::time::Duration;

use kernel::{Process, Signal};

use super::books::{Effect, Outcome, Sent};
use super::checks::{self, HEALS, PATIENCE, STARTS_AND_EXITS};
use super::connection::{Connection, Node, Value};
use super::dice::Dice;
use super::faults;
use super::history::{Aof, Ending, Span};
use super::machine::Restart;
use super::plan::Step;
use super::rest::healed;
use super::setup::yes_or_no;
use super::topology::{View, survey};
use super::world::World;

/// How often the operator looks whether something is done, or tries it again.
pub const POLL: Duration = Duration::from_millis(50);

/// Sends SAVE. On the ingress, it makes all earlier writes of the process safe.
pub async fn save(world: &'static World, node: Node) -> Option<()> {
    let began = kernel::now();
    world.order(node, "SAVE").await.filter(Value::is_ok)?;
    if node.is_ingress() {
        world.machines[node.machine].change_files(|files| files.saved_at = files.saved_at.max(began));
    }
    Some(())
}

/// Turns the AOF on if it is off, and off if it is on.
pub async fn switch_aof(world: &'static World, step: Step) -> Option<()> {
    let machine = &world.machines[step.machine];
    let mut connection = Connection::open(world, Node::ingress(step.machine), 0).await?;
    let (before, turns_on) = (machine.files.get().aof, !machine.appendonly.get());
    if !matches!(before, Aof::On | Aof::Off) || connection.process.exit().is_some() {
        return None;
    }
    let process = connection.process;
    let enter = |aof: Aof, appendonly: bool| {
        process.exit().is_none().then(|| {
            machine.appendonly.set(appendonly);
            machine.change_files(|files| (files.aof, files.saved_at) = (aof, Duration::ZERO));
        })
    };
    enter(Aof::Switching, turns_on)?;
    let order = format!("CONFIG SET appendonly {}", yes_or_no(turns_on));
    kernel::note(format_args!("to {}: {order}", connection.node));
    let mut reply = connection.call(&order).await;
    while reply.is_none() && process.exit().is_none() {
        kernel::sleep(POLL).await;
        reply = world.ask(connection.node, &order).await.filter(Value::is_ok);
    }
    if let Some(error) = reply?.error() {
        kernel::note(format_args!("{} refuses {order}: {error}", connection.node));
        return enter(before, !turns_on);
    }
    enter(if turns_on { Aof::Starting } else { Aof::Off }, turns_on)?;
    let began = kernel::now();
    while turns_on && process.exit().is_none() {
        let info = world.ask(connection.node, "INFO persistence").await.unwrap_or(Value::Null);
        let is_done =
            ["aof_rewrite_in_progress", "aof_rewrite_scheduled"].map(|name| info.field(name)) == ["0"; 2];
        if is_done && info.field("aof_last_bgrewrite_status") == "ok" {
            return enter(Aof::On, true);
        }
        checks::require(HEALS, kernel::now() < began + PATIENCE, || "the first AOF is never written");
        kernel::sleep(POLL).await;
    }
    Some(())
}

/// Moves an intact AOF to another directory. The process is often killed before the new files are complete.
pub async fn change_dir(world: &'static World, step: Step, dice: &mut Dice) -> Option<()> {
    const DIR: &str = "/mnt";
    let machine = &world.machines[step.machine];
    let (process, files) = (machine.running()?, machine.files.get());
    if files.aof != Aof::On || files.failing_since.is_some() {
        return None;
    }
    let (mut reply, mut is_intact) = (None, true);
    while reply.is_none() && process.exit().is_none() {
        reply = world.order(Node::ingress(step.machine), format!("CONFIG SET dir {DIR}")).await;
        if reply.as_ref().and_then(Value::error).is_some_and(|error| error.contains("repeat the command")) {
            // Both directories are on the disk that has failed meanwhile.
            (reply, is_intact) = (None, false);
            kernel::sleep(POLL).await;
        }
    }
    reply.filter(Value::is_ok)?;
    machine.dir.set(DIR);
    machine.change_files(|files| files.saved_at = Duration::ZERO);
    kernel::sleep(dice.micros(100, 50_000)).await;
    (is_intact && dice.chance(60)).then(|| faults::crash(world, step.machine, Ending::Crash, step.length))?
}

/// Sets directives for the length of a step. A restart undoes them as well.
pub async fn set_for_a_while(world: &'static World, step: Step, settings: &str, usual: &str) {
    let node = Node::ingress(step.machine);
    world.order(node, format!("CONFIG SET {settings}")).await;
    kernel::sleep(step.length).await;
    set_back(world, node, usual).await;
}

async fn set_back(world: &'static World, node: Node, usual: &str) {
    let began = kernel::now();
    while !world.order(node, format!("CONFIG SET {usual}")).await.is_some_and(|reply| reply.is_ok()) {
        checks::require(HEALS, kernel::now() < began + PATIENCE, || format!("{node} does not take {usual}"));
        kernel::sleep(POLL).await;
    }
}

/// Demands more replicas than there are for a while, so that a process must refuse all writes.
pub async fn refuse_writes(world: &'static World, step: Step) {
    let (machine, node) = (&world.machines[step.machine], Node::ingress(step.machine));
    if machine.demands_replicas.replace(true) {
        return;
    }
    world.history.borrow_mut().has_demanded_replicas = true;
    let life = machine.life.get();
    let too_many =
        if world.setup.is_synchronous { world.cores().len() } else { 2.max(world.followers().len() + 1) };
    let reply = world.order(node, format!("CONFIG SET min-replicas-to-write {too_many}")).await;
    if reply.as_ref().is_some_and(Value::is_ok) && machine.life.get() == life {
        machine.refuses_since.set(Some(world.stamp()));
    }
    kernel::sleep(step.length).await;
    machine.refuses_since.set(None);
    if reply.is_none() {
        // A stopped process may still find the order, and run it after the next.
        set_back(world, node, "min-replicas-to-write 0").await;
        kernel::sleep(POLL).await;
    }
    set_back(world, node, "min-replicas-to-write 0").await;
    machine.demands_replicas.set(false);
}

/// Sets `maxmemory` to about what is used, again and again, so that the next writes reach it.
pub async fn limit_memory(world: &'static World, step: Step, dice: &mut Dice) {
    let node = Node::ingress(step.machine);
    let policy = match dice.below(if world.setup.is_crowded { 3 } else { 10 }) {
        0 => dice.pick(&["allkeys-lru", "allkeys-lfu", "allkeys-random"]),
        1..=3 => dice.pick(&["volatile-lru", "volatile-lfu", "volatile-random", "volatile-ttl"]),
        _ => "noeviction",
    };
    let index = world.history.borrow().evictions.len();
    if policy.starts_with("allkeys") {
        world.history.borrow_mut().evictions.push(Span::from_now(Span::OPEN));
    }
    // A limit far below what is used has keys evicted without any write.
    let (rounds, divisor) = (dice.between(1, 10), dice.pick(&[1, 1, 2]));
    for _ in 0..rounds {
        if let Some(info @ Value::Text(_)) = world.ask(node, "INFO memory").await {
            let used = info.number("used_memory") - info.number("mem_not_counted_for_evict");
            let limit = (used / divisor + dice.scale(1000, 100_000) as i64 - 10_000).max(1);
            world.order(node, format!("CONFIG SET maxmemory-policy {policy} maxmemory {limit}")).await;
        }
        kernel::sleep(step.length / rounds as u32).await;
    }
    set_back(world, node, "maxmemory 0").await;
    if policy.starts_with("allkeys") {
        world.history.borrow_mut().evictions[index].until = kernel::now();
    }
}

/// Pauses the clients a few times.
pub async fn pause(world: &'static World, step: Step, dice: &mut Dice) -> Option<()> {
    let node = world.some_port(step.machine, dice);
    for _ in 0..dice.between(1, 6) {
        let (ms, scope) = (dice.scale(1, 30), dice.pick(&["WRITE", "WRITE", "ALL"]));
        world.order(node, format!("CLIENT PAUSE {ms} {scope}")).await?;
        kernel::sleep(dice.micros(200, 2000 * ms)).await;
        if dice.chance(40) {
            world.order(node, "CLIENT UNPAUSE").await?;
        }
    }
    Some(())
}

/// Disconnects the replicas of some masters. They come back with a partial or a full synchronization.
pub async fn resync(world: &'static World, step: Step, dice: &mut Dice) -> Option<()> {
    world.history.borrow_mut().has_resyncs = true;
    let (is_full, delay) = (dice.chance(70), dice.pick(&[0, 1, 5, 5]));
    world.history.borrow_mut().sync_delays += Duration::from_secs(if is_full { delay } else { 0 });
    let is_everywhere = dice.chance(40);
    let is_chosen = |view: &&View| view.is_master() && (is_everywhere || view.node.machine == step.machine);
    for view in survey(world, step.machine).await.iter().filter(is_chosen) {
        if is_full {
            world.order(view.node, format!("CONFIG SET repl-diskless-sync-delay {delay}")).await?;
            world.order(view.node, "DEBUG CHANGE-REPL-ID").await?;
        }
        world.order(view.node, "CLIENT KILL TYPE replica").await?;
    }
    Some(())
}

/// Asks one replica, or all, to take over.
pub async fn fail_over(world: &'static World, dice: &mut Dice) {
    let mut replicas: Vec<Node> = Vec::new();
    for node in world.cores() {
        // A core that is busy with a script does not answer, and may be the master.
        replicas.extend(View::of(world, node).await.filter(|view| !view.is_master()).map(|view| view.node));
    }
    if !replicas.is_empty() && dice.chance(50) {
        replicas = vec![dice.pick(&replicas)];
    }
    let is_forced = dice.chance(30);
    world.history.borrow_mut().has_forced_failovers |= is_forced;
    // With synchronous replication, one failover by itself leaves no replica behind and closes no client.
    let is_alone =
        !std::mem::replace(&mut world.history.borrow_mut().has_handovers, true) && replicas.len() == 1;
    world.history.borrow_mut().has_resyncs |= !(is_alone && world.setup.is_synchronous);
    for node in replicas {
        if is_forced {
            // FORCE treats the master as if it could not be reached.
            world.history.borrow_mut().enter_outage(world.setup.node_timeout);
        }
        world.order(node, if is_forced { "CLUSTER FAILOVER FORCE" } else { "CLUSTER FAILOVER" }).await;
    }
}

/// Gives a replica to a shard that has no node on its machine. It is done only in a cluster at rest.
pub async fn change_shard(world: &'static World, dice: &mut Dice) -> Option<()> {
    let (views, mut choices) = (healed(world).await.ok()?, Vec::new());
    for replica in views.iter().filter(|view| !view.is_master()) {
        let neighbors = views.iter().filter(|view| view.node.machine == replica.node.machine);
        let is_elsewhere = |master: &&View| {
            master.is_master()
                && !neighbors.clone().any(|view| view.node == master.node || view.follows(master))
        };
        choices.extend(views.iter().filter(is_elsewhere).map(|master| (replica, master)));
    }
    let (replica, master) = (!choices.is_empty()).then(|| dice.pick(&choices))?;
    {
        let history = &mut *world.history.borrow_mut();
        history.shard_changes.push(master.myself.slots.clone());
        history.new_replicas.insert(replica.node.machine);
        history
            .lone_masters
            .extend(views.iter().find(|view| replica.follows(view)).map(|view| view.node.machine));
    }
    world.order(replica.node, format!("CLUSTER REPLICATE {}", master.myself.id)).await.map(drop)
}

/// Flushes a process that has all slots, or one core. That must not touch the slots of other nodes.
pub async fn flush(world: &'static World, step: Step, dice: &mut Dice) -> Option<()> {
    let (machine, is_whole) = (world.writable(step.machine), world.setup.is_standalone() && dice.chance(25));
    let node = if is_whole { Node::ingress(machine) } else { dice.pick(&world.cores_of(machine)) };
    let mut connection = Connection::open(world, node, 0).await?;
    let sent = Sent { connection: connection.id, at: world.stamp() };
    let records = world.books.borrow().select(|_| true);
    let enter =
        |record: &usize| world.books.borrow_mut().enter(*record, Effect::Clear, [true; 2], sent).number;
    let writes: Vec<usize> = records.iter().map(enter).collect();
    for number in &writes {
        let write = &mut world.books.borrow_mut().writes[*number];
        (write.is_split, write.machine) = (!is_whole, machine);
    }
    let order = dice.pick(&["FLUSHALL SYNC", "FLUSHALL ASYNC"]);
    kernel::note(format_args!("to {node}: {order}"));
    // The transaction tells which slots the core had at that moment.
    let reply = connection.transaction(&[order, "CLUSTER NODES"]).await?;
    let view = reply.items().get(1).and_then(|nodes| View::parse(node, nodes.text()));
    let books = &mut *world.books.borrow_mut();
    for (record, number) in books.records.iter().zip(writes) {
        let write = &mut books.writes[number];
        // A node keeps the keys of a slot that it has offered to another, and takes it back if nobody claims it.
        let is_open = |view: &View| {
            record.slots.iter().any(|slot| view.myself.open_slots.contains(slot) || !view.knows_owner(*slot))
        };
        match view.as_ref().map(|view| (record.slots.map(|slot| is_whole || view.owns(slot)), is_open(view)))
        {
            Some(([true, true], is_open)) if is_whole || !is_open => {
                write.confirm(sent.at.time, world.stamp())
            }
            None | Some(([false, false], false)) => write.outcome = Outcome::Refused,
            Some(_) => write.over = Some(world.stamp()),
        }
    }
    Some(())
}

/// Asks for a graceful shutdown in one of the ways that there are. Returns when the server has ended or refused.
async fn ask_to_shut_down(world: &'static World, process: Process, node: Node, how: Ending, by_signal: bool) {
    world.history.borrow_mut().has_handovers |= world.setup.has_replicas();
    if by_signal && how == Ending::Shutdown {
        kernel::note(format_args!("SIGTERM to machine {}", node.machine));
        process.signal(Signal::Term);
    } else if let Some(mut connection) = Connection::open(world, node, 0).await
        && process.exit().is_none()
    {
        let order = if how == Ending::Shutdown { "SHUTDOWN" } else { "SHUTDOWN NOSAVE" };
        kernel::note(format_args!("to {node}: {order}"));
        if connection.call(order).await.is_some() {
            return;
        }
    }
    kernel::timeout(Duration::from_secs(1), process.ended()).await;
}

/// Shuts a server down. It may refuse while it cannot store its data, so the operator insists.
pub async fn shut_down(
    world: &'static World,
    machine: usize,
    restart: Restart,
    dice: &mut Dice,
) -> Option<()> {
    let (process, began) = (world.machines[machine].running()?, kernel::now());
    world.machines[machine].expect_end(restart);
    loop {
        ask_to_shut_down(world, process, world.some_port(machine, dice), restart.how, dice.chance(60)).await;
        kernel::timeout(POLL, process.ended()).await;
        if process.exit().is_some() {
            return Some(());
        }
        let is_in_time = kernel::now() < began + PATIENCE;
        checks::require(STARTS_AND_EXITS, is_in_time, || format!("machine {machine} does not shut down"));
    }
}

/// Restarts a server gracefully. Sometimes it does not save, or a core loses its `nodes.conf`.
pub async fn restart(world: &'static World, step: Step, dice: &mut Dice) -> Option<()> {
    let how = if dice.chance(10) { Ending::ShutdownNosave } else { Ending::Shutdown };
    let cores = world.machines[step.machine].cores.get();
    let loses_nodes_file = (cores > 1 && dice.chance(8)).then(|| dice.below(cores));
    shut_down(world, step.machine, Restart { loses_nodes_file, ..Restart::after(how, step.length) }, dice)
        .await
}

/// Begins a shutdown and aborts it, which may come too late.
pub async fn abort_shutdown(world: &'static World, step: Step, dice: &mut Dice) -> Option<()> {
    let (process, node) = (world.machines[step.machine].running()?, world.some_port(step.machine, dice));
    world.machines[step.machine].expect_end(Restart::after(Ending::Shutdown, step.length));
    let shutdown = kernel::spawn(ask_to_shut_down(world, process, node, Ending::Shutdown, false));
    kernel::sleep(dice.micros(20, 50_000)).await;
    let node = if dice.chance(50) { node } else { world.some_port(step.machine, dice) };
    world.order(node, "SHUTDOWN ABORT").await;
    shutdown.await;
    Some(())
}
