//! The faults of machines, disks and the network. Each step undoes its own fault.

use std::time::Duration;

use kernel::{DiskFaults, Host, Link, Signal};

use super::connection::Node;
use super::dice::Dice;
use super::history::{Ending, Span};
use super::machine::Restart;
use super::plan::{Action, Step};
use super::setup::FIRST_PORT;
use super::topology::View;
use super::world::World;

/// Kills a server, or cuts the power of its machine. The supervisor starts it again.
pub fn crash(world: &World, index: usize, how: Ending, downtime: Duration) -> Option<()> {
    let machine = &world.machines[index];
    let process = machine.running()?;
    machine.expect_end(Restart::after(how, downtime));
    world.history.borrow_mut().has_handovers |= world.setup.has_replicas();
    match how {
        Ending::PowerCut | Ending::LostDisk => machine.host.power_cut(),
        _ => process.signal(Signal::Kill),
    }
    Some(())
}

/// Kills some servers of a new cluster at about the moment at which the first takes its slots.
pub async fn kill_while_forming(world: &'static World, step: Step, dice: &mut Dice) {
    let (node, latest) = (Node::core(step.machine, 0), dice.micros(100_000, 10_000_000));
    let has_role = |view: View| !view.myself.slots.is_empty() || !view.is_master();
    while kernel::now() < latest && !View::of(world, node).await.is_some_and(has_role) {
        kernel::sleep(Duration::from_millis(3)).await;
    }
    for machine in 0..world.setup.machines {
        if dice.chance(75) {
            crash(world, machine, Ending::Crash, step.length.min(Duration::from_millis(300)));
        }
    }
}

fn usual_disk(world: &World) -> DiskFaults {
    DiskFaults { fsync_delay: world.setup.fsync_delay, ..DiskFaults::default() }
}

pub fn usual_link(world: &World) -> Link {
    if world.setup.link_delay.is_zero() { Link::Up } else { Link::Slow(world.setup.link_delay) }
}

/// Makes the disks and the links as slow as the setup says.
pub fn slow_down(world: &World) {
    let hosts = || world.machines[..world.setup.machines].iter().map(|machine| machine.host);
    for host in hosts() {
        host.set_disk(usual_disk(world));
        hosts().filter(|other| *other != host).for_each(|other| host.set_link(other, usual_link(world)));
    }
}

/// Makes a disk full, failing or slow.
pub async fn disk(world: &'static World, step: Step, dice: &mut Dice) {
    let machine = &world.machines[step.machine];
    let mut faults = usual_disk(world);
    match step.action {
        Action::FullDisk => faults.free_bytes = Some(dice.scale(1, 50_000) as u64 - 1),
        Action::FailingDisk => faults.failing_fsyncs_percent = dice.pick(&[10, 50, 100]),
        _ => faults.fsync_delay = dice.micros(2000, 1_500_000),
    }
    let (free, failing, delay) = (faults.free_bytes, faults.failing_fsyncs_percent, faults.fsync_delay);
    kernel::note(format_args!(
        "disk {}: free {free:?}, {failing}% of fsyncs fail, delay {delay:?}",
        step.machine
    ));
    let fails = step.action != Action::SlowDisk;
    machine.change_files(|files| {
        files.unsynced_since = files.unsynced_since.min(kernel::now());
        files.failing_since = files.failing_since.or(fails.then(kernel::now));
    });
    machine.disk_errors.set(machine.disk_errors.get() + usize::from(fails));
    world.history.borrow_mut().has_disk_errors |= fails;
    // A node says nothing new until its nodes.conf is on disk, and SAVE blocks a core.
    world.history.borrow_mut().enter_outage(step.length + delay);
    machine.host.set_disk(faults);
    kernel::sleep(step.length).await;
    machine.host.set_disk(usual_disk(world));
    machine.disk_errors.set(machine.disk_errors.get() - usize::from(fails));
    kernel::note(format_args!("disk {} is healthy", step.machine));
}

/// Cuts or delays the links between a machine and some others, in one direction or in both.
pub async fn network(world: &'static World, step: Step, dice: &mut Dice) {
    let mut others: Vec<usize> = (0..world.setup.machines).filter(|other| *other != step.machine).collect();
    if dice.chance(40) {
        others = vec![dice.pick(&others)];
    }
    let (outward, inward) = dice.pick(&[(true, true), (true, true), (true, false), (false, true)]);
    let mut links = Vec::new();
    for other in others {
        links.extend(outward.then_some((step.machine, other)));
        links.extend(inward.then_some((other, step.machine)));
    }
    let delay = (step.action == Action::Delay).then(|| dice.micros(500, 200_000));
    // Replication and MIGRATE go on while only the bus is cut.
    let cut = if dice.chance(20) { Link::CutPorts(FIRST_PORT + 10_000) } else { Link::Cut };
    let link = delay.map_or(cut, Link::Slow);
    // A connection and a request on it take two round trips.
    world.history.borrow_mut().enter_outage(delay.map_or(step.length, |delay| 4 * delay));
    set_links(world, &links, link);
    kernel::sleep(step.length).await;
    set_links(world, &links, usual_link(world));
}

/// Changes the `links`, each of which leads from one machine to another.
pub fn set_links(world: &World, links: &[(usize, usize)], link: Link) {
    kernel::note(format_args!("the links {links:?} are {link:?}"));
    for (from, to) in links {
        world.machines[*from].host.set_link(world.machines[*to].host, link);
    }
}

/// Resets the connections between a machine and the clients or another machine.
pub fn reset(world: &World, step: Step, dice: &mut Dice) {
    let servers = (0..world.setup.machines).filter(|other| *other != step.machine);
    let others: Vec<Host> = servers.map(|other| world.machines[other].host).chain([world.clients]).collect();
    let other = dice.pick(&others);
    kernel::note(format_args!(
        "the connections between machine {} and {} are reset",
        step.machine,
        other.ip()
    ));
    world.history.borrow_mut().has_resets = true;
    world.machines[step.machine].host.reset_connections(other);
}

/// Keeps one core from running.
pub async fn stall(world: &'static World, step: Step, dice: &mut Dice) -> Option<()> {
    let machine = &world.machines[step.machine];
    let (process, core) = (machine.running()?, dice.below(machine.cores.get()));
    kernel::note(format_args!("core {core} of machine {} stalls for {:?}", step.machine, step.length));
    world.history.borrow_mut().enter_stall(step.machine, step.length);
    process.stall_core(core, step.length);
    kernel::sleep(step.length).await;
    Some(())
}

/// Keeps a whole process from running. It may stop again before it has read what it has missed.
pub async fn stop(world: &'static World, step: Step, dice: &mut Dice) -> Option<()> {
    let machine = &world.machines[step.machine];
    let process = machine.running()?;
    kernel::note(format_args!("machine {} is stopped for {:?}", step.machine, step.length));
    let relapse = dice.chance(30).then(|| (dice.micros(5, 1000), dice.micros(1_000_000, 1_400_000)));
    let longer = relapse.map_or(Duration::ZERO, |(running, stopped)| running + stopped);
    world.history.borrow_mut().enter_stall(step.machine, step.length + longer);
    world.history.borrow_mut().stop = Some((step.machine, Span::from_now(step.length)));
    process.signal(Signal::Stop);
    machine.change_files(|files| _ = files.stopped_since.get_or_insert(kernel::now()));
    kernel::sleep(step.length).await;
    process.signal(Signal::Cont);
    if let Some((running, stopped)) = relapse {
        kernel::sleep(running).await;
        kernel::note(format_args!("machine {} is stopped again for {stopped:?}", step.machine));
        process.signal(Signal::Stop);
        kernel::sleep(stopped).await;
        process.signal(Signal::Cont);
    }
    machine.change_files(|files| files.stopped_since = None);
    Some(())
}

/// Sets a clock wrong, and later right again. Pauses follow the clock, so a large step would stop the run.
pub async fn step_clock(world: &'static World, step: Step, dice: &mut Dice) {
    let (host, ms) = (world.machines[step.machine].host, dice.scale(10, 5000) as i64 * dice.pick(&[-1, 1]));
    kernel::note(format_args!(
        "the clock of machine {} is off by {ms} ms for {:?}",
        step.machine, step.length
    ));
    world.history.borrow_mut().has_clock_steps = true;
    host.step_clock(ms);
    kernel::sleep(step.length).await;
    host.step_clock(-ms);
}
