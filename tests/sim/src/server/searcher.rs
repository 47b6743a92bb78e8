//! A client that writes hashes or JSON documents, and compares its searches with a scan of its keys. In a cluster it follows
//! redirections, and searches on any node.

use std::collections::{BTreeMap, BTreeSet};

use super::checks::{self, INDEX_IS_TRUE};
use super::connection::{Connection, Node, Value};
use super::dice::Dice;
use super::functions;
use super::plan::Step;
use super::tally::{NOT_FOLLOWED, OLD_TIME, STALE_READ};
use super::world::World;

const FIELDS: [(&str, &str); 4] = [
    ("n", "NUMERIC"),
    ("color", "TAG"),
    ("text", "TEXT"),
    ("v", "VECTOR FLAT 6 TYPE INT8 DIM 1 DISTANCE_METRIC L2"),
];

/// The documents by their keys. All fields of one follow from its number, which is below 26.
type Scan<'a> = Vec<(&'a str, u8)>;

fn color(n: u8) -> &'static str {
    if n.is_multiple_of(3) { "blue" } else { "red" }
}

/// How many of its three words are "dogs".
fn dogs(n: u8) -> usize {
    usize::from(n % 4)
}

/// A query, and the words of its reply.
type Query = (&'static str, fn(&Scan<'_>) -> Vec<String>);

const QUERIES: [Query; 7] = [
    ("FT.SEARCH index @color:{red} NOCONTENT LIMIT 0 99", |scan| {
        page(scan, 99, |n| (color(n) == "red").then_some(0))
    }),
    // Equal texts have equal scores only if all parts use the same statistics.
    ("FT.SEARCH index dog NOCONTENT LIMIT 0 9", |scan| page(scan, 9, |n| (dogs(n) > 0).then(|| 3 - dogs(n)))),
    ("FT.SEARCH index @n:[5\t20] NOCONTENT SORTBY n DESC LIMIT 0 4", |scan| {
        page(scan, 4, |n| (5..=20).contains(&n).then(|| usize::from(20 - n)))
    }),
    ("FT.SEARCH index *=>[KNN\t3\t@v\t$q] NOCONTENT DIALECT 2 PARAMS 2 q k", |scan| {
        let mut words = page(scan, 3, |n| Some(n.abs_diff(b'k' - b'a').into()));
        words[0] = scan.len().min(3).to_string();
        words
    }),
    ("FT.AGGREGATE index * SORTBY 1 @n MAX 99", |scan| {
        let mut numbers = Vec::from_iter(scan.iter().map(|(_, n)| *n));
        numbers.sort_unstable();
        [scan.len().to_string()]
            .into_iter()
            .chain(numbers.iter().flat_map(|n| ["n".into(), n.to_string()]))
            .collect()
    }),
    ("FT.HYBRID index SEARCH dog VSIM @v k COMBINE RRF 2 WINDOW 3 LOAD 1 @__key SORTBY 1 @__key", |scan| {
        let sides = [
            page(scan, 3, |n| (dogs(n) > 0).then(|| 3 - dogs(n))),
            page(scan, 3, |n| Some(n.abs_diff(b'k' - b'a').into())),
        ];
        let keys = BTreeSet::from_iter(sides.iter().flat_map(|words| &words[1..]));
        let start = ["total_results".into(), keys.len().to_string(), "results".into()];
        start.into_iter().chain(keys.into_iter().flat_map(|key| ["__key".into(), key.clone()])).collect()
    }),
    ("FT.TAGVALS index color", |scan| {
        BTreeSet::from_iter(scan.iter().map(|(_, n)| color(*n).into())).into_iter().collect()
    }),
];

/// The number of documents that have a rank, and the keys of the first.
fn page(scan: &Scan<'_>, count: usize, rank: fn(u8) -> Option<usize>) -> Vec<String> {
    let found = BTreeSet::from_iter(scan.iter().filter_map(|(key, n)| Some((rank(*n)?, *key))));
    [found.len().to_string()]
        .into_iter()
        .chain(found.iter().take(count).map(|(_, key)| key.to_string()))
        .collect()
}

fn words(reply: &Value) -> Vec<String> {
    match reply {
        // What follows in the reply of FT.HYBRID varies.
        Value::Array(items) => items.iter().flat_map(words).take_while(|word| word != "warnings").collect(),
        Value::Integer(number) => vec![number.to_string()],
        _ => vec![reply.text().into()],
    }
}

/// What the replies to a read of each key say, after the FILTER of the index. `None` if a read has failed.
fn scanned<'a>(keys: &'a [String], replies: &[Value]) -> Option<Scan<'a>> {
    let is_whole =
        replies.len() >= keys.len() && replies[..keys.len()].iter().all(|reply| reply.error().is_none());
    let found =
        keys.iter().zip(replies).filter_map(|(key, reply)| Some((key.as_str(), reply.text().parse().ok()?)));
    is_whole.then(|| found.filter(|(_, n)| *n != 13).collect())
}

struct Searcher {
    world: &'static World,
    machine: usize,
    is_json: bool,
    connections: BTreeMap<Node, Connection>,
}

pub async fn search(world: &'static World, step: Step, dice: &mut Dice) {
    let mut keys = Vec::from_iter((0..dice.between(4, 24)).map(|number| {
        let near = dice.pick(&world.books.borrow().select(|_| true));
        format!("doc:{}:{number}", world.books.borrow().records[near].keys[0])
    }));
    keys.sort_unstable();
    world.history.borrow_mut().other_keys.extend(keys.clone());
    let (start, machine, is_json) = (world.stamp(), world.writable(step.machine), dice.chance(50));
    let (mut searcher, rounds) =
        (Searcher { world, machine, is_json, connections: BTreeMap::new() }, dice.between(5, 30));
    for round in 0..rounds {
        let outcome = async {
            searcher.write(&keys, round, dice).await?;
            searcher.compare(&keys, start.tick, dice).await
        };
        match outcome.await {
            None if world.setup.is_standalone() => return,
            None => searcher.machine = dice.below(world.setup.machines),
            Some(()) => {}
        }
        if kernel::now() > start.time + 2 * step.length {
            return;
        }
        kernel::sleep(step.length / rounds as u32).await;
    }
}

impl Searcher {
    /// Sends a pipeline, and returns its last reply.
    async fn send(&mut self, node: Node, lines: &[&str]) -> Option<Value> {
        let mut connection = match self.connections.remove(&node) {
            Some(connection) => connection,
            None => Connection::open(self.world, node, 0).await?,
        };
        let reply = connection.pipeline(lines).await?.pop();
        self.connections.insert(node, connection);
        reply
    }

    /// Sends a command to the master of its keys.
    async fn call(&mut self, line: &str) -> Option<Value> {
        let mut node = if self.world.setup.is_standalone() {
            Node::ingress(self.machine)
        } else {
            Node::core(self.machine, 0)
        };
        let mut reply = self.send(node, &[line]).await?;
        for _ in 0..4 {
            let error = Vec::from_iter(reply.error().unwrap_or_default().split(' '));
            let [code @ ("MOVED" | "ASK"), _, target] = error[..] else { break };
            node = node.resolve(target)?;
            reply = self.send(node, &["ASKING", line][usize::from(code == "MOVED")..]).await?;
        }
        Some(reply)
    }

    async fn write(&mut self, keys: &[String], round: usize, dice: &mut Dice) -> Option<()> {
        if self.world.setup.is_standalone() {
            functions::change(self.world, self.machine, round, dice).await?;
        }
        if dice.chance(3) {
            self.call("FT.DROPINDEX index DD").await?;
        }
        let (kind, path) = if self.is_json { ("JSON", "$.") } else { ("HASH", "") };
        let schema = FIELDS.map(|(name, options)| format!("{path}{name} AS {name} {options}")).join(" ");
        // It fails unless this is the first time, or the index was dropped.
        self.call(&format!("FT.CREATE index ON {kind} PREFIX 1 doc: FILTER @n!=13 SCHEMA {schema}")).await?;
        for _ in 0..if round == 0 { keys.len() } else { dice.between(1, 6) } {
            let (key, n) = (dice.pick(keys), dice.below(26) as u8);
            let (color, text, v) =
                (color(n), "dogs,".repeat(dogs(n)) + &"cat,".repeat(3 - dogs(n)), b'a' + n);
            let fields = format!(r#""n":{n},"color":"{color}","text":"{text}","v":[{v}]"#);
            let line = match dice.below(10) {
                0 => format!("DEL {key}"),
                1 => format!("PEXPIRE {key} {}", dice.scale(1, 300)),
                2 => format!("RENAME {key} {}", dice.pick(keys)),
                3..=5 if self.is_json => format!("JSON.MERGE {key} $ {{{fields}}}"),
                _ if self.is_json => format!(
                    r#"JSON.SET {key} $ {{{fields},"padding":[{}0]}}"#,
                    "0,".repeat(dice.scale(1, 4000))
                ),
                _ => format!("HSET {key} n {n} color {color} text {text} v {}", char::from(v)),
            };
            self.call(&line).await?;
        }
        Some(())
    }

    /// Reads each key. A single process does that in a transaction, and then runs `query` in it.
    async fn read(&mut self, keys: &[String], query: &str) -> Option<Vec<Value>> {
        let read = |key| if self.is_json { format!("JSON.GET {key} .n") } else { format!("HGET {key} n") };
        let (reads, mut replies) = (Vec::from_iter(keys.iter().map(read)), Vec::new());
        if self.world.setup.is_standalone() {
            let lines = Vec::from_iter(
                ["MULTI"].into_iter().chain(reads.iter().map(String::as_str)).chain([query, "EXEC"]),
            );
            return Some(self.send(Node::ingress(self.machine), &lines).await?.items().to_vec());
        }
        for read in reads {
            replies.push(self.call(&read).await?);
        }
        Some(replies)
    }

    /// The reply to an aggregation, from a cursor that is read on any port of the machine.
    async fn read_pages(&mut self, mut node: Node, query: &str, dice: &mut Dice) -> Option<Value> {
        let (mut line, mut whole) = (format!("{query} WITHCURSOR COUNT {}", dice.between(1, 9)), Vec::new());
        loop {
            let reply = self.send(node, &[&line]).await?;
            let [page, Value::Integer(id)] = reply.items() else { return None };
            whole.extend_from_slice(&page.items()[usize::from(!whole.is_empty())..]);
            if *id == 0 {
                return Some(Value::Array(whole));
            }
            (node, line) = (self.world.some_port(node.machine, dice), format!("FT.CURSOR READ index {id}"));
        }
    }

    async fn compare(&mut self, keys: &[String], start: u64, dice: &mut Dice) -> Option<()> {
        let (world, (query, answer)) = (self.world, dice.pick(&QUERIES));
        let (before, mut replies) = (self.read(keys, "PING").await?, Vec::new());
        for _ in 0..dice.between(1, 4) {
            let node = if world.setup.is_standalone() {
                world.some_port(self.machine, dice)
            } else {
                dice.pick(&world.cores())
            };
            replies.extend(match query.starts_with("FT.AGGREGATE") && dice.chance(50) {
                true => self.read_pages(node, query, dice).await,
                false => self.send(node, &[query]).await,
            });
        }
        let after = self.read(keys, query).await?;
        let Some(scan) = scanned(keys, &after) else { return Some(()) };
        let history = world.history.borrow();
        // The scan and the search may then have come to different masters of a shard.
        let may_be_replaced = world.setup.has_replicas()
            && !world.setup.is_synchronous
            && (history.has_forced_failovers || history.outage() >= world.setup.node_timeout / 2);
        let exception = NOT_FOLLOWED
            .when(history.has_handover_since(start))
            .or(STALE_READ.when(may_be_replaced))
            .or(OLD_TIME.when(history.has_clock_steps));
        // Nobody else writes these keys. So what is there before and after a search was there all the time.
        let is_steady = scanned(keys, &before).as_ref() == Some(&scan);
        for reply in replies
            .iter()
            .filter(|_| is_steady)
            .chain(after.get(keys.len()))
            .filter(|it| it.error().is_none())
        {
            checks::require_or(INDEX_IS_TRUE, words(reply) == answer(&scan), exception, || {
                format!("{query} finds {:?}, and a scan {:?}", words(reply), answer(&scan))
            });
        }
        Some(())
    }
}
