//! The operations of an io_uring. Accepts and receives are always multishot.

use std::slice;

use libc::{EAGAIN, c_int};

use super::Completion;
use crate::Result;
use crate::baton::Waiter;
use crate::descriptors::Object;
use crate::disk::Fsync;
use crate::state::Kernel;

const FSYNC: u8 = 3;
const POLL_ADD: u8 = 6;
const SENDMSG: u8 = 9;
const ACCEPT: u8 = 13;
const ASYNC_CANCEL: u8 = 14;
const READ: u8 = 22;
const WRITE: u8 = 23;
const SEND: u8 = 26;
const RECV: u8 = 27;
const MSG_RING: u8 = 40;

const SKIP_SUCCESS: u8 = 1 << 6;
const COMPLETION_MORE: u32 = 1 << 1;

/// `struct io_uring_sqe`.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct Submission {
    opcode: u8,
    flags: u8,
    _priority: u16,
    fd: c_int,
    offset: u64,
    address: usize,
    len: u32,
    operation_flags: c_int,
    user_data: u64,
    _rest: [u64; 3],
}

/// An operation in progress.
#[derive(Clone, Copy)]
pub struct Operation {
    submission: Submission,
    /// It holds a reference to this open file.
    pub file: usize,
    /// The bytes that a send has sent.
    sent: usize,
    /// The result of an fsync that has ended.
    synced: Result<()>,
}

impl Kernel {
    /// Begins an operation.
    ///
    /// # Safety
    /// The process of the ring is running. The memory that the submission names is valid until its completion.
    pub(super) unsafe fn submit(&mut self, ring: usize, submission: Submission) {
        let result = match submission.opcode {
            ASYNC_CANCEL => self.cancel(ring, submission.address as u64),
            MSG_RING => self.ring_of(submission.fd).map(|other| {
                let message =
                    Completion { user_data: submission.offset, result: submission.len as i32, flags: 0 };
                self.rings[other].overflow.push_back(message);
                self.wake_ring(other);
            }),
            _ => match self.file(submission.fd) {
                // SAFETY: guaranteed by the caller.
                Ok(file) => return unsafe { self.begin(ring, submission, file) },
                Err(errno) => Err(errno),
            },
        };
        if result.is_err() || submission.flags & SKIP_SUCCESS == 0 {
            self.post(ring, &submission, result.map(|()| 0), 0);
        }
    }

    /// # Safety
    /// As for [`Kernel::submit`].
    unsafe fn begin(&mut self, ring: usize, submission: Submission, file: usize) {
        self.files[file].references += 1;
        let id = self.rings[ring].operations_added;
        self.rings[ring].operations_added += 1;
        self.rings[ring]
            .operations
            .insert(id, Operation { submission, file, sent: 0, synced: Err(libc::EINVAL) });
        if submission.opcode == FSYNC
            && let Ok((fsync, time)) = self.begin_fsync(file)
        {
            self.at(self.now + time, move |k| k.end_ring_fsync(ring, id, fsync));
        } else if self.inode_of(file).is_ok() {
            let time = self.now + self.up_to(self.hardware.fsync / 10);
            self.at(time, move |k| k.wake_operation(ring, id));
        } else {
            // SAFETY: guaranteed by the caller.
            unsafe { self.advance(ring, id) };
        }
    }

    fn end_ring_fsync(&mut self, ring: usize, id: u64, fsync: Fsync) {
        if let Some(&operation) = self.rings[ring].operations.get(&id) {
            let synced = self.end_fsync(operation.file, fsync);
            self.rings[ring].operations.insert(id, Operation { synced, ..operation });
            self.wake_operation(ring, id);
        }
    }

    /// Cancels the operation with `user_data`. One that the disk works on goes on.
    fn cancel(&mut self, ring: usize, user_data: u64) -> Result<()> {
        let mut operations = self.rings[ring].operations.iter();
        let (&id, &operation) =
            operations.find(|(_, it)| it.submission.user_data == user_data).ok_or(libc::ENOENT)?;
        if self.inode_of(operation.file).is_ok() {
            return Err(libc::EALREADY);
        }
        self.post(ring, &operation.submission, Err(libc::ECANCELED), 0);
        self.remove(ring, id);
        Ok(())
    }

    fn post(&mut self, ring: usize, submission: &Submission, result: Result<usize>, flags: u32) {
        let result = result.map_or_else(|errno| -errno, |number| number as i32);
        self.rings[ring].overflow.push_back(Completion { user_data: submission.user_data, result, flags });
    }

    fn remove(&mut self, ring: usize, id: u64) {
        let operation = self.rings[ring].operations.remove(&id).expect("it is in progress");
        self.release(operation.file);
    }

    /// Continues an operation until it ends or has to wait.
    ///
    /// # Safety
    /// As for [`Kernel::submit`].
    pub(super) unsafe fn advance(&mut self, ring: usize, id: u64) {
        let Some(mut operation) = self.rings[ring].operations.get(&id).copied() else { return };
        let submission = operation.submission;
        let is_send = matches!(submission.opcode, SEND | SENDMSG);
        let may_wait = !is_send || submission.operation_flags & libc::MSG_DONTWAIT == 0;
        loop {
            // SAFETY: guaranteed by the caller.
            let (attempt, queued) = unsafe { (self.attempt(ring, &mut operation), self.rings[ring].flush()) };
            match attempt {
                Err(EAGAIN) if may_wait => {
                    self.rings[ring].operations.insert(id, operation);
                    return self.watch(operation.file, Waiter::Operation { ring, id });
                }
                // A full completion queue ends a multishot operation.
                Ok((result @ 1.., flags))
                    if matches!(submission.opcode, ACCEPT | RECV) && queued < self.rings[ring].cq_entries =>
                {
                    self.post(ring, &submission, Ok(result), flags | COMPLETION_MORE);
                    continue;
                }
                Ok(_) if submission.flags & SKIP_SUCCESS != 0 => {}
                Ok((result, flags)) => self.post(ring, &submission, Ok(result), flags),
                Err(_) if operation.sent > 0 => self.post(ring, &submission, Ok(operation.sent), 0),
                Err(errno) => self.post(ring, &submission, Err(errno), 0),
            }
            return self.remove(ring, id);
        }
    }

    /// Does what an operation can do now. Returns the result and the flags of a completion.
    ///
    /// # Safety
    /// As for [`Kernel::submit`].
    unsafe fn attempt(&mut self, ring: usize, operation: &mut Operation) -> Result<(usize, u32)> {
        let Submission { opcode, address, len, offset, operation_flags, .. } = operation.submission;
        let (file, len) = (operation.file, len as usize);
        // SAFETY: guaranteed by the caller.
        let result = unsafe {
            match opcode {
                RECV => return self.read_into_buffer(ring, file),
                SEND => self.send_rest(operation, &[slice::from_raw_parts(address as *const u8, len)])?,
                SENDMSG => {
                    let message = &*(address as *const libc::msghdr);
                    let bytes =
                        |piece: &libc::iovec| slice::from_raw_parts(piece.iov_base.cast(), piece.iov_len);
                    let pieces = slice::from_raw_parts(message.msg_iov, message.msg_iovlen);
                    self.send_rest(operation, &pieces.iter().map(bytes).collect::<Vec<_>>())?
                }
                READ => self.read(file, slice::from_raw_parts_mut(address as *mut u8, len), Some(offset))?,
                WRITE => self.write(file, slice::from_raw_parts(address as *const u8, len), Some(offset))?,
                ACCEPT => {
                    let socket = self.accept(self.socket_of(file)?)?;
                    self.open(Object::Socket(socket), libc::O_RDWR) as usize
                }
                POLL_ADD if self.is_ready(file, operation_flags & c_int::from(libc::POLLOUT) != 0) => {
                    operation_flags as usize
                }
                POLL_ADD => return Err(EAGAIN),
                FSYNC => operation.synced.map(|()| 0)?,
                _ => panic!("the io_uring operation {opcode} is not simulated"),
            }
        };
        Ok((result, 0))
    }

    /// Sends what is left of `pieces`, as with `MSG_WAITALL`.
    fn send_rest(&mut self, operation: &mut Operation, pieces: &[&[u8]]) -> Result<usize> {
        let mut end = 0;
        for piece in pieces {
            end += piece.len();
            while operation.sent < end {
                operation.sent +=
                    self.write(operation.file, &piece[piece.len() - (end - operation.sent)..], None)?;
            }
        }
        Ok(end)
    }
}
