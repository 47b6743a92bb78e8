//! Reads from the processes that are replicas as a whole, breaks their links, and compares them with the master.

use std::time::Duration;

use kernel::Process;

use super::books::{Kind, Reading, Sent, Source};
use super::checks::{self, PATIENCE, REPLICAS_EQUAL, Unmet};
use super::connection::{Command, Connection, Node};
use super::dice::Dice;
use super::plan::Step;
use super::requests::{judge, parse_reading, reading};
use super::rest::{answer, consumers, digest, eventually};
use super::world::World;

/// Reads `records` in one transaction, and checks that they show one moment of the master. Returns whether the follower
/// has served the read, and `None` if the connection has ended.
async fn read(world: &World, connection: &mut Connection, records: &[usize]) -> Option<bool> {
    let only_side =
        |record: usize| matches!(world.books.borrow().records[record].kind, Kind::Ballast(_)).then_some(0);
    let sides = |record: usize| 0..if only_side(record).is_some() { 1 } else { 2 };
    let line = |record: usize, side| reading(&world.books.borrow().records[record], side);
    let lines: Vec<String> =
        records.iter().flat_map(|record| sides(*record).map(|side| line(*record, side))).collect();
    let (machine, sent) = (connection.node.machine, Sent { connection: connection.id, at: world.stamp() });
    let reply = connection.transaction(&lines.iter().map(String::as_str).collect::<Vec<_>>()).await?;
    let command = Command::from(&lines[0]);
    if let Some(error) = reply.error() {
        judge(world, |judge| {
            judge.error(connection.node, &judge.books.records[records[0]], None, &command, error)
        });
        return Some(false);
    }
    checks::reply_fits(&command, &reply, reply.items().len() == lines.len());
    let readings = judge(world, |judge| {
        let mut rest = reply.items();
        let parse = |record: &usize| {
            let replies = rest.split_off(..sides(*record).len())?;
            parse_reading(judge, connection.node, *record, only_side(*record), sent, Source::Replica, replies)
        };
        let readings: Option<Vec<Reading>> = records.iter().map(parse).collect();
        checks::reply_fits(&command, &reply, readings.is_some());
        let mut readings = readings.unwrap_or_default();
        // The AOF of a former master has no order among the writes that it took on the ports of its cores.
        let shown = readings.iter().flat_map(Reading::shown).map(|number| &judge.books.writes[number]);
        let ticks = shown
            .filter(|write| write.is_to_ingress || write.machine != machine)
            .map(|write| write.sent.at.tick);
        let source = Source::Follower { machine, latest: ticks.max().unwrap_or(0) };
        for reading in &mut readings {
            reading.source = source;
            judge.reading(reading);
        }
        readings
    });
    world.books.borrow_mut().enter_gaps(&readings);
    // The next process of this machine may have less.
    if connection.process.exit().is_none() {
        world.books.borrow_mut().enter_reached(&readings, world.stamp());
    }
    Some(true)
}

/// Reads all records of a machine, one database at a time. Returns `None` if it does not serve them.
pub async fn read_all(world: &'static World, machine: usize) -> Option<()> {
    for database in 0..world.setup.databases {
        let records = world.books.borrow().select(|record| record.database == database);
        if !records.is_empty() {
            let mut connection = Connection::open(world, Node::ingress(machine), database).await?;
            read(world, &mut connection, &records).await?.then_some(())?;
        }
    }
    Some(())
}

/// A client that reads some records of a follower again and again, and now and then tries to write.
pub async fn reader(world: &'static World, step: Step, dice: &mut Dice) -> Option<()> {
    let followers = world.followers();
    let machine = if followers.contains(&step.machine) { step.machine } else { dice.pick(&followers) };
    let (database, share) = (dice.below(world.setup.databases), dice.pick(&[10, 40, 100]));
    let mut connection = Connection::open(world, Node::ingress(machine), database).await?;
    let (all, rounds) =
        (world.books.borrow().select(|record| record.database == database), dice.between(5, 30));
    for _ in 0..rounds {
        let records: Vec<usize> = all.iter().copied().filter(|_| dice.chance(share)).collect();
        if !records.is_empty() {
            read(world, &mut connection, &records).await?;
        }
        if dice.chance(10) && world.master.get() != machine {
            let (sent, node) = (world.stamp(), world.some_port(machine, dice));
            let reply = world.ask(node, format!("DEL nothing:{}", dice.below(100))).await?;
            checks::follower_refuses(&world.history.borrow(), node, sent, &reply);
        }
        kernel::sleep(step.length * dice.below(200) as u32 / 100 / rounds as u32).await;
    }
    Some(())
}

/// Reads a record from a follower, if there is one, a few times in a row.
pub async fn look_on(world: &'static World, record: usize, gap: Duration) -> Option<()> {
    let (machine, database) = (*world.followers().first()?, world.books.borrow().records[record].database);
    let mut connection = Connection::open(world, Node::ingress(machine), database).await?;
    for _ in 0..6 {
        read(world, &mut connection, &[record]).await?;
        kernel::sleep(gap).await;
    }
    Some(())
}

/// Reads a follower as soon as it has loaded its files, because the full sync is about to replace their data.
pub async fn read_after_start(world: &'static World, machine: usize, process: Process) {
    let began = kernel::now();
    while process.exit().is_none()
        && kernel::now() < began + PATIENCE
        && read_all(world, machine).await.is_none()
    {
        kernel::sleep(Duration::from_micros(200) + (kernel::now() - began) / 20).await;
    }
}

/// Reads a record from all followers at once, to see that as many have its writes as WAIT has counted.
pub async fn read_after_wait(world: &'static World, record: usize) {
    let (asked, followers) = (world.stamp(), world.followers());
    let database = world.books.borrow().records[record].database;
    let ask = async move |machine: usize| {
        let mut connection = Connection::open(world, Node::ingress(machine), database).await?;
        read(world, &mut connection, &[record]).await?.then_some(())?;
        connection.process.exit().is_none().then_some(machine)
    };
    let tasks: Vec<_> =
        followers.iter().copied().map(|machine| kernel::spawn(async move { ask(machine).await })).collect();
    let mut answered = Vec::new();
    for task in tasks {
        answered.extend(task.await);
    }
    judge(world, |judge| judge.wait_has_counted(record, asked, &followers, &answered));
}

/// Closes the links of a process to its master or its followers. They come back with a partial or a full sync.
pub async fn resync(world: &'static World, step: Step, dice: &mut Dice) {
    let node = Node::ingress(step.machine);
    if dice.chance(50) {
        let other = if world.master.get() == step.machine || dice.chance(20) { "replica" } else { "master" };
        world.order(node, format!("CLIENT KILL TYPE {other}")).await;
        return;
    }
    world.history.borrow_mut().has_resyncs = true;
    world.order(node, format!("CONFIG SET repl-diskless-sync-delay {}", dice.pick(&[0, 0, 0, 1]))).await;
    world.order(node, "DEBUG CHANGE-REPL-ID").await;
    // On a link that stayed, the two ends would have different IDs for good.
    for other in ["replica", "master"] {
        eventually(async || answer(world, node, format!("CLIENT KILL TYPE {other}")).await).await;
    }
}

/// Checks that all followers have the offset and the data of the master.
pub async fn compare(world: &'static World) -> Result<(), Unmet> {
    let master = Node::ingress(world.master.get());
    for node in world.followers().into_iter().map(Node::ingress) {
        let of_master = answer(world, master, "INFO replication").await?;
        checks::follower_is_in_step(node, &answer(world, node, "INFO replication").await?, &of_master)?;
        let data = async |node: Node| {
            Ok::<_, Unmet>(digest(world, node).await? + " and " + &consumers(world, node.machine).await?)
        };
        let (wanted, found) = (data(master).await?, data(node).await?);
        if wanted != found {
            return Err((REPLICAS_EQUAL, format!("{master} has {wanted}; {node} has {found}")));
        }
        kernel::count(REPLICAS_EQUAL);
    }
    Ok(())
}
