//! The state of the kernel, and the properties of the machines that the seed decides.

use std::cell::RefCell;
use std::sync::atomic::{AtomicI32, AtomicPtr, AtomicU32, Ordering::Relaxed};

use base::Random;

use crate::baton::Schedule;
use crate::descriptors::OpenFile;
use crate::host::Machine;
use crate::journal::Journal;
use crate::memory::{self, Mode};
use crate::net::Socket;
use crate::process::ProcessState;
use crate::ring::Ring;
use crate::tasks::Tasks;

/// Virtual time, in nanoseconds.
pub type Time = u64;
/// A microsecond.
pub const US: Time = 1000;
/// A millisecond.
pub const MS: Time = 1000 * US;
/// A second.
pub const SECOND: Time = 1000 * MS;

/// The properties of all machines of a run. Times are maxima: each use draws a time up to them.
#[derive(Debug, Clone, Copy)]
pub struct Hardware {
    /// The time that passes between two looks at the clock.
    pub step: Time,
    /// A thread that looks at the clock lets others run once in so many times,
    pub preemption: u64,
    /// and loses its CPU for up to two milliseconds once in so many times.
    pub descheduling: u64,
    /// The time until a thread runs after it was woken.
    pub wake_up: Time,
    /// The latency of the network.
    pub latency: Time,
    /// The bytes that one direction of a connection holds.
    pub socket_buffer: usize,
    /// A send or a write is cut in two once in so many times.
    pub splitting: u64,
    /// The time of an fsync. Other changes of files take a tenth.
    pub fsync: Time,
    /// The greatest size of the queues of an io_uring, and the most events that epoll reports at once.
    pub ring_entries: u32,
    /// Whether it is Linux 6.12 or newer, whose io_uring shares a buffer between receives and can wait for a batch.
    pub is_recent: bool,
    /// Whether io_uring is allowed.
    pub has_io_uring: bool,
    /// The CPUs of each machine. Cores are pinned if they are as many.
    pub cpus: usize,
    /// Whether all processes have the same ID, as in containers.
    pub same_pid: bool,
}

impl Hardware {
    fn draw(random: &mut Random) -> Hardware {
        let mut pick = |choices: &[u64]| choices[random.below(choices.len() as u64) as usize];
        Hardware {
            step: pick(&[100, 500, 3 * US]),
            preemption: pick(&[u64::MAX, 200, 20]),
            descheduling: pick(&[u64::MAX, 3000, 300]),
            wake_up: pick(&[5 * US, 50 * US, 300 * US]),
            latency: pick(&[50 * US, 300 * US, 2 * MS]),
            socket_buffer: pick(&[4 << 10, 32 << 10, 1 << 20]) as usize,
            splitting: pick(&[u64::MAX, 30, 5]),
            fsync: pick(&[100 * US, MS, 8 * MS]),
            ring_entries: pick(&[2, 4, 16, 1 << 16]) as u32,
            is_recent: pick(&[0, 1, 1]) == 1,
            same_pid: pick(&[0, 1]) == 1,
            has_io_uring: pick(&[0, 1, 1, 1]) == 1,
            cpus: pick(&[2, 3, 8]) as usize,
        }
    }
}

/// Everything that is simulated. Objects are named by their index, which is never used again.
pub struct Kernel {
    pub now: Time,
    pub random: Random,
    pub hardware: Hardware,
    pub schedule: Schedule,
    pub tasks: Tasks,
    pub journal: Journal,
    pub hosts: Vec<Machine>,
    pub processes: Vec<ProcessState>,
    pub files: Vec<OpenFile>,
    pub sockets: Vec<Socket>,
    pub rings: Vec<Ring>,
}

impl Kernel {
    /// A kernel without machines.
    pub fn new(seed: u64, schedule: u64, trace: bool) -> Kernel {
        // Tests draw from the same seed. Their choices must not be related to those of the kernel.
        let mut random = Random::new(Random::new(!seed).next_u64());
        Kernel {
            now: 0,
            hardware: Hardware::draw(&mut random),
            random: if schedule == 0 { random } else { Random::new(random.next_u64() ^ schedule) },
            schedule: Schedule::default(),
            tasks: Tasks::default(),
            journal: Journal::new(trace),
            hosts: Vec::new(),
            processes: Vec::new(),
            files: Vec::new(),
            sockets: Vec::new(),
            rings: Vec::new(),
        }
    }

    /// True once in `times`.
    pub fn once_in(&mut self, times: u64) -> bool {
        self.random.below(times) == 0
    }

    /// A time from a tenth of `most` up to `most`.
    pub fn up_to(&mut self, most: Time) -> Time {
        most / 10 + self.random.below(most - most / 10 + 1)
    }

    /// `len`, or now and then a smaller number above 0.
    pub fn split(&mut self, len: usize) -> usize {
        let splits = len > 1 && self.once_in(self.hardware.splitting);
        if splits { 1 + self.random.below(len as u64 - 1) as usize } else { len }
    }
}

/// What the processes of a run share.
pub struct Shared {
    pub kernel: RefCell<Kernel>,
    /// The real ID of the process that has the baton.
    pub holder: AtomicI32,
    /// The futex at which the parent of all processes waits for the baton.
    pub parent: AtomicU32,
}

/// The run in progress. Processes inherit the pointer.
pub static SHARED: AtomicPtr<Shared> = AtomicPtr::new(std::ptr::null_mut());

/// The state of the run in progress.
pub fn shared() -> &'static Shared {
    // SAFETY: `run` has stored a pointer into the shared heap, which stays as it is until the next run.
    unsafe { SHARED.load(Relaxed).as_ref() }.expect("a run is in progress")
}

/// Borrows the kernel. The caller has the baton, and `work` keeps it.
pub fn with<T>(work: impl FnOnce(&mut Kernel) -> T) -> T {
    debug_assert!(memory::mode() == Mode::Kernel, "only the kernel and tasks use the kernel's state");
    work(&mut shared().kernel.borrow_mut())
}
