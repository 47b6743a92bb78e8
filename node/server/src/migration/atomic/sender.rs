//! Sends the keys of an export and their changes to the target, in time slices.

use std::cell::RefCell;
use std::time::Instant;

use base::probe::{self, Mark};
use base::{NodeId, Slot, key_slot};
use bytes::Bytes;
use runtime::{clock, executor};
use store::{DbIndex, Type};

use crate::core::Core;
use crate::eviction;
use crate::migration::atomic::export::{await_scripts, with_export_outbox};
use crate::migration::atomic::exports::MigrationError;
use crate::migration::atomic::link::Link;
use crate::migration::atomic::outbox::{Encoded, Key, Outbox, Peer};
use crate::migration::atomic::to_redis::{MAY_LACK_JSON, ONLY_FIRST_DATABASE};
use crate::migration::wire::SEND;
use crate::scheduler::BACKGROUND_SLICE;

/// About what a key takes in the table of its slot.
const TABLE_BYTES_PER_KEY: usize = 16;

/// Maximum number of times that the changes are sent before writes are paused anyway.
const ROUNDS_MAX: usize = 20;

/// The connection of an export, and what it takes to feed it.
pub struct Sender<'a> {
    pub link: Link,
    core: &'a RefCell<Core>,
    name: NodeId,
    to_sibling: bool,
    /// When the present time slice began.
    slice: Instant,
}

impl<'a> Sender<'a> {
    pub fn new(core: &'a RefCell<Core>, name: NodeId, target: NodeId, link: Link) -> Sender<'a> {
        let to_sibling = core.borrow().mesh.core_of(target).is_some();
        Sender { link, core, name, to_sibling, slice: Instant::now() }
    }

    /// Sends every key of `slots` at least once. For a sibling, it adds their memory to `duplicated_bytes`.
    pub async fn send_all(
        &mut self,
        slots: &[Slot],
        duplicated_bytes: &mut u64,
    ) -> Result<(), MigrationError> {
        let databases = self.core.borrow().data.keys().in_use();
        for (db, slot) in databases.into_iter().flat_map(|db| slots.iter().map(move |slot| (db, *slot))) {
            let has_keys = self.core.borrow().data.keys().of(db).is_some_and(|keys| keys.slot_len(slot) > 0);
            let mut next = has_keys.then_some(0);
            while let Some(from) = next {
                let mut keys = Vec::new();
                next = self.walk(db, slot, from, &mut keys, duplicated_bytes);
                for key in keys {
                    self.send_key((db, key), false).await?;
                }
            }
        }
        self.send_changes().await?;
        // Such a target may save what it has now, and start from that (`import_file`).
        let may_be_torn =
            self.with_outbox(|outbox, _| outbox.peer() == Peer::Ringmaster && !outbox.is_empty())?;
        if may_be_torn && !self.to_sibling {
            probe::mark(Mark::ExportCatchesUpEarly);
            self.catch_up().await?;
            self.complete_copy(slots).await?;
        }
        Ok(())
    }

    /// Makes the target's copy that of one moment. Its keys were sent one by one, so it may have half of a transaction.
    /// Writes are held while the changed keys are encoded, but they do not wait for the network or the target.
    async fn complete_copy(&mut self, slots: &[Slot]) -> Result<(), MigrationError> {
        await_scripts(self.core).await;
        let (core, dirty) = (self.core, self.with_outbox(|outbox, _| outbox.take_dirty())?);
        if !dirty.is_empty() {
            probe::mark(Mark::ExportCompletesCopy);
            slots
                .iter()
                .for_each(|slot| core.borrow_mut().migration.migrate.migrating_keys.block_writes(*slot));
            let encoded = self.encode_again(dirty).await;
            let core = &mut *core.borrow_mut();
            slots.iter().for_each(|slot| core.migration.migrate.migrating_keys.allow_writes(*slot));
            core.resume_paused();
            core.serve_blocked();
            encoded?;
        }
        self.send_ready().await
    }

    async fn encode_again(&mut self, keys: impl IntoIterator<Item = Key>) -> Result<(), MigrationError> {
        for key in keys {
            self.encode_key(key, true, false).await?;
            if self.slice.elapsed() >= BACKGROUND_SLICE {
                self.end_slice().await;
            }
        }
        Ok(())
    }

    /// Sends changes until few are left, or until that has failed too often.
    pub async fn catch_up(&mut self) -> Result<(), MigrationError> {
        for _ in 0..probe::limit(ROUNDS_MAX, 3) {
            if self.with_outbox(|outbox, keys| outbox.is_nearly_empty(keys))? {
                break;
            }
            self.send_changes().await?;
            // Otherwise the target would work off the socket buffers during the pause. Valkey cannot be asked.
            if self.with_outbox(|outbox, _| outbox.peer())? != Peer::Valkey {
                self.link.await_target().await?;
            }
        }
        Ok(())
    }

    /// Sends the last changes, while writes are paused.
    pub async fn send_rest(&mut self) -> Result<(), MigrationError> {
        for (db, key) in self.send_changes().await?.into_iter().filter(|_| self.to_sibling) {
            // It may have been evicted during the pause, which the replicas of the process were not told.
            self.core.borrow_mut().propagate_to_process(Some(db), &[b"DEL", &key]);
        }
        Ok(())
    }

    /// Sends what has changed so far. Returns the keys that were gone.
    async fn send_changes(&mut self) -> Result<Vec<Key>, MigrationError> {
        let mut gone = Vec::new();
        for key in self.with_outbox(|outbox, _| outbox.take_dirty())? {
            if !self.send_key(key.clone(), true).await? {
                probe::mark(Mark::ExportSendsDeletion);
                gone.push(key);
            }
        }
        self.send_ready().await?;
        Ok(gone)
    }

    /// Collects the next keys of a slot, each exactly once. Returns where to continue.
    fn walk(
        &self,
        db: DbIndex,
        slot: Slot,
        from: u64,
        keys: &mut Vec<Bytes>,
        duplicated: &mut u64,
    ) -> Option<u64> {
        let (core, mut bytes) = (&mut *self.core.borrow_mut(), 0);
        let next = core.data.keys().of(db)?.walk_slot(slot, from, &mut |entry| {
            keys.push(Bytes::copy_from_slice(entry.key()));
            if self.to_sibling {
                bytes += (entry.memory_usage() + TABLE_BYTES_PER_KEY) as u64;
            }
        });
        *duplicated += bytes;
        core.migration.exports.duplicated_bytes += bytes;
        eviction::publish_memory(core);
        next
    }

    /// Sends the present value of a key, for the first time or `again`. Returns false if it is gone.
    async fn send_key(&mut self, key: Key, again: bool) -> Result<bool, MigrationError> {
        let exists = self.encode_key(key, again, true).await?;
        self.send_ready().await?;
        Ok(exists)
    }

    /// Returns false if the key is gone. If this `may_send`, the slices of a large key do not pile up in memory.
    async fn encode_key(&mut self, key: Key, again: bool, may_send: bool) -> Result<bool, MigrationError> {
        let mut encoding = match self.begin_key(key, again)? {
            Encoded::Whole => return Ok(true),
            Encoded::Gone => return Ok(false),
            Encoded::Part(encoding) => encoding,
        };
        let rest = async {
            while !self.with_outbox(|outbox, _| outbox.encode_more(&mut encoding))? {
                if may_send {
                    self.queue_ready().await?;
                    self.link.flush().await?;
                }
                self.end_slice().await;
            }
            Ok(true)
        };
        let outcome = rest.await;
        encoding.release(self.core.borrow_mut().data.garbage_mut());
        outcome
    }

    fn begin_key(&self, key: Key, again: bool) -> Result<Encoded, MigrationError> {
        if key.0 != 0 && self.with_outbox(|outbox, _| outbox.peer())? == Peer::Redis {
            return Err(MigrationError::Failed(ONLY_FIRST_DATABASE.into()));
        }
        // A sibling gets expired keys too, because the replicas of the process wait for their deletion.
        let now_ms = if self.to_sibling { 0 } else { clock::unix_ms() };
        self.with_outbox(|outbox, keys| {
            let entry = keys.get_in(key.0, key_slot(&key.1), &key.1);
            if outbox.peer() == Peer::Redis && entry.is_some_and(|entry| entry.value_type() == Type::Json) {
                return Err(MigrationError::Failed(MAY_LACK_JSON.into()));
            }
            let entry = entry.filter(|entry| entry.expire_at().is_none_or(|at_ms| at_ms >= now_ms));
            Ok(outbox.encode(key, entry, again))
        })?
    }

    /// Hands the encoded commands to the link. The last one must be complete, because a keepalive may follow.
    async fn send_ready(&mut self) -> Result<(), MigrationError> {
        self.queue_ready().await?;
        Ok(self.link.end_commands().await?)
    }

    /// Hands the encoded bytes to the link. At the end of a time slice, it flushes the link and lets clients run.
    /// Flushing also limits how much the target receives at once, so that its clients are served, too.
    async fn queue_ready(&mut self) -> Result<(), MigrationError> {
        let mut has_more = true;
        while has_more {
            let (core, name, queue) = (self.core, self.name, self.link.queue());
            has_more =
                core.borrow_mut().migration.exports.outbox(name)?.take_ready(probe::limit(SEND, 256), queue);
            if has_more {
                self.link.flush().await?;
            }
            if self.slice.elapsed() >= BACKGROUND_SLICE {
                self.link.flush().await?;
                self.end_slice().await;
            }
        }
        Ok(())
    }

    async fn end_slice(&mut self) {
        self.core.borrow_mut().scheduler.serve_clients_first();
        executor::yield_now().await;
        self.slice = Instant::now();
    }

    /// Fails if the export must stop.
    fn with_outbox<T>(
        &self,
        work: impl FnOnce(&mut Outbox, &store::Databases) -> T,
    ) -> Result<T, MigrationError> {
        with_export_outbox(&mut self.core.borrow_mut(), self.name, work)
    }
}
