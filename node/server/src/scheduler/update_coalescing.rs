//! Updates request coalescing at the start of each event loop iteration. See `scheduler::coalesce`.

use crate::core::Core;

impl Core {
    /// Starts a new iteration of the coalescer.
    #[inline]
    pub fn update_coalescing(&mut self) {
        self.scheduler.coalescer.begin_iteration(
            self.env.now_ms(),
            self.env.config().network.coalesce_usec,
            self.telemetry.stats.commands,
        );
    }
}
