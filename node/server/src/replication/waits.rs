//! Clients that wait for replicas: by WAIT, WAITAOF, or a SETSLOT that replicas must apply first.

use resp::Reply;

use crate::process::session::SessionId;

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
