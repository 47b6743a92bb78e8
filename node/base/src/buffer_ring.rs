//! The request that registers a ring of receive buffers with an io_uring, for the server and the load generator.
//!
//! Ubuntu's kernels 6.8.0-136 to -148 have the check of its reserved words inverted: they refuse it if all are zero
//! (Launchpad bug 2162843). The `io-uring` crate cannot set these words.

use std::io;

/// `IORING_REGISTER_PBUF_RING`, the operation of `io_uring_register(2)` that takes a [`Request`].
pub const OPERATION: u32 = 22;

/// `struct io_uring_buf_reg`.
#[repr(C)]
#[derive(Debug, Clone, Copy)]
pub struct Request {
    address: u64,
    entries: u32,
    group: u16,
    flags: u16,
    reserved: [u64; 3],
}

impl Request {
    /// For the ring at `address` with so many `entries`, as the buffer group `group`.
    pub fn new(address: u64, entries: u16, group: u16, flags: u16) -> Request {
        Request { address, entries: entries.into(), group, flags, reserved: [0; 3] }
    }

    /// Gives the request to `kernel`, which makes the system call, and once more if its check is inverted.
    ///
    /// Only such a kernel calls a request without flags invalid, so no other gets a reserved word, to which it may have
    /// given a meaning. That is surer than the name of the release, which differs between Ubuntu's flavours.
    ///
    /// # Errors
    /// The last error of `kernel`.
    pub fn send(self, mut kernel: impl FnMut(Request) -> io::Result<()>) -> io::Result<()> {
        match kernel(self) {
            Err(e) if e.kind() == io::ErrorKind::InvalidInput && self.flags == 0 => {
                kernel(Request { reserved: [1, 0, 0], ..self })
            }
            result => result,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_plain_request_that_is_called_invalid_is_repeated() {
        use io::ErrorKind::{InvalidInput, OutOfMemory};
        for (flags, refusal, words) in [
            (0, None, &[0][..]),
            (0, Some(InvalidInput), &[0, 1]),
            (2, Some(InvalidInput), &[0]),
            (0, Some(OutOfMemory), &[0]),
        ] {
            let mut sent = Vec::new();
            let result = Request::new(4096, 8, 0, flags).send(|request| {
                sent.push(request.reserved[0]);
                refusal.map_or(Ok(()), |kind| Err(kind.into()))
            });
            assert_eq!((result.err().map(|e| e.kind()), &sent[..]), (refusal, words));
        }
    }
}
