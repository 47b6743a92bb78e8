//! Old names.
use crate::core::Core;
impl Core {
    #[deprecated = "lead: use scheduler.wake_cron_before(cluster.next_deadline())"]
    pub fn wake_for_cluster(&mut self) {
        self.scheduler.wake_cron_before(self.cluster.next_deadline());
    }
    #[deprecated = "lead: use scheduler.begin_iteration(start, env, commands)"]
    pub fn update_coalescing(&mut self) {
        self.scheduler.begin_iteration(
            self.scheduler.started,
            &self.env,
            self.telemetry.commands_processed(),
        );
    }
}
