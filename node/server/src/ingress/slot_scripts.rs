//! Runs a script whose declared keys are in one slot on the core of that slot, side by side with the scripts of other cores.
//!
//! Unless it is confined, it may be suspended, or leave its slot (`scripts::leave`). So no transaction on that slot may be
//! queued behind it.

use base::Slot;
use commands::Args;
use commands::table::CommandRef;
use config::ParallelScripts;
use resp::Reply;

use crate::client::connection::Client;
use crate::client::exec_context::ExecContext;
use crate::client::gather::confirmation;
use crate::client::reply_queue::Ahead;
use crate::command::Obstacle;
use crate::core::Core;
use crate::ingress::answer;
use crate::ingress::cross_core::{admit_command, end_or_suspend, hold_reply, open_request};
use crate::process::CoreState;
use crate::route::{is_moving, serving_core};
use crate::scripts::{ScriptKeys, Slots, may_yet_leave};
use crate::telemetry::Way;

/// Whether a tagged script can expect to run on the core of `slot`, although other slots may be moving.
#[inline]
pub(super) fn is_undisturbed(core: &Core, slot: Slot) -> bool {
    let (process, owner) = (core.env.process(), || serving_core(&core.cluster, core.env.index(), slot));
    !process.any_core(CoreState::HoldsWrites)
        || !process.any_core(CoreState::StopsScripts)
            && owner().is_some_and(|owner| core.mesh.gates().shows(owner, slot))
}

/// Has the reply of a forwarded script that has taken the lock wait for the replicas of its other cores. Each of these holds
/// its answer like any reply of its own.
pub fn request_confirmations(core: &mut Core, context: ExecContext) {
    let is_replicated =
        core.cluster.config().synchronous || core.env.process().any_core(CoreState::HasReplicas);
    if let Some(reply_seq) = context.reply_seq.filter(|_| is_replicated) {
        let cores = core.cores_used();
        core.on_cores(&cores, |core| {
            answer(core, context.session, reply_seq, &confirmation(cores.len() as u16))
        });
    }
}

/// Prepares this core for such a script, which it has admitted. If that succeeds, [`finish_script`] must follow the script.
pub(super) fn begin_script(
    core: &mut Core,
    command: CommandRef,
    args: &Args<'_>,
    slot: Slot,
    context: ExecContext,
) -> Result<(), Obstacle> {
    if core.env.config().ringmaster.ingress_parallel_scripts == ParallelScripts::Yes {
        return Ok(());
    }
    core.scripting.learn(command, args);
    // This core may know more of the script than that of its client, or less.
    let keys = core.scripting.keys_of(core.env.config(), command, args);
    let is_split = is_moving(&core.cluster, slot);
    if keys == ScriptKeys::Confined && (!is_split || args[2] == b"1") {
        return Ok(());
    }
    core.mesh.gates().reserve(Some(slot));
    let is_tagged = keys == ScriptKeys::Tagged { counts: false };
    let has_one_slot = is_tagged || matches!(keys, ScriptKeys::Confined | ScriptKeys::Declared);
    if has_one_slot && !is_split && !may_be_stopped(core, is_tagged) {
        core.run_queued_pieces();
        core.scripting.set_reserved(Slots::from([slot]));
        return Ok(());
    }
    core.mesh.gates().reserve(None);
    core.begin_cross_core().map_err(Obstacle::State)?;
    admit_command(core, command, args, context).inspect_err(|_| core.end_cross_core(true))?;
    core.coordinator.tie_own_log();
    core.telemetry.count_way(Way::Locked);
    Ok(())
}

/// Whether something could refuse a later command of a script, which `may_leave` its slots. The gate must be reserved before
/// this is asked; see `Core::announce_obstacle`.
pub(super) fn may_be_stopped(core: &Core, may_leave: bool) -> bool {
    let process = core.env.process();
    may_leave && process.any_core(CoreState::StopsScripts)
        || core.shared.shutdown.is_requested()
        || process.is_starting()
}

/// Like [`finish_script`], for a `client` of this core. If the script has taken the lock, or may yet, its reply waits like that of
/// any cross-core transaction. It begins at `mark`.
#[inline]
pub fn finish_own_script(core: &mut Core, client: &mut Client, mark: resp::Mark) {
    if core.coordinator.has_lock() || may_yet_leave(core) {
        let (mut reply, output) = (Reply::default(), client.reply_mut());
        reply.append_part(output, mark, output.mark());
        output.truncate(mark);
        let request = open_request(core, client);
        client.reply_mut().append(&reply);
        hold_reply(core, client, &request);
        if core.cluster.config().synchronous {
            // Or a failover of another core could lose the script's write there, and keep the next one of its client.
            client.set_ahead(Ahead::Unordered);
        }
    }
    finish_script(core);
}

/// Call this when the script has ended or is suspended.
pub(super) fn finish_script(core: &mut Core) {
    if core.coordinator.is_open() {
        end_or_suspend(core, true);
    } else if core.scripting.is_suspended() {
        // The transactions that have come meanwhile use other slots, and are no part of its batch.
        let batch = std::mem::take(core.propagation.batch_mut());
        core.close_gate();
        *core.propagation.batch_mut() = batch;
    } else {
        crate::scripts::end_reservation(core);
    }
}
