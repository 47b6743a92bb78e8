//! Slot migrations during faults: with SETSLOT like redis-cli, with MIGRATESLOTS, and between two cores of a process.
//!
//! The parts of the server around the cluster state machine are simulated in a simple form. SETSLOT goes to the
//! replicas first, the two sides of a migration communicate over a connection that breaks if either dies, and a
//! handover between cores uses messages. The tool can reach every node. It may stop after any step, and if it does not
//! get a reply, it tries again or gives up.
//!
//! Each slot in a migration has two keys, so that it can be half moved. MIGRATE, a change of owner and replication
//! determine which nodes have them. At the end, the owner of the slot must have both (after the repair by `fix`, as the
//! tool would do it). The exceptions are named below, and a run counts the slots that need them.
//!
//! Migrations have their own random generator, so that they do not change the course of a seed otherwise.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use base::{NodeId, Slot};
use cluster::{Cluster, MoveNote, Owner, Random, SetSlot, SlotSet};

use crate::world::{Event, World};

/// `cluster-manual-failover-timeout`: maximum time that a source pauses for its target, ms.
const PAUSE_MS: u64 = 5000;
/// The keys of each slot.
pub(crate) const KEYS: [u8; 2] = [0, 1];

// The reasons for which a slot may end without its keys.
pub(crate) const NOT_AWAITED: &str = "a replica takes over for which the move has not waited";
const BETWEEN_CORES: &str = "only the server simulator moves keys between cores";

/// The state of all migrations.
#[derive(Debug)]
pub struct Moves {
    pub(crate) random: Random,
    /// Slots that have ever been in a migration.
    pub(crate) touched: SlotSet,
    /// Slots among them that may lose keys, with the first reason.
    pub(crate) exceptions: BTreeMap<Slot, &'static str>,
    /// The keys of these slots, by node. A replica shares the set of its master, which it takes at every tick.
    pub(crate) keys: Vec<Rc<BTreeSet<(Slot, u8)>>>,
    /// For each node: the master whose open slots it knows as a replica, and since when.
    pub(crate) informed: Vec<Option<(NodeId, u64)>>,
    /// For each node: the slots that moved into or out of its shard without waiting for it, since it was last in sync.
    pub(crate) missed: Vec<SlotSet>,
    /// Slots in an unfinished migration. No other migration may use them. With the standard protocol, two tools at once
    /// can lose a slot: a late SETSLOT NODE of one may reach the node to which the other has moved the empty slot.
    busy: SlotSet,
}

impl Moves {
    /// No migrations yet, for this number of nodes.
    pub(crate) fn new(random: Random, nodes: usize) -> Moves {
        let [touched, busy] = std::array::from_fn(|_| SlotSet::default());
        let (keys, informed) = ((0..nodes).map(|_| Rc::default()).collect(), vec![None; nodes]);
        Moves {
            random,
            touched,
            exceptions: BTreeMap::new(),
            keys,
            informed,
            missed: vec![SlotSet::default(); nodes],
            busy,
        }
    }

    /// Whether a migration is unfinished.
    pub(crate) fn under_way(&self) -> bool {
        !self.busy.is_empty()
    }

    /// Notes that `slot` may lose keys.
    pub(crate) fn except(&mut self, slot: Slot, reason: &'static str) {
        self.exceptions.entry(slot).or_insert(reason);
    }

    /// Node `i` has become a replica in another shard, and has none of its keys yet.
    pub(crate) fn join_shard(&mut self, i: usize) {
        if let Some(missed) = self.missed.get_mut(i) {
            *missed = self.touched.clone();
        }
    }

    /// The number of keys of `slot` on node `i`.
    pub(crate) fn count(&self, i: usize, slot: Slot) -> u64 {
        KEYS.iter().filter(|key| self.keys[i].contains(&(slot, **key))).count() as u64
    }

    /// The keys of node `i`, to change them.
    pub(crate) fn keys_mut(&mut self, i: usize) -> &mut BTreeSet<(Slot, u8)> {
        Rc::make_mut(&mut self.keys[i])
    }

    /// Deletes the keys of `slots` on node `i`.
    pub(crate) fn delete(&mut self, i: usize, slots: &[Slot]) {
        if !self.keys[i].is_empty() {
            let gone: BTreeSet<&Slot> = slots.iter().collect();
            self.keys_mut(i).retain(|(slot, _)| !gone.contains(slot));
        }
    }
}

/// An event of a migration.
#[derive(Debug, Clone)]
pub(crate) enum Move {
    /// Start a migration.
    Next,
    /// The next command of the tool for a slot.
    ByHand { slot: Slot, source: usize, target: usize, step: usize },
    /// The next message between the two sides of a MIGRATESLOTS.
    Whole(Transfer, TransferStep),
    /// The source of a MIGRATESLOTS waits for the target's claim, until this time.
    AwaitClaim(Transfer, u64),
    /// The next message between two cores.
    Cores(Transfer, HandoverStep),
}

impl Move {
    fn slots(&self) -> Vec<Slot> {
        match self {
            Move::Next | Move::AwaitClaim(..) => Vec::new(),
            Move::ByHand { slot, .. } => vec![*slot],
            Move::Whole(transfer, _) | Move::Cores(transfer, _) => transfer.slots.clone(),
        }
    }
}

/// The slots of a migration, and the process generations of both sides. It fails if either process has restarted.
#[derive(Debug, Clone)]
pub(crate) struct Transfer {
    slots: Vec<Slot>,
    source: usize,
    target: usize,
    lives: (u32, u32),
    /// The source's epoch, which is part of a handover between cores.
    epoch: u64,
}

/// The next message of a MIGRATESLOTS.
#[derive(Debug, Clone, Copy)]
pub(crate) enum TransferStep {
    /// To the target: the source wants to start.
    Establish,
    /// To the source: all data has been sent, and it may pause.
    Pause,
    /// To the target: the source has paused, at this time.
    Paused(u64),
    /// To the source: the target requests the slots. Contains the time of the pause, the time at which the target
    /// learned of it, and its epoch.
    Requested(u64, u64, u64),
    /// To the target: it owns the slots. Contains the time at which it learned of the pause, and the epoch of the source.
    Granted(u64, u64),
    /// To the target: its replicas know of the grant. Contains the same.
    Offered(u64, u64),
}

/// The next step of a handover between cores.
#[derive(Debug, Clone, Copy)]
pub(crate) enum HandoverStep {
    Give,
    Arrive,
    Return,
    Taken,
}

impl World {
    /// Starts migrations, which continue as long as faults are injected.
    pub fn start_moves(&mut self, random: Random) {
        self.moves = Moves::new(random, self.nodes.len());
        self.push(self.now + 3000, Event::Move(Move::Next));
    }

    pub(crate) fn go_on_moving(&mut self, step: Move) {
        let slots = step.slots();
        let next = match step {
            Move::Next => {
                if self.faults_on {
                    self.begin_move();
                    let at = self.now + 20 + self.moves.random.below(800);
                    self.push(at, Event::Move(Move::Next));
                }
                return;
            }
            Move::ByHand { slot, source, target, step } => self.by_hand(slot, source, target, step),
            Move::Whole(transfer, stage) => {
                let next = self.as_a_whole(transfer.clone(), stage);
                if next.is_none() && matches!(stage, TransferStep::Requested(..) | TransferStep::Granted(..))
                {
                    self.drop_import(&transfer);
                }
                next
            }
            Move::AwaitClaim(transfer, until) => self.await_claim(transfer, until),
            Move::Cores(transfer, passage) => self.between_cores(transfer, passage),
        };
        match next {
            Some((at, next)) => self.push(at, Event::Move(next)),
            None => slots.iter().for_each(|slot| {
                self.moves.busy.remove(*slot);
            }),
        }
    }

    fn begin_move(&mut self) {
        let source = self.moves.random.below(self.nodes.len() as u64) as usize;
        let Some(brain) = self.nodes[source].cluster.as_ref().filter(|brain| brain.myself().is_master())
        else {
            return;
        };
        let owned = brain.myself().slots.iter().filter(|slot| !self.moves.busy.contains(*slot));
        let owned: Vec<Slot> = owned.collect();
        let masters = brain.nodes().filter(|node| node.is_master() && !node.is_failed() && !node.is_myself());
        let masters: Vec<(usize, bool)> = masters.map(|node| (self.by_id[&node.id], node.sibling)).collect();
        let random = &mut self.moves.random;
        let siblings: Vec<usize> = masters.iter().filter(|(_, sibling)| *sibling).map(|(i, _)| *i).collect();
        let to_sibling = !siblings.is_empty() && random.one_in(2);
        let targets = if to_sibling { siblings } else { masters.into_iter().map(|(i, _)| i).collect() };
        if targets.is_empty() || owned.is_empty() {
            return;
        }
        let target = targets[random.below(targets.len() as u64) as usize];
        let first = random.below(owned.len() as u64) as usize;
        let by_hand = !to_sibling && random.one_in(2);
        // Replicas would miss a table that changes hands, so the server copies the keys.
        let is_handover = to_sibling && !brain.has_replicas();
        let slots = match random.below(12) {
            0 if !by_hand => owned, // including its last slot, which makes it a replica
            1..=4 if !by_hand => owned[first..].iter().take(8).copied().collect(),
            _ => vec![owned[first]],
        };
        self.touch(&slots, source, is_handover);
        slots.iter().for_each(|slot| {
            self.moves.busy.insert(*slot);
        });
        self.outcome.moves += 1;
        let lives = (self.nodes[source].life, self.nodes[target].life);
        let step = match by_hand {
            true => Move::ByHand { slot: slots[0], source, target, step: 0 },
            false if is_handover => {
                Move::Cores(Transfer { slots, source, target, lives, epoch: 0 }, HandoverStep::Give)
            }
            false => {
                Move::Whole(Transfer { slots, source, target, lives, epoch: 0 }, TransferStep::Establish)
            }
        };
        self.push(self.now, Event::Move(step));
    }

    /// Starts tracking the keys of these slots. The owner has them, its replicas, and nodes of the shard of `source`
    /// that are down.
    fn touch(&mut self, slots: &[Slot], source: usize, is_handover: bool) {
        let shard = |i: usize, of: usize| {
            let brain = self.nodes[i].cluster.as_ref()?;
            brain.find_node(self.nodes[of].id).map(|node| node.shard_id)
        };
        // The source may have missed that a node joined its shard.
        let is_member = |i: usize| (0..self.nodes.len()).any(|seer| shard(seer, i) == shard(source, source));
        let down = |i: &usize| self.nodes[*i].cluster.is_none() && is_member(*i);
        let down: Vec<usize> = (0..self.nodes.len()).filter(down).collect();
        for &slot in slots {
            if is_handover {
                self.moves.except(slot, BETWEEN_CORES);
            }
            if !self.moves.touched.insert(slot) {
                continue;
            }
            let has = |brain: &Cluster| match brain.owner(slot) {
                Owner::Me => true,
                Owner::Node(node) => brain.myself().master == Some(node),
                Owner::None => false,
            };
            let up = (0..self.nodes.len()).filter(|i| self.nodes[*i].cluster.as_ref().is_some_and(has));
            for i in up.chain(down.iter().copied()) {
                self.moves.keys_mut(i).extend(KEYS.map(|key| (slot, key)));
            }
            for (keys, missed) in self.moves.keys.iter().zip(&mut self.moves.missed) {
                if !keys.contains(&(slot, KEYS[0])) {
                    missed.insert(slot);
                }
            }
        }
        self.checks.moved = self.moves.touched.bits();
    }

    fn soon(&mut self) -> u64 {
        let random = &mut self.moves.random;
        let delay = if random.one_in(4) { random.below(3000) } else { random.below(20) };
        self.now + 1 + delay
    }

    /// Runs one command of the tool: IMPORTING, MIGRATING, MIGRATE for each key, then NODE on all nodes, starting with
    /// the target.
    fn by_hand(&mut self, slot: Slot, source: usize, target: usize, step: usize) -> Option<(u64, Move)> {
        if self.moves.random.one_in(30) {
            return None; // the tool dies
        }
        let (from, to) = (self.nodes[source].id, self.nodes[target].id);
        let (asked, others_from) = (|i: usize| Some(i), 4 + KEYS.len());
        let asked = match step {
            0 | 4 => asked(target),
            step if step < others_from => asked(source),
            step => (0..self.nodes.len()).filter(|i| *i != source && *i != target).nth(step - others_from),
        }?;
        let again = |step| Move::ByHand { slot, source, target, step };
        if self.nodes[asked].stopped {
            return Some((self.now + 100, again(step)));
        }
        let done = match step {
            0 => !self.is_on_the_move(slot) && self.set_slot(asked, slot, SetSlot::Importing(from)),
            1 => self.set_slot(asked, slot, SetSlot::Migrating(to)),
            2 | 3 => self.migrate_key(slot, KEYS[step - 2], source, target),
            _ => self.set_slot(asked, slot, SetSlot::Node(to)) || step >= others_from,
        };
        let unheard = self.moves.random.one_in(30);
        let step = match (done, unheard) {
            (false, _) => return None, // the command failed, so the tool stops
            (true, true) if step < others_from => step,
            _ => step + 1,
        };
        Some((self.soon(), again(step)))
    }

    /// Runs CLUSTER SETSLOT on node `i`, and on its replicas first. Returns false if it is refused or the node is down.
    pub(crate) fn set_slot(&mut self, i: usize, slot: Slot, action: SetSlot) -> bool {
        let keys = self.moves.count(i, slot);
        // The server refuses it during an atomic migration.
        let allowed = |brain: &Cluster| {
            !brain.is_granted(slot) && brain.check_set_slot(slot, action, keys, false).is_ok()
        };
        if !self.nodes[i].cluster.as_ref().is_some_and(allowed) || !self.replicas_follow(i, &[slot]) {
            return false;
        }
        let attached = self.attached_to(i);
        // A replica that lags finds the command in the stream, ahead of the keys.
        for (j, informed) in self.moves.informed.iter_mut().enumerate() {
            informed.take_if(|(master, _)| *master == self.nodes[i].id && !attached.contains(&j));
        }
        for j in attached {
            let keys = self.moves.count(j, slot);
            self.with(j, |brain, now| {
                let _ = brain.set_slot(slot, action, keys, true, now);
            });
            self.finish_saves(j);
        }
        if self.faults_on && self.moves.random.one_in(60) {
            let host = self.moves.random.one_in(2);
            self.crash_process(self.nodes[i].process, host);
            return false;
        }
        let mut done = false;
        self.with(i, |brain, now| done = brain.set_slot(slot, action, keys, false, now).is_ok());
        self.finish_saves(i);
        self.note_claims(i);
        done && self.nodes[i].cluster.is_some()
    }

    /// Runs MIGRATE for one key. The target accepts it if it owns or imports the slot.
    fn migrate_key(&mut self, slot: Slot, key: u8, source: usize, target: usize) -> bool {
        let serves = |brain: &Cluster| brain.owner(slot) == Owner::Me && brain.myself().is_master();
        let lists_keys =
            |brain: &Cluster| brain.migrating_to(slot).is_some() && !brain.is_replaced_as_source(slot);
        let here = |brain: &Cluster| serves(brain) || lists_keys(brain);
        // Like any write, RESTORE gets CLUSTERDOWN unless the state is ok.
        let takes =
            |brain: &Cluster| brain.is_ok() && (serves(brain) || brain.importing_from(slot).is_some());
        let can = |i: usize, may: &dyn Fn(&Cluster) -> bool| {
            let node = &self.nodes[i];
            node.runs() && node.cluster.as_ref().is_some_and(|brain| brain.myself().is_master() && may(brain))
        };
        let talk = self.net.connected(self.nodes[source].process, self.nodes[target].process);
        if !talk || !can(source, &here) || !can(target, &takes) {
            return false;
        }
        if !self.replicas_follow(target, &[slot]) || !self.replicas_follow(source, &[slot]) {
            return false;
        }
        if self.moves.keys[source].contains(&(slot, key)) {
            self.moves.keys_mut(target).insert((slot, key));
            self.share_keys(target);
            self.moves.keys_mut(source).remove(&(slot, key));
            self.share_keys(source);
        }
        true
    }

    /// Whether any node has `slot` open. The tool requires that to be fixed first.
    fn is_on_the_move(&self, slot: Slot) -> bool {
        let open = |brain: &Cluster| brain.migrating_to(slot).or(brain.importing_from(slot)).is_some();
        self.nodes.iter().filter_map(|node| node.cluster.as_ref()).any(open)
    }

    fn is_open(&self, i: usize) -> bool {
        self.nodes[i].cluster.as_ref().is_some_and(Cluster::has_open_slots)
    }

    fn as_a_whole(&mut self, transfer: Transfer, stage: TransferStep) -> Option<(u64, Move)> {
        let Transfer { slots, source, target, .. } = &transfer;
        let (source, target) = (*source, *target);
        // The migration is cancelled, or its connection is lost.
        if self.moves.random.one_in(30) || !self.both_live(&transfer) {
            return None;
        }
        let hears =
            if matches!(stage, TransferStep::Pause | TransferStep::Requested(..)) { source } else { target };
        let talk = self.net.connected(self.nodes[source].process, self.nodes[target].process);
        if !talk || !self.nodes[hears].runs() || self.nodes[hears].cluster.as_ref()?.may_be_replaced() {
            return Some((self.now + 50, Move::Whole(transfer, stage)));
        }
        let brain = self.nodes[hears].cluster.as_ref()?;
        let from = self.nodes[source].id;
        let agrees = |slot: &Slot| match brain.owner(*slot) {
            Owner::Me => hears == source,
            Owner::Node(node) => hears == target && brain.node(node).is_some_and(|node| node.id == from),
            Owner::None => false,
        };
        if !brain.myself().is_master() || !slots.iter().all(agrees) {
            return None;
        }
        let now = self.now;
        let next = match stage {
            TransferStep::Establish if brain.has_open_slots() || self.is_open(source) => return None,
            // The server refuses a second migration until the first has ended.
            TransferStep::Pause if slots.iter().any(|slot| brain.is_granted(*slot)) => return None,
            TransferStep::Establish => {
                self.with(target, |brain, _| _ = brain.forget_offers(&slots.iter().copied().collect()));
                self.tell_replicas(target, MoveNote::Copying, slots);
                TransferStep::Pause
            }
            TransferStep::Pause => TransferStep::Paused(now),
            TransferStep::Paused(_) | TransferStep::Requested(..) if !self.replicas_follow(hears, slots) => {
                return None;
            }
            TransferStep::Paused(since) => {
                let epoch = self.nodes[target].cluster.as_ref()?.myself().config_epoch;
                self.moves.delete(target, slots);
                let keys = slots.iter().flat_map(|slot| KEYS.map(|key| (*slot, key)));
                let had: Vec<(Slot, u8)> = keys.filter(|key| self.moves.keys[source].contains(key)).collect();
                self.moves.keys_mut(target).extend(had);
                self.share_keys(target);
                TransferStep::Requested(since, now, epoch)
            }
            TransferStep::Requested(since, ..) if now - since > PAUSE_MS / 2 => return None,
            TransferStep::Requested(since, heard, epoch) => {
                let to = self.nodes[target].id;
                let epoch = epoch.max(self.nodes[source].cluster.as_ref()?.myself().config_epoch);
                self.with(source, |brain, now| brain.prepare_grant(&slots.iter().copied().collect(), now));
                self.finish_saves(source);
                self.with(source, |brain, _| brain.note_request(&slots.iter().copied().collect(), to, epoch));
                self.tell_replicas(source, MoveNote::Requested(to, epoch), slots);
                self.tell_replicas(source, MoveNote::Granted(to), slots);
                let mut must_lapse = false;
                self.with(source, |brain, now| must_lapse = brain.grant_slots(slots, to, now));
                self.finish_saves(source);
                let until = if must_lapse { u64::MAX } else { since + PAUSE_MS };
                self.push(now + 1, Event::Move(Move::AwaitClaim(transfer.clone(), until)));
                TransferStep::Granted(heard, epoch)
            }
            TransferStep::Granted(heard, _) | TransferStep::Offered(heard, _)
                if now - heard > PAUSE_MS / 4 =>
            {
                return None;
            }
            TransferStep::Granted(heard, epoch) => {
                self.tell_replicas(target, MoveNote::Offered(from), slots);
                self.replicas_follow(target, slots).then_some(TransferStep::Offered(heard, epoch))?
            }
            TransferStep::Offered(_, epoch) => {
                self.with(target, |brain, now| brain.take_granted_slots(slots, from, Some(epoch), now));
                self.note_claims(target);
                return None;
            }
        };
        Some((self.soon(), Move::Whole(transfer, next)))
    }

    /// Deletes the keys that the target has got, unless it serves them.
    fn drop_import(&mut self, Transfer { slots, target, lives, .. }: &Transfer) {
        let node = &self.nodes[*target];
        let is_left = |brain: &Cluster| brain.myself().is_master() && !brain.serves(slots[0]);
        if node.life == lives.1 && node.cluster.as_ref().is_some_and(is_left) {
            self.tell_replicas(*target, MoveNote::Dropped, slots);
            self.moves.delete(*target, slots);
            self.share_keys(*target);
        }
    }

    fn await_claim(&mut self, transfer: Transfer, until: u64) -> Option<(u64, Move)> {
        let node = &self.nodes[transfer.source];
        let brain = node.cluster.as_ref().filter(|_| node.life == transfer.lives.0)?;
        if node.stopped
            || self.now < until
                && transfer.slots.iter().any(|slot| brain.serves(*slot) && brain.is_granted(*slot))
        {
            return Some((self.now + 5, Move::AwaitClaim(transfer, until)));
        }
        let mut must_lapse = false;
        self.with(transfer.source, |brain, now| must_lapse = brain.grant_declined(transfer.slots[0], now));
        if must_lapse && until < u64::MAX {
            return Some((self.now + 5, Move::AwaitClaim(transfer, u64::MAX)));
        }
        self.with(transfer.source, |brain, now| brain.end_grant(&transfer.slots, now));
        None
    }

    fn between_cores(&mut self, mut transfer: Transfer, passage: HandoverStep) -> Option<(u64, Move)> {
        if !self.both_live(&transfer) {
            return None; // the process died
        }
        let Transfer { slots, source, target, epoch, .. } = &mut transfer;
        let (source, target) = (*source, *target);
        let (from, to) = (self.nodes[source].id, self.nodes[target].id);
        let acts = if matches!(passage, HandoverStep::Arrive) { target } else { source };
        if self.nodes[acts].stopped {
            return Some((self.now + 10, Move::Cores(transfer, passage)));
        }
        let has_replicas = self.nodes[acts].cluster.as_ref()?.has_replicas();
        let next = match passage {
            HandoverStep::Give if has_replicas => None,
            HandoverStep::Give => {
                let mut given = false;
                self.with(source, |brain, now| given = brain.give_slots(slots, to, now).is_ok());
                *epoch = self.nodes[source].cluster.as_ref().map_or(0, Cluster::current_epoch);
                given.then_some(HandoverStep::Arrive)
            }
            HandoverStep::Arrive => {
                if self.nodes[target].cluster.as_ref()?.myself().is_master() && !has_replicas {
                    self.with(target, |brain, now| {
                        brain.raise_current_epoch(*epoch);
                        brain.take_slots(slots, from, now);
                    });
                    self.finish_saves(target);
                    Some(HandoverStep::Taken)
                } else {
                    Some(HandoverStep::Return)
                }
            }
            HandoverStep::Return => {
                self.with(source, |brain, now| brain.take_slots(slots, to, now));
                None
            }
            HandoverStep::Taken => {
                self.with(source, |brain, now| brain.slots_were_taken(now));
                None
            }
        };
        self.note_claims(acts);
        let at = self.now + self.moves.random.below(3);
        next.map(|next| (at, Move::Cores(transfer, next)))
    }

    fn both_live(&self, transfer: &Transfer) -> bool {
        let lives = |i: usize, life: u32| self.nodes[i].life == life && self.nodes[i].cluster.is_some();
        lives(transfer.source, transfer.lives.0) && lives(transfer.target, transfer.lives.1)
    }
}
