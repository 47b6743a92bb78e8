//! io_uring, as a ring with `SINGLE_ISSUER` and `DEFER_TASKRUN` behaves: its queues and its three system calls.
//!
//! Such a ring does its work only while its thread is in `io_uring_enter`. So the memory of a process is touched only
//! by that process. The layouts and numbers are those of `linux/io_uring.h`. `operations` has the operations, and
//! `buffers` the provided buffers.

mod buffers;
mod operations;

use std::collections::{BTreeMap, VecDeque};

use libc::{EINVAL, c_int};

use self::buffers::BufferRing;
use self::operations::{Operation, Submission};
use crate::Result;
use crate::baton::{self, NEVER, Waiter};
use crate::descriptors::Object;
use crate::state::{Kernel, SECOND, Time, US, with};

const FEATURE_SINGLE_MMAP: u32 = 1;
const FEATURE_NODROP: u32 = 1 << 1;
const FEATURE_EXT_ARG: u32 = 1 << 8;
const FEATURE_CQE_SKIP: u32 = 1 << 11;
const FEATURE_MIN_TIMEOUT: u32 = 1 << 15;
const OFFSET_OF_SUBMISSIONS: i64 = 0x1000_0000;
const ENTER_GETEVENTS: u32 = 1;
const ENTER_EXT_ARG: u32 = 1 << 3;
const FLAG_CQ_OVERFLOW: u32 = 1 << 1;

/// `struct io_uring_params`. The offsets are in the order head, tail, mask and entries. Then the submission queue has
/// flags, dropped and array, and the completion queue has overflow, cqes and flags.
#[repr(C)]
pub struct Parameters {
    sq_entries: u32,
    cq_entries: u32,
    _flags_and_poller: [u32; 3],
    features: u32,
    _reserved: [u32; 4],
    sq_offsets: [u32; 10],
    cq_offsets: [u32; 10],
}

/// The beginning of the mapping that has both queues. The completions follow it, and then the array of indices.
#[repr(C)]
struct Header {
    sq: Queue,
    sq_flags: u32,
    _dropped: u32,
    cq: Queue,
    _rest: [u32; 6],
}

#[repr(C)]
struct Queue {
    head: u32,
    tail: u32,
    mask: u32,
    entries: u32,
}

/// `struct io_uring_cqe`.
#[repr(C)]
#[derive(Clone, Copy)]
struct Completion {
    user_data: u64,
    result: i32,
    flags: u32,
}

/// `struct io_uring_getevents_arg`.
#[repr(C)]
pub struct WaitArguments {
    _signal_mask: u64,
    _signal_mask_size: u32,
    min_wait_us: u32,
    timeout: *const libc::timespec,
}

/// An io_uring.
#[derive(Default)]
pub struct Ring {
    sq_entries: u32,
    cq_entries: u32,
    /// The addresses of its two mappings in its process.
    header: usize,
    submissions: usize,
    buffers: Option<BufferRing>,
    operations: BTreeMap<u64, Operation>,
    operations_added: u64,
    /// The operations that may be able to continue.
    runnable: VecDeque<u64>,
    /// Completions for which the queue had no room, and messages from other rings.
    overflow: VecDeque<Completion>,
    /// The thread that waits for completions.
    sleeper: Option<usize>,
}

impl Ring {
    /// # Safety
    /// The ring's process is running, and has mapped the ring.
    unsafe fn header<'a>(&self) -> &'a mut Header {
        // SAFETY: guaranteed by the caller. No other thread runs.
        unsafe { &mut *(self.header as *mut Header) }
    }

    /// Moves completions into the queue as far as it has room. Returns how many it holds.
    ///
    /// # Safety
    /// As for [`Ring::header`].
    unsafe fn flush(&mut self) -> u32 {
        // SAFETY: guaranteed by the caller.
        let Header { cq, sq_flags, .. } = unsafe { self.header() };
        while cq.tail.wrapping_sub(cq.head) < cq.entries
            && let Some(completion) = self.overflow.pop_front()
        {
            let completions = (self.header + size_of::<Header>()) as *mut Completion;
            // SAFETY: the mapping has `entries` completions after the header, and the index is masked.
            unsafe { completions.add((cq.tail & cq.mask) as usize).write(completion) };
            cq.tail = cq.tail.wrapping_add(1);
        }
        *sq_flags = if self.overflow.is_empty() { 0 } else { FLAG_CQ_OVERFLOW };
        cq.tail.wrapping_sub(cq.head)
    }

    /// # Safety
    /// As for [`Ring::header`].
    unsafe fn next_submission(&mut self) -> Option<Submission> {
        // SAFETY: guaranteed by the caller. The array follows the completions, and both indices are masked.
        unsafe {
            let sq = &mut self.header().sq;
            if sq.head == sq.tail {
                return None;
            }
            let array = (self.header + array_offset(self.cq_entries)) as *const u32;
            let index = array.add((sq.head & sq.mask) as usize).read() & sq.mask;
            sq.head = sq.head.wrapping_add(1);
            Some((self.submissions as *const Submission).add(index as usize).read())
        }
    }
}

fn array_offset(cq_entries: u32) -> usize {
    size_of::<Header>() + cq_entries as usize * size_of::<Completion>()
}

impl Kernel {
    /// `io_uring_setup`. The queues may be smaller than asked for, so that they are often full.
    pub fn set_up_ring(&mut self, entries: u32, parameters: &mut Parameters) -> c_int {
        let most = self.hardware.ring_entries;
        let sq_entries = entries.next_power_of_two().min(most);
        let cq_entries = parameters.cq_entries.max(2 * entries).next_power_of_two().min(most);
        (parameters.sq_entries, parameters.cq_entries) = (sq_entries, cq_entries);
        parameters.features = FEATURE_SINGLE_MMAP | FEATURE_NODROP | FEATURE_EXT_ARG | FEATURE_CQE_SKIP;
        parameters.features |= if self.hardware.is_recent { FEATURE_MIN_TIMEOUT } else { 0 };
        parameters.sq_offsets = [0, 4, 8, 12, 16, 20, array_offset(cq_entries) as u32, 0, 0, 0];
        parameters.cq_offsets = [24, 28, 32, 36, 40, size_of::<Header>() as u32, 44, 0, 0, 0];
        self.rings.push(Ring { sq_entries, cq_entries, ..Ring::default() });
        self.open(Object::Ring(self.rings.len() - 1), libc::O_RDWR)
    }

    /// The ring that a descriptor names.
    pub fn ring_of(&mut self, fd: c_int) -> Result<usize> {
        let file = self.file(fd)?;
        if let Object::Ring(id) = self.files[file].object { Ok(id) } else { Err(libc::EBADFD) }
    }

    /// Uses `memory` as the part of a ring at `offset`.
    ///
    /// # Safety
    /// `memory` is zeroed, is as large as that part, and stays mapped while the ring is entered.
    pub unsafe fn map_ring(&mut self, id: usize, offset: i64, memory: *mut libc::c_void) {
        let ring = &mut self.rings[id];
        if offset == OFFSET_OF_SUBMISSIONS {
            ring.submissions = memory as usize;
            return;
        }
        ring.header = memory as usize;
        // SAFETY: guaranteed by the caller.
        let Header { sq, cq, .. } = unsafe { ring.header() };
        (sq.entries, sq.mask) = (ring.sq_entries, ring.sq_entries - 1);
        (cq.entries, cq.mask) = (ring.cq_entries, ring.cq_entries - 1);
    }

    /// Lets an operation continue when its ring is entered.
    pub fn wake_operation(&mut self, ring: usize, id: u64) {
        if self.rings[ring].operations.contains_key(&id) {
            self.rings[ring].runnable.push_back(id);
            self.wake_ring(ring);
        }
    }

    fn wake_ring(&mut self, ring: usize) {
        if let Some(thread) = self.rings[ring].sleeper.take() {
            self.wake(Waiter::Thread(thread));
        }
    }

    /// Ends the operations of a ring that was closed.
    pub fn free_ring(&mut self, ring: usize) {
        let operations = std::mem::take(&mut self.rings[ring].operations);
        operations.into_values().for_each(|operation| self.release(operation.file));
    }
}

/// `io_uring_enter`.
///
/// # Safety
/// The ring is mapped, and the arguments and all submissions are valid as io_uring_enter(2) requires.
pub unsafe fn enter(
    fd: c_int,
    to_submit: u32,
    wanted: u32,
    flags: u32,
    wait: *const WaitArguments,
) -> Result<u32> {
    baton::begin_round();
    let (ring, start, mut submitted) = (with(|k| k.ring_of(fd))?, with(|k| k.now), 0);
    // SAFETY: guaranteed by the caller.
    unsafe {
        with(|k| {
            while submitted < to_submit
                && let Some(submission) = k.rings[ring].next_submission()
            {
                k.submit(ring, submission);
                submitted += 1;
            }
        });
        if flags & ENTER_GETEVENTS == 0 {
            return Ok(submitted);
        }
        let wait = wait.as_ref().filter(|_| flags & ENTER_EXT_ARG != 0);
        let batch_end =
            wait.filter(|wait| wait.min_wait_us > 0).map(|wait| start + Time::from(wait.min_wait_us) * US);
        let timeout = wait.and_then(|wait| wait.timeout.as_ref());
        let end = timeout.map_or(NEVER, |time| start + time.tv_sec as Time * SECOND + time.tv_nsec as Time);
        if batch_end.is_some() && !with(|k| k.hardware.is_recent) {
            return Err(EINVAL);
        }
        while let Some(deadline) = with(|k| {
            k.rings[ring].sleeper = None;
            while let Some(id) = k.rings[ring].runnable.pop_front() {
                k.advance(ring, id);
            }
            let ring = &mut k.rings[ring];
            let complete = ring.flush();
            let deadline = batch_end.filter(|_| complete > 0).map_or(end, |batch_end| batch_end.min(end));
            let waits = complete < wanted.min(ring.cq_entries) && k.now < deadline;
            ring.sleeper = waits.then_some(k.schedule.current);
            waits.then_some(deadline)
        }) {
            baton::wait(deadline);
        }
        if submitted == 0 && wanted > 0 && with(|k| k.rings[ring].flush()) == 0 {
            return Err(libc::ETIME);
        }
    }
    Ok(submitted)
}
