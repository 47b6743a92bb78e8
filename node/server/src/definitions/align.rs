//! The transaction that gives all cores the libraries of the process.

use std::sync::atomic::Ordering::Relaxed;

use commands::table::WRITE;
use runtime::log::{notice, warning};

use super::merge::{Holding, Libraries, Rank, merge};
use super::update_rank;
use crate::core::Core;
use crate::mesh::sized_message::Parcel;

/// Aligns the cores, and `then` runs on each. Returns false if that must be tried again later.
pub fn run(core: &mut Core, then: impl Fn(&mut Core) + Sync) -> bool {
    let is_ending = core.alignment.has_begun && core.shared.shutdown.is_requested();
    if is_ending || core.begin_cross_core().is_err() {
        return false;
    }
    let cores = core.all_cores();
    let merged = collect(core);
    core.shared.has_definitions.fetch_or(!merged.is_empty(), Relaxed);
    let is_possible = !core.on_cores(&cores, |core| may_adopt(core, &merged)).contains(&false);
    if is_possible {
        core.begin_batch();
        core.on_cores(&cores, |core| {
            if core.alignment.rank != Rank::Alone || core.loading.is_loading() {
                adopt(core, &merged);
            }
            core.scripting.forget_unshared();
            core.alignment.is_due = false;
            then(core);
        });
        core.end_batch();
    }
    core.end_cross_core(false);
    is_possible
}

fn collect(core: &mut Core) -> Libraries {
    let holdings = core.on_cores(&core.all_cores(), |core| {
        update_rank(core);
        Parcel::new(|| holding(core))
    });
    merge(holdings.into_iter().map(Parcel::open).collect())
}

fn holding(core: &Core) -> Holding {
    let libraries =
        core.scripting.stored_libraries().map(|(name, code, ms)| (name.clone(), (code.to_vec(), ms)));
    Holding {
        rank: core.alignment.rank,
        since_ms: core.alignment.since_ms,
        libraries: libraries.collect(),
        unshared: core.scripting.unshared_libraries().cloned().collect(),
    }
}

fn may_adopt(core: &Core, merged: &Libraries) -> bool {
    let codes = || merged.values().map(|(code, _)| &code[..]);
    let is_master = core.cluster.myself().is_master();
    // DEBUG LOADAOF has dropped what it is about to load.
    if is_master && core.loading.is_loading() && core.alignment.has_begun {
        return false;
    }
    let must_write = is_master && !core.scripting.library_codes().eq(codes());
    let is_in_script = crate::scripts::is_in_script(core);
    match must_write {
        // A failover counts on the offset.
        true => !is_in_script && !core.pause.holds(WRITE),
        false => !is_in_script || core.scripting.running_codes().eq(codes()),
    }
}

fn adopt(core: &mut Core, merged: &Libraries) {
    let codes = merged.iter().map(|(name, (code, _))| (name, &code[..])).collect();
    for why in core.scripting.run_only(&codes) {
        warning!("Failed to load a function library of another core: {why}");
    }
    if core.cluster.myself().is_replica() {
        return;
    }
    let commands = core.scripting.store_running(|name| merged.get(name).map_or(0, |(_, ms)| *ms));
    for command in &commands {
        core.propagate_definition(&Vec::from_iter(command.iter().map(|word| &word[..])));
    }
    for command in commands.iter().filter(|command| command[1] == "DELETE") {
        notice!(
            "This core gives up its version of the function library {}, to agree with the others",
            command[2].escape_ascii()
        );
    }
}
