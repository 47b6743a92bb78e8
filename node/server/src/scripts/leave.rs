//! A script that has begun without the lock on all cores, and needs something outside the slots of its request. It runs on the
//! core of its hash tag (`ingress::slot_scripts`), or in a transaction that holds the cores of its keys.
//!
//! It takes that lock now. If other requests must run on its cores before that, it cannot make them wait: they may be scripts
//! in the same situation. Its request then takes effect in two parts. Its later calls take the lock from the start.

use std::time::{Duration, Instant};
use std::{mem, thread};

use base::probe::{self, Mark};
use base::{Slot, key_slot};
use commands::glob::pattern_slot;
use commands::table::{CommandRef, CrossCore, Run, ServerCommand};
use commands::{Args, CommandResult};
use runtime::log::warning;
use smallvec::SmallVec;

use crate::coordinator::Cores;
use crate::core::Core;
use crate::core::message::Message;
use crate::route::{self, KeySlots};
use crate::scripts::set_siblings_busy;
use crate::scripts::summary::Receivers;
use crate::telemetry::Way;

/// The most scripts that a core remembers to have left their slots.
const STRAYS_MAX: usize = 4096;

/// How often a script asks for the lock while a suspended one has it.
const RETRY: Duration = Duration::from_millis(1);

/// How long it does so between two steps of a shutdown that waits no longer. The other script may need this core to end.
const TURN: Duration = Duration::from_millis(20);

/// Slots in ascending order.
pub type Slots = SmallVec<Slot, 1>;

/// Lets transactions use the slots again that were reserved for a request.
pub fn end_reservation(core: &mut Core) {
    if !mem::take(&mut core.scripting.reserved).is_empty() {
        core.mesh.gates().reserve(None);
    }
}

/// Whether a script of this core is suspended, or has left its slots and waits for the lock.
pub fn is_in_script(core: &Core) -> bool {
    core.scripting.is_busy() || core.mesh.gates().is_reserved(core.env.index())
}

/// Whether a script is suspended that has begun without the lock on all cores, and has not left its slots so far.
#[inline]
pub fn may_yet_leave(core: &Core) -> bool {
    core.scripting.is_suspended() && !core.scripting.reserved.is_empty()
}

/// Fails the rest of a transaction whose script has let go of its cores, and has given up waiting for the lock.
#[inline]
pub fn check_lock_is_kept(core: &Core) -> CommandResult {
    let state = &core.scripting;
    let has_lost_cores = !state.reserved.is_empty() && !core.coordinator.is_open() && !state.is_running();
    if has_lost_cores { Err(state.busy()) } else { Ok(()) }
}

/// Takes the lock if the running script needs that for this command.
#[inline]
pub(super) fn follow_command(core: &mut Core, command: CommandRef, args: &Args<'_>) -> CommandResult {
    if core.scripting.reserved.is_empty() || stays(core, command, args) { Ok(()) } else { leave_slots(core) }
}

fn stays(core: &Core, command: CommandRef, args: &Args<'_>) -> bool {
    let is_reserved = |slot| core.scripting.reserved.binary_search(&slot).is_ok();
    match command.run {
        _ if command.cross_core == CrossCore::Local => true,
        Run::Server(ServerCommand::Publish) => {
            core.scripting.running().is_some_and(|running| running.receivers != Receivers::Unforeseen)
        }
        Run::Data(_) if !command.has_patterns(args) => match route::keys_of(&command, args) {
            KeySlots::In(slot) => is_reserved(slot),
            KeySlots::Across => {
                let mut has_all = true;
                command.each_key(args, &mut |at| has_all &= is_reserved(key_slot(args[at]))).is_ok()
                    && has_all
            }
            // Its handler refuses a malformed number of keys.
            KeySlots::None if !command.is_on_all_keys() => true,
            // In a cross-core transaction, KEYS runs on all cores.
            KeySlots::None => {
                command.name == "keys"
                    && !core.coordinator.is_open()
                    && pattern_slot(args[1]).is_some_and(is_reserved)
            }
        },
        _ => false,
    }
}

#[cold]
fn leave_slots(core: &mut Core) -> CommandResult {
    probe::mark(Mark::ScriptLeavesSlot);
    let scripting = &mut core.scripting;
    let Some(name) = scripting.running().map(|running| running.name.clone()) else { return Ok(()) };
    if scripting.strays.len() >= STRAYS_MAX {
        scripting.strays.clear();
    }
    scripting.strays.insert(name.clone());
    if core.env.process().core_count() == 1 {
        core.resume_cross_core();
    } else if !core.widen_to_all() {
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
    if let [slot] = core.scripting.reserved[..] {
        // With synchronous replication, that is the one slot which it was admitted to write.
        core.coordinator.writes_only(slot);
    }
    end_reservation(core);
    core.coordinator.tie_own_log();
    core.telemetry.count_way(Way::Locked);
    core.scripting.running.iter_mut().for_each(|running| running.is_cross_core = true);
    Ok(())
}

/// Ends the first part of a cross-core transaction, if one is open. Returns its cores.
fn end_first_part(core: &mut Core) -> Cores {
    if !core.coordinator.is_open() {
        return Cores::new();
    }
    probe::mark(Mark::TransactionIsInterrupted);
    let cores = core.claimed_cores();
    core.scripting.running.iter_mut().for_each(|running| running.is_cross_core = false);
    set_siblings_busy(core, None);
    core.end_suspension();
    core.coordinator.tie_own_log();
    core.end_cross_core(false);
    cores
}

/// Takes the lock, and holds the `cores` of the first part again. The rest of a transaction could not wait for them.
fn begin_second_part(core: &mut Core, cores: &[u16]) -> CommandResult {
    core.begin_cross_core()?;
    let busy = core.on_cores(cores, |core| core.busy_script_error()).into_iter().flatten().next();
    busy.map_or(Ok(()), Err).inspect_err(|_| core.end_cross_core(false))
}

/// Waits as if no script were running. The script takes its engine along, and the core gets another.
///
/// The event loop stands still meanwhile, so a script that has not written does not wait for a suspended one, and gets BUSY.
/// For a shutdown, any other gives up with BUSY too, which suspends it until its next try.
/// The first try lasts as long as the shutdown allows, because the AOF has only a part of the script.
fn wait_for_lock(core: &mut Core, is_first: bool) -> CommandResult {
    let depth = core.propagation.batch().depth();
    (0..depth).for_each(|_| core.end_batch());
    let cores = end_first_part(core);
    let (now_ms, must_finish, state) = (core.env.now_ms(), core.scripting.must_finish(), &mut core.scripting);
    let successor = state.successor.take().unwrap_or_else(|| state.engine.successor());
    let engine = mem::replace(&mut state.engine, successor);
    let script =
        (state.running.take(), state.frozen_us.take(), mem::take(&mut state.reserved), state.request_writes);
    let demotion = state.demotion;
    let kept_rules = core.access.keep_rules(None);
    let mut delays_since = None;
    let outcome = loop {
        let (outcome, process) = (begin_second_part(core, &cores), core.env.process());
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
    if outcome.is_err() {
        // The script may be suspended now, with its batch open.
        core.close_gate();
    }
    let state = &mut core.scripting;
    state.successor = Some(mem::replace(&mut state.engine, engine));
    (state.running, state.frozen_us, state.reserved, state.request_writes) = script;
    // Another script that has ended meanwhile may have cleared the demotion.
    state.demotion = state.demotion.max(demotion);
    // The rest of its transaction must not be refused for rules that have changed meanwhile.
    let user = state.running().filter(|_| depth > 1).and_then(|running| running.user.clone());
    core.access.keep_rules(kept_rules.or(user));
    core.mesh.send_to_all(|| Message::RetryTransactions);
    core.env.set_clock(now_ms);
    (0..depth).for_each(|_| core.begin_batch());
    outcome
}
