//! The transaction that gives all cores the definitions of the process.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering::Relaxed;

use ::search::{Command, is_alias};
use commands::table::WRITE;
use runtime::log::{notice, warning};

use super::merge::{Definitions, Holding, Rank, merge};
use super::update_rank;
use crate::core::Core;
use crate::mesh::sized_message::Parcel;
use crate::search::handlers::define_here;

/// Aligns the cores, and `then` runs on each. Returns false if that must be tried again later.
pub fn run(core: &mut Core, then: impl Fn(&mut Core) + Sync) -> bool {
    let is_ending = core.alignment.has_begun && core.shared.shutdown.is_requested();
    if is_ending || core.begin_cross_core(true).is_err() {
        return false;
    }
    let cores = core.all_cores();
    let merged = collect(core);
    core.shared.has_definitions.fetch_or(merged != Definitions::default(), Relaxed);
    let is_possible = !core.on_cores(&cores, |core| may_adopt(core, &merged)).contains(&false);
    if is_possible {
        core.begin_batch();
        core.on_cores(&cores, |core| {
            if core.alignment.rank != Rank::Alone || core.loading.is_loading() {
                adopt(core, &merged);
            }
            core.scripting.forget_unshared();
            core.data.indexes_mut().forget_flush();
            core.alignment.is_due = false;
            then(core);
        });
        core.end_batch();
    }
    core.end_cross_core(false);
    is_possible
}

/// The commands that make the indexes of the process; `None` unless all cores are held.
pub fn index_commands(core: &mut Core) -> Option<Vec<Command>> {
    (core.coordinator.has_all() || core.env.process().core_count() == 1).then(|| collect(core).indexes)
}

fn collect(core: &mut Core) -> Definitions {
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
        definitions: Definitions { libraries: libraries.collect(), indexes: core.data.indexes().commands() },
        unshared: core.scripting.unshared_libraries().cloned().collect(),
        flushed: core.data.indexes().flushed().cloned().collect(),
    }
}

fn may_adopt(core: &Core, merged: &Definitions) -> bool {
    let codes = || merged.libraries.values().map(|(code, _)| &code[..]);
    let is_master = core.cluster.myself().is_master();
    // DEBUG LOADAOF has dropped what it is about to load.
    if is_master && core.loading.is_loading() && core.alignment.has_begun {
        return false;
    }
    let stores_them =
        core.scripting.library_codes().eq(codes()) && core.data.indexes().commands() == merged.indexes;
    let must_write = is_master && !stores_them;
    let is_in_script = core.scripting.is_busy() || core.mesh.gates().is_reserved(core.env.index());
    match must_write {
        // A failover counts on the offset.
        true => !is_in_script && !core.pause.holds(WRITE, core.env.now_ms()),
        false => !is_in_script || core.scripting.running_codes().eq(codes()),
    }
}

fn adopt(core: &mut Core, merged: &Definitions) {
    let codes = merged.libraries.iter().map(|(name, (code, _))| (name, &code[..])).collect();
    for why in core.scripting.run_only(&codes) {
        warning!("Failed to load a function library of another core: {why}");
    }
    if core.cluster.myself().is_replica() {
        return;
    }
    let commands = core.scripting.store_running(|name| merged.libraries.get(name).map_or(0, |(_, ms)| *ms));
    for command in &commands {
        core.propagate_definition(&Vec::from_iter(command.iter().map(|word| &word[..])));
    }
    for command in commands.iter().filter(|command| command[1] == "DELETE") {
        notice!(
            "This core gives up its version of the function library {}, to agree with the others",
            command[2].escape_ascii()
        );
    }
    adopt_indexes(core, &merged.indexes);
}

fn adopt_indexes(core: &mut Core, wanted: &[Command]) {
    let mut failures = Vec::new();
    let kept = BTreeSet::from_iter(wanted);
    // Aliases first, because they go with their index.
    for command in core.data.indexes().commands().iter().rev().filter(|command| !kept.contains(command)) {
        let verb: &[u8] = if is_alias(command) { b"FT.ALIASDEL" } else { b"FT.DROPINDEX" };
        failures.extend(define_here(core, &[verb, &command[1]]).err());
    }
    let present = BTreeSet::from_iter(core.data.indexes().commands());
    for command in wanted.iter().filter(|command| !present.contains(*command)) {
        failures.extend(define_here(core, &Vec::from_iter(command.iter().map(Vec::as_slice))).err());
    }
    failures.iter().for_each(|why| warning!("Failed to define a search index of another core: {}", why.0));
}
