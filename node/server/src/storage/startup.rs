//! Loads the data of a core at startup: its own files first, then what the files of its siblings have newer.

use std::cell::RefCell;
use std::time::Duration;

use replication::Id;
use runtime::executor;
use store::DbIndex;

use crate::process::fatal;
use crate::storage::aof::load::{AofLoadHost, load_aof};
use crate::storage::aof::rewrite::request_aof_rewrite;
use crate::storage::folders::DataFiles;
use crate::storage::rdb::gather::{GatherHost, gather_slots, wait_for_siblings};
use crate::storage::rdb::load::read_file;
use crate::storage::{ExistingKeys, HasSaves, RewriteHost, rdb_file};

/// What it takes to load files of either kind.
pub trait StartupHost: AofLoadHost + GatherHost + RewriteHost + HasSaves {
    /// Tells replication which database the stream had selected when the loaded RDB file was saved, and its ID and
    /// offset if the file has them.
    fn restore_loaded_position(&mut self, db: DbIndex, position: Option<(Id, u64)>);
}

/// What a core has found at its start.
pub struct Loaded {
    /// It had an AOF or an RDB file.
    pub had_files: bool,
    /// It had an AOF that was getting its writes until the end.
    pub is_current: bool,
}

/// Loads the AOF if it is on and there is one, and otherwise the RDB file. Ends the process if a file cannot be used.
pub async fn load_data(host: &RefCell<impl StartupHost>) -> Loaded {
    let files = DataFiles::of(host.borrow().env().config(), &host.borrow().env().folder());
    let appendonly = host.borrow().env().config().persistence.appendonly;
    let reads_aof = appendonly && files.aof().is_some();
    // The rings of the cores come first: a storage thread needs locked memory too, but can do without.
    wait_for_siblings(host).await;
    if reads_aof {
        load_aof(host).await.unwrap_or_else(|sentence| fatal(&sentence));
    } else {
        load_rdb_file(host).await;
    }
    let author = host.borrow().aof().author.clone();
    let gathered = gather_slots(host, author).await;
    // A new one begins with the keys of the RDB files.
    if appendonly && host.borrow_mut().rewriter().open_aof().is_err() {
        fatal("Can't open the append-only file. See the errors above.");
    }
    let had_files = reads_aof || files.dump.exists();
    wait_for_siblings(host).await;
    host.borrow_mut().aof_mut().note_evidence();
    if reads_aof && (gathered.has_new_keys || gathered.is_adopted) || host.borrow().aof().needs_rewrite() {
        rewrite_aof(host).await;
    }
    wait_for_siblings(host).await;
    gathered.leave_out_given_slots(&mut *host.borrow_mut());
    let is_outdated = appendonly && host.borrow_mut().aof_mut().check_outdated();
    Loaded { had_files, is_current: reads_aof && !is_outdated }
}

/// Writes the keys to the AOF. A failure is logged, and the file that they came from is kept.
async fn rewrite_aof(host: &RefCell<impl RewriteHost>) {
    let _ = request_aof_rewrite(&mut *host.borrow_mut());
    while host.borrow().aof().rewrites().is_running() {
        executor::sleep(Duration::from_millis(1)).await;
    }
}

async fn load_rdb_file(host: &RefCell<impl StartupHost>) {
    host.borrow_mut().saves_mut().is_loaded = true;
    let path = rdb_file(host.borrow().env());
    let Some(file) = read_file(host, &path, None).await else { return };
    let host = &mut *host.borrow_mut();
    let (db, position) = (file.staged().stream_db(), file.staged().replication_position());
    file.install(host, ExistingKeys::Replaced).unwrap_or_else(|why| fatal(&why));
    host.restore_loaded_position(db, position);
}
