//! WAIT and WAITAOF: a client blocks until enough replicas have applied its writes, or enough nodes have fsynced them.
//! CLUSTER SETSLOT waits in the same way: replicas apply it first, then this node does.

use commands::Error;
use resp::Reply;

use crate::core::Core;
use crate::process::session::SessionId;
use crate::replication::role::NO_REPLICAS;
use crate::replication::waits::{Wait, WaitKind, WaitProgress};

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
