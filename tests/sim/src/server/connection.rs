//! A client's connection to a server, and the replies that it gets.

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use kernel::{Process, Stream};
use resp::{ParsedReply, ReplyHeader};

use super::checks;
use super::setup::{FIRST_PORT, INGRESS_PORT, address};
use super::world::World;

/// How often a client that hears nothing looks whether the process is still there. A power cut closes no connection.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// A port of a machine: a core, or the ingress.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Node {
    pub machine: usize,
    pub port: u16,
}

impl Node {
    pub fn core(machine: usize, core: usize) -> Node {
        Node { machine, port: FIRST_PORT + core as u16 }
    }

    pub fn ingress(machine: usize) -> Node {
        Node { machine, port: INGRESS_PORT }
    }

    pub fn is_ingress(self) -> bool {
        self.port == INGRESS_PORT
    }

    /// The node that this one means by `host:port`. Without a host, that is on the same machine.
    pub fn resolve(self, text: &str) -> Option<Node> {
        let (host, port) = text.rsplit_once(':')?;
        let machine = match host.strip_prefix("10.0.0.") {
            Some(number) => number.parse::<usize>().ok()? - 1,
            None => self.machine,
        };
        Some(Node { machine, port: port.parse().ok()? })
    }
}

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", address(self.machine), self.port)
    }
}

/// A reply in RESP2. A push of RESP3 counts as an array.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Value {
    Null,
    Integer(i64),
    Text(String),
    Error(String),
    Array(Vec<Value>),
}

impl Value {
    fn of(reply: ParsedReply<'_>) -> Value {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        match reply.header() {
            ReplyHeader::Integer(number) => Value::Integer(number),
            ReplyHeader::Error(error) => Value::Error(text(error)),
            ReplyHeader::Array(_) | ReplyHeader::Push(_) => {
                Value::Array(reply.elements().map(Value::of).collect())
            }
            _ => reply.string().map_or(Value::Null, |bytes| Value::Text(text(bytes))),
        }
    }

    /// The string, which is empty for the other types.
    pub fn text(&self) -> &str {
        if let Value::Text(text) = self { text } else { "" }
    }

    /// The elements, of which the other types have none.
    pub fn items(&self) -> &[Value] {
        if let Value::Array(items) = self { items } else { &[] }
    }

    pub fn error(&self) -> Option<&str> {
        if let Value::Error(error) = self { Some(error) } else { None }
    }

    pub fn is_ok(&self) -> bool {
        self.text() == "OK"
    }

    /// A field of a reply to INFO. It is empty if there is none.
    pub fn field(&self, name: &str) -> &str {
        self.text().lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')).unwrap_or("")
    }

    /// A numeric field of a reply to INFO. It is 0 if there is none.
    pub fn number(&self, name: &str) -> i64 {
        self.field(name).parse().unwrap_or(0)
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Value::Null => f.write_str("nil"),
            Value::Integer(number) => write!(f, "{number}"),
            Value::Text(text) => write!(f, "{:.100}", format!("{text:?}")),
            Value::Error(error) => write!(f, "-{error:.160}"),
            Value::Array(items) => {
                let shown: Vec<String> = items.iter().take(12).map(Value::to_string).collect();
                write!(f, "[{}{}]", shown.join(", "), if items.len() > 12 { ", ..." } else { "" })
            }
        }
    }
}

/// The words of a request.
#[derive(Clone)]
pub struct Command(Vec<String>);

impl Command {
    pub fn name(&self) -> &str {
        &self.0[0]
    }

    /// Adds a word that may contain spaces.
    pub fn with(mut self, word: impl Into<String>) -> Command {
        self.0.push(word.into());
        self
    }
}

impl<T: AsRef<str>> From<T> for Command {
    fn from(line: T) -> Command {
        Command(line.as_ref().split(' ').map(str::to_owned).collect())
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown: Vec<String> = self.0.iter().take(12).map(|word| format!("{word:.40}")).collect();
        f.write_str(&shown.join(" "))
    }
}

/// A connection from the clients' machine.
pub struct Connection {
    world: &'static World,
    stream: Stream,
    input: Vec<u8>,
    /// No other connection of the run has this number.
    pub id: u64,
    pub node: Node,
    pub process: Process,
    /// [`Machine::life`](super::machine::Machine::life) of that process.
    life: u64,
    /// The process has answered on it. Until then, it may be with the listener that a killed process has left.
    is_established: bool,
    /// The last reply was to a command that can block.
    has_waited: bool,
}

impl Connection {
    /// Connects, and selects a database. Returns `None` if the server is not there or not ready.
    pub async fn open(world: &'static World, node: Node, database: usize) -> Option<Connection> {
        let machine = &world.machines[node.machine];
        let (process, life) = (machine.running()?, machine.life.get());
        let to = SocketAddr::from((address(node.machine), node.port));
        let stream = kernel::timeout(LOOK_EVERY, world.clients.connect(to)).await?.ok()?;
        if process.exit().is_some() {
            return None;
        }
        let id = world.stamp().tick;
        let mut connection = Connection {
            world,
            stream,
            input: Vec::new(),
            id,
            node,
            process,
            life,
            is_established: life == 1,
            has_waited: false,
        };
        let is_selected = database == 0 || connection.call(format!("SELECT {database}")).await?.is_ok();
        is_selected.then_some(connection)
    }

    /// Sends a pipeline. If the connection has ended, the next read tells.
    pub fn send<'a>(&self, commands: impl IntoIterator<Item = &'a Command>) {
        let mut bytes = Vec::new();
        for command in commands {
            kernel::detail(format_args!("client {} to {}: {command}", self.id, self.node));
            resp::write_command(&mut bytes, command.0.iter());
        }
        let _ = self.stream.write(&bytes);
    }

    /// The next reply, which is to `request`. Returns `None` if the connection has ended.
    pub async fn read(&mut self, request: &Command) -> Option<Value> {
        let began = kernel::now();
        loop {
            if let Some(reply) = checks::reply_is_resp(self.node, request, resp::parse_reply(&self.input)) {
                let (value, length) = (Value::of(reply), reply.raw().len());
                self.input.drain(..length);
                self.is_established = true;
                self.has_waited =
                    ["BLPOP", "BLMOVE", "XREADGROUP", "WAIT", "WAITAOF"].contains(&request.name());
                kernel::detail(format_args!("client {} gets {value}", self.id));
                return Some(value);
            }
            match kernel::timeout(LOOK_EVERY, self.stream.read()).await {
                Some(Ok(bytes)) if !bytes.is_empty() => self.input.extend(bytes),
                _ if self.process.exit().is_some() => return None,
                None => checks::request_ends(self.node, request, kernel::now() - began),
                Some(_) if !self.is_established => return None,
                Some(_) => {
                    let machine = &self.world.machines[self.node.machine];
                    let is_ending = machine.life.get() != self.life || machine.is_asked_to_end();
                    let history = self.world.history.borrow();
                    // As in Valkey, a master that becomes a replica closes the clients that were blocked.
                    let is_demoted = self.has_waited && history.has_handover_since(self.id);
                    checks::connection_may_end(
                        &self.world.setup,
                        &history,
                        self.node,
                        request,
                        is_ending || is_demoted,
                    );
                    return None;
                }
            }
        }
    }

    pub async fn call(&mut self, command: impl Into<Command>) -> Option<Value> {
        let command = command.into();
        self.send([&command]);
        self.read(&command).await
    }

    /// Runs `commands` between MULTI and EXEC, and returns the reply to EXEC.
    pub async fn transaction(&mut self, commands: &[&str]) -> Option<Value> {
        self.pipeline(&[&["MULTI"], commands, &["EXEC"]].concat()).await?.pop()
    }

    /// Sends `commands` at once, and returns their replies.
    pub async fn pipeline(&mut self, commands: &[&str]) -> Option<Vec<Value>> {
        let commands: Vec<Command> = commands.iter().map(Command::from).collect();
        self.send(&commands);
        let mut replies = Vec::new();
        for command in &commands {
            replies.push(self.read(command).await?);
        }
        Some(replies)
    }
}
