//! The connection between the two nodes of an atomic slot migration, as the node that opens it sees it. Both sides send
//! commands.

use std::cell::RefCell;
use std::time::{Duration, Instant};
use std::{io, mem};

use base::NodeId;
use cluster::SlotSet;
use resp::{ParsedReply, ReplyHeader};
use runtime::executor;
use tls::channel::Channel;

use crate::core::Core;
use crate::migration::atomic::exports::MigrationError;
use crate::migration::wire::{self, ReplyReader, SEND};
use crate::process::settings;

/// Minimum interval between keepalives.
const KEEPALIVE: Duration = Duration::from_secs(1);

/// How long to wait for input that has already arrived.
const LOOK: Duration = Duration::from_millis(10);

/// The state of a Redis target that has applied all changes that it had put aside.
pub const APPLYING: &str = "wait-stream-eof";

/// A connection to another node, with the commands that are queued for it.
pub struct Link {
    stream: Channel,
    limit: Duration,
    out: Vec<u8>,
    input: ReplyReader,
    /// When the last keepalive was sent.
    last_keepalive: Instant,
    /// The config epoch with which the target has asked for the slots. Only Ringmaster tells it.
    pub target_epoch: Option<u64>,
    /// Set if the other node is a Redis node that imports slots.
    redis: Option<RedisTarget>,
}

/// Redis takes the snapshot on one connection, and then the changes on another. It says how many bytes of those it has
/// applied.
struct RedisTarget {
    /// The connection that is not in use.
    other: Channel,
    sent: u64,
}

impl Link {
    /// Wraps a connection. `limit` is the longest wait for any single read or write.
    pub fn new(stream: Channel, limit: Duration) -> Link {
        let (out, input) = (Vec::new(), ReplyReader::default());
        Link { stream, limit, out, input, last_keepalive: Instant::now(), target_epoch: None, redis: None }
    }

    /// Like [`Link::new`], for the two connections that a Redis target has opened.
    pub fn to_redis(snapshot: Channel, changes: Channel, limit: Duration) -> Link {
        Link { redis: Some(RedisTarget { other: changes, sent: 0 }), ..Link::new(snapshot, limit) }
    }

    /// The connection, and what was received but not read.
    pub fn into_parts(self) -> (Channel, Vec<u8>) {
        (self.stream, self.input.into_unread())
    }

    /// Queues a command. The queue is sent when it is large enough.
    pub async fn send(&mut self, words: &[&[u8]]) -> io::Result<()> {
        resp::write_command(&mut self.out, words.iter());
        self.end_commands().await
    }

    /// The queue, to add encoded commands. Call [`Link::end_commands`] when the last one is complete.
    pub fn queue(&mut self) -> &mut Vec<u8> {
        &mut self.out
    }

    /// Queues a keepalive if one is due, and sends the queue if it is large enough.
    pub async fn end_commands(&mut self) -> io::Result<()> {
        if self.last_keepalive.elapsed() >= KEEPALIVE {
            self.last_keepalive = Instant::now();
            let words: &[&[u8]] =
                if self.redis.is_some() { &[b"PING"] } else { &[b"CLUSTER", b"SYNCSLOTS", b"ACK"] };
            resp::write_command(&mut self.out, words.iter());
        }
        if self.out.len() >= SEND { self.flush().await } else { Ok(()) }
    }

    /// Sends the queue.
    pub async fn flush(&mut self) -> io::Result<()> {
        if let Some(redis) = &mut self.redis {
            redis.sent += self.out.len() as u64;
        }
        wire::write(&mut self.stream, &mut self.out, self.limit).await
    }

    /// Sends the queue and `CLUSTER SYNCSLOTS word`.
    pub async fn send_word(&mut self, word: &str) -> io::Result<()> {
        self.send(&[b"CLUSTER", b"SYNCSLOTS", word.as_bytes()]).await?;
        self.flush().await
    }

    /// Says that all keys were sent once, and waits until the target is ready for their changes.
    pub async fn end_snapshot(&mut self) -> io::Result<()> {
        self.send_word("SNAPSHOT-EOF").await?;
        let Some(redis) = &mut self.redis else { return self.expect_word("REQUEST-PAUSE").await.map(drop) };
        mem::swap(&mut self.stream, &mut redis.other);
        redis.sent = 0;
        self.await_target().await
    }

    /// Says that all changes were sent, and waits until the target is ready for the slots.
    pub async fn end_changes(&mut self) -> io::Result<()> {
        if self.redis.is_some() {
            return self.await_target().await;
        }
        self.send_word("PAUSED").await?;
        self.target_epoch =
            self.expect_word("REQUEST-FAILOVER").await?.get(3).and_then(|epoch| epoch.parse().ok());
        Ok(())
    }

    /// Lets the target claim the slots. Only one that has told its epoch takes the `own_epoch` of this node.
    pub async fn grant(&mut self, own_epoch: Option<u64>) -> io::Result<()> {
        let epoch = own_epoch.map(|epoch| epoch.to_string());
        let word = if self.redis.is_some() { "STREAM-EOF" } else { "FAILOVER-GRANTED" };
        let words = ["CLUSTER", "SYNCSLOTS", word].into_iter().chain(epoch.as_deref());
        self.send(&Vec::from_iter(words.map(str::as_bytes))).await?;
        self.flush().await
    }

    /// Reads from the target of a migration, and sends keepalives meanwhile. If its host has restarted, only sending
    /// shows that the connection is gone.
    async fn read_from_target(&mut self) -> io::Result<Vec<String>> {
        let start = Instant::now();
        loop {
            match self.input.read(&mut self.stream, KEEPALIVE, words_of).await {
                Err(e) if e.kind() == io::ErrorKind::TimedOut && start.elapsed() < self.limit => {
                    self.end_commands().await?;
                    self.flush().await?;
                }
                words => return words,
            }
        }
    }

    /// Whether the target has closed the connection. Anything that it has sent is dropped.
    pub async fn is_closed(&mut self) -> bool {
        loop {
            if let Err(e) = self.input.read(&mut self.stream, LOOK, words_of).await {
                return e.kind() != io::ErrorKind::TimedOut;
            }
        }
    }

    /// Waits for `CLUSTER SYNCSLOTS word`, ignoring keepalives. Returns all words of the command.
    async fn expect_word(&mut self, word: &str) -> io::Result<Vec<String>> {
        let words = self.read_past_keepalives().await?;
        if has_word(&words, word) { Ok(words) } else { Err(io::Error::other(words.join(" "))) }
    }

    async fn read_past_keepalives(&mut self) -> io::Result<Vec<String>> {
        loop {
            let words = self.read_from_target().await?;
            if !has_word(&words, "ack") {
                return Ok(words);
            }
        }
    }

    /// Waits until the target has run all commands so far. Valkey cannot be asked for that.
    pub async fn await_target(&mut self) -> io::Result<()> {
        self.flush().await?;
        let Some(RedisTarget { sent, .. }) = self.redis else {
            // Ringmaster replies to CAPA, whereas an ACK may be a keepalive.
            self.send_word("CAPA").await?;
            return check_ok(&self.read_past_keepalives().await?);
        };
        loop {
            let words = self.read_from_target().await?;
            let applied =
                words.get(4).filter(|_| words[3] == APPLYING).and_then(|offset| offset.parse().ok());
            if applied >= Some(sent) {
                return Ok(());
            }
        }
    }

    /// Sends `command`, whose words are separated by spaces, and returns the words of the reply.
    pub async fn ask(&mut self, command: &str) -> io::Result<Vec<String>> {
        resp::write_command(&mut self.out, command.split(' ').collect::<Vec<_>>().iter());
        self.flush().await?;
        self.input.read(&mut self.stream, self.limit, words_of).await
    }

    /// Like [`Link::ask`], and fails unless the reply is `status`.
    pub async fn expect(&mut self, command: &str, status: &str) -> io::Result<()> {
        let words = self.ask(command).await?;
        if words == [status] { Ok(()) } else { Err(io::Error::other(words.join(" "))) }
    }

    /// Logs in.
    pub async fn log_in(&mut self, user: &str, password: &str) -> io::Result<()> {
        let words: Vec<&str> = ["AUTH", user, password].into_iter().filter(|word| !word.is_empty()).collect();
        resp::write_command(&mut self.out, words.iter());
        self.expect_ok().await
    }

    /// Sends the queue and waits for `+OK`.
    pub async fn expect_ok(&mut self) -> io::Result<()> {
        self.flush().await?;
        check_ok(&self.input.read(&mut self.stream, self.limit, words_of).await?)
    }

    /// Like [`Link::expect_ok`], for the command that begins a migration. Keepalives may follow that one.
    pub async fn expect_established(&mut self) -> io::Result<()> {
        self.flush().await?;
        check_ok(&self.read_from_target().await?)
    }
}

/// Whether `words` are `CLUSTER SYNCSLOTS word`.
fn has_word(words: &[String], word: &str) -> bool {
    words.get(2).is_some_and(|heard| heard.eq_ignore_ascii_case(word))
}

fn check_ok(words: &[String]) -> io::Result<()> {
    if words == ["+OK"] { Ok(()) } else { Err(io::Error::other(words.join(" "))) }
}

/// The words of a command. Any other reply counts as one word, with its type byte: `+OK`.
fn words_of(reply: ParsedReply<'_>) -> Vec<String> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    match reply.header() {
        ReplyHeader::Array(_) => {
            let words = |element: ParsedReply<'_>| match element.header() {
                ReplyHeader::Array(_) => {
                    Vec::from_iter(element.elements().map(|word| text(word.string().unwrap_or_default())))
                }
                _ => vec![text(element.string().unwrap_or_default())],
            };
            reply.elements().flat_map(words).collect()
        }
        _ => vec![text(reply.raw().trim_ascii_end())],
    }
}

/// The first command of a migration, with the words of its slots.
pub fn establish_command(source: NodeId, name: NodeId, slots: &SlotSet) -> String {
    format!("CLUSTER SYNCSLOTS ESTABLISH SOURCE {source} NAME {name} SLOTSRANGE {}", range_words(slots))
}

/// The first and the last slot of each range.
pub fn range_words(slots: &SlotSet) -> String {
    slots.ranges().iter().map(|(first, last)| format!("{first} {last}")).collect::<Vec<_>>().join(" ")
}

/// The longest wait for a single read or write of a migration.
pub fn patience(core: &Core) -> Duration {
    Duration::from_secs(u64::from(core.env.config().replication.repl_timeout))
}

/// Like [`connect_to`], and logs in with the credentials that a replica uses for its master. A sibling needs none but
/// the password of the process.
pub async fn log_in_to(core: &RefCell<Core>, node: NodeId) -> Result<Link, MigrationError> {
    let mut link = connect_to(core, node).await?;
    let config = core.borrow().env.config().clone();
    if !config.replication.masterauth.is_empty() {
        link.log_in(&config.replication.masteruser, &config.replication.masterauth).await?;
    } else if !config.security.requirepass.is_empty() && core.borrow().mesh.core_of(node).is_some() {
        link.log_in("default", &config.security.requirepass).await?;
    }
    Ok(link)
}

/// Connects to another node, with the endpoint and the TLS settings that a replica uses for its master.
pub async fn connect_to(core: &RefCell<Core>, node: NodeId) -> Result<Link, MigrationError> {
    let (ip, port, tls, config) = {
        let core = core.borrow();
        let gone = || MigrationError::Failed("Target node is not known any more".into());
        let node = core.cluster.find_node(node).ok_or_else(gone)?;
        let tls = core.tls.to_master();
        // As for replication: what clients are told may be of no use between nodes.
        (node.address.ip.clone(), node.main_port(tls.is_some()), tls, core.env.config().clone())
    };
    let (address, source) = (executor::resolve(&ip, port).await?, settings::source_address(&config));
    let limit = patience(&core.borrow());
    Ok(Link::new(Channel::connect(address, source, limit, tls).await?, limit))
}
