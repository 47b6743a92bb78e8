//! Gives new cores the functions and the search indexes of their siblings. Unlike keys, these do not come along with slots.

use std::cell::RefCell;

use runtime::executor;
use runtime::log::{notice, warning};

use crate::core::Core;
use crate::ingress::import::RETRY;
use crate::mesh::sized_message::Parcel;
use crate::replication;
use crate::scripts::RestorePolicy;

/// Whether this core, which has loaded its files, must wait for [`share_functions`]. The start that added it is not
/// enough to tell: the process may have ended before the core stored anything.
pub fn awaits_functions(core: &Core, had_files: bool) -> bool {
    let myself = core.cluster.myself();
    core.env.process().core_count() > 1
        && !myself.is_replica()
        && (!had_files || myself.slots.is_empty())
        && core.scripting.library_codes().next().is_none()
}

fn adopt_libraries(core: &mut Core, codes: &[Vec<u8>]) {
    if let Err(why) = core.scripting.load_function_libraries(codes, RestorePolicy::Append) {
        return warning!("Failed to load the functions of the other cores: {why}");
    }
    core.begin_batch();
    codes.iter().for_each(|code| core.propagate(&[b"FUNCTION", b"LOAD", b"REPLACE", code]));
    core.end_batch();
    core.data.add_dirty(codes.len() as u64);
    notice!("Loaded {} function libraries from another core", codes.len());
}

fn adopt_indexes(core: &mut Core, commands: &[::search::Command]) {
    for command in commands {
        // It fails only for an index that the core has already.
        if core.data.indexes_mut().define(command).is_ok() {
            core.propagate(&Vec::from_iter(command.iter().map(Vec::as_slice)));
            core.data.add_dirty(1);
        }
    }
}

/// Once all cores have loaded their files: those that still answer LOADING take the libraries of the core that has most,
/// and begin to serve.
pub async fn share_functions(core: &RefCell<Core>) {
    while core.borrow_mut().begin_cross_core(true).is_err() {
        executor::sleep(RETRY).await;
    }
    let mut core = core.borrow_mut();
    let cores = core.all_cores();
    let libraries = core.on_cores(&cores, |core| {
        Parcel::new(|| core.scripting.library_codes().map(|code| code.to_vec()).collect::<Vec<_>>())
    });
    let codes = libraries.into_iter().map(Parcel::open).rev().max_by_key(Vec::len).unwrap_or_default();
    let indexes = core.on_cores(&cores, |core| Parcel::new(|| core.data.indexes().commands()));
    let indexes = indexes.into_iter().map(Parcel::open).rev().max_by_key(Vec::len).unwrap_or_default();
    core.on_cores(&cores, |core| {
        if core.loading.is_loading() {
            // It may have become a replica meanwhile.
            if !codes.is_empty() && !core.cluster.myself().is_replica() {
                adopt_libraries(core, &codes);
            }
            if !core.cluster.myself().is_replica() {
                adopt_indexes(core, &indexes);
            }
            core.loading.end();
            replication::reconnect(core);
        }
    });
    core.end_cross_core(false);
}
