//! The task of a MIGRATE: sends each key with RESTORE-ASKING, then reads the replies.
//!
//! Values are encoded in slices, between which clients are served. Small keys are sent together, and large payloads
//! chunk by chunk. The target may have closed an idle connection. So if a connection fails before any key has arrived,
//! the transfer is retried once, but not after a timeout.

use std::cell::RefCell;
use std::io;
use std::time::Duration;

use bytes::Bytes;
use commands::Error;
use rdb::dump::Payload;
use rdb::format::Family;
use resp::{IntegerText, ParsedReply};
use runtime::executor;
use tls::channel::Channel;

use crate::core::Core;
use crate::migration::migrate::idle_connections::Connection;
use crate::migration::migrate::{Job, await_replicas};
use crate::migration::wire::{Dumped, ReplyReader, SEND, command_buffers, dump_slice, write};
use crate::process::settings;
use crate::replication::{NO_REPLICAS, NOT_SYNCED, SYNC_PATIENCE};

/// How Redis and Valkey refuse a hash in the format of the other.
const WRONG_VERSION: &str = "ERR DUMP payload version or checksum are wrong";

/// How often to look whether the AOF is synced.
const SYNC_POLL: Duration = Duration::from_micros(200);

/// The result of a MIGRATE.
pub struct Outcome {
    /// Keys that the target has stored.
    pub arrived: Vec<Bytes>,
    /// The error reply for the client; `None` on success.
    pub error: Option<Error>,
    /// The target may have stored other keys too.
    pub has_left_copies: bool,
}

/// One attempt to transfer the keys.
#[derive(Default)]
struct Attempt {
    arrived: Vec<Bytes>,
    /// The first error reply of the target.
    error_reply: Option<String>,
    /// The target has stored keys that do not count as arrived.
    has_left_copies: bool,
    /// A connection error, and whether it happened while `reading` or `writing`.
    io_failure: Option<(&'static str, io::Error)>,
}

/// Sends the keys of `job`, and finds out which of them have arrived.
pub(super) async fn transfer(core: &RefCell<Core>, job: &Job) -> Outcome {
    if let Err(error) = sync_source(core, job).await {
        return Outcome { arrived: Vec::new(), error: Some(error), has_left_copies: false };
    }
    let mut may_retry = true;
    loop {
        let Ok(mut target) = connect(core, job).await else {
            let error = Some(io_error("connecting to the client"));
            return Outcome { arrived: Vec::new(), error, has_left_copies: !may_retry };
        };
        let mut attempt = Attempt::default();
        if let Err(broken) = attempt.make(core, job, &mut target).await {
            attempt.io_failure = Some(broken);
        }
        let Attempt { arrived, error_reply: refused, has_left_copies, io_failure: broken } = attempt;
        let has_left_copies = has_left_copies || broken.is_some() || !may_retry && refused.is_some();
        if broken.is_none() {
            target.db = refused.is_none().then_some(job.args.db);
            let mut core = core.borrow_mut();
            let now_ms = core.env.steady_ms();
            core.migration.migrate.idle_connections.give(&job.args.host, job.args.port, target, now_ms);
        }
        let error = match (refused, broken) {
            (Some(text), _) => Some(Error::text(format!("ERR Target instance replied with error: {text}"))),
            (None, Some((_, e)))
                if may_retry && arrived.is_empty() && e.kind() != io::ErrorKind::TimedOut =>
            {
                may_retry = false;
                continue;
            }
            (None, Some((direction, _))) => Some(io_error(&format!("{direction} to target instance"))),
            (None, None) => None,
        };
        return Outcome { arrived, error, has_left_copies };
    }
}

/// If a crash or a failover here undid a transaction, the keys that have moved would still show it. So the disk and the
/// replicas get it first.
async fn sync_source(core: &RefCell<Core>, job: &Job) -> Result<(), Error> {
    if !job.is_source || job.args.copy {
        return Ok(());
    }
    sync_aof(core, job).await?;
    await_replicas(core, job).await.then_some(()).ok_or(NO_REPLICAS)
}

/// Waits until no power failure can undo what this core has written, or what that depends on.
pub(super) async fn sync_aof(core: &RefCell<Core>, job: &Job) -> Result<(), Error> {
    let position = core.borrow_mut().aof.hurry();
    let synced = async {
        while core.borrow().aof.is_syncing_up_to(position) {
            executor::sleep(SYNC_POLL).await;
        }
    };
    executor::with_timeout(job.args.timeout.max(SYNC_PATIENCE), synced).await.ok_or(NOT_SYNCED)
}

/// An idle connection to the target, or a new one.
async fn connect(core: &RefCell<Core>, job: &Job) -> io::Result<Connection> {
    let args = &job.args;
    if let Some(target) = core.borrow_mut().migration.migrate.idle_connections.take(&args.host, args.port) {
        return Ok(target);
    }
    let address = executor::resolve(&args.host, args.port).await?;
    let (source, tls) = {
        let core = core.borrow();
        (settings::source_address(core.env.config()), core.tls.to_nodes())
    };
    let stream = Channel::connect(address, source, args.timeout, tls).await?;
    Ok(Connection { stream, db: None, family: core.borrow().data.settings().family })
}

impl Attempt {
    /// Sends everything and reads the replies. An error says whether it happened while `reading` or `writing`.
    async fn make(
        &mut self,
        core: &RefCell<Core>,
        job: &Job,
        target: &mut Connection,
    ) -> Result<(), (&'static str, io::Error)> {
        let (mut out, mut preamble) = (Vec::new(), 0);
        if !job.args.auth.is_empty() {
            let auth = [Bytes::from_static(b"AUTH")];
            resp::write_command(&mut out, auth.iter().chain(&job.args.auth).collect::<Vec<_>>().into_iter());
            preamble += 1;
        }
        if target.db != Some(job.args.db) {
            let db = IntegerText::new(job.args.db);
            resp::write_command(&mut out, [&b"SELECT"[..], db.as_bytes()].into_iter());
            preamble += 1;
        }
        // Keys sent behind a refused AUTH or SELECT might be stored all the same, and outlive their deletion here.
        if preamble > 0 {
            write(&mut target.stream, &mut out, job.args.timeout).await.map_err(|e| ("writing", e))?;
            let mut replies = ReplyReader::default();
            for _ in 0..preamble {
                let reply = replies.read(&mut target.stream, job.args.timeout, status).await;
                self.error_reply = self.error_reply.take().or(reply.map_err(|e| ("reading", e))?.err());
            }
            if self.error_reply.is_some() {
                return Ok(());
            }
        }
        let mut keys: Vec<_> =
            job.args.keys.iter().enumerate().map(|(i, key)| (key.clone(), i < job.named)).collect();
        for may_repeat in [true, false] {
            let sent = self.send(core, job, target, keys).await.map_err(|e| ("writing", e))?;
            let replies = self.read_replies(job, &mut target.stream, sent, may_repeat);
            keys = replies.await.map_err(|e| ("reading", e))?;
            if keys.is_empty() {
                break;
            }
            target.family = target.family.other();
        }
        Ok(())
    }

    /// Sends all keys that still exist. Returns these keys, and for each whether the client named
    /// it.
    async fn send(
        &self,
        core: &RefCell<Core>,
        job: &Job,
        Connection { stream, family, .. }: &mut Connection,
        keys: Vec<(Bytes, bool)>,
    ) -> io::Result<Vec<(Bytes, bool)>> {
        let (mut out, mut sent) = (Vec::new(), Vec::new());
        if let Some(sender) = job.sender {
            let words = ["CLUSTER", "SYNCSLOTS", "SENDS", sender.as_str(), &job.args.slot.to_string()];
            resp::write_command(&mut out, words.iter().map(|word| word.as_bytes()));
        }
        for (key, named) in &keys {
            let Some((expire_ms, payload)) = dump(core, job, key, *family).await else { continue };
            // A copy that arrives late must not outlive the key, whose place it would take.
            let since_ms = if job.is_source { 0 } else { runtime::clock::unix_ms() };
            let ttl =
                IntegerText::new(expire_ms.map_or(0, |at_ms| at_ms.saturating_sub(since_ms).max(1)) as i64);
            let tail: &[&[u8]] = match (job.args.replace, job.is_source && expire_ms.is_some()) {
                (true, true) => &[b"REPLACE", b"ABSTTL"],
                (true, false) => &[b"REPLACE"],
                (false, true) => &[b"ABSTTL"],
                (false, false) => &[],
            };
            for part in command_buffers(&[b"RESTORE-ASKING", key, ttl.as_bytes()], payload, tail) {
                out.extend_from_slice(&part);
                if out.len() >= SEND {
                    write(stream, &mut out, job.args.timeout).await?;
                    executor::yield_now().await;
                }
            }
            sent.push((key.clone(), *named));
        }
        if job.awaits_target {
            let timeout_ms = job.args.timeout.as_millis().to_string();
            let words = ["CLUSTER", "SYNCSLOTS", "REPLICATED", &timeout_ms];
            resp::write_command(&mut out, words.iter().map(|word| word.as_bytes()));
        }
        write(stream, &mut out, job.args.timeout).await?;
        Ok(sent)
    }

    /// Reads the replies. If `may_repeat`, returns the keys to send again in the format of the other family.
    async fn read_replies(
        &mut self,
        job: &Job,
        stream: &mut Channel,
        sent: Vec<(Bytes, bool)>,
        may_repeat: bool,
    ) -> io::Result<Vec<(Bytes, bool)>> {
        let mut again = Vec::new();
        let mut replies = ReplyReader::default();
        if job.sender.is_some() {
            // A target that refuses the sender closes the connection. Any other error does no harm.
            _ = replies.read(stream, job.args.timeout, status).await?;
        }
        let mut unconfirmed = Vec::new();
        for (key, named) in sent {
            match replies.read(stream, job.args.timeout, status).await? {
                Ok(()) if job.awaits_target => unconfirmed.push(key),
                Ok(()) => self.arrived.push(key),
                Err(text) if may_repeat && text == WRONG_VERSION => again.push((key, named)),
                Err(text) if named => {
                    self.error_reply.get_or_insert(text);
                }
                // A key that was only sent along stays here after an error, without telling the client.
                Err(_) => {}
            }
        }
        if job.awaits_target {
            match replies.read(stream, job.args.timeout, status).await? {
                Err(text) if text.starts_with("NOREPLICAS") || text.starts_with("UNBLOCKED") => {
                    _ = self.error_reply.get_or_insert(text)
                }
                // Another error means that the target does not know the command, or does not allow it to this user.
                _ => self.arrived.append(&mut unconfirmed),
            }
        }
        self.has_left_copies |= !unconfirmed.is_empty();
        Ok(again)
    }
}

/// The expiry time of a key in ms, and its payload; `None` if the key does not exist any more.
async fn dump(core: &RefCell<Core>, job: &Job, key: &[u8], family: Family) -> Option<(Option<u64>, Payload)> {
    let mut begun = None;
    loop {
        match dump_slice(&core.borrow().data, job.context.db, job.args.slot, key, family, &mut begun) {
            Dumped::Gone => return None,
            Dumped::Part => {}
            Dumped::Whole(expire_ms, payload) => return Some((expire_ms, payload)),
        }
        executor::yield_now().await;
    }
}

/// `Ok`, or the text of an error reply.
fn status(reply: ParsedReply<'_>) -> Result<(), String> {
    reply.error().map_or(Ok(()), |text| Err(String::from_utf8_lossy(text).trim_end().to_owned()))
}

/// The error reply when the target cannot be reached or does not respond in time.
fn io_error(what: &str) -> Error {
    Error::text(format!("IOERR error or timeout {what}"))
}
