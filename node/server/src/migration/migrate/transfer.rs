//! The task of a MIGRATE: sends each key with RESTORE-ASKING, then reads the replies.
//!
//! Values are encoded in slices, between which clients are served. Small keys are sent together, and large payloads
//! chunk by chunk. The target may have closed an idle connection. So if a connection fails before any key has arrived,
//! the transfer is retried once, but not after a timeout.

use std::cell::RefCell;
use std::mem::take;
use std::rc::Rc;
use std::{io, iter};

use base::{Slot, key_slot};
use bytes::Bytes;
use commands::Error;
use rdb::dump::{Dumper, Payload};
use rdb::format::Family;
use resp::{IntegerText, write_header, write_words};
use runtime::executor;
use store::DbIndex;

use crate::core::Core;
use crate::migration::migrate::idle_connections::Connection;
use crate::migration::migrate::run::{Job, io_error};
use crate::process::settings;
use crate::tls::channel::Channel;

/// Bytes to encode before other tasks and clients get their turn.
const SLICE: usize = 32 * 1024;

/// Maximum size of a write, in bytes.
const SEND: usize = 64 * 1024;

/// How Redis and Valkey refuse a hash in the format of the other.
const WRONG_VERSION: &str = "ERR DUMP payload version or checksum are wrong";

const READ: usize = 4 * 1024;

/// The result of a MIGRATE.
pub struct Outcome {
    /// Keys that the target has stored.
    pub arrived: Vec<Bytes>,
    /// The error reply for the client; `None` on success.
    pub error: Option<Error>,
}

/// One attempt to transfer the keys.
#[derive(Default)]
struct Attempt {
    arrived: Vec<Bytes>,
    /// The first error reply of the target.
    error_reply: Option<String>,
    /// A connection error, and whether it happened while `reading` or `writing`.
    io_failure: Option<(&'static str, io::Error)>,
}

/// Transfers the keys and completes the job.
pub async fn run(core: Rc<RefCell<Core>>, job: Job) {
    let outcome = transfer(&core, &job).await;
    let mut core = core.borrow_mut();
    if !job.args.copy && !outcome.arrived.is_empty() {
        core.note_migrated(job.args.slot);
    }
    core.end_migrate(&job, outcome);
}

async fn transfer(core: &Rc<RefCell<Core>>, job: &Job) -> Outcome {
    let mut may_retry = true;
    loop {
        let Ok(mut target) = target(core, job).await else {
            let error = Some(io_error("connecting to the client"));
            return Outcome { arrived: Vec::new(), error };
        };
        let mut attempt = Attempt::default();
        if let Err(broken) = attempt.make(core, job, &mut target).await {
            attempt.io_failure = Some(broken);
        }
        let Attempt { arrived, error_reply: refused, io_failure: broken } = attempt;
        if broken.is_none() {
            target.db = refused.is_none().then_some(job.args.db);
            let mut core = core.borrow_mut();
            let now_ms = core.env.now_ms();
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
        return Outcome { arrived, error };
    }
}

async fn target(core: &Rc<RefCell<Core>>, job: &Job) -> io::Result<Connection> {
    let args = &job.args;
    if let Some(target) = core.borrow_mut().migration.migrate.idle_connections.take(&args.host, args.port) {
        return Ok(target);
    }
    let address = executor::resolve(&args.host, args.port).await?;
    let (source, tls) = {
        let core = core.borrow();
        (settings::source_address(core.env.config()), core.tls.to_nodes.clone())
    };
    let stream = Channel::connect(address, source, args.timeout, tls).await?;
    Ok(Connection { stream, db: None, family: core.borrow().data.settings.family })
}

impl Attempt {
    /// Sends everything and reads the replies. An error says whether it happened while `reading` or `writing`.
    async fn make(
        &mut self,
        core: &Rc<RefCell<Core>>,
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
        let mut keys: Vec<_> =
            job.args.keys.iter().enumerate().map(|(i, key)| (key.clone(), i < job.named)).collect();
        for may_repeat in [true, false] {
            let sent =
                self.send(core, job, target, take(&mut out), keys).await.map_err(|e| ("writing", e))?;
            let replies = self.read_replies(job, &mut target.stream, take(&mut preamble), sent, may_repeat);
            keys = replies.await.map_err(|e| ("reading", e))?;
            if keys.is_empty() {
                break;
            }
            target.family = target.family.other();
        }
        Ok(())
    }

    /// Sends `out`, followed by all keys that still exist. Returns these keys, and for each whether the client named
    /// it.
    async fn send(
        &self,
        core: &Rc<RefCell<Core>>,
        job: &Job,
        Connection { stream, family, .. }: &mut Connection,
        mut out: Vec<u8>,
        keys: Vec<(Bytes, bool)>,
    ) -> io::Result<Vec<(Bytes, bool)>> {
        let mut sent = Vec::new();
        for (key, named) in &keys {
            let Some((ttl_ms, payload)) = dump(core, job, key, *family).await else { continue };
            let ttl = IntegerText::new(ttl_ms as i64);
            let tail: &[&[u8]] = if job.args.replace { &[b"REPLACE"] } else { &[] };
            for part in command_buffers(&[b"RESTORE-ASKING", key, ttl.as_bytes()], payload, tail) {
                out.extend_from_slice(&part);
                if out.len() >= SEND {
                    write(stream, &mut out, job).await?;
                    executor::yield_now().await;
                }
            }
            sent.push((key.clone(), *named));
        }
        write(stream, &mut out, job).await?;
        Ok(sent)
    }

    /// Reads the replies. If `may_repeat`, returns the keys to send again in the format of the other family.
    async fn read_replies(
        &mut self,
        job: &Job,
        stream: &mut Channel,
        preamble: usize,
        sent: Vec<(Bytes, bool)>,
        may_repeat: bool,
    ) -> io::Result<Vec<(Bytes, bool)>> {
        let mut again = Vec::new();
        let mut lines = ReplyReader { unread: Vec::new(), at: 0 };
        for _ in 0..preamble {
            if let Err(text) = lines.next(stream, job).await? {
                self.error_reply.get_or_insert(text);
            }
        }
        // If AUTH or SELECT failed, the keys may be in the wrong database, so they do not count as arrived.
        let is_accepted = self.error_reply.is_none();
        for (key, named) in sent {
            match lines.next(stream, job).await? {
                Ok(()) if is_accepted => self.arrived.push(key),
                Err(text) if is_accepted && may_repeat && text == WRONG_VERSION => again.push((key, named)),
                Err(text) if named => {
                    self.error_reply.get_or_insert(text);
                }
                // A key that was only sent along stays here after an error, without telling the client.
                Ok(()) | Err(_) => {}
            }
        }
        Ok(again)
    }
}

/// The payload of a key and its remaining time to live in ms (0 for none); `None` if the key does not exist any more.
async fn dump(core: &Rc<RefCell<Core>>, job: &Job, key: &[u8], family: Family) -> Option<(u64, Payload)> {
    let mut begun = None;
    loop {
        match dump_slice(&core.borrow(), job.context.db, job.args.slot, key, family, &mut begun) {
            Dumped::Gone => return None,
            Dumped::Part => {}
            Dumped::Whole(expire_ms, payload) => {
                let left = |at_ms: u64| at_ms.saturating_sub(runtime::clock::unix_ms()).max(1);
                return Some((expire_ms.map_or(0, left), payload));
            }
        }
        executor::yield_now().await;
    }
}

/// The result of encoding one slice.
enum Dumped {
    /// The key does not exist or has expired.
    Gone,
    /// More slices are needed.
    Part,
    /// The expiry time (unix ms) and the complete payload.
    Whole(Option<u64>, Payload),
}

/// Encodes one slice of a key. The key must not change between slices.
fn dump_slice(
    core: &Core,
    db: DbIndex,
    slot: Slot,
    key: &[u8],
    family: Family,
    begun: &mut Option<Dumper>,
) -> Dumped {
    let Some(entry) = core.data.keys.get_in(db, slot, key) else { return Dumped::Gone };
    if entry.expire_at().is_some_and(|at_ms| at_ms < runtime::clock::unix_ms()) {
        return Dumped::Gone;
    }
    let new = || Dumper::new(entry, core.data.settings.compress_dumps, family);
    let mut dumper = begun.take().unwrap_or_else(new);
    if dumper.step(entry, SLICE) {
        return Dumped::Whole(entry.expire_at(), dumper.take_payload());
    }
    *begun = Some(dumper);
    Dumped::Part
}

/// The expiry time (unix ms) and the present payload of a key; `None` if it does not exist. Writes to the key are held
/// while a large value is encoded.
pub async fn dump_locked(
    core: &Rc<RefCell<Core>>,
    db: DbIndex,
    key: &Bytes,
) -> Option<(Option<u64>, Payload)> {
    let (slot, held, mut begun) = (key_slot(key), [key.clone()], None);
    let mut dumped = dump_slice(&core.borrow(), db, slot, key, Family::Valkey, &mut begun);
    if matches!(dumped, Dumped::Part) {
        core.borrow_mut().migration.migrate.migrating_keys.add(slot, &held);
        while matches!(dumped, Dumped::Part) {
            executor::yield_now().await;
            dumped = dump_slice(&core.borrow(), db, slot, key, Family::Valkey, &mut begun);
        }
        let mut core = core.borrow_mut();
        core.migration.migrate.migrating_keys.remove(slot, &held);
        core.retry_held();
    }
    match dumped {
        Dumped::Whole(expire_ms, payload) => Some((expire_ms, payload)),
        _ => None,
    }
}

/// A command with the payload as an argument between `head` and `tail`, as a sequence of buffers to send.
pub fn command_buffers(head: &[&[u8]], payload: Payload, tail: &[&[u8]]) -> impl Iterator<Item = Vec<u8>> {
    let (mut first, mut last) = (Vec::new(), b"\r\n".to_vec());
    write_header(&mut first, b'*', head.len() + 1 + tail.len());
    write_words(&mut first, head.iter());
    write_header(&mut first, b'$', payload.len());
    write_words(&mut last, tail.iter());
    iter::once(first).chain(payload.chunks).chain(iter::once(last))
}

/// Sends and clears `out`. The client's timeout applies to each write of at most [`SEND`] bytes.
async fn write(stream: &mut Channel, out: &mut Vec<u8>, job: &Job) -> io::Result<()> {
    for part in out.chunks(SEND) {
        executor::with_deadline(job.args.timeout, stream.write_all(part)).await?;
    }
    out.clear();
    Ok(())
}

/// Reads single-line replies.
struct ReplyReader {
    unread: Vec<u8>,
    at: usize,
}

impl ReplyReader {
    /// The next reply: `Ok`, or the text of an error.
    async fn next(&mut self, stream: &mut Channel, job: &Job) -> io::Result<Result<(), String>> {
        loop {
            if let Some(len) = self.unread[self.at..].iter().position(|byte| *byte == b'\n') {
                let line = &self.unread[self.at..self.at + len];
                self.at += len + 1;
                let text = String::from_utf8_lossy(line);
                return Ok(text.trim_end().strip_prefix('-').map_or(Ok(()), |text| Err(text.to_owned())));
            }
            self.unread.drain(..std::mem::take(&mut self.at));
            let mut buffer = [0; READ];
            match executor::with_deadline(job.args.timeout, stream.read(&mut buffer)).await? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                count => self.unread.extend_from_slice(&buffer[..count]),
            }
        }
    }
}
