//! The requests of clients: how each is written, and how its reply is entered in the books.

use std::time::Duration;

use super::books::{Books, Effect, Kind, Outcome, Reading, Record, Sent, Source, Stamp, Write};
use super::checks::{self, Judge};
use super::connection::{Command, Connection, Node, Value};
use super::scripts::{self, SLOW_PUSH};
use super::world::World;

/// What a client asks for. A side is one of the two keys of a record.
#[derive(Clone, Copy)]
pub enum Operation {
    Add {
        side: usize,
    },
    Transaction,
    /// A transaction on a connection that has been watching the first key since then.
    Watched(Sent),
    Script {
        micros: usize,
        call: ScriptCall,
        /// How many of the two keys it declares.
        declared: usize,
    },
    Replace,
    Delete,
    Push,
    SlowPush {
        micros: usize,
    },
    Pop {
        side: usize,
        blocks: Option<Duration>,
    },
    Advance {
        blocks: Option<Duration>,
    },
    /// Writes ballast.
    Fill,
    /// Reads one key, or both in a transaction.
    Read {
        side: Option<usize>,
        source: Source,
    },
    Echo,
    Wait {
        replicas: usize,
        time: Duration,
    },
    WaitAof(Duration),
}

/// How a script is run.
#[derive(Clone, Copy)]
pub enum ScriptCall {
    Eval,
    Function,
    InTransaction,
    /// With this version of the text that builds a key name. Every third runs in a transaction.
    Building {
        version: u64,
        by_sha: bool,
    },
}

/// An operation on a record.
#[derive(Clone, Copy)]
pub struct Request {
    pub record: usize,
    pub operation: Operation,
    /// The length of the element that it adds, beyond the number.
    pub padding: usize,
}

/// How a request has ended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Answer {
    Done,
    Refused,
    /// It is refused with ASK.
    Ask(Node),
    /// The connection has ended.
    Lost,
}

/// A request that has been sent.
struct Pending {
    request: Request,
    sent: Sent,
    commands: Vec<Command>,
    /// Its number, if it is a write.
    write: Option<usize>,
}

/// The name and the arguments of the command that adds `element` to a key of this kind.
pub fn adding(kind: Kind, element: &str) -> (&'static str, String) {
    match kind {
        Kind::String | Kind::Ballast(_) => ("APPEND", format!("{element},")),
        Kind::List | Kind::Queue => ("RPUSH", element.to_owned()),
        Kind::Stream => ("XADD", format!("* element {element}")),
        Kind::Hash => ("HINCRBY", format!("{element} 1")),
        Kind::SortedSet => ("ZINCRBY", format!("1 {element}")),
    }
}

fn eval(script: &str, arguments: &str) -> Command {
    arguments.split(' ').fold(Command::from("EVAL").with(script), Command::with)
}

/// The blocking pop of one key of a record. Keys that never exist make it wait on further cores.
fn popping(record: &Record, side: usize, time: Duration, sent: Sent, has_all_keys: bool) -> String {
    let (tick, mut keys) = (sent.at.tick as usize, vec![record.keys[side].clone()]);
    keys.extend((0..tick % 3).filter(|_| has_all_keys).map(|n| format!("none:{}", tick + n)));
    // It must allow for the pushes that are queued for the slot of the other key.
    if keys.len() == 3 {
        keys[2] = format!("{}:none", record.keys[1 - side]);
    }
    let turns = tick / 3 % keys.len();
    keys.rotate_left(turns);
    format!("BLPOP {} {:.3}", keys.join(" "), time.as_secs_f64())
}

/// The command that reads one key of a record, or all keys of ballast.
pub fn reading(record: &Record, side: usize) -> String {
    let key = &record.keys[side];
    match record.kind {
        Kind::String => format!("GET {key}"),
        Kind::List | Kind::Queue => format!("LRANGE {key} 0 -1"),
        Kind::Stream => format!("XRANGE {key} - +"),
        Kind::Hash => format!("HGETALL {key}"),
        Kind::SortedSet => format!("ZRANGE {key} 0 -1 WITHSCORES"),
        Kind::Ballast(_) => record.ballast().fold("MGET".to_owned(), |line, key| line + " " + &key),
    }
}

/// The elements in the reply to [`reading`]. Returns `None` if it cannot be such a reply.
fn elements(kind: Kind, reply: &Value) -> Option<Vec<&str>> {
    let items = reply.items();
    match (kind, reply) {
        (Kind::String, Value::Null | Value::Text(_)) => Some(reply.text().split_terminator(',').collect()),
        (Kind::List | Kind::Queue, Value::Array(_)) => Some(items.iter().map(Value::text).collect()),
        (Kind::Stream, Value::Array(_)) => {
            items.iter().map(|entry| Some(entry.items().get(1)?.items().get(1)?.text())).collect()
        }
        (Kind::Hash | Kind::SortedSet, Value::Array(_)) => {
            let repeated = |pair: &'_ [Value]| pair.get(1)?.text().parse::<usize>().ok();
            let counts: Vec<usize> = items.chunks(2).map(repeated).collect::<Option<_>>()?;
            Some(
                items
                    .iter()
                    .step_by(2)
                    .zip(counts)
                    .flat_map(|(name, count)| vec![name.text(); count])
                    .collect(),
            )
        }
        // Ballast is there only if all of its keys are.
        (Kind::Ballast(count), Value::Array(_)) if items.len() == count => {
            let is_whole = items.iter().all(|item| *item != Value::Null && *item == items[0]);
            Some(if is_whole { vec![items[0].text()] } else { Vec::new() })
        }
        _ => None,
    }
}

/// What the `replies` to [`reading`] show, of one `side` or of both. Returns `None` if they cannot be such replies.
pub fn parse_reading(
    judge: &Judge<'_>,
    node: Node,
    record: usize,
    side: Option<usize>,
    sent: Sent,
    source: Source,
    replies: &[Value],
) -> Option<Reading> {
    let kind = judge.books.records[record].kind;
    let numbers = |reply: &Value| -> Option<Vec<usize>> {
        Some(elements(kind, reply)?.iter().map(|element| judge.origin(record, element)).collect())
    };
    let mut reading = Reading { record, sent, sides: [None, None], waiting: Vec::new(), source, node };
    match (side, replies) {
        (Some(side), [reply]) => reading.sides[side] = Some(numbers(reply)?),
        (None, [first, second]) if kind == Kind::Queue => {
            reading.waiting = numbers(second)?;
            reading.sides[0] = Some([numbers(first)?, reading.waiting.clone()].concat());
        }
        (None, [first, second]) => reading.sides = [Some(numbers(first)?), Some(numbers(second)?)],
        _ => return None,
    }
    Some(reading)
}

impl Operation {
    /// What it does to which keys, if it is a write.
    fn effect(self) -> Option<(Effect, [bool; 2])> {
        let first = [true, false];
        Some(match self {
            Operation::Add { side } => (Effect::Add, [side == 0, side == 1]),
            Operation::Transaction | Operation::Watched(_) | Operation::Script { .. } => {
                (Effect::Add, [true; 2])
            }
            Operation::Replace => (Effect::Replace, [true; 2]),
            Operation::Delete => (Effect::Clear, [true; 2]),
            Operation::Push | Operation::SlowPush { .. } | Operation::Fill => (Effect::Add, first),
            Operation::Pop { .. } => (Effect::Pop(None), first),
            Operation::Advance { .. } => (Effect::Advance(None), first),
            Operation::Read { .. } | Operation::Echo | Operation::Wait { .. } | Operation::WaitAof(_) => {
                return None;
            }
        })
    }

    /// `has_all_keys`: the connection is to an ingress that serves every slot.
    fn commands(self, record: &Record, element: &str, sent: Sent, has_all_keys: bool) -> Vec<Command> {
        let ([a, b], (name, arguments)) = (&record.keys, adding(record.kind, element));
        let add = |side: usize| Command::from(format!("{name} {} {arguments}", record.keys[side]));
        let transaction =
            |commands: Vec<Command>| [vec!["MULTI".into()], commands, vec!["EXEC".into()]].concat();
        // The ingress runs such a script without its lock, once it knows the text.
        let add_by_script =
            |side: usize| eval(&scripts::single(name), &format!("1 {} {arguments}", record.keys[side]));
        let is_variant = sent.at.tick.is_multiple_of(4);
        let line = match self {
            Operation::Add { side } if is_variant => return vec![add_by_script(side)],
            Operation::Add { side } if sent.at.tick % 8 == 1 => {
                format!("FCALL single_{name} 1 {} {arguments}", record.keys[side])
            }
            // The core that only reads has no log to wait for.
            Operation::Add { side } if has_all_keys && sent.at.tick % 8 == 2 => {
                return transaction(vec![format!("EXISTS {}", record.keys[1 - side]).into(), add(side)]);
            }
            Operation::Transaction if is_variant => return transaction(vec![add(0), add_by_script(1)]),
            // The second key goes to the core of the first, and back.
            Operation::Transaction if has_all_keys && sent.at.tick % 8 == 1 => {
                let [away, back] = [format!("RENAME {b} {a}:away"), format!("RENAME {a}:away {b}")];
                return transaction(vec![add(1), away.into(), add(0), back.into()]);
            }
            // Changes an element that a frozen copy may have. Readers do not see one whose count is 0.
            Operation::Transaction
                if matches!(record.kind, Kind::Hash | Kind::SortedSet) && sent.at.tick % 4 == 3 =>
            {
                let count = |by: i32| match record.kind {
                    Kind::Hash => format!("HINCRBYFLOAT {a} spare {by}").into(),
                    _ => format!("ZINCRBY {a} {by} spare").into(),
                };
                return transaction(vec![add(0), count(1), count(-1), add(1)]);
            }
            // After a first write, which changes nothing, the move must not be refused.
            Operation::Advance { blocks: None } if is_variant => {
                return transaction(vec![
                    format!("LTRIM {b} 0 -1").into(),
                    format!("LMOVE {b} {a} LEFT RIGHT").into(),
                ]);
            }
            Operation::Add { side } => return vec![add(side)],
            Operation::Push => return vec![add(1)],
            Operation::SlowPush { micros } => {
                return vec![eval(SLOW_PUSH, &format!("1 {b} {micros} {element}"))];
            }
            Operation::Transaction | Operation::Watched(_) => return transaction(vec![add(0), add(1)]),
            Operation::Script { micros, call, declared } => {
                let keys: String = record.keys[..declared].iter().map(|key| format!("{key} ")).collect();
                let rest = format!("{declared} {keys}{micros} {a} {b} {name} {arguments}");
                let is_plain = micros.is_multiple_of(2);
                let text = match call {
                    ScriptCall::Building { version, .. } => scripts::building(name, version),
                    _ if is_plain => scripts::plain(name, declared, micros > 0),
                    _ => scripts::opaque(declared),
                };
                let eval = match call {
                    ScriptCall::Building { by_sha: true, .. } => {
                        format!("EVALSHA {} {rest}", sha1_smol::Sha1::from(text).digest()).into()
                    }
                    _ => eval(&text, &rest),
                };
                match call {
                    ScriptCall::Building { version, .. } if version.is_multiple_of(3) => {
                        return transaction(vec![eval, reading(record, 0).into()]);
                    }
                    ScriptCall::Eval | ScriptCall::Building { .. } => return vec![eval],
                    ScriptCall::InTransaction => return transaction(vec![eval, reading(record, 0).into()]),
                    ScriptCall::Function if is_plain && declared == 2 => format!("FCALL {name} {rest}"),
                    ScriptCall::Function => format!("FCALL add{declared} {rest}"),
                }
            }
            Operation::Replace => format!("MSET {a} {element}, {b} {element},"),
            Operation::Delete => format!("DEL {a} {b}"),
            Operation::Pop { side, blocks: None } => format!("LPOP {}", record.keys[side]),
            Operation::Pop { side, blocks: Some(time) } => popping(record, side, time, sent, has_all_keys),
            Operation::Advance { blocks: None } => format!("LMOVE {b} {a} LEFT RIGHT"),
            Operation::Advance { blocks: Some(time) } => {
                format!("BLMOVE {b} {a} LEFT RIGHT {:.3}", time.as_secs_f64())
            }
            Operation::Fill => {
                record.ballast().fold("MSET".to_owned(), |line, key| line + &format!(" {key} {element}"))
            }
            Operation::Read { side: Some(side), .. } => reading(record, side),
            Operation::Read { side: None, .. } => {
                return transaction([0, 1].map(|side| reading(record, side).into()).into());
            }
            Operation::Echo => format!("ECHO {}", sent.at.tick),
            Operation::Wait { replicas, time } => format!("WAIT {replicas} {}", time.as_millis()),
            Operation::WaitAof(time) => format!("WAITAOF 1 0 {}", time.as_millis()),
        };
        vec![line.into()]
    }
}

impl Request {
    pub fn new(record: usize, operation: Operation) -> Request {
        Request { record, operation, padding: 0 }
    }

    /// The request that reads a whole record.
    pub fn read_all(books: &Books, record: usize, source: Source) -> Request {
        let side = matches!(books.records[record].kind, Kind::Ballast(_)).then_some(0);
        Request::new(record, Operation::Read { side, source })
    }

    /// Enters the request in the books, and writes its commands.
    fn begin(self, world: &World, connection: &Connection) -> Pending {
        let sent = Sent { connection: connection.id, at: world.stamp() };
        let books = &mut *world.books.borrow_mut();
        let write = self.operation.effect().map(|(effect, sides)| {
            let write = books.enter(self.record, effect, sides, sent);
            write.padding = self.padding;
            write.hides_keys = matches!(self.operation, Operation::Script { declared: 0..2, .. });
            (write.is_to_ingress, write.machine) = (connection.node.is_ingress(), connection.node.machine);
            write.number
        });
        let element = write.map(|number| books.writes[number].element()).unwrap_or_default();
        let has_all_keys = connection.node.is_ingress() && world.setup.is_standalone();
        let commands = self.operation.commands(&books.records[self.record], &element, sent, has_all_keys);
        if let Some(number) = write {
            books.writes[number].is_script = matches!(commands[0].name(), "EVAL" | "EVALSHA" | "FCALL");
        }
        Pending { request: self, sent, commands, write }
    }
}

/// Calls `check` with all facts so far.
pub fn judge<T>(world: &World, check: impl FnOnce(&Judge<'_>) -> T) -> T {
    check(&Judge { setup: &world.setup, history: &world.history.borrow(), books: &world.books.borrow() })
}

/// How a client sends a pipeline.
#[derive(Clone, Copy, Default)]
pub struct Pace {
    /// The time from one request to the next.
    pub gap: Duration,
    /// How long it leaves the replies unread.
    pub idle: Duration,
}

/// Sends `requests` as a pipeline, and then reads and checks the replies.
pub async fn exchange(
    world: &World,
    connection: &mut Connection,
    requests: &[Request],
    Pace { gap, idle }: Pace,
) -> Vec<Answer> {
    let mut pipeline: Vec<Pending> = Vec::new();
    for part in requests.chunks(if gap.is_zero() { requests.len() } else { 1 }) {
        let sent = pipeline.len();
        pipeline.extend(part.iter().map(|request| request.begin(world, connection)));
        connection.send(pipeline[sent..].iter().flat_map(|pending| &pending.commands));
        kernel::sleep(if pipeline.len() < requests.len() { gap } else { idle }).await;
    }
    let mut answers = Vec::new();
    'pipeline: for pending in &pipeline {
        let mut replies = Vec::new();
        for command in &pending.commands {
            let Some(reply) = connection.read(command).await else { break 'pipeline };
            replies.push(reply);
        }
        answers.push(pending.finish(world, connection.node, &replies));
    }
    if connection.process.exit().is_some() {
        for number in pipeline[answers.len()..].iter().filter_map(|pending| pending.write) {
            world.books.borrow_mut().writes[number].over.get_or_insert(world.stamp());
        }
    }
    answers.resize(requests.len(), Answer::Lost);
    answers
}

/// Sends a write on a connection that has subscribed to a channel, where it must be refused.
pub async fn write_as_subscriber(world: &World, connection: &mut Connection, request: Request) -> Option<()> {
    let Pending { commands, write, .. } = request.begin(world, connection);
    let reply = connection.call(commands[0].clone()).await?;
    checks::reply_fits(&commands[0], &reply, reply.error().is_some());
    let write = &mut world.books.borrow_mut().writes[write?];
    checks::refused_write_is_unseen(write, &reply);
    write.outcome = Outcome::Refused;
    Some(())
}

impl Pending {
    /// Checks the `replies` to its commands, and enters what they say.
    fn finish(&self, world: &World, node: Node, replies: &[Value]) -> Answer {
        let (reply, earlier) = replies.split_last().expect("a request has a command");
        for (place, (reply, command)) in earlier.iter().zip(&self.commands).enumerate() {
            let fits =
                if place == 0 { reply.is_ok() } else { reply.text() == "QUEUED" || reply.error().is_some() };
            checks::reply_fits(command, reply, fits);
        }
        let command = &self.commands[earlier.len().min(1)];
        let is_wait = matches!(self.request.operation, Operation::Wait { .. } | Operation::WaitAof(_));
        // As in Redis, a script without flags is not known to write before it does. So it can be refused within EXEC.
        let is_script = matches!(self.request.operation, Operation::Script { .. });
        let reply =
            reply.items().first().filter(|first| is_script && first.error().is_some()).unwrap_or(reply);
        let error = earlier.iter().chain([reply]).find_map(Value::error);
        let outcome = match error {
            Some(error) if is_wait && error.starts_with("ERR The master has changed") => {
                self.earlier_writes(&mut world.books.borrow_mut().writes)
                    .for_each(|write| write.is_doubted = true);
                return Answer::Refused;
            }
            // These are errors on a replica, and without an AOF.
            Some(_) if is_wait => return Answer::Refused,
            // A former master may have started again without its files.
            Some("ERR Function not found") if !world.is_master_since(node.machine, self.sent.at) => {
                Outcome::Refused
            }
            Some(error) => {
                checks::reply_fits(command, reply, reply.error().is_some());
                judge(world, |judge| {
                    let write = self.write.map(|number| &judge.books.writes[number]);
                    judge.error(node, &judge.books.records[self.request.record], write, command, error)
                })
            }
            None => {
                let outcome = self.accept(world, node, reply);
                checks::reply_fits(command, reply, outcome.is_some());
                outcome.unwrap_or(Outcome::Unknown)
            }
        };
        if let Some(number) = self.write {
            if outcome == Outcome::Applied {
                judge(world, |judge| judge.write_keeps_to_one_slot(&judge.books.writes[number]));
            }
            let write = &mut world.books.borrow_mut().writes[number];
            match outcome {
                Outcome::Applied => {
                    checks::write_was_allowed(write, world.machines[node.machine].refuses_since.get());
                    write.confirm(self.sent.at.time, world.stamp());
                }
                Outcome::Unknown => {}
                Outcome::Refused => {
                    checks::refused_write_is_unseen(write, reply);
                    write.outcome = Outcome::Refused;
                }
            }
        }
        error.map_or(Answer::Done, |error| follow(world, node, error))
    }

    /// Takes in a reply that is no error. Returns `None` if it cannot be the reply to this request.
    fn accept(&self, world: &World, node: Node, reply: &Value) -> Option<Outcome> {
        let Request { record, operation, .. } = self.request;
        let is_added = |reply: &Value| matches!(reply, Value::Integer(1..) | Value::Text(_));
        let fits = match (operation, reply) {
            (_, Value::Array(items)) if items.iter().any(|item| item.error().is_some()) => {
                return Some(Outcome::Unknown);
            }
            (Operation::Add { .. } | Operation::Advance { .. }, Value::Array(items)) => {
                return self.accept(world, node, items.last()?);
            }
            (Operation::Watched(_) | Operation::Pop { .. } | Operation::Advance { .. }, Value::Null) => {
                return Some(Outcome::Refused);
            }
            (Operation::Add { .. } | Operation::Push | Operation::SlowPush { .. }, _) => is_added(reply),
            (Operation::Transaction | Operation::Watched(_), Value::Array(items)) => {
                if let (Operation::Watched(since), Some(write)) = (operation, self.write) {
                    judge(world, |judge| judge.watch_has_held(record, since, &judge.books.writes[write]));
                }
                items.len() + 2 == self.commands.len() && items.iter().all(is_added)
            }
            (Operation::Script { micros, .. }, _) => {
                reply.items().first().unwrap_or(reply).text() == micros.to_string()
            }
            (Operation::Replace | Operation::Fill, _) => reply.is_ok(),
            (Operation::Delete, Value::Integer(0..=2)) => true,
            (Operation::Pop { .. } | Operation::Advance { .. }, Value::Text(_) | Value::Array(_)) => {
                self.enter_job(world, reply.items().last().unwrap_or(reply).text()).is_some()
            }
            (Operation::Read { side, source }, _) if world.is_master_since(node.machine, self.sent.at) => {
                self.enter_reading(world, node, side, source, reply).is_some()
            }
            (Operation::Read { side, .. }, _) => {
                let source = Source::Follower { machine: node.machine, latest: 0 };
                self.enter_reading(world, node, side, source, reply).is_some()
            }
            (Operation::Echo, _) => reply.text() == self.sent.at.tick.to_string(),
            (Operation::Wait { .. }, Value::Integer(_)) | (Operation::WaitAof(_), Value::Array(_)) => {
                if let Value::Integer(count @ 1..) = reply.items().first().unwrap_or(reply) {
                    self.enter_wait(world, *count as usize);
                }
                true
            }
            _ => false,
        };
        fits.then_some(Outcome::Applied)
    }

    fn enter_job(&self, world: &World, element: &str) -> Option<()> {
        let (record, number) = (self.request.record, self.write?);
        let job = judge(world, |judge| judge.origin(record, element));
        let effect = match self.request.operation {
            Operation::Pop { .. } => {
                judge(world, |judge| judge.job_is_taken_once(record, job, &judge.books.writes[number]));
                Effect::Pop(Some(job))
            }
            _ => Effect::Advance(Some(job)),
        };
        world.books.borrow_mut().writes[number].effect = effect;
        Some(())
    }

    fn enter_reading(
        &self,
        world: &World,
        node: Node,
        side: Option<usize>,
        source: Source,
        reply: &Value,
    ) -> Option<()> {
        let replies = if side.is_some() { std::slice::from_ref(reply) } else { reply.items() };
        let reading = judge(world, |judge| {
            let reading = parse_reading(judge, node, self.request.record, side, self.sent, source, replies)?;
            judge.reading(&reading);
            Some(reading)
        })?;
        if !judge(world, |judge| judge.may_show_lost_writes(&reading)) {
            let (books, now) = (&mut *world.books.borrow_mut(), world.stamp());
            if source.is_master() {
                books.enter_sightings(&reading, now);
            }
            if source == Source::MasterAtRest && world.setup.machines == 1 {
                books.enter_gaps(std::slice::from_ref(&reading));
            }
            books.confirm(&reading, now);
        }
        Some(())
    }

    /// Those of the `writes` that its connection has sent before it.
    fn earlier_writes<'a>(&self, writes: &'a mut [Write]) -> impl Iterator<Item = &'a mut Write> {
        let Sent { connection, at } = self.sent;
        writes
            .iter_mut()
            .filter(move |write| write.sent.connection == connection && write.sent.at.tick < at.tick)
    }

    /// Notes that WAIT or WAITAOF has counted the earlier writes of its connection.
    fn enter_wait(&self, world: &World, count: usize) {
        let (followers, history) = (world.followers(), world.history.borrow());
        let books = &mut *world.books.borrow_mut();
        for write in self.earlier_writes(&mut books.writes) {
            match self.request.operation {
                _ if write.is_doubted || write.outcome != Outcome::Applied => {}
                Operation::Wait { .. } => {
                    let now = world.stamp();
                    // If a replica has joined the shard, one that WAIT has not counted can be promoted.
                    let joined = history.joined_replicas(books.records[write.record].slots);
                    if write.replicated.is_none() && count > joined {
                        (write.replicated, write.replicas) = (Some(now), count);
                    }
                    // If it has counted all followers, it is clear which. A process that has ended may count as well.
                    let Stamp { tick, time } = write.sent.at;
                    let has_ended = |machine: &usize| history.has_ended_since(*machine, time);
                    if count >= followers.len()
                        && !followers.iter().any(has_ended)
                        && !history.has_handover_since(tick)
                    {
                        followers.iter().for_each(|machine| _ = write.reached[*machine].get_or_insert(now));
                    }
                }
                _ => write.is_synced = true,
            }
        }
    }
}

/// Learns from an `error` of `node` that may be a redirection.
fn follow(world: &World, node: Node, error: &str) -> Answer {
    if let [code, slot, to] = error.split(' ').collect::<Vec<_>>()[..]
        && let (Ok(slot), Some(to)) = (slot.parse(), node.resolve(to))
    {
        if code == "ASK" {
            return Answer::Ask(to);
        }
        world.routes.borrow_mut().insert(slot, to);
    }
    Answer::Refused
}
