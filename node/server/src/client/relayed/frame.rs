//! What a master sends on the link of a relayed client. In the other direction go the bytes of the client, as they are.
//!
//! A frame has a header of four little-endian 64-bit numbers, and then its three [`Part`]s. The first numbers are their
//! lengths. The last is 0, unless the connection is *settled* after this frame: then it is the number of bytes that the master
//! has received, all of which it has answered or returned. So a relay need parse neither requests nor replies.

const HEADER_LEN: usize = 32;

/// The start of a header that never ends. It tells a connection that the master has closed from one whose master has died.
pub const FAREWELL: &[u8] = &[0];

/// The parts of a frame, in their order.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Part {
    /// The state of the connection, if that has changed.
    State,
    Replies,
    /// Requests that the master has not run, and will not run.
    Returned,
}

pub fn header(lengths: [usize; 3], settled: u64) -> [u8; HEADER_LEN] {
    let [state, replies, returned] = lengths.map(|len| len as u64);
    let numbers = [state, replies, returned, settled].map(u64::to_le_bytes);
    numbers.as_flattened().try_into().expect("four numbers")
}

/// Reads frames that arrive in any pieces.
#[derive(Default)]
pub struct Reader {
    header: [u8; HEADER_LEN],
    header_len: usize,
    /// The bytes that each part still lacks.
    left: [u64; 3],
    settled: u64,
    state: Vec<u8>,
}

impl Reader {
    /// Calls `each` with the pieces of the parts in `data`.
    #[inline]
    pub fn read(&mut self, mut data: &[u8], mut each: impl FnMut(Part, &[u8])) {
        while !data.is_empty() {
            let at = self.left.iter().position(|left| *left > 0);
            let wanted = at.map_or(HEADER_LEN - self.header_len, |at| self.left[at] as usize);
            let (piece, rest) = data.split_at(wanted.min(data.len()));
            data = rest;
            let Some(at) = at else {
                self.add_to_header(piece);
                continue;
            };
            self.left[at] -= piece.len() as u64;
            match [Part::State, Part::Replies, Part::Returned][at] {
                Part::State => self.state.extend_from_slice(piece),
                part => each(part, piece),
            }
        }
    }

    fn add_to_header(&mut self, piece: &[u8]) {
        self.header[self.header_len..][..piece.len()].copy_from_slice(piece);
        self.header_len = (self.header_len + piece.len()) % HEADER_LEN;
        if self.header_len == 0 {
            let number = |at: usize| u64::from_le_bytes(self.header.as_chunks().0[at]);
            (self.left, self.settled) = ([0, 1, 2].map(number), number(3));
            if self.left[0] > 0 {
                self.state.clear();
            }
        }
    }

    /// The state of the connection, if it is settled after so many bytes were `sent`.
    pub fn settled_state(&self, sent: u64) -> Option<&[u8]> {
        (self.settled == sent && self.header_len == 0 && self.left == [0; 3]).then_some(&self.state)
    }

    pub fn memory(&self) -> usize {
        self.state.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_is_settled_only_between_frames() {
        let bytes = [
            &header([3, 2, 0], 5)[..],
            b"oldab",
            &header([0, 1, 0], 0),
            b"c",
            &header([3, 1, 2], 9),
            b"newdxy",
        ]
        .concat();
        for size in 1..=bytes.len() {
            let (mut reader, mut parts) = (Reader::default(), [vec![], vec![], vec![]]);
            for piece in bytes.chunks(size) {
                assert_eq!(reader.settled_state(9), None);
                reader.read(piece, |part, bytes| parts[part as usize].extend_from_slice(bytes));
            }
            assert_eq!(parts, [&b""[..], b"abcd", b"xy"]);
            assert_eq!([9, 10].map(|sent| reader.settled_state(sent)), [Some(&b"new"[..]), None]);
            reader.read(FAREWELL, |_, _| ());
            assert_eq!(reader.settled_state(9), None);
        }
    }
}
