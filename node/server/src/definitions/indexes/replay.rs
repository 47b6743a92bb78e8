//! Definitions that come without versions: from files, from a master, and with slots of Redis. And flushes.
//!
//! None of them fails, because an index that this server cannot make must not cost the keys behind it.

use ::search::ledger::Entry;
use ::search::{Command, Indexes, shown};
use cluster::Node;
use runtime::log::warning;

use super::{conform, exchange, update_standing};
use crate::core::Core;

/// What the master of this core has sent. It waits until the bus has shown what kind of server that is.
pub(super) enum Heard {
    Change(Command),
    Flush,
    Snapshot(Vec<Command>),
}

fn report(words: &[impl AsRef<[u8]>], outcome: Result<(), ::search::Error>) {
    let (verb, name) = (words[0].as_ref(), shown(words[1].as_ref()));
    // Each master of a cluster sends the same change.
    let is_repeated =
        |why: &str| why.contains("already exists") || why.starts_with("Duplicate field") || words.len() == 2;
    if let Some(why) = outcome.err().filter(|why| !is_repeated(&why.0)) {
        warning!("Skipping {} {name}: {}. The keys are not affected.", shown(verb), why.0);
    }
}

/// The commands of a snapshot that can run.
fn supported(commands: &[Command]) -> Vec<Command> {
    let mut trial = Indexes::default();
    commands.iter().for_each(|command| report(command, trial.define(command)));
    trial.commands()
}

/// What a command of [`commands::table::replicated_search`] means here.
fn translate(words: &[&[u8]]) -> Vec<Command> {
    let mut command = Vec::from_iter(words.iter().map(|word| word.to_vec()));
    match words {
        // The master deletes the documents with commands of their own.
        [b"FT.DROPINDEX" | b"FT.ALIASDEL", ..] => command.truncate(2),
        [b"FT.CREATE" | b"FT.ALTER", _, rest @ ..] => {
            // Redis too indexes all keys after its next start.
            let mut options = rest.iter().take_while(|word| !word.eq_ignore_ascii_case(b"SCHEMA"));
            if let Some(at) = options.position(|word| word.eq_ignore_ascii_case(b"SKIPINITIALSCAN")) {
                command.remove(2 + at);
            }
        }
        [b"FT.ALIASADD" | b"FT.ALIASUPDATE", ..] => {}
        [b"FT._RESTOREIFNX", _, version, payload] => {
            let found = rdb::indexes::of_redis::read_one(shown(version).parse().unwrap_or(0), payload);
            found.skipped.iter().for_each(|what| warning!("{what}"));
            return found.commands;
        }
        _ => {
            warning!("Skipping {} {}, which is not supported.", shown(words[0]), shown(words[1]));
            return Vec::new();
        }
    }
    vec![command]
}

fn apply(core: &mut Core, command: &Command) {
    report(command, conform::change(core, &Vec::from_iter(command.iter().map(Vec::as_slice))));
}

/// Takes a command of a file or a master.
pub(super) fn command(core: &mut Core, words: &[&[u8]]) {
    for command in translate(words) {
        if !core.alignment.indexes.has_loaded {
            report(&command, core.data.indexes_mut().define(&command));
        } else if core.cluster.myself().is_replica() {
            hear(core, Heard::Change(command));
        } else {
            apply(core, &command);
        }
    }
}

/// Takes a command that Redis sends ahead of its slots.
pub fn import(core: &mut Core, mut words: Vec<&[u8]>) {
    words[0] = commands::table::replicated_search(words[0]).unwrap_or_default().as_bytes();
    let commands = supported(&translate(&words));
    core.shared.indexes.change(|state| {
        for command in &commands {
            if !state.ledger.has(command) {
                state.ledger.record(command, core.env.now_ms());
            }
        }
    });
    exchange::hurry(core);
}

/// Takes the definitions of a snapshot whose keys this core gets.
pub fn install(core: &mut Core, commands: &[Command]) {
    commands.iter().for_each(|command| report(command, core.data.indexes_mut().define(command)));
    if core.alignment.indexes.has_loaded && core.cluster.myself().is_replica() {
        hear(core, Heard::Snapshot(core.data.indexes().commands()));
    } else if core.alignment.indexes.has_loaded {
        files_loaded(core);
    }
}

/// Tells the ledger of the indexes that this core has loaded.
pub fn files_loaded(core: &mut Core) {
    // An import replaces what the start has loaded.
    let replaces = core.alignment.has_begun || core.alignment.indexes.has_loaded;
    (core.alignment.indexes.has_loaded, core.alignment.indexes.position) = (true, None);
    let (commands, now_ms) = (core.data.indexes().commands(), core.env.now_ms());
    core.shared.indexes.change(|state| {
        let has_slots = state.owners.contains(&core.env.index()) || core.cluster.myself().is_voter();
        if replaces && (state.is_alone() || core.data.is_imported()) {
            state.ledger.keep_only(&commands, now_ms);
            commands.iter().for_each(|command| state.ledger.record(command, now_ms));
        } else if has_slots || state.owners.is_empty() {
            state.ledger.merge(commands.iter().map(|command| Entry::undated(command, has_slots)));
        }
    });
}

/// A command has flushed database 0. As in Redis, that drops all indexes, unless this core has no part in them.
pub fn flushed(core: &mut Core) {
    core.alignment.note_lost_indexes();
    let progress = &core.alignment.indexes;
    if !progress.has_loaded || core.shared.indexes.position() == 0 && progress.heard.is_empty() {
        return;
    }
    if core.cluster.myself().is_replica() {
        return hear(core, Heard::Flush);
    }
    update_standing(core);
    // The successor of a master brings its keys back.
    let has_slots = core.cluster.myself().is_voter() && !core.cluster.may_be_replaced();
    core.shared.indexes.change(|state| {
        if has_slots || state.is_alone() && state.owners.is_empty() {
            state.ledger.keep_only(&[], core.env.now_ms());
        }
    });
    exchange::hurry(core);
}

fn hear(core: &mut Core, heard: Heard) {
    if !matches!(&heard, Heard::Snapshot(commands) if commands.is_empty() && core.shared.indexes.position() == 0)
    {
        core.alignment.indexes.heard.push(heard);
        take_heard(core);
    }
}

/// A master that has a ledger sends its changes with that. Its stream may be behind, so it only adds unknown names.
pub(super) fn take_heard(core: &mut Core) {
    let master = core.cluster.myself().master.and_then(|master| core.cluster.node(master));
    let Some(has_ledger) = master.map_or(Some(true), Node::takes_calls) else { return };
    if core.alignment.indexes.heard.is_empty() || core.scripting.is_busy() {
        return;
    }
    let owners = || core.cluster.nodes().filter(|node| node.is_voter());
    let decides = !has_ledger && owners().all(|owner| owner.takes_calls() != Some(true));
    let is_ringmaster = master.is_some_and(|master| master.process.is_some());
    let is_with_master = |node: &Node| {
        master.is_some_and(|it| it.id == node.id || it.process.is_some() && it.process == node.process)
    };
    let (has_all_slots, shared, now_ms) =
        (owners().all(is_with_master), core.shared.clone(), core.env.now_ms());
    let offer = |commands: &[Command]| {
        shared.indexes.change(|state| state.ledger.merge(commands.iter().map(|it| Entry::undated(it, false))))
    };
    update_standing(core);
    let before = shared.indexes.position();
    for heard in std::mem::take(&mut core.alignment.indexes.heard) {
        match heard {
            Heard::Change(command) if !has_ledger => apply(core, &command),
            Heard::Flush if !has_ledger => shared.indexes.change(|state| state.ledger.keep_only(&[], now_ms)),
            Heard::Snapshot(commands) if decides => shared.indexes.change(|state| {
                // Another shard of Redis may have other indexes, and a server without search has none.
                if has_all_slots && (is_ringmaster || !commands.is_empty()) {
                    state.ledger.keep_only(&commands, now_ms);
                }
                commands.iter().for_each(|command| state.ledger.record(command, now_ms));
            }),
            Heard::Snapshot(commands) => offer(&commands),
            Heard::Change(command) if command[0] == b"FT.CREATE" => offer(&supported(&[command])),
            Heard::Change(_) | Heard::Flush => {}
        }
    }
    if shared.indexes.position() != before || core.alignment.indexes.position.is_none() {
        exchange::hurry(core);
    }
}
