//! Clocks: Unix time for expiry and monotonic time for measurements.

use std::num::NonZeroU64;
use std::sync::OnceLock;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// Unix time in milliseconds.
pub fn unix_ms() -> u64 {
    unix_us() / 1000
}

/// Unix time in microseconds.
pub fn unix_us() -> u64 {
    // A clock set before 1970 reads as 1970.
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |d| d.as_micros() as u64)
}

/// Unix time that never runs backwards within a process: the wall clock is read once, and the time since is added.
///
/// Unlike `Instant`, it counts the time for which the machine is suspended. Other machines go on meanwhile, so a lease
/// must end.
#[derive(Debug, Clone, Copy)]
pub struct SteadyClock {
    started: Duration,
    started_ms: u64,
}

impl SteadyClock {
    /// Starts the clock with the current wall time.
    pub fn start() -> SteadyClock {
        SteadyClock { started: since_boot(), started_ms: unix_ms() }
    }

    /// Unix time in milliseconds.
    pub fn now_ms(&self) -> u64 {
        self.started_ms + self.uptime_ms()
    }

    /// Milliseconds since the start.
    pub fn uptime_ms(&self) -> u64 {
        since_boot().saturating_sub(self.started).as_millis() as u64
    }
}

fn since_boot() -> Duration {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: `time` outlives the call.
    let result = unsafe { libc::clock_gettime(libc::CLOCK_BOOTTIME, &mut time) };
    assert_eq!(result, 0, "Linux has this clock");
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// A point in time for short measurements, fast enough for several uses per command.
///
/// `Instant` costs a vDSO call and a normalised subtraction, which was 7% of a pipelined GET when measured. The CPU's
/// timestamp counter takes one instruction. If that counter does not run at a constant rate, `Instant` is used.
#[derive(Debug, Clone, Copy)]
pub struct TscInstant(u64);

/// Nanoseconds per counter step, times 2^32; 0 if the counter is not used.
static STEP: OnceLock<u64> = OnceLock::new();
static ANCHOR: OnceLock<Instant> = OnceLock::new();

impl TscInstant {
    /// The current time.
    #[inline]
    pub fn now() -> TscInstant {
        if step() != 0 { TscInstant(counter()) } else { TscInstant(nanoseconds()) }
    }

    /// The time `ns` nanoseconds ago.
    pub fn ago(ns: u64) -> TscInstant {
        let steps = (u128::from(ns) << 32).checked_div(step().into()).map_or(ns, |steps| steps as u64);
        TscInstant(TscInstant::now().0.saturating_sub(steps))
    }

    /// Nanoseconds since this point in time.
    #[inline]
    pub fn elapsed_ns(self) -> u64 {
        TscInstant::now().ns_after(self)
    }

    /// Nanoseconds from `earlier` to this point in time.
    #[inline]
    fn ns_after(self, earlier: TscInstant) -> u64 {
        let steps = self.0.saturating_sub(earlier.0);
        match step() {
            0 => steps,
            step => ((u128::from(steps) * u128::from(step)) >> 32) as u64,
        }
    }
}

/// Measures commands that run one after another. The end of one command is the start of the next, so the clock is read
/// only once per command. (Two reads were 7% of a pipelined GET.) The measured time therefore includes the dispatch to
/// the handler.
#[derive(Debug, Default)]
pub struct CommandTimer {
    // One word each: copying two that were just stored one by one waits for all stores of the command.
    start: Option<NonZeroU64>,
    end: Option<NonZeroU64>,
}

impl CommandTimer {
    /// The start time of a command that begins now.
    #[inline]
    pub fn begin(&mut self) -> TscInstant {
        self.start.take().map_or_else(TscInstant::now, |start| TscInstant(start.get()))
    }

    /// Ends a command that began at `start`, and returns its duration in nanoseconds.
    #[inline]
    pub fn end(&mut self, start: TscInstant) -> u64 {
        let now = TscInstant::now();
        self.end = NonZeroU64::new(now.0);
        now.ns_after(start)
    }

    /// Uses the end of the last command as the start of the next one, which follows at once.
    #[inline]
    pub fn next_follows(&mut self) {
        self.start = self.end.take();
    }

    /// Stops the measurement, because something other than a command follows.
    #[inline]
    pub fn stop(&mut self) {
        *self = CommandTimer::default();
    }
}

/// Makes [`TscInstant`] ask the system for the time. A simulator calls this first, because it cannot replace an
/// instruction of the CPU.
pub fn ignore_timestamp_counter() {
    assert!(*STEP.get_or_init(|| 0) == 0, "the timestamp counter is already in use");
}

#[inline]
fn step() -> u64 {
    *STEP.get_or_init(calibrate)
}

fn nanoseconds() -> u64 {
    ANCHOR.get_or_init(Instant::now).elapsed().as_nanos() as u64
}

/// Measures the rate of the counter against the system clock for 5 ms. Runs once per process.
fn calibrate() -> u64 {
    const CALIBRATION_TIME: Duration = Duration::from_millis(5);
    if !counter_is_constant() {
        return 0;
    }
    let (start, first) = (Instant::now(), counter());
    std::thread::sleep(CALIBRATION_TIME);
    let (elapsed, steps) = (start.elapsed().as_nanos(), u128::from(counter().saturating_sub(first)));
    (elapsed << 32).checked_div(steps).and_then(|step| u64::try_from(step).ok()).unwrap_or(0)
}

#[cfg(target_arch = "x86_64")]
fn counter_is_constant() -> bool {
    // Leaf 0x80000007, bit 8 of EDX: the counter has a constant rate in all power states.
    let top = std::arch::x86_64::__cpuid(0x8000_0000).eax;
    top >= 0x8000_0007 && std::arch::x86_64::__cpuid(0x8000_0007).edx & 1 << 8 != 0
}

#[cfg(target_arch = "x86_64")]
#[inline]
fn counter() -> u64 {
    // SAFETY: every x86-64 CPU has the instruction, and Linux allows it to processes.
    unsafe { std::arch::x86_64::_rdtsc() }
}

#[cfg(not(target_arch = "x86_64"))]
fn counter_is_constant() -> bool {
    false
}

#[cfg(not(target_arch = "x86_64"))]
fn counter() -> u64 {
    0
}
