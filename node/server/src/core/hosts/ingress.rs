//! What the core does for `coordinator` and `ingress`.

use commands::Error;

use crate::coordinator::Coordinate;
use crate::core::Core;

impl Coordinate for Core {
    fn busy_script_error(&self) -> Option<Error> {
        self.scripting.is_busy().then(|| self.scripting.busy())
    }

    fn prepare_for_job(&mut self, is_first: bool) -> bool {
        if is_first {
            self.telemetry.command_timer.stop();
            self.scheduler.idle_sleep.wake();
            self.update_users();
            self.make_room();
        }
        // A replica gets no writes from a transaction, and goes on with those of its master while a script is suspended.
        !self.replication.is_replica()
    }

    fn serve_local_waiters(&mut self) -> bool {
        self.serve_waits_in_one_slot()
    }

    fn serve_cross_core_waiter(&mut self, core: u16) {
        if let Some(session) = self.on_core(core, |core| core.blocked.take_due()) {
            self.rerun_spread_wait(session);
        }
    }
}
