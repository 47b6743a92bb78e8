//! The blocked commands of a core, and the order in which they run again.

use std::collections::{HashMap, VecDeque};

use base::{Slot, key_slot};
use bytes::Bytes;
use commands::table::{CommandRef, Group};
use commands::{Block, TimeoutReply};
use resp::Proto;
use store::Type;

use crate::client::exec_context::ExecContext;
use crate::process::session::SessionId;

/// Where the keys of a wait are. The number tells a cross-core wait from earlier waits of the same client.
#[derive(Clone, PartialEq, Eq)]
pub enum Scope {
    /// Its keys are in one slot.
    OneSlot,
    /// The wait on the core of its client, with the cores that have copies.
    Home(u64, Vec<u16>),
    /// A copy, which only keeps the client's place at the keys.
    Copy(u64),
}

/// A blocked command.
pub struct Blocked {
    /// Its row in the command table.
    pub(super) command: CommandRef,
    /// Its arguments.
    pub(super) args: Vec<Bytes>,
    pub(super) scope: Scope,
    /// The slot of its keys, unless it is a cross-core wait.
    pub(super) slot: Slot,
    /// The keys it waits for; none if it is a RESTORE whose payload is being decoded.
    keys: Vec<Bytes>,
    /// When it times out, unix ms.
    deadline_ms: Option<u64>,
    /// Its reply on timeout.
    pub(super) on_timeout: TimeoutReply,
    /// The protocol version of the reply.
    pub(super) proto: Proto,
    /// On whose behalf it runs, and where its reply goes.
    pub(super) context: ExecContext,
    /// The time its runs without a result have taken so far, in nanoseconds.
    pub(super) spent_ns: u64,
    /// Length of the request, in bytes.
    pub(super) bytes: usize,
    /// How often in a row it has come to a core that could not keep it.
    pub(super) hops: u8,
    /// Its place among the waits that this core has had.
    serial: u64,
}

/// All blocked commands of a core.
#[derive(Default)]
pub struct BlockedClients {
    sessions: HashMap<SessionId, Blocked>,
    /// The clients of each key, in the order in which they blocked.
    by_key: HashMap<Bytes, VecDeque<SessionId>>,
    /// Keys that were written and have blocked clients, oldest first.
    ready: VecDeque<Bytes>,
    /// Clients to run again, in order, if their key has what they wait for. Those without a key run in any case.
    due: VecDeque<(SessionId, Option<Bytes>)>,
    /// Cross-core waits that a pause or a migration kept from running again.
    postponed: Vec<SessionId>,
    /// The number of the last cross-core wait of a client of this core.
    last_cross_core: u64,
    last_serial: u64,
}

impl Blocked {
    /// Blocks the command `command` with `args`, as `block` asks.
    pub fn new(
        command: CommandRef,
        args: Vec<Bytes>,
        slot: Slot,
        block: Block,
        proto: Proto,
        context: ExecContext,
    ) -> Blocked {
        let Block { keys, deadline_ms, on_timeout, resume } = block;
        let args = resume.unwrap_or(args);
        let (spent_ns, bytes) = (0, 0);
        Blocked {
            command,
            args,
            scope: Scope::OneSlot,
            slot,
            keys,
            deadline_ms,
            on_timeout,
            proto,
            context,
            spent_ns,
            bytes,
            hops: 0,
            serial: 0,
        }
    }

    /// Makes this the cross-core wait with this `number` on the core of its client. `cores` have it or a copy.
    pub fn at_home(self, number: u64, cores: Vec<u16>) -> Blocked {
        Blocked { scope: Scope::Home(number, cores), ..self }
    }

    /// Makes this a copy of the cross-core wait with this `number`.
    pub fn into_copy(self, number: u64) -> Blocked {
        Blocked { scope: Scope::Copy(number), ..self }
    }

    pub fn command(&self) -> CommandRef {
        self.command
    }

    pub fn args(&self) -> &[Bytes] {
        &self.args
    }

    /// The protocol version of the reply.
    pub fn proto(&self) -> Proto {
        self.proto
    }

    /// On whose behalf it runs, and where its reply goes.
    pub fn context(&self) -> ExecContext {
        self.context
    }

    /// Whether it has keys in several slots.
    pub fn is_cross_core(&self) -> bool {
        self.scope != Scope::OneSlot
    }

    /// A copy for another core, which shares no memory with this one.
    pub fn copied(&self) -> Blocked {
        let copy = |words: &[Bytes]| words.iter().map(|word| Bytes::copy_from_slice(word)).collect();
        Blocked { args: copy(&self.args), keys: copy(&self.keys), scope: self.scope.clone(), ..*self }
    }

    /// Whether to run again if one of its keys now has a value of type `kind`, or none. Other types than the expected
    /// one leave the command blocked, and so does a missing key. Only XREADGROUP runs again then, to reply with an
    /// error.
    pub fn accepts_type(&self, kind: Option<Type>) -> bool {
        // A group of commands is named after its type, except that of sorted sets.
        let wanted = match self.command.group {
            Group::SortedSet => Type::Zset.name(),
            group => group.name(),
        };
        self.is_xreadgroup() || kind.map(Type::name) == Some(wanted)
    }

    /// Whether it is the copy of a wait on another core.
    pub fn is_copy(&self) -> bool {
        matches!(self.scope, Scope::Copy(_))
    }

    /// The payload of a RESTORE that waits until it is decoded (`blocking::restore_offload`).
    pub fn payload(&self) -> Option<&Bytes> {
        (self.keys.is_empty() && self.scope == Scope::OneSlot).then(|| self.args.get(3)).flatten()
    }

    /// Whether it is XREADGROUP, which is also unblocked if the stream is deleted or replaced by another type.
    pub fn is_xreadgroup(&self) -> bool {
        self.command.name == "xreadgroup"
    }
}

impl BlockedClients {
    /// Whether no client is blocked.
    pub fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }

    /// The number of blocked clients.
    pub fn len(&self) -> usize {
        self.sessions.values().filter(|blocked| !blocked.is_copy()).count()
    }

    /// The number of keys with blocked clients.
    pub fn keys(&self) -> usize {
        self.by_key.len()
    }

    /// The number of keys with clients that are also unblocked by a deletion; see [`Blocked::is_xreadgroup`].
    pub fn keys_unblocked_by_deletion(&self) -> usize {
        let is_reader = |session: &SessionId| self.sessions.get(session).is_some_and(Blocked::is_xreadgroup);
        self.by_key.values().filter(|queue| queue.iter().any(is_reader)).count()
    }

    /// The number of the cross-core wait of a client of this core, and the cores that have it or a copy. If the client
    /// has none, this is a new number without cores.
    pub fn cross_core_wait(&mut self, session: SessionId) -> (u64, &[u16]) {
        if let Some(Blocked { scope: Scope::Home(number, cores), .. }) = self.sessions.get(&session) {
            return (*number, cores);
        }
        self.last_cross_core += 1;
        (self.last_cross_core, &[])
    }

    /// Whether a client is blocked here on keys, which may never be written. A RESTORE is not: its wait ends by itself.
    pub fn can_unblock(&self, session: SessionId) -> bool {
        self.get(session).is_some_and(|blocked| blocked.payload().is_none() && !blocked.is_copy())
    }

    /// The clients of which [`BlockedClients::can_unblock`] is true.
    pub fn waiting_for_keys(&self) -> Vec<SessionId> {
        self.sessions.keys().copied().filter(|session| self.can_unblock(*session)).collect()
    }

    /// Adds a cross-core wait or its copy. If it was here already, it keeps its timeout, and at the same keys its place.
    pub fn add_cross_core(&mut self, session: SessionId, mut blocked: Blocked) {
        let is_same = |old: &&mut Blocked| !blocked.is_copy() || old.scope == blocked.scope;
        if let Some(old) = self.sessions.get_mut(&session).filter(is_same) {
            blocked.deadline_ms = old.deadline_ms;
            if old.keys == blocked.keys {
                return *old = blocked;
            }
        }
        self.add(session, blocked);
    }

    /// Removes the copy of the wait with this number, if it is still here.
    pub fn remove_copy(&mut self, session: SessionId, number: u64) {
        if self.get(session).is_some_and(|blocked| blocked.scope == Scope::Copy(number)) {
            self.remove(session);
        }
    }

    /// Adds a blocked client, in place of the copy of an earlier wait.
    pub fn add(&mut self, session: SessionId, blocked: Blocked) {
        self.remove(session);
        for key in &blocked.keys {
            let queue = self.by_key.entry(key.clone()).or_default();
            // The command may name a key twice.
            if queue.back() != Some(&session) {
                queue.push_back(session);
            }
        }
        self.last_serial += 1;
        self.sessions.insert(session, Blocked { serial: self.last_serial, ..blocked });
    }

    /// Adds a blocked client whose keys may already have what it waits for.
    pub fn add_as_due(&mut self, session: SessionId, blocked: Blocked) {
        self.due.extend(blocked.keys.iter().map(|key| (session, Some(key.clone()))));
        self.add(session, blocked);
    }

    /// Removes a blocked client.
    pub fn remove(&mut self, session: SessionId) -> Option<Blocked> {
        let blocked = self.sessions.remove(&session)?;
        for key in &blocked.keys {
            if let Some(queue) = self.by_key.get_mut(key) {
                queue.retain(|waiting| *waiting != session);
                if queue.is_empty() {
                    self.by_key.remove(key);
                }
            }
        }
        Some(blocked)
    }

    /// The blocked command of a client.
    pub fn get(&self, session: SessionId) -> Option<&Blocked> {
        self.sessions.get(&session)
    }

    /// The blocked command of a client, to change it.
    pub fn get_mut(&mut self, session: SessionId) -> Option<&mut Blocked> {
        self.sessions.get_mut(&session)
    }

    /// Notes that `key` was written.
    pub fn written(&mut self, key: &Bytes) {
        if self.by_key.contains_key(key) && !self.ready.contains(key) {
            self.ready.push_back(key.clone());
        }
    }

    /// Notes that every key with blocked clients may have changed.
    pub fn all_written(&mut self) {
        self.ready = self.by_key.keys().cloned().collect();
    }

    /// Whether a client may have to run again.
    #[inline]
    pub fn has_due(&self) -> bool {
        !self.ready.is_empty() || !self.due.is_empty()
    }

    /// The next client to run again, with the key that was written. It stays the next until [`BlockedClients::take_due`].
    pub fn next_due(&mut self) -> Option<(SessionId, Option<Bytes>)> {
        while self.due.is_empty() {
            let key = self.ready.pop_front()?;
            self.due.extend(
                self.by_key.get(&key).into_iter().flatten().map(|session| (*session, Some(key.clone()))),
            );
        }
        self.due.front().cloned()
    }

    /// Takes the client of [`BlockedClients::next_due`].
    pub fn take_due(&mut self) -> Option<SessionId> {
        self.due.pop_front().map(|(session, _)| session)
    }

    /// Keeps a cross-core wait until [`BlockedClients::retry_postponed`].
    pub fn postpone(&mut self, session: SessionId) {
        self.postponed.push(session);
    }

    /// Has the postponed waits run again.
    pub fn retry_postponed(&mut self) {
        self.due.extend(self.postponed.drain(..).map(|session| (session, None)));
    }

    /// Has the cross-core waits run again that have a key in a slot that `is_gone`: they follow it, or fail.
    pub fn retry_cross_core(&mut self, is_gone: impl Fn(Slot) -> bool) {
        let is_hit = |blocked: &Blocked| {
            blocked.scope != Scope::OneSlot && blocked.keys.iter().any(|key| is_gone(key_slot(key)))
        };
        self.due.extend(
            self.sessions.iter().filter(|(_, blocked)| is_hit(blocked)).map(|(session, _)| (*session, None)),
        );
    }

    /// Clients whose timeout has passed at `now_ms`.
    pub fn timed_out(&self, now_ms: u64) -> Vec<SessionId> {
        let over = |blocked: &Blocked| blocked.deadline_ms.is_some_and(|deadline| deadline <= now_ms);
        self.sessions.iter().filter(|(_, blocked)| over(blocked)).map(|(session, _)| *session).collect()
    }

    /// The clients in XREADGROUP with CLAIM, for which entries become due without any write.
    pub fn claimers(&self) -> impl Iterator<Item = SessionId> {
        let claims = |blocked: &Blocked| {
            blocked.is_xreadgroup() && blocked.args.iter().any(|arg| arg.eq_ignore_ascii_case(b"claim"))
        };
        self.sessions.iter().filter(move |(_, blocked)| claims(blocked)).map(|(session, _)| *session)
    }

    /// The earliest timeout, unix ms.
    pub fn next_deadline_ms(&self) -> Option<u64> {
        self.sessions.values().filter_map(|blocked| blocked.deadline_ms).min()
    }

    /// Clients blocked on keys of the slots for which `wrong` returns true, oldest first, without cross-core waits.
    pub fn in_slots(&self, wrong: impl Fn(Slot) -> bool) -> Vec<(SessionId, Slot)> {
        let slots = self
            .sessions
            .iter()
            .filter(|(_, blocked)| blocked.scope == Scope::OneSlot)
            .map(|(session, blocked)| (*session, blocked.slot));
        let mut found: Vec<_> = slots.filter(|(_, slot)| wrong(*slot)).collect();
        found.sort_by_key(|(session, _)| self.sessions[session].serial);
        found
    }
}
