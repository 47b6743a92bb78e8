//! Replaces the keys of all cores by those of a snapshot, at one moment.

use std::sync::{Mutex, PoisonError};

use cluster::SlotSet;
use commands::Origin;

use crate::core::Core;
use crate::ingress::follow::run::takes_writes;
use crate::mesh::sized_message::Parcel;
use crate::replication::Ended;
use crate::replication::process::is_whole;
use crate::storage::{StagedLoad, StagedPart};
use crate::{migration, storage};

pub(super) fn not_whole() -> Ended {
    Ended::Broken("the cores of this process are not the masters of all slots".to_owned())
}

/// Within a cross-core transaction: installs a complete snapshot, and begins new AOFs. Returns `None` if a core takes no writes now.
pub(super) fn install(core: &mut Core, staged: &mut StagedLoad) -> Option<Result<(), Ended>> {
    Some(slots_for(core, staged)?.and_then(|slots| {
        storage::replace_aofs(core, |core| replace_keys(core, staged, &slots)).map_err(Ended::Unusable)
    }))
}

/// The same for an import, which stores the keys when it ends.
pub fn install_unlogged(core: &mut Core, staged: &mut StagedLoad) -> Option<Result<(), String>> {
    match slots_for(core, staged)? {
        Ok(slots) => Some(replace_keys(core, staged, &slots)),
        Err(Ended::Broken(why) | Ended::Unusable(why)) => Some(Err(why)),
        Err(Ended::Replaced | Ended::NoTurn) => None,
    }
}

/// The slots of each core, if they can take the snapshot.
fn slots_for(core: &mut Core, staged: &StagedLoad) -> Option<Result<Vec<SlotSet>, Ended>> {
    let cores = core.all_cores();
    migration::collect_moving_slots(core, &cores);
    if core.on_cores(&cores, |core| takes_writes(core)).contains(&false) {
        return None;
    }
    let db = staged.last_database();
    if core.data.settings().database(Origin::Ingress, i64::from(db)).is_err() {
        return Some(Err(Ended::Unusable(format!(
            "it has keys in database {db}; see the directive databases"
        ))));
    }
    let slots = core.on_cores(&cores, |core| Parcel::new(|| core.cluster.myself().slots.clone()));
    let slots = Vec::from_iter(slots.into_iter().map(Parcel::open));
    if !is_whole(&core.cluster) || slots.iter().map(|slots| slots.len()).sum::<usize>() != base::SLOT_COUNT {
        return Some(Err(not_whole()));
    }
    Some(Ok(slots))
}

fn replace_keys(core: &mut Core, staged: &mut StagedLoad, slots: &[SlotSet]) -> Result<(), String> {
    // If the functions cannot be loaded, that shows here, before any keys are replaced.
    let own = usize::from(core.env.index());
    install_part(core, staged.split_off(&slots[own]))?;
    let part = |(core, slots)| Mutex::new((core != own).then(|| staged.split_off(slots)));
    let parts = Vec::from_iter(slots.iter().enumerate().map(part));
    let outcomes = core.on_cores(&core.sibling_cores(), |core| {
        let part = parts[usize::from(core.env.index())].lock().unwrap_or_else(PoisonError::into_inner).take();
        let outcome = part.map_or(Ok(()), |part| install_part(core, part));
        Parcel::new(|| outcome.clone())
    });
    Vec::from_iter(outcomes.into_iter().map(Parcel::open)).into_iter().collect()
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
