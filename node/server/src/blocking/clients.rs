//! The blocked commands of a core, and the order in which they run again.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use base::{Slot, key_slot};
use bytes::Bytes;
use cluster::Cluster;
use commands::Args;
use commands::Block;
use commands::table::{CommandRef, CrossCore, Group, Lend};
use resp::Proto;
use store::hash::Seeded;
use store::types::Stream;
use store::{EntryRef, Type};

use crate::blocking::WaitClaim;
use crate::blocking::queues::{Queues, Want};
use crate::client::exec_context::ExecContext;
use crate::coordinator::{CoreSet, Cores, distinct};
use crate::mesh::awaited::{self, AwaitedChanges, Reason};
use crate::mesh::frame::Words;
use crate::process::session::SessionId;
use crate::route::serving_core;

/// Where the keys of a wait are.
#[derive(Clone, PartialEq, Eq)]
pub enum Scope {
    /// Its keys are in one slot.
    OneSlot,
    /// The wait on the core of its client, with the cores that have copies.
    Home(Cores),
    /// A copy, which only keeps the client's place at the keys.
    Copy,
}

/// The low bits of a serial number, which name a core. The others last for 140 years.
const CORE_BITS: u32 = 12;

/// A blocked command.
pub struct Blocked {
    /// Its row in the command table.
    pub(super) command: CommandRef,
    /// Its arguments.
    pub(super) args: Vec<Bytes>,
    pub(super) scope: Scope,
    /// Set if any of the cores of a cross-core wait may end it.
    pub(super) claim: Option<WaitClaim>,
    /// The slot of its keys, unless it is a cross-core wait.
    pub(super) slot: Slot,
    /// The keys it waits for; none if it is a RESTORE whose payload is being decoded.
    keys: Vec<Bytes>,
    /// When it times out, unix ms.
    deadline_ms: Option<u64>,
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
    /// Its place among the waits of the process, which it keeps on any core; 0 until it has one. It also tells the
    /// copies of a wait from those of earlier waits of its client.
    pub(super) serial: u64,
}

/// All blocked commands of a core.
#[derive(Default)]
pub struct BlockedClients {
    sessions: HashMap<SessionId, Blocked, Seeded>,
    queues: Queues,
    /// Clients to run again before those of the `queues`, if their key has what they wait for. Those without a key run
    /// in any case.
    due: VecDeque<(SessionId, Option<Bytes>)>,
    /// The timeouts, unix ms. This and the next two keep idle clients from costing time in each run of the background task.
    deadlines: BTreeSet<(u64, SessionId)>,
    /// See [`BlockedClients::claimers`].
    claimers: BTreeSet<SessionId>,
    /// The number of waits that have keys in each slot.
    slots: BTreeMap<Slot, usize>,
    awaited: AwaitedChanges,
    /// Cross-core waits that a pause, a migration or a script kept from running again, with their order.
    postponed: BTreeMap<SessionId, usize>,
    /// The time of the last serial number.
    last_us: u64,
    core: u16,
}

/// Copies that share no memory with `words`.
pub fn copies(words: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Vec<Bytes> {
    words.into_iter().map(|word| Bytes::copy_from_slice(word.as_ref())).collect()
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
        let Block { keys, deadline_ms, resume } = block;
        let args = resume.unwrap_or(args);
        let (spent_ns, bytes) = (0, 0);
        Blocked {
            command,
            args,
            scope: Scope::OneSlot,
            claim: None,
            slot,
            keys,
            deadline_ms,
            proto,
            context,
            spent_ns,
            bytes,
            hops: 0,
            serial: 0,
        }
    }

    /// The cores that have a cross-core wait or a copy of it. A copy does not know them.
    pub fn cores(&self) -> &[u16] {
        if let Scope::Home(cores) = &self.scope { cores } else { &[] }
    }

    pub fn claim(&self) -> Option<&WaitClaim> {
        self.claim.as_ref()
    }

    /// Whether some core has ended it, although this one has not been told.
    pub fn has_ended(&self) -> bool {
        self.claim().is_some_and(WaitClaim::is_taken)
    }

    fn is_searching(&self) -> bool {
        self.claim().is_some_and(WaitClaim::is_searching)
    }

    /// The keys that it waits for on this core.
    pub(super) fn keys(&self) -> &[Bytes] {
        &self.keys
    }

    /// All keys that its command names.
    pub(super) fn all_keys(&self) -> Words<'_> {
        let (words, mut keys) = (self.words(), Words::new());
        let _ = self.command.each_key(&Args::new(&words), &mut |at| keys.push(words[at]));
        keys
    }

    pub fn command(&self) -> CommandRef {
        self.command
    }

    /// Its arguments, for [`Args::new`].
    pub fn words(&self) -> Words<'_> {
        self.args.iter().map(|arg| &arg[..]).collect()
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
        Blocked {
            args: copies(&self.args),
            keys: copies(&self.keys),
            scope: self.scope.clone(),
            claim: self.claim.clone(),
            ..*self
        }
    }

    /// Whether to run again if one of its keys now has this value, or none. Other types than the expected one leave the
    /// command blocked, and so does a missing key. Only XREADGROUP runs again then, to reply with an error. With a
    /// [shared group](Blocked::shared_group), it is sure to get a reply.
    pub fn accepts(&self, entry: Option<EntryRef<'_>>) -> bool {
        if let Some((stream, name)) = entry.and_then(|entry| entry.get::<Stream>()).zip(self.shared_group()) {
            return stream
                .groups
                .get(&name[..])
                .is_none_or(|group| Some(group.last_id) < stream.log.last_entry_id());
        }
        self.accepts_type(entry.map(|entry| entry.value_type()))
    }

    pub(super) fn accepts_type(&self, kind: Option<Type>) -> bool {
        self.is_xreadgroup() || kind.map(Type::name) == Some(self.wanted_type())
    }

    fn wanted_type(&self) -> &'static str {
        // A group of commands is named after its type, except that of sorted sets.
        match self.command.group {
            Group::SortedSet => Type::Zset.name(),
            group => group.name(),
        }
    }

    /// Whether it is XREADGROUP with CLAIM.
    fn claims(&self) -> bool {
        self.is_xreadgroup() && self.args.iter().any(|arg| arg.eq_ignore_ascii_case(b"claim"))
    }

    /// The consumer group of an XREADGROUP that gets something only if any other reader of that group would.
    pub(super) fn shared_group(&self) -> Option<&Bytes> {
        let is_group = |arg: &&Bytes| arg.eq_ignore_ascii_case(b"group");
        // The option may stand anywhere, and more than once.
        let is_plain = self.is_xreadgroup()
            && !self.claims()
            && self.args.get(1).is_some_and(|arg| is_group(&arg))
            && self.args.iter().filter(is_group).count() == 1;
        self.args.get(2).filter(|_| is_plain)
    }

    /// The arguments of such an XREADGROUP without the streams of other cores.
    pub(super) fn args_for_own_streams(&self) -> Option<Vec<Bytes>> {
        self.shared_group()?;
        let options = &self.args[..self.args.len() - 2 * self.all_keys().len()];
        Some([options, &self.keys, &vec![Bytes::from_static(b">"); self.keys.len()]].concat())
    }

    fn want(&self) -> Want {
        Want {
            db: self.context.db,
            kind: self.wanted_type(),
            group: self.shared_group().cloned(),
            needs_key: self.is_xreadgroup(),
        }
    }

    fn slots(&self) -> impl Iterator<Item = Slot> {
        let keys = self.keys.iter().filter(|_| self.is_cross_core());
        keys.map(|key| key_slot(key)).chain((!self.is_cross_core()).then_some(self.slot))
    }

    /// Whether it is the copy of a wait on another core.
    pub fn is_copy(&self) -> bool {
        self.scope == Scope::Copy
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
    /// No waits yet, on this `core`.
    pub fn new(core: u16) -> BlockedClients {
        BlockedClients { core, ..BlockedClients::default() }
    }

    /// The serial number for a wait that begins now: the time, so that those of all cores can be compared, and the core.
    fn new_serial(&mut self) -> u64 {
        static START: LazyLock<Instant> = LazyLock::new(Instant::now);
        self.last_us = (START.elapsed().as_micros() as u64).max(self.last_us + 1);
        self.last_us << CORE_BITS | u64::from(self.core)
    }

    /// Whether no client is blocked.
    pub fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }

    /// The number of blocked clients.
    pub fn len(&self) -> usize {
        self.sessions.values().filter(|blocked| !blocked.is_copy() && !blocked.is_searching()).count()
    }

    /// The number of keys with blocked clients.
    pub fn keys(&self) -> usize {
        self.queues.count_keys(|_| true)
    }

    /// The number of keys with clients that are also unblocked by a deletion; see [`Blocked::is_xreadgroup`].
    pub fn keys_unblocked_by_deletion(&self) -> usize {
        self.queues.count_keys(|want| want.needs_key)
    }

    /// Whether a client is blocked here on keys, which may never be written. A RESTORE is not: its wait ends by itself.
    pub fn can_unblock(&self, session: SessionId) -> bool {
        self.get(session)
            .is_some_and(|blocked| blocked.payload().is_none() && !blocked.is_copy() && !blocked.has_ended())
    }

    /// Whether a sibling has served the wait of this client, and the reply has not arrived yet.
    pub fn is_reply_due(&self, session: SessionId) -> bool {
        self.get(session).is_some_and(Blocked::has_ended)
    }

    /// The clients of which [`BlockedClients::can_unblock`] is true.
    pub fn waiting_for_keys(&self) -> Vec<SessionId> {
        self.sessions.keys().copied().filter(|session| self.can_unblock(*session)).collect()
    }

    /// Adds the cross-core wait of a client of this core, whose keys have these `owners`. If the client waits already, it
    /// keeps its place, its timeout and its claim.
    pub fn add_home(&mut self, mut wait: Blocked, owners: &[u16]) -> &Blocked {
        let (session, mut cores) = (wait.context.session, Cores::from(&[self.core]));
        if let Some(Blocked { scope: Scope::Home(earlier), serial, deadline_ms, claim, .. }) =
            self.remove(session)
        {
            (cores, wait.serial, wait.deadline_ms, wait.claim) = (earlier, serial, deadline_ms, claim);
        }
        wait.scope = Scope::Home(distinct(cores.iter().chain(owners).copied()));
        self.add(wait);
        &self.sessions[&session]
    }

    /// Those of `keys` for which `owners` names this core.
    pub fn own_keys(&self, keys: &[&[u8]], owners: &[u16]) -> Vec<Bytes> {
        copies(keys.iter().zip(owners).filter(|(_, owner)| **owner == self.core).map(|(key, _)| key))
    }

    /// Puts a cross-core wait into the queues of `keys` on this core, and of no others. If it is new here, `copy` stands for it.
    pub fn set_keys(&mut self, copy: Blocked, keys: Vec<Bytes>) {
        let own = self.remove(copy.context.session).filter(|own| own.serial == copy.serial);
        let own = own.unwrap_or(Blocked { scope: Scope::Copy, deadline_ms: None, ..copy });
        self.add(Blocked { keys, ..own });
    }

    /// Changes when a wait times out.
    pub(super) fn set_deadline(&mut self, session: SessionId, deadline_ms: Option<u64>) {
        if let Some(wait) = self.remove(session) {
            self.add(Blocked { deadline_ms, ..wait });
        }
    }

    /// See [`WaitClaim::leave_to_transactions`].
    pub fn leave_to_transactions(&self, session: SessionId) {
        self.get(session).and_then(Blocked::claim).into_iter().for_each(WaitClaim::leave_to_transactions);
    }

    /// Has a cross-core wait run again as a transaction.
    pub(super) fn make_due(&mut self, session: SessionId) {
        self.due.push_back((session, None));
    }

    /// Removes the copy of the wait with this serial number, if it is still here.
    pub fn remove_copy(&mut self, session: SessionId, serial: u64) {
        if self.get(session).is_some_and(|blocked| blocked.is_copy() && blocked.serial == serial) {
            self.remove(session);
        }
    }

    /// Offers `key` no more to a wait that another core has ended. Each push would pass over it until that news comes.
    pub(super) fn leave_queue(&mut self, session: SessionId, key: &Bytes) {
        if let Some(wait) = self.sessions.get(&session) {
            self.queues.remove(key, &wait.want(), wait.serial);
        }
    }

    /// Adds a blocked client, in place of the copy of an earlier wait.
    pub fn add(&mut self, mut blocked: Blocked) {
        let session = blocked.context.session;
        if blocked.serial == 0 {
            blocked.serial = self.new_serial();
        }
        self.remove(session);
        let want = blocked.want();
        blocked.keys.iter().for_each(|key| self.queues.add(key, &want, blocked.serial, session));
        self.deadlines.extend(blocked.deadline_ms.map(|deadline| (deadline, session)));
        self.claimers.extend(blocked.claims().then_some(session));
        self.count(&blocked, 1);
        self.sessions.insert(session, blocked);
    }

    /// Adds a blocked client whose keys may already have what it waits for.
    pub fn add_as_due(&mut self, blocked: Blocked) {
        self.due.extend(blocked.keys.iter().map(|key| (blocked.context.session, Some(key.clone()))));
        self.add(blocked);
    }

    /// Removes a blocked client.
    pub fn remove(&mut self, session: SessionId) -> Option<Blocked> {
        let blocked = self.sessions.remove(&session)?;
        let want = blocked.want();
        blocked.keys.iter().for_each(|key| self.queues.remove(key, &want, blocked.serial));
        if let Some(deadline) = blocked.deadline_ms {
            self.deadlines.remove(&(deadline, session));
        }
        self.claimers.remove(&session);
        self.count(&blocked, -1);
        Some(blocked)
    }

    fn count(&mut self, wait: &Blocked, change: isize) {
        wait.slots().for_each(|slot| awaited::count(&mut self.slots, slot, change));
        // A pop can need a coordinator too, but these are too common.
        let is_searched_pop = wait.claim.is_some() && !wait.is_xreadgroup();
        if wait.is_cross_core() && !is_searched_pop {
            self.awaited.note(Reason::CrossCore, &wait.keys, change);
        } else if wait.command.cross_core == CrossCore::Lend(Lend::Move) {
            self.awaited.note(Reason::Move, &wait.keys, change);
        }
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
        self.queues.written(key);
    }

    /// Notes that every key with blocked clients may have changed.
    pub fn all_written(&mut self) {
        self.queues.all_written();
    }

    /// Whether a key has yet to be offered to its clients.
    #[inline]
    pub fn has_written_keys(&self) -> bool {
        self.queues.has_ready()
    }

    /// Whether a client may have to run again.
    #[inline]
    pub fn has_due(&self) -> bool {
        self.queues.has_ready() || !self.due.is_empty()
    }

    /// The next client to run again, with the key that was written. It stays the next until [`BlockedClients::take_due`].
    pub fn next_due(&mut self) -> Option<(SessionId, Option<Bytes>)> {
        self.due.front().cloned().or_else(|| self.queues.peek().map(|(session, key)| (session, Some(key))))
    }

    /// Since when that client is due. `None` if it comes before the clients of all written keys.
    pub fn due_since(&self) -> Option<Instant> {
        self.queues.written_at().filter(|_| self.due.is_empty())
    }

    /// The cores of that client and of its keys, and this one; `None` if this core cannot tell.
    pub fn cores_of_next(&mut self, cluster: &Cluster) -> Option<CoreSet> {
        let (session, _) = self.next_due()?;
        let keys = self.get(session)?.all_keys();
        let owners = keys.iter().map(|key| serving_core(cluster, self.core, key_slot(key)));
        owners.chain([Some(session.core), Some(self.core)]).collect()
    }

    #[inline]
    pub fn awaited_changes(&mut self) -> &mut AwaitedChanges {
        &mut self.awaited
    }

    /// Takes the client of [`BlockedClients::next_due`].
    pub fn take_due(&mut self) -> Option<SessionId> {
        self.due.pop_front().map(|(session, _)| session).or_else(|| self.queues.take())
    }

    /// The same for a cross-core transaction, unless another has become the next meanwhile.
    pub fn take_due_of(&mut self, session: SessionId) {
        // If that is postponed, the key stays as it is, and the owners of the other keys must not take it for missing.
        self.leave_to_transactions(session);
        if self.next_due().is_some_and(|(next, _)| next == session) {
            self.take_due();
        }
    }

    /// The next client would get nothing from its key. Leaves it out, with those that want the same.
    pub fn skip_alike(&mut self) {
        if self.due.pop_front().is_none() {
            self.queues.skip_queue();
        }
    }

    /// Whether any client waits for a key of a slot that `is_so`.
    pub fn waits_in_any(&self, is_so: impl Fn(Slot) -> bool) -> bool {
        self.slots.keys().copied().any(is_so)
    }

    /// Keeps a cross-core wait until [`BlockedClients::retry_postponed`].
    pub fn postpone(&mut self, session: SessionId) {
        let place = self.postponed.len();
        self.postponed.entry(session).or_insert(place);
    }

    /// Has the postponed waits run again, in the order in which they were first postponed.
    pub fn retry_postponed(&mut self) {
        let mut postponed = Vec::from_iter(std::mem::take(&mut self.postponed));
        postponed.sort_by_key(|(_, place)| *place);
        self.due.extend(postponed.into_iter().map(|(session, _)| (session, None)));
    }

    /// Clients whose timeout has passed at `now_ms`.
    pub fn timed_out(&self, now_ms: u64) -> Vec<SessionId> {
        let over = self.deadlines.iter().take_while(|(deadline, _)| *deadline <= now_ms);
        over.map(|(_, session)| *session).collect()
    }

    /// The clients in XREADGROUP with CLAIM, for which entries become due without any write.
    pub fn claimers(&self) -> impl Iterator<Item = SessionId> {
        self.claimers.iter().copied()
    }

    /// The time from `now_ms` to the earliest timeout.
    pub fn time_to_timeout(&self, now_ms: u64) -> Duration {
        let first = self.deadlines.first();
        first.map_or(Duration::MAX, |(deadline, _)| Duration::from_millis(deadline.saturating_sub(now_ms)))
    }

    /// The clients that wait for a key of a slot that `is_so`, oldest first. Each has its slot, unless its wait is a cross-core one.
    pub fn in_slots(&self, is_so: impl Fn(Slot) -> bool) -> Vec<(SessionId, Option<Slot>)> {
        let mut found = Vec::from_iter(self.sessions.values().filter(|wait| wait.slots().any(&is_so)));
        found.sort_by_key(|wait| wait.serial);
        found
            .iter()
            .map(|wait| (wait.context.session, (!wait.is_cross_core()).then_some(wait.slot)))
            .collect()
    }
}
