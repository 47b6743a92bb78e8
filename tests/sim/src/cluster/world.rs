//! The event queue and the effect of each event.

use std::collections::{BTreeMap, VecDeque};

use base::NodeId;
use cluster::{BalanceMode, Cluster, ConnectFailure, Effect, Random, Replication, SiblingMessage};
use foldhash::HashMap;

use crate::checks::Checks;
use crate::disk::PendingMessage;
use crate::faults::Fault;
use crate::moves::{Move, Moves};
use crate::network::{ConnId, Network, Segment, Socket};
use crate::node::{SimNode, Waiting};
use crate::setup::Options;
use crate::switches::SimSwitch;

/// The result of a run.
#[derive(Debug, Clone, Default)]
pub struct Outcome {
    /// Number of processed events.
    pub events: u64,
    /// Duration in virtual time, ms.
    pub virtual_ms: u64,
    /// Number of failovers.
    pub promotions: u64,
    /// Number of started slot migrations.
    pub moves: u64,
    /// By the exception that covers them: the number of slots that were in a migration, and of those that lack keys.
    pub moved_slots: BTreeMap<&'static str, (u64, u64)>,
    /// Number of writes of `nodes.conf`.
    pub writes: u64,
    /// Number of nodes in these.
    pub written_lines: u64,
    /// Number of injected faults.
    pub faults: u64,
    /// Time until convergence after the last fault, ms.
    pub healed_in_ms: u64,
    /// Longest time that a master continued to serve after it lost the majority, in percent of the node timeout.
    pub minority_percent: u64,
}

#[derive(Debug)]
pub(crate) enum Event {
    Tick(usize),
    /// The switch of the process of this node runs.
    Switch(usize),
    Notices(usize),
    ConnectArrives(ConnId),
    Connected(ConnId),
    ConnectFails(ConnId, ConnectFailure),
    Arrives(ConnId, usize, Segment),
    Sibling {
        to: usize,
        life: u32,
        from: NodeId,
        message: SiblingMessage,
    },
    Paused {
        node: usize,
        life: u32,
    },
    Saved {
        node: usize,
        life: u32,
        number: u64,
    },
    Fault(Fault),
    Move(Move),
}

/// The whole simulated cluster.
pub struct World {
    /// Its options.
    pub options: Options,
    /// Virtual time, ms.
    pub now: u64,
    /// The main random generator.
    pub random: Random,
    /// A separate random generator for disks, so that they do not change the other events.
    pub(crate) disk: Random,
    /// All nodes.
    pub nodes: Vec<SimNode>,
    /// The switches of the running processes that have one.
    pub(crate) switches: BTreeMap<usize, SimSwitch>,
    /// The network.
    pub net: Network,
    /// The state of the invariant checks.
    pub checks: Checks,
    /// The state of slot migrations.
    pub(crate) moves: Moves,
    /// Counters.
    pub outcome: Outcome,
    /// Whether faults are being injected.
    pub faults_on: bool,
    pub(crate) by_address: HashMap<(String, u16), usize>,
    pub(crate) by_id: HashMap<NodeId, usize>,
    /// The events of each millisecond, in their order.
    queue: BTreeMap<u64, VecDeque<Event>>,
}

/// Runs the simulation for a seed.
///
/// # Errors
/// A description of the violated invariant.
pub fn run_seed(seed: u64, options: Options) -> Result<Outcome, String> {
    let mut world = World::whole(options, Random::from_number(seed));
    world.start_faults();
    if world.options.moves {
        world.start_moves(Random::from_number(seed ^ 0x510_7500));
    }
    let until = world.options.fault_ms;
    world.run(until)?;
    world.end_faults();
    let healed_at = world.now;
    world.run_until_whole()?;
    world.outcome.healed_in_ms = world.now - healed_at;
    if world.options.moves {
        // SETSLOT is refused while a replica synchronizes, so the operator tries again.
        for wait_ms in [1000, 4000] {
            world.fix_slots();
            world.run(world.now + wait_ms)?;
        }
        world.await_answers_about_keys()?;
        world.run_until_whole()?;
        if let Some(why) = world.wrong_after_moves() {
            return Err(format!("after the repair: {why}"));
        }
    }
    world.outcome.virtual_ms = world.now;
    world.outcome.minority_percent = world.checks.longest_in_minority * 100 / world.options.node_timeout;
    Ok(world.outcome)
}

/// Maximum number of events per node at the same instant. More mean an endless exchange of messages.
const AT_ONCE_MAX: u64 = 25_000;

impl World {
    /// Creates a world without nodes.
    pub fn empty(options: Options, random: Random, hosts: usize) -> World {
        let disk = Random::from_number(random.clone().next());
        World {
            options,
            now: 0,
            random,
            disk,
            nodes: Vec::new(),
            switches: BTreeMap::new(),
            net: Network::new(hosts),
            checks: Checks::default(),
            moves: Moves::new(Random::from_number(0), 0),
            outcome: Outcome::default(),
            faults_on: false,
            by_address: HashMap::default(),
            by_id: HashMap::default(),
            queue: BTreeMap::new(),
        }
    }

    pub(crate) fn push(&mut self, at: u64, event: Event) {
        self.queue.entry(at).or_default().push_back(event);
    }

    /// Runs until the cluster has converged and no slot migration is unfinished.
    fn run_until_whole(&mut self) -> Result<(), String> {
        let deadline = self.now + self.options.heal_ms;
        loop {
            self.run(self.now + 500)?;
            match self.not_converged() {
                None if !self.moves.under_way() => return Ok(()),
                Some(why) if self.now >= deadline => {
                    for (i, node) in self.nodes.iter().enumerate() {
                        self.trace(|_| format!("node {i} ends with:\n{}", node.conf));
                    }
                    return Err(format!("no convergence: {why}"));
                }
                None | Some(_) => {}
            }
        }
    }

    /// Processes all events up to `until`.
    ///
    /// # Errors
    /// The first violated invariant.
    pub fn run(&mut self, until: u64) -> Result<(), String> {
        let mut at_once = 0;
        while let Some(mut first) = self.queue.first_entry().filter(|first| *first.key() <= until) {
            let at = *first.key();
            let Some(event) = first.get_mut().pop_front() else {
                first.remove();
                continue;
            };
            at_once = if at == self.now { at_once + 1 } else { 0 };
            if at_once > AT_ONCE_MAX * self.nodes.len() as u64 {
                return Err(format!("at {} ms: nodes keep answering each other without end", self.now));
            }
            self.now = at;
            self.outcome.events += 1;
            self.trace(|_| format!("{:?}", Brief(&event)));
            if let Some(node) = self.work(event).filter(|_| self.options.fault_ms > 0) {
                self.check(node).map_err(|why| format!("at {} ms: {why}", self.now))?;
            }
        }
        self.now = until;
        Ok(())
    }

    /// Prints an event if tracing is on.
    pub(crate) fn trace(&self, what: impl FnOnce(&World) -> String) {
        if self.options.trace {
            eprintln!("{} {}", self.now, what(self));
        }
    }

    /// Processes one event. Returns the node it affected.
    fn work(&mut self, event: Event) -> Option<usize> {
        match event {
            Event::Tick(i) => self.tick(i),
            Event::Switch(i) => {
                self.run_switch(i);
                None
            }
            Event::Notices(i) => self.take_notices(i),
            Event::ConnectArrives(conn) => self.connect_arrives(conn),
            Event::Connected(conn) => self.connected(conn),
            Event::ConnectFails(conn, failure) => self.connect_fails(conn, failure),
            Event::Arrives(conn, end, parcel) => self.arrives(conn, end, parcel),
            Event::Sibling { to, life, from, message } => {
                if self.nodes[to].life != life || self.nodes[to].cluster.is_none() {
                    return None;
                }
                if self.nodes[to].stopped {
                    self.nodes[to].waiting.push(Waiting::Sibling(from, message));
                    return None;
                }
                self.with(to, |brain, now| brain.handle_sibling(from, message, now));
                Some(to)
            }
            Event::Paused { node, life } => {
                if self.nodes[node].life != life || !self.nodes[node].runs() {
                    return None;
                }
                let (offset, master_last_seen) = (self.nodes[node].offset, self.nodes[node].master_last_seen);
                let replication = Replication { offset, master_last_seen, ..Replication::default() };
                self.with(node, |brain, now| brain.clients_paused(replication, now));
                Some(node)
            }
            Event::Saved { node, life, number } => self.disk_answers(node, life, number),
            Event::Move(step) => {
                self.go_on_moving(step);
                None
            }
            Event::Fault(fault) => {
                self.apply(fault);
                None
            }
        }
    }

    fn tick(&mut self, i: usize) -> Option<usize> {
        if self.nodes[i].tick_at != self.now {
            return None; // replaced by an earlier deadline
        }
        self.nodes[i].tick_at = u64::MAX;
        if !self.nodes[i].runs() {
            return None;
        }
        self.replicate(i);
        self.take_notices(i);
        let doubted = self.slots_to_reclaim(i);
        self.with(i, |brain, now| brain.tick(now));
        self.check_reclaimed(i, doubted);
        if !self.nodes[i].config.standard_elections {
            let mode = BalanceMode::Restore(self.options.node_timeout);
            self.with(i, |brain, now| brain.balance_roles(mode, true, now));
        }
        self.sync(i);
        Some(i)
    }

    /// Advances the simulated replication of a node.
    fn replicate(&mut self, i: usize) {
        let (now, clock) = (self.now, self.nodes[i].clock(self.now));
        let node = &self.nodes[i];
        let Some(brain) = &node.cluster else { return };
        if brain.myself().is_master() {
            if brain.is_ok() && now >= node.paused_until {
                let written = self.random.below(20) as i64;
                self.nodes[i].offset += written;
            }
            return;
        }
        let Some((master, synced_at)) = node.following else { return };
        let Some(m) = self.by_id.get(&master).copied() else { return };
        let reachable = self.nodes[m].runs() && self.net.connected(node.process, self.nodes[m].process);
        let refuses = self.nodes[m].cluster.as_ref().is_some_and(Cluster::may_be_stale);
        let in_step = reachable && !refuses && now >= synced_at;
        self.nodes[i].in_step = in_step;
        if in_step {
            self.nodes[i].offset = self.nodes[m].offset;
            self.nodes[i].master_last_seen = clock;
        }
        self.follow_moves(i, m, in_step);
    }

    /// Calls the cluster state machine of a node and carries out its effects.
    pub fn with(&mut self, i: usize, call: impl FnOnce(&mut Cluster, u64)) {
        let clock = self.nodes[i].clock(self.now);
        self.nodes[i].report_replication();
        let Some(brain) = &mut self.nodes[i].cluster else { return };
        call(brain, clock);
        let mut saved = false;
        while let Some(effect) = self.nodes[i].cluster.as_mut().and_then(Cluster::poll_effect) {
            if self.faults_on && self.random.one_in(200_000) && !self.is_starting(i) {
                // A crash between two effects: the remaining ones are lost. If the claim was already saved, others will
                // learn of it.
                if saved {
                    self.note_claims(i);
                }
                match self.options.moves || self.options.trunks {
                    true => self.crash_process(self.nodes[i].process, false),
                    false => self.crash(i, false),
                }
                return;
            }
            saved |= matches!(effect, Effect::SaveConfig { .. });
            self.perform(i, effect);
        }
        let Some(brain) = &self.nodes[i].cluster else { return };
        let due = self.nodes[i].world_time(brain.next_deadline()).max(self.now + 1);
        if due < self.nodes[i].tick_at {
            self.nodes[i].tick_at = due;
            self.push(due, Event::Tick(i));
        }
    }

    fn perform(&mut self, i: usize, effect: Effect) {
        match effect {
            Effect::Connect { link, ip, port } => self.connect(i, Socket::Link(link), &ip, port),
            Effect::Send { link, bytes } => self.send_when_saved(i, PendingMessage::Packet(link, bytes)),
            Effect::Close { link } => self.close(i, Socket::Link(link)),
            Effect::Switch(order) if order.awaits_save() => {
                self.send_when_saved(i, PendingMessage::Order(order))
            }
            Effect::Switch(order) => self.order(i, order),
            Effect::Sibling { to, message } => self.send_when_saved(i, PendingMessage::Message(to, message)),
            Effect::SaveConfig { .. } if self.options.fault_ms == 0 && self.options.disk_ms == 0 => {}
            Effect::SaveConfig { save } => self.save(i, save),
            Effect::BecomeReplicaOf { id, full_sync, .. } => {
                let wait = if full_sync { 100 + self.random.below(400) } else { 5 };
                if full_sync {
                    self.nodes[i].offset = 0;
                    self.moves.join_shard(i);
                }
                // As in the server, a node that may lack keys is not elected before it has heard its new master.
                if self.options.moves {
                    self.nodes[i].master_last_seen = 0;
                }
                self.nodes[i].following = Some((id, self.now + wait));
            }
            Effect::ContinueAsMaster
            | Effect::Overrule(_)
            | Effect::KeepCopy
            | Effect::HoldRepliesUntilSaved => {}
            Effect::BecomeMaster => {
                if let Some((master, _)) = self.nodes[i].following.take() {
                    self.promoted_with_keys(i, master);
                }
                self.outcome.promotions += 1;
            }
            Effect::PauseClients { until } => {
                self.nodes[i].paused_until = until.map_or(u64::MAX, |until| self.nodes[i].world_time(until));
                let life = self.nodes[i].life;
                self.push(self.now + 1, Event::Paused { node: i, life });
            }
            Effect::ResumeClients => self.nodes[i].paused_until = 0,
            Effect::Log { text, .. } => self.trace(|_| format!("node {i}: {text}")),
            Effect::DeleteKeys(slots) if self.options.moves => {
                self.trace(|_| format!("node {i} deletes the keys of {slots:?}"));
                self.moves.delete(i, &slots);
            }
            Effect::TellReplicas(note, slots) => self.tell_replicas(i, note, &Vec::from_iter(slots.iter())),
            Effect::ReportKeys { to, slot } => {
                let has_keys = self.moves.count(i, slot) > 0;
                self.with(i, |brain, now| brain.report_keys(to, slot, has_keys, now));
            }
            Effect::ReplicateSetSlot(slot, action) => {
                for j in self.attached_to(i) {
                    let keys = self.moves.count(j, slot);
                    self.with(j, |brain, now| _ = brain.set_slot(slot, action, keys, true, now));
                }
            }
            Effect::DeleteKeys(_)
            | Effect::SlotsReleased(_)
            | Effect::SlotsMoved { .. }
            | Effect::FlushData
            | Effect::Publish { .. }
            | Effect::Module { .. } => {}
        }
    }
}

/// Formats an event briefly.
struct Brief<'a>(&'a Event);

impl std::fmt::Debug for Brief<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.0 {
            Event::Arrives(conn, end, Segment::Data(bytes)) => {
                write!(f, "Arrives({conn}, {end}, type {} of {} bytes)", bytes[13], bytes.len())
            }
            Event::Sibling { to, .. } => write!(f, "Sibling(to {to})"),
            other => other.fmt(f),
        }
    }
}
