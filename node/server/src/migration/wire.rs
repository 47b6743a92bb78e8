//! What MIGRATE and exports need to talk to another server: payloads encoded in slices, writes with a timeout, and its
//! replies.

use std::time::Duration;
use std::{io, iter};

use base::Slot;
use base::probe;
use rdb::dump::{Dumper, Payload};
use rdb::format::Family;
use resp::{ParsedReply, parse_reply, write_header, write_words};
use runtime::{clock, executor};
use store::DbIndex;
use tls::channel::Channel;

use crate::keyspace::Data;

/// Bytes to encode before other tasks and clients get to run.
const SLICE: usize = 32 * 1024;

/// Output is sent when it reaches this size, and in writes of at most this size, in bytes.
pub const SEND: usize = 64 * 1024;

/// Maximum size of a read, in bytes.
const READ: usize = 4 * 1024;

/// Maximum size of a reply, in bytes. Only status lines and commands of a few words are expected.
const REPLY_MAX: usize = 1024 * 1024;

/// The result of encoding one slice.
pub enum Dumped {
    /// The key does not exist or has expired.
    Gone,
    /// More slices are needed.
    Part,
    /// The expiry time (unix ms) and the complete payload.
    Whole(Option<u64>, Payload),
}

/// Encodes one slice of a key. The key must not change between slices.
pub fn dump_slice(
    data: &Data,
    db: DbIndex,
    slot: Slot,
    key: &[u8],
    family: Family,
    begun: &mut Option<Dumper>,
) -> Dumped {
    let Some(entry) = data.keys().get_in(db, slot, key) else { return Dumped::Gone };
    if entry.expire_at().is_some_and(|at_ms| at_ms < clock::unix_ms()) {
        return Dumped::Gone;
    }
    let new = || Dumper::new(entry, data.settings().compress_dumps, family);
    let mut dumper = begun.take().unwrap_or_else(new);
    if dumper.step(entry, probe::limit(SLICE, 64)) {
        return Dumped::Whole(entry.expire_at(), dumper.take_payload());
    }
    *begun = Some(dumper);
    Dumped::Part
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

/// Sends and clears `out`. The timeout applies to each write of at most [`SEND`] bytes.
pub async fn write(stream: &mut Channel, out: &mut Vec<u8>, timeout: Duration) -> io::Result<()> {
    for part in out.chunks(SEND) {
        executor::with_deadline(timeout, stream.write_all(part)).await?;
    }
    out.clear();
    Ok(())
}

/// Splits what another server sends into replies.
#[derive(Default)]
pub struct ReplyReader {
    received: Vec<u8>,
    /// How many of these bytes have been parsed.
    parsed: usize,
}

impl ReplyReader {
    /// Waits for the next reply, and returns what `interpret` makes of it. The timeout applies to each read.
    pub async fn read<T>(
        &mut self,
        stream: &mut Channel,
        timeout: Duration,
        interpret: impl Fn(ParsedReply<'_>) -> T,
    ) -> io::Result<T> {
        loop {
            if let Some(reply) = self.next_received()? {
                return Ok(interpret(reply));
            }
            self.received.drain(..std::mem::take(&mut self.parsed));
            let mut buffer = [0; READ];
            match executor::with_deadline(timeout, stream.read(&mut buffer)).await? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                count => self.received.extend_from_slice(&buffer[..count]),
            }
        }
    }

    /// What was received after the last reply.
    pub fn into_unread(mut self) -> Vec<u8> {
        self.received.split_off(self.parsed)
    }

    /// The next reply, if all of it has arrived. Empty lines, which servers send as keepalives, are skipped.
    fn next_received(&mut self) -> io::Result<Option<ParsedReply<'_>>> {
        self.parsed += self.received[self.parsed..].iter().take_while(|byte| b"\r\n".contains(byte)).count();
        let unparsed = &self.received[self.parsed..];
        let reply = parse_reply(unparsed)?;
        match reply {
            Some(reply) => self.parsed += reply.raw().len(),
            None if unparsed.len() > REPLY_MAX => return Err(io::ErrorKind::InvalidData.into()),
            None => {}
        }
        Ok(reply)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn next(reader: &mut ReplyReader, arrived: &[u8]) -> Result<Option<Vec<u8>>, io::ErrorKind> {
        reader.received.extend_from_slice(arrived);
        reader.next_received().map(|reply| reply.map(|reply| reply.raw().to_vec())).map_err(|e| e.kind())
    }

    #[test]
    fn replies_are_returned_one_by_one_when_they_are_complete() {
        let reader = &mut ReplyReader::default();
        assert_eq!(next(reader, b"+O"), Ok(None));
        assert_eq!(next(reader, b"K\r\n\n$4\r\na\r\n"), Ok(Some(b"+OK\r\n".to_vec())));
        assert_eq!(next(reader, b""), Ok(None));
        assert_eq!(next(reader, b"b\r\n"), Ok(Some(b"$4\r\na\r\nb\r\n".to_vec())));
    }

    #[test]
    fn another_protocol_or_an_endless_reply_is_an_error() {
        let invalid = Err(io::ErrorKind::InvalidData);
        assert_eq!(next(&mut ReplyReader::default(), b"HTTP/1.1 400 Bad Request\r\n"), invalid);
        assert_eq!(next(&mut ReplyReader::default(), &vec![b'+'; REPLY_MAX + 1]), invalid);
    }
}
