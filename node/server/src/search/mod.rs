//! The search commands. The indexes of a core are in the crate `search`, and are part of its `Data`.
//!
//! Each core has the definitions of all indexes, and indexes its own keys. So each command is a cross-core transaction,
//! on whichever port it arrives. It is refused unless the process has all slots.
//!
//! - This file: which cores answer, and for which definition.
//! - `handlers`: the commands that end at once. `query`: FT.SEARCH and FT.AGGREGATE, in slices.
//! - `access`: which users may see and change an index.
//! - `upkeep`: keeps the indexes of a core up to date.

pub mod access;
pub mod handlers;
pub mod query;
mod upkeep;

use std::sync::Arc;

use ::search::{Definition, Index};
use base::SLOT_COUNT;
use cluster::Cluster;
use commands::Error;
pub use upkeep::keep_up;

use crate::coordinator::Cores;
use crate::core::Core;
use crate::mesh::sized_message::Parcel;
use crate::migration;

const NEEDS_ALL_SLOTS: Error = Error::new(
    "ERR search is not supported in a cluster of several shards on different servers: this server must have all slots",
);

const NEEDS_INGRESS: Error =
    Error::new("ERR search commands in a transaction or a script are supported only on the ingress port");

const INDEX_DOES_NOT_FIT: Error =
    Error::new("OOM the index cannot be completed when used memory > 'maxmemory'.");

fn refusal(error: ::search::Error) -> Error {
    Error::text(error.0)
}

/// The number of slots for whose keys this core answers; `None` if some of them may be in another process.
fn slots_answered(cluster: &Cluster) -> Option<usize> {
    let myself = cluster.myself();
    let slots = &myself.master.and_then(|master| cluster.node(master)).unwrap_or(myself).slots;
    if !cluster.has_keys_of_process() {
        return Some(0);
    }
    let leaves =
        |slot| cluster.migrating_to(slot).is_some_and(|target| !cluster.is_answered_in_process(target));
    (!cluster.has_open_slots() || !slots.iter().any(leaves)).then(|| slots.len())
}

/// The cores that have the keys of the process, within a cross-core transaction.
///
/// # Errors
/// They are not all keys of the cluster.
fn answering_cores(core: &mut Core) -> Result<Cores, Error> {
    let cores = core.all_cores();
    if cores.len() > 1 && !core.coordinator.has_all() {
        return Err(NEEDS_INGRESS);
    }
    // Settling wakes the threads of all cores, which costs more than a small search.
    if core.visit_cores(&cores, |core| core.data.may_get_slots_back()).contains(&true) {
        migration::collect_moving_slots(core, &cores);
    }
    let answers =
        core.visit_cores(&cores, |core| (slots_answered(&core.cluster), core.cluster.has_keys_of_process()));
    if answers.iter().map(|(slots, _)| *slots).sum::<Option<usize>>().is_none_or(|slots| slots < SLOT_COUNT) {
        return Err(NEEDS_ALL_SLOTS);
    }
    Ok(cores.into_iter().zip(answers).filter_map(|(core, (_, answers))| answers.then_some(core)).collect())
}

/// The definition of the index with this name or alias, if all `cores` have the same. A failover or a FLUSHALL of one
/// core may leave it on only some, until the cores are aligned (`definitions`). It counts as missing meanwhile.
fn agreed_definition(core: &mut Core, cores: &[u16], name: &[u8]) -> Option<Arc<Definition>> {
    let definition = match cores.contains(&core.env.index()) {
        true => core.data.indexes().get(name)?.definition().clone(),
        false => {
            let command = core.visit_core(cores[0], |core| {
                Parcel::new(|| core.data.indexes().get(name).map(|index| index.definition().command.clone()))
            });
            Arc::new(Definition::parse(&command.open()?).ok()?)
        }
    };
    let is_same = |index: &Index| index.definition().command == definition.command;
    let answers = core.visit_cores(cores, |core| core.data.indexes().get(name).is_some_and(is_same));
    answers.iter().all(|is_same| *is_same).then_some(definition)
}
