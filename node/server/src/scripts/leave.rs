//! A script that has begun on the core of its hash tag, without the lock, and needs something outside that slot.
//!
//! It becomes a cross-core transaction. If other requests must run on its core before that, it cannot make them wait: they
//! may be scripts in the same situation. It then takes effect in two parts. Its later calls take the lock from the start.

use std::time::{Duration, Instant};
use std::{mem, thread};

use base::probe::{self, Mark};
use commands::table::{CommandRef, CrossCore, Run, ServerCommand};
use commands::{Args, CommandResult};
use runtime::log::warning;

use crate::core::Core;
use crate::core::message::Message;
use crate::route::{self, KeySlots};
use crate::telemetry::Way;

/// The most scripts that a core remembers to have left their slots.
const STRAYS_MAX: usize = 4096;

/// How often a script asks for the lock while a suspended one has it.
const RETRY: Duration = Duration::from_millis(1);

/// How long it does so between two steps of a shutdown that waits no longer. The other script may need this core to end.
const TURN: Duration = Duration::from_millis(20);

/// Lets transactions use the slot again that was reserved for a script.
pub fn end_reservation(core: &mut Core) {
    if core.scripting.reserved_slot.take().is_some() {
        core.mesh.gates().reserve(None);
    }
}

/// Takes the lock if the running script needs that for this command.
#[inline]
pub(super) fn follow_command(core: &mut Core, command: CommandRef, args: &Args<'_>) -> CommandResult {
    let Some(slot) = core.scripting.reserved_slot else { return Ok(()) };
    let stays = command.cross_core == CrossCore::Local
        || matches!(command.run, Run::Server(ServerCommand::Publish)) && core.scripting.ignores_receivers()
        || matches!(command.run, Run::Data(_))
            && route::keys_of(&command, args) == KeySlots::In(slot)
            && !command.has_patterns(args);
    if stays { Ok(()) } else { leave_slot(core) }
}

#[cold]
fn leave_slot(core: &mut Core) -> CommandResult {
    probe::mark(Mark::ScriptLeavesSlot);
    let scripting = &mut core.scripting;
    let Some(name) = scripting.running().map(|running| running.name.clone()) else { return Ok(()) };
    if scripting.strays.len() >= STRAYS_MAX {
        scripting.strays.clear();
    }
    scripting.strays.insert(name.clone());
    if core.env.process().core_count() == 1 {
        core.resume_cross_core();
    } else if !core.begin_at_once() {
        probe::mark(Mark::ScriptIsInterrupted);
        let running = core.scripting.running_mut();
        let is_first = running.is_some_and(|running| !mem::replace(&mut running.is_interrupted, true));
        if is_first {
            warning!(
                "Script {name} has used a key outside its hash tag, and other requests ran before it could continue."
            );
        }
        wait_for_lock(core, is_first)?;
    }
    if let Some(slot) = core.scripting.reserved_slot {
        // With synchronous replication, that is the one slot which it was admitted to write.
        core.coordinator.writes_only(slot);
    }
    end_reservation(core);
    core.coordinator.tie_own_log();
    core.telemetry.count_way(Way::Locked);
    core.scripting.running.iter_mut().for_each(|running| running.is_cross_core = true);
    Ok(())
}

/// Waits as if no script were running. The script takes its engine along, and the core gets another.
///
/// The event loop stands still meanwhile, so a script that has not written does not wait for a suspended one, and gets BUSY.
/// For a shutdown, any other gives up with BUSY too, which suspends it until its next try.
/// The first try lasts as long as the shutdown allows, because the AOF has only a part of the script.
fn wait_for_lock(core: &mut Core, is_first: bool) -> CommandResult {
    core.end_batch();
    let (now_ms, must_finish, state) = (core.env.now_ms(), core.scripting.must_finish(), &mut core.scripting);
    let successor = state.successor.take().unwrap_or_else(|| state.engine.successor());
    let engine = mem::replace(&mut state.engine, successor);
    let script =
        (state.running.take(), state.frozen_us.take(), state.reserved_slot.take(), state.request_writes);
    let mut delays_since = None;
    let outcome = loop {
        let (outcome, process) = (core.begin_cross_core(), core.env.process());
        if outcome.is_ok() || process.is_stopping() || !must_finish {
            break outcome;
        }
        if let Some(patience) = core.shared.shutdown.patience(core.env.config()) {
            probe::mark(Mark::InterruptedScriptDelaysShutdown);
            let delay = delays_since.get_or_insert_with(Instant::now).elapsed();
            if delay >= TURN && (delay >= patience || !is_first) {
                break outcome;
            }
        }
        core.attend_to_coordinator(|_| false);
        thread::sleep(RETRY);
    };
    let state = &mut core.scripting;
    state.successor = Some(mem::replace(&mut state.engine, engine));
    (state.running, state.frozen_us, state.reserved_slot, state.request_writes) = script;
    core.mesh.send_to_all(|| Message::RetryTransactions);
    core.env.set_clock(now_ms);
    core.begin_batch();
    outcome
}
