//! Full synchronizations: a snapshot of the keys is sent to the replicas that wait for one.
//!
//! All replicas that wait at that moment share the snapshot, so it begins after a short delay
//! (`repl-diskless-sync-delay`). It is produced only as fast as the slowest replica receives it. Commands that run
//! meanwhile stay in the backlog: each replica's stream continues at the snapshot's offset.
//!
//! Usually the bytes go directly to the sockets, and a marker ends them. Replicas without support for markers need the
//! length first. For these, and without `repl-diskless-sync`, the snapshot is written to a file and sent from there.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::path::Path;
use std::rc::Rc;
use std::task::{Poll, Waker};

use base::probe::{self, Mark};
use bytes::Bytes;
use rdb::format::Family;
use replication::Framing;
use runtime::executor;
use runtime::executor::File;
use runtime::log::{notice, routine, warning};
use store::SlotSet;

use crate::client::connection::Client;
use crate::core::Core;
use crate::keyspace::snapshots::{OnFlush, Pull, SnapshotId, SnapshotOptions};
use crate::process::env::Env;
use crate::replication::feed::write_to_replica;
use crate::replication::process::snapshot::JoinedSnapshot;
use crate::replication::process::whole_slots_field;
use crate::replication::replicas::{Filter, Replica, ReplicaState, Replicas};
use crate::replication::{Replication, Scope, random_id};
use crate::storage;
use crate::storage::{OPEN_SLOTS, pause_after_key, temporary_path};

/// Maximum unsent bytes of a snapshot per replica before production pauses.
const WINDOW_BYTES: usize = 1024 * 1024;

/// Bytes per read from the file.
const READ_BYTES: usize = 256 * 1024;

/// Full synchronizations: one at a time. Replicas that arrive meanwhile share the next one.
#[derive(Default)]
pub struct FullSyncs {
    pub(super) is_busy: bool,
    /// Bytes were sent, so a keep-alive newline would end up inside the snapshot.
    pub(super) has_sent: bool,
    /// The next snapshot begins as soon as the current requests have run, and all clients are in their table again.
    pub(super) is_requested: bool,
    waker: Option<Waker>,
}

impl FullSyncs {
    /// Wakes the sending task: a replica has taken bytes or disconnected.
    pub fn wake(&mut self) {
        self.waker.take().into_iter().for_each(Waker::wake);
    }
}

/// What writes the bytes of a snapshot.
enum Producer {
    Core(SnapshotId),
    Process(JoinedSnapshot),
}

impl Producer {
    /// The next bytes, and whether they are the last ones.
    async fn pull(&mut self, core: &RefCell<Core>) -> Result<(Vec<u8>, bool), SendError> {
        let mut bytes = Vec::new();
        let state = match self {
            Producer::Core(id) => storage::pull_snapshot(&mut core.borrow_mut(), *id, &mut bytes),
            Producer::Process(snapshot) => snapshot.pull(&mut bytes).await,
        };
        if state == Pull::Cancelled { Err(SendError::Cancelled) } else { Ok((bytes, state == Pull::Done)) }
    }

    /// Lets other work run between two pulls.
    async fn pause(&self, core: &RefCell<Core>) {
        match self {
            Producer::Core(id) => pause_after_key(core, *id).await,
            Producer::Process(_) => executor::yield_now().await,
        }
    }
}

/// Why a snapshot was not sent completely.
enum SendError {
    /// All its receivers disconnected.
    Unwanted,
    /// The snapshot was cancelled because the keys were replaced.
    Cancelled,
    /// The file could not be written or read.
    Io(io::Error),
}

impl From<io::Error> for SendError {
    fn from(error: io::Error) -> SendError {
        SendError::Io(error)
    }
}

/// Begins a snapshot if replicas wait for one and the delay is over, or without delay if `at_once`.
pub(super) fn begin_due_full_sync(core: &mut Core, at_once: bool) {
    let Core { env, data, scripting, replication, .. } = core;
    // The writes of a suspended script would be in the snapshot, and again in the stream behind it.
    if replication.full_sync.is_busy || scripting.is_busy() || data.may_get_slots_back() {
        return;
    }
    let due = |scope: &Scope| {
        replication
            .read(*scope, |stream| due_group(env, *scope, &stream.replicas, data.settings().family, at_once))
    };
    let Some(group) = replication.scopes().iter().find_map(due) else { return };
    if group.scope == Scope::Core {
        let snapshot = begin_replica_snapshot(core, &group);
        return start_full_sync(core, group, Producer::Core(snapshot));
    }
    // Otherwise the cron tries again.
    if core.await_tagged_scripts().is_ok() && core.begin_cross_core().is_ok() {
        if core.settle_all_keys() {
            begin_joined_snapshot(core, group);
        }
        core.end_cross_core(false);
    }
}

/// While all cores are held: has them write to the stream of the process from now on, and begins a snapshot of this moment.
fn begin_joined_snapshot(core: &mut Core, group: Group) {
    // With a single core no transaction has done that.
    core.publish_journal();
    let mut aux = core.replication.change_process(|shared| {
        shared.ensure_backlog();
        shared.stream.aux_fields()
    });
    aux.push(("aof-base", b"0".to_vec()));
    core.on_cores(&core.all_cores(), |core| core.update_recording());
    let snapshot = JoinedSnapshot::begin(core, group.family, group.filter, aux);
    start_full_sync(core, group, Producer::Process(snapshot));
}

/// Replicas that share a snapshot.
struct Group {
    scope: Scope,
    /// The indexes of their clients.
    receivers: Vec<u32>,
    filter: Filter,
    family: Family,
    /// They want no stream after the snapshot: it is a backup.
    is_backup: bool,
    /// The snapshot needs no file.
    to_sockets: bool,
}

/// The replicas that get the next snapshot, if it is due: the one that arrived first, and all that need the same.
fn due_group(
    env: &Env,
    scope: Scope,
    replicas: &Replicas,
    file_family: Family,
    at_once: bool,
) -> Option<Group> {
    let config = &env.config().replication;
    let (diskless, delay_s) = (config.repl_diskless_sync, config.repl_diskless_sync_delay);
    let enough = config.repl_diskless_sync_max_replicas as usize;
    let waiting = |replica: &&Replica| matches!(replica.stage, ReplicaState::Waiting(_));
    let needs = |replica: &Replica| (replica.filter, family_of(replica, file_family), replica.snapshot_only);
    let (filter, family, is_backup) = replicas.of_core(env.index()).find(waiting).map(needs)?;
    let group: Vec<&Replica> = replicas
        .of_core(env.index())
        .filter(waiting)
        .filter(|r| needs(r) == (filter, family, is_backup))
        .collect();
    let waited = |replica: &&Replica| match replica.stage {
        ReplicaState::Waiting(since_ms) => env.steady_ms().saturating_sub(since_ms) / 1000,
        _ => 0,
    };
    let longest_s = group.iter().map(waited).max().unwrap_or(0);
    let gathered = !diskless || (enough > 0 && group.len() >= enough) || longest_s >= u64::from(delay_s);
    if !gathered && !at_once && !is_backup {
        return None;
    }
    let marks = group.iter().all(|replica| replica.supports_eof_marker);
    let receivers = group.iter().map(|replica| replica.index).collect();
    Some(Group {
        scope,
        receivers,
        filter,
        family,
        is_backup,
        to_sockets: marks && (diskless || filter != Filter::default()),
    })
}

/// Whose snapshots a replica reads. Only Valkey and Ringmaster announce a version; a tool that fetches a snapshot gets
/// what a file would have.
fn family_of(replica: &Replica, file_family: Family) -> Family {
    match (replica.applies_set_slot, replica.acknowledges) {
        (true, _) => Family::Valkey,
        (false, true) => Family::Redis,
        (false, false) => file_family,
    }
}

impl Replication {
    fn receivers_of(&self, env: &Env, scope: Scope) -> Vec<u32> {
        let of_this = |replica: &&Replica| replica.stage == ReplicaState::Receiving;
        self.read(scope, |stream| {
            stream.replicas.of_core(env.index()).filter(of_this).map(|replica| replica.index).collect()
        })
    }

    /// Moves the receiver at `index` on to the stage that `next` returns, and returns it like that.
    fn advance_full_sync(
        &mut self,
        env: &Env,
        scope: Scope,
        index: u32,
        next: impl FnOnce(&Replica) -> ReplicaState,
    ) -> Option<Replica> {
        self.change(scope, |stream| {
            let replica = stream.replicas.get(env.index(), index);
            // Another core may have dropped it just now.
            let replica = replica.filter(|replica| replica.stage == ReplicaState::Receiving)?;
            replica.stage = next(replica);
            replica.note_seen(env.steady_ms());
            Some(replica.clone())
        })
    }
}

/// Tells the replicas of `group` the position of the snapshot that has just begun, and begins to send it.
fn start_full_sync(core: &mut Core, group: Group, producer: Producer) {
    let Group { scope, receivers, to_sockets, .. } = group;
    let target = if to_sockets { "replicas sockets" } else { "disk" };
    routine!("Starting BGSAVE for SYNC with target: {target} using: normal sync");
    (core.replication.full_sync.is_busy, core.replication.full_sync.has_sent) = (true, false);
    core.replication.change(scope, |stream| {
        let (id, offset) = (stream.history.id, stream.offset());
        // A replica that loads the snapshot has not selected a database yet.
        stream.select_again();
        for index in receivers {
            let replica = stream.replicas.get(core.env.index(), index);
            let Some(replica) = replica.filter(|replica| replica.stage != ReplicaState::Dropped) else {
                continue;
            };
            (replica.stage, replica.cursor) = (ReplicaState::Receiving, offset);
            replica.note_seen(core.env.steady_ms());
            if replica.acknowledges {
                let reply = format!("+FULLRESYNC {id} {offset}{}\r\n", stream.overruled.remark(replica));
                write_to_replica(&mut core.clients, index, reply.as_bytes());
            }
        }
    });
    if scope == Scope::Core {
        core.replication.repeat_waiting_set_slots();
        core.replication.repeat_move_notes(&core.cluster);
    }
    core.spawn(move |core| send_snapshot(core, scope, to_sockets, producer));
}

fn begin_replica_snapshot(core: &mut Core, group: &Group) -> SnapshotId {
    let Group { filter, family, is_backup, .. } = *group;
    let mut aux = core.replication.aux_fields(&core.cluster);
    aux.push(("aof-base", b"0".to_vec()));
    if core.cluster.has_open_slots() {
        aux.push((OPEN_SLOTS, core.cluster.open_slots_text().into_bytes()));
    }
    if is_backup {
        let whole =
            core.cluster.shard_slots().iter().filter(|slot| core.cluster.migrating_to(*slot).is_none());
        aux.push(whole_slots_field(&whole.collect()));
    }
    let functions = core.scripting.library_codes().filter(|_| !filter.no_functions).cloned().collect();
    storage::begin_snapshot_for(
        core,
        family,
        SnapshotOptions {
            slots: filter.no_keys.then(SlotSet::new),
            aux,
            functions,
            // Nothing would tell the reader of a backup that keys are missing.
            on_flush: if is_backup { OnFlush::Cancel } else { OnFlush::Truncate },
        },
    )
}

/// Appends the next bytes of the snapshot to the output of all receivers.
fn send_snapshot_bytes(core: &mut Core, scope: Scope, bytes: &Bytes) {
    core.replication.full_sync.has_sent = true;
    for index in core.replication.receivers_of(&core.env, scope) {
        if let Some(client) = core.clients.get_mut(index) {
            client.reply_mut().shared(bytes.clone());
        }
        core.clients.queue_flush(index);
    }
}

/// All bytes of the snapshot were queued for the replica at `index`: the next state begins.
fn snapshot_sent(core: &mut Core, scope: Scope, to_sockets: bool, index: u32) {
    let next = |replica: &Replica| match (replica.snapshot_only, to_sockets) {
        (true, _) => ReplicaState::SnapshotSent,
        // The replica looks for the marker at the end of what it reads, so nothing may follow until its first
        // acknowledgement.
        (false, true) => ReplicaState::Loading,
        (false, false) => ReplicaState::Online,
    };
    let Some(replica) = core.replication.advance_full_sync(&core.env, scope, index, next) else { return };
    let name = replica.name();
    match replica.stage {
        ReplicaState::SnapshotSent => {
            notice!("RDB transfer completed, rdb only replica ({name}) should be disconnected asap");
            core.clients.get_mut(index).into_iter().for_each(Client::close_after_reply);
        }
        ReplicaState::Loading => routine!(
            "Streamed replica synchronization with replica {name} succeeded (socket). Waiting for REPLCONF ACK from \
             replica to enable streaming"
        ),
        _ => notice!("Synchronization with replica {name} succeeded"),
    }
    core.replication.count_good_replicas(&core.env);
    core.clients.queue_flush(index);
}

/// Waits until all receivers have room; an error if none is left.
async fn wait_for_room(core: &RefCell<Core>, scope: Scope) -> Result<(), SendError> {
    poll_fn(|context| {
        let core = &mut *core.borrow_mut();
        let receivers = core.replication.receivers_of(&core.env, scope);
        let window = probe::limit(WINDOW_BYTES, 256);
        if !receivers.iter().any(|index| core.clients.get(*index).is_some_and(|it| it.unsent() >= window)) {
            return Poll::Ready(if receivers.is_empty() { Err(SendError::Unwanted) } else { Ok(()) });
        }
        probe::mark(Mark::FullSyncWaitsForReplica);
        core.replication.full_sync.waker = Some(context.waker().clone());
        Poll::Pending
    })
    .await
}

async fn send_snapshot(core: Rc<RefCell<Core>>, scope: Scope, to_sockets: bool, mut producer: Producer) {
    let outcome = if to_sockets {
        send_from_keys(&core, scope, &mut producer).await
    } else {
        let path = temporary_path(&core.borrow().env, &core.borrow().cluster, "temp-repl", 0, "rdb");
        let sent = send_from_file(&core, scope, &mut producer, &path).await;
        // The file may not exist.
        let _ = executor::remove(&path).await;
        sent
    };
    let core = &mut *core.borrow_mut();
    if let Producer::Core(snapshot) = producer {
        storage::end_snapshot(core, snapshot);
    }
    core.replication.full_sync.is_busy = false;
    let receivers = core.replication.receivers_of(&core.env, scope);
    match outcome {
        Ok(()) => receivers.into_iter().for_each(|index| snapshot_sent(core, scope, to_sockets, index)),
        Err(SendError::Unwanted) => {
            probe::mark(Mark::FullSyncIsAbandoned);
            notice!("Diskless rdb transfer, last replica dropped, killing fork child.")
        }
        Err(broken) => {
            if let SendError::Io(error) = broken {
                warning!("SYNC failed. The snapshot could not be written or read: {error}");
            }
            for index in receivers {
                core.replication.advance_full_sync(&core.env, scope, index, |_| ReplicaState::Dropped);
                core.clients.close(index);
            }
        }
    }
    // Serve replicas that arrived meanwhile.
    begin_due_full_sync(core, false);
}

async fn send_from_keys(
    core: &RefCell<Core>,
    scope: Scope,
    producer: &mut Producer,
) -> Result<(), SendError> {
    let send = |bytes: Vec<u8>| send_snapshot_bytes(&mut core.borrow_mut(), scope, &bytes.into());
    let mark = random_id().bytes();
    send(Framing::Marker(mark).header());
    loop {
        wait_for_room(core, scope).await?;
        let (bytes, is_done) = producer.pull(core).await?;
        send(bytes);
        if is_done {
            send(mark.to_vec());
            return Ok(());
        }
        producer.pause(core).await;
    }
}

async fn send_from_file(
    core: &RefCell<Core>,
    scope: Scope,
    producer: &mut Producer,
    path: &Path,
) -> Result<(), SendError> {
    let send = |bytes: Vec<u8>| send_snapshot_bytes(&mut core.borrow_mut(), scope, &bytes.into());
    let mut file = File::create(path)?;
    loop {
        let (bytes, is_done) = producer.pull(core).await?;
        file.write(bytes).await?;
        if is_done {
            break;
        }
        producer.pause(core).await;
    }
    let length = file.position();
    let mut file = File::open(path)?;
    send(Framing::Length(length).header());
    while file.position() < length {
        wait_for_room(core, scope).await?;
        let bytes = file.read(probe::limit(READ_BYTES, 512)).await?;
        if bytes.is_empty() {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        }
        send(bytes);
    }
    Ok(())
}
