//! Loads the data of a core at startup: its own files first, then what the files of its siblings have newer.

use std::cell::RefCell;
use std::time::Duration;

use base::probe::{self, Mark};
use cluster::{Position, Stored};
use config::MismatchedFiles;
use recovery::Source;
use recovery::dumps::read_field;
use replication::Id;
use runtime::executor;
use store::DbIndex;

use crate::core::Core;
use crate::process::fatal;
use crate::storage::aof::load::load_aof;
use crate::storage::aof::rewrite::{open_aof, request_aof_rewrite};
use crate::storage::load_options::GROUP_POSITION;
use crate::storage::rdb::gather::{gather_slots, wait_for_siblings};
use crate::storage::rdb::load::read_file;
use crate::storage::rdb::ownership::foreign_slots;
use crate::storage::{ExistingKeys, rdb_file};

/// How the loaded data compares with that of the replicas.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Loaded {
    /// It is an AOF that was getting its writes until the end.
    Current,
    /// Its replication offset tells.
    AtOffset,
    /// The node may have been a replica since it has saved it. After a full synchronization, offsets count another history.
    OfEarlierEpoch,
    /// There was no file, or an outdated AOF.
    OfUnknownAge,
}

impl Loaded {
    /// What the core tells its shard about these data.
    pub fn stored(self, core: &Core) -> Stored {
        let (config, has_keys) = (core.env.config(), !core.data.keys().are_empty());
        let is_master = core.cluster.myself().is_master();
        // A cache without persistence must not get the keys of some leftover file.
        let is_persistent = config.persistence.appendonly || !config.persistence.save.is_empty();
        match self {
            Loaded::Current if is_master || has_keys || config.ringmaster.synchronous_replication => {
                Stored::Aof
            }
            Loaded::AtOffset if is_master => Stored::Snapshot,
            _ if has_keys && (is_master || is_persistent) => Stored::Snapshot,
            _ => Stored::Nothing,
        }
    }
}

/// Loads the files of a core. Ends the process if one cannot be used.
pub async fn load_data(core: &RefCell<Core>, source: Source) -> Loaded {
    let appendonly = core.borrow().env.config().persistence.appendonly;
    let reads_aof = source == Source::Aof;
    // The rings of the cores come first: a storage thread needs locked memory too, but can do without.
    wait_for_siblings(core).await;
    note_saved_position(&mut core.borrow_mut(), reads_aof);
    let loaded = if reads_aof {
        load_aof(core).await.unwrap_or_else(|sentence| fatal(&sentence));
        Loaded::OfUnknownAge
    } else {
        load_rdb_file(core).await
    };
    let author = core.borrow().aof.author.clone();
    let gathered = gather_slots(core, author).await;
    // A new one begins with the keys of the RDB files.
    if appendonly && open_aof(&mut core.borrow_mut()).is_err() {
        fatal("Can't open the append-only file. See the errors above.");
    }
    wait_for_siblings(core).await;
    core.borrow_mut().aof.note_evidence();
    if reads_aof && (gathered.has_new_keys || gathered.is_adopted) || core.borrow().aof.needs_rewrite() {
        core.borrow_mut().aof.set_loaded_mark(None);
        rewrite_aof(core).await;
    }
    wait_for_siblings(core).await;
    gathered.leave_out_given_slots(&mut core.borrow_mut());
    let is_outdated = appendonly && core.borrow_mut().aof.check_outdated();
    if is_outdated || !foreign_slots(&core.borrow()).is_empty() {
        core.borrow_mut().aof.set_loaded_mark(None);
    }
    if reads_aof && !is_outdated { Loaded::Current } else { loaded }
}

/// Tells replication how recent the RDB file is. That matters beside an AOF too, because a later start may load it.
fn note_saved_position(core: &mut Core, reads_aof: bool) {
    let path = rdb_file(&core.env);
    if let Some(id) = read_field(&path, rdb::file::REPL_ID).and_then(|id| Id::parse(id.as_bytes())) {
        core.replication.note_generation(id.generation());
    }
    if let Some(position) = read_field(&path, GROUP_POSITION).and_then(|text| Position::parse(&text)) {
        let is_whole = core.env.config().ringmaster.load_mismatched_files == MismatchedFiles::No;
        core.shared.replication.with(|shared| shared.note_saved(position, is_whole && !reads_aof));
    }
}

/// Writes the keys to the AOF. A failure is logged, and the file that they came from is kept.
async fn rewrite_aof(core: &RefCell<Core>) {
    let _ = request_aof_rewrite(&mut core.borrow_mut());
    while core.borrow().aof.rewrites().is_running() {
        executor::sleep(Duration::from_millis(1)).await;
    }
}

async fn load_rdb_file(core: &RefCell<Core>) -> Loaded {
    core.borrow_mut().saves.is_loaded = true;
    let path = rdb_file(&core.borrow().env);
    let Some(file) = read_file(core, &path, None).await else { return Loaded::OfUnknownAge };
    let core = &mut *core.borrow_mut();
    let (db, position) = (file.staged().stream_db(), file.staged().replication_position());
    let is_inexact = file.staged().is_inexact();
    let is_earlier =
        file.staged().config_epoch().is_some_and(|epoch| epoch < core.cluster.myself().config_epoch);
    file.install(core, ExistingKeys::Replaced).unwrap_or_else(|why| fatal(&why));
    restore_loaded_position(core, db, position);
    if is_inexact {
        // The offset still tells whether a replica has newer data.
        probe::mark(Mark::StartLoadsInexactSnapshot);
        core.replication.change_id();
    }
    if is_earlier { Loaded::OfEarlierEpoch } else { Loaded::AtOffset }
}

/// Tells replication which database the stream had selected when the loaded RDB file was saved, and its ID and
/// offset if the file has them.
fn restore_loaded_position(core: &mut Core, db: DbIndex, position: Option<(Id, u64)>) {
    core.replication.set_stream_db(db);
    if let Some((id, offset)) = position {
        core.replication.restore_position(id, offset, &core.cluster, core.env.steady_ms());
        core.update_recording();
    }
}
