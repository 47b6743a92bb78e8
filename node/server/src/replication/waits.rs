//! Clients that wait for replicas: by WAIT, WAITAOF, or a step of a slot move.

use std::cell::OnceCell;
use std::iter;
use std::time::Duration;

use base::Slot;
use base::probe::{self, Mark};
use cluster::{Cluster, SetSlot};
use commands::{Args, CommandResult, Error, Origin};
use resp::{Reply, Segment};

use crate::client::call::Call;
use crate::client::connection::Client;
use crate::cluster_node::handlers::finish_set_slot;
use crate::core::Core;
use crate::ingress;
use crate::process::CoreState;
use crate::process::env::Env;
use crate::process::session::SessionId;
use crate::propagation::batch::DatabaseSpan;
use crate::replication::Replication;
use crate::replication::process::has_replica_core;
use crate::replication::replicas::{Levels, Replicas};
use crate::replication::role::NO_REPLICAS;
use crate::scheduler::INTERVAL;
use crate::storage::Aof;

pub const WAITAOF_WITHOUT_LOG: Error =
    Error::new("ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled.");

/// How long a step of a slot move waits for the AOF at least, and its reply after that.
pub const SYNC_PATIENCE: Duration = Duration::from_secs(10);
pub const NOT_SYNCED: Error = Error::new("IOERR error or timeout syncing the append only file");

/// What happens when a wait ends.
pub enum WaitKind {
    /// WAIT: the reply is the number of replicas that applied the write.
    Acked,
    /// WAITAOF: the reply says whether this node has fsynced the write, and how many replicas have.
    Synced {
        /// Whether this node must have fsynced the write, too.
        local: bool,
    },
    /// CLUSTER SETSLOT: this node runs it, with these arguments, if enough replicas have applied it.
    SetSlot {
        words: Vec<String>,
        slot: Slot,
        action: SetSlot,
        /// Whether this node is the source or the target of the slot.
        is_party: bool,
        /// How far the append-only file must be synced.
        position: u64,
    },
    /// A question about a slot without keys, which gets its `reply` when neither a failover nor a power failure brings any back.
    EmptySlot { position: u64, reply: &'static [u8] },
    /// CLUSTER SYNCSLOTS REPLICATED: the reply is OK if the replicas and the append-only file have the keys that MIGRATE has brought.
    MovedKeys,
}

/// A client that waits.
pub struct Wait {
    /// Its session.
    pub session: SessionId,
    /// The sequence number of the reply if the client is connected to another core, which then combines the replies of
    /// all cores.
    pub reply_seq: Option<u32>,
    /// The offset that replicas must reach.
    pub offset: u64,
    /// The same in the stream of the process, whose replicas count too.
    pub process_offset: Option<u64>,
    /// The number of replicas that must reach it.
    pub replicas: usize,
    /// When the wait times out, steady ms.
    pub deadline_ms: Option<u64>,
    /// What happens at the end.
    pub kind: WaitKind,
}

impl Wait {
    /// The step of a slot move that waits for this `offset`.
    pub fn of_move(env: &Env, session: SessionId, offset: u64, timeout_ms: u64, kind: WaitKind) -> Wait {
        let deadline_ms = Some(env.steady_ms().saturating_add(timeout_ms));
        Wait { session, reply_seq: None, offset, process_offset: None, replicas: 0, deadline_ms, kind }
    }

    /// Whether the cron must look at it often. Acknowledgments and fsyncs end WAIT and WAITAOF without it.
    pub fn is_urgent(&self, now_ms: u64) -> bool {
        !matches!(self.kind, WaitKind::Acked | WaitKind::Synced { .. })
            || self.deadline_ms.is_some_and(|at| Duration::from_millis(at.saturating_sub(now_ms)) <= INTERVAL)
    }

    fn awaits_fsync(&self, aof: &Aof) -> bool {
        match self.kind {
            WaitKind::SetSlot { position, .. } | WaitKind::EmptySlot { position, .. } => {
                aof.is_syncing_up_to(position)
            }
            _ => false,
        }
    }

    /// Whether it waits for an append-only file that has been turned off.
    fn is_hopeless(&self, env: &Env) -> bool {
        matches!(self.kind, WaitKind::Synced { local: true }) && !env.config().persistence.appendonly
    }
}

/// How far a write has got: whether this node has fsynced it, and how many replicas have applied or fsynced it.
pub struct WaitProgress {
    local: bool,
    replicas: usize,
    /// It is a step of a move, and a failure of this node could still undo it.
    is_unsafe: bool,
}

impl WaitProgress {
    /// Whether this is enough for `wait`.
    pub fn satisfies(&self, wait: &Wait) -> bool {
        self.replicas >= wait.replicas
            && !self.is_unsafe
            && (self.local || !matches!(wait.kind, WaitKind::Synced { local: true }))
    }

    /// Writes the reply.
    pub fn write(&self, kind: &WaitKind, reply: &mut Reply) {
        if let WaitKind::Synced { .. } = kind {
            reply.array(2);
            reply.integer(i64::from(self.local));
        }
        reply.integer(self.replicas as i64);
    }
}

impl Replication {
    /// The clients that wait for replicas, oldest first.
    pub fn waits(&self) -> &[Wait] {
        &self.waits
    }

    /// Whether `session` waits in a SETSLOT, or in the question before it.
    pub fn sets_slot(&self, session: SessionId) -> bool {
        let is_step =
            |wait: &Wait| matches!(wait.kind, WaitKind::SetSlot { .. } | WaitKind::EmptySlot { .. });
        self.waits.iter().any(|wait| wait.session == session && is_step(wait))
    }

    /// The slots for which the replicas have got a SETSLOT that this node has yet to run.
    pub fn slots_being_set(&self) -> impl Iterator<Item = Slot> {
        self.waits.iter().filter_map(|wait| match wait.kind {
            WaitKind::SetSlot { slot, .. } => Some(slot),
            _ => None,
        })
    }

    /// Removes the wait of `session` without a reply.
    pub fn take_wait(&mut self, session: SessionId) -> Option<Wait> {
        self.waits.extract_if(.., |wait| wait.session == session).next()
    }

    /// Called when `wait` is over. Closes a slot that only the replicas have opened. After a failover, they would refuse its writes
    /// as interrupted, or keep the keys of a later atomic migration as if MIGRATE had brought them.
    pub fn cancel_unfinished_move(&mut self, cluster: &Cluster, wait: &Wait) {
        let WaitKind::SetSlot { slot, action: SetSlot::Importing(_) | SetSlot::Migrating(_), .. } = wait.kind
        else {
            return;
        };
        let is_open = cluster.importing_from(slot).or(cluster.migrating_to(slot)).is_some();
        // A manual failover needs the stream to stand still.
        let may_send = cluster.myself().is_master() && !cluster.is_failing_over();
        if may_send && !is_open && !self.slots_being_set().any(|other| other == slot) {
            self.stream_set_slot(slot, SetSlot::Stable);
        }
    }

    /// Begins a wait and asks the replicas for their offsets.
    pub fn begin_wait(&mut self, wait: Wait) {
        self.waits.push(wait);
        self.ask_for_acks();
    }

    /// Adds each SETSLOT that still waits to the stream again. A snapshot that begins now does not have its effect yet.
    pub(super) fn repeat_waiting_set_slots(&mut self) {
        let mut commands = Vec::new();
        for wait in &self.waits {
            if let WaitKind::SetSlot { words, .. } = &wait.kind {
                let words: Vec<&str> =
                    iter::once("CLUSTER").chain(words.iter().map(String::as_str)).collect();
                resp::write_command(&mut commands, words.iter());
            }
        }
        if !commands.is_empty() {
            self.feed(&[Segment::Bytes(&commands)], DatabaseSpan::default());
        }
    }

    /// How far the replicas of the process are. This core hears of their next acknowledgement.
    fn process_levels(&self) -> Levels {
        self.process.with(|shared| {
            shared.tell_of_next_ack(self.core);
            shared.stream.replicas.levels()
        })
    }

    /// How many nodes have the write that `wait` is about. The waits of one pass share `known`, because all writes need its lock.
    fn progress(
        &self,
        env: &Env,
        cluster: &Cluster,
        wait: &Wait,
        aof: &Aof,
        known: &OnceCell<Levels>,
    ) -> WaitProgress {
        let synced = aof.synced_offset(self.offset());
        let needs_fsync = matches!(wait.kind, WaitKind::Synced { .. });
        let of_process = wait.process_offset.map_or(0, |offset| {
            let levels = known.get_or_init(|| self.process_levels()).iter();
            let reached = levels.map(|both| both[usize::from(needs_fsync)]).filter(|(at, _)| *at >= offset);
            reached.map(|(_, count)| count).max().unwrap_or(0)
        });
        let count = if needs_fsync { Replicas::count_synced } else { Replicas::acked };
        let is_replicated =
            || cluster.myself().is_master() && self.electable_replicas_have(env, cluster, wait.offset);
        // A connection that has ended since will not acknowledge anything.
        let gone = match wait.kind {
            WaitKind::SetSlot { .. } => wait.replicas.saturating_sub(self.replicas().applying_set_slot()),
            _ => 0,
        };
        WaitProgress {
            local: needs_fsync && synced.is_some_and(|offset| offset >= wait.offset),
            replicas: count(self.replicas(), wait.offset) + of_process + gone,
            is_unsafe: match wait.kind {
                WaitKind::SetSlot { is_party, .. } => is_party && !is_replicated() || wait.awaits_fsync(aof),
                WaitKind::EmptySlot { .. } => !is_replicated() || wait.awaits_fsync(aof),
                // After a power cut, a master resumes with its file even if its replicas have more.
                WaitKind::MovedKeys => !is_replicated() || synced.is_some_and(|offset| offset < wait.offset),
                WaitKind::Acked | WaitKind::Synced { .. } => false,
            },
        }
    }

    /// Whether `wait` is satisfied already. Once it has begun, it is looked at only after some progress, or by the cron.
    pub fn has_reached(&self, env: &Env, cluster: &Cluster, aof: &Aof, wait: &Wait) -> bool {
        self.progress(env, cluster, wait, aof, &OnceCell::new()).satisfies(wait)
    }

    /// The sessions whose waits are satisfied, timed out or hopeless, oldest first.
    fn finished_waits(&self, env: &Env, cluster: &Cluster, aof: &Aof) -> Vec<SessionId> {
        let known = OnceCell::new();
        let is_over = |wait: &&Wait| {
            self.progress(env, cluster, wait, aof, &known).satisfies(wait)
                || wait.deadline_ms.is_some_and(|at| at <= env.steady_ms())
                || wait.is_hopeless(env)
        };
        self.waits.iter().filter(is_over).map(|wait| wait.session).collect()
    }
}

/// Whether this core can answer the WAIT of an ingress client without its siblings: only the replicas of the process count,
/// there are enough of them, and their stream has the writes of the client.
pub fn can_wait_alone(core: &mut Core, client: &Client, args: &Args<'_>) -> bool {
    let process = &core.replication.process;
    let has_enough = |wanted| process.with(|shared| shared.stream.replicas.len()) as i64 >= wanted;
    core.propagation.journal().is_on()
        && !core.env.process().any_core(CoreState::HasReplicas)
        && core.replication.replicas().len() == 0
        && args.integer(1).is_ok_and(has_enough)
        && !process.demotions().has_any_since(client.created_ms())
        && !has_replica_core(&core.cluster)
        && !core.journal_lags()
}

/// Replies at once if enough replicas have the client's writes or if it may not block; otherwise blocks the client.
pub(super) fn wait_for_replicas(
    core: &mut Core,
    call: &mut Call<'_>,
    replicas: usize,
    kind: WaitKind,
    timeout_ms: u64,
) {
    let may_block = !core.propagation.in_batch() && !core.coordinator.in_transaction();
    core.publish_journal();
    let own = (call.client.session(), None);
    let (session, reply_seq) = call.part.map_or(own, |(session, reply_seq)| (session, Some(reply_seq)));
    // A write of an ingress client may have come to this core through any other, or with its slot, so it waits for
    // all writes of this core so far.
    let offset = match call.client.is_internal() || call.client.origin() == Origin::Ingress {
        // It speaks for all cores, so a replica that attaches to this one meanwhile must not count.
        true if may_block && call.part.is_none() && core.env.process().core_count() > 1 => u64::MAX,
        true => core.replication.offset(),
        false => call.client.write_offset(),
    };
    let deadline_ms = (timeout_ms > 0).then(|| core.env.bus_now().saturating_add(timeout_ms));
    let process_offset = Some(core.replication.process.end_of_writes());
    let wait = Wait { session, reply_seq, offset, process_offset, replicas, deadline_ms, kind };
    let progress = core.replication.progress(&core.env, &core.cluster, &wait, &core.aof, &OnceCell::new());
    if progress.satisfies(&wait) || !may_block {
        return progress.write(&wait.kind, call.client.reply_mut());
    }
    core.replication.begin_wait(wait);
    if call.part.is_none() {
        call.client.block();
    }
}

/// Ends the waits that are satisfied or timed out.
pub fn answer_waits(core: &mut Core) {
    if core.replication.waits.is_empty() {
        return;
    }
    for session in core.replication.finished_waits(&core.env, &core.cluster, &core.aof) {
        // A script or a transaction that has begun would be refused halfway.
        if !is_in_request(core) || !core.replication.sets_slot(session) {
            end_wait(core, session, None);
        } else {
            probe::mark(Mark::ScriptDelaysSetSlot);
        }
    }
}

/// Ends all waits, because their offsets mean nothing in the stream of a new master.
pub fn end_all_waits(core: &mut Core, refusal: Option<&Error>) {
    let waiting: Vec<_> = core.replication.waits.iter().map(|wait| wait.session).collect();
    waiting.into_iter().for_each(|session| _ = end_wait(core, session, refusal));
}

/// Ends the wait of `session` with a `refusal`, or with its present result. Returns whether there was one.
pub fn end_wait(core: &mut Core, session: SessionId, refusal: Option<&Error>) -> bool {
    let Some(wait) = core.replication.take_wait(session) else { return false };
    let mut reply = Reply::default();
    if let Err(error) = refusal.cloned().map_or_else(|| write_result(core, &wait, &mut reply), Err) {
        core.telemetry.reply_error(&mut reply, &error);
    }
    core.replication.cancel_unfinished_move(&core.cluster, &wait);
    match wait.reply_seq {
        Some(reply_seq) => ingress::answer(core, session, reply_seq, &reply),
        None => core.clients.resume_waiter(session, |output| output.append(&reply)),
    }
    true
}

fn write_result(core: &mut Core, wait: &Wait, reply: &mut Reply) -> CommandResult {
    let progress = core.replication.progress(&core.env, &core.cluster, wait, &core.aof, &OnceCell::new());
    match &wait.kind {
        _ if wait.is_hopeless(&core.env) => return Err(WAITAOF_WITHOUT_LOG),
        WaitKind::Acked | WaitKind::Synced { .. } => progress.write(&wait.kind, reply),
        _ if wait.awaits_fsync(&core.aof) => return Err(NOT_SYNCED),
        _ if !progress.satisfies(wait) => return Err(NO_REPLICAS),
        WaitKind::SetSlot { words, slot, .. } => {
            finish_set_slot(core, *slot, words, wait.session).map(|()| reply.ok())?
        }
        WaitKind::EmptySlot { reply: bytes, .. } => reply.raw(bytes),
        WaitKind::MovedKeys => reply.ok(),
    }
    Ok(())
}

/// Whether a script or a cross-core transaction is between two of its commands.
fn is_in_request(core: &Core) -> bool {
    core.scripting.is_busy() || core.coordinator.in_transaction()
}
