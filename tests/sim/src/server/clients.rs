//! The clients that write to the records and read them. Each draws its own habits.

use std::collections::BTreeMap;
use std::time::Duration;

use super::books::{Kind, Sent, Source};
use super::checks::{self, WHOLE};
use super::connection::{Command, Connection, Node, Value};
use super::dice::Dice;
use super::followers;
use super::plan::Step;
use super::requests::{Answer, Operation, Pace, Request, ScriptCall, adding, exchange};
use super::scripts::building;
use super::topology::contains;
use super::topology::survey;
use super::world::World;

/// The bytes of padding that one client writes at most. Every later read has to carry them.
const PADDING_BUDGET: usize = 400_000;

/// A cluster client, or a client of the ingress.
pub struct Client {
    world: &'static World,
    pub dice: Dice,
    uses_ingress: bool,
    database: usize,
    connections: BTreeMap<Node, Connection>,
    pace: Pace,
}

impl Client {
    pub fn new(world: &'static World, seed: u64, uses_ingress: bool, database: usize) -> Client {
        let dice = Dice::new(seed);
        Client { world, dice, uses_ingress, database, connections: BTreeMap::new(), pace: Pace::default() }
    }

    /// The records that it can use and whose kind fits.
    fn records(&self, fits: impl Fn(Kind) -> bool) -> Vec<usize> {
        self.world.books.borrow().select(|record| {
            fits(record.kind)
                && record.database == self.database
                && (self.uses_ingress || !record.crosses_slots())
        })
    }

    fn slot(&self, record: usize) -> u16 {
        self.world.books.borrow().records[record].slots[0]
    }

    /// Where it sends the requests for a record.
    fn route(&mut self, record: usize) -> Node {
        let slot = self.slot(record);
        let (world, mut routes) = (self.world, self.world.routes.borrow_mut());
        routes.retain(|_, core| world.writable(core.machine) == core.machine);
        let core =
            *routes.entry(slot).or_insert_with(|| self.dice.pick(&world.cluster_of(world.master.get())));
        if self.uses_ingress { Node::ingress(core.machine) } else { core }
    }

    async fn connection(&mut self, node: Node) -> Option<Connection> {
        match self.connections.remove(&node).filter(|connection| connection.process.exit().is_none()) {
            Some(connection) => Some(connection),
            None => Connection::open(self.world, node, self.database).await,
        }
    }

    /// Sends a pipeline to the owner of its first record, and follows ASK. Returns whether all requests have run.
    pub async fn send(&mut self, requests: &[Request]) -> bool {
        let node = self.route(requests[0].record);
        let Some(mut connection) = self.connection(node).await else {
            self.world.routes.borrow_mut().remove(&self.slot(requests[0].record));
            return false;
        };
        let answers = exchange(self.world, &mut connection, requests, self.pace).await;
        let moves = self.world.history.borrow().moves.len();
        let (source, imports) = (connection.process, self.world.imports.get());
        if !answers.contains(&Answer::Lost) {
            self.connections.insert(node, connection);
        }
        for (request, answer) in requests.iter().zip(&answers) {
            if let (Answer::Ask(node), false) = (answer, matches!(request.operation, Operation::Watched(_))) {
                // An ASK holds for one move. A node that imports the slot again takes a write for a key that it lacks, and
                // MIGRATE with REPLACE then overwrites that. After a crash of the source, or a move back, the move begins anew.
                let is_current = || {
                    let history = self.world.history.borrow();
                    let slot = self.slot(request.record);
                    let mut later =
                        history.moves[moves..].iter().filter(|moved| contains(&moved.slots, slot));
                    let is_repeated = self.world.imports.get() > imports;
                    !(is_repeated && source.exit().is_some()
                        || later.any(|moved| moved.is_key_by_key || is_repeated))
                };
                self.send_after(*node, "ASKING", *request, is_current).await;
            }
        }
        answers.iter().all(|answer| *answer == Answer::Done)
    }

    /// Sends a request on a connection of its own, after a command that prepares it, if it `is_current` then.
    async fn send_after(
        &self,
        node: Node,
        preparation: &str,
        request: Request,
        is_current: impl Fn() -> bool,
    ) -> Option<()> {
        let mut connection = Connection::open(self.world, node, self.database).await?;
        if connection.call(preparation).await?.is_ok() && is_current() {
            exchange(self.world, &mut connection, &[request], Pace::default()).await;
        }
        Some(())
    }

    /// Runs a transaction under WATCH, after a pause in which others can write.
    async fn watch(&mut self, record: usize, pause: Duration) -> Option<()> {
        let node = self.route(record);
        let mut connection = self.connection(node).await?;
        let key = self.world.books.borrow().records[record].keys[0].clone();
        if connection.call(format!("WATCH {key}")).await?.is_ok() {
            let since = Sent { connection: connection.id, at: self.world.stamp() };
            kernel::sleep(pause).await;
            let request = Request::new(record, Operation::Watched(since));
            exchange(self.world, &mut connection, &[request], Pace::default()).await;
        }
        Some(())
    }

    /// Loads a script that builds a key name, and that no core has seen leave its hash tag.
    async fn load_script(&mut self, record: usize, micros: usize) -> Operation {
        let (version, kind) = (self.dice.seed(), self.world.books.borrow().records[record].kind);
        let load = Command::from("SCRIPT LOAD").with(building(adding(kind, "").0, version));
        let node = self.route(record);
        // The other cores then have to fetch it.
        let is_on_one_core = node.is_ingress() && version % 4 == 1;
        let reply =
            self.world.ask(if is_on_one_core { Node::core(node.machine, 0) } else { node }, load).await;
        let by_sha = is_on_one_core && reply.is_some_and(|sha| sha.error().is_none());
        Operation::Script { micros, call: ScriptCall::Building { version, by_sha }, declared: 1 }
    }

    /// A replica of the owner of a record.
    async fn replica(&mut self, record: usize) -> Option<Node> {
        let (views, slot) = (survey(self.world, 0).await, self.slot(record));
        let owner = views.iter().find(|view| view.owns(slot))?;
        let replicas = Vec::from_iter(views.iter().filter(|view| view.follows(owner)).map(|view| view.node));
        (!replicas.is_empty()).then(|| self.dice.pick(&replicas))
    }

    /// Writes to a key while a slow script on a replica reads it twice.
    async fn write_under_script(&mut self, record: usize) -> Option<()> {
        const SCRIPT: &str = "local before, last = redis.call('DUMP', KEYS[1]), os.clock() + ARGV[1] \
                              while os.clock() < last do redis.call('EXISTS', KEYS[1]) end \
                              return redis.call('DUMP', KEYS[1]) == before";
        let mut connection = Connection::open(self.world, self.replica(record).await?, self.database).await?;
        connection.call("READONLY").await?;
        let key = self.world.books.borrow().records[record].keys[0].clone();
        let length = self.world.setup.link_delay + Duration::from_millis(20);
        let script =
            Command::from("EVAL_RO").with(SCRIPT).with("1").with(key).with(length.as_secs_f64().to_string());
        connection.send([&script]);
        kernel::sleep(self.dice.micros(100, 10_000)).await;
        self.send(&[Request::new(record, Operation::Add { side: 0 })]).await;
        let is_same = connection.read(&script).await? != Value::Null;
        checks::require(WHOLE, is_same, || format!("a key of {} changes under {script}", connection.node));
        Some(())
    }

    /// Reads a record from a replica, which must have what WAIT has counted.
    async fn read_replica(&mut self, record: usize) -> Option<()> {
        let replica = self.replica(record).await?;
        self.read_from(replica, record).await
    }

    async fn read_from(&mut self, replica: Node, record: usize) -> Option<()> {
        let request = {
            let books = self.world.books.borrow();
            match books.records[record].crosses_slots() && is_log(books.records[record].kind) {
                true => Request::new(record, Operation::Read { side: Some(0), source: Source::Replica }),
                false => Request::read_all(&books, record, Source::Replica),
            }
        };
        self.send_after(replica, "READONLY", request, || true).await
    }

    /// Sends pipelines for the length of a step.
    async fn work(&mut self, mut habits: Habits, length: Duration) {
        let (until, rounds) = (kernel::now() + length, self.dice.between(5, 80 / habits.depth.isqrt()));
        let pause = length / rounds as u32;
        for _ in 0..rounds {
            if habits.records.is_empty() || kernel::now() > until {
                return;
            }
            let first = self.dice.pick(&habits.records);
            let node = self.route(first);
            let mut near = habits.records.clone();
            near.retain(|record| self.route(*record) == node);
            let mut requests = vec![habits.request(self.world, first, &mut self.dice)];
            for _ in 1..self.dice.between(1, habits.depth) {
                let record = self.dice.pick(&near);
                requests.push(habits.request(self.world, record, &mut self.dice));
            }
            let waits = self.dice.chance(habits.waits);
            let (setup, followers) = (&self.world.setup, self.world.followers().len());
            let asks_replica = waits && (setup.has_replicas() || followers > 0) && self.dice.chance(80);
            if waits {
                let time = self.dice.micros(1000, 1_000_000);
                let replicas = if followers > 1 { self.dice.between(1, followers) } else { 1 };
                let operation =
                    if asks_replica { Operation::Wait { replicas, time } } else { Operation::WaitAof(time) };
                requests.push(Request::new(first, operation));
            }
            if self.send(&requests).await && asks_replica {
                match followers {
                    0 => _ = self.read_replica(first).await,
                    _ => followers::read_after_wait(self.world, first).await,
                }
            }
            let pause = pause * self.dice.below(200) as u32 / 100;
            if self.dice.chance(habits.watches) && is_log(self.world.books.borrow().records[first].kind) {
                self.watch(first, pause).await;
            } else {
                kernel::sleep(pause).await;
            }
        }
    }
}

/// Whether transactions and scripts add to records of this kind.
pub fn is_log(kind: Kind) -> bool {
    !matches!(kind, Kind::Queue | Kind::Ballast(_))
}

/// What a client does, and how often.
struct Habits {
    records: Vec<usize>,
    /// The weights of single writes, transactions, scripts, deletions, reads and ECHO.
    mix: [(u8, usize); 6],
    /// The most requests in a pipeline.
    depth: usize,
    /// The percentages of its pipelines that end with a wait, and that a WATCH follows.
    waits: usize,
    watches: usize,
    longest_padding: usize,
    padding_left: usize,
    /// The longest timeout of a blocking pop, in microseconds.
    longest_block: usize,
    /// Some of its jobs are pushed by slow scripts.
    slow_pushes: bool,
}

impl Habits {
    fn draw(dice: &mut Dice, mut records: Vec<usize>) -> Habits {
        let kept = dice.between(1, records.len().max(1));
        while records.len() > kept {
            records.swap_remove(dice.below(records.len()));
        }
        let mut weight = |usual: usize| if dice.chance(60) { usual } else { 0 };
        Habits {
            records,
            mix: [
                (0, 1 + weight(12)),
                (1, weight(8)),
                (2, weight(4)),
                (3, weight(1)),
                (4, 1 + weight(3)),
                (5, 1),
            ],
            depth: dice.pick(&[1, 1, 2, 4, 8, 16, 40]),
            waits: dice.pick(&[0, 0, 0, 10, 50]),
            watches: dice.pick(&[0, 0, 0, 20]),
            longest_padding: dice.weighted(&[(1, 30), (100, 10), (3000, 6), (300_000, 1)]),
            padding_left: PADDING_BUDGET,
            longest_block: 4000,
            slow_pushes: false,
        }
    }

    fn request(&mut self, world: &World, record: usize, dice: &mut Dice) -> Request {
        let books = world.books.borrow();
        let (side, kind) = (dice.below(2), books.records[record].kind);
        let blocks = dice.chance(75).then(|| dice.micros(2000, self.longest_block));
        let operation = match kind {
            Kind::Ballast(_) => return Request::read_all(&books, record, Source::Master),
            Kind::Queue => match dice.below(20) {
                0..=3 if self.slow_pushes => Operation::SlowPush { micros: dice.scale(10_000, 200_000) },
                0..=7 => Operation::Push,
                8..=13 => Operation::Pop { side: 1, blocks },
                14..=15 => Operation::Pop { side: 0, blocks },
                16..=18 => Operation::Advance { blocks },
                _ => Operation::Read { side: None, source: Source::Master },
            },
            _ => match dice.weighted(&self.mix) {
                0 => Operation::Add { side },
                1 => Operation::Transaction,
                2 => script(dice.below(28).saturating_sub(8), dice),
                3 if kind == Kind::String && dice.chance(60) => Operation::Replace,
                3 => Operation::Delete,
                4 => Operation::Read { side: dice.chance(40).then_some(side), source: Source::Master },
                _ => Operation::Echo,
            },
        };
        let padding = dice.scale(1 + self.longest_padding / 16, self.longest_padding).min(self.padding_left);
        self.padding_left -= padding;
        Request { record, operation, padding }
    }
}

fn script(micros: usize, dice: &mut Dice) -> Operation {
    let call =
        dice.pick(&[ScriptCall::Eval, ScriptCall::Eval, ScriptCall::Function, ScriptCall::InTransaction]);
    Operation::Script { micros, call, declared: dice.pick(&[0, 1, 1, 2, 2]) }
}

fn some_client(world: &'static World, dice: &mut Dice) -> Client {
    Client::new(world, dice.seed(), dice.chance(55), dice.below(world.setup.databases))
}

/// A client that uses some of the records in any way.
pub async fn mixed(world: &'static World, step: Step, dice: &mut Dice) {
    let mut client = some_client(world, dice);
    if dice.chance(10) {
        client.pace.idle = dice.micros(500, 50_000);
    }
    if dice.chance(30) {
        client.pace.gap = dice.micros(4, 4000);
    }
    let has_all_kinds = dice.chance(25);
    let habits = Habits::draw(dice, client.records(|kind| has_all_kinds || is_log(kind)));
    client.work(habits, step.length).await;
}

/// Several clients that push jobs and block for them.
pub async fn workers(world: &'static World, step: Step, dice: &mut Dice) {
    let (mut tasks, uses_ingress) = (Vec::new(), dice.chance(50));
    let slow_pushes = !world.setup.scripts_block() && dice.chance(50);
    for _ in 0..dice.between(2, 6) {
        let mut client = Client::new(world, dice.seed(), uses_ingress != dice.chance(15), 0);
        let habits = Habits {
            records: client.records(|kind| kind == Kind::Queue),
            depth: dice.between(1, 5),
            longest_block: (step.length.as_micros() as usize / 2).max(4000),
            slow_pushes,
            ..Habits::draw(dice, Vec::new())
        };
        tasks.push(kernel::spawn(async move { client.work(habits, step.length).await }));
    }
    for task in tasks {
        task.await;
    }
}

/// A script that is likely to exceed `busy-reply-threshold`, in a pipeline with other writes.
pub async fn slow_script(world: &'static World, step: Step, dice: &mut Dice) {
    let mut client = some_client(world, dice);
    let records = client.records(is_log);
    if records.is_empty() {
        return;
    }
    let record = dice.pick(&records);
    let micros = step.length.as_micros() as usize;
    let script = script(micros, dice);
    if world.setup.scripts_block() {
        world.history.borrow_mut().enter_outage(step.length);
    }
    let write = Request { record, operation: Operation::Add { side: 0 }, padding: dice.scale(1, 4000) };
    let requests = [write, Request::new(record, script), write];
    // The first request finds the owner. After a deletion, the script has to create its keys.
    client.send(&[if dice.chance(40) { Request::new(record, Operation::Delete) } else { write }]).await;
    let node = client.route(record);
    if !client.send(&requests[dice.below(2)..dice.between(2, 3)]).await && world.setup.has_replicas() {
        // It looks what has become of its script, even if that node has been replaced.
        client.read_from(node, record).await;
    }
}

/// A client that does nothing but run scripts, as the worker of a job queue does. Each takes long enough for something to
/// begin between its two writes.
pub async fn scripts(world: &'static World, step: Step, dice: &mut Dice) {
    let mut client = Client::new(world, dice.seed(), dice.chance(80), dice.below(world.setup.databases));
    let (records, rounds) = (client.records(is_log), dice.between(10, 60));
    for _ in (0..rounds).filter(|_| !records.is_empty()) {
        let operation = script(dice.scale(50, 900), dice);
        client.send(&[Request::new(dice.pick(&records), operation)]).await;
        kernel::sleep(step.length * dice.below(100) as u32 / 100 / rounds as u32).await;
    }
}

/// Several clients of the ingress that send scripts and transactions at the same moments.
pub async fn rivals(world: &'static World, step: Step, dice: &mut Dice) {
    let (database, rounds, mut tasks) = (dice.below(world.setup.databases), dice.between(4, 12), Vec::new());
    let longest = dice.pick(&[40, 400, if world.setup.scripts_block() { 900 } else { 20_000 }]);
    let (start, period, scripts) = (kernel::now(), step.length / rounds as u32, dice.pick(&[0, 4, 12]));
    for _ in 0..dice.between(3, 6) {
        let mut client = Client::new(world, dice.seed(), true, database);
        let (records, mut dice) = (client.records(is_log), Dice::new(dice.seed()));
        tasks.push(kernel::spawn(async move {
            for round in (1..=rounds).filter(|_| !records.is_empty()) {
                let mut requests = Vec::new();
                for _ in 0..dice.pick(&[1, 1, 1, 2, 4]) {
                    let (record, micros) = (dice.pick(&records), dice.scale(longest / 20, longest));
                    let operation = match dice.below(6 + scripts) {
                        0 | 1 => Operation::Transaction,
                        2 | 3 => Operation::Add { side: dice.below(2) },
                        4 | 5 => Operation::Read { side: None, source: Source::Master },
                        6 => script(0, &mut dice),
                        7 | 10..=12 => script(micros, &mut dice),
                        _ => client.load_script(record, micros).await,
                    };
                    requests.push(Request::new(record, operation));
                }
                kernel::sleep((start + period * round as u32).saturating_sub(kernel::now())).await;
                client.send(&requests).await;
            }
        }));
    }
    for task in tasks {
        task.await;
    }
}

/// A client that sends pipelines of single writes, and others that read their keys at the same time.
pub async fn onlookers(world: &'static World, step: Step, dice: &mut Dice) {
    let mut writer = some_client(world, dice);
    let mut reader = Client::new(world, dice.seed(), true, writer.database);
    let (records, rounds) = (writer.records(is_log), dice.between(3, 12));
    for _ in (0..rounds).filter(|_| !records.is_empty()) {
        let (record, delay) = (dice.pick(&records), dice.micros(1, 200));
        let reads = kernel::spawn(async move {
            let read = Request::read_all(&world.books.borrow(), record, Source::Master);
            reader.pace.gap = delay;
            reader.send(&[read; 4]).await;
            reader
        });
        let on_follower = kernel::spawn(followers::look_on(world, record, delay));
        let sides = (0..dice.between(2, 8)).map(|_| dice.below(2));
        let writes = Vec::from_iter(sides.map(|side| Request::new(record, Operation::Add { side })));
        writer.send(&writes).await;
        reader = reads.await;
        on_follower.await;
        kernel::sleep(step.length / rounds as u32).await;
    }
}

/// A client that reads from the replicas of a cluster.
pub async fn replica_reader(world: &'static World, step: Step, dice: &mut Dice) {
    let mut client = Client::new(world, dice.seed(), false, dice.below(world.setup.databases));
    let (records, rounds) = (client.records(|_| true), dice.between(3, 12));
    for _ in (0..rounds).filter(|_| !records.is_empty()) {
        let record = dice.pick(&records);
        let has_script = dice.chance(15) && is_log(world.books.borrow().records[record].kind);
        if has_script {
            client.write_under_script(record).await;
        }
        client.read_replica(record).await;
        kernel::sleep(step.length / rounds as u32).await;
    }
}

/// Deletes, changes or reads each record of a slot.
pub async fn use_slot(world: &'static World, slot: u16, database: usize, dice: &mut Dice) {
    let mut client = Client::new(world, dice.seed(), dice.chance(50), database);
    let mut records = client.records(is_log);
    records.retain(|record| client.slot(*record) == slot);
    for record in records {
        let read = Operation::Read { side: Some(0), source: Source::Master };
        let operation = dice.pick(&[Operation::Delete, Operation::Add { side: 0 }, read]);
        client.send(&[Request::new(record, operation)]).await;
    }
}
