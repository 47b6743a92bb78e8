//! CPU usage of a generator thread. It shows whether a slow result comes from the server or from the benchmark.

use std::fs::File;
use std::os::unix::fs::FileExt;

use crate::stats::CpuUsage;

/// Measures the CPU time of the calling thread, and the time it waited for a CPU.
#[derive(Debug)]
pub struct CpuMeter {
    /// `/proc/thread-self/schedstat`: CPU time, run-queue wait (both ns), time slices. Not available on every kernel.
    schedstat: Option<File>,
    before: CpuUsage,
}

impl CpuMeter {
    /// Starts measuring the calling thread.
    pub fn start() -> CpuMeter {
        let mut watch = CpuMeter {
            schedstat: File::open("/proc/thread-self/schedstat").ok(),
            before: CpuUsage::default(),
        };
        watch.lap();
        watch
    }

    /// The usage since the last call.
    pub fn lap(&mut self) -> CpuUsage {
        let now = CpuUsage { cpu_ns: thread_cpu_ns(), waited_ns: self.waited_ns().unwrap_or(0) };
        let lap = CpuUsage {
            cpu_ns: now.cpu_ns - self.before.cpu_ns,
            waited_ns: now.waited_ns.saturating_sub(self.before.waited_ns),
        };
        self.before = now;
        lap
    }

    fn waited_ns(&self) -> Option<u64> {
        let mut text = [0; 128];
        let len = self.schedstat.as_ref()?.read_at(&mut text, 0).ok()?;
        std::str::from_utf8(&text[..len]).ok()?.split_whitespace().nth(1)?.parse().ok()
    }
}

fn thread_cpu_ns() -> u64 {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: `time` is a valid timespec. The clock exists on every Linux, and on an error `time` stays zero.
    unsafe { libc::clock_gettime(libc::CLOCK_THREAD_CPUTIME_ID, &mut time) };
    time.tv_sec as u64 * 1_000_000_000 + time.tv_nsec as u64
}

/// Sets the timer slack of the calling thread to the minimum. By default, timers fire up to 50 us late.
pub fn sharpen_timers() {
    // SAFETY: PR_SET_TIMERSLACK takes a number and touches no memory.
    unsafe { libc::prctl(libc::PR_SET_TIMERSLACK, 1) };
}
