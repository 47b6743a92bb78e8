//! The source's side of an atomic slot migration: a task that sends the keys, then their changes, then hands over the
//! slots.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::{Duration, Instant};

use base::probe::{self, Mark};
use base::{NodeId, Slot};
use cluster::SlotSet;
use runtime::executor;
use runtime::log::{notice, warning};
use store::Databases;

use crate::core::Core;
use crate::migration::atomic::exports::{MigrationError, final_state};
use crate::migration::atomic::grant::Grant;
use crate::migration::atomic::link::{Link, establish_command, log_in_to};
use crate::migration::atomic::outbox::{Outbox, Peer};
use crate::migration::atomic::role_forbids_migration;
use crate::migration::atomic::sender::Sender;
use crate::migration::atomic::to_redis::RedisRequest;
use crate::migration::log::{Direction, MigrationJob, random_name};
use crate::scripts::spawn_between_scripts;

/// How often to check whether the keys that have left are freed.
const FREED_POLL: Duration = Duration::from_millis(10);

const ASK_AT_REDIS: &str = "The target is a Redis node: run CLUSTER MIGRATION IMPORT on it";

/// Starts moving `slots` to the node `target`, which is in another process or cannot take over tables. A Redis node
/// must have `asked` for them.
pub fn begin_export(core: &mut Core, slots: SlotSet, target: NodeId, asked: Option<RedisRequest>) {
    let numbers: Vec<Slot> = slots.iter().collect();
    let name = register_export(core, slots, target, asked.as_ref().map(|request| request.name));
    notice!("Slot migration {name} started: exporting {} slots to node {target}.", numbers.len());
    core.update_recording();
    spawn_between_scripts(core, move |core| async move {
        let task = Task { core, name, slots: numbers, target, is_paused: Cell::new(false) };
        let mut duplicated_bytes = 0;
        let outcome = task.run(asked, &mut duplicated_bytes).await;
        end_export(&mut task.core.borrow_mut(), name, &task.slots, task.is_paused.get(), outcome);
        task.await_freeing(duplicated_bytes).await;
    });
}

/// Removes the export `name`, and resumes the commands that have waited for it.
fn end_export(
    core: &mut Core,
    name: NodeId,
    slots: &[Slot],
    is_paused: bool,
    outcome: Result<(), MigrationError>,
) {
    let Core { env, cluster, migration, .. } = core;
    migration.exports.end(name);
    cluster.end_grant(slots, env.bus_now());
    core.cluster_changed();
    core.update_recording();
    if is_paused {
        slots.iter().for_each(|slot| core.migration.migrate.migrating_keys.allow_writes(*slot));
        core.propagation.journal_mut().end_leaving(slots, outcome.is_ok());
    }
    core.resume_paused();
    if outcome.is_err() {
        probe::mark(Mark::ExportFails);
    }
    let (state, message) = final_state(outcome);
    match message.as_str() {
        "" => notice!("Slot migration {name} finished. State: {state}"),
        why => warning!("Slot migration {name} finished. State: {state}, Message: {why}"),
    }
    let Core { env, migration, .. } = core;
    migration.log.end(env, name, state, &message);
    core.serve_blocked();
}

/// Adds an export of `slots`, and returns its name. A Redis target has chosen one.
fn register_export(core: &mut Core, slots: SlotSet, target: NodeId, name_at_redis: Option<NodeId>) -> NodeId {
    let name = name_at_redis.unwrap_or_else(|| random_name(&mut core.random));
    let job = MigrationJob::new(name, Direction::Export, &slots, core.cluster.my_id(), target);
    core.migration.log.begin(&core.env, job, "connecting");
    let peer = match core.cluster.find_node(target) {
        Some(node) if node.sibling || node.is_ringmaster => Peer::Ringmaster,
        _ if name_at_redis.is_some() => Peer::Redis,
        _ => Peer::Valkey,
    };
    let changes_max = match core.env.config().limits.client_output_buffer_limit[1].hard_bytes {
        0 => usize::MAX,
        limit_of_replicas => limit_of_replicas as usize,
    };
    core.migration.exports.begin(name, Outbox::new(slots, peer, changes_max));
    name
}

/// Records the new state of an export. Fails if it must stop, or if this node is no longer a master that owns all
/// its slots.
fn enter_export_phase(core: &mut Core, name: NodeId, state: &'static str) -> Result<(), MigrationError> {
    core.migration.exports.check(name)?;
    let Some(slots) = core.migration.exports.slots(name) else { return Err(MigrationError::Cancelled) };
    if !slots.iter().all(|slot| core.cluster.serves(slot)) {
        return Err(MigrationError::Failed("Slots are no longer owned by myself".into()));
    }
    if let Some(why) = role_forbids_migration(&core.cluster) {
        return Err(MigrationError::Failed(why.into()));
    }
    core.migration.log.set_state(&core.env, name, state);
    Ok(())
}

/// Calls `work` with what the export has to send, and with the keys. Fails if the export must stop.
pub(super) fn with_export_outbox<T>(
    core: &mut Core,
    name: NodeId,
    work: impl FnOnce(&mut Outbox, &Databases) -> T,
) -> Result<T, MigrationError> {
    Ok(work(core.migration.exports.outbox(name)?, core.data.keys()))
}

/// Waits for the scripts that have begun on any core. No further one begins if writes are blocked before the next `await`.
pub(super) async fn await_scripts(core: &RefCell<Core>) {
    while core.borrow_mut().announce_obstacle().is_err() {
        executor::yield_now().await;
    }
}

/// An export that is running.
struct Task {
    core: Rc<RefCell<Core>>,
    name: NodeId,
    slots: Vec<Slot>,
    target: NodeId,
    /// Whether it has blocked writes to its slots.
    is_paused: Cell<bool>,
}

impl Task {
    /// Adds its part of `Exports::duplicated_bytes` to `duplicated_bytes`.
    async fn run(
        &self,
        asked: Option<RedisRequest>,
        duplicated_bytes: &mut u64,
    ) -> Result<(), MigrationError> {
        await_scripts(&self.core).await;
        self.grant().await_replicas().await?;
        let link = match asked {
            Some(request) => request.accept(&self.core).await?,
            None => self.connect().await?,
        };
        let mut sender = Sender::new(&self.core, self.name, self.target, link);
        self.enter("snapshotting")?;
        sender.send_all(&self.slots, duplicated_bytes).await?;
        sender.link.end_snapshot().await?;
        self.enter("replicating")?;
        self.grant().prepare().await?;
        sender.catch_up().await?;
        await_scripts(&self.core).await;
        self.enter("failover-paused")?;
        let limit = {
            let mut core = self.core.borrow_mut();
            self.slots.iter().for_each(|slot| core.migration.migrate.migrating_keys.block_writes(*slot));
            self.is_paused.set(true);
            if core.mesh.core_of(self.target).is_some() {
                core.propagation.journal_mut().begin_leaving(&self.slots);
                // A key that is evicted here from now on lives on there.
                self.slots.iter().for_each(|slot| core.data.write_slot_to_snapshots(*slot));
            }
            Duration::from_millis(core.env.config().cluster.manual_failover_timeout)
        };
        let outcome = self.finish(&mut sender, limit).await;
        if outcome.is_err() {
            self.grant().withdraw();
        }
        outcome
    }

    /// Sends the last changes and grants the slots, while writes are paused.
    ///
    /// The slots are granted in the first half of `limit`. The target takes them soon after that or not at all (see
    /// `import`). Otherwise it could take them after the pause, when this node has acknowledged new writes.
    async fn finish(&self, sender: &mut Sender<'_>, limit: Duration) -> Result<(), MigrationError> {
        let deadline = Instant::now() + limit;
        let unpaused = || {
            probe::mark(Mark::ExportIsNotClaimed);
            warning!("Slot migration {} failed: the target did not claim the slots in time.", self.name);
            MigrationError::Failed("Unpaused before migration completed".into())
        };
        let last_changes = async {
            sender.send_rest().await?;
            Ok::<(), MigrationError>(sender.link.end_changes().await?)
        };
        executor::with_timeout(limit, last_changes).await.ok_or_else(unpaused)??;
        let latest = deadline - limit / 2;
        if Instant::now() > latest {
            return Err(MigrationError::Failed("Target asked for the slots too late".into()));
        }
        self.enter("failover-paused")?;
        if let Some(epoch) = sender.link.target_epoch {
            self.grant().note_request(epoch);
        }
        self.grant().tell_replicas(latest).await?;
        self.enter("failover-granted")?;
        if self.grant().make(&mut sender.link, deadline).await? { Ok(()) } else { Err(unpaused()) }
    }

    fn grant(&self) -> Grant<'_> {
        Grant { core: &self.core, name: self.name, slots: &self.slots, target: self.target }
    }

    /// Checks that the export may continue, and records its new state.
    fn enter(&self, state: &'static str) -> Result<(), MigrationError> {
        enter_export_phase(&mut self.core.borrow_mut(), self.name, state)
    }

    async fn connect(&self) -> Result<Link, MigrationError> {
        let command = {
            let core = &mut *self.core.borrow_mut();
            core.migration.exports.check(self.name)?;
            if core.cluster.find_node(self.target).is_some_and(|node| node.secret.is_some()) {
                return Err(MigrationError::Failed(ASK_AT_REDIS.into()));
            }
            establish_command(core.cluster.my_id(), self.name, &self.slots.iter().copied().collect())
        };
        let mut link = log_in_to(&self.core, self.target).await?;
        link.send(&command.split(' ').map(str::as_bytes).collect::<Vec<_>>()).await?;
        link.expect_established().await?;
        link.send_word("ACK").await?;
        Ok(link)
    }

    /// Counts the keys that were copied to a sibling towards `maxmemory` again, when one of the copies is freed.
    async fn await_freeing(&self, duplicated_bytes: u64) {
        while duplicated_bytes > 0 && !self.core.borrow().data.garbage().is_empty() {
            executor::sleep(FREED_POLL).await;
        }
        self.core.borrow_mut().migration.exports.duplicated_bytes -= duplicated_bytes;
    }
}
