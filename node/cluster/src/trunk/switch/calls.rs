//! Calls: a request to a core of another process, and its reply. The switch does not read them.
//!
//! Their lane is opened by the first call, and ends apart from the others. So no call can delay a heartbeat or close a
//! trunk. Calls read and delete keys, so both ends must prove a password even on an open bus (see [`crate::access`]).

use std::collections::BTreeSet;
use std::fmt;

use base::NodeId;
use bytes::Bytes;

use super::connection::{Connection, Stage};
use super::{Action, Switch};
use crate::trunk::frame::{self, Lane, MAX_CALL};
use crate::trunk::{Miss, Target, TrunkId};
use crate::wire::revision;
use crate::{Cluster, Node};

/// A lane takes no more while so many bytes wait to be sent, or to be answered.
pub(super) const FULL_BYTES: usize = 128 << 20;
/// What a request counts for besides its bytes.
const OVERHEAD: usize = 2048;
/// How long an unused lane is kept, ms.
const IDLE_MS: u64 = 60_000;

/// Why a call has no reply. Its request may have been carried out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Failure {
    /// The node is Redis, Valkey or an older Ringmaster.
    Unsupported,
    /// One end has not admitted the other.
    Refused,
    /// There is no connection, or the node has dropped the request.
    Lost,
    /// The caller has stopped waiting.
    Timeout,
    /// The request or the reply is too long, or too many wait.
    Overloaded,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Failure::Unsupported => "it is Redis, Valkey or an older Ringmaster",
            Failure::Refused => "it has not proved the same cluster-secret, masterauth or requirepass",
            Failure::Lost => "it is not reachable",
            Failure::Timeout => "it has not answered in time",
            Failure::Overloaded => "too much data is on its way",
        })
    }
}

impl From<Miss> for Failure {
    fn from(miss: Miss) -> Failure {
        match miss {
            Miss::Standard => Failure::Unsupported,
            Miss::Guarded => Failure::Refused,
            Miss::Refused | Miss::Replaced => Failure::Lost,
        }
    }
}

/// Where the reply to a request goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Caller {
    lane: TrunkId,
    number: u64,
    size: usize,
}

/// The open calls of a lane.
#[derive(Debug, Default)]
pub(super) struct Calls {
    /// Their numbers, at the dialer.
    asked: BTreeSet<u64>,
    /// Their size, at the acceptor.
    owed: usize,
}

impl Connection {
    pub(super) fn has_no_more_calls(&self, now: u64) -> bool {
        self.lane == Lane::Calls
            && !self.ends.is_inbound
            && self.calls.asked.is_empty()
            && now > self.used + IDLE_MS
    }

    fn takes_calls_for(&self, node: &Target) -> bool {
        let leads_there = match self.stage {
            Stage::Open => self.ends.peer_ip == node.ip && self.ends.members.contains(&node.id),
            _ => self.target.as_ref() == Some(node),
        };
        self.lane == Lane::Calls && !self.ends.is_inbound && leads_there
    }

    fn has_room_for(&self, body: &[u8]) -> bool {
        body.len() <= MAX_CALL && self.backlog + self.calls.asked.len() * OVERHEAD < FULL_BYTES
    }
}

impl Node {
    /// Whether its process accepts calls; `None` until it has sent a packet.
    pub fn takes_calls(&self) -> Option<bool> {
        let is_here = self.is_myself() || self.sibling;
        (is_here || self.has_sent_packet || self.revision > 0)
            .then_some(is_here || self.revision >= revision::CALLS)
    }
}

impl Cluster {
    /// Where a call for this node goes.
    ///
    /// # Errors
    /// It would be in vain.
    pub fn callee(&self, id: NodeId) -> Result<Target, Failure> {
        let node = &self.nodes[self.nodes.find(id).ok_or(Failure::Lost)?];
        match () {
            () if node.takes_calls() == Some(false) => Err(Failure::Unsupported),
            () if node.address.ip.is_empty() => Err(Failure::Lost),
            () => Ok(Target { ip: node.address.ip.clone(), id, port: node.address.ports.bus }),
        }
    }
}

impl Switch {
    /// Sends a request. One [`Action::Answer`] follows with its `number`, which no other call may have.
    pub fn ask(&mut self, number: u64, node: Target, body: Bytes, now: u64) {
        let (to, known) = (node.id, self.connections.iter().find(|(_, c)| c.takes_calls_for(&node)));
        let id = known.map(|(id, _)| *id).unwrap_or_else(|| self.dial(node, Lane::Calls, None, now));
        let Some(lane) = self.connections.get_mut(&id).filter(|lane| lane.has_room_for(&body)) else {
            return self.actions.push_back(Action::Answer(number, Err(Failure::Overloaded)));
        };
        lane.used = now;
        lane.calls.asked.insert(number);
        frame::request(number, to, body).into_iter().for_each(|part| lane.send(part));
    }

    /// Ends a request of [`Action::Serve`].
    pub fn reply(&mut self, caller: Caller, outcome: Result<Bytes, Failure>) {
        let Some(lane) = self.connections.get_mut(&caller.lane) else { return };
        lane.calls.owed -= caller.size;
        let outcome =
            outcome.and_then(|body| lane.has_room_for(&body).then_some(body).ok_or(Failure::Overloaded));
        frame::reply(caller.number, outcome).into_iter().for_each(|part| lane.send(part));
    }

    pub(super) fn handle_request(&mut self, id: TrunkId, number: u64, to: NodeId, body: Bytes) {
        let Some(lane) = self.connections.get_mut(&id) else { return };
        // A dialer that reads its replies has not so many open calls.
        if lane.queued_parts() > 2 * FULL_BYTES / OVERHEAD + 1 {
            let now = lane.heard;
            return self.close(id, now);
        }
        let (caller, is_full) =
            (Caller { lane: id, number, size: OVERHEAD + body.len() }, lane.calls.owed >= FULL_BYTES);
        lane.calls.owed += caller.size;
        match self.members.iter().position(|member| *member == to) {
            Some(_) if is_full => self.reply(caller, Err(Failure::Overloaded)),
            Some(core) => self.actions.push_back(Action::Serve(core as u16, caller, body)),
            None => self.reply(caller, Err(Failure::Lost)),
        }
    }

    pub(super) fn handle_reply(&mut self, id: TrunkId, number: u64, outcome: Result<Bytes, Failure>) {
        if self.connections.get_mut(&id).is_some_and(|lane| lane.calls.asked.remove(&number)) {
            self.actions.push_back(Action::Answer(number, outcome));
        }
    }

    pub(super) fn fail_calls(&mut self, id: TrunkId, failure: Failure) {
        let asked = self.connections.get_mut(&id).map(|lane| std::mem::take(&mut lane.calls.asked));
        self.actions.extend(asked.into_iter().flatten().map(|number| Action::Answer(number, Err(failure))));
    }
}
