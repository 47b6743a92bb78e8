//! Saves the keys that another process has sent, before their source is asked to pause.
//!
//! The source drops the slots from its files at its next save, and this core may be killed before its own. So the copy
//! goes into a file of its own, which a start reads like any other that was kept for its slots (`process::dumps`).

use std::cell::RefCell;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use cluster::SlotSet;
use futures_lite::future;
use runtime::executor;

use crate::core::Core;
use crate::keyspace::snapshots::{OnFlush, SnapshotId, SnapshotOptions};
use crate::migration::atomic::import::send_word;
use crate::process::dumps::{self, Holding};
use crate::process::session::SessionId;
use crate::storage::aof::State;
use crate::storage::rdb::files::write_temporary;
use crate::storage::rdb::moved_slots::slots_where;

/// Time between two keepalives to the source, and between two looks at whether the import has ended.
const INTERVAL: Duration = Duration::from_millis(100);

impl Core {
    /// Begins to save the import of `sender`, and has `answer` sent to it afterwards. False if that is not needed: the
    /// core keeps no snapshots, its log has the keys, or the file of a sibling does.
    pub fn begin_saving_import(&mut self, sender: SessionId, answer: &'static str) -> bool {
        let has_only_snapshots =
            !self.env.config().persistence.save.is_empty() && self.aof.state() != State::On;
        let import =
            self.migration.imports.of(sender).filter(|import| !self.mesh.node_ids.contains(&import.source));
        let Some(import) = import.filter(|_| has_only_snapshots) else { return false };
        let holding = Holding::whole(self.env.process().dumps.next_stamp(), import.slots.clone());
        let id = self.begin_snapshot(SnapshotOptions {
            slots: Some(slots_where(|slot| holding.slots.contains(slot))),
            aux: vec![(Holding::FIELD, holding.to_text().into_bytes())],
            functions: Vec::new(),
            // Whatever cuts it short fails the import.
            on_flush: OnFlush::Truncate,
        });
        let path = self.env.folder().join(dumps::moved_name(&self.rdb_file(), holding.stamp));
        self.spawn(move |core| async move {
            let is_saved = future::or(save(&core, id, sender, &path), keep_alive(&core, sender)).await;
            if is_saved {
                core.borrow_mut().tell_source(sender, answer);
            } else {
                core.borrow_mut().fail_unsaved_import(sender);
            }
            remove_unless_claimed(&core, sender, &holding.slots, &path).await;
        });
        true
    }

    fn fail_unsaved_import(&mut self, sender: SessionId) {
        if let Some(import) = self.migration.imports.take(|import| import.sender == sender) {
            self.drop_import(&import, "The imported keys cannot be saved");
        }
    }

    fn tell_source(&mut self, sender: SessionId, word: &str) {
        if self.migration.imports.of(sender).is_some()
            && let Some(client) = self.clients.table.get(sender.index)
        {
            send_word(client, word);
            self.queue_flush(sender.index);
        }
    }
}

/// Writes the snapshot `id` to `path`. Returns whether that worked.
async fn save(core: &Rc<RefCell<Core>>, id: SnapshotId, sender: SessionId, path: &Path) -> bool {
    let temporary = core.borrow().temporary_path("temp", id, "rdb");
    let incremental = core.borrow().env.config().persistence.rdb_save_incremental_fsync;
    let written = write_temporary(core, id, &temporary, incremental).await;
    core.borrow_mut().end_snapshot(id);
    let is_whole = written.is_ok() && core.borrow().migration.imports.of(sender).is_some();
    // On the helper thread, so behind any removal of files that was decided before the import began.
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
        core.borrow_mut().tell_source(sender, "ACK");
    }
}

async fn remove_unless_claimed(core: &RefCell<Core>, sender: SessionId, slots: &SlotSet, path: &Path) {
    while core.borrow().migration.imports.of(sender).is_some() {
        executor::sleep(INTERVAL).await;
    }
    if !slots.iter().any(|slot| core.borrow().is_in_process(slot)) {
        // The file may not exist.
        let _ = executor::remove(path).await;
    }
}
