//! A black-box checker: clients of the ingress keep books of what was acknowledged, while slots move and files are
//! written. The process is ended in the middle of that, and after its restart the data must match the books.
//!
//! Each client has keys of its own and one step under way, so its books are exact: only the step that got no reply may
//! have happened or not, and then as a whole. The seed fixes the steps and the disturbances, not how they interleave.
//! `CHECKER_ROUNDS` and `CHECKER_SEED` make a long run (`tests/bench/README.md`).

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use base::Random;
use kit::{Client, Process, Value, encode, free_ports, ringmaster, wait_until};

const CORES: u16 = 3;
const CLIENTS: usize = 4;
/// Counters of each client.
const COUNTERS: usize = 12;
/// Keys that nobody changes. They make a save take a while, and show a slot that was lost.
const BALLAST: usize = 3000;

const SCRIPT: &str = "return redis.call('RPUSH', KEYS[2], redis.call('INCR', KEYS[1]))";

/// What a client does at a time. Numbers name its counters.
#[derive(Debug, Clone, Copy)]
enum Step {
    Count(usize),
    Delete(usize),
    /// A transaction that takes from one counter and gives to another.
    Transfer(usize, usize),
    /// A script that counts, and puts the result into the first queue.
    Enqueue(usize),
    /// From the first queue to the second.
    Advance,
    /// Out of the second queue.
    Finish,
}

impl Step {
    fn draw(random: &mut Random) -> Step {
        let [one, other] = [(); 2].map(|()| random.below(COUNTERS as u64) as usize);
        match random.below(20) {
            0 => Step::Delete(one),
            1..=5 => Step::Count(one),
            6..=10 => Step::Transfer(one, other),
            11..=14 => Step::Enqueue(one),
            15..=17 => Step::Advance,
            _ => Step::Finish,
        }
    }

    /// Sends it as `owner`. Returns the last reply, or `None` if the connection has ended before.
    fn run(self, owner: usize, client: &mut Client) -> Option<Value> {
        let (counter, queue) = (|i| counter_key(owner, i), |i| queue_key(owner, i));
        let commands = match self {
            Step::Count(i) => vec![encode(&["INCR", &counter(i)])],
            Step::Delete(i) => vec![encode(&["DEL", &counter(i)])],
            Step::Transfer(from, to) => vec![
                encode(&["MULTI"]),
                encode(&["DECR", &counter(from)]),
                encode(&["INCR", &counter(to)]),
                encode(&["EXEC"]),
            ],
            Step::Enqueue(i) => vec![encode(&["EVAL", SCRIPT, "2", &counter(i), &queue(0)])],
            Step::Advance => vec![encode(&["LMOVE", &queue(0), &queue(1), "LEFT", "RIGHT"])],
            Step::Finish => vec![encode(&["LPOP", &queue(1)])],
        };
        client.try_send(&commands.concat())?;
        commands.iter().map(|_| client.read()).collect::<Option<Vec<_>>>()?.pop()
    }
}

fn counter_key(owner: usize, number: usize) -> String {
    format!("counter:{owner}:{number}")
}

fn queue_key(owner: usize, number: usize) -> String {
    format!("queue:{owner}:{number}")
}

/// The values of a client's keys.
#[derive(Debug, Clone, Default, PartialEq)]
struct Books {
    counters: [Option<i64>; COUNTERS],
    queues: [VecDeque<i64>; 2],
}

impl Books {
    fn read(owner: usize, client: &mut Client) -> Books {
        let number = |value: &Value| value.text().parse().unwrap_or_else(|_| panic!("{value} is no number"));
        let counters = std::array::from_fn(|i| match client.call(&["GET", &counter_key(owner, i)]) {
            Value::Null => None,
            value => Some(number(&value)),
        });
        let queues = [0, 1].map(|i| match client.call(&["LRANGE", &queue_key(owner, i), "0", "-1"]) {
            Value::Array(items) => items.iter().map(number).collect(),
            other => panic!("{other} is no list"),
        });
        Books { counters, queues }
    }

    fn add(&mut self, counter: usize, amount: i64) -> i64 {
        *self.counters[counter].insert(self.counters[counter].unwrap_or(0) + amount)
    }

    /// Enters a step. Returns the reply that it must have got.
    fn enter(&mut self, step: Step) -> Value {
        let element =
            |element: Option<i64>| element.map_or(Value::Null, |n| Value::Bulk(n.to_string().into()));
        match step {
            Step::Count(i) => Value::Integer(self.add(i, 1)),
            Step::Delete(i) => Value::Integer(self.counters[i].take().is_some().into()),
            Step::Transfer(from, to) => {
                Value::Array([self.add(from, -1), self.add(to, 1)].map(Value::Integer).into())
            }
            Step::Enqueue(i) => {
                let count = self.add(i, 1);
                self.queues[0].push_back(count);
                Value::Integer(self.queues[0].len() as i64)
            }
            Step::Advance => {
                let moved = self.queues[0].pop_front();
                self.queues[1].extend(moved);
                element(moved)
            }
            Step::Finish => element(self.queues[1].pop_front()),
        }
    }
}

/// Takes steps until the connection ends, and counts those that were acknowledged. Returns the one without a reply.
fn work(owner: usize, client: &mut Client, books: &mut Books, random: &mut Random, done: &AtomicU64) -> Step {
    loop {
        let step = Step::draw(random);
        match step.run(owner, client) {
            None => return step,
            Some(Value::Error(_)) => {} // A step that is refused must have changed nothing.
            Some(reply) => {
                assert_eq!(reply, books.enter(step), "client {owner}, {step:?}");
                done.fetch_add(1, Ordering::Relaxed);
            }
        }
    }
}

/// Moves slots, and begins saves and rewrites, until the connections to the `cores` end. Counts the orders accepted.
fn disturb(cores: &mut [Client], random: &mut Random, steps: &AtomicU64, done: &AtomicU64) -> Option<()> {
    let call = |core: &mut Client, line: &str| {
        core.try_send(format!("{line}\r\n").as_bytes())?;
        core.read()
    };
    loop {
        // Orders without a pause would leave the clients little to lose.
        let due = steps.load(Ordering::Relaxed) + random.below(20);
        while steps.load(Ordering::Relaxed) < due {
            call(&mut cores[0], "PING")?;
        }
        let giver = random.below(cores.len() as u64) as usize;
        let taker = (giver + 1 + random.below(cores.len() as u64 - 1) as usize) % cores.len();
        let order = match random.below(4) {
            0 => "BGSAVE".to_owned(),
            1 => "BGREWRITEAOF".to_owned(),
            _ => {
                let (first, last) = some_slots(&call(&mut cores[giver], "CLUSTER NODES")?.text(), random);
                let id = call(&mut cores[taker], "CLUSTER MYID")?.text();
                format!("CLUSTER MIGRATESLOTS SLOTSRANGE {first} {last} NODE {id}")
            }
        };
        if !matches!(call(&mut cores[giver], &order)?, Value::Error(_)) {
            done.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// Up to half of the longest range of the node that has answered CLUSTER NODES with `nodes`.
fn some_slots(nodes: &str, random: &mut Random) -> (u64, u64) {
    let myself = nodes.lines().find(|line| line.contains("myself")).expect("it knows itself");
    let ranges = myself.split(' ').skip(8).filter_map(|word| {
        let (first, last) = word.split_once('-')?;
        Some((first.parse::<u64>().ok()?, last.parse::<u64>().ok()?))
    });
    // Slots that it does not own are refused.
    let (first, last) = ranges.max_by_key(|(first, last)| last - first).unwrap_or((0, 1));
    let more = random.below((last - first).div_ceil(2).min(1000));
    if random.below(2) == 0 { (first, first + more) } else { (last - more, last) }
}

/// A process, and the books of its clients.
struct Checker {
    server: Process,
    ingress: u16,
    random: Random,
    books: Vec<Books>,
}

impl Checker {
    fn start(store: &[&str], seed: u64) -> Checker {
        let ingress = free_ports(1);
        let args = ["--bootstrap", "yes", "--ingress-port", &ingress.to_string()];
        let server = ringmaster(CORES, &[&args, store].concat());
        let checker =
            Checker { server, ingress, random: Random::new(seed), books: vec![Books::default(); CLIENTS] };
        checker.wait_until_it_serves();
        let pairs = ballast().flat_map(|key| [key.clone(), key]);
        let words: Vec<String> = ["MSET".to_owned()].into_iter().chain(pairs).collect();
        assert_eq!(Client::connect(ingress).call(&words).text(), "OK");
        checker
    }

    fn cores(&self) -> Vec<Client> {
        (0..CORES).map(|core| Client::connect(self.server.port + core)).collect()
    }

    fn wait_until_it_serves(&self) {
        for mut core in self.cores() {
            wait_until("the core serves", || {
                core.line("PING").text() == "PONG" && core.line("CLUSTER INFO").text().contains("state:ok")
            });
        }
    }

    /// Lets the clients work, and ends the process under them. Returns the step of each that got no reply.
    fn work_until_the_end(&mut self, kills: bool) -> Vec<Step> {
        let (steps, orders) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicU64::new(0)));
        let mut workers = Vec::new();
        for (owner, mut books) in std::mem::take(&mut self.books).into_iter().enumerate() {
            let (mut client, done) = (Client::connect(self.ingress), steps.clone());
            let mut random = Random::new(self.random.next_u64());
            workers.push(thread::spawn(move || {
                (work(owner, &mut client, &mut books, &mut random, &done), books)
            }));
        }
        let (mut cores, done, mut random) =
            (self.cores(), orders.clone(), Random::new(self.random.next_u64()));
        let pace = steps.clone();
        let disturber = thread::spawn(move || disturb(&mut cores, &mut random, &pace, &done));
        let wanted = (50 + self.random.below(400), 3 + self.random.below(20));
        wait_until("enough has happened", || {
            let is_enough =
                steps.load(Ordering::Relaxed) >= wanted.0 && orders.load(Ordering::Relaxed) >= wanted.1;
            is_enough || workers.iter().any(thread::JoinHandle::is_finished)
        });
        match kills {
            true => self.server.kill(),
            false => assert!(self.server.end(), "the graceful shutdown has failed"),
        }
        disturber.join().expect("the orders were answered");
        let unanswered;
        (unanswered, self.books) =
            workers.into_iter().map(|worker| worker.join().expect("the replies were right")).unzip();
        unanswered
    }

    fn compare(&mut self, unanswered: &[Step]) {
        let mut client = Client::connect(self.ingress);
        for (owner, (books, step)) in self.books.iter_mut().zip(unanswered).enumerate() {
            let found = Books::read(owner, &mut client);
            if found != *books {
                books.enter(*step);
                assert_eq!(found, *books, "client {owner}: neither without its last {step:?}, nor with it");
            }
        }
        let words: Vec<String> = ["MGET".to_owned()].into_iter().chain(ballast()).collect();
        let Value::Array(values) = client.call(&words) else { panic!("MGET is refused") };
        let lost = ballast().zip(values).filter(|(key, value)| *key != value.text()).count();
        assert_eq!(lost, 0, "of {BALLAST} keys that nobody has changed");
        let keys = |books: &Books| {
            books.counters.iter().flatten().count() + books.queues.iter().filter(|q| !q.is_empty()).count()
        };
        let expected = BALLAST + self.books.iter().map(keys).sum::<usize>();
        assert_eq!(client.line("DBSIZE"), Value::Integer(expected as i64));
    }
}

fn ballast() -> impl Iterator<Item = String> {
    (0..BALLAST).map(|i| format!("ballast:{i}"))
}

fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().unwrap_or_else(|_| panic!("{name} is no number")))
}

fn check(store: &[&str]) {
    let seed = setting("CHECKER_SEED", 1);
    let mut checker = Checker::start(store, seed);
    for round in 0..setting("CHECKER_ROUNDS", 6) {
        println!("seed {seed}, round {round}");
        let unanswered = checker.work_until_the_end(store.contains(&"--appendfsync") && round % 3 > 0);
        checker.server.restart(&[]).expect("it starts again");
        checker.wait_until_it_serves();
        checker.compare(&unanswered);
    }
}

#[test]
fn with_appendfsync_always() {
    check(&["--appendonly", "yes", "--appendfsync", "always", "--save", ""]);
}

#[test]
fn with_appendfsync_everysec() {
    check(&["--appendonly", "yes", "--appendfsync", "everysec", "--save", ""]);
}

#[test]
fn with_snapshots() {
    check(&["--appendonly", "no", "--save", "3600 1"]);
}
