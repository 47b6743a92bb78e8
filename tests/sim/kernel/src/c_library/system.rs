//! Clocks, random numbers, limits, and the system calls that have no function of their own.

use std::slice;

use libc::{c_int, c_long, c_void, off_t, size_t, ssize_t, time_t, timespec};

use super::threads::futex;
use crate::state::{SECOND, Time, US, with};
use crate::{baton, ring};

/// The limit of open files.
const OPEN_FILES: u64 = 1 << 20;

/// The address of the first mapping that a program makes itself: above those of mimalloc, and below the binary.
const MAPPINGS: usize = 48 << 40;

/// The monotonic clock at the virtual time `now`. Programs subtract from it, so it does not begin at 0.
pub fn uptime(now: Time) -> Time {
    1000 * SECOND + now
}

/// The nanoseconds of `time`.
pub fn nanoseconds(time: &timespec) -> Time {
    (time.tv_sec as Time).saturating_mul(SECOND).saturating_add(time.tv_nsec as Time)
}

fn read_clock(clock: libc::clockid_t) -> Time {
    baton::compute();
    with(|k| match clock {
        libc::CLOCK_REALTIME | libc::CLOCK_REALTIME_COARSE => k.machine().epoch + k.now,
        libc::CLOCK_THREAD_CPUTIME_ID => k.thread().cpu,
        libc::CLOCK_PROCESS_CPUTIME_ID => {
            let process = k.thread().process;
            k.threads_of(process).iter().map(|id| k.schedule.threads[*id].cpu).sum()
        }
        _ => uptime(k.now),
    })
}

fn fill_randomly(bytes: &mut [u8]) -> ssize_t {
    with(|k| bytes.fill_with(|| k.random.next_u64() as u8));
    bytes.len() as ssize_t
}

/// Where the running process gets its next mapping. Addresses must repeat too: Lua hashes tables by their addresses,
/// which decides when it collects garbage. Nothing else is mapped in this region, so Linux follows the hint.
fn next_address(len: usize) -> *mut c_void {
    with(|k| {
        let mapped = &mut k.process().mapped_bytes;
        let address = MAPPINGS + *mapped;
        *mapped += len.next_multiple_of(2 << 20);
        std::ptr::without_provenance_mut(address)
    })
}

simulate! {
    fn clock_gettime(clock: libc::clockid_t, time: *mut timespec) -> c_int {
        let now = read_clock(clock);
        time.write(timespec { tv_sec: (now / SECOND) as time_t, tv_nsec: (now % SECOND) as c_long });
        Ok(0)
    }

    fn time(result: *mut time_t) -> time_t {
        let seconds = (read_clock(libc::CLOCK_REALTIME) / SECOND) as time_t;
        result.as_mut().into_iter().for_each(|result| *result = seconds);
        Ok(seconds)
    }

    fn clock() -> libc::clock_t { Ok((read_clock(libc::CLOCK_PROCESS_CPUTIME_ID) / US) as libc::clock_t) }

    // The time zone is UTC.
    fn localtime_r(time: *const time_t, result: *mut libc::tm) -> *mut libc::tm { Ok(libc::gmtime_r(time, result)) }

    fn getrusage(who: c_int, usage: *mut libc::rusage) -> c_int {
        let used = match who {
            libc::RUSAGE_THREAD => read_clock(libc::CLOCK_THREAD_CPUTIME_ID),
            libc::RUSAGE_SELF => read_clock(libc::CLOCK_PROCESS_CPUTIME_ID),
            _ => 0,
        };
        usage.write_bytes(0, 1);
        (*usage).ru_utime = libc::timeval { tv_sec: (used / SECOND) as time_t, tv_usec: (used % SECOND / US) as _ };
        Ok(0)
    }

    fn getrandom(buffer: *mut u8, len: size_t, _flags: u32) -> ssize_t {
        Ok(fill_randomly(slice::from_raw_parts_mut(buffer, len)))
    }

    fn getrlimit(_resource: u32, limit: *mut libc::rlimit) -> c_int {
        limit.write(libc::rlimit { rlim_cur: OPEN_FILES, rlim_max: OPEN_FILES });
        Ok(0)
    }

    fn setrlimit(_resource: u32, _limit: *const libc::rlimit) -> c_int { Err(libc::EPERM) }

    fn prctl(_option: c_int, _a: usize, _b: usize, _c: usize, _d: usize) -> c_int { Ok(0) }

    // Memory is real. The only file that can be mapped is an io_uring.
    fn mmap(address: *mut c_void, len: size_t, access: c_int, flags: c_int, fd: c_int, offset: off_t) -> *mut c_void {
        let address = if address.is_null() { next_address(len) } else { address };
        if fd < 0 {
            return Ok(mmap(address, len, access, flags, fd, offset));
        }
        let ring = with(|k| k.ring_of(fd)).expect("mapping a file is not simulated");
        let memory = mmap(address, len, access, libc::MAP_PRIVATE | libc::MAP_ANONYMOUS, -1, 0);
        assert!(memory != libc::MAP_FAILED, "there is no real memory for a ring");
        with(|k| k.map_ring(ring, offset, memory));
        Ok(memory)
    }

    fn syscall(number: c_long, a: usize, b: usize, c: usize, d: usize, e: usize, _f: usize) -> c_long {
        match number {
            libc::SYS_futex => futex(a as _, b as c_int, c as u32, d as _),
            libc::SYS_io_uring_enter => ring::enter(a as c_int, b as u32, c as u32, d as u32, e as _).map(c_long::from),
            libc::SYS_io_uring_setup if !with(|k| k.hardware.has_io_uring) => Err(libc::EPERM),
            libc::SYS_io_uring_setup => Ok(with(|k| k.set_up_ring(a as u32, &mut *(b as *mut _))).into()),
            libc::SYS_io_uring_register => with(|k| k.register(a as c_int, b as u32, c)).map(|()| 0),
            libc::SYS_move_pages => Err(libc::ENOSYS),
            libc::SYS_getrandom => Ok(fill_randomly(slice::from_raw_parts_mut(a as _, b)) as c_long),
            _ => panic!("the system call {number} is not simulated"),
        }
    }
}
