//! `systemctl reload` (SIGUSR1): every core reads the TLS files again, and systemd is told when all have.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use crate::process::supervisor;

/// The state of a requested reload.
pub struct Reload {
    /// For each core, whether it has yet to begin.
    requested: Vec<AtomicBool>,
    /// Reloads of single cores that were asked for and have not ended.
    pending: AtomicUsize,
}

impl Reload {
    pub fn new(cores: usize) -> Reload {
        Reload {
            requested: (0..cores).map(|_| AtomicBool::new(false)).collect(),
            pending: AtomicUsize::new(0),
        }
    }

    /// Asks all cores. They notice it at the next run of their background task.
    pub fn request(&self) {
        self.pending.fetch_add(self.requested.len(), Ordering::SeqCst);
        supervisor::notify("RELOADING=1\n");
        // A core that has not begun an earlier reload does one for both.
        self.requested
            .iter()
            .filter(|requested| requested.swap(true, Ordering::SeqCst))
            .for_each(|_| self.end());
    }

    /// Whether `core` must reload now, and then call [`Reload::end`].
    pub fn begin(&self, core: u16) -> bool {
        self.requested[usize::from(core)].swap(false, Ordering::SeqCst)
    }

    /// Notes that a core has reloaded.
    pub fn end(&self) {
        if self.pending.fetch_sub(1, Ordering::SeqCst) == 1 {
            supervisor::notify("READY=1\n");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_core_that_has_not_begun_reloads_once_for_two_requests() {
        let reload = Reload::new(2);
        reload.request();
        assert!(reload.begin(0));
        reload.end();
        reload.request();
        assert_eq!([0, 0, 1, 1].map(|core| reload.begin(core)), [true, false, true, false]);
        assert_eq!(reload.pending.load(Ordering::SeqCst), 2);
    }
}
