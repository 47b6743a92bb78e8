//! Workers of one consumer group that wait for several streams, and the producer of their jobs.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use super::checks::{ONCE, WHOLE, require};
use super::connection::{Connection, Node};
use super::dice::Dice;
use super::plan::Step;
use super::world::World;

const POLL: Duration = Duration::from_micros(300);

/// What the workers have got.
#[derive(Default)]
struct Deliveries {
    jobs: RefCell<BTreeSet<String>>,
    /// One of them has had an error or lost its connection, so a job may never arrive.
    has_ended: Cell<bool>,
}

/// Adds jobs, and often waits until the workers have all. A worker that is not woken then fails the check that requests end.
pub async fn produce(world: &'static World, step: Step, dice: &mut Dice) -> Option<()> {
    let node = Node::ingress(world.writable(step.machine));
    let mut producer = Connection::open(world, node, 0).await?;
    let streams = [0, 1, 2].map(|number| {
        let near = dice.pick(&world.books.borrow().select(|_| true));
        format!("{}:jobs:{}:{number}", world.books.borrow().records[near].keys[0], producer.id)
    });
    world.history.borrow_mut().other_keys.extend(streams.clone());
    for stream in &streams {
        producer.call(format!("XGROUP CREATE {stream} group 0 MKSTREAM")).await?.is_ok().then_some(())?;
    }
    let (deliveries, mut workers) = (Rc::new(Deliveries::default()), Vec::new());
    for _ in 0..dice.between(1, 4) {
        let (streams, deliveries, acknowledges) = (streams.clone(), deliveries.clone(), dice.chance(50));
        workers.push(kernel::spawn(async move {
            work(world, node, &streams, &deliveries, acknowledges).await;
            deliveries.has_ended.set(true);
        }));
    }
    let (rounds, mut added) = (dice.between(5, 30), 0);
    for round in 0..rounds {
        let (first, offset) = (dice.below(3), dice.between(1, 2));
        let (a, b) = (&streams[first], &streams[(first + offset) % 3]);
        let add = |key: usize| format!("redis.call('XADD',KEYS[{key}],'*','pair',ARGV[1])");
        let (request, jobs) = match dice.below(6) {
            0 => (format!("MULTI;XADD {a} * pair {round};XADD {b} * pair {round};EXEC"), 1),
            1 => (format!("EVAL {}{} 2 {a} {b} {round}", add(1), add(2)), 1),
            2 => (format!("XADD {a} * single {round}a;XADD {b} * single {round}b"), 2),
            _ => (format!("XADD {a} * single {round}"), 1),
        };
        let replies = producer.pipeline(&Vec::from_iter(request.split(';'))).await;
        if replies.is_none_or(|replies| replies.iter().any(|reply| reply.error().is_some())) {
            break;
        }
        added += jobs;
        let waits = round + 1 == rounds || dice.chance(50);
        while waits && deliveries.jobs.borrow().len() < added && !deliveries.has_ended.get() {
            kernel::sleep(POLL).await;
        }
        kernel::sleep(step.length * dice.below(3) as u32 / rounds as u32).await;
    }
    workers.into_iter().for_each(kernel::Task::cancel);
    Some(())
}

/// Takes all new entries with each call, so the two entries of a pair must come together.
async fn work(
    world: &'static World,
    node: Node,
    streams: &[String],
    deliveries: &Deliveries,
    acknowledges: bool,
) -> Option<()> {
    let (mut connection, mut lines) = (Connection::open(world, node, 0).await?, Vec::new());
    let read =
        format!("XREADGROUP GROUP group {} BLOCK 0 STREAMS {} > > >", connection.id, streams.join(" "));
    loop {
        let pipeline = Vec::from_iter(lines.iter().chain([&read]).map(String::as_str));
        let reply = connection.pipeline(&pipeline).await?.pop().filter(|reply| reply.error().is_none())?;
        let mut jobs = Vec::new();
        lines.clear();
        for stream in reply.items() {
            for entry in stream.items()[1].items() {
                let (id, fields) = (entry.items()[0].text(), entry.items()[1].items());
                lines.extend(acknowledges.then(|| format!("XACK {} group {id}", stream.items()[0].text())));
                jobs.push((fields[1].text(), if fields[0].text() == "pair" { 2 } else { 1 }));
            }
        }
        require(WHOLE, !jobs.is_empty(), || format!("{read} gets {reply}"));
        for (job, entries) in BTreeSet::from_iter(&jobs) {
            let count = jobs.iter().filter(|(other, _)| other == job).count();
            require(WHOLE, count == *entries, || {
                format!("{read} gets {count} entries of job {job}: {reply}")
            });
            let is_new = deliveries.jobs.borrow_mut().insert(job.to_string());
            require(ONCE, is_new, || format!("{read} gets job {job}, which was delivered before"));
        }
    }
}
