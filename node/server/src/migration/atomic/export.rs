//! The source's side of an atomic slot migration: a task that sends the keys, then their changes, then hands over the
//! slots.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::{Duration, Instant};

use base::probe::{self, Mark};
use base::{NodeId, Random, Slot, key_slot};
use bytes::Bytes;
use cluster::{Cluster, MoveNote, SlotSet};
use rdb::dump::Payload;
use rdb::format::Family;
use resp::IntegerText;
use runtime::executor;
use runtime::log::{notice, warning};
use store::DbIndex;

use crate::client::pause::Resume;
use crate::cluster_node::{ClusterEvents, HasCluster, HasClusterNode};
use crate::command::Execute;
use crate::eviction::{self, EvictionHost};
use crate::keyspace::{Data, HasData};
use crate::mesh::{HasMesh, Mesh};
use crate::migration::atomic::exports::{MigrationError, final_state};
use crate::migration::atomic::grant::Grant;
use crate::migration::atomic::link::{Link, connect_to};
use crate::migration::atomic::role_forbids_migration;
use crate::migration::log::{Direction, MigrationJob, random_name};
use crate::migration::wire::{Dumped, command_buffers, dump_slice};
use crate::migration::{HasMigration, Migration};
use crate::process::env::Env;
use crate::propagation::Propagate;
use crate::propagation::journal::Kind;
use crate::replication::{HasReplication, Replication};
use crate::scheduler::tasks::Spawn;
use crate::scheduler::{BACKGROUND_SLICE, HasScheduler};
use crate::scripts::spawn_between_scripts;
use crate::tls::HasTls;

/// Minimum number of keys to collect from a slot before they are sent.
const BATCH_KEYS: usize = 256;

/// About what a key takes in the table of its slot.
const TABLE_BYTES_PER_KEY: usize = 16;

/// Writes are paused once a batch of changed keys is at most this large.
const PAUSE_BELOW: usize = 64;

/// Maximum number of batches of changed keys sent before writes are paused anyway.
const BATCHES_MAX: usize = 20;

/// How often to check whether the keys that have left are freed.
const FREED_POLL: Duration = Duration::from_millis(10);

view! {
    /// The steps of an export that do not wait.
    pub struct Exporter<'a> {
        env: &'a Env,
        random: &'a mut Random,
        mesh: &'a Mesh,
        cluster: &'a mut Cluster,
        data: &'a Data,
        replication: &'a mut Replication,
        migration: &'a mut Migration,
    }
    pub trait HasExporter { fn exporter(&mut self); }
}

/// What it takes to send slots in a task, to pause and resume their writes, and to tell `maxmemory` about copies.
pub trait ExportHost:
    HasExporter
    + HasMigration
    + HasCluster
    + HasClusterNode
    + HasReplication
    + HasMesh
    + HasTls
    + HasScheduler
    + Propagate
    + Spawn
    + EvictionHost
    + ClusterEvents
    + Resume
    + Execute
{
}

/// Starts moving `slots` to the node `target`, which is in another process or cannot take over tables.
pub fn begin_export(host: &mut impl ExportHost, slots: SlotSet, target: NodeId) {
    let numbers: Vec<Slot> = slots.iter().collect();
    let name = host.exporter().begin(slots, target);
    notice!("Slot migration {name} started: exporting {} slots to node {target}.", numbers.len());
    host.update_event_recording();
    spawn_between_scripts(host, move |host| async move {
        let (slice, selected, duplicated_bytes) = (Cell::new(Instant::now()), Cell::new(0), Cell::new(0));
        let is_paused = Cell::new(false);
        let task = Task { host, name, slots: numbers, target, slice, selected, duplicated_bytes, is_paused };
        let outcome = task.run().await;
        end_export(&mut *task.host.borrow_mut(), name, &task.slots, task.is_paused.get(), outcome);
        task.await_freeing().await;
    });
}

/// Removes the export `name`, and resumes the commands that have waited for it.
fn end_export(
    host: &mut impl ExportHost,
    name: NodeId,
    slots: &[Slot],
    is_paused: bool,
    outcome: Result<(), MigrationError>,
) {
    let Exporter { env, cluster, migration, .. } = host.exporter();
    migration.exports.end(name);
    cluster.end_grant(slots, env.bus_now());
    host.cluster_changed();
    host.update_event_recording();
    if is_paused {
        slots.iter().for_each(|slot| host.migration_mut().migrate.migrating_keys.allow_writes(*slot));
        host.propagation_mut().journal_mut().end_leaving(slots, outcome.is_ok());
    }
    host.resume_paused();
    if outcome.is_err() {
        probe::mark(Mark::ExportFails);
    }
    let (state, message) = final_state(outcome);
    match message.as_str() {
        "" => notice!("Slot migration {name} finished. State: {state}"),
        why => warning!("Slot migration {name} finished. State: {state}, Message: {why}"),
    }
    let Exporter { env, migration, .. } = host.exporter();
    migration.log.end(env, name, state, &message);
    host.serve_blocked();
}

/// The next keys of a slot.
#[derive(Default)]
struct Batch {
    keys: Vec<(DbIndex, Bytes)>,
    /// The memory that the process holds twice once they are sent. It is 0 unless the target is a sibling.
    duplicated_bytes: u64,
    /// Where the scan continues; 0 at the end of the slot.
    cursor: u64,
}

impl Exporter<'_> {
    /// Adds an export of `slots`, and returns its name.
    fn begin(&mut self, slots: SlotSet, target: NodeId) -> NodeId {
        let name = random_name(self.random);
        let job = MigrationJob::new(name, Direction::Export, &slots, self.cluster.my_id(), target);
        self.migration.log.begin(self.env, job, "connecting");
        self.migration.exports.begin(name, slots);
        name
    }

    /// Records the new state of an export. Fails if it must stop, or if this node is no longer a master that owns all
    /// its slots.
    fn enter(&mut self, name: NodeId, state: &'static str) -> Result<(), MigrationError> {
        self.migration.exports.check(name)?;
        let Some(slots) = self.migration.exports.slots(name) else { return Err(MigrationError::Cancelled) };
        if !slots.iter().all(|slot| self.cluster.serves(slot)) {
            return Err(MigrationError::Failed("Slots are no longer owned by myself".into()));
        }
        if let Some(why) = role_forbids_migration(self.cluster) {
            return Err(MigrationError::Failed(why.into()));
        }
        self.migration.log.set_state(self.env, name, state);
        Ok(())
    }

    /// Sends a note to the replicas, and returns the offset at which they have it.
    pub(super) fn tell_replicas(&mut self, note: MoveNote, slots: &SlotSet) -> u64 {
        if let MoveNote::Granted(_) = note {
            self.cluster.note_announced_grant(slots);
        }
        self.replication.send_move_note(self.cluster, note, slots)
    }

    /// Collects the keys of `slot` that follow `cursor`, to be sent to `target`.
    fn scan(&mut self, db: DbIndex, slot: Slot, cursor: u64, target: NodeId) -> Batch {
        let to_sibling = self.mesh.core_of(target).is_some();
        let mut batch = Batch { cursor, ..Batch::default() };
        loop {
            let emit = &mut |entry: &store::Entry| {
                batch.keys.push((db, Bytes::copy_from_slice(entry.key())));
                if to_sibling {
                    batch.duplicated_bytes += (entry.memory_usage() + TABLE_BYTES_PER_KEY) as u64;
                }
            };
            batch.cursor = self.data.keys().of(db).map_or(0, |keys| keys.scan_slot(slot, batch.cursor, emit));
            if batch.cursor == 0 || batch.keys.len() >= probe::limit(BATCH_KEYS, 2) {
                break;
            }
        }
        self.migration.exports.duplicated_bytes += batch.duplicated_bytes;
        batch
    }
}

/// An export that is running.
struct Task<H> {
    host: Rc<RefCell<H>>,
    name: NodeId,
    slots: Vec<Slot>,
    target: NodeId,
    /// When the present time slice began.
    slice: Cell<Instant>,
    /// The database that is selected at the target.
    selected: Cell<DbIndex>,
    /// This task's part of `Exports::duplicated_bytes`.
    duplicated_bytes: Cell<u64>,
    /// Whether it has blocked writes to its slots.
    is_paused: Cell<bool>,
}

impl<H: ExportHost> Task<H> {
    async fn run(&self) -> Result<(), MigrationError> {
        self.grant().await_replicas().await?;
        let mut link = self.connect().await?;
        self.enter("snapshotting")?;
        let databases = self.host.borrow().data().keys().in_use();
        for db in databases {
            for slot in &self.slots {
                self.send_slot(&mut link, db, *slot).await?;
            }
        }
        link.send_word("SNAPSHOT-EOF").await?;
        link.expect_word("REQUEST-PAUSE").await?;
        self.enter("replicating")?;
        for _ in 0..probe::limit(BATCHES_MAX, 3) {
            let dirty = self.take_dirty()?;
            let few = dirty.len() <= probe::limit(PAUSE_BELOW, 0);
            self.send_keys(&mut link, dirty).await?;
            if few {
                break;
            }
        }
        self.enter("failover-paused")?;
        let limit = {
            let mut host = self.host.borrow_mut();
            self.slots
                .iter()
                .for_each(|slot| host.migration_mut().migrate.migrating_keys.block_writes(*slot));
            self.is_paused.set(true);
            if host.mesh().core_of(self.target).is_some() {
                host.propagation_mut().journal_mut().begin_leaving(&self.slots);
                // A key that is evicted here from now on lives on there.
                self.slots.iter().for_each(|slot| host.data_mut().write_slot_to_snapshots(*slot));
            }
            Duration::from_millis(host.env().config().cluster.manual_failover_timeout)
        };
        let outcome = self.finish(&mut link, limit).await;
        if outcome.is_err() {
            self.grant().withdraw();
        }
        outcome
    }

    /// Sends the last changes and grants the slots, while writes are paused.
    ///
    /// The slots are granted in the first half of `limit`. The target takes them soon after that or not at all (see
    /// `import`). Otherwise it could take them after the pause, when this node has acknowledged new writes.
    async fn finish(&self, link: &mut Link, limit: Duration) -> Result<(), MigrationError> {
        let deadline = Instant::now() + limit;
        let unpaused = || {
            probe::mark(Mark::ExportIsNotClaimed);
            warning!("Slot migration {} failed: the target did not claim the slots in time.", self.name);
            MigrationError::Failed("Unpaused before migration completed".into())
        };
        let last_changes = async {
            self.send_keys(link, self.take_dirty()?).await?;
            link.send_word("PAUSED").await?;
            Ok::<(), MigrationError>(link.expect_word("REQUEST-FAILOVER").await?)
        };
        executor::with_timeout(limit, last_changes).await.ok_or_else(unpaused)??;
        let latest = deadline - limit / 2;
        if Instant::now() > latest {
            return Err(MigrationError::Failed("Target asked for the slots too late".into()));
        }
        self.enter("failover-paused")?;
        self.grant().tell_replicas(latest).await?;
        self.enter("failover-granted")?;
        if self.grant().make(link, deadline).await? { Ok(()) } else { Err(unpaused()) }
    }

    fn grant(&self) -> Grant<'_, H> {
        Grant { host: &self.host, name: self.name, slots: &self.slots, target: self.target }
    }

    /// Checks that the export may continue, and records its new state.
    fn enter(&self, state: &'static str) -> Result<(), MigrationError> {
        self.host.borrow_mut().exporter().enter(self.name, state)
    }

    async fn connect(&self) -> Result<Link, MigrationError> {
        let (me, ranges) = {
            let host = &mut *self.host.borrow_mut();
            host.migration_mut().exports.check(self.name)?;
            (
                host.cluster().my_id(),
                host.migration().exports.slots(self.name).map(SlotSet::ranges).unwrap_or_default(),
            )
        };
        let mut link = connect_to(&self.host, self.target).await?;
        let mut words: Vec<String> =
            ["CLUSTER", "SYNCSLOTS", "ESTABLISH", "SOURCE"].map(str::to_owned).into();
        words.extend([me.to_string(), "NAME".into(), self.name.to_string(), "SLOTSRANGE".into()]);
        words.extend(ranges.iter().flat_map(|(first, last)| [first.to_string(), last.to_string()]));
        link.send(&words.iter().map(|word| word.as_bytes()).collect::<Vec<_>>()).await?;
        link.expect_established().await?;
        link.send_word("ACK").await?;
        Ok(link)
    }

    async fn send_slot(&self, link: &mut Link, db: DbIndex, slot: Slot) -> Result<(), MigrationError> {
        let mut cursor = 0;
        if self.host.borrow().data().keys().total_in_slot(slot) == 0 {
            return Ok(());
        }
        loop {
            let batch = {
                let host = &mut *self.host.borrow_mut();
                host.migration_mut().exports.check(self.name)?;
                let batch = host.exporter().scan(db, slot, cursor, self.target);
                self.duplicated_bytes.set(self.duplicated_bytes.get() + batch.duplicated_bytes);
                eviction::publish_memory(host);
                batch
            };
            cursor = batch.cursor;
            self.send_keys(link, batch.keys).await?;
            if cursor == 0 {
                return Ok(());
            }
        }
    }

    /// Takes the keys that were written since the last call.
    fn take_dirty(&self) -> Result<Vec<(DbIndex, Bytes)>, MigrationError> {
        let mut host = self.host.borrow_mut();
        host.migration_mut().exports.check(self.name)?;
        Ok(host.migration_mut().exports.take_dirty(self.name).into_iter().collect())
    }

    /// Sends the present values of keys, and a DEL for each key that does not exist.
    async fn send_keys(&self, link: &mut Link, keys: Vec<(DbIndex, Bytes)>) -> Result<(), MigrationError> {
        for (db, key) in keys {
            if self.selected.replace(db) != db {
                link.send(&[b"SELECT", db.to_string().as_bytes()]).await?;
            }
            let to_sibling = self.host.borrow().mesh().core_of(self.target).is_some();
            match dump_locked(&self.host, db, &key, to_sibling).await {
                Some((expire_ms, payload)) => {
                    let ttl = IntegerText::new(expire_ms.unwrap_or(0) as i64);
                    let head = [&b"RESTORE"[..], &key, ttl.as_bytes()];
                    link.send_parts(command_buffers(&head, payload, &[b"REPLACE", b"ABSTTL"])).await?;
                }
                None => {
                    probe::mark(Mark::ExportSendsDeletion);
                    if to_sibling && self.is_paused.get() {
                        // It may have been evicted during the pause, which the replicas of the process were not told.
                        self.host.borrow_mut().propagate_to_process(Kind::Write(db), &[b"DEL", &key]);
                    }
                    link.send(&[b"DEL", &key]).await?;
                }
            }
            self.yield_if_due(link).await?;
        }
        Ok(())
    }

    /// At the end of a time slice, flushes the link and lets clients run. Flushing also limits how much the target
    /// receives at once, so that its clients are served, too.
    async fn yield_if_due(&self, link: &mut Link) -> Result<(), MigrationError> {
        if self.slice.get().elapsed() >= BACKGROUND_SLICE {
            link.flush().await?;
            self.host.borrow_mut().scheduler_mut().serve_clients_first();
            executor::yield_now().await;
            self.slice.set(Instant::now());
        }
        Ok(())
    }

    /// Counts the keys that were copied to a sibling towards `maxmemory` again, when one of the copies is freed.
    async fn await_freeing(&self) {
        while self.duplicated_bytes.get() > 0 && !self.host.borrow().data().garbage().is_empty() {
            executor::sleep(FREED_POLL).await;
        }
        self.host.borrow_mut().migration_mut().exports.duplicated_bytes -= self.duplicated_bytes.get();
    }
}

/// The expiry time (unix ms) and the present payload of a key; `None` if it does not exist. Writes to the key are held
/// while a large value is encoded. A sibling gets expired keys too, because the replicas of the process wait for their
/// deletion.
async fn dump_locked(
    host: &RefCell<impl HasData + HasMigration + Resume>,
    db: DbIndex,
    key: &Bytes,
    to_sibling: bool,
) -> Option<(Option<u64>, Payload)> {
    let (slot, held, mut begun) = (key_slot(key), [key.clone()], None);
    let mut next_slice =
        || dump_slice(host.borrow().data(), db, slot, key, Family::Valkey, to_sibling, &mut begun);
    let mut dumped = next_slice();
    if matches!(dumped, Dumped::Part) {
        probe::mark(Mark::ExportHoldsKey);
        host.borrow_mut().migration_mut().migrate.migrating_keys.add(slot, &held);
        while matches!(dumped, Dumped::Part) {
            executor::yield_now().await;
            dumped = next_slice();
        }
        let mut host = host.borrow_mut();
        host.migration_mut().migrate.migrating_keys.remove(slot, &held);
        host.resume_paused();
    }
    match dumped {
        Dumped::Whole(expire_ms, payload) => Some((expire_ms, payload)),
        _ => None,
    }
}
