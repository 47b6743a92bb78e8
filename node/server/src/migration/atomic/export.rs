//! The source's side of an atomic slot migration: a task that sends the keys, then their changes, then hands over the
//! slots.

use std::cell::{Cell, RefCell};
use std::io;
use std::rc::Rc;
use std::time::{Duration, Instant};

use base::{NodeId, Slot};
use bytes::Bytes;
use cluster::{Owner, SlotSet};
use resp::IntegerText;
use runtime::executor;
use runtime::log::warning;
use store::DbIndex;

use crate::core::Core;
use crate::migration::atomic::exports::MigrationError;
use crate::migration::atomic::link::Link;
use crate::migration::migrate::transfer::{command_buffers, dump_locked};
use crate::process::settings;
use crate::scheduler::BACKGROUND_SLICE;
use crate::tls::channel::Channel;

/// Minimum number of keys to collect from a slot before they are sent.
const BATCH_KEYS: usize = 256;

/// About what a key takes in the table of its slot.
const TABLE_BYTES_PER_KEY: usize = 16;

/// Writes are paused once a batch of changed keys is at most this large.
const PAUSE_BELOW: usize = 64;

/// Maximum number of batches of changed keys sent before writes are paused anyway.
const BATCHES_MAX: usize = 20;

/// How often to check whether the target owns the slots. Writes are paused meanwhile.
const OWNER_POLL: Duration = Duration::from_micros(200);

/// How often to check whether the keys that have left are freed.
const FREED_POLL: Duration = Duration::from_millis(10);

/// Moves `slots` to `target` and completes the export `name`.
pub async fn run(core: Rc<RefCell<Core>>, name: NodeId, slots: Vec<Slot>, target: NodeId) {
    let task = Task {
        core: core.clone(),
        name,
        slots,
        target,
        slice: Cell::new(Instant::now()),
        selected: Cell::new(0),
        doubled_bytes: Cell::new(0),
    };
    let outcome = task.run().await;
    core.borrow_mut().end_export(task.name, &task.slots, outcome);
    task.await_freeing().await;
}

struct Task {
    core: Rc<RefCell<Core>>,
    name: NodeId,
    slots: Vec<Slot>,
    target: NodeId,
    /// When the present time slice began.
    slice: Cell<Instant>,
    /// The database that is selected at the target.
    selected: Cell<DbIndex>,
    /// This task's part of `Exports::doubled_bytes`.
    doubled_bytes: Cell<u64>,
}

impl From<io::Error> for MigrationError {
    fn from(error: io::Error) -> MigrationError {
        MigrationError::Failed(match error.kind() {
            io::ErrorKind::Other => error.to_string(),
            _ => format!("Connection to target failed: {error}"),
        })
    }
}

impl Task {
    async fn run(&self) -> Result<(), MigrationError> {
        let mut link = self.connect().await?;
        self.enter("snapshotting")?;
        let databases = self.core.borrow().data.keys.in_use();
        for db in databases {
            for slot in &self.slots {
                self.send_slot(&mut link, db, *slot).await?;
            }
        }
        link.send_word("SNAPSHOT-EOF").await?;
        link.expect_word("REQUEST-PAUSE").await?;
        self.enter("replicating")?;
        for _ in 0..BATCHES_MAX {
            let dirty = self.take_dirty()?;
            let few = dirty.len() <= PAUSE_BELOW;
            self.send_keys(&mut link, dirty).await?;
            if few {
                break;
            }
        }
        self.enter("failover-paused")?;
        let limit = {
            let mut core = self.core.borrow_mut();
            self.slots.iter().for_each(|slot| core.migration.migrate.migrating_keys.block_writes(*slot));
            Duration::from_millis(core.env.config().cluster.manual_failover_timeout)
        };
        let give_up = async { Ok(self.grant_slots(&mut link, Instant::now() + limit / 2).await) };
        executor::with_deadline(limit, give_up).await.unwrap_or_else(|_| {
            warning!("Slot migration {}: the target has not claimed the slots in time", self.name);
            Err(MigrationError::Failed("Unpaused before migration completed".into()))
        })
    }

    /// Sends the last changes and hands over the slots while writes are paused. The pause lasts at most as long as a
    /// manual failover.
    ///
    /// The slots are granted no later than `latest`. The target takes them soon after that or not at all (see
    /// `migration::atomic::import`). Otherwise it could take them after the pause, when this node has acknowledged
    /// new writes.
    async fn grant_slots(&self, link: &mut Link, latest: Instant) -> Result<(), MigrationError> {
        self.send_keys(link, self.take_dirty()?).await?;
        link.send_word("PAUSED").await?;
        link.expect_word("REQUEST-FAILOVER").await?;
        if Instant::now() > latest {
            return Err(MigrationError::Failed("Target asked for the slots too late".into()));
        }
        self.enter("failover-granted")?;
        self.core.borrow_mut().cluster.grant_slots(&self.slots, self.target);
        let shard = self.core.borrow().cluster.my_shard_id();
        // A write that fails may have arrived all the same, so writes stay paused.
        let _ = link.send_word("FAILOVER-GRANTED").await;
        self.wait_for_claim(shard).await;
        Ok(())
    }

    /// Checks that the export may continue, and records its new state.
    fn enter(&self, state: &'static str) -> Result<(), MigrationError> {
        let mut core = self.core.borrow_mut();
        core.migration.exports.check(self.name)?;
        core.check_export(self.name)?;
        let now_s = core.env.now_ms() / 1000;
        core.migration.log.set_state(self.name, state, now_s);
        Ok(())
    }

    async fn connect(&self) -> Result<Link, MigrationError> {
        let (me, ranges) = {
            let core = &mut *self.core.borrow_mut();
            core.migration.exports.check(self.name)?;
            (
                core.cluster.my_id(),
                core.migration.exports.slots(self.name).map(SlotSet::ranges).unwrap_or_default(),
            )
        };
        let mut link = connect_to(&self.core, self.target).await?;
        let mut words: Vec<String> =
            ["CLUSTER", "SYNCSLOTS", "ESTABLISH", "SOURCE"].map(str::to_owned).into();
        words.extend([me.to_string(), "NAME".into(), self.name.to_string(), "SLOTSRANGE".into()]);
        words.extend(ranges.iter().flat_map(|(first, last)| [first.to_string(), last.to_string()]));
        link.send(&words.iter().map(|word| word.as_bytes()).collect::<Vec<_>>()).await?;
        link.expect_ok().await?;
        link.send_word("ACK").await?;
        Ok(link)
    }

    async fn send_slot(&self, link: &mut Link, db: DbIndex, slot: Slot) -> Result<(), MigrationError> {
        let mut cursor = 0;
        if self.core.borrow().data.keys.total_in_slot(slot) == 0 {
            return Ok(());
        }
        loop {
            let (mut keys, mut bytes) = (Vec::new(), 0);
            {
                let mut core = self.core.borrow_mut();
                core.migration.exports.check(self.name)?;
                let to_sibling = core.mesh.node_ids.contains(&self.target);
                loop {
                    let emit = &mut |entry: &store::Entry| {
                        keys.push((db, Bytes::copy_from_slice(entry.key())));
                        bytes +=
                            if to_sibling { (entry.memory_usage() + TABLE_BYTES_PER_KEY) as u64 } else { 0 };
                    };
                    cursor = core.data.keys.of(db).map_or(0, |keys| keys.scan_slot(slot, cursor, emit));
                    if cursor == 0 || keys.len() >= BATCH_KEYS {
                        break;
                    }
                }
                self.doubled_bytes.set(self.doubled_bytes.get() + bytes);
                core.migration.exports.doubled_bytes += bytes;
                core.publish_memory();
            }
            self.send_keys(link, keys).await?;
            if cursor == 0 {
                return Ok(());
            }
        }
    }

    /// Takes the keys that were written since the last call.
    fn take_dirty(&self) -> Result<Vec<(DbIndex, Bytes)>, MigrationError> {
        let mut core = self.core.borrow_mut();
        core.migration.exports.check(self.name)?;
        Ok(core.migration.exports.take_dirty(self.name).into_iter().collect())
    }

    /// Sends the present values of keys, and a DEL for each key that does not exist.
    async fn send_keys(&self, link: &mut Link, keys: Vec<(DbIndex, Bytes)>) -> Result<(), MigrationError> {
        for (db, key) in keys {
            if self.selected.replace(db) != db {
                link.send(&[b"SELECT", db.to_string().as_bytes()]).await?;
            }
            match dump_locked(&self.core, db, &key).await {
                Some((expire_ms, payload)) => {
                    let ttl = IntegerText::new(expire_ms.unwrap_or(0) as i64);
                    let head = [&b"RESTORE"[..], &key, ttl.as_bytes()];
                    link.send_parts(command_buffers(&head, payload, &[b"REPLACE", b"ABSTTL"])).await?;
                }
                None => link.send(&[b"DEL", &key]).await?,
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
            self.core.borrow_mut().scheduler.serve_clients_next = true;
            executor::yield_now().await;
            self.slice.set(Instant::now());
        }
        Ok(())
    }

    /// Counts the keys that were copied to a sibling towards `maxmemory` again, when one of the copies is freed.
    async fn await_freeing(&self) {
        while self.doubled_bytes.get() > 0 && !self.core.borrow().data.garbage.is_empty() {
            executor::sleep(FREED_POLL).await;
        }
        self.core.borrow_mut().migration.exports.doubled_bytes -= self.doubled_bytes.get();
    }

    /// Waits until the slots have left `shard`: the target's claim has arrived over the bus, or that of a node to which
    /// it has passed them on.
    async fn wait_for_claim(&self, shard: NodeId) {
        loop {
            {
                let core = self.core.borrow();
                let theirs = |slot: &Slot| match core.cluster.owner(*slot) {
                    Owner::Node(node) => core
                        .cluster
                        .node(node)
                        .is_some_and(|node| node.id == self.target || node.shard_id != shard),
                    _ => false,
                };
                if self.slots.iter().all(theirs) {
                    return;
                }
            }
            executor::sleep(OWNER_POLL).await;
        }
    }
}

/// Connects to another node, with the endpoint, TLS settings and credentials that a replica uses for its master.
pub async fn connect_to(core: &Rc<RefCell<Core>>, node: NodeId) -> Result<Link, MigrationError> {
    let (host, port, tls, config) = {
        let core = core.borrow();
        let gone = || MigrationError::Failed("Target node is not known any more".into());
        let node = core.cluster.find_node(node).ok_or_else(gone)?;
        let tls = core.tls.to_master.clone();
        // As for replication: what clients are told may be of no use between nodes.
        (node.address.ip.clone(), node.main_port(tls.is_some()), tls, core.env.config().clone())
    };
    let (address, source) = (executor::resolve(&host, port).await?, settings::source_address(&config));
    let limit = Duration::from_secs(u64::from(config.replication.repl_timeout));
    let mut link = Link::new(Channel::connect(address, source, limit, tls).await?, limit);
    let (user, password) = (&config.replication.masteruser, &config.replication.masterauth);
    if !password.is_empty() {
        let words = [&b"AUTH"[..], user.as_bytes(), password.as_bytes()];
        let words: Vec<&[u8]> = words.into_iter().filter(|word| !word.is_empty()).collect();
        link.send(&words).await?;
        link.expect_ok().await?;
    }
    Ok(link)
}
