//! Shows which cores may be stuck, without waking any.
//!
//! Each core publishes when its event loop is due to come round again. One that is late is only a suspect, and must be
//! asked. So a wrong guess costs a message and nothing else.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// By how much a core may miss its time, ms.
const GRACE_MS: u64 = 100;
/// The timers of the cluster wake each core more often than this, ms.
const LONGEST_SLEEP_MS: u64 = 1000;

/// When a core is due, steady ms. It shares its cache lines with nothing else.
#[derive(Default)]
#[repr(align(128))]
pub(super) struct Pulse(AtomicU64);

/// The pulses of all cores, as one of them has them.
pub struct Pulses {
    all: Arc<[Pulse]>,
    own: u16,
    /// When no sibling was last found late, steady ms.
    punctual_at_ms: u64,
}

impl Pulses {
    pub(super) fn new(all: Arc<[Pulse]>, own: u16) -> Pulses {
        Pulses { all, own, punctual_at_ms: 0 }
    }

    /// This core comes round again after at most `sleep`. One that does not `serve` counts as late.
    #[inline]
    pub fn beat(&self, now_ms: u64, sleep: Duration, serves: bool) {
        let due = now_ms + LONGEST_SLEEP_MS.min(sleep.as_millis() as u64);
        self.all[usize::from(self.own)].0.store(if serves { due } else { 0 }, Relaxed);
    }

    pub fn is_late(&self, core: u16, now_ms: u64) -> bool {
        self.all[usize::from(core)].0.load(Relaxed) + GRACE_MS < now_ms
    }

    /// Whether any sibling is late. While none is, their cache lines are read at most once a millisecond.
    #[inline]
    pub fn is_any_late(&mut self, now_ms: u64) -> bool {
        let is_late = |core| core != self.own && self.is_late(core, now_ms);
        if self.punctual_at_ms != now_ms && (0..self.all.len() as u16).any(is_late) {
            return true;
        }
        self.punctual_at_ms = now_ms;
        false
    }
}
