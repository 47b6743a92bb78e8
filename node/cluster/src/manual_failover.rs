//! CLUSTER FAILOVER: an operator promotes a replica without losing a write.
//!
//! The replica asks its master to pause its clients (MFSTART). The master pauses them and sends the paused flag and
//! its offset in every packet. When the replica has processed the stream up to that offset, it asks for votes with a
//! flag that allows masters to vote although the old master is up. FORCE skips the master's pause; TAKEOVER skips the
//! vote too.
//!
//! The offset must be read after the pause is in effect; otherwise a write in between would be lost. So the pause is
//! an effect, and the master sends the paused flag only after the driver has called [`Cluster::clients_paused`] with
//! the offset at that moment.
//!
//! No clock ends the pause, because the replica may have won unheard (`unheard_win`).

use base::NodeId;
use base::probe::{self, Mark};

use crate::command_error::CommandError;
use crate::effects::Effect;
use crate::health::{DownReason, State};
use crate::node::{Node, NodeIndex};
use crate::state::{Cluster, Replication};
use crate::tick::TICK_MS;
use crate::unheard_win::Inquiry;
use crate::wire::{Body, Header, HeartbeatKind, own_flag};

/// The mode of CLUSTER FAILOVER.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FailoverMode {
    /// The default: the master pauses its clients first.
    Graceful,
    /// FORCE: without contacting the master.
    Force,
    /// TAKEOVER: without contacting the master and without a vote.
    Takeover,
}

/// Why a replica takes over.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) enum Cause {
    /// Its master has failed, or has asked for it.
    #[default]
    Master,
    Operator,
    Balance,
}

/// The state of a manual failover, on the master or the replica.
#[derive(Debug, Default)]
pub(crate) struct ManualFailover {
    /// When it times out; 0 when no manual failover is in progress.
    pub(crate) end: u64,
    /// On the master: the replica that takes over.
    pub(crate) replica: Option<NodeIndex>,
    /// On the master: whether clients are paused.
    pub(crate) paused: bool,
    /// On the master: whether it has restarted during the pause. Its data may then be of any age, so it announces no offset.
    pub(crate) has_restarted: bool,
    /// On the master: whether the only request was one for the balance.
    is_optional: bool,
    /// On the master: its pings to the voters since the timeout.
    pub(crate) inquiry: Inquiry,
    /// On the master: until when it may be reading packets that have waited during a stall.
    pub(crate) reads_old_until: u64,
    /// On the master: whether it has interrupted the pause, because it refuses all writes in a minority.
    is_cut_off: bool,
    /// On the replica: the master's offset at which its clients were paused.
    master_offset: Option<i64>,
    /// On the replica: whether it has had that offset, even if it doubts the pause by now.
    is_answered: bool,
    /// On the replica: whether it may start the election, because it has processed the stream up to that offset or
    /// FORCE was given.
    ready: bool,
    /// On the replica: whether it is `ready` because it has reached the offset of its paused master.
    relies_on_pause: bool,
    /// On the replica: whether the operator has given FORCE.
    pub(crate) is_forced: bool,
    /// On the replica: whether only the operator has asked for this failover. If the master has too, it will not
    /// synchronize this replica first, so FORCE must not wait for that.
    pub(crate) is_unasked: bool,
    /// On the replica: a replica with a lesser ID that has a manual failover too. If both went on asking, the votes would stay split.
    pub(crate) rival: Option<NodeId>,
    pub(crate) cause: Cause,
}

impl ManualFailover {
    pub(crate) fn in_progress(&self) -> bool {
        self.end != 0
    }

    /// On the replica: the timeout, if the master has paused its clients.
    pub(crate) fn end_of_pause(&self) -> Option<u64> {
        self.is_answered.then_some(self.end)
    }

    /// Whether the replica may ask for votes.
    pub(crate) fn can_start(&self, now: u64) -> bool {
        now <= self.end && self.ready
    }
}

impl Cluster {
    /// CLUSTER FAILOVER. `client` describes the calling client for the log.
    ///
    /// # Errors
    /// This node is not a replica, its master is unknown, or its master is down and the mode is the default.
    pub fn failover(&mut self, mode: FailoverMode, client: &str, now: u64) -> Result<(), CommandError> {
        if self.myself().is_master() {
            return Err(CommandError::FailoverOnMaster);
        }
        let master = self.myself().master.ok_or(CommandError::MasterUnknown)?;
        let row = &self.nodes[master];
        if mode == FailoverMode::Graceful && (row.is_failed() || (row.link.is_none() && !row.sibling)) {
            return Err(CommandError::MasterDown);
        }
        match mode {
            FailoverMode::Takeover => {
                self.log_notice(format!("Taking over the primary (user request from '{client}')."));
                if self.has_in_sync_set() {
                    self.log_warning(
                        "CLUSTER FAILOVER TAKEOVER asks no voter. If the primary is still running, it may \
                         acknowledge writes that are then lost."
                            .into(),
                    );
                }
                self.bump_epoch();
                self.manual.cause = Cause::Operator;
                self.take_over_from_master(now);
            }
            FailoverMode::Force => {
                self.log_notice(format!(
                    "Forced failover user request accepted (user request from '{client}')."
                ));
                self.start_forced_failover(now);
                (self.manual.is_forced, self.manual.cause) = (true, Cause::Operator);
                self.manual.is_unasked = true;
            }
            FailoverMode::Graceful => {
                self.log_notice(format!(
                    "Manual failover user request accepted (user request from '{client}')."
                ));
                self.start_graceful_failover(master, Cause::Operator, now);
                // Also if an election for another cause goes on.
                self.manual.cause = Cause::Operator;
            }
        }
        self.finish(now);
        Ok(())
    }

    /// Asks for votes without the master's pause. An order that is repeated keeps the votes of the first.
    pub(crate) fn start_forced_failover(&mut self, now: u64) {
        if !self.manual.can_start(now) {
            self.election.forget();
        }
        (self.manual.end, self.manual.ready) = (now + self.config.manual_failover_timeout, true);
        (self.manual.relies_on_pause, self.manual.rival, self.manual.is_unasked) = (false, None, false);
        self.todo.failover = true;
    }

    /// Asks the master to pause its clients, unless an earlier order has reached its election already.
    ///
    /// A failover for the balance gives up early: after a late win, the master could resume its writes before it has heard of it.
    pub(crate) fn start_graceful_failover(&mut self, master: NodeIndex, cause: Cause, now: u64) {
        if !self.manual.can_start(now) {
            self.election.forget();
            let (timeout, flag) = match cause {
                Cause::Balance => (self.config.manual_failover_timeout / 2, own_flag::OPTIONAL),
                Cause::Master | Cause::Operator => (self.config.manual_failover_timeout, 0),
            };
            self.manual = ManualFailover { end: now + timeout, cause, ..Default::default() };
            self.send_to(master, self.packet_with(0, Body::MfStart, |header| header.own_flags |= flag));
        }
    }

    /// Repeats an MFSTART that `node` has not answered, on a new link to it. The old link may have ended with the packet,
    /// which also happens when a trunk replaces it. The balance tries again by itself.
    pub(crate) fn repeat_failover_request(&mut self, node: NodeIndex, now: u64) {
        let ManualFailover { end, is_answered, ready, cause, .. } = self.manual;
        let awaits_master = self.myself().master == Some(node)
            && now <= end
            && !is_answered
            && !ready
            && !matches!(cause, Cause::Balance);
        let awaits_replica = end == 0 && self.successor().is_some_and(|(id, _)| id == self.nodes[node].id);
        if awaits_master || awaits_replica {
            probe::mark(Mark::FailoverRequestIsRepeated);
            self.send_to(node, self.packet(0, Body::MfStart));
        }
    }

    /// Handles MFSTART: a replica of this master requests a manual failover, or the master of this replica does.
    pub(crate) fn manual_failover_requested(&mut self, sender: NodeIndex, header: &Header, now: u64) {
        if header.master.is_none() {
            if self.myself().master == Some(sender) {
                self.asked_to_take_over(sender, now);
            }
            return;
        }
        if self.nodes[sender].master != Some(self.me) || self.myself().is_replica() {
            return;
        }
        // Redis 8 knows nothing of the import, and hides the keys of other shards from a repair.
        if self.nodes[sender].secret.is_some() && !self.slots.importing.is_empty() {
            let label = self.nodes[sender].label();
            return self.log_warning(format!(
                "Manual failover to replica {label} refused: it would lose the keys of the slots that I'm importing."
            ));
        }
        self.manual.is_optional = header.own_flags & own_flag::OPTIONAL != 0 && !self.manual.in_progress();
        // A pause in force goes on: a replica may have its offset already, and would lose any later write.
        self.manual.end = now + self.config.manual_failover_timeout;
        // Whether the offset means anything to another replica is for the driver to say.
        self.manual.paused &= self.manual.replica == Some(sender);
        (self.manual.replica, self.manual.inquiry) = (Some(sender), Inquiry::default());
        (self.manual.is_cut_off, self.manual.has_restarted) = (false, false);
        self.effects.push_back(Effect::PauseClients { until: None });
        self.save_pause();
        let label = self.nodes[sender].label();
        self.log_routine(format!("Manual failover requested by replica {label}."));
    }

    /// The replica for which the pause must outlast a restart, because it may still win, or have won unheard. With an
    /// in-sync set, a master confirms nothing without that replica anyway.
    pub(crate) fn paused_for(&self) -> Option<NodeId> {
        self.manual.replica.filter(|_| !self.has_in_sync_set()).map(|replica| self.nodes[replica].id)
    }

    /// Nothing waits for the disk: a failover must still be able to replace a master that cannot write.
    fn save_pause(&mut self) {
        if self.paused_for().is_some() {
            self.save_later(false);
        }
    }

    /// Goes on with the pause for `replica` that `nodes.conf` tells of.
    pub(crate) fn restore_pause(&mut self, replica: NodeId, now: u64) {
        let Some(index) = self.nodes.find(replica).filter(|_| self.myself().is_master()) else { return };
        probe::mark(Mark::PauseOutlastsRestart);
        let (end, label) = (now + self.config.manual_failover_timeout, self.nodes[index].label());
        self.manual = ManualFailover {
            end,
            replica: Some(index),
            paused: true,
            has_restarted: true,
            ..Default::default()
        };
        self.effects.push_back(Effect::PauseClients { until: None });
        self.log_routine(format!("Writes stay paused for the manual failover to replica {label}."));
    }

    /// Ends a restored pause if a packet shows that the replica is not asking for votes. To begin an election later, it
    /// would need the offset of this master, which announces none after a restart.
    pub(crate) fn review_restored_pause(&mut self, sender: NodeIndex, header: &Header) {
        let has_given_up = self.nodes[sender].is_ringmaster && !self.nodes[sender].stands;
        let is_awaited = self.manual.has_restarted && self.manual.replica == Some(sender);
        if is_awaited && has_given_up && header.master == Some(self.my_id()) {
            self.log_routine("The replica has given up the manual failover.".into());
            self.reset_manual_failover();
        }
    }

    /// Whether this node takes part in a manual failover.
    pub fn is_failing_over(&self) -> bool {
        self.manual.in_progress()
    }

    /// Whether a replica waits for [`Cluster::clients_paused`].
    #[inline]
    pub fn awaits_pause(&self) -> bool {
        self.manual.replica.is_some() && !self.manual.paused
    }

    /// Whether a replica that has told this ID in its handshake may be the one that has asked for a manual failover. All
    /// servers that keep in-sync sets tell theirs.
    pub fn may_be_successor(&self, id: Option<NodeId>) -> bool {
        let successor = self.manual.replica.map(|replica| &self.nodes[replica]);
        successor.is_some_and(|node| id.map_or(node.lacks_sets, |id| id == node.id))
    }

    /// Called when the driver has paused writing clients. `replication` has the offset after the pause.
    pub fn clients_paused(&mut self, replication: Replication, now: u64) {
        self.set_replication(replication);
        if let Some(replica) = self.manual.replica {
            self.manual.paused = true;
            self.send_heartbeat(replica, HeartbeatKind::Ping, now);
        }
        self.finish(now);
    }

    /// Called on a replica that takes part in a manual failover when it has processed or synced more of its master's stream.
    pub fn stream_processed(&mut self, replication: Replication, now: u64) {
        self.set_replication(replication);
        self.todo.manual_failover = !self.manual.ready;
        self.finish(now);
    }

    /// The offset at which the predecessor of this master had paused for the failover, if it had.
    pub fn predecessor_paused_at(&self) -> Option<i64> {
        self.predecessor_paused_at
    }

    /// Ends the manual failover of a replica that takes over.
    pub(crate) fn complete_manual_failover(&mut self) {
        self.predecessor_paused_at = self.manual.master_offset;
        self.reset_manual_failover();
    }

    /// Stores the offset at which the master paused its clients.
    pub(crate) fn master_paused_at(&mut self, offset: i64) {
        if self.manual.end != 0 && self.manual.master_offset.is_none() {
            (self.manual.master_offset, self.manual.is_answered) = (Some(offset), true);
            self.todo.manual_failover = true;
            self.log_routine(format!(
                "Received replication offset for paused primary manual failover: {offset}"
            ));
        }
    }

    /// On the replica: starts the failover when the stream is processed up to the master's offset. Called again
    /// whenever the offset changes.
    pub(crate) fn continue_manual_failover(&mut self) {
        if self.manual.end == 0 || self.manual.ready {
            return;
        }
        // Without the stream, the offset may be of another history: that of the master before it restarted.
        let is_comparable = self.replication.link_up;
        let has_all =
            is_comparable && self.manual.master_offset.is_some_and(|at| self.replication.offset >= at);
        if has_all && self.replication.owes_fsync {
            // It would restart as the master without these writes, and overwrite its predecessor.
            probe::mark(Mark::FailoverAwaitsFsync);
        } else if has_all {
            (self.manual.ready, self.manual.relies_on_pause) = (true, true);
            self.todo.failover = true;
            self.log_routine("All primary replication stream processed, manual failover can start.".into());
        }
    }

    /// Called on a replica without its stream. A restart may end the pause, and a master that is still paused repeats its offset.
    pub(crate) fn doubt_pause(&mut self) {
        // With fewer voters, no automatic failover could follow if the master has voted and ended.
        if self.manual.relies_on_pause && self.size() > 2 {
            (self.manual.ready, self.manual.relies_on_pause) = (false, false);
        }
        self.manual.master_offset.take_if(|_| !self.manual.ready);
    }

    /// Cancels a manual failover that timed out.
    pub(crate) fn expire_manual_failover(&mut self, now: u64) {
        if self.has_missed_tick(now) {
            self.manual.reads_old_until = now + TICK_MS;
        }
        let is_overdue = self.manual.in_progress() && (now > self.manual.end || self.is_abandoned(now));
        if !is_overdue {
            self.manual.inquiry = Inquiry::default();
        } else if self.outbid_silent_replica(now) {
            self.log_warning("Manual failover timed out.".into());
            self.reset_manual_failover();
        }
        // Its clients should not wait for the end of a partition. It does not serve again before its next tick.
        let is_cut_off =
            is_overdue && self.manual.paused && self.state() == State::Fail(DownReason::Minority);
        if std::mem::replace(&mut self.manual.is_cut_off, is_cut_off) != is_cut_off {
            let effect =
                if is_cut_off { Effect::ResumeClients } else { Effect::PauseClients { until: None } };
            self.effects.push_back(effect);
        }
    }

    /// Whether the replica has failed during a failover for the balance, and can no longer win it.
    fn is_abandoned(&self, now: u64) -> bool {
        let is_gone = |node: &Node| node.is_failed() && now > node.data_received + self.config.node_timeout;
        self.manual.is_optional
            && now + self.config.manual_failover_timeout / 2 > self.manual.end
            && self.manual.replica.is_some_and(|replica| is_gone(&self.nodes[replica]))
    }

    pub(crate) fn reset_manual_failover(&mut self) {
        if self.manual.replica.is_some() {
            self.effects.push_back(Effect::ResumeClients);
            self.save_pause();
        }
        self.manual = ManualFailover::default();
    }
}
