//! FAILOVER: the process pauses writes until a replica has them all, and then becomes a replica of that one. Its PSYNC
//! asks the replica to take over. If that fails, the process is the master again.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::{Duration, Instant};

use commands::{CommandResult, Error};
use runtime::executor;
use runtime::log::{notice, warning};

use crate::client::pause::{PauseReason, PauseScope};
use crate::core::Core;
use crate::ingress::follow::{has_split_slot, is_any_core_busy, shared, switch_master, with_cores};
use crate::process::random_u64;
use crate::replication::process::{Address, Failover, FailoverPlan, Shared};

/// The time between two looks at the offsets of the replicas.
const POLL: Duration = Duration::from_millis(1);

/// Within a cross-core transaction: begins a failover, or without a `plan` aborts it.
pub fn fail_over(core: &mut Core, plan: Option<FailoverPlan>) -> CommandResult {
    let Some(plan) = plan else {
        shared(core, |shared| shared.failover()).ok_or(Error::new("ERR No failover in progress."))?;
        abort(core, "Failover manually aborted");
        return Ok(());
    };
    shared(core, |shared| shared.check_failover(&plan))?;
    if has_split_slot(core) {
        return Err(Error::new("ERR FAILOVER is not possible while a slot is being moved with MIGRATE."));
    }
    match &plan.target {
        Some((name, port)) => notice!("FAILOVER requested to {name}:{port}."),
        None => notice!("FAILOVER requested to any replica."),
    }
    let state = Failover::WaitingForSync(random_u64());
    set_state(core, Some(state));
    core.spawn(move |core| wait_for_replica(core, plan, state));
    Ok(())
}

/// Writes are paused in every state but the last.
fn set_state(core: &mut Core, state: Option<Failover>) {
    core.on_cores(&core.all_cores(), |core| {
        core.set_pause(PauseReason::ProcessFailover, state.map(|_| PauseScope::Writes))
    });
    core.replication.change_process(|shared| shared.set_failover(state));
}

fn abort(core: &mut Core, why: &str) {
    warning!("FAILOVER aborted: {why}");
    if shared(core, |shared| shared.failover()) == Some(Failover::InProgress) {
        switch_master(core, None);
    }
    set_state(core, None);
}

async fn wait_for_replica(core: Rc<RefCell<Core>>, plan: FailoverPlan, state: Failover) {
    let start = Instant::now();
    let is_late = || plan.timeout_ms.is_some_and(|ms| start.elapsed() >= Duration::from_millis(ms));
    let in_sync = |shared: &mut Shared| shared.replica_in_sync(plan.target.as_ref());
    while shared(&core.borrow(), |shared| shared.failover()) == Some(state) {
        if is_late() || shared(&core.borrow(), in_sync).is_some() {
            with_cores(&core, |core| {
                // A script that began before the pause may still write.
                let is_busy = is_any_core_busy(core);
                core.publish_journal();
                let forced = plan.target.clone().filter(|_| plan.is_forced && is_late());
                match shared(core, in_sync).or(forced).filter(|_| !is_busy) {
                    _ if shared(core, |shared| shared.failover()) != Some(state) => {}
                    Some(target) => follow_replica(core, target),
                    None if is_late() => abort(core, "Replica never caught up before timeout"),
                    None => {}
                }
                Some(())
            })
            .await;
        }
        executor::sleep(POLL).await;
    }
}

fn follow_replica(core: &mut Core, target: Address) {
    notice!("Failover target {}:{} is synced, failing over.", target.0, target.1);
    set_state(core, Some(Failover::InProgress));
    switch_master(core, Some(target));
}

/// Ends the failover, if the link that has just been tried was for one.
pub(super) async fn end_failover(core: &RefCell<Core>, has_succeeded: bool) {
    let is_due = |shared: &mut Shared| shared.failover() == Some(Failover::InProgress);
    if !shared(&core.borrow(), is_due) {
        return;
    }
    with_cores(core, |core| {
        match (shared(core, is_due), has_succeeded) {
            (false, _) => {}
            (true, true) => set_state(core, None),
            (true, false) => abort(core, "Failover target rejected psync request"),
        }
        Some(())
    })
    .await
}
