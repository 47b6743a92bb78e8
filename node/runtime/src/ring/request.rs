//! What a ring is asked to do, independent of the kernel's interface.

use std::os::fd::RawFd;

use super::Token;

/// An operation on a descriptor. Whoever makes one keeps the memory that it points to valid, and leaves it alone, until
/// the operation has completed.
#[derive(Clone, Copy)]
pub struct Request {
    pub token: Token,
    pub fd: RawFd,
    pub work: Work,
}

#[derive(Clone, Copy)]
pub enum Work {
    Accept,
    Recv,
    Send {
        bytes: *const [u8],
        at_once: bool,
    },
    SendPieces {
        message: *const libc::msghdr,
        at_once: bool,
    },
    /// Waits for `POLLIN` or `POLLOUT`.
    Poll(libc::c_short),
    /// Waits for an event descriptor, and reads its count.
    TakeSignal(*mut [u8]),
    Read {
        buffer: *mut [u8],
        at: u64,
    },
    Write {
        bytes: *const [u8],
        at: u64,
    },
    Sync {
        with_metadata: bool,
    },
    /// Ends the operation with this token on the same descriptor, unless the disk is working on it.
    Cancel(Token),
    /// Ends the wait of the ring with this descriptor.
    Wake,
}
