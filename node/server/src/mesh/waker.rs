//! How a core learns that its siblings have sent something, also while it sleeps.
//!
//! A core that goes to sleep sets a flag, then looks for mail again. A sender reports its mail, then checks the
//! flag. Whichever comes second sees what the other did, so no wake-up is lost.
//!
//! `tests/interleavings` compiles this file with the types of loom, so the atomics must come from `super`.

use std::os::fd::RawFd;

use super::sync::atomic::{AtomicBool, AtomicI32, AtomicU64, Ordering};

/// A set of cores. With more than 64, several share a bit.
pub(super) type CoreBits = u64;

/// What the siblings need to wake up a core. It shares its cache lines with nothing else.
#[derive(Default)]
#[repr(align(128))]
pub(super) struct CoreWaker {
    /// The siblings that have sent something since the core last looked.
    mail: AtomicU64,
    /// Those whose messages can wait. The core may sleep with them, and be held without taking them first.
    lazy_mail: AtomicU64,
    waiting: AtomicBool,
    ring_fd: AtomicI32,
}

impl CoreWaker {
    /// A waker without a ring; see [`CoreWaker::attach`].
    pub fn new() -> CoreWaker {
        CoreWaker { ring_fd: AtomicI32::new(-1), ..CoreWaker::default() }
    }

    /// Sets the file descriptor of the core's ring.
    pub fn attach(&self, ring_fd: RawFd) {
        self.ring_fd.store(ring_fd, Ordering::Release);
    }

    /// Tells the core that `sender` has put messages into its queue. [`CoreWaker::claim_wake_up`] must follow.
    #[inline]
    pub fn report_mail(&self, sender: CoreBits) {
        self.mail.fetch_or(sender, Ordering::SeqCst);
    }

    /// The same for messages that can wait until the core runs for another reason.
    #[inline]
    pub fn report_lazy_mail(&self, sender: CoreBits) {
        self.lazy_mail.fetch_or(sender, Ordering::SeqCst);
    }

    /// Whether the core sleeps, and nobody is about to wake it up.
    #[inline]
    pub fn is_waiting(&self) -> bool {
        self.waiting.load(Ordering::SeqCst)
    }

    /// The ring of the core if the caller must wake it up. Of several senders, only one gets it.
    #[inline]
    pub fn claim_wake_up(&self) -> Option<RawFd> {
        let must_wake = self.is_waiting() && self.waiting.swap(false, Ordering::AcqRel);
        must_wake.then(|| self.ring_fd.load(Ordering::Acquire))
    }

    /// The siblings that have reported mail.
    #[inline]
    pub fn mail(&self) -> CoreBits {
        self.mail.load(Ordering::SeqCst)
    }

    /// Returns the siblings that have reported either kind, and forgets them. It may miss a recent report, which stays.
    #[inline]
    pub fn take_mail(&self) -> CoreBits {
        let take = |mail: &AtomicU64| {
            if mail.load(Ordering::Relaxed) == 0 { 0 } else { mail.swap(0, Ordering::SeqCst) }
        };
        take(&self.mail) | take(&self.lazy_mail)
    }

    /// Announces that the core is about to sleep, and returns whether it may. `is_quiet` must look at the queues of the
    /// siblings in [`CoreWaker::mail`].
    #[inline]
    pub fn announce_wait(&self, is_quiet: impl FnOnce() -> bool) -> bool {
        self.waiting.store(true, Ordering::SeqCst);
        let quiet = is_quiet();
        if !quiet {
            self.end_wait();
        }
        quiet
    }

    /// Withdraws the announcement.
    #[inline]
    pub fn end_wait(&self) {
        self.waiting.store(false, Ordering::Relaxed);
    }
}
