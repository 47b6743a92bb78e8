//! The clients that need no record of their own: they list keys, fill a cache, consume a stream, or subscribe.

use std::collections::BTreeSet;
use std::time::Duration;

use super::books::{Kind, Outcome, Reading, Sent, Source};
use super::checks::{self, COUNTS_RECEIVERS, ONE_CHANNEL};
use super::clients::is_log;
use super::connection::{Command, Connection, Node, Value};
use super::dice::Dice;
use super::plan::Step;
use super::requests::{Operation, Request, judge, write_as_subscriber};
use super::tally::NOT_FOLLOWED;
use super::world::World;

/// Counts, lists and scans the keys on the ingress of a process that has all slots.
pub async fn census(world: &'static World, step: Step, dice: &mut Dice) -> Option<()> {
    let database = dice.below(world.setup.databases);
    let mut connection = Connection::open(world, Node::ingress(step.machine), database).await?;
    let rounds = dice.between(3, 20);
    for _ in 0..rounds {
        let sent = Sent { connection: connection.id, at: world.stamp() };
        if dice.chance(20) {
            let keys = scan(&mut connection, dice.scale(20, 200)).await?;
            check_ballast(world, step.machine, database, sent, &keys);
        } else if dice.chance(30) {
            if let Value::Integer(size) = connection.call("DBSIZE").await? {
                checks::size_is_possible(
                    &world.history.borrow(),
                    size,
                    world.books.borrow().most_keys(database),
                );
            }
        } else if let [Value::Integer(size), Value::Array(keys)] =
            connection.transaction(&["DBSIZE", "KEYS *"]).await?.items()
        {
            checks::keys_count_once(&world.history.borrow(), keys, *size);
            check_ballast(world, step.machine, database, sent, keys);
        }
        kernel::sleep(step.length / rounds as u32).await;
    }
    Some(())
}

/// All keys that a full iteration returns. Returns `None` if a call fails.
async fn scan(connection: &mut Connection, count: usize) -> Option<Vec<Value>> {
    let (mut cursor, mut all) = ("0".to_owned(), Vec::new());
    loop {
        let reply = connection.call(format!("SCAN {cursor} COUNT {count}")).await?;
        let [next, keys] = reply.items() else { return None };
        all.extend_from_slice(keys.items());
        cursor = next.text().to_owned();
        if cursor == "0" {
            return Some(all);
        }
    }
}

/// Checks a list of all `keys` as a read of the ballast, if it is from the master.
fn check_ballast(world: &World, machine: usize, database: usize, sent: Sent, keys: &[Value]) {
    if !world.is_master_since(machine, sent.at) {
        return;
    }
    let keys: BTreeSet<&str> = keys.iter().map(Value::text).collect();
    judge(world, |judge| {
        let books = judge.books;
        for record in
            books.select(|record| matches!(record.kind, Kind::Ballast(_)) && record.database == database)
        {
            let is_whole = books.records[record].ballast().all(|key| keys.contains(key.as_str()));
            let fills =
                books.writes_of(record).filter(|write| write.adds() && write.outcome == Outcome::Applied);
            let found = fills.filter(|_| is_whole).map(|write| write.number).collect();
            let sides = [Some(found), None];
            judge.reading(&Reading {
                record,
                sent,
                sides,
                waiting: Vec::new(),
                source: Source::Master,
                node: Node::ingress(machine),
            });
        }
    });
}

/// Writes keys and hash fields that expire soon, and checks that a key is gone when its time is over.
pub async fn cache(world: &'static World, step: Step, dice: &mut Dice) -> Option<()> {
    let mut connection = Connection::open(world, Node::ingress(world.writable(step.machine)), 0).await?;
    let (rounds, longest) = (dice.between(5, 40), dice.pick(&[10, 1000, 10_000]));
    for _ in 0..rounds {
        let near = dice.pick(&world.books.borrow().select(|_| true));
        let key = format!(
            "{}:cache:{}:{}",
            world.books.borrow().records[near].keys[0],
            connection.id,
            dice.below(20)
        );
        let (ms, value) = (dice.scale(1, 300), "c".repeat(dice.scale(1, longest)));
        let line = match dice.below(4) {
            0 => format!("HSETEX {key}:hash PX {ms} FIELDS 1 {} {value}", dice.below(3)),
            1 => format!("HSETEX {key}:hash EX 100000 FIELDS 1 {} {value}", dice.below(3)),
            _ => format!("SET {key} {value} PX {ms}"),
        };
        world.history.borrow_mut().other_keys.extend([key.clone(), format!("{key}:hash")]);
        let written = kernel::now();
        if connection.call(line).await?.is_ok() && dice.chance(10) {
            kernel::sleep(Duration::from_millis(ms as u64 + 20)).await;
            let reply = connection.call(format!("GET {key}")).await?;
            checks::key_has_expired(&world.history.borrow(), &key, written, &reply);
        }
        kernel::sleep(step.length / rounds as u32).await;
    }
    Some(())
}

/// Reads and then writes keys with client-side caching. The invalidation must follow the reply to the write.
pub async fn tracker(world: &'static World, step: Step, dice: &mut Dice) -> Option<()> {
    let mut connection = Connection::open(world, Node::ingress(world.writable(step.machine)), 0).await?;
    connection.call("HELLO 3").await.filter(|reply| reply.error().is_none())?;
    connection.call("CLIENT TRACKING ON").await.filter(Value::is_ok)?;
    let rounds = dice.between(3, 12);
    for number in 0..rounds {
        let key = format!("tracked:{}:{number}", connection.id);
        world.history.borrow_mut().other_keys.insert(key.clone());
        connection.call(format!("GET {key}")).await.filter(|reply| *reply == Value::Null)?;
        let write = Command::from(format!("SET {key} 1"));
        let first = connection.call(write.clone()).await?;
        // A flush invalidates no key by name. A move of the slot may.
        let names_key = first.items().get(1).is_some_and(|keys| keys.items() == [Value::Text(key)]);
        checks::reply_fits(&write, &first, !names_key || !world.history.borrow().moves.is_empty());
        first.is_ok().then_some(())?;
        let second = connection.read(&write).await?;
        checks::reply_fits(
            &write,
            &second,
            second.items().first().is_some_and(|kind| kind.text() == "invalidate"),
        );
        kernel::sleep(step.length / rounds as u32).await;
    }
    Some(())
}

/// Adds to a stream, and reads and acknowledges in a consumer group. It stops if its stream is flushed or evicted.
pub async fn consumer(world: &'static World, step: Step, dice: &mut Dice) -> Option<()> {
    let start = world.stamp();
    let mut connection = Connection::open(world, Node::ingress(world.writable(step.machine)), 0).await?;
    let near = dice.pick(&world.books.borrow().select(|_| true));
    let key = format!("{}:stream:{}", world.books.borrow().records[near].keys[0], connection.id);
    world.history.borrow_mut().other_keys.insert(key.clone());
    let mut call = async |line: String| connection.call(line).await.filter(|reply| reply.error().is_none());
    call(format!("XGROUP CREATE {key} group 0 MKSTREAM")).await?;
    let (rounds, mut unacknowledged) = (dice.between(5, 40), 0);
    for number in 1..=rounds {
        call(format!("XADD {key} {number}-0 job {number}")).await?;
        let read = call(format!("XREADGROUP GROUP group worker STREAMS {key} >")).await?;
        match dice.chance(70) {
            true => _ = call(format!("XACK {key} group {number}-0")).await?,
            false => unacknowledged += 1,
        }
        if dice.chance(10) {
            // It gets no entry, and must be in the files and on the followers all the same.
            call(format!("XREADGROUP GROUP group idle{number} STREAMS {key} >")).await?;
        }
        let pending = call(format!("XPENDING {key} group")).await?;
        let exception = NOT_FOLLOWED.when(world.history.borrow().has_handover_since(start.tick));
        checks::group_remembers(&key, &read, &pending, unacknowledged, exception);
        kernel::sleep(step.length / rounds as u32).await;
    }
    Some(())
}

/// Publishes to many subscribers of one process, which must each get all messages whole and in order.
pub async fn subscribers(world: &'static World, step: Step, dice: &mut Dice) -> Option<()> {
    let (channel, node) = (format!("channel:{}", step.seed), world.some_port(step.machine, dice));
    let subscribe = Command::from(format!("SUBSCRIBE {channel}"));
    let mut publisher = Connection::open(world, world.some_port(step.machine, dice), 0).await?;
    let mut subscribers = Vec::new();
    for _ in 0..dice.scale(2, 100) {
        let mut connection = Connection::open(world, node, 0).await?;
        if connection.call(subscribe.clone()).await?.error().is_none() {
            subscribers.push(connection);
        }
    }
    let records = world.books.borrow().select(|record| is_log(record.kind) && record.database == 0);
    for (connection, record) in subscribers.iter_mut().zip(records) {
        write_as_subscriber(world, connection, Request::new(record, Operation::Add { side: 0 })).await?;
    }
    let (mut messages, longest) = (Vec::new(), 1_000_000 / subscribers.len().max(8));
    for number in 0..dice.between(1, 4) {
        let message = format!("{number}").repeat(dice.scale(longest / 20, longest));
        if let Value::Integer(_) = publisher.call(format!("PUBLISH {channel} {message}")).await? {
            messages.push(message);
        }
    }
    for connection in &mut subscribers {
        for message in &messages {
            let reply = connection.read(&subscribe).await?;
            checks::reply_fits(
                &subscribe,
                &reply,
                reply.items().last().is_some_and(|last| last.text() == message),
            );
        }
    }
    Some(())
}

/// Several clients of an ingress publish to one channel at once.
pub async fn publishers(world: &'static World, step: Step, dice: &mut Dice) -> Option<()> {
    let (node, channel) = (Node::ingress(world.writable(step.machine)), world.stamp().tick);
    let (subscribe, mut subscribers) = (Command::from(format!("SUBSCRIBE {channel}")), Vec::new());
    // It matches only this channel, but has no prefix in common with it.
    let pattern = String::from_iter(channel.to_string().chars().map(|digit| format!("[{digit}]")));
    let by_pattern = Command::from(format!("PSUBSCRIBE {pattern}"));
    for command in [&subscribe, &by_pattern].into_iter().cycle().take(dice.between(2, 5)) {
        let mut connection = Connection::open(world, node, 0).await?;
        connection.call(command.clone()).await.filter(|reply| reply.error().is_none())?;
        subscribers.push(connection);
    }
    let mut tasks = Vec::new();
    for _ in 0..dice.between(2, 4) {
        let connection = Connection::open(world, node, 0).await?;
        tasks.push(kernel::spawn(publish(world, connection, channel, step.length, Dice::new(dice.seed()))));
    }
    let mut sent = Vec::new();
    for task in tasks {
        sent.push(task.await);
    }
    let (sent, mut first) = (sent.into_iter().collect::<Option<Vec<_>>>()?, None);
    for connection in &mut subscribers {
        let mut got = Vec::new();
        for _ in sent.iter().flat_map(|own| &own.messages) {
            got.push(connection.read(&subscribe).await?.items().last()?.text().to_owned());
        }
        for Published { messages: own, .. } in &sent {
            let is_in_order = got.iter().filter(|message| own.contains(message)).eq(own);
            checks::require(ONE_CHANNEL, is_in_order, || format!("one sends {own:?}, and one gets {got:?}"));
        }
        let first = first.get_or_insert_with(|| got.clone());
        checks::require(ONE_CHANNEL, *first == got, || format!("one gets {first:?}, and another {got:?}"));
        let runs = got.chunk_by(|one, next| one == next).count();
        checks::require(ONE_CHANNEL, runs == BTreeSet::from_iter(&got).len(), || {
            format!("a transaction is torn in {got:?}")
        });
    }
    for count in sent.iter().flat_map(|own| &own.counts) {
        checks::require(COUNTS_RECEIVERS, *count == subscribers.len() as i64, || {
            format!("it counts {count} of {}", subscribers.len())
        });
    }
    Some(())
}

/// The acknowledged messages of a client, and the replies of PUBLISH that it has seen.
#[derive(Default)]
struct Published {
    messages: Vec<String>,
    counts: Vec<i64>,
}

/// Publishes by commands, scripts and transactions, which send their message twice.
async fn publish(
    world: &World,
    mut connection: Connection,
    channel: u64,
    length: Duration,
    mut dice: Dice,
) -> Option<Published> {
    const ROUNDS: u32 = 6;
    let (mut sent, start) = (Published::default(), kernel::now());
    for round in 0..ROUNDS {
        kernel::sleep((start + length * round / ROUNDS).saturating_sub(kernel::now())).await;
        let (mut lines, mut requests) = (Vec::new(), Vec::new());
        let count = dice.between(1, 3);
        for _ in 0..count {
            let [a, b] = [(); 2].map(|()| format!("published:{}", dice.below(8)));
            world.history.borrow_mut().other_keys.extend([a.clone(), b.clone()]);
            let message = world.stamp().tick.to_string();
            let publish = format!("PUBLISH {channel} {message}");
            // Others can publish while a script is suspended.
            let script = |key: &str| {
                let once = format!("redis.call('INCR',{key})redis.call('PUBLISH',ARGV[1],ARGV[2])");
                once.repeat(if world.setup.scripts_block() { 2 } else { 1 })
            };
            let request = match dice.below(12) {
                0 => format!("EVAL redis.call(unpack(ARGV)) 0 {publish}"),
                1 | 2 => format!("MULTI;{publish};INCR {a};INCR {b};{publish};EXEC"),
                3 => format!("MULTI;{publish};MSETNX {a} 0 {b} 0;{publish};EXEC"),
                // The manual allows these to overtake each other.
                _ if world.setup.has_parallel_scripts && count > 1 => publish,
                4 | 5 => format!("EVAL {} 1 {a} {channel} {message}", script("KEYS[1]")),
                6 => format!("EVAL {} 2 {a} {b} {channel} {message}", script("KEYS[2]")),
                7 => format!("EVAL {} 1 {{{a}}} {channel} {message}", script("KEYS[1]:sub(2,-2)")),
                8 => {
                    let (key, name) = match dice.below(3) {
                        0 => ("KEYS[1]", a.clone()),
                        1 => ("ARGV[3]", a.clone()),
                        _ => ("KEYS[1]:sub(2,-2)", format!("{{{a}}}")),
                    };
                    let counting =
                        script(key).replace("redis.call('PUB", "n=(redis.call('PUB").replace("[2])", "[2]))");
                    format!("EVAL local\tn\t{counting}return(n) 1 {name} {channel} {message} {b}")
                }
                _ => publish,
            };
            lines.extend(request.split(';').map(str::to_owned));
            requests.push((lines.len() - 1, vec![message; request.matches("PUBLISH").count()]));
        }
        let replies = connection.pipeline(&Vec::from_iter(lines.iter().map(String::as_str))).await?;
        for (last, messages) in requests {
            match replies[last].error() {
                None => sent.messages.extend(messages),
                Some(error) if error.starts_with("UNBLOCKED") || error.contains("killed") => return None,
                Some(_) => {}
            }
            match &replies[last] {
                // With `ingress-parallel-scripts yes`, a script counts only on its own core.
                Value::Integer(_) if world.setup.has_parallel_scripts && lines[last].contains("INCR") => {}
                Value::Integer(count) => sent.counts.push(*count),
                Value::Array(all) if let [Value::Integer(first), .., Value::Integer(second)] = all[..] => {
                    sent.counts.extend([first, second]);
                }
                _ => {}
            }
        }
    }
    Some(sent)
}
