//! The state of a transaction: what a client has sent between WATCH or MULTI and EXEC.
//!
//! A core runs one command at a time, so a transaction needs no lock: EXEC runs the queued commands without a break.

use std::collections::HashSet;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use base::Slot;
use bytes::Bytes;
use commands::table::{CommandRef, Flags};
use commands::{Args, Error};
use smallvec::SmallVec;
use store::DbIndex;

use crate::client::connection::Client;
use crate::client::pause::MAY_WRITE;

/// A queued command.
pub struct Queued {
    /// Its row in the command table.
    pub command: CommandRef,
    /// Its flags when it was queued.
    pub flags: Flags,
    /// Its arguments.
    pub args: Vec<Bytes>,
    /// The database that it will run in, if it is in the transaction of a client.
    pub db: DbIndex,
}

/// The WATCH and MULTI state of a client.
#[derive(Default)]
pub struct Transaction {
    /// MULTI was sent: commands are queued.
    queueing: bool,
    /// The queued commands.
    queue: Vec<Queued>,
    /// Their memory, in bytes.
    queue_bytes: usize,
    argument_bytes: usize,
    /// The database that the last SELECT among them names.
    selected: Option<DbIndex>,
    /// A command could not be queued: EXEC will fail.
    has_errors: bool,
    /// The slot of its keys; `None` until a command names a key.
    slot: Option<Slot>,
    /// A later key is in another slot: EXEC will fail, except on the ingress.
    cross_slot: bool,
    /// The client watches keys of this core.
    watches: bool,
    /// For ingress clients: the other cores whose keys it watches.
    watched_siblings: Vec<u16>,
    /// Hashes of those keys, to count them. A key that was named twice may be there twice.
    keys_at_siblings: SmallVec<u64, 2>,
    /// One of these keys has changed.
    changed_at_sibling: bool,
}

/// The reply to EXEC if the transaction must not run, because of `reason`.
pub fn exec_abort_for(reason: &Error) -> Error {
    Error::text(format!("EXECABORT Transaction discarded because of: {reason}"))
}

/// The reply to EXEC if a command could not be queued.
pub const EXEC_ABORT: Error = Error::new("EXECABORT Transaction discarded because of previous errors.");

impl Queued {
    /// Copies the arguments, to run the command later.
    pub fn new(command: CommandRef, flags: Flags, args: &Args<'_>) -> Queued {
        Queued { command, flags, args: (0..args.len()).map(|i| args.to_bytes(i)).collect(), db: 0 }
    }

    /// Its arguments, for [`Args::new`].
    pub fn words(&self) -> SmallVec<&[u8], 12> {
        self.args.iter().map(|arg| &arg[..]).collect()
    }

    /// Its memory, in bytes.
    pub fn memory(&self) -> usize {
        size_of::<Queued>() + self.args.iter().map(|arg| size_of::<Bytes>() + arg.len()).sum::<usize>()
    }
}

impl Transaction {
    /// Whether it is admitted as a write, unlike one whose scripts only may write.
    pub fn has_write_command(&self) -> bool {
        self.queue.iter().any(|queued| queued.flags & commands::table::WRITE != 0)
    }

    /// Whether MULTI was sent, so that commands are queued.
    pub fn is_queueing(&self) -> bool {
        self.queueing
    }

    /// Queues a command. `slot` is that of its keys, if it has any.
    pub fn push(&mut self, queued: Queued, slot: Option<Slot>) {
        self.cross_slot |= slot.is_some_and(|slot| *self.slot.get_or_insert(slot) != slot);
        self.queue_bytes += queued.memory();
        self.argument_bytes += queued.args.iter().map(Bytes::len).sum::<usize>();
        self.queue.push(queued);
    }

    /// Notes that the last queued command selects `db`.
    pub fn select(&mut self, db: DbIndex) {
        self.selected = Some(db);
    }

    /// The queued commands.
    pub fn queue(&self) -> &[Queued] {
        &self.queue
    }

    /// The length of all their arguments.
    pub fn argument_bytes(&self) -> usize {
        self.argument_bytes
    }

    /// The queued commands, to run them.
    pub fn into_queue(self) -> Vec<Queued> {
        self.queue
    }

    /// Whether a queued command may write.
    pub fn has_writes(&self) -> bool {
        self.queue.iter().any(|queued| queued.flags & MAY_WRITE != 0)
    }

    /// Whether a command could not be queued, so that EXEC fails.
    pub fn has_errors(&self) -> bool {
        self.has_errors
    }

    /// The slot of its first key; `None` until a command names a key.
    pub fn slot(&self) -> Option<Slot> {
        self.slot
    }

    /// Whether a later key is in another slot.
    pub fn is_cross_slot(&self) -> bool {
        self.cross_slot
    }

    /// Whether the client watches keys of this core.
    pub fn watches_here(&self) -> bool {
        self.watches
    }

    /// The client watches a key of this core.
    pub fn watch_here(&mut self) {
        self.watches = true;
    }

    /// Returns whether the client has watched keys of this core, which the caller must now forget.
    pub fn unwatch_here(&mut self) -> bool {
        std::mem::take(&mut self.watches)
    }

    /// The other cores whose keys the client watches.
    pub fn watched_siblings(&self) -> &[u16] {
        &self.watched_siblings
    }

    /// The client watches a key of another core.
    pub fn watch_at(&mut self, core: u16, db: DbIndex, key: &[u8]) {
        let keys = &mut self.keys_at_siblings;
        if keys.len() == keys.capacity() {
            keys.sort_unstable();
            keys.dedup();
            keys.reserve(keys.len());
        }
        keys.push(BuildHasherDefault::<DefaultHasher>::default().hash_one((db, key)));
        if !self.watched_siblings.contains(&core) {
            self.watched_siblings.push(core);
        }
    }

    /// The number of keys of other cores that the client watches.
    pub fn count_keys_at_siblings(&self) -> usize {
        self.keys_at_siblings.iter().collect::<HashSet<_>>().len()
    }

    /// Returns the other cores on which the caller must now end the watches.
    pub fn unwatch_siblings(&mut self) -> Vec<u16> {
        self.keys_at_siblings = SmallVec::new();
        std::mem::take(&mut self.watched_siblings)
    }

    /// Whether a watched key of another core has changed.
    pub fn has_changed_at_sibling(&self) -> bool {
        self.changed_at_sibling
    }

    /// Records what the other cores have said about the watched keys.
    pub fn set_changed_at_sibling(&mut self, has_changed: bool) {
        self.changed_at_sibling = has_changed;
    }

    /// Its memory, in bytes.
    pub fn memory(&self) -> usize {
        size_of::<Transaction>() + self.queue_bytes
    }
}

impl Client {
    /// Its state of WATCH and MULTI, if it has sent either.
    #[inline]
    pub fn transaction(&self) -> Option<&Transaction> {
        self.transaction.as_deref()
    }

    /// See [`Client::transaction`].
    #[inline]
    pub fn transaction_mut(&mut self) -> Option<&mut Transaction> {
        self.transaction.as_deref_mut()
    }

    /// Like [`Client::transaction_mut`], but creates that state if there is none.
    pub fn open_transaction(&mut self) -> &mut Transaction {
        self.transaction.get_or_insert_default()
    }

    /// The database in which its next command will run. Between MULTI and EXEC, a queued SELECT counts.
    #[inline]
    pub fn next_db(&self) -> DbIndex {
        self.transaction.as_ref().and_then(|transaction| transaction.selected).unwrap_or(self.db())
    }

    /// Its further commands are queued.
    pub fn begin_multi(&mut self) {
        self.open_transaction().queueing = true;
    }

    /// Makes the next EXEC fail, if it is between MULTI and EXEC.
    pub fn break_transaction(&mut self) {
        if let Some(transaction) = &mut self.transaction {
            transaction.has_errors |= transaction.queueing;
        }
    }

    /// Removes its transaction, to run or to discard it.
    pub fn take_transaction(&mut self) -> Option<Box<Transaction>> {
        self.transaction.take()
    }

    /// Whether it is between MULTI and EXEC.
    pub fn in_multi(&self) -> bool {
        self.transaction.as_ref().is_some_and(|t| t.queueing)
    }
}
