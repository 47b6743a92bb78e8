//! The CPUs of the process: which ones it may use, and where its threads and its memory are.
//!
//! `placement` chooses the CPUs of the cores. All other threads run *aside*: on CPUs without a core, if there are any.

mod placement;

use std::cell::Cell;
use std::ops::Range;
use std::sync::OnceLock;
use std::{mem, thread};

pub use placement::{Placement, Seat};

/// The nice value of helper threads. If a core needs the same CPU, the helper gets about a quarter of its time.
const NICE: libc::c_int = 5;

thread_local! {
    /// On the thread of a pinned core: the CPUs for the threads that it starts.
    static ASIDE: Cell<Option<Mask>> = const { Cell::new(None) };
}

/// The CPUs on which this process may run, in ascending order.
pub fn allowed() -> &'static [usize] {
    static ALLOWED: OnceLock<Vec<usize>> = OnceLock::new();
    ALLOWED.get_or_init(|| {
        let mut mask = Mask::of(&[]);
        // SAFETY: the pointer and the size belong to the same live value.
        match unsafe { libc::sched_getaffinity(0, size_of::<libc::cpu_set_t>(), &mut mask.0) } {
            0 => mask.cpus(),
            _ => vec![0],
        }
    })
}

/// How many CPUs this process can keep busy: the allowed ones, or fewer under the quota of a cgroup. The quota is rounded
/// down, because a process that exceeds it stands still for the rest of the period.
pub fn usable() -> usize {
    static USABLE: OnceLock<usize> = OnceLock::new();
    *USABLE.get_or_init(|| thread::available_parallelism().map_or(allowed().len(), usize::from))
}

/// A set of CPUs. It needs no allocation, so the allocator can use it.
#[derive(Clone, Copy)]
pub(crate) struct Mask(libc::cpu_set_t);

impl Mask {
    fn of(cpus: &[usize]) -> Mask {
        // SAFETY: `cpu_set_t` is plain data, and all zeros are a valid value. `CPU_SET` checks its index.
        unsafe {
            let mut set = mem::zeroed();
            cpus.iter().for_each(|cpu| libc::CPU_SET(*cpu, &mut set));
            Mask(set)
        }
    }

    pub(crate) fn cpus(&self) -> Vec<usize> {
        // SAFETY: indices stay below the set's size in bits.
        (0..libc::CPU_SETSIZE as usize).filter(|cpu| unsafe { libc::CPU_ISSET(*cpu, &self.0) }).collect()
    }

    pub(crate) fn as_raw(&self) -> &libc::cpu_set_t {
        &self.0
    }

    /// Restricts the calling thread to these CPUs. An error leaves it where it is, which is safe but may be slower.
    pub(crate) fn confine_thread(&self) {
        // SAFETY: the pointer and the size belong to the same live value.
        unsafe { libc::sched_setaffinity(0, size_of::<libc::cpu_set_t>(), &self.0) };
    }
}

impl Seat {
    /// Pins the calling thread.
    pub(crate) fn take(&self) {
        Mask::of(&[self.cpu]).confine_thread();
        ASIDE.set(Some(Mask::of(&self.aside)));
    }
}

/// The CPUs for a thread that the calling thread starts; `None` if it may keep those that it inherits.
pub(crate) fn aside() -> Option<Mask> {
    ASIDE.get()
}

/// Gives the calling thread a lower priority than the cores, and moves it to the [`aside`] of the thread that has started it.
pub(crate) fn stand_aside(cpus: Option<Mask>) {
    // An error leaves the priority unchanged, which is safe but slows clients down.
    // SAFETY: setpriority takes only numbers; 0 is the calling thread.
    unsafe { libc::setpriority(libc::PRIO_PROCESS, 0, NICE) };
    cpus.inspect(Mask::confine_thread);
}

/// Has the kernel move the pages at these addresses to a NUMA `node`. It takes about a millisecond for each megabyte. The
/// memory may be in use meanwhile, or have been freed. After an error it stays where it is.
pub fn move_memory(addresses: Range<usize>, node: usize) {
    const BATCH: usize = 256;
    // SAFETY: takes a number only.
    let page = unsafe { libc::sysconf(libc::_SC_PAGESIZE) } as usize;
    let pages: Vec<usize> = (addresses.start / page * page..addresses.end).step_by(page).collect();
    let (nodes, mut results) = ([node as libc::c_int; BATCH], [0 as libc::c_int; BATCH]);
    for batch in pages.chunks(BATCH) {
        let (count, results) = (batch.len(), results.as_mut_ptr());
        // SAFETY: the three arrays have `count` items or more. The content of the pages does not change (move_pages(2)).
        if unsafe {
            libc::syscall(libc::SYS_move_pages, 0, count, batch.as_ptr(), nodes.as_ptr(), results, 0)
        } < 0
        {
            return;
        }
    }
}
