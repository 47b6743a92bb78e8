//! The two ways in which the operator makes a follower the master: REPLICAOF NO ONE, as Sentinel does, and FAILOVER.
//!
//! The clients turn to the new master only when the old one takes no more writes. So there is one history of writes,
//! of which a promotion may cut off the end.

use std::time::Duration;

use super::books::{Outcome, Write};
use super::checks::{self, HEALS, Unmet};
use super::connection::{Command, Connection, Node, Value};
use super::dice::Dice;
use super::history::{End, Ending, Handover};
use super::plan::{Action, Step};
use super::rest::{answer, eventually};
use super::setup::{INGRESS_PORT, address};
use super::world::World;
use super::{faults, followers};

/// Takes one of the two steps, unless another is under way.
pub async fn hand_over(world: &'static World, step: Step, dice: &mut Dice) {
    if world.is_handing_over.replace(true) {
        return;
    }
    match step.action {
        Action::Promote => promote(world, step, dice).await,
        _ => switch_roles(world, step, dice).await,
    };
    world.is_handing_over.set(false);
}

fn begin(world: &World, promoted: Option<usize>) {
    let (kept, taken_back) = Default::default();
    let handover = Handover { promoted, kept, taken_back, over: None, has_succeeded: false };
    world.history.borrow_mut().handovers.push(handover);
}

/// Ends a handover, and sends the clients to `master`.
fn finish(world: &World, master: usize) {
    kernel::note(format_args!("the clients write to machine {master}"));
    let (mut history, books) = (world.history.borrow_mut(), world.books.borrow());
    let handover = history.handovers.last_mut().expect("it has begun");
    let kept = books.writes.iter().filter(|write| write.reached[master].is_some());
    handover.kept = kept.map(|write| write.number).collect();
    handover.over = Some(world.stamp());
    handover.has_succeeded = world.master.replace(master) != master;
}

/// The order that gives a running process the role which its next start would have.
fn replicaof(world: &World, machine: usize) -> Command {
    match world.machines[machine].follows.get() {
        Some(master) => format!("REPLICAOF {} {INGRESS_PORT}", address(master)).into(),
        None => "REPLICAOF NO ONE".into(),
    }
}

/// Gives a process its role, and insists until it has it or has ended. Returns its reply to INFO right afterwards.
async fn assign_role(world: &'static World, machine: usize) -> Option<Value> {
    let (process, node) = (world.machines[machine].running()?, Node::ingress(machine));
    let (order, info) = (replicaof(world, machine), Command::from("INFO replication stats"));
    let attempt = async || {
        let mut connection = Connection::open(world, node, 0).await?;
        kernel::note(format_args!("to {node}: {order}"));
        connection.send([&order, &info]);
        Some((connection.read(&order).await?, connection.read(&info).await?))
    };
    eventually(async || match attempt().await {
        _ if process.exit().is_some() => Ok(None),
        Some((reply, info)) if reply.text().starts_with("OK") => Ok(Some(info)),
        Some((reply, _)) => {
            // A FAILOVER whose connection was reset can begin after INFO has shown none.
            if reply.error().is_some_and(|error| error.contains("while failing over")) {
                kernel::count("a FAILOVER that has begun late is aborted");
                world.order(node, "FAILOVER ABORT").await;
            }
            Err((HEALS, format!("{node} refuses {order}: {reply}")))
        }
        None => Err((HEALS, format!("{node} does not answer"))),
    })
    .await
}

/// Promotes any follower that answers, and points the others at it. The old master may be killed first.
async fn promote(world: &'static World, step: Step, dice: &mut Dice) -> Option<()> {
    let (old, new) = (world.master.get(), dice.pick(&world.followers()));
    world.ask(Node::ingress(new), "PING").await?;
    let process = world.machines[new].running()?;
    // A write from its last time as the master would be applied beside those of the present one.
    let is_on_its_way =
        |write: &Write| write.machine == new && write.outcome == Outcome::Unknown && write.over.is_none();
    if world.books.borrow().writes.iter().any(is_on_its_way) {
        kernel::count("a promotion is left out, because a write is still on its way to that follower");
        return None;
    }
    begin(world, Some(new));
    world.machines.iter().take(world.setup.machines).for_each(|machine| machine.follows.set(Some(new)));
    world.machines[new].follows.set(None);
    if world.machines[old].running().is_none() {
        let ends = &mut world.history.borrow_mut().ends;
        let is_down = |end: &&mut End| end.machine == old && end.down.until >= kernel::now();
        ends.iter_mut().filter(is_down).for_each(|end| end.is_of_follower = true);
    } else if dice.chance(60) {
        faults::crash(world, old, dice.pick(&[Ending::Crash, Ending::Crash, Ending::PowerCut]), step.length);
        kernel::sleep(dice.micros(20, 100_000)).await;
    }
    let before = assign_role(world, new).await;
    // This checks what WAIT has counted, and finds more writes that must not be lost from now on.
    followers::read_all(world, new).await;
    let began = kernel::now();
    let mut asked = Vec::from_iter(assign_role(world, old).await);
    let is_old_up = !asked.is_empty();
    finish(world, new);
    for machine in world.followers().into_iter().filter(|machine| *machine != old) {
        asked.extend(assign_role(world, machine).await);
    }
    // Only as long as its link is down does a follower tell what it asks for.
    asked.retain(|info| info.field("master_link_status") == "down");
    eventually(async || all_are_linked(world).await).await;
    let after = world.ask(Node::ingress(new), "INFO replication stats").await?;
    let history = world.history.borrow();
    let has_ended = |machine: usize| (machine != old || is_old_up) && history.has_ended_since(machine, began);
    if process.exit().is_none() && !history.has_resyncs && !(0..world.setup.machines).any(has_ended) {
        checks::followers_resume(&before?, &after, &asked);
    }
    Some(())
}

async fn all_are_linked(world: &'static World) -> Result<(), Unmet> {
    for node in world.followers().into_iter().map(Node::ingress) {
        if answer(world, node, "INFO replication").await?.field("master_link_status") != "up" {
            return Err((HEALS, format!("{node} does not follow the new master")));
        }
    }
    Ok(())
}

/// Closes the connection on which a PSYNC FAILOVER of `old` may still be on its way. As in Valkey, that would promote
/// the follower even after a later REPLICAOF.
async fn close_handshake(world: &'static World, old: usize, follower: usize) {
    let Some(process) = world.machines[follower].running() else { return };
    let order = format!("CLIENT KILL TYPE normal IP {}", address(old));
    let closed = eventually(async || match process.exit() {
        Some(_) => Ok(Value::Null),
        None => answer(world, Node::ingress(follower), &order).await,
    });
    if let Value::Integer(1..) = closed.await {
        kernel::count("the handshake of an interrupted FAILOVER is closed");
    }
}

/// Sends FAILOVER, and waits for its end. The old master has all writes either way, so it stays if anything is in doubt.
async fn switch_roles(world: &'static World, step: Step, dice: &mut Dice) -> Option<()> {
    let (old, began) = (world.master.get(), kernel::now());
    let (process, node) = (world.machines[old].running()?, Node::ingress(old));
    let mut order = "FAILOVER".to_owned();
    if dice.chance(50) {
        order += &format!(" TO {} {INGRESS_PORT}", address(dice.pick(&world.followers())));
    }
    if dice.chance(50) {
        order += &format!(" TIMEOUT {}", dice.scale(1, 1000));
    }
    begin(world, None);
    world.order(node, order).await;
    let patience = if dice.chance(15) { step.length / 10 } else { Duration::from_secs(2) };
    let info = eventually(async || {
        if process.exit().is_some() {
            return Ok(Value::Null);
        }
        let info = answer(world, node, "INFO replication").await?;
        if info.field("master_failover_state") == "no-failover" {
            return Ok(info);
        }
        if kernel::now() > began + patience {
            world.order(node, "FAILOVER ABORT").await;
        }
        Err((HEALS, format!("the FAILOVER of {node} does not end")))
    })
    .await;
    let is_new = |machine: &usize| {
        let has_run = world.machines[*machine].running().is_some()
            && !world.history.borrow().has_ended_since(*machine, began);
        info.field("master_host") == address(*machine).to_string() && has_run && process.exit().is_none()
    };
    if let Some(new) = world.followers().into_iter().find(is_new) {
        kernel::count("FAILOVER has switched the roles");
        world.machines[old].follows.set(Some(new));
        world.machines[new].follows.set(None);
        finish(world, new);
        return Some(());
    }
    // An abort or a crash can leave two masters, or none.
    assign_role(world, old).await;
    for machine in world.followers() {
        close_handshake(world, old, machine).await;
        assign_role(world, machine).await;
    }
    let is_elsewhere = |write: &&Write| write.machine != old && write.sent.at.time >= began;
    let taken_back =
        world.books.borrow().writes.iter().filter(is_elsewhere).map(|write| write.number).collect();
    world.history.borrow_mut().handovers.last_mut()?.taken_back = taken_back;
    finish(world, old);
    Some(())
}
