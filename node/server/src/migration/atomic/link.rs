//! The connection between the two nodes of an atomic slot migration, as the node that opens it sees it. Both sides send
//! commands.

use std::cell::RefCell;
use std::io;
use std::time::{Duration, Instant};

use base::NodeId;
use resp::{ParsedReply, ReplyHeader};
use runtime::executor;

use crate::cluster_node::HasCluster;
use crate::migration::atomic::exports::MigrationError;
use crate::migration::wire::{self, ReplyReader, SEND};
use crate::process::env::HasEnv;
use crate::process::settings;
use crate::tls::HasTls;
use crate::tls::channel::Channel;

/// Minimum interval between keepalives.
const KEEPALIVE: Duration = Duration::from_secs(1);

/// How long to wait for input that has already arrived.
const LOOK: Duration = Duration::from_millis(10);

/// A connection to another node, with the commands that are queued for it.
pub struct Link {
    stream: Channel,
    limit: Duration,
    out: Vec<u8>,
    input: ReplyReader,
    /// When the last keepalive was sent.
    last_keepalive: Instant,
}

impl Link {
    /// Wraps a connection. `limit` is the longest wait for any single read or write.
    fn new(stream: Channel, limit: Duration) -> Link {
        Link { stream, limit, out: Vec::new(), input: ReplyReader::default(), last_keepalive: Instant::now() }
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
            resp::write_command(&mut self.out, [&b"CLUSTER"[..], b"SYNCSLOTS", b"ACK"].iter());
        }
        if self.out.len() >= SEND { self.flush().await } else { Ok(()) }
    }

    /// Sends the queue.
    pub async fn flush(&mut self) -> io::Result<()> {
        wire::write(&mut self.stream, &mut self.out, self.limit).await
    }

    /// Sends the queue and `CLUSTER SYNCSLOTS word`.
    pub async fn send_word(&mut self, word: &str) -> io::Result<()> {
        self.send(&[b"CLUSTER", b"SYNCSLOTS", word.as_bytes()]).await?;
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

    /// Waits for `CLUSTER SYNCSLOTS word`, ignoring keepalives.
    pub async fn expect_word(&mut self, word: &str) -> io::Result<()> {
        let words = self.read_past_keepalives().await?;
        if has_word(&words, word) { Ok(()) } else { Err(io::Error::other(words.join(" "))) }
    }

    async fn read_past_keepalives(&mut self) -> io::Result<Vec<String>> {
        loop {
            let words = self.read_from_target().await?;
            if !has_word(&words, "ack") {
                return Ok(words);
            }
        }
    }

    /// Waits until a Ringmaster target has run all commands so far. It replies to CAPA, whereas an ACK may be a keepalive.
    pub async fn await_target(&mut self) -> io::Result<()> {
        self.send_word("CAPA").await?;
        check_ok(&self.read_past_keepalives().await?)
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
    let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
    match reply.header() {
        ReplyHeader::Array(_) => {
            reply.elements().map(|word| text(word.string().unwrap_or_default())).collect()
        }
        _ => vec![text(reply.raw().trim_ascii_end())],
    }
}

/// Connects to another node, with the endpoint, TLS settings and credentials that a replica uses for its master.
pub async fn connect_to(
    host: &RefCell<impl HasEnv + HasCluster + HasTls>,
    node: NodeId,
) -> Result<Link, MigrationError> {
    let (ip, port, tls, config) = {
        let host = host.borrow();
        let gone = || MigrationError::Failed("Target node is not known any more".into());
        let node = host.cluster().find_node(node).ok_or_else(gone)?;
        let tls = host.tls().to_master();
        // As for replication: what clients are told may be of no use between nodes.
        (node.address.ip.clone(), node.main_port(tls.is_some()), tls, host.env().config().clone())
    };
    let (address, source) = (executor::resolve(&ip, port).await?, settings::source_address(&config));
    let limit = Duration::from_secs(u64::from(config.replication.repl_timeout));
    let mut link = Link::new(Channel::connect(address, source, limit, tls).await?, limit);
    let (user, password) = (&config.replication.masteruser, &config.replication.masterauth);
    if !password.is_empty() {
        let words = [&b"AUTH"[..], user.as_bytes(), password.as_bytes()];
        let words: Vec<&[u8]> = words.into_iter().filter(|word| !word.is_empty()).collect();
        link.send(&words).await?;
        link.expect_ok().await?;
    }
    Ok(link)
}
