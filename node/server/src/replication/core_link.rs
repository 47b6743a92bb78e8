//! The link of one core to its master in the cluster. `connect` has the steps.
//!
//! When the stream begins, the task is done: the connection becomes a client on the ring (`apply`). If that client
//! disconnects, the next task begins.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::{Duration, Instant};

use base::probe::{self, Mark};
use replication::{Id, SyncReply};
use runtime::executor;
use runtime::log::{notice, routine};

use crate::client::connection::Client;
use crate::core::Core;
use crate::replication::apply::receive_stream;
use crate::replication::connect::{Connection, Ended, LinkTask, load_failed};
use crate::replication::replicas::{KEEPS_FILES, NODE_CAPABILITY};
use crate::replication::role::role_changed;
use crate::replication::upstream::Lineage;
use crate::replication::{Link, Scope, keep_copy_if_due, random_id};
use crate::scheduler::INTERVAL;
use crate::storage::{ExistingKeys, StagedLoad, restart_aof};

/// Time between two looks whether the master has answered on the bus.
const PONG_POLL: Duration = Duration::from_millis(5);

/// Bytes per read during a synchronization.
const READ_BYTES: usize = 256 * 1024;

/// Closes the link and connects again at once. While data are loaded at startup, it only closes the link.
pub fn reconnect(core: &mut Core) {
    let Core { clients, loading, replication, .. } = core;
    replication.close_link(clients);
    if loading.is_loading() {
        return;
    }
    let Some(upstream) = &mut replication.upstream else { return };
    upstream.source.master.stopped = None;
    let id = upstream.source.id;
    core.spawn(move |core| run(core, id));
}

/// Removes the state of `client` after it has disconnected, if it was a replica or the master. Commands that the master
/// has sent only in part are discarded.
pub fn forget_client(core: &mut Core, client: &Client) {
    let Core { env, replication, .. } = core;
    replication.forget_replica(env, client);
    if replication.is_link(client) {
        routine!("Connection with primary lost.");
        reconnect(core);
    }
}

/// Tries to connect until it succeeds or the task is replaced.
async fn run(core: Rc<RefCell<Core>>, id: u64) {
    let task = LinkTask::new(&core, Scope::Core, id);
    while let Err(ended) = link(&task).await
        && task.goes_on_after(&ended)
    {
        task.pause(Duration::MAX).await;
        while matches!(ended, Ended::NoTurn) && core.borrow().shared.memory.has_second_copy() {
            executor::sleep(INTERVAL).await;
        }
    }
}

/// Connects, does the handshake and synchronizes. On success the connection has become a client.
async fn link(task: &LinkTask<'_>) -> Result<(), Ended> {
    let core = task.core();
    let tls = core.borrow_mut().tls.to_master();
    let (mut connection, since) = (task.connect(tls, READ_BYTES).await?, Instant::now());
    // The cluster bus must confirm that the address is still that of the master.
    while !core.borrow().cluster.trusts_master_address(since.elapsed().as_millis() as u64) {
        task.check_silence()?;
        executor::sleep(PONG_POLL).await;
    }
    let mut greeting = core.borrow().replication.replica_info(&core.borrow().env);
    greeting.capabilities.push(format!("{NODE_CAPABILITY}{}", core.borrow().cluster.my_id()));
    if core.borrow().replication.upstream.as_ref().is_some_and(|it| it.lineage != Lineage::Foreign) {
        greeting.capabilities.push(KEEPS_FILES.to_owned());
    }
    match connection.shake_hands(greeting, async || ()).await? {
        SyncReply::Continue(id) => {
            let core = &mut *core.borrow_mut();
            core.replication.process.demotions().note_sync(Some(core.env.index()), false);
            if core.replication.stream.resume(id) {
                core.replication.disconnect_replicas(&mut core.clients);
            }
        }
        SyncReply::Full { place, remark, payload } => {
            core.borrow_mut().replication.note_remark(Scope::Core, place, &remark);
            core.borrow_mut().replication.drop_foreign_history(place);
            // No key is evicted for the second keyspace. Instead, the cores of a process with `maxmemory` take turns.
            let shared = core.borrow().shared.clone();
            let has_keys = core.borrow().data.keys().any(|keys| !keys.is_empty());
            let needs_turn = has_keys && core.borrow().env.config().limits.maxmemory != 0;
            let turn = needs_turn.then(|| shared.memory.begin_second_copy());
            // To wait with the link open could stall the sibling, if the master sends one snapshot to both.
            if let Some(None) = turn {
                probe::mark(Mark::SyncWaitsForMemory);
                return Err(Ended::NoTurn);
            }
            connection.receive_snapshot(payload, async |staged| install(task, staged, place).await).await?;
        }
    }
    attach_master(&mut core.borrow_mut(), task.id(), connection)
}

/// Replaces this node's data with the snapshot. Its own replicas must synchronize again.
async fn install(
    task: &LinkTask<'_>,
    staged: &mut StagedLoad,
    place: Option<(Id, u64)>,
) -> Result<(), Ended> {
    // Neither the keys nor the code of a suspended script may change under it.
    if task.core().borrow().propagation.in_batch() {
        notice!("PRIMARY <-> REPLICA sync: Waiting for the running script");
    }
    let must_wait = |core: &Core| core.propagation.in_batch() || core.shared.shutdown.delays_stream();
    while must_wait(&task.core().borrow()) {
        task.yield_now().await?;
    }
    let core = &mut *task.core().borrow_mut();
    keep_copy_if_due(core, Scope::Core).map_err(Ended::NoCopy)?;
    core.close_gate();
    let now = core.env.bus_now();
    core.cluster.load_open_slots(staged.open_slots(), now).map_err(load_failed)?;
    *core.cluster.copies_mut() = cluster::Copies::of_snapshot(staged.redis_task());
    core.replication.disconnect_replicas(&mut core.clients);
    routine!("PRIMARY <-> REPLICA sync: Flushing old data");
    core.replication.process.demotions().note_sync(Some(core.env.index()), true);
    let stream_db = staged.stream_db();
    let counts = staged.install(core, ExistingKeys::Replaced).map_err(load_failed)?;
    // No file has these keys yet. That there are none must be saved too.
    core.data.add_dirty(counts.loaded + 1);
    core.replication.set_stream_db(stream_db);
    core.cluster.snapshot_received();
    restart_aof(core);
    let (id, offset) = place.unwrap_or_else(|| (random_id(), 0));
    core.replication.stream.restart(id, offset);
    Ok(())
}

/// Turns the connection into a client on the ring.
fn attach_master(core: &mut Core, id: u64, connection: Connection<'_>) -> Result<(), Ended> {
    let mut rest = connection.received().to_vec();
    let (socket, secure, unread) = connection.stream.hand_over()?;
    rest.extend_from_slice(&unread);
    let Core { env, clients, access, aof, replication, .. } = core;
    let upstream = replication.upstream_of(id).ok_or(Ended::Replaced)?;
    let session = clients.add_master(socket, secure, access.users().default_user().clone(), env.steady_ms());
    (upstream.lineage, upstream.left_behind, upstream.source.socket) = (Lineage::Prefix, false, None);
    let master = &mut upstream.source.master;
    (master.link, master.heard_ms, master.down_since_ms) = (Link::Streaming(session), env.bus_now(), 0);
    if let Some(mut client) = clients.take(session) {
        // After a full synchronization the master sends nothing before this acknowledgement.
        replication.send_ack(env, aof, &mut client);
        receive_stream(core, &mut client, &rest);
        core.clients.put(client);
    }
    core.clients.start_receiving(session.index);
    core.clients.queue_flush(session.index);
    role_changed(core);
    Ok(())
}
