//! The framing of the snapshot in a full synchronisation, between the handshake and the stream.
//!
//! ```text
//! $1234\r\n  <1234 bytes>                        a snapshot of known length, from a file
//! $EOF:<40 characters>\r\n  <bytes>  <the 40 characters again>
//! ```
//!
//! Before the header, a busy master sends line feeds to show that it is alive.

/// The length of the end marker in characters.
const MARK_LEN: usize = 40;

/// How the end of the snapshot is marked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Framing {
    /// The snapshot has this length in bytes.
    Length(u64),
    /// The snapshot ends with this marker.
    Marker([u8; MARK_LEN]),
}

impl Framing {
    /// Parses a header line, given without its line ending.
    pub fn parse(line: &[u8]) -> Option<Framing> {
        let text = line.strip_prefix(b"$")?;
        if let Some(mark) = text.strip_prefix(b"EOF:") {
            return Some(Framing::Marker(*mark.first_chunk::<MARK_LEN>()?));
        }
        std::str::from_utf8(text).ok()?.parse().ok().map(Framing::Length)
    }

    /// The header line, with its line ending.
    pub fn header(&self) -> Vec<u8> {
        match self {
            Framing::Length(length) => format!("${length}\r\n").into_bytes(),
            Framing::Marker(mark) => [b"$EOF:", &mark[..], b"\r\n"].concat(),
        }
    }
}

/// A snapshot that is being received.
#[derive(Debug)]
pub struct SnapshotReceiver {
    framing: Framing,
    /// Bytes of the snapshot received so far.
    received: u64,
    /// The last bytes, which may be the start of the marker.
    held: Vec<u8>,
}

impl SnapshotReceiver {
    /// Starts receiving a snapshot.
    pub fn new(framing: Framing) -> SnapshotReceiver {
        SnapshotReceiver { framing, received: 0, held: Vec::new() }
    }

    /// The length of the snapshot in bytes, if the header has it.
    pub fn length(&self) -> Option<u64> {
        if let Framing::Length(length) = self.framing { Some(length) } else { None }
    }

    /// Bytes of the snapshot received so far.
    pub fn received(&self) -> u64 {
        self.received
    }

    /// Processes received data and appends the snapshot's part to `image`. When the snapshot is complete, returns how
    /// many bytes of `data` were used; the rest belongs to the stream.
    pub fn take(&mut self, data: &[u8], image: &mut Vec<u8>) -> Option<usize> {
        match &self.framing {
            Framing::Length(length) => {
                let missing = length - self.received;
                let used = missing.min(data.len() as u64) as usize;
                image.extend_from_slice(&data[..used]);
                self.received += used as u64;
                (used as u64 == missing).then_some(used)
            }
            Framing::Marker(mark) => {
                let before = self.held.len();
                self.held.extend_from_slice(data);
                let end = memchr::memmem::find(&self.held, mark);
                // Without the marker, everything except its possible start belongs to the snapshot.
                let certain = end.unwrap_or((self.held.len() + 1).saturating_sub(MARK_LEN));
                image.extend(self.held.drain(..certain));
                self.received += certain as u64;
                end.map(|end| end + MARK_LEN - before)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Receives `data` in pieces of `piece` bytes. Returns the snapshot and the data after it.
    fn receive(framing: &Framing, data: &[u8], piece: usize) -> Option<(Vec<u8>, Vec<u8>)> {
        let (mut payload, mut image) = (SnapshotReceiver::new(framing.clone()), Vec::new());
        for (i, part) in data.chunks(piece).enumerate() {
            if let Some(used) = payload.take(part, &mut image) {
                assert_eq!(payload.received(), image.len() as u64);
                return Some((image, data[i * piece + used..].to_vec()));
            }
        }
        None
    }

    #[test]
    fn headers() {
        let mark = Framing::Marker([b'x'; MARK_LEN]);
        for framing in [Framing::Length(0), Framing::Length(1 << 40), mark] {
            let header = framing.header();
            assert_eq!(Framing::parse(&header[..header.len() - 2]), Some(framing));
        }
        for line in [&b"$"[..], b"$-1", b"$EOF:short", b"+OK", b""] {
            assert_eq!(Framing::parse(line), None);
        }
    }

    #[test]
    fn the_end_is_found_in_any_pieces() {
        let mark: [u8; MARK_LEN] = std::array::from_fn(|i| b'a' + (i % 7) as u8);
        // A snapshot that ends with most of the marker, and a stream that starts with a part of it.
        let image = [&b"REDIS"[..], &mark[..39], b"data", &mark[..30]].concat();
        let stream = b"abcd*1\r\n";
        let marked = [&image[..], &mark, stream].concat();
        let counted = [&image[..], stream].concat();
        for piece in 1..marked.len() {
            for (framing, data) in
                [(Framing::Marker(mark), &marked), (Framing::Length(image.len() as u64), &counted)]
            {
                let (got, rest) = receive(&framing, data, piece).unwrap();
                assert_eq!((&got[..], &rest[..]), (&image[..], &stream[..]), "pieces of {piece}");
            }
        }
        assert_eq!(receive(&Framing::Marker(mark), &marked[..image.len() + 39], 10), None);
    }
}
