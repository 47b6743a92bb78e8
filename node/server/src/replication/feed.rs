//! Sends the replication streams, of this core and of the process, to the replicas that are connected to this core.
//!
//! With several cores, that of the process is left to the replication thread (`process::sender`).

use commands::{Args, table};
use runtime::executor;
use runtime::log::{notice, routine_warning, warning};
use runtime::ring::ClientRing;

use crate::client::Clients;
use crate::client::connection::Client;
use crate::client::subscriber_rules::log_reply_to_replica;
use crate::connections::permissions::check_permissions;
use crate::coordinator::{Cores, distinct};
use crate::core::Core;
use crate::core::message::Message;
use crate::process::env::Env;
use crate::replication::full_sync::begin_due_full_sync;
use crate::replication::process::Shared;
use crate::replication::replicas::{Replica, ReplicaState};
use crate::replication::{Replication, Scope, Stream, answer_waits};
use crate::telemetry::Traffic;

/// Maximum bytes of the stream handed to the ring at once for one replica.
const SEND_BYTES: usize = 1024 * 1024;

/// Publishes the journal, queues the replicas if there is something to send, and trims the backlog.
/// Called once per event loop iteration.
#[inline]
pub fn push_stream(core: &mut Core) {
    if core.replication.must_serve_replicas(core.pause.is_on()) || core.propagation.journal().has_news() {
        if std::mem::take(&mut core.replication.full_sync.is_requested) {
            core.publish_journal();
            begin_due_full_sync(core, true);
        }
        queue_replicas(core);
    }
    copy_borrowed(core);
}

/// Appends bytes outside the stream to the output of the replica at `index`.
pub(super) fn write_to_replica(clients: &mut Clients, index: u32, bytes: &[u8]) {
    if let Some(client) = clients.get_mut(index) {
        client.reply_mut().raw(bytes);
    }
    clients.queue_flush(index);
}

impl Replication {
    /// The number of replicas that have not acknowledged their whole stream.
    pub fn lagging_replicas(&self) -> usize {
        let lagging = |scope: &Scope| {
            self.read(*scope, |stream| stream.replicas.len() - stream.replicas.acked(stream.offset()))
        };
        self.scopes().iter().map(lagging).sum()
    }

    /// Logs how far each replica of this core is behind, before a shutdown.
    pub fn log_lagging_replicas(&self, now_ms: u64) {
        let (mut all, mut in_sync) = (0, 0);
        for scope in self.scopes() {
            let (replicas, offset) = self.read(*scope, |stream| {
                (Vec::from_iter(stream.replicas.of_core(self.core).cloned()), stream.offset())
            });
            all += replicas.len();
            in_sync += replicas.iter().filter(|replica| replica.has_acked(offset)).count();
            for replica in replicas.iter().filter(|replica| !replica.has_acked(offset)) {
                let (name, behind) = (replica.name(), offset.saturating_sub(replica.acked()));
                let (lag, state) = (replica.lag_s(now_ms), replica.state());
                warning!(
                    "Lagging replica {name} reported offset {behind} behind master, lag={lag}, state={state}."
                );
            }
        }
        if all > 0 {
            notice!("{in_sync} of {all} replicas are in sync when shutting down.");
        }
    }

    /// Frees the part of a backlog that is no longer needed.
    pub(super) fn trim_backlog(&mut self, scope: Scope, env: &Env) {
        self.change(scope, |stream| stream.trim(env.config().replication.repl_backlog_size));
    }

    /// Removes what this node knows about `client` as a replica, after it has disconnected.
    pub(super) fn forget_replica(&mut self, env: &Env, client: &Client) {
        let (core, index) = (self.core, client.index());
        if !client.is_replica() {
            return drop(self.stream.replicas.take(core, index));
        }
        routine_warning!("Connection with replica {} lost.", client.peer());
        let scope = self.scope_of(index);
        self.change(scope, |stream| {
            stream.replicas.take(core, index);
            stream.count_idle_from(env.steady_ms());
        });
        // The task that sends a snapshot stops when no receiver is left.
        self.full_sync.wake();
        self.count_good_replicas(env);
        self.trim_backlog(scope, env);
    }

    /// Disconnects the replicas of this core's stream. They reconnect and learn its new replication ID.
    pub(super) fn disconnect_replicas(&self, clients: &mut Clients) {
        self.replicas().iter().for_each(|replica| clients.close(replica.index));
    }

    /// Has the replicas of this core's stream synchronize again, because its keys were replaced.
    pub fn restart_history(&mut self, clients: &mut Clients) {
        self.change_id();
        self.disconnect_replicas(clients);
    }

    /// Bytes of its stream that the replica at `index` has not been sent. They count toward its output buffer limit.
    pub fn unsent_to_replica(&self, index: u32) -> u64 {
        self.read(self.scope_of(index), |stream| {
            stream.replicas.find(self.core, index).map_or(0, |replica| replica.unsent(stream.offset()))
        })
    }

    /// Notes that a send to the replica at `index` completed. While it receives a snapshot, that shows that it is alive.
    /// Later its acknowledgements do.
    pub fn replica_send_done(&mut self, index: u32, now_ms: u64) {
        if self.full_sync.is_busy {
            self.change_replica(index, |it| {
                (it.stage == ReplicaState::Receiving).then(|| it.note_seen(now_ms))
            });
            self.full_sync.wake();
        }
    }

    /// Counts the replicas for `min-replicas-to-write`.
    pub fn count_good_replicas(&mut self, env: &Env) {
        let lag_s = u64::from(env.config().replication.min_replicas_max_lag);
        for scope in self.scopes() {
            self.change(*scope, |stream| stream.replicas.count_good(lag_s, env.steady_ms()));
        }
    }

    /// Redis and Valkey send empty lines while they load a snapshot, to show that they are alive.
    pub fn note_empty_line(&mut self, index: u32, now_ms: u64) {
        self.change_replica(index, |replica| replica.note_seen(now_ms));
    }

    /// The replicas that have this core's writes, as they were last counted.
    #[inline]
    pub(super) fn good_replicas(&self) -> u32 {
        match &self.synchronous {
            Some(synchronous) => synchronous.members,
            None => self.replicas().good() + self.process.good_replicas(),
        }
    }
}

/// Queues all replicas, so that the event loop sends them what is new.
fn queue_replicas(core: &mut Core) {
    // A failover compares offsets, so the stream must not grow during a pause.
    let asks = core.replication.ack_requested && !core.pause.is_on();
    if asks {
        core.publish_journal();
        core.replication.ask_for_acks_now();
    }
    let Core { env, clients, replication, telemetry, .. } = core;
    if std::mem::take(&mut replication.has_new_data) {
        replication.stream.limit_output(env, telemetry);
        queue_own_replicas(&replication.stream, env, clients);
    }
    if replication.has_process_news || core.propagation.journal().has_news() {
        announce_process_change(core, asks);
    }
}

/// Publishes the journal, and tells those who serve the replicas of the process. If this core `asks` for acknowledgements,
/// that does not wait for a poll. All cores that write come here, so it takes the lock only once.
fn announce_process_change(core: &mut Core, asks: bool) {
    let Core { env, shared, mesh, clients, propagation, replication, telemetry, .. } = core;
    let (is_urgent, mut siblings) = (asks || replication.process.clear_until().is_some(), Cores::new());
    let announce = |Shared { stream, sender, .. }: &mut Shared| {
        stream.limit_output(env, telemetry);
        let needs_core = |replica: &&Replica| !sender.is_running() || replica.stage == ReplicaState::Dropped;
        siblings = distinct(stream.replicas.connections().filter(needs_core).map(|replica| replica.core));
        if siblings.extract_if(.., |one| *one == env.index()).count() > 0 {
            queue_own_replicas(stream, env, clients);
        }
        // The records of this core may wait for other shares, or a sibling may have announced them.
        let has_news = |replica: &Replica| {
            replica.traffic.is_some()
                && (replica.stage != ReplicaState::Online || replica.cursor != stream.offset())
        };
        stream.replicas.connections().any(has_news).then(|| sender.note_change(is_urgent)).flatten()
    };
    let wake = |core| mesh.send(core, || Message::Wake);
    let event_fd = replication.publish_journal(propagation.journal_mut(), &shared.journals, wake, announce);
    replication.has_process_news = false;
    event_fd.into_iter().for_each(executor::signal);
    siblings.into_iter().for_each(|sibling| replication.process.tell(env.process(), sibling));
}

/// Acts on what another thread has told this core of the replicas of the process.
#[inline]
pub fn take_news(core: &mut Core) {
    let Core { env, clients, replication, .. } = core;
    if replication.process.take_news(env.index()) {
        replication.process.with(|shared| queue_own_replicas(&shared.stream, env, clients));
        answer_waits(core);
    }
}

/// Has the event loop look at the replicas of `stream` that this core has accepted, and closes those that are dropped.
fn queue_own_replicas(stream: &Stream, env: &Env, clients: &mut Clients) {
    for replica in stream.replicas.connections().filter(|replica| replica.core == env.index()) {
        match replica.stage {
            ReplicaState::Dropped => clients.close(replica.index),
            _ => clients.queue_flush(replica.index),
        }
    }
}

/// Counts what the replication thread has done for the replicas of this core.
pub fn count_traffic(core: &mut Core) {
    if !core.replication.process.is_used() {
        return;
    }
    let (own, mut all) = (core.env.index(), Vec::new());
    core.replication.process.with(|shared| {
        let replicas = shared.stream.replicas.connections_mut().filter(|it| it.core == own);
        all.extend(replicas.filter_map(|it| Some((it.index, std::mem::take(it.traffic.as_mut()?)))));
    });
    let replconf = table::find(b"replconf").expect("the table has REPLCONF");
    for (index, traffic) in all {
        let Some(mut client) = core.clients.take_at(index) else { continue };
        core.telemetry.count_traffic(&traffic);
        client.count_traffic(&traffic, core.env.steady_ms());
        (0..traffic.commands).for_each(|_| _ = core.telemetry.count_call(&core.env, replconf, 0, false));
        if traffic.commands > 0 {
            client.set_last_command(Some(replconf));
            // The thread knows no users.
            if let Err(error) = check_permissions(core, &client, replconf, &Args::new(&[b"replconf"])) {
                log_reply_to_replica(client.peer(), error);
                client.shut();
                core.clients.put_and_flush(client);
                continue;
            }
        }
        core.clients.put(client);
    }
}

/// Sends its stream to the replica at `index`, or leaves that to the replication thread.
pub fn serve_replica(core: &mut Core, ring: &mut ClientRing, index: u32) {
    let own = core.env.index();
    let (process, is_own) = (&core.replication.process, core.replication.scope_of(index) == Scope::Core);
    if is_own || core.mesh.cores() == 1 {
        return fill_replica(core, index);
    }
    let state =
        process.with(|shared| shared.stream.replicas.find(own, index).map(|it| (it.stage, it.traffic)));
    let Some(client) = core.clients.get_mut(index) else { return };
    match state {
        Some((_, Some(_))) => {
            // A message for a subscriber would tear the stream, and would not be encrypted.
            if client.has_to_send() {
                client.shut();
            }
            count_traffic(core);
        }
        Some((ReplicaState::Online, None)) => match client.try_to_lend(ring) {
            Some(Ok(connection)) => {
                let event_fd = process.with(|shared| {
                    shared.stream.replicas.get(own, index)?.traffic = Some(Traffic::default());
                    shared.sender.lend(client.id(), connection)
                });
                event_fd.into_iter().for_each(executor::signal);
            }
            Some(Err(e)) => {
                warning!("Unable to send the replication stream to replica {}: {e}", client.peer());
                client.shut();
            }
            None => {}
        },
        _ => {}
    }
}

/// Copies a slice of the large values that the backlog only refers to.
#[inline]
fn copy_borrowed(core: &mut Core) {
    if let Some(backlog) = core.replication.stream.backlog.as_mut().filter(|backlog| backlog.has_borrowed()) {
        backlog.copy_borrowed();
        core.replication.trim_backlog(Scope::Core, &core.env);
        core.scheduler.keep_awake();
    }
}

/// Puts the next part of its stream into the output of the replica at `index`, once everything before was sent.
pub(super) fn fill_replica(core: &mut Core, index: u32) {
    let is_ready = |client: &&mut Client| !client.is_sending() && client.unsent() == 0;
    let Some(output) = core.clients.get_mut(index).filter(is_ready).map(Client::reply_mut) else {
        return;
    };
    let scope = core.replication.scope_of(index);
    core.replication.change(scope, |stream| {
        let replica = stream
            .replicas
            .get(core.env.index(), index)
            .filter(|replica| replica.stage == ReplicaState::Online);
        let (Some(replica), Some(backlog)) = (replica, &stream.backlog) else { return };
        // A full synchronization has replaced the stream, and this replica is about to be removed.
        if !backlog.holds(replica.cursor) {
            return;
        }
        for (bytes, block) in backlog.read(replica.cursor, SEND_BYTES) {
            // The memory of the stream of the process counts on no core.
            match block.filter(|_| scope == Scope::Core) {
                Some(block) => output.shared(block.slice_ref(bytes)),
                None => output.raw(bytes),
            }
        }
        replica.cursor += output.len() as u64;
    });
}
