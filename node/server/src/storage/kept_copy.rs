//! Puts the data of a running core into files that no save or rewrite replaces.

use std::io;
use std::path::{Path, PathBuf};

use config::reason;
use recovery::DataFiles;
use store::SlotSet;

use crate::core::Core;
use crate::keyspace::snapshots::{OnFlush, SnapshotOptions};
use crate::storage::folders::unread::keep_as;
use crate::storage::rdb::files::write_and_rename;
use crate::storage::rdb::saver::saved_functions;
use crate::storage::{begin_snapshot, temporary_path};

/// Whether a start from the AOF of this core would find all its keys.
pub fn has_current_aof(core: &Core) -> bool {
    core.aof.is_in_force() && !core.aof.has_error()
}

/// Keeps the data as `<name>.kept-<time>`, and returns that path. If it `uses_aof`, that takes no time. Otherwise it blocks
/// until a snapshot is written.
///
/// # Errors
/// The path, and the reason why it cannot be written.
pub fn keep_copy(core: &mut Core, uses_aof: bool, time: u64) -> Result<String, String> {
    let files = DataFiles::of(core.env.config(), &core.env.folder());
    let source = if uses_aof { files.aof_folder } else { files.dump };
    let kept = PathBuf::from(format!("{}.kept-{time}", source.display()));
    let outcome = if uses_aof { keep_as(&source, &kept) } else { write_snapshot(core, None, &kept) };
    let name = kept.display().to_string();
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
