//! A script that has begun on the core of its hash tag, without the lock, and needs something outside that slot.
//!
//! It becomes a cross-core transaction. If other requests must run on its core before that, it cannot make them wait: they
//! may be scripts in the same situation. It then takes effect in two parts. Its later calls take the lock from the start.

use std::time::Duration;
use std::{mem, thread};

use base::probe::{self, Mark};
use commands::table::{CommandRef, CrossCore, Run};
use commands::{Args, CommandResult};
use runtime::log::warning;

use crate::cluster_node::route::{self, KeySlots};
use crate::coordinator::Coordinate;
use crate::mesh::message::Message;
use crate::scripts::{HasScripts, RunScripts};
use crate::telemetry::Way;

/// The most scripts that a core remembers to have left their slots.
const STRAYS_MAX: usize = 4096;

/// How often a script asks for the lock while a suspended one has it.
const RETRY: Duration = Duration::from_millis(1);

/// Lets transactions use the slot again that was reserved for a script.
pub fn end_reservation(host: &mut (impl Coordinate + HasScripts)) {
    if host.scripting_mut().reserved_slot.take().is_some() {
        host.mesh().gates().reserve(None);
    }
}

/// Takes the lock if the running script needs that for this command.
#[inline]
pub(super) fn follow_command(
    host: &mut impl RunScripts,
    command: CommandRef,
    args: &Args<'_>,
) -> CommandResult {
    let Some(slot) = host.scripting().reserved_slot else { return Ok(()) };
    let stays = command.cross_core == CrossCore::Local
        || matches!(command.run, Run::Data(_))
            && route::keys_of(&command, args) == KeySlots::In(slot)
            && !command.has_patterns(args);
    if stays { Ok(()) } else { leave_slot(host) }
}

#[cold]
fn leave_slot(host: &mut impl RunScripts) -> CommandResult {
    probe::mark(Mark::ScriptLeavesSlot);
    let scripting = host.scripting_mut();
    let Some(name) = scripting.running().map(|running| running.name.clone()) else { return Ok(()) };
    if scripting.strays.len() >= STRAYS_MAX {
        scripting.strays.clear();
    }
    scripting.strays.insert(name.clone());
    if host.env().process().core_count() == 1 {
        host.resume_cross_core();
    } else if !host.begin_at_once() {
        probe::mark(Mark::ScriptIsInterrupted);
        warning!(
            "Script {name} has used a key outside its hash tag, and other requests ran before it could continue."
        );
        wait_for_lock(host)?;
    }
    end_reservation(host);
    host.coordinator_mut().tie_own_log();
    host.telemetry_mut().count_way(Way::Locked);
    host.scripting_mut().running.iter_mut().for_each(|running| running.is_cross_core = true);
    Ok(())
}

/// Waits as if no script were running. The script takes its engine along, and the core gets another.
fn wait_for_lock(host: &mut impl RunScripts) -> CommandResult {
    host.end_batch();
    let (now_ms, state) = (host.env().now_ms(), host.scripting_mut());
    let successor = state.successor.take().unwrap_or_else(|| state.engine.successor());
    let engine = mem::replace(&mut state.engine, successor);
    let script =
        (state.running.take(), state.frozen_us.take(), state.reserved_slot.take(), state.request_writes);
    let outcome = loop {
        let (outcome, process) = (host.begin_cross_core(true), host.env().process());
        if outcome.is_ok() || process.is_stopping() || process.is_shutdown_requested() {
            break outcome;
        }
        host.attend_to_coordinator(|_| false);
        thread::sleep(RETRY);
    };
    let state = host.scripting_mut();
    state.successor = Some(mem::replace(&mut state.engine, engine));
    (state.running, state.frozen_us, state.reserved_slot, state.request_writes) = script;
    host.mesh_mut().send_to_all(|| Message::RetryTransactions);
    host.env().set_clock(now_ms);
    host.begin_batch();
    outcome
}
