//! When a core goes from one step of a shutdown to the next.

use base::probe::{self, Mark};
use config::shutdown as flag;
use runtime::log::{notice, warning};

use crate::core::Core;
use crate::shutdown::state::{Plan, ShutdownRequest, Step};

/// How long a replaced master goes on answering with MOVED, ms. Busy clients then need no broken connection to learn.
const REDIRECT_MS: u64 = 200;

/// What must be done for the next step.
#[derive(Debug, PartialEq, Eq)]
pub enum Action {
    /// The shutdown was cancelled: undo its steps.
    Cancel,
    /// Pause writes, then call [`report_paused`].
    PauseWrites(Plan),
    /// Store the AOF, then call [`report_stored`].
    Store(Plan),
    /// Save unless a sibling has done that, then call [`report_ready`].
    Save(Plan),
    /// Keys have changed since the final snapshot.
    SaveAgain(Plan),
}

/// Goes to the next step of the `requested` shutdown if it is time, or returns what must be done for that.
pub fn advance_steps(core: &mut Core, requested: Option<(u64, ShutdownRequest)>) -> Option<Action> {
    let (step, now_ms) = (core.shutdown.step(), core.env.bus_now());
    match step {
        Step::None => return begin_steps(core, requested?),
        _ if requested.map(|(attempt, _)| attempt) != step.plan().map(|plan| plan.attempt) => {
            return Some(Action::Cancel);
        }
        Step::EndingMigrations { plan, step_end_ms } => {
            if now_ms >= step_end_ms || !core.migration.has_granted_export() {
                return leave_cluster(core, plan);
            }
        }
        Step::FailingOver { plan, step_end_ms } if core.env.config().is_replicated() => {
            if now_ms >= step_end_ms || core.group.has_left() {
                // The requests that a replica has relayed get their replies.
                let step_end_ms =
                    if core.group.role().serves() { 0 } else { plan.until_ms.min(now_ms + REDIRECT_MS) };
                core.shutdown.enter(Step::Redirecting { plan, step_end_ms });
                core.scheduler.keep_awake();
            }
        }
        Step::FailingOver { plan, step_end_ms } => {
            if core.cluster.myself().is_replica() {
                probe::mark(Mark::ShutdownHandsOver);
                notice!("A replica has taken over.");
                let step_end_ms = plan.until_ms.min(now_ms + REDIRECT_MS);
                core.shutdown.enter(Step::Redirecting { plan, step_end_ms });
            } else if now_ms >= step_end_ms || !core.cluster.awaits_successor() {
                warning!("No replica has taken over: shutting down as a master.");
                return Some(Action::PauseWrites(plan));
            }
        }
        Step::Redirecting { plan, step_end_ms } => {
            return (now_ms >= step_end_ms).then_some(Action::PauseWrites(plan));
        }
        Step::Paused(plan) => {
            // What other cores sent before they paused is processed in the next iteration.
            if core.shared.shutdown.all_paused(plan.attempt) {
                core.shutdown.enter(Step::AllPaused(plan));
                core.scheduler.keep_awake();
            }
        }
        Step::AllPaused(plan) => {
            // A suspended script may have made only some of its changes, and these must not be saved.
            let waits_for_script = core.scripting.is_busy() && saves_at_end(core, plan);
            return (!waits_for_replicas(core, plan) && !waits_for_script).then_some(Action::Store(plan));
        }
        Step::Stored(plan) => {
            return core.shared.shutdown.all_stored(plan.attempt).then_some(Action::Save(plan));
        }
        // What no pause holds back, such as slots that come too late, must not be lost either.
        Step::Ready { plan, has_snapshot } => {
            let is_outdated = has_snapshot && core.data.dirty() > 0 && !core.scripting.is_busy();
            return is_outdated.then_some(Action::SaveAgain(plan));
        }
    }
    None
}

/// Cancels the exports.
fn begin_steps(core: &mut Core, (attempt, request): (u64, ShutdownRequest)) -> Option<Action> {
    let (config, now_ms) = (core.env.config(), core.env.bus_now());
    let mut flags = request.flags(config);
    if core.loading.is_loading() {
        flags = flags & !flag::SAVE | flag::NOSAVE | flag::NOW;
    }
    let timeout_ms = u64::from(config.general.shutdown_timeout) * 1000;
    let until_ms = if flags & flag::NOW != 0 { 0 } else { now_ms + timeout_ms };
    let step_end_ms = now_ms + config.cluster.manual_failover_timeout;
    core.migration.cancel_exports();
    let plan = Plan { attempt, flags, until_ms };
    core.shutdown.enter(Step::EndingMigrations { plan, step_end_ms });
    core.scheduler.keep_awake();
    // This core will not save, so it must not take a write even if its load ends in the next iteration.
    if core.loading.is_loading() { leave_cluster(core, plan) } else { None }
}

/// Asks a replica to take over, or else has writes paused at once.
fn leave_cluster(core: &mut Core, plan: Plan) -> Option<Action> {
    let (config, now_ms) = (core.env.config(), core.env.bus_now());
    let is_requested = plan.has(flag::FAILOVER) && !core.loading.is_loading();
    let fails_over = is_requested || (config.ringmaster.shutdown_failover && now_ms < plan.until_ms);
    let (now, leaves_group) = (core.env.bus_now(), config.is_replicated());
    core.group.cluster_mut().unwrap_or(&mut core.cluster).leave(fails_over, now);
    core.scheduler.keep_awake();
    core.scheduler.wake_cron();
    if !core.cluster.awaits_successor() && !(leaves_group && (is_requested || now_ms < plan.until_ms)) {
        return Some(Action::PauseWrites(plan));
    }
    let timeout_at = now_ms + config.cluster.manual_failover_timeout;
    let step_end_ms = if is_requested { timeout_at } else { timeout_at.min(plan.until_ms) };
    core.shutdown.enter(Step::FailingOver { plan, step_end_ms });
    None
}

/// Stays in the cluster after a cancelled shutdown.
pub fn stay(core: &mut Core) {
    core.shutdown.enter(Step::None);
    core.bus_cluster().stay();
}

fn waits_for_replicas(core: &Core, plan: Plan) -> bool {
    // To exit in the middle of a FAILOVER would leave no master. A group has had its time for that.
    let fails_over = || {
        !core.env.config().is_replicated()
            && core.shared.replication.with(|shared| shared.failover()).is_some()
    };
    core.env.bus_now() < plan.until_ms && (core.replication.lagging_replicas() > 0 || fails_over())
}

/// Asks the replicas for their offsets, if the core is going to wait for any.
pub fn ask_lagging_replicas(core: &mut Core, plan: Plan) {
    core.publish_journal();
    if waits_for_replicas(core, plan) {
        notice!("Waiting for replicas before shutting down.");
        if !core.pause.is_on() {
            core.replication.ask_for_acks_now();
        }
    }
}

/// Tells the other cores that this one has paused its writes.
pub fn report_paused(core: &mut Core, plan: Plan) {
    core.shutdown.enter(Step::Paused(plan));
    core.shared.shutdown.report_paused(plan.attempt);
    core.env.process().wake_cores();
}

/// Whether the core writes an RDB file before it exits.
pub fn saves_at_end(core: &Core, plan: Plan) -> bool {
    let points = !core.env.config().persistence.save.is_empty() && !plan.has(flag::NOSAVE);
    !core.loading.is_loading() && (points || plan.has(flag::SAVE))
}

/// Logs the replicas that lag behind. Returns false if SAFE forbids this core to exit.
pub fn may_exit(core: &Core, plan: Plan) -> bool {
    core.replication.log_lagging_replicas(core.env.steady_ms());
    // The cores of a replica of the process keep their slots.
    let is_master =
        core.group.role().serves() && (core.env.config().is_replicated() || !core.data.is_imported());
    let is_needed = plan.has(flag::SAFE) && core.cluster.myself().is_voter() && is_master;
    if is_needed {
        warning!("This master still has slots, so it is not SAFE to exit.");
    }
    !is_needed || plan.has(flag::FORCE)
}

/// Tells the other cores that the final save need not wait for this one.
pub fn report_stored(core: &mut Core, plan: Plan) {
    core.shutdown.enter(Step::Stored(plan));
    core.shared.shutdown.report_stored(plan.attempt);
    core.env.process().wake_cores();
}

/// Tells the main thread whether this core can exit.
pub fn report_ready(core: &mut Core, plan: Plan, is_stored: bool) {
    if !is_stored {
        probe::mark(Mark::ShutdownCannotStore);
    }
    if !is_stored && plan.has(flag::FORCE) {
        warning!("Exiting anyway, because FORCE was given.");
    }
    core.shutdown.enter(Step::Ready { plan, has_snapshot: is_stored && saves_at_end(core, plan) });
    core.shared.shutdown.report_ready(plan.attempt, is_stored || plan.has(flag::FORCE));
    core.env.process().wake_main_thread();
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::Core;
    use crate::shutdown::{abort, advance};

    fn request(core: &Core, flags: u32) {
        core.shared.shutdown.request(ShutdownRequest::Command(flags));
    }

    fn next_action(core: &mut Core) -> Option<Action> {
        let requested = core.shared.shutdown.requested();
        advance_steps(core, requested)
    }

    /// Takes the steps up to the pause of writes.
    fn pause(core: &mut Core) {
        advance(core);
        advance(core);
        assert!(matches!(core.shutdown.step(), Step::Paused(_)));
    }

    #[test]
    fn no_core_stores_its_data_before_all_have_paused() {
        let mut cores = Core::siblings_for_test(2, |_| ());
        request(&cores[0], flag::NOW);
        pause(&mut cores[0]);
        assert_eq!([next_action(&mut cores[0]), next_action(&mut cores[0])], [None, None]);
        pause(&mut cores[1]);
        assert_eq!(next_action(&mut cores[0]), None, "what the sibling has sent is processed first");
        assert!(matches!(next_action(&mut cores[0]), Some(Action::Store(_))));
    }

    #[test]
    fn a_cancelled_shutdown_answers_its_client_and_lets_writes_go_on() {
        let mut core = Core::for_test();
        let (admin, writer) = (core.connect(), core.connect());
        assert_eq!(core.request(admin, "SHUTDOWN NOW"), "");
        pause(&mut core);
        assert_eq!(core.request(writer, "SET k v"), "");
        abort(core.env.process(), &core.shared.shutdown).unwrap();
        advance(&mut core);
        assert_eq!(core.output(admin), "-ERR Errors trying to SHUTDOWN. Check logs.");
        assert!(!core.shutdown.is_in_progress(&core.shared.shutdown));
        let other = core.connect();
        assert_eq!(core.request(other, "SET other v"), "+OK");
    }

    #[test]
    fn a_shutdown_that_is_aborted_before_its_first_step_answers_its_client_and_no_other() {
        let mut core = Core::for_test();
        for is_repeated in [false, true] {
            let (first, second) = (core.connect(), core.connect());
            core.request(first, "SHUTDOWN");
            abort(core.env.process(), &core.shared.shutdown).unwrap();
            if is_repeated {
                core.request(second, "SHUTDOWN");
            }
            advance(&mut core);
            assert_eq!(core.output(first), "-ERR Errors trying to SHUTDOWN. Check logs.");
            assert_eq!(core.shutdown.waiters(), usize::from(is_repeated));
        }
    }

    #[test]
    fn a_shutdown_during_loading_never_saves_the_incomplete_data() {
        let mut core = Core::for_test();
        core.loading.begin(0, 0);
        request(&core, flag::SAVE);
        advance(&mut core);
        core.loading.end();
        let plan = core.shutdown.step().plan().unwrap();
        assert!(!saves_at_end(&core, plan));
        let writer = core.connect();
        assert_eq!(core.request(writer, "SET k v"), "", "so it must not acknowledge a write");
    }

    #[test]
    fn no_aof_begins_during_a_shutdown() {
        let mut core = Core::for_test();
        let admin = core.connect();
        request(&core, flag::NOW);
        assert!(core.request(admin, "CONFIG SET appendonly yes").ends_with("The server is shutting down"));
    }

    #[test]
    fn safe_keeps_a_master_with_slots_unless_force_is_given() {
        let core = Core::for_test();
        let mut may_exit = |flags| may_exit(&core, Plan { attempt: 1, flags, until_ms: 0 });
        assert_eq!([0, flag::SAFE, flag::SAFE | flag::FORCE].map(&mut may_exit), [true, false, true]);
    }
}
