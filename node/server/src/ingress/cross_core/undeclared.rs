//! Lets a request hold only the cores of its slots, although its scripts do not declare all their keys: they are
//! [named](ScriptKeys::Named) or [tagged](ScriptKeys::Tagged).
//!
//! Admission does not see such keys. So the owners must promise any command on these slots, and a script that needs a further
//! one takes the lock on all cores (`scripts::leave`).

use base::key_slot;
use commands::Args;
use commands::table::CommandRef;

use crate::client::connection::Client;
use crate::coordinator::{Cores, distinct};
use crate::core::Core;
use crate::ingress::cross_core::locate::{confirm_owners, confirmed_owner};
use crate::ingress::cross_core::{each_command, keys_of};
use crate::ingress::slot_scripts::may_be_stopped;
use crate::process::CoreState;
use crate::scripts::{ScriptKeys, Slots};

/// Whether the process allows that. A core with replicas of its own could be demoted between the two parts of a tagged script.
pub(super) fn is_possible(core: &Core, keys: ScriptKeys) -> bool {
    core.cluster.myself().is_master()
        && (keys == ScriptKeys::Named || !core.env.process().any_core(CoreState::HasReplicas))
}

/// Reserves the slots of a request that holds its cores, if it has such scripts. Returns false if it needs all cores.
pub(super) fn reserve_slots(
    core: &mut Core,
    client: &mut Client,
    command: CommandRef,
    args: &Args<'_>,
) -> bool {
    if core.coordinator.is_brief() {
        return true;
    }
    let (mut slots, mut has_named, mut has_tagged, mut needs_only_keys) = (Slots::new(), false, false, true);
    each_command(client, command, args, |command, args| {
        slots.extend(keys_of(command, args).into_iter().map(key_slot));
        if command.is_script() {
            let keys = core.scripting.keys_of(core.env.config(), command, args);
            let call = core.scripting.known_call(command, args);
            if let (ScriptKeys::Named, Some(call)) = (keys, &call) {
                slots.extend(call.named_keys().map(|key| key_slot(&key)));
            }
            has_named |= keys == ScriptKeys::Named;
            has_tagged |= matches!(keys, ScriptKeys::Tagged { .. });
            needs_only_keys &= call.is_some_and(|call| call.needs_only_keys());
        }
    });
    if !has_named && !has_tagged {
        return true;
    }
    slots.sort_unstable();
    slots.dedup();
    confirm_owners(core, &slots);
    let owners: Option<Cores> = slots.iter().map(|slot| confirmed_owner(core, *slot)).collect();
    // On that core, the calls of its scripts need no messages.
    if let [owner] = distinct(owners.iter().flatten().copied())[..] {
        client.vote(owner);
    }
    core.mesh.gates().reserve(slots.first().copied());
    core.scripting.set_reserved(slots);
    owners.is_some() && needs_only_keys && !may_be_stopped(core, has_tagged) || core.coordinator.require_all()
}
