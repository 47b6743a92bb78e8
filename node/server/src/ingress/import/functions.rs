//! Gives new cores the functions of their siblings. Unlike keys, functions do not come along with slots.

use std::cell::RefCell;

use runtime::executor;
use runtime::log::{notice, warning};

use crate::core::Core;
use crate::ingress::import::RETRY;
use crate::mesh::sized_message::Parcel;
use crate::scripts::RestorePolicy;

impl Core {
    /// Whether this core, which has loaded its files, must wait for [`share_functions`]. The start that added it is not
    /// enough to tell: the process may have ended before the core stored anything.
    pub fn awaits_functions(&self, had_files: bool) -> bool {
        let myself = self.cluster.myself();
        self.env.process().cores.len() > 1
            && !myself.is_replica()
            && (!had_files || myself.slots.is_empty())
            && self.scripting.engine.libraries().next().is_none()
    }

    fn adopt_libraries(&mut self, codes: &[Vec<u8>]) {
        if let Err(why) = self.load_function_libraries(codes, RestorePolicy::Append) {
            return warning!("The functions of the other cores cannot be loaded: {why}");
        }
        self.begin_batch();
        codes.iter().for_each(|code| self.propagate(&[b"FUNCTION", b"LOAD", b"REPLACE", code]));
        self.end_batch();
        self.data.dirty += codes.len() as u64;
        notice!("Libraries of functions taken from another core: {}", codes.len());
    }
}

/// Once all cores have loaded their files: those that still answer LOADING take the libraries of the core that has most,
/// and begin to serve.
pub async fn share_functions(core: &RefCell<Core>) {
    while core.borrow_mut().begin_unit(true).is_err() {
        executor::sleep(RETRY).await;
    }
    let mut core = core.borrow_mut();
    let cores = core.all_cores();
    let libraries = core.on_cores(&cores, |core| {
        Parcel::new(|| {
            core.scripting.engine.libraries().map(|library| library.code.to_vec()).collect::<Vec<_>>()
        })
    });
    let codes = libraries.into_iter().map(Parcel::open).rev().max_by_key(Vec::len).unwrap_or_default();
    core.on_cores(&cores, |core| {
        if core.loading.progress.is_some() {
            // It may have become a replica meanwhile.
            if !codes.is_empty() && !core.cluster.myself().is_replica() {
                core.adopt_libraries(&codes);
            }
            core.end_loading();
            core.reconnect();
        }
    });
    core.end_unit(false);
}
