//! Puts the data of running cores into files that no save or rewrite replaces.

use std::path::Path;
use std::{fs, io};

use config::{durable, reason};
use recovery::DataFiles;
use recovery::dumps::Holding;
use store::SlotSet;

use crate::core::Core;
use crate::keyspace::snapshots::{OnFlush, SnapshotOptions};
use crate::mesh::sized_message::Parcel;
use crate::storage::folders::unread::{kept_name_at, link};
use crate::storage::rdb::files::write_and_rename;
use crate::storage::rdb::ownership::claim_of;
use crate::storage::rdb::saver::saved_functions;
use crate::storage::{begin_snapshot, slots_where, temporary_path};

/// Keeps the data of `cores` as `<name>.kept-<time>`, and returns these paths. With a current AOF, that takes no time.
/// Otherwise it blocks until the snapshots are written. Other cores than this one must be held.
///
/// # Errors
/// A path, and the reason why it cannot be written.
pub fn keep_copy(core: &mut Core, cores: &[u16]) -> Result<Vec<String>, String> {
    // Without `nodes.conf`, an AOF does not tell that it has a part of a sibling's slot.
    let is_split = |core: &Core| cores.len() > 1 && core.cluster.has_open_slots();
    let has_aofs = !core
        .on_cores(cores, |core| core.aof.is_in_force() && !core.aof.has_error() && !is_split(core))
        .contains(&false);
    let linked = has_aofs.then(|| keep_all(core, cores, true).ok()).flatten();
    linked.map_or_else(|| keep_all(core, cores, false), Ok)
}

/// Keeps files of one kind, which a start can load together, or none. A crash can leave those of only some cores. So each
/// snapshot lists the others, as in a save, and a start refuses an incomplete set.
fn keep_all(core: &mut Core, cores: &[u16], uses_aof: bool) -> Result<Vec<String>, String> {
    let (time, stamps) =
        (core.env.now_ms(), Vec::from_iter(cores.iter().map(|_| core.shared.commits.next_stamp())));
    let kept = core.on_cores(cores, |core| Parcel::copy_of(keep_own(core, uses_aof, time, &stamps)));
    let kept = Vec::from_iter(kept.into_iter().map(Parcel::open));
    if kept.iter().any(|(_, error)| error.is_some()) {
        for (name, _) in &kept {
            _ = if uses_aof { fs::remove_dir_all(name) } else { fs::remove_file(name) };
        }
    }
    let outcome = |(name, error): (String, Option<String>)| match error {
        Some(error) => Err(format!("{name} cannot be written: {error}")),
        None => Ok(name),
    };
    kept.into_iter().map(outcome).collect()
}

/// Returns the name of the copy, and why it is incomplete.
fn keep_own(core: &mut Core, uses_aof: bool, time: u64, stamps: &[u64]) -> (String, Option<String>) {
    let files = DataFiles::of(core.env.config(), &core.env.folder());
    let source = if uses_aof { files.aof_folder } else { files.dump };
    let kept = &kept_name_at(&source, time);
    let outcome = match uses_aof {
        true => link(&source, kept).and_then(|()| durable::sync_folder_of(kept)),
        false if stamps.len() == 1 => write_snapshot(core, None, None, kept),
        false => {
            let (claim, stamp) = (claim_of(core), stamps[usize::from(core.env.index())]);
            let slots = slots_where(|slot| !claim.arriving.contains(slot));
            write_snapshot(
                core,
                Some(slots),
                Some(Holding { commit: stamps.to_vec(), ..claim.holding(stamp) }),
                kept,
            )
        }
    };
    (kept.display().to_string(), outcome.err().map(|e| reason(&e)))
}

/// Writes the functions and the keys of some `slots`, or of all, to `path`.
pub(super) fn write_snapshot(
    core: &mut Core,
    slots: Option<SlotSet>,
    holding: Option<Holding>,
    path: &Path,
) -> io::Result<()> {
    let functions = saved_functions(&core.scripting);
    let aux = Vec::from_iter(holding.map(|holding| (Holding::FIELD, holding.to_text().into_bytes())));
    let id = begin_snapshot(core, SnapshotOptions { slots, aux, functions, on_flush: OnFlush::Cancel });
    let temporary = temporary_path(&core.env, &core.cluster, "temp", id.number(), "rdb");
    write_and_rename(core, id, &temporary, path)
}
