//! The ways in which the operator moves slots: atomically, key by key, by the balancer, and to change the cores.

use std::time::Duration;

use base::SLOT_COUNT;

use super::books::Record;
use super::checks::{self, HEALS, PATIENCE};
use super::clients::{self, Client};
use super::connection::{Command, Connection, Node, Value};
use super::dice::Dice;
use super::history::Ending;
use super::machine::Restart;
use super::operator::{POLL, set_for_a_while, shut_down};
use super::plan::Step;
use super::requests::{Operation, Request, ScriptCall};
use super::setup::{FIRST_PORT, MOST_CORES, address};
use super::topology::{View, survey};
use super::world::World;

/// A slot that has keys, its owner, and another master.
async fn choose(world: &'static World, machine: usize, dice: &mut Dice) -> Option<(u16, View, View)> {
    let slots: Vec<u16> = world.books.borrow().records.iter().flat_map(|record| record.slots).collect();
    let slot = dice.pick(&slots);
    let mut masters: Vec<View> = survey(world, machine).await.into_iter().filter(View::is_master).collect();
    let source = masters.swap_remove(masters.iter().position(|view| view.owns(slot))?);
    (!masters.is_empty()).then(|| (slot, source, dice.pick(&masters)))
}

/// Sends CLUSTER MIGRATESLOTS, and waits until the source has no migration left.
async fn migrate_slots(world: &'static World, slots: &[(u16, u16)], source: Node, target: &View) {
    let index = world.history.borrow_mut().begin_move(slots, false, source.machine != target.node.machine);
    let ranges: String = slots.iter().map(|(first, last)| format!("{first} {last} ")).collect();
    order_move(world, source, &format!("CLUSTER MIGRATESLOTS SLOTSRANGE {ranges}NODE {}", target.myself.id))
        .await;
    let began = kernel::now();
    while is_migrating(world, source).await {
        checks::require(HEALS, kernel::now() < began + PATIENCE, || {
            format!("a migration of {source} never ends")
        });
        kernel::sleep(POLL).await;
    }
    world.history.borrow_mut().moves[index].span.until = kernel::now();
}

/// Sends the `order` in a pipeline that shows in which state the source has accepted it.
async fn order_move(world: &'static World, source: Node, order: &str) -> Option<()> {
    let mut connection = world.begin_order(source, &order.into()).await?;
    let replies = connection.pipeline(&["CLUSTER NODES", "CLUSTER INFO", order, "CLUSTER INFO"]).await?;
    let [nodes, before, reply, after] = &replies[..] else { return None };
    match reply.is_ok() {
        true => checks::move_was_allowed(&View::parse(source, nodes.text())?, [before, after]),
        false => kernel::note(format_args!("{source} refuses {order}: {reply}")),
    }
    Some(())
}

/// Whether a node lists an atomic migration that has not ended, or cannot tell because of a script.
pub async fn is_migrating(world: &'static World, node: Node) -> bool {
    let is_running = |[name, value]: &[Value; 2]| {
        name.text() == "state" && !["success", "failed", "cancelled"].contains(&value.text())
    };
    let Some(migrations) = world.ask(node, "CLUSTER GETSLOTMIGRATIONS").await else { return false };
    migrations.error().is_some_and(|error| error.starts_with("BUSY"))
        || migrations
            .items()
            .iter()
            .any(|migration| migration.items().as_chunks::<2>().0.iter().any(is_running))
}

/// Moves a slot that has keys atomically, alone or with its neighbors.
pub async fn move_slots(world: &'static World, step: Step, dice: &mut Dice) -> Option<()> {
    let (slot, source, target) = choose(world, step.machine, dice).await?;
    let (first, last) = *source.myself.slots.iter().find(|(_, last)| *last >= slot)?;
    let reach = dice.pick(&[0, 0, 0, 10, 2000]);
    let range = (slot.saturating_sub(reach).max(first), (slot + reach).min(last));
    if dice.chance(8) {
        let (node, delay) = (source.node, dice.micros(100, 20_000));
        kernel::spawn(async move {
            kernel::sleep(delay).await;
            world.order(node, "CLUSTER CANCELSLOTMIGRATIONS").await;
        });
    }
    if slot % 4 == 0 {
        kernel::spawn(migrate_in_vain(world, source.node.machine, slot));
    }
    migrate_slots(world, &[range], source.node, &target).await;
    Some(())
}

/// Sends the ingress a MIGRATE of a record in `slot` to a closed port. It must end, and the keys must stay.
async fn migrate_in_vain(world: &'static World, machine: usize, slot: u16) -> Option<()> {
    let (database, keys) = {
        let books = world.books.borrow();
        let record = books.records.iter().rfind(|record| record.slots.contains(&slot))?;
        (record.database, record.keys.clone())
    };
    let migrate = Command::from(format!("MIGRATE {} 1  0 10 KEYS", address(machine)));
    let mut connection = Connection::open(world, Node::ingress(machine), database).await?;
    connection.call(keys.into_iter().fold(migrate, Command::with)).await.map(drop)
}

/// Moves the undeclared key of a script that has begun on another core, if possible to a third one.
pub async fn move_under_script(world: &'static World, step: Step, dice: &mut Dice) -> Option<()> {
    let views = survey(world, world.writable(step.machine)).await;
    let owners =
        |slots: [u16; 2]| slots.map(|slot| views.iter().find(|view| view.owns(slot)).map(|view| view.node));
    let records = world
        .books
        .borrow()
        .select(|record| clients::is_log(record.kind) && owners(record.slots)[0] != owners(record.slots)[1]);
    let record = (!records.is_empty()).then(|| dice.pick(&records))?;
    let Record { slots, database, .. } = world.books.borrow().records[record];
    let [first, source] = owners(slots);
    let target =
        views.iter().filter(|view| Some(view.node) != source).min_by_key(|view| Some(view.node) == first)?;
    let mut client = Client::new(world, dice.seed(), true, database);
    let script = Operation::Script { micros: dice.scale(500, 20_000), call: ScriptCall::Eval, declared: 1 };
    let script = kernel::spawn(async move { client.send(&[Request::new(record, script)]).await });
    kernel::sleep(dice.micros(20, 500)).await;
    migrate_slots(world, &[(slots[1], slots[1])], source?, target).await;
    script.await.then_some(())
}

/// What is yet to interrupt a move by MIGRATE.
struct Mishaps {
    /// The target answers too late, so that both nodes have the keys.
    timeout: bool,
    /// The source gets SETSLOT STABLE, with which `redis-cli --cluster fix` begins.
    cancellation: bool,
}

/// Moves a slot as `redis-cli --cluster reshard` does. After a failure it goes on, as `--cluster fix` would.
pub async fn migrate_keys(world: &'static World, step: Step, dice: &mut Dice) -> Option<()> {
    let machine = world.writable(step.machine);
    let (slot, source, target) = choose(world, machine, dice).await?;
    if world.is_resharding.replace(true) {
        return None;
    }
    // With replicas, a failover can take either end to another process.
    let is_between_processes = source.node.machine != target.node.machine || world.setup.has_replicas();
    let index = world.history.borrow_mut().begin_move(&[(slot, slot)], true, is_between_processes);
    let began = kernel::now();
    let mishaps = &mut Mishaps { timeout: dice.chance(20), cancellation: dice.chance(20) };
    // A follower refuses such a move. If a master becomes one, it must close the slot by itself.
    while world.writable(machine) == machine
        && advance(world, machine, slot, &target.myself.id, mishaps, dice).await.is_none()
    {
        checks::require(HEALS, kernel::now() < began + PATIENCE, || format!("slot {slot} cannot be moved"));
        kernel::sleep(POLL).await;
    }
    world.history.borrow_mut().moves[index].span.until = kernel::now();
    world.is_resharding.set(false);
    Some(())
}

/// Does what is left to bring `slot` to the shard of the node `id`. Returns `Some` if nothing was left.
async fn advance(
    world: &'static World,
    machine: usize,
    slot: u16,
    id: &str,
    mishaps: &mut Mishaps,
    dice: &mut Dice,
) -> Option<()> {
    let views = survey(world, machine).await;
    if views.len() < world.cluster_of(machine).len() {
        return None;
    }
    let named = views.iter().find(|view| view.myself.id == id)?;
    let master = named.myself.master.as_deref().unwrap_or(id);
    let target = views.iter().find(|view| view.myself.id == master && view.is_master())?;
    let set = async |node: Node, state: &str, id: &str| {
        world.order(node, format!("CLUSTER SETSLOT {slot} {state} {id}")).await.filter(Value::is_ok)
    };
    if target.owns(slot) {
        let is_behind = |view: &&View| {
            view.is_master()
                && (view.myself.open_slots.contains(&slot) || view.owns(slot) && view.node != target.node)
        };
        let Some(view) = views.iter().find(is_behind) else { return Some(()) };
        // A source that has restarted from a snapshot has old copies of the keys, and leaves them to the operator.
        let has_old_copies =
            !world.setup.appendonly && view.myself.importing.contains(&slot) && !view.owns(slot);
        if has_old_copies {
            world.order(view.node, format!("CLUSTER FLUSHSLOT {slot}")).await;
        }
        set(view.node, "NODE", master).await;
        // As in Redis, NODE does not end the MIGRATING of an owner that has keys. Its target has become its replica.
        if view.node == target.node || has_old_copies {
            world.order(view.node, format!("CLUSTER SETSLOT {slot} STABLE")).await;
        }
        return None;
    }
    let source = views.iter().find(|view| view.owns(slot))?;
    world.imports.set(world.imports.get() + 1);
    set(target.node, "IMPORTING", &source.myself.id).await?;
    set(source.node, "MIGRATING", master).await?;
    for database in 0..world.setup.databases {
        let mut connection = Connection::open(world, source.node, database).await?;
        let (count, pause) =
            (if mishaps.timeout { 200 } else { dice.pick(&[3, 10, 100]) }, dice.micros(10, 3000));
        loop {
            let Value::Array(keys) = connection.call(format!("CLUSTER GETKEYSINSLOT {slot} {count}")).await?
            else {
                return None;
            };
            if keys.is_empty() {
                break;
            }
            let times_out = std::mem::take(&mut mishaps.timeout);
            if times_out {
                world.history.borrow_mut().enter_outage(3 * POLL);
                world.machines[target.node.machine]
                    .running()?
                    .stall_core(usize::from(target.node.port - FIRST_PORT), 3 * POLL);
            }
            let timeout = if times_out { 1 } else { 15_000 };
            let (ip, port) = (address(target.node.machine), target.node.port);
            let migrate = Command::from(format!("MIGRATE {ip} {port}  {database} {timeout} REPLACE KEYS"));
            let reply = connection.call(keys.iter().map(Value::text).fold(migrate, Command::with)).await?;
            if let Some(error) = reply.error() {
                // After a failed save, a node takes no writes until one has succeeded.
                for node in [source.node, target.node].into_iter().filter(|_| error.contains("MISCONF")) {
                    world.order(node, "BGSAVE").await;
                }
                if times_out {
                    clients::use_slot(world, slot, database, dice).await;
                }
                return None;
            }
            // STABLE gives up the keys of a node that is failing.
            if std::mem::take(&mut mishaps.cancellation) && world.history.borrow().disturbances() == 0 {
                world.order(source.node, format!("CLUSTER SETSLOT {slot} STABLE")).await;
                clients::use_slot(world, slot, database, dice).await;
                return None;
            }
            kernel::sleep(pause).await;
        }
    }
    // A restart or a failover in between may have closed the slot, so that new keys were written at the source.
    let (source_now, target_now) = (View::of(world, source.node).await?, View::of(world, target.node).await?);
    if [source_now, target_now].iter().all(|view| view.is_master() && view.myself.open_slots.contains(&slot))
    {
        set(target.node, "NODE", master).await?;
        set(source.node, "NODE", master).await?;
    }
    None
}

/// Gives all slots of the last core of a standalone process to its first core.
async fn drain_last_core(world: &'static World, machine: usize) -> Option<()> {
    let views = survey(world, machine).await;
    let [first, .., last] = &views[..] else { return None };
    if !last.myself.slots.is_empty() {
        migrate_slots(world, &last.myself.slots, last.node, first).await;
    }
    Some(())
}

/// Leaves a core without slots, and lets the balancer run for long enough to notice.
pub async fn balance(world: &'static World, step: Step) {
    drain_last_core(world, step.machine).await;
    world.history.borrow_mut().begin_move(&[(0, SLOT_COUNT as u16 - 1)], false, false);
    let step = Step { length: step.length + Duration::from_secs(7), ..step };
    set_for_a_while(world, step, "slot-balance auto", "slot-balance off").await;
}

/// Restarts a standalone process with one core more or less, as the runbook says.
pub async fn change_cores(world: &'static World, step: Step, dice: &mut Dice) {
    if world.is_resharding.replace(true) {
        return;
    }
    let cores = world.machines[step.machine].cores.get();
    let grows = cores == 1 || cores < MOST_CORES && dice.chance(55);
    if !grows {
        drain_last_core(world, step.machine).await;
    }
    let cores = Some(if grows { cores + 1 } else { cores - 1 });
    shut_down(world, step.machine, Restart { cores, ..Restart::after(Ending::Shutdown, step.length) }, dice)
        .await;
    kernel::sleep(step.length + POLL).await;
    world.is_resharding.set(false);
}
