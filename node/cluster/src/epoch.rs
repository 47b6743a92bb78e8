//! Config epochs: version numbers that decide between conflicting claims to a slot. The greatest epoch wins.
//!
//! A majority vote gives the winner of an election a unique epoch. Manual resharding and TAKEOVER raise epochs without
//! a vote, so two masters may end up with the same epoch. The master with the lesser ID then takes a new one, until
//! all epochs differ (cluster specification, "configEpoch conflicts resolution").

use crate::command_error::CommandError;
use crate::effects::Save;
use crate::node::NodeIndex;
use crate::slot_set::slots_of;
use crate::state::Cluster;
use crate::wire::Header;

impl Cluster {
    /// Gives this node a new greatest epoch without a vote; false when it already has the greatest.
    pub(crate) fn bump_epoch(&mut self) -> bool {
        let mine = self.myself().config_epoch;
        if mine != 0 && mine == self.max_epoch() {
            return false;
        }
        self.take_greatest_epoch();
        true
    }

    /// Gives this node an epoch that is greater than all it knows, including its own.
    pub(crate) fn take_greatest_epoch(&mut self) {
        self.renew_claims(self.max_epoch() + 1);
        self.log_notice(format!("New configEpoch set to {}", self.current_epoch));
    }

    /// Makes `epoch` the current one and that of this master's claims.
    fn renew_claims(&mut self, epoch: u64) {
        self.stop_claiming_granted_slots();
        (self.current_epoch, self.nodes[self.me].config_epoch) = (epoch, epoch);
        self.save_later(true);
    }

    /// Advances the current epoch to the next one that leaves the remainder `place` when divided by `places`. Nodes in
    /// different places never take the same epoch.
    pub(crate) fn take_epoch(&mut self, place: usize, places: usize) -> u64 {
        let (next, places) = (self.current_epoch.saturating_add(1), places.max(1) as u64);
        self.current_epoch = next.saturating_add((place as u64 + places - next % places) % places);
        self.todo.request_save(Save::Promise);
        self.current_epoch
    }

    /// CLUSTER BUMPEPOCH. Returns the reply, `BUMPED N` or `STILL N`.
    pub fn bump_config_epoch(&mut self, now: u64) -> String {
        let word = if self.bump_epoch() { "BUMPED" } else { "STILL" };
        let reply = format!("{word} {}", self.myself().config_epoch);
        self.finish(now);
        reply
    }

    /// A master can take an epoch just before it fails, unheard. If it returns with that, its successor takes a greater one.
    pub(crate) fn outbid_predecessor(&mut self, sender: NodeIndex, header: &Header) {
        let Some((_, elected)) = self.predecessor.filter(|(id, _)| *id == header.sender) else { return };
        let is_threat = header.master.is_none() && header.config_epoch >= self.myself().config_epoch;
        if !is_threat || self.config.is_group || self.may_be_replaced() {
            return;
        }
        // After an absence, any other node of the shard may have served the slots.
        let is_pair = || self.nodes().filter(|node| node.shard_id == self.myself().shard_id).count() == 2;
        let outbids = match header.config_epoch == elected {
            true => !self.was_absent || is_pair(),
            false => !self.was_absent && self.is_returning_rival(sender, header),
        };
        if outbids {
            // In a collision, a predecessor that does not hold back takes the next one at the same time.
            self.renew_claims(self.max_epoch() + 2);
            self.todo.announce = true;
            let (label, epoch) = (self.nodes[sender].label(), self.current_epoch);
            self.log_notice(format!("My former primary {label} has returned. configEpoch set to {epoch}"));
        }
    }

    /// Whether `sender` claims slots of this node and does not serve yet. Where there is an in-sync set, that alone decides.
    fn is_returning_rival(&self, sender: NodeIndex, header: &Header) -> bool {
        let is_kept =
            |slot| self.serves(slot) && !self.is_granted(slot) && self.migrating_to(slot) != Some(sender);
        header.state_fail && !self.has_in_sync_set() && slots_of(header.slots).any(is_kept)
    }

    /// Takes a new epoch when `sender` has the same epoch and a greater ID.
    pub(crate) fn resolve_epoch_collision(&mut self, sender: NodeIndex, header: &Header, now: u64) {
        let (myself, other, epoch) = (self.myself(), &self.nodes[sender], header.config_epoch);
        let collides = myself.is_master() && other.is_master() && epoch == myself.config_epoch;
        if !collides || other.config_epoch != epoch {
            return;
        }
        if self.config.is_group {
            return self.depose_rival(header, now);
        }
        // A collision must not win a master the slots of its successor.
        let holds_back =
            epoch != 0 && (self.may_outbid_successor() || self.same_shard(sender, self.me) && !self.is_ok());
        if holds_back || other.id <= myself.id {
            return;
        }
        if epoch == 0 && self.awaits_formation() {
            return; // All new nodes collide, and the plan gives each master an epoch of its own.
        }
        let label = other.label();
        self.renew_claims(self.current_epoch + 1);
        let epoch = self.current_epoch;
        self.log_routine(format!("configEpoch collision with node {label}. configEpoch set to {epoch}"));
    }

    /// CLUSTER SET-CONFIG-EPOCH: sets distinct epochs when a cluster is created.
    ///
    /// # Errors
    /// The node already knows other nodes or has an epoch, or the epoch is negative.
    pub fn set_config_epoch(&mut self, epoch: i64, now: u64) -> Result<(), CommandError> {
        let wanted = u64::try_from(epoch).map_err(|_| CommandError::BadConfigEpoch(epoch))?;
        if self.nodes.len() > 1 {
            return Err(CommandError::KnowsOthers);
        }
        if self.myself().config_epoch != 0 {
            return Err(CommandError::HasConfigEpoch);
        }
        self.nodes[self.me].config_epoch = wanted;
        self.current_epoch = self.current_epoch.max(wanted);
        self.log_notice(format!("configEpoch set to {wanted} via CLUSTER SET-CONFIG-EPOCH"));
        self.todo.update_state = true;
        self.save_later(false);
        self.finish(now);
        Ok(())
    }
}
