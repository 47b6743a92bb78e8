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
use crate::ingress::LocateKeys;
use crate::ingress::cross_core::{admit_command, end_or_suspend};
use crate::propagation::batch::PropagationBatch;
use crate::scripts::ScriptKeys;
use crate::telemetry::Way;

/// Prepares this core for such a script, which it has admitted. If that succeeds, [`finish_script`] must follow the script.
pub(super) fn begin_script(
    host: &mut impl LocateKeys,
    command: CommandRef,
    args: &Args<'_>,
    slot: Slot,
    context: ExecContext,
) -> Result<(), Obstacle> {
    if host.env().config().ringmaster.ingress_parallel_scripts == ParallelScripts::Yes {
        return Ok(());
    }
    // This core may know more of the script than that of its client, or less.
    let keys = host.scripting().keys_of(host.env().config(), command, args);
    if keys == ScriptKeys::Confined {
        return Ok(());
    }
    // Before the look at the obstacles; see `Coordinate::announce_obstacle`.
    host.mesh().gates().reserve(Some(slot));
    let process = host.env().process();
    let may_be_stopped =
        process.any_core_holds_writes() || process.is_shutdown_requested() || process.is_starting();
    if keys != ScriptKeys::Unknown && !may_be_stopped {
        host.run_queued_pieces();
        host.scripting_mut().set_reserved_slot(slot);
        return Ok(());
    }
    host.mesh().gates().reserve(None);
    host.begin_cross_core(true).map_err(Obstacle::State)?;
    admit_command(host, command, args, context).inspect_err(|_| host.end_cross_core(true))?;
    host.coordinator_mut().tie_own_log();
    host.telemetry_mut().count_way(Way::Locked);
    Ok(())
}

/// Call this when the script has ended or is suspended.
pub fn finish_script(host: &mut impl LocateKeys) {
    if host.coordinator().is_open() {
        end_or_suspend(host, true);
    } else if host.scripting().is_suspended() {
        // The transactions that have come meanwhile use other slots, and are no part of its batch.
        let mut batch = PropagationBatch::default();
        host.propagation_mut().swap_batch(&mut batch);
        host.close_gate();
        host.propagation_mut().swap_batch(&mut batch);
    } else {
        crate::scripts::end_reservation(host);
    }
}
