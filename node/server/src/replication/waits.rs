//! Clients that wait for replicas: by WAIT, WAITAOF, or a SETSLOT that replicas must apply first.

use resp::Reply;

use crate::core::Core;
use crate::process::session::SessionId;
use crate::replication::role::NO_REPLICAS;
use commands::Error;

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
    SetSlot(Vec<String>),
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
    /// The number of replicas that must reach it.
    pub replicas: usize,
    /// When the wait times out; Unix time in ms.
    pub deadline_ms: Option<u64>,
    /// What happens at the end.
    pub kind: WaitKind,
}

/// How far a write has got: whether this node has fsynced it, and how many replicas have applied or fsynced it.
pub struct WaitProgress {
    pub local: bool,
    pub replicas: usize,
}

impl WaitProgress {
    /// Whether this is enough for `wait`.
    pub fn satisfies(&self, wait: &Wait) -> bool {
        self.replicas >= wait.replicas
            && (self.local || !matches!(wait.kind, WaitKind::Synced { local: true }))
    }

    /// Writes the reply.
    pub fn write(&self, then: &WaitKind, reply: &mut Reply) {
        if let WaitKind::Synced { .. } = then {
            reply.array(2);
            reply.integer(i64::from(self.local));
        }
        reply.integer(self.replicas as i64);
    }
}

/// All waits, oldest first.
#[derive(Default)]
pub struct Waits(Vec<Wait>);

impl Waits {
    /// Whether there are no waits.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The number of waits.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Adds a wait.
    pub fn add(&mut self, wait: Wait) {
        self.0.push(wait);
    }

    /// Removes the wait of `session` and returns it.
    pub fn remove(&mut self, session: SessionId) -> Option<Wait> {
        let at = self.0.iter().position(|wait| wait.session == session)?;
        Some(self.0.remove(at))
    }

    /// Whether `session` waits.
    pub fn holds(&self, session: SessionId) -> bool {
        self.iter().any(|wait| wait.session == session)
    }

    /// Whether `session` waits for replicas to apply a SETSLOT.
    pub fn sets_slot(&self, session: SessionId) -> bool {
        self.iter().any(|wait| wait.session == session && matches!(wait.kind, WaitKind::SetSlot(_)))
    }

    pub fn iter(&self) -> impl Iterator<Item = &Wait> {
        self.0.iter()
    }
}

impl Core {
    /// Begins a wait and asks the replicas for their offsets.
    pub fn begin_wait(&mut self, wait: Wait) {
        self.replication.waits.add(wait);
        self.replication.ask_for_acks();
    }

    /// Ends the waits that are satisfied or timed out.
    #[deprecated = "cluster: use crate::replication::answer_waits(core, ), from core/, exec/ or an up-call in your core/hosts file"]
    pub fn answer_waits(&mut self) {
        if self.replication.waits.is_empty() {
            return;
        }
        let now_ms = self.env.now_ms();
        let is_over = |wait: &&Wait| {
            self.reached(wait).satisfies(wait) || wait.deadline_ms.is_some_and(|at| at <= now_ms)
        };
        let done: Vec<SessionId> =
            self.replication.waits.iter().filter(is_over).map(|wait| wait.session).collect();
        for session in done {
            self.answer_wait(session);
        }
    }

    /// Ends the wait of `session` with its present result. Returns whether there was one.
    #[deprecated = "cluster: use crate::replication::answer_wait(core, session), from core/, exec/ or an up-call in your core/hosts file"]
    pub fn answer_wait(&mut self, session: SessionId) -> bool {
        let Some(wait) = self.replication.waits.remove(session) else { return false };
        let reached = self.reached(&wait);
        let answer = match &wait.kind {
            WaitKind::SetSlot(_) if reached.replicas < wait.replicas => Err(NO_REPLICAS),
            WaitKind::SetSlot(words) => self.set_slot(words, session),
            WaitKind::Acked | WaitKind::Synced { .. } => Ok(()),
        };
        self.end_replica_wait(&wait, answer.map(|()| reached));
        true
    }

    /// Ends the wait of `session` with an error. Returns whether there was one.
    #[deprecated = "cluster: use crate::replication::refuse_wait(core, session, error), from core/, exec/ or an up-call in your core/hosts file"]
    pub fn refuse_wait(&mut self, session: SessionId, error: Error) -> bool {
        let wait = self.replication.waits.remove(session);
        wait.map(|wait| self.end_replica_wait(&wait, Err(error))).is_some()
    }

    fn end_replica_wait(&mut self, wait: &Wait, answer: Result<WaitProgress, Error>) {
        let mut reply = Reply::default();
        match (answer, &wait.kind) {
            (Err(error), _) => {
                self.telemetry.stats.error(error.code());
                reply.error(error.as_str());
            }
            (Ok(_), WaitKind::SetSlot(_)) => reply.ok(),
            (Ok(reached), then) => reached.write(then, &mut reply),
        }
        match wait.reply_seq {
            Some(reply_seq) => self.answer(wait.session, reply_seq, &reply),
            None => self.resume_waiter(wait.session, |client| client.append(&reply)),
        }
    }

    /// How many nodes have the write that `wait` is about.
    pub fn reached(&self, wait: &Wait) -> WaitProgress {
        let replicas = &self.replication.replicas;
        match wait.kind {
            WaitKind::Acked | WaitKind::SetSlot(_) => {
                WaitProgress { local: false, replicas: replicas.acked(wait.offset) }
            }
            WaitKind::Synced { .. } => WaitProgress {
                local: self.aof_synced_offset().is_some_and(|offset| offset >= wait.offset),
                replicas: replicas.count_synced(wait.offset),
            },
        }
    }

    /// Unblocks a waiting client of this core and writes its reply.
    #[deprecated = "cluster: moves to the subject client (ask `client` for Clients::resume_waiter)"]
    pub fn resume_waiter(&mut self, session: SessionId, write: impl FnOnce(&mut resp::Reply)) {
        let client = self.clients.table.get(session.index).filter(|c| c.generation == session.generation);
        if let Some(client) = client {
            if client.end_wait() {
                write(&mut client.reply);
            }
            self.queue_flush(session.index);
        }
    }
}
