//! Makes imported keys durable before their slots are claimed.
//!
//! With an append-only file, that waits for the files of all cores, because a start could otherwise cut the keys off.
//!
//! Without one, the keys that another process has sent are saved before their source is asked to pause. The source drops
//! the slots from its files at its next save, and this core may be killed before its own. So the copy goes into a file of
//! its own, which a start reads like any other that was kept for its slots (`storage`).

use std::cell::RefCell;
use std::path::Path;
use std::time::Duration;

use base::probe::{self, Mark};
use cluster::SlotSet;
use futures_lite::future;
use recovery::dumps::{self, Holding};
use runtime::executor;

use crate::core::Core;
use crate::keyspace::snapshots::{OnFlush, SnapshotId, SnapshotOptions};
use crate::migration::atomic::abort::fail_import_because;
use crate::process::session::SessionId;
use crate::storage;

/// Time between two keepalives to the source, and between two checks of whether the import has ended.
const INTERVAL: Duration = Duration::from_millis(100);

pub(super) const NOT_LOGGED: &str = "The imported keys cannot be written to the AOF";

/// Has `response` sent to `sender` when the files have the keys that it has sent. False if nothing needs to be waited for.
pub fn begin_storing_import(core: &mut Core, sender: SessionId, response: &'static str) -> bool {
    match response {
        "REQUEST-PAUSE" => begin_saving_import(core, sender, response),
        "REQUEST-FAILOVER" => begin_securing_import(core, sender, response),
        _ => false,
    }
}

/// Begins to save the import of `sender`, and has `response` sent to it afterwards. False if that is not needed: the
/// core keeps no snapshots, its append-only file has the keys, or the file of a sibling does.
fn begin_saving_import(core: &mut Core, sender: SessionId, response: &'static str) -> bool {
    let has_only_snapshots = !core.env.config().persistence.save.is_empty() && !core.aof.is_in_force();
    let import =
        core.migration.imports.of(sender).filter(|import| core.mesh.core_of(import.source).is_none());
    let Some(import) = import.filter(|_| has_only_snapshots) else { return false };
    let holding = Holding::whole(core.shared.commits.next_stamp(), import.slots.clone());
    let id = storage::begin_snapshot(
        core,
        SnapshotOptions {
            slots: Some(storage::slots_where(|slot| holding.slots.contains(slot))),
            aux: vec![(Holding::FIELD, holding.to_text().into_bytes())],
            functions: Vec::new(),
            // Whatever cuts it short fails the import.
            on_flush: OnFlush::Truncate,
        },
    );
    let path = core.env.folder().join(dumps::moved_name(&storage::rdb_file(&core.env), holding.stamp));
    core.spawn(move |core| async move {
        let is_saved = future::or(save(&core, id, sender, &path), keep_alive(&core, sender)).await;
        if is_saved {
            probe::mark(Mark::ImportIsSaved);
            tell_source(&mut core.borrow_mut(), sender, response);
        } else {
            fail_import_because(&mut core.borrow_mut(), sender, "The imported keys cannot be saved");
        }
        remove_unless_claimed(&core, sender, &holding.slots, &path).await;
    });
    true
}

/// Has `response` sent to `sender` when no crash can take the keys that it has sent out of the append-only file. False if
/// the fsync before the claim is enough for that: there are no siblings, or there is no such file.
fn begin_securing_import(core: &mut Core, sender: SessionId, response: &'static str) -> bool {
    let is_needed = core.aof.is_recording() && core.env.process().core_count() > 1;
    if is_needed {
        core.spawn(move |core| async move {
            let progress = core.borrow().shared.aof_progress.clone();
            // The source gives up if this takes too long.
            let is_awaited =
                |core: &Core| core.migration.imports.of(sender).is_some() && progress.error().is_none();
            if storage::secure_aofs(&core, is_awaited).await {
                let core = &mut *core.borrow_mut();
                let now_ms = core.env.bus_now();
                core.migration
                    .imports
                    .of_mut(sender)
                    .into_iter()
                    .for_each(|import| import.progress.begin_wait(now_ms));
                tell_source(core, sender, response);
            } else {
                fail_import_because(&mut core.borrow_mut(), sender, NOT_LOGGED);
            }
        });
    }
    is_needed
}

pub fn tell_source(core: &mut Core, sender: SessionId, word: &str) {
    let Some(import) = core.migration.imports.of_mut(sender) else { return };
    import.progress.excuse_silence();
    if let Some(client) = core.clients.get_mut(sender.index) {
        import.respond(client, &core.cluster, word);
        core.clients.queue_flush(sender.index);
    }
}

/// Writes the snapshot `id` to `path`. Returns whether that worked.
async fn save(core: &RefCell<Core>, id: SnapshotId, sender: SessionId, path: &Path) -> bool {
    let temporary =
        storage::temporary_path(&core.borrow().env, &core.borrow().cluster, "temp", id.number(), "rdb");
    let incremental = core.borrow().env.config().persistence.rdb_save_incremental_fsync;
    let written = storage::write_temporary(core, id, &temporary, incremental).await;
    storage::end_snapshot(&mut core.borrow_mut(), id);
    let is_whole = written.is_ok() && core.borrow().migration.imports.of(sender).is_some();
    // On the helper thread, so after any removal of files that was decided before the import began.
    let is_saved = is_whole && executor::rename(&temporary, path).await.is_ok();
    if !is_saved {
        // The file may not exist.
        let _ = executor::remove(&temporary).await;
    }
    is_saved
}

/// Keeps the source from giving up on a long save. Never ends.
async fn keep_alive(core: &RefCell<Core>, sender: SessionId) -> bool {
    loop {
        executor::sleep(INTERVAL).await;
        tell_source(&mut core.borrow_mut(), sender, "ACK");
    }
}

async fn remove_unless_claimed(core: &RefCell<Core>, sender: SessionId, slots: &SlotSet, path: &Path) {
    while core.borrow().migration.imports.of(sender).is_some() {
        executor::sleep(INTERVAL).await;
    }
    if !slots.iter().any(|slot| storage::is_in_process(&core.borrow().cluster, slot)) {
        // The file may not exist.
        let _ = executor::remove(path).await;
    }
}
