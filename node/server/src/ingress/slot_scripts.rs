//! Runs a script whose declared keys are in one slot on the core of that slot, side by side with the scripts of other cores.
//!
//! Unless it is confined, it may be suspended, or leave its slot (`scripts::leave`). So no transaction on that slot may be
//! queued behind it.

use base::Slot;
use commands::Args;
use commands::table::CommandRef;
use config::ParallelScripts;

use crate::client::exec_context::ExecContext;
use crate::command::Obstacle;
use crate::core::Core;
use crate::ingress::cross_core::{admit_command, end_or_suspend};
use crate::propagation::batch::PropagationBatch;
use crate::scripts::ScriptKeys;
use crate::telemetry::Way;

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
    // This core may know more of the script than that of its client, or less.
    let keys = core.scripting.keys_of(core.env.config(), command, args);
    if keys == ScriptKeys::Confined {
        return Ok(());
    }
    // Before the look at the obstacles; see `Core::announce_obstacle`.
    core.mesh.gates().reserve(Some(slot));
    let process = core.env.process();
    let may_be_stopped =
        process.any_core_holds_writes() || core.shared.shutdown.is_requested() || process.is_starting();
    if keys != ScriptKeys::Unknown && !may_be_stopped {
        core.run_queued_pieces();
        core.scripting.set_reserved_slot(slot);
        return Ok(());
    }
    core.mesh.gates().reserve(None);
    core.begin_cross_core(true).map_err(Obstacle::State)?;
    admit_command(core, command, args, context).inspect_err(|_| core.end_cross_core(true))?;
    core.coordinator.tie_own_log();
    core.telemetry.count_way(Way::Locked);
    Ok(())
}

/// Call this when the script has ended or is suspended.
pub fn finish_script(core: &mut Core) {
    if core.coordinator.is_open() {
        end_or_suspend(core, true);
    } else if core.scripting.is_suspended() {
        // The transactions that have come meanwhile use other slots, and are no part of its batch.
        let mut batch = PropagationBatch::default();
        core.propagation.swap_batch(&mut batch);
        core.close_gate();
        core.propagation.swap_batch(&mut batch);
    } else {
        crate::scripts::end_reservation(core);
    }
}
