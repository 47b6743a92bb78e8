//! Puts the data of running cores into files that no save or rewrite replaces.

use std::path::Path;
use std::{fs, io};

use config::reason;
use recovery::DataFiles;
use store::SlotSet;

use crate::core::Core;
use crate::keyspace::snapshots::{OnFlush, SnapshotOptions};
use crate::mesh::sized_message::Parcel;
use crate::storage::folders::unread::keep_as;
use crate::storage::rdb::files::write_and_rename;
use crate::storage::rdb::saver::saved_functions;
use crate::storage::{begin_snapshot, temporary_path};

/// Keeps the data of `cores` as `<name>.kept-<time>`, and returns these paths. With a current AOF, that takes no time.
/// Otherwise it blocks until the snapshots are written. Other cores than this one must be held.
///
/// # Errors
/// A path, and the reason why it cannot be written.
pub fn keep_copy(core: &mut Core, cores: &[u16]) -> Result<Vec<String>, String> {
    // The files of all cores must be of one kind, or no start could load them together.
    let uses_aof =
        !core.on_cores(cores, |core| core.aof.is_in_force() && !core.aof.has_error()).contains(&false);
    let time = core.env.now_ms();
    let kept = core.on_cores(cores, |core| Parcel::copy_of(keep_own(core, uses_aof, time)));
    let kept = Vec::from_iter(kept.into_iter().map(Parcel::open));
    if !uses_aof && kept.iter().any(Result::is_err) {
        // The next attempt needs their room.
        kept.iter().flatten().for_each(|path| _ = fs::remove_file(path));
    }
    kept.into_iter().collect()
}

fn keep_own(core: &mut Core, uses_aof: bool, time: u64) -> Result<String, String> {
    let files = DataFiles::of(core.env.config(), &core.env.folder());
    let source = if uses_aof { files.aof_folder } else { files.dump };
    let name = format!("{}.kept-{time}", source.display());
    let kept = Path::new(&name);
    let outcome = if uses_aof { keep_as(&source, kept) } else { write_snapshot(core, None, kept) };
    outcome.map_err(|e| format!("{name} cannot be written: {}", reason(&e))).map(|()| name)
}

/// Writes the functions and the keys of some `slots`, or of all, to `path`.
pub(super) fn write_snapshot(core: &mut Core, slots: Option<SlotSet>, path: &Path) -> io::Result<()> {
    let functions = saved_functions(&core.scripting);
    let id = begin_snapshot(
        core,
        SnapshotOptions { slots, aux: Vec::new(), functions, on_flush: OnFlush::Cancel },
    );
    let temporary = temporary_path(&core.env, &core.cluster, "temp", id.number(), "rdb");
    write_and_rename(core, id, &temporary, path)
}
