//! Changes the duty and the pause of all cores, in one cross-core transaction.
//!
//! A script can delay that for long. So nothing depends on it being prompt: a master that was replaced refuses requests and
//! confirms no reply before it has switched.

use std::time::{Duration, Instant};

use base::probe::{self, Mark};
use runtime::executor;

use crate::client::connection::Client;
use crate::client::pause::{PauseReason, PauseScope};
use crate::core::Core;
use crate::group::drive::{member, update_facts};
use crate::group::member::Duty;
use crate::ingress::follow::{self, is_any_core_busy, with_cores};
use crate::replication::process::{Failover, Shared};
use crate::replication::{self, Joining};

/// A handover waits for the requests that have begun for this part of its timeout.
const DRAIN_PARTS: u32 = 50;

/// The duty and the pause that the cores should have, unless they have them.
fn due(core: &Core) -> Option<(Duty, bool)> {
    let member = core.group.member.as_ref()?;
    let mut duty = member.due_duty(core.env.config());
    // After a full synchronization, a restart would bring back the data from before it.
    let lacks_files = core.env.config().persistence.appendonly && !core.aof.is_in_force();
    if duty.leads() && !member.duty.leads() && member.cluster.config().synchronous && lacks_files {
        duty = Duty::Idle;
    }
    let is_paused = member.needs_pause(&duty);
    (duty != member.duty || is_paused != member.is_paused).then_some((duty, is_paused))
}

pub(super) fn begin_if_due(core: &mut Core) {
    if due(core).is_some() && !std::mem::replace(&mut member(core).is_switching, true) {
        core.spawn(async |core| {
            let mut drain = None;
            with_cores(&core, |core| switch(core, &mut drain)).await;
            let core = &mut *core.borrow_mut();
            (member(core).is_switching, member(core).has_news) = (false, true);
        });
    }
}

/// Returns `None` if some core is not ready. `drain` is until when it waits for the requests that have begun.
fn switch(core: &mut Core, drain: &mut Option<Instant>) -> Option<()> {
    let Some((duty, is_paused)) = due(core) else { return Some(()) };
    let is_shut = |core: &mut Core| core.group.refuses_keys() && replication::has_settled_replies(core);
    let changes_role = duty.leads() != member(core).duty.leads();
    if is_any_core_busy(core) || changes_role && core.on_cores(&core.all_cores(), is_shut).contains(&false) {
        return None;
    }
    // The stream may have waited for a script that the election has ended.
    let is_elected = matches!(member(core).duty, Duty::Follow(_))
        && !matches!(duty, Duty::Follow(_))
        && member(core).cluster.myself().is_master();
    if is_elected && core.shared.replication.with(Shared::delays_promotion) {
        return None;
    }
    // The pause would catch a request between two cores, which can then neither run nor go to the next master.
    if is_paused && !member(core).is_paused && member(core).hands_over {
        let has_time = Instant::now() < *drain.get_or_insert_with(|| begin_drain(core));
        if has_time && core.on_cores(&core.all_cores(), |core| has_begun_requests(core)).contains(&true) {
            return None;
        }
    }
    if duty != member(core).duty {
        change_duty(core, duty);
    }
    if is_paused != member(core).is_paused {
        set_pause(core, is_paused);
    }
    Some(())
}

/// Has all cores hold back new requests. Returns when the pause should begin.
fn begin_drain(core: &mut Core) -> Instant {
    let config = core.env.config();
    let mut timeout = Duration::from_millis(config.cluster.manual_failover_timeout);
    if core.shared.shutdown.is_requested() {
        timeout = timeout.min(Duration::from_secs(config.general.shutdown_timeout.into()));
    }
    core.on_cores(&core.all_cores(), |core| {
        core.group.is_draining = true;
        // A script can keep the pause from beginning, and the other clients must then get BUSY.
        core.spawn(async move |core| {
            executor::sleep(2 * timeout / DRAIN_PARTS).await;
            let core = &mut *core.borrow_mut();
            core.group.is_draining = false;
            core.clients.resume_postponed();
        });
    });
    Instant::now() + timeout / DRAIN_PARTS
}

/// Whether a request or a transaction has begun that is likely to end soon.
fn has_begun_requests(core: &Core) -> bool {
    let has_begun = |client: &Client| {
        client.is_ingress()
            && (client.transaction().is_some()
                || client.has_used_keys() && client.has_open_requests() && !client.is_in_blocking_command())
    };
    // One that waits for the lock is not in the table.
    core.clients.iter().count() < core.clients.count() || core.clients.iter().any(has_begun)
}

fn change_duty(core: &mut Core, duty: Duty) {
    let offset = update_facts(core).map(|facts| facts.offset);
    let (source, leads) = match &duty {
        Duty::Idle => (None, false),
        Duty::Follow(master) => (Some(master.clone()), false),
        Duty::Lead(source) => (source.clone(), true),
    };
    let member = member(core);
    let had_led = std::mem::replace(&mut member.duty, duty).leads();
    if leads && !had_led {
        (member.joining, member.last_seen) = (Joining::default(), 0);
        if member.cluster.predecessor_paused_at() == offset {
            probe::mark(Mark::GroupHandsOver);
            member.last_acked = 0;
        }
    }
    follow::switch_member(core, source, leads, had_led);
}

/// Within a cross-core transaction: pauses the clients of all cores and ends the lease, or lets them go on.
pub(super) fn set_pause(core: &mut Core, is_paused: bool) {
    let cores = core.all_cores();
    core.on_cores(&cores, |core| {
        core.group.member.iter_mut().for_each(|member| member.is_paused = is_paused);
        core.set_pause(PauseReason::Failover, is_paused.then_some(PauseScope::Keys));
    });
    core.publish_transaction();
    core.replication
        .change_process(|shared| shared.set_failover(is_paused.then_some(Failover::WaitingForSync(0))));
    if is_paused {
        core.on_cores(&cores, replication::ask_for_round);
        core.replication.change_process(|shared| shared.give_up_lease());
    }
}
