//! Gives new cores the functions and the search indexes of their siblings. Unlike keys, these do not come along with slots.

use std::cell::RefCell;

use runtime::executor;
use runtime::log::{notice, warning};

use crate::cluster_node::HasCluster;
use crate::coordinator::Coordinate;
use crate::ingress::import::RETRY;
use crate::mesh::sized_message::Parcel;
use crate::scripts::{HasScripts, RestorePolicy};
use crate::storage::HasLoadState;

/// Copies function libraries from one core to others.
pub trait ShareFunctions: Coordinate + HasCluster + HasLoadState + HasScripts {
    /// Connects to the master, if this core has one. The link has waited for the end of loading.
    fn connect_after_loading(&mut self);
}

/// Whether this core, which has loaded its files, must wait for [`share_functions`]. The start that added it is not
/// enough to tell: the process may have ended before the core stored anything.
pub fn awaits_functions(host: &impl ShareFunctions, had_files: bool) -> bool {
    let myself = host.cluster().myself();
    host.env().process().core_count() > 1
        && !myself.is_replica()
        && (!had_files || myself.slots.is_empty())
        && host.scripting().library_codes().next().is_none()
}

fn adopt_libraries(host: &mut impl ShareFunctions, codes: &[Vec<u8>]) {
    if let Err(why) = host.scripting_mut().load_function_libraries(codes, RestorePolicy::Append) {
        return warning!("Failed to load the functions of the other cores: {why}");
    }
    host.begin_batch();
    codes.iter().for_each(|code| host.propagate(&[b"FUNCTION", b"LOAD", b"REPLACE", code]));
    host.end_batch();
    host.data_mut().add_dirty(codes.len() as u64);
    notice!("Loaded {} function libraries from another core", codes.len());
}

fn adopt_indexes(host: &mut impl ShareFunctions, commands: &[::search::Command]) {
    for command in commands {
        // It fails only for an index that the core has already.
        if host.data_mut().indexes_mut().define(command).is_ok() {
            host.propagate(&Vec::from_iter(command.iter().map(Vec::as_slice)));
            host.data_mut().add_dirty(1);
        }
    }
}

/// Once all cores have loaded their files: those that still answer LOADING take the libraries of the core that has most,
/// and begin to serve.
pub async fn share_functions(core: &RefCell<impl ShareFunctions>) {
    while core.borrow_mut().begin_cross_core(true).is_err() {
        executor::sleep(RETRY).await;
    }
    let mut core = core.borrow_mut();
    let cores = core.all_cores();
    let libraries = core.on_cores(&cores, |core| {
        Parcel::new(|| core.scripting().library_codes().map(|code| code.to_vec()).collect::<Vec<_>>())
    });
    let codes = libraries.into_iter().map(Parcel::open).rev().max_by_key(Vec::len).unwrap_or_default();
    let indexes = core.on_cores(&cores, |core| Parcel::new(|| core.data().indexes().commands()));
    let indexes = indexes.into_iter().map(Parcel::open).rev().max_by_key(Vec::len).unwrap_or_default();
    core.on_cores(&cores, |core| {
        if core.loading().is_loading() {
            // It may have become a replica meanwhile.
            if !codes.is_empty() && !core.cluster().myself().is_replica() {
                adopt_libraries(core, &codes);
            }
            if !core.cluster().myself().is_replica() {
                adopt_indexes(core, &indexes);
            }
            core.loading_mut().end();
            core.connect_after_loading();
        }
    });
    core.end_cross_core(false);
}
