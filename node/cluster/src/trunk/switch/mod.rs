//! The switch: the state machine that has the trunks of a process. Like [`crate::Cluster`], it does no I/O.
//!
//! After its calls, the driver takes the [`Action`]s. It takes the bytes of a connection whenever that can send, so what
//! the cores have ordered meanwhile shares one frame, one proof and one system call.
//!
//! The switch knows nothing of roles, slots or failures. It never answers a ping for a core.

mod calls;
mod connection;
mod dialer;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use base::NodeId;
use base::probe::{self, Mark};
use bytes::Bytes;

pub use self::calls::{Caller, Failure};
use self::connection::{Connection, Fault, Stage};
use self::dialer::Dialer;
use super::frame::{self, Item, Lane};
use super::{Ends, Heartbeat, Message, Miss, Notice, Order, Pulse, Report, Target, TrunkId};
use crate::access::{Key, Terms};
use crate::effects::Level;
use crate::links::{ConnectFailure, LinkId};
use crate::publish::ProcessId;

/// The least and the most time between heartbeats, ms.
const PERIOD_MS: (u64, u64) = (50, 1000);
/// The least time for which a silent or unused connection is kept, ms. The other end may have another node timeout.
const KEPT_MS: u64 = 5 * PERIOD_MS.1;
/// The same warning is not repeated within this time, ms.
const LOG_INTERVAL_MS: u64 = 60_000;

/// What the switch needs of the configuration: see [`crate::Cluster::switch_settings`].
#[derive(Debug, Clone)]
pub struct Settings {
    pub(crate) node_timeout: u64,
    pub(crate) ping_interval: u64,
    pub(crate) sendbuf_limit: usize,
    pub(crate) secrets: Vec<Key>,
    pub(crate) needs_proof: bool,
    /// The same two for the lane of calls.
    pub(crate) call_keys: Vec<Key>,
    pub(crate) calls_need_proof: bool,
    pub(crate) random: fn() -> u64,
}

impl Settings {
    fn terms(&self, ends: &Ends, lane: Lane) -> Terms<'_> {
        let (keys, needs_proof) = match lane {
            Lane::Calls => (&self.call_keys, self.calls_need_proof),
            Lane::Control | Lane::Messages => (&self.secrets, self.needs_proof),
        };
        Terms {
            is_dialer: !ends.is_inbound,
            needs_proof,
            wants_proof: true,
            accepted: keys,
            offered: keys,
            invitation: None,
            random: self.random,
        }
    }

    fn period(&self) -> u64 {
        (self.ping_interval / 4).clamp(PERIOD_MS.0, PERIOD_MS.1)
    }
}

/// What the driver has to do, in order.
#[derive(Debug, PartialEq, Eq)]
pub enum Action {
    /// Open a connection, then call [`Switch::connected`] or [`Switch::failed`].
    Connect(TrunkId, Target),
    /// Close a connection, or cancel its attempt. No call follows for it.
    Close(TrunkId),
    /// Pass a notice to [`crate::Cluster::handle_notices`] of these cores.
    Tell(Vec<u16>, Notice),
    /// Pass a message of this node to the cores that have subscribers: see [`crate::Cluster::accept_message`].
    Deliver(NodeId, Message),
    /// Pass a request to this core, and call [`Switch::reply`] once for it.
    Serve(u16, Caller, Bytes),
    /// End the call of [`Switch::ask`] that has this number.
    Answer(u64, Result<Bytes, Failure>),
    /// Write a log line.
    Log(Level, String),
}

/// The trunks of one process. Times are those of its cores.
#[derive(Debug)]
pub struct Switch {
    settings: Settings,
    process: ProcessId,
    /// The node ID and the last report of each core.
    members: Vec<NodeId>,
    reports: Vec<Report>,
    connections: BTreeMap<TrunkId, Connection>,
    last_id: u64,
    dialer: Dialer,
    next_beat: u64,
    /// The trunks whose heartbeat the next tick answers.
    askers: BTreeSet<TrunkId>,
    /// The recent warnings, with their times.
    warnings: BTreeMap<String, u64>,
    actions: VecDeque<Action>,
}

impl Switch {
    /// The switch of a process whose cores have the IDs `members`.
    pub fn new(process: ProcessId, members: Vec<NodeId>, settings: Settings) -> Switch {
        let reports = vec![Report::default(); members.len()];
        let (connections, last_id, dialer, next_beat, askers, warnings, actions) = Default::default();
        Switch {
            settings,
            process,
            members,
            reports,
            connections,
            last_id,
            dialer,
            next_beat,
            askers,
            warnings,
            actions,
        }
    }

    /// Applies new settings, also to the connections that are open.
    pub fn configure(&mut self, settings: Settings, now: u64) {
        self.next_beat = self.next_beat.min(now + settings.period());
        self.settings = settings;
        for id in self.select(|_| true) {
            if let Some(Err(refusal)) = self.connections.get_mut(&id).map(|c| c.review(&self.settings)) {
                self.reject(id, refusal.into(), now);
            }
        }
    }

    /// The next action; `None` when there are no more.
    pub fn poll_action(&mut self) -> Option<Action> {
        self.actions.pop_front()
    }

    /// The connections that have bytes to send.
    pub fn senders(&self) -> Vec<TrunkId> {
        self.select(Connection::has_output)
    }

    /// The next bytes to send on a connection.
    pub fn take_output(&mut self, id: TrunkId) -> Option<Vec<u8>> {
        Some(self.connections.get_mut(&id).filter(|c| c.has_output())?.take_output(&self.settings))
    }

    /// Whether a connection has only published messages, so that the driver may put off reading it.
    pub fn carries_messages(&self, id: TrunkId) -> bool {
        self.connections.get(&id).is_some_and(|c| c.lane == Lane::Messages && c.stage == Stage::Open)
    }

    fn select(&self, wanted: impl Fn(&Connection) -> bool) -> Vec<TrunkId> {
        self.connections.iter().filter(|(_, connection)| wanted(connection)).map(|(id, _)| *id).collect()
    }

    fn tell_all(&mut self, notice: Notice) {
        self.actions.push_back(Action::Tell((0..self.members.len() as u16).collect(), notice));
    }

    fn warn(&mut self, text: String, now: u64) {
        self.warnings.retain(|_, at| now < *at + LOG_INTERVAL_MS);
        if !self.warnings.contains_key(&text) {
            self.warnings.insert(text.clone(), now);
            self.actions.push_back(Action::Log(Level::Warning, text));
        }
    }

    /// Carries out an order of `core`.
    pub fn handle_order(&mut self, core: u16, order: Order, now: u64) {
        match order {
            Order::Dial(targets) => {
                for target in targets {
                    // The core may not have seen the notice of a new trunk yet.
                    let home = self.dialer.home(target.id);
                    let trunk = home.and_then(|process| self.own_trunk(process, &target.ip));
                    if trunk.is_none_or(|trunk| !trunk.ends.members.contains(&target.id)) {
                        self.dialer.wish(target, now);
                    }
                }
            }
            Order::Report(report) => self.reports[usize::from(core)] = report,
            Order::Rename(id) => {
                self.members[usize::from(core)] = id;
                // The other ends learn it from the next hello.
                self.select(|_| true).into_iter().for_each(|id| self.close(id, now));
            }
            Order::Send(links, packet) => self.send_packet(core, &links, &packet),
            Order::Publish(trunks, message) => {
                let item = Bytes::from(message.0);
                for trunk in trunks {
                    let lane = self.connections.get(&trunk).and_then(|trunk| trunk.twin);
                    if let Some(lane) = lane.and_then(|lane| self.connections.get_mut(&lane)) {
                        lane.send(item.clone());
                    }
                }
            }
        }
    }

    fn send_packet(&mut self, core: u16, links: &[LinkId], packet: &[u8]) {
        let mut seats = Vec::from_iter(links.iter().filter_map(|link| link.seat()));
        seats.sort_unstable();
        seats.dedup();
        let compressed = frame::compress(packet);
        for seats in seats.chunk_by(|a, b| a.0 == b.0) {
            if let Some(trunk) = self.connections.get_mut(&seats[0].0) {
                let to = Vec::from_iter(seats.iter().map(|(_, core)| *core));
                trunk.send(frame::packet(core, &to, &compressed).into());
            }
        }
    }

    fn own_trunk(&self, process: ProcessId, ip: &str) -> Option<&Connection> {
        self.connections
            .values()
            .find(|c| c.is_own_trunk() && c.ends.process == process && c.ends.peer_ip == ip)
    }

    /// When [`Switch::tick`] is due; `u64::MAX` for never.
    pub fn next_deadline(&self) -> u64 {
        self.dialer.next_deadline().min(if self.connections.is_empty() { u64::MAX } else { self.next_beat })
    }

    /// Answers heartbeats, and runs the periodic work that is due. Call it after other calls too, once the switch has
    /// the reports of the cores.
    pub fn tick(&mut self, now: u64) {
        let pulse = |report: &Report| if now <= report.valid_until { report.pulse } else { Pulse::default() };
        for id in std::mem::take(&mut self.askers) {
            self.connections
                .entry(id)
                .and_modify(|c| c.send(frame::pong(self.reports.iter().map(pulse)).into()));
        }
        let period = self.settings.period();
        for target in self.dialer.take_due(period, now) {
            self.dial(target, Lane::Control, None, now);
        }
        if now < self.next_beat {
            return;
        }
        // After a stall, the answers may be waiting to be read.
        if now < self.next_beat + period {
            self.close_stale(now);
        }
        self.next_beat = now + period;
        self.limit_backlogs(now);
        for connection in self.connections.values_mut().filter(|c| c.stage == Stage::Open) {
            if connection.is_own_trunk() && connection.asked.is_none() {
                connection.asked = Some(now);
                connection.send(frame::ping().into());
            } else if connection.needs_keepalive() {
                connection.send(frame::ping().into());
            }
        }
    }

    fn close_stale(&mut self, now: u64) {
        for id in self.reports.iter().flat_map(|report| &report.trunks) {
            self.connections.entry(*id).and_modify(|trunk| trunk.used = now);
        }
        let (timeout, kept) = (self.settings.node_timeout, KEPT_MS.max(2 * self.settings.node_timeout));
        for id in self.select(|c| c.is_own_trunk() && now > c.used + kept) {
            self.dialer.forget(self.connections[&id].ends.process);
            self.close(id, now);
        }
        self.select(|c| c.has_no_more_calls(now)).into_iter().for_each(|id| self.close(id, now));
        // The connection may be dead while the process is not.
        let is_stale = |c: &Connection| match c.stage {
            Stage::Open if c.ends.is_inbound => now > c.heard + kept,
            Stage::Open if c.lane == Lane::Calls => now > c.heard + timeout.max(3 * PERIOD_MS.1),
            Stage::Open => c.asked.is_some_and(|asked| now > asked.max(c.heard) + timeout / 2),
            _ => true,
        };
        for id in self.select(|c| now > c.created + timeout.max(PERIOD_MS.1) && is_stale(c)) {
            self.lose(id, "it does not answer", now);
        }
    }

    /// Applies `cluster-link-sendbuf-limit`. The trunk stays open, or a flood of messages would cost votes.
    fn limit_backlogs(&mut self, now: u64) {
        let limit = self.settings.sendbuf_limit;
        let full = self
            .connections
            .values_mut()
            .filter(|c| c.lane == Lane::Messages && (1..c.backlog).contains(&limit));
        for peer in Vec::from_iter(full.filter_map(|lane| lane.drop_backlog().then(|| lane.peer()))) {
            let why = "due to exceeding send buffer memory limit";
            self.warn(format!("Dropping Pub/Sub messages for the process at {peer} {why}."), now);
            self.actions.push_back(Action::Tell(vec![0], Notice::Overflow));
        }
    }

    fn add(&mut self, connection: Connection) -> TrunkId {
        self.last_id += 1;
        self.connections.insert(TrunkId(self.last_id), connection);
        TrunkId(self.last_id)
    }

    fn dial(&mut self, target: Target, lane: Lane, twin: Option<TrunkId>, now: u64) -> TrunkId {
        let id = self.add(Connection::dialing(target.clone(), lane, twin, now));
        self.actions.push_back(Action::Connect(id, target));
        id
    }

    /// Takes over a connection on which a core has read the [`frame::knock`].
    pub fn accepted(&mut self, peer_ip: &str, local_ip: &str, now: u64) -> TrunkId {
        let id = self.add(Connection::accepted(peer_ip, local_ip, now));
        self.handle_data(id, &[], now);
        id
    }

    /// Handles a connection of [`Action::Connect`] that is now open.
    pub fn connected(&mut self, id: TrunkId, local_ip: &str) {
        if let Some(connection) = self.connections.get_mut(&id) {
            (connection.stage, connection.ends.local_ip) = (Stage::AwaitsGreeting, local_ip.into());
        }
    }

    /// Handles a connection of [`Action::Connect`] that could not be opened.
    pub fn failed(&mut self, id: TrunkId, failure: ConnectFailure, now: u64) {
        if let Some(target) = self.attempt(id).filter(|_| failure == ConnectFailure::Refused) {
            // One port speaks for all only if nothing shows that the process lives: a firewall may refuse just this one.
            let lives = |home| self.connections.values().any(|c| c.is_trunk() && c.ends.process == home);
            let targets = match self.dialer.home(target.id) {
                Some(home) if !lives(home) => self.dialer.companions(&target),
                _ => vec![target],
            };
            self.tell_all(Notice::Missed(targets, Miss::Refused));
        }
        self.closed(id, now);
    }

    /// Handles a connection that the other end has closed, or that broke.
    pub fn closed(&mut self, id: TrunkId, now: u64) {
        self.lose(id, "the connection was closed", now);
    }

    /// The node for which the dialer is trying this connection.
    fn attempt(&self, id: TrunkId) -> Option<Target> {
        self.connections.get(&id).filter(|c| c.stage < Stage::Open && c.lane == Lane::Control)?.target.clone()
    }

    fn lose(&mut self, id: TrunkId, why: &str, now: u64) {
        let Some(connection) = self.connections.get(&id) else { return };
        if connection.twin.is_some() {
            let text = format!("Lost the cluster link to the process at {}: {why}.", connection.peer());
            self.actions.push_back(Action::Log(Level::Notice, text));
        } else if (Stage::AwaitsGuard..Stage::Open).contains(&connection.stage) {
            self.miss(id, Miss::Guarded, now);
        }
        self.close(id, now);
    }

    fn miss(&mut self, id: TrunkId, miss: Miss, now: u64) {
        self.fail_calls(id, miss.into());
        let Some(target) = self.attempt(id) else { return };
        let targets = match self.dialer.home(target.id) {
            Some(_) if miss == Miss::Guarded => self.dialer.companions(&target),
            _ => vec![target.clone()],
        };
        if miss != Miss::Guarded {
            self.dialer.give_up(&target, now);
        }
        self.tell_all(Notice::Missed(targets, miss));
    }

    fn close(&mut self, id: TrunkId, now: u64) {
        if let Some(target) = self.attempt(id) {
            self.dialer.end_attempt(&target, now);
        }
        self.fail_calls(id, Failure::Lost);
        let Some(connection) = self.connections.remove(&id) else { return };
        self.actions.push_back(Action::Close(id));
        if connection.is_trunk() {
            self.tell_all(Notice::Closed(id));
        }
        if let Some(twin) = connection.twin {
            self.close(twin, now);
        }
    }

    fn reject(&mut self, id: TrunkId, fault: Fault, now: u64) {
        let ip = self.connections[&id].ends.peer_ip.clone();
        match fault {
            Fault::Standard => self.miss(id, Miss::Standard, now),
            Fault::Refused(_) if self.connections[&id].lane == Lane::Calls => {
                let rule = "All processes need the same cluster-secret, masterauth or requirepass";
                self.warn(
                    format!("Refused to share searches and indexes with the process at {ip}. {rule}."),
                    now,
                );
                self.miss(id, Miss::Guarded, now);
            }
            Fault::Refused(refusal) => {
                self.actions.push_back(Action::Tell(vec![0], Notice::Refused(ip, refusal)));
                self.miss(id, Miss::Guarded, now);
            }
            Fault::Frame(error) => {
                self.warn(
                    format!("Closing the cluster link with the process at {ip}, which sent {error}."),
                    now,
                );
            }
        }
        self.close(id, now);
    }

    /// Handles bytes received on a connection.
    pub fn handle_data(&mut self, id: TrunkId, data: &[u8], now: u64) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        connection.heard = now;
        connection.receive(data);
        while let Some(connection) = self.connections.get_mut(&id) {
            if connection.has_passed_guard(&self.settings) {
                let hello =
                    frame::hello(connection.lane, self.process, &connection.ends.peer_ip, &self.members);
                connection.send_first(&hello, &self.settings);
                connection.stage = Stage::AwaitsHello;
            }
            match connection.read(&self.settings, self.members.len()) {
                Ok(Some(items)) => items.into_iter().for_each(|item| self.handle_item(id, item, now)),
                Ok(None) => return,
                Err(fault) => return self.reject(id, fault, now),
            }
        }
    }

    fn handle_item(&mut self, id: TrunkId, item: Item, now: u64) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        match item {
            Item::Hello { lane, process, dialed, members } => {
                (connection.ends.process, connection.ends.members) = (process, members);
                if let Some(target) = connection.target.clone() {
                    return self.open_dialed(id, target, now);
                }
                (connection.lane, connection.dialed) = (lane, dialed);
                if lane == Lane::Calls
                    && let Err(refusal) = connection.review(&self.settings)
                {
                    return self.reject(id, refusal.into(), now);
                }
                connection.send_first(&frame::hello(lane, self.process, "", &self.members), &self.settings);
                connection.stage = Stage::AwaitsPing;
            }
            Item::Ping if connection.stage == Stage::AwaitsPing => self.open_accepted(id, now),
            Item::Ping if connection.lane != Lane::Control => {}
            Item::Ping => _ = self.askers.insert(id),
            Item::Pong(pulses) => {
                let (Some(asked), Some(lane)) = (connection.asked.take(), connection.twin) else { return };
                let backlog = connection.backlog + self.connections[&lane].backlog;
                self.tell_all(Notice::Heartbeat(id, Heartbeat { asked, pulses, backlog }));
            }
            Item::Packet { from, to, bytes } => {
                let notice = Notice::Packet { link: LinkId::of_seat(id, from), first: to[0], bytes };
                self.actions.push_back(Action::Tell(to, notice));
            }
            Item::Request { number, to, body } => self.handle_request(id, number, to, body),
            Item::Reply { number, outcome } => self.handle_reply(id, number, outcome),
            Item::Message(message) => {
                let sender = connection.ends.members[usize::from(message.sender())];
                self.actions.push_back(Action::Deliver(sender, message));
            }
        }
    }

    fn open_dialed(&mut self, id: TrunkId, target: Target, now: u64) {
        let connection = &self.connections[&id];
        let (ends, peer) = (connection.ends.clone(), connection.peer());
        if ends.process == self.process || !ends.members.contains(&target.id) {
            self.miss(id, Miss::Replaced, now);
            return self.close(id, now);
        }
        let twin = match connection.twin {
            Some(trunk) if self.connections[&trunk].ends.process == ends.process => Some(trunk),
            None if connection.lane == Lane::Calls => None,
            None if self.own_trunk(ends.process, &target.ip).is_none() => {
                probe::mark(Mark::TrunkIsOpened);
                self.dialer.end_attempt(&target, now);
                self.dialer.found(&target.ip, ends.process, &ends.members);
                let text = format!(
                    "Opened a cluster link to the process at {peer} (cores: {}).",
                    ends.members.len()
                );
                self.actions.push_back(Action::Log(Level::Notice, text));
                self.tell_all(Notice::Opened(id, ends));
                Some(self.dial(target, Lane::Messages, Some(id), now))
            }
            _ => return self.close(id, now),
        };
        let connection = self.connections.get_mut(&id).expect("it is still open");
        (connection.stage, connection.twin, connection.used) = (Stage::Open, twin, now);
        connection.send_first(&frame::ping(), &self.settings);
    }

    fn open_accepted(&mut self, id: TrunkId, now: u64) {
        let new = &self.connections[&id];
        // Nothing that was sent on an earlier connection may arrive after what is sent on this one.
        let is_superseded = |old: &Connection| match old.ends.process == new.ends.process {
            _ if new.lane == Lane::Calls => false,
            true => old.ends.is_inbound && old.lane == new.lane && old.dialed == new.dialed,
            false => old.ends.is_inbound && old.ends.members[0] == new.ends.members[0],
        };
        let superseded = self.select(|old| old.stage == Stage::Open && is_superseded(old));
        if superseded.iter().any(|other| *other > id) {
            return self.close(id, now);
        }
        superseded.into_iter().for_each(|old| self.close(old, now));
        let connection = self.connections.get_mut(&id).expect("it was not open");
        connection.stage = Stage::Open;
        if connection.is_trunk() {
            let ends = connection.ends.clone();
            self.dialer.hurry(&ends.members, now);
            self.tell_all(Notice::Opened(id, ends));
        }
    }
}
