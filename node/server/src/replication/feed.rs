//! Sends the replication streams, of this core and of the process, to the replicas that are connected to this core.

use std::time::Instant;

use config::{BufferLimit, Config};
use runtime::log::{notice, routine_warning, warning};
use runtime::{allocator, executor};

use crate::client::Clients;
use crate::client::connection::Client;
use crate::client::held_replies::Source;
use crate::core::Core;
use crate::core::message::Message;
use crate::process::env::Env;
use crate::replication::full_sync::begin_due_full_sync;
use crate::replication::replicas::ReplicaState;
use crate::replication::{Replication, Scope, Stream, senders};

/// Maximum bytes of the stream handed to the ring at once for one replica.
const SEND_BYTES: usize = 1024 * 1024;

/// The same for the stream of the process, which is copied while no other core can write to it.
const COPY_BYTES: usize = 256 * 1024;

/// The output buffer limit of replicas: at least the size of the backlog, which exists so that replicas can lag
/// that far.
pub fn replica_output_limit(config: &Config) -> BufferLimit {
    let limit = config.limits.client_output_buffer_limit[1];
    let least = config.replication.repl_backlog_size;
    let at_least = |bytes: u64| if bytes == 0 { 0 } else { bytes.max(least) };
    BufferLimit { hard_bytes: at_least(limit.hard_bytes), soft_bytes: at_least(limit.soft_bytes), ..limit }
}

/// Publishes the journal, queues the replicas if there is something to send, and trims the backlog.
/// Called once per event loop iteration.
#[inline]
pub fn push_stream(core: &mut Core) {
    core.publish_journal();
    let was_polling = core.replication.is_polling;
    if was_polling || core.replication.must_serve_replicas(core.pause.is_on()) {
        if std::mem::take(&mut core.replication.full_sync.is_requested) {
            begin_due_full_sync(core, true);
        }
        queue_replicas(core);
        if !was_polling && core.replication.is_polling {
            core.spawn(async |core| {
                executor::sleep(senders::POLL).await;
                let core = &mut *core.borrow_mut();
                core.replication.is_polling = false;
                core.replication.serves_process = true;
            });
        }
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
        // Replies may have waited for this sender.
        self.serves_process |= scope == Scope::Process;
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
            let replica = stream.replicas.find(self.core, index).filter(|replica| replica.reads_backlog());
            replica.map_or(0, |replica| stream.offset().saturating_sub(replica.cursor))
        })
    }

    /// Notes that a send to the replica `client` completed. While it receives a snapshot, that shows that it is alive.
    /// Later its acknowledgements do.
    pub fn replica_send_done(&mut self, client: &Client, now_ms: u64) {
        let index = client.index();
        // A slow command may come before the next `fill_replica`.
        if client.unsent() == 0 && self.scope_of(index) == Scope::Process {
            self.change_replica(index, |it| it.attention.is_drained = it.stage == ReplicaState::Online);
        }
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
    let replication = &mut core.replication;
    // A failover compares offsets, so the stream must not grow during a pause.
    let asks = replication.ack_requested && !core.pause.is_on();
    if asks {
        replication.ask_for_acks_now();
    }
    if std::mem::take(&mut replication.has_new_data) {
        replication.trim_backlog(Scope::Core, &core.env);
        replication.replicas().iter().for_each(|replica| core.clients.queue_flush(replica.index));
    }
    let has_news = std::mem::take(&mut replication.has_process_news);
    if std::mem::take(&mut replication.serves_process) || has_news || replication.is_polling {
        let is_awaited = replication.process.clear_until().is_some();
        queue_process_replicas(core, has_news, asks, is_awaited);
    }
}

/// The same for the stream of the process, by the rules of `senders`. News that `is_urgent` does not wait for a poll.
/// Nobody polls while every change `is_awaited` by replies.
fn queue_process_replicas(core: &mut Core, has_news: bool, is_urgent: bool, is_awaited: bool) {
    let (Replication { process, is_polling, core: core_index, .. }, now) =
        (&mut core.replication, Instant::now());
    process.with(|shared| {
        shared.stream.trim(core.env.config().replication.repl_backlog_size);
        let Stream { replicas, backlog, .. } = &mut shared.stream;
        replicas.changes += u64::from(has_news);
        let change = replicas.changes;
        // A process that follows a master acknowledges no writes.
        let has_replies = has_news && shared.source.is_none();
        let may_begin_to_wait = has_replies && replicas.stalled.iter().all(|(other, _)| other != core_index);
        for replica in replicas.connections_mut() {
            let is_stuck = || core.mesh.pulses().is_late(replica.core, core.env.steady_ms());
            if replica.core == *core_index {
                replica.attention.look(now, !is_awaited, is_polling);
                match replica.stage {
                    ReplicaState::Dropped => core.clients.close(replica.index),
                    _ => core.clients.queue_flush(replica.index),
                }
            } else if has_news && (replica.attention.note(change, now, is_stuck) || is_urgent) {
                core.mesh.send(replica.core, || Message::ProcessStreamChanged);
            }
            if let Some(sent) = backlog.as_ref().and_then(|backlog| senders::replace(replica, backlog, now)) {
                core.telemetry.count_write(sent, true);
                // Nothing tells this core when the socket has room for the rest.
                *is_polling |= senders::limit(replica, now).is_some();
            } else if may_begin_to_wait && senders::limit(replica, now).is_some() {
                // It may only be asleep, if the core that had to wake it has stalled.
                core.mesh.send(replica.core, || Message::ProcessStreamChanged);
            }
        }
        let passed = replicas.iter().filter_map(|it| senders::limit(it, now)).min().unwrap_or(change);
        core.held_replies.pass(Source::Senders, passed);
        if has_replies {
            core.held_replies.require(Source::Senders, change);
        }
        let stalled = &mut replicas.stalled;
        stalled.retain(|(other, _)| other != core_index);
        for (other, _) in stalled.extract_if(.., |(_, at)| passed > *at) {
            core.mesh.send(other, || Message::ProcessStreamChanged);
        }
        if core.held_replies.waits_for(Source::Senders) {
            allocator::shared(|| stalled.push((*core_index, passed)));
        }
    });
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
pub fn fill_replica(core: &mut Core, index: u32) {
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
        let is_own = scope == Scope::Core;
        for (bytes, block) in backlog.read(replica.cursor, if is_own { SEND_BYTES } else { COPY_BYTES }) {
            match block.filter(|_| is_own) {
                Some(block) => output.shared(block.slice_ref(bytes)),
                None => output.raw(bytes),
            }
        }
        replica.cursor += output.len() as u64;
        replica.attention.is_drained = output.is_empty();
    });
}
