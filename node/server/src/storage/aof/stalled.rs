//! Syncs the AOF of a stalled core in its place.
//!
//! With `appendfsync everysec`, a core that stalls leaves its last writes unsynced. After a power failure, a start would also cut off
//! all that the other cores have acknowledged since and that depends on them, however long the stall was.

use std::sync::atomic::Ordering::SeqCst;

use base::probe::{self, Mark};
use config::{AppendFsync, reason};
use runtime::executor::File;
use runtime::log::warning;

use crate::core::Core;
use crate::process::folders;
use crate::storage::aof::commit::fsync_policy;
use crate::storage::aof::files::Folder;

/// Begins an fsync for each stalled core that needs one, unless a sibling has.
pub fn sync_for_stalled_cores(core: &mut Core) {
    let now_ms = core.env.steady_ms();
    if !core.aof.is_recording()
        || fsync_policy(core) != AppendFsync::EverySec
        || !core.mesh.pulses().is_any_late(now_ms)
    {
        return;
    }
    let shared = core.shared.clone();
    for (index, board) in (0..).zip(shared.aof_progress.boards()) {
        let written = board.written.load(SeqCst);
        let is_due = index != core.env.index()
            && core.mesh.pulses().is_late(index, now_ms)
            && board.synced.load(SeqCst) < written
            && board.synced_by_sibling.swap(written, SeqCst) != written;
        if is_due {
            probe::mark(Mark::SiblingSyncsStalledAof);
            let home = folders::folder(core.env.config(), &core.env.process().cores()[usize::from(index)]);
            let folder = core.aof.folder.in_home(&home);
            core.spawn(move |_| sync_last_file(folder));
        }
    }
}

/// Only the last file of a manifest can have unsynced writes.
async fn sync_last_file(folder: Folder) {
    let Ok(manifest) = folder.load_manifest().inspect_err(|message| warning!("{message}")) else { return };
    let Some(path) = manifest.incremental().last().map(|file| folder.path(&file.name)) else { return };
    let file = match File::open(&path) {
        Ok(file) => file,
        Err(e) => return warning!("Can't open the append-only file {}: {}", path.display(), reason(&e)),
    };
    if let Err(e) = file.sync().await {
        warning!("Fail to fsync the AOF file {}: {}", path.display(), reason(&e));
        // Linux reports the failure to each open file, so also to the core, unless the process ends before its next fsync.
        let _ = std::fs::File::create(folder.failed_sync_mark());
    }
}
