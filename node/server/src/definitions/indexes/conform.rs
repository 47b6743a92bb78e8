//! Makes the indexes of a core agree with the ledger, and records their changes in it.

use std::collections::BTreeSet;

use ::search::ledger::removal_of;
use ::search::{Command, Indexes, shown};
use commands::table::WRITE;
use runtime::log::warning;

use crate::core::Core;

/// Whether this core may write now, without a command that was admitted.
pub(super) fn is_free(core: &Core) -> bool {
    // A failover counts on the offset.
    let is_paused = core.cluster.myself().is_master() && core.pause.holds(WRITE);
    let is_running = core.alignment.has_begun && !core.shared.shutdown.is_requested();
    is_running && !crate::scripts::is_in_script(core) && !is_paused && !core.loading.is_loading()
}

/// A core that is not free is left to its cron.
pub(super) fn if_free(core: &mut Core) {
    if is_free(core) {
        run(core);
    }
}

/// Does that on all cores, unless they have been asked since the last change.
pub(super) fn all_if_free(core: &mut Core) {
    let position = core.shared.indexes.position();
    if core.shared.indexes.lock().announced < position
        && !core.shared.shutdown.is_requested()
        && core.across_cores(false, |core| core.on_cores(&core.all_cores(), if_free)).is_ok()
    {
        core.shared.indexes.lock().announced = position;
    }
}

/// Brings the indexes of this core up to date.
pub fn run(core: &mut Core) {
    let progress = &mut core.alignment.indexes;
    if progress.position == Some(core.shared.indexes.position()) || !progress.has_loaded {
        return;
    }
    let changes = {
        let ledger = &core.shared.indexes.lock().ledger;
        progress
            .position
            .replace(ledger.position())
            .and_then(|since| ledger.changes(since))
            .ok_or_else(|| ledger.commands())
    };
    let changes = changes.unwrap_or_else(|wanted| {
        let (present, kept) = (core.data.indexes().commands(), BTreeSet::from_iter(&wanted));
        let surplus = present.iter().filter(|command| !kept.contains(command)).map(removal_of);
        surplus.chain(wanted.iter().cloned()).collect()
    });
    core.begin_batch();
    for command in changes {
        let (present, removal) =
            (present(core.data.indexes(), &command[0], &command[1]), removal_of(&command));
        for (step, is_needed) in [(&removal, present != removal), (&command, command != removal)] {
            let words = Vec::from_iter(step.iter().map(Vec::as_slice));
            if is_needed
                && present != command
                && let Err(why) = define_here(core, &words)
            {
                warning!("Failed to define the search index or alias {}: {}", shown(words[1]), why.0);
            }
        }
    }
    core.end_batch();
}

/// The command that makes or removes an index as it is now, or an alias if the `verb` is for those.
fn present(indexes: &Indexes, verb: &[u8], name: &[u8]) -> Command {
    let verb = verb.to_ascii_uppercase();
    let made = match verb.starts_with(b"FT.ALIAS") {
        true => indexes.target_of(name).map(|index| vec!["FT.ALIASADD".into(), name.into(), index.clone()]),
        false => indexes.get(name).map(|index| index.definition().command.clone()).filter(|it| it[1] == name),
    };
    made.unwrap_or_else(|| removal_of(&vec![verb, name.into()]))
}

fn define_here(core: &mut Core, words: &[&[u8]]) -> Result<(), ::search::Error> {
    core.data.indexes_mut().define(words)?;
    core.propagate_definition(words);
    Ok(())
}

/// Runs a command, whose name is in capitals, on this core and records its outcome. Within a cross-core transaction, the
/// other cores follow at once.
pub(super) fn change(core: &mut Core, words: &[&[u8]]) -> Result<(), ::search::Error> {
    super::update_standing(core);
    run(core);
    let meant =
        core.data.indexes().get(words[1]).filter(|_| matches!(words[0], b"FT.ALTER" | b"FT.DROPINDEX"));
    let name = meant.map_or(words[1], |index| index.definition().name()).to_vec();
    core.begin_batch();
    let outcome = define_here(core, words).map(|()| {
        let command = present(core.data.indexes(), words[0], &name);
        core.shared.indexes.change(|state| state.ledger.record(&command, core.env.now_ms()));
        if core.coordinator.has_all() {
            core.on_cores(&core.all_cores(), run);
        }
    });
    core.end_batch();
    outcome
}
