//! Replaces the keys of all cores by those of a snapshot, at one moment.

use std::sync::{Mutex, PoisonError};

use cluster::SlotSet;
use commands::Origin;

use crate::core::Core;
use crate::ingress::follow::apply::takes_writes;
use crate::mesh::sized_message::{Parcel, first_error};
use crate::replication::process::is_whole;
use crate::replication::{Ended, Scope, keep_copy_if_due};
use crate::storage::{StagedLoad, StagedPart};
use crate::{migration, storage};

pub(super) const NOT_WHOLE: &str = "the cores of this process are not the masters of all slots";

/// Within a cross-core transaction: installs a complete snapshot, and begins new AOFs. Returns `None` if a core takes no writes now.
pub(super) fn install(core: &mut Core, staged: &mut StagedLoad) -> Option<Result<(), Ended>> {
    Some(slots_of_cores(core)?.map_err(Ended::Broken).and_then(|slots| {
        check_databases(core, staged).map_err(Ended::Unusable)?;
        keep_copy_if_due(core, Scope::Process).map_err(Ended::NoCopy)?;
        storage::replace_aofs(core, |core| replace_keys(core, staged, &slots)).map_err(Ended::Unusable)
    }))
}

/// The same for an import, which stores the keys when it ends.
pub fn install_unlogged(core: &mut Core, staged: &mut StagedLoad) -> Option<Result<(), String>> {
    let slots = slots_of_cores(core)?;
    Some(check_databases(core, staged).and(slots).and_then(|slots| replace_keys(core, staged, &slots)))
}

fn check_databases(core: &Core, staged: &StagedLoad) -> Result<(), String> {
    let db = staged.last_database();
    let known = core.data.settings().database(Origin::Ingress, i64::from(db));
    known.map(drop).map_err(|_| format!("it has keys in database {db}; see the directive databases"))
}

/// The slots of each core, if they can take a snapshot.
fn slots_of_cores(core: &mut Core) -> Option<Result<Vec<SlotSet>, String>> {
    let cores = core.all_cores();
    migration::collect_moving_slots(core, &cores);
    if core.on_cores(&cores, |core| takes_writes(core)).contains(&false) {
        return None;
    }
    let slots = core.on_cores(&cores, |core| Parcel::new(|| core.cluster.myself().slots.clone()));
    let slots = Vec::from_iter(slots.into_iter().map(Parcel::open));
    if !is_whole(&core.cluster) || slots.iter().map(|slots| slots.len()).sum::<usize>() != base::SLOT_COUNT {
        return Some(Err(NOT_WHOLE.to_owned()));
    }
    Some(Ok(slots))
}

fn replace_keys(core: &mut Core, staged: &mut StagedLoad, slots: &[SlotSet]) -> Result<(), String> {
    // If the functions cannot be loaded, that shows here, before any keys are replaced.
    let own = usize::from(core.env.index());
    install_part(core, staged.split_off(&slots[own]))?;
    let part = |(core, slots)| Mutex::new((core != own).then(|| staged.split_off(slots)));
    let parts = Vec::from_iter(slots.iter().enumerate().map(part));
    first_error(core.on_cores(&core.sibling_cores(), |core| {
        let part = parts[usize::from(core.env.index())].lock().unwrap_or_else(PoisonError::into_inner).take();
        Parcel::copy_of(part.map_or(Ok(()), |part| install_part(core, part)))
    }))
}

/// Replaces the keys and the functions of this core.
fn install_part(core: &mut Core, part: StagedPart) -> Result<(), String> {
    let counts = part.install(core)?;
    // That it has no keys must be saved too.
    core.data.add_dirty(counts.loaded + 1);
    core.propagation.journal_mut().set_diverged(false);
    core.replication.restart_history(&mut core.clients);
    // All keys of a slot are on its owner now.
    if core.cluster.has_open_slots() {
        core.cluster.load_open_slots("", core.env.bus_now())?;
        core.cluster_changed();
    }
    Ok(())
}
