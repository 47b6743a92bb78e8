//! The last step of an export: the source grants its slots, and finds out whether the target has taken them.
//!
//! Whoever may serve the slots for this shard after a failure must know of the grant before the target does: the
//! replicas, and this node after a restart. See `grants` in the crate `cluster` for what they do then.

use std::cell::RefCell;
use std::time::{Duration, Instant};

use base::{NodeId, Slot};
use cluster::{Cluster, MoveNote, Owner};
use runtime::executor;

use crate::core::Core;
use crate::migration::atomic::REPLICAS_LAG;
use crate::migration::atomic::exports::MigrationError;
use crate::migration::atomic::link::Link;
use crate::migration::replicas::replicas_reach;

/// How often to check whether the target owns the slots. Writes are paused meanwhile.
const OWNER_POLL: Duration = Duration::from_micros(200);

/// The same once the target is late.
const LATE_POLL: Duration = Duration::from_millis(10);

/// The slots of an export and their target.
pub struct Grant<'a> {
    pub(super) core: &'a RefCell<Core>,
    pub(super) name: NodeId,
    pub(super) slots: &'a [Slot],
    pub(super) target: NodeId,
}

impl Grant<'_> {
    /// Waits until the replicas are connected, so that the pause need not.
    pub async fn await_replicas(&self) -> Result<(), MigrationError> {
        let limit = Duration::from_secs(u64::from(self.core.borrow().env.config().replication.repl_timeout));
        self.replicas_reach(0, Instant::now() + limit).await
    }

    /// Notes in `nodes.conf` that a successor may doubt the slots. This comes before the pause, too.
    pub async fn prepare(&self) -> Result<(), MigrationError> {
        let has_replicas = {
            let core = &mut *self.core.borrow_mut();
            core.cluster.prepare_grant(&self.slots.iter().copied().collect(), core.env.bus_now());
            core.apply_cluster_effects();
            core.cluster.has_replicas()
        };
        self.check_save(has_replicas).await
    }

    /// Fails if `nodes.conf` cannot be saved. If it `must_wait`, the present state is on disk otherwise.
    async fn check_save(&self, must_wait: bool) -> Result<(), MigrationError> {
        let save = self.core.borrow().node.last_save();
        while !self.core.borrow().node.cannot_save() {
            if !must_wait || self.core.borrow().node.has_saved(save) {
                return Ok(());
            }
            executor::sleep(OWNER_POLL).await;
        }
        Err(MigrationError::Failed("Errors writing the cluster config file".into()))
    }

    /// Notes, here and on the replicas, that the target had this config `epoch` when it asked for the slots.
    pub fn note_request(&self, epoch: u64) {
        let (slots, floor) = (self.slots.iter().copied().collect(), epoch.max(self.own_epoch()));
        self.core.borrow_mut().cluster.note_request(&slots, self.target, floor);
        self.send_note(MoveNote::Requested(self.target, floor));
    }

    fn own_epoch(&self) -> u64 {
        self.core.borrow().cluster.myself().config_epoch
    }

    /// Tells the replicas of the grant, and waits until they have acknowledged that or it is too late.
    pub async fn tell_replicas(&self, latest: Instant) -> Result<(), MigrationError> {
        let offset = self.send_note(MoveNote::Granted(self.target));
        self.replicas_reach(offset, latest).await
    }

    /// Tells the replicas that the slots stay, so that a successor serves them at once.
    pub fn withdraw(&self) {
        // The stream must not grow during the pause of a failover.
        if !self.core.borrow().cluster.is_failing_over() {
            self.send_note(MoveNote::Kept);
        }
    }

    fn send_note(&self, note: MoveNote) -> u64 {
        let Core { cluster, replication, .. } = &mut *self.core.borrow_mut();
        replication.send_move_note(cluster, note, &self.slots.iter().copied().collect())
    }

    async fn replicas_reach(&self, offset: u64, latest: Instant) -> Result<(), MigrationError> {
        let is_awaited =
            |core: &Core| !core.migration.exports.must_stop(self.name) && Instant::now() < latest;
        let is_reached = replicas_reach(self.core, offset, is_awaited).await;
        self.core.borrow_mut().migration.exports.check(self.name)?;
        if is_reached { Ok(()) } else { Err(MigrationError::Failed(REPLICAS_LAG.into())) }
    }

    /// Grants the slots. Returns whether the target has taken them. Only a Valkey target is given up
    /// at the `deadline`.
    pub async fn make(&self, link: &mut Link, deadline: Instant) -> Result<bool, MigrationError> {
        let (shard, mut must_lapse) = {
            let core = &mut *self.core.borrow_mut();
            let now = core.env.bus_now();
            let must_lapse = core.cluster.grant_slots(self.slots, self.target, now);
            core.apply_cluster_effects();
            (core.cluster.my_shard_id(), must_lapse)
        };
        self.check_save(must_lapse).await?;
        // From now on the target may take writes, which a read here would miss.
        self.hold_reads(must_lapse);
        // A write that fails may have arrived all the same, so commands stay paused.
        let patience = deadline.saturating_duration_since(Instant::now());
        let epoch = link.target_epoch.map(|_| self.own_epoch());
        let _ = executor::with_deadline(patience, link.grant(epoch)).await;
        let is_sibling = self.core.borrow().mesh.core_of(self.target).is_some();
        while !self.have_left(shard) {
            if !must_lapse && self.core.borrow().cluster.is_granted_until_lapse(self.slots[0]) {
                must_lapse = true;
                self.hold_reads(true);
            }
            let is_late = Instant::now() >= deadline;
            let is_over = match () {
                () if must_lapse => !self.core.borrow().cluster.is_granted(self.slots[0]),
                // A sibling announces its claim when that is on disk, however long it takes. If it gives up, it hangs up.
                // After the claim, `timeout` or CLIENT KILL can do that too.
                () if is_sibling => {
                    is_late
                        && link.is_closed().await
                        && !self.core.borrow().migration.exports.is_claimed(self.name)
                }
                () => is_late,
            };
            if is_over && !self.await_offers() {
                break;
            }
            executor::sleep(if is_late { LATE_POLL } else { OWNER_POLL }).await;
        }
        self.hold_reads(false);
        Ok(self.have_left(shard))
    }

    /// Whether the grant must yet lapse, although the target has given up.
    fn await_offers(&self) -> bool {
        let core = &mut *self.core.borrow_mut();
        let must_lapse = core.cluster.grant_declined(self.slots[0], core.env.bus_now());
        core.apply_cluster_effects();
        must_lapse
    }

    fn hold_reads(&self, is_held: bool) {
        let core = &mut *self.core.borrow_mut();
        let migrating_keys = &mut core.migration.migrate.migrating_keys;
        self.slots.iter().for_each(|slot| migrating_keys.block_reads(*slot, is_held));
    }

    /// Whether the slots have left `shard`: the target's claim has arrived over the bus, or that of a node to which it
    /// has passed them on.
    fn have_left(&self, shard: NodeId) -> bool {
        let core = self.core.borrow();
        let cluster: &Cluster = &core.cluster;
        self.slots.iter().all(|slot| match cluster.owner(*slot) {
            Owner::Node(node) => {
                cluster.node(node).is_some_and(|node| node.id == self.target || node.shard_id != shard)
            }
            _ => false,
        })
    }
}
