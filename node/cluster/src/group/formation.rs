//! How a group begins, and how it keeps apart from other groups and from sharded clusters.
//!
//! Each packet has the [`Card`] of its sender. Once all processes know the same others, one of them founds the group: the
//! one that has data, if any. An empty process joins the first group that it hears of. The packets of any other process are
//! refused before they are processed, because a claim with a newer epoch would make the receiver its replica.

use std::cmp::Reverse;

use base::Slot;

use crate::in_sync::Roster;
use crate::node::Node;
use crate::receive::Source;
use crate::state::Cluster;
use crate::wire::{Body, Header, Heartbeat, HeartbeatKind};

/// The first bytes of a card.
const MARK: [u8; 3] = *b"grp";
/// Time between two warnings about refused processes, and for how long INFO shows one, ms.
pub(super) const PROBLEM_MS: u64 = 10_000;

/// What a process has when it starts. The greatest founds the group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Contribution {
    /// It is a witness.
    Vote,
    /// It is empty.
    Nothing,
    /// It is empty, and has the directive `replicaof`.
    Source,
    /// It has keys, functions or indexes.
    Data,
}

/// What a member says of itself, in the place of [`Header::plan`].
#[derive(Clone, Copy)]
struct Card {
    contribution: Option<Contribution>,
    is_formed: bool,
    is_intact: bool,
    /// The last three bits of the number of its restarts.
    restarts: u8,
    /// The ID of its group, or until there is one the digest of its view.
    number: u32,
}

impl Card {
    fn encode(self) -> u64 {
        let ([a, b, c], [d, e, f, g]) = (MARK, self.number.to_be_bytes());
        let state = self.contribution.map_or(7, |it| it as u8) << 1
            | u8::from(self.is_formed)
            | u8::from(self.is_intact) << 4
            | self.restarts << 5;
        u64::from_be_bytes([a, b, c, state, d, e, f, g])
    }

    /// `None` for a node of a sharded cluster.
    fn decode(plan: u64) -> Option<Card> {
        use Contribution::{Data, Nothing, Source, Vote};
        let [a, b, c, state, ..] = plan.to_be_bytes();
        let contribution = [Vote, Nothing, Source, Data].get(usize::from(state >> 1 & 7)).copied();
        ([a, b, c] == MARK).then_some(Card {
            contribution,
            is_formed: state & 1 == 1,
            is_intact: state & 16 != 0,
            restarts: state >> 5,
            number: plan as u32,
        })
    }

    /// Why the two cannot be in one group.
    fn conflict(self, other: Card) -> Option<&'static str> {
        let has_data = |card: Card| card.is_formed || card.contribution == Some(Contribution::Data);
        match (self.is_formed, other.is_formed) {
            (true, true) => (self.number != other.number).then_some("it is a member of another group"),
            _ if !has_data(self) || !has_data(other) => None,
            (true, false) => Some("it has data of its own, and only an empty process can join a group"),
            (false, true) => {
                Some("this process has data of its own, and only an empty process can join a group")
            }
            (false, false) => Some("both have data, and only one process can bring data into a group"),
        }
    }
}

/// See [`Card::restarts`].
pub(super) fn restarts_in(plan: u64) -> Option<u8> {
    Card::decode(plan).map(|card| card.restarts)
}

impl Node {
    /// See [`Cluster::is_intact`].
    pub(crate) fn is_intact(&self) -> bool {
        Card::decode(self.plan).is_some_and(|card| card.is_intact)
    }
}

impl Cluster {
    /// Whether this process has founded or joined a group.
    pub fn is_formed(&self) -> bool {
        self.formation.digest != 0
    }

    fn own_card(&self) -> Card {
        let number = if self.is_formed() { self.formation.digest as u32 } else { self.group.view };
        Card {
            contribution: self.group.contribution,
            is_formed: self.is_formed(),
            is_intact: self.is_intact(),
            restarts: self.group.restarts as u8 & 7,
            number,
        }
    }

    /// A number that changes when the master is replaced or restarts; `None` until that has been heard. After a power failure,
    /// nothing else tells that the connections to it are gone.
    pub fn reign(&self) -> Option<u64> {
        let card = self.master().map_or(Some(self.own_card()), |master| Card::decode(master.plan))?;
        Some(self.node_epoch(self.me) << 3 | u64::from(card.restarts))
    }

    /// The value of [`Header::plan`].
    pub(crate) fn announced_plan(&self) -> u64 {
        if self.config.is_group { self.own_card().encode() } else { self.formation.digest }
    }

    pub(crate) fn contribution_of(&self, node: &Node) -> Option<Contribution> {
        if node.is_myself() { self.group.contribution } else { Card::decode(node.plan)?.contribution }
    }

    /// Called when the process has loaded its files. Until then it joins no group.
    pub fn set_contribution(&mut self, contribution: Contribution) {
        self.group.contribution = Some(contribution);
    }

    /// Whether a packet may be processed, by the layouts and the groups of its sender and this node.
    pub(crate) fn admits_layout(&mut self, via: Source, header: &Header, body: &Body, now: u64) -> bool {
        let (own, card) = (self.own_card(), Card::decode(header.plan));
        let conflict = match (self.config.is_group, card) {
            (false, None) => return true,
            (false, Some(_)) => "it has cluster-layout replicated, and this process has sharded",
            (true, None) => "it has cluster-layout sharded, and this process has replicated",
            (true, Some(card)) if [own, card].iter().any(|it| !it.is_formed && it.contribution.is_none()) => {
                via.link().into_iter().for_each(|link| self.close_link(link));
                return false;
            }
            _ if self.is_removed(header.sender) => {
                "it was removed from the group. Stop it, and empty its dir"
            }
            (true, Some(card)) if let Some(conflict) = own.conflict(card) => conflict,
            (true, Some(card)) => {
                if card.is_formed && !own.is_formed {
                    self.formation.digest = card.number.into();
                }
                return !self.refuses_twin(via, header, now);
            }
        };
        // A founder's packet from before the formation can come late.
        if !self.roster().voters.contains(&header.sender) {
            self.refuse_process(via, header, conflict, now);
        }
        // The answer lets it name the cause too. Redis gets none: it would come to know this node, and believe its claims.
        if let (Some(link), Some(_), Body::Heartbeat(beat)) = (via.link(), card, body)
            && beat.kind != HeartbeatKind::Pong
        {
            let pong = Heartbeat { kind: HeartbeatKind::Pong, gossip: Vec::new(), extensions: Vec::new() };
            self.send_on(link, self.packet(0, Body::Heartbeat(pong)));
        }
        false
    }

    pub(super) fn refuse_process(&mut self, via: Source, header: &Header, conflict: &str, now: u64) {
        let ip = via.link().and_then(|link| self.links.get(link)).map_or("", |link| &link.peer_ip);
        let text = format!("Refusing the process at {ip}:{}: {conflict}.", header.port);
        if now >= self.group.next_warning {
            self.group.next_warning = now + PROBLEM_MS;
            self.log_warning(text.clone());
        }
        self.group.problem = Some((text, now));
    }

    /// Takes the next step towards a group of so many `processes`. If this one founds it, the group follows `source`.
    pub fn form_group(&mut self, processes: usize, source: Option<(String, u16)>, now: u64) {
        if self.is_formed() || self.group.contribution.is_none() {
            return;
        }
        match self.agree_on_founder(processes, now) {
            Ok(()) => self.found_group(source, now),
            Err(awaited) if awaited != self.formation.awaited => {
                self.log_notice(format!("Waiting to form a group: {awaited}."));
                self.formation.awaited = awaited;
            }
            Err(_) => {}
        }
        self.finish(now);
    }

    /// Succeeds if this node is the founder. The error is what it waits for.
    fn agree_on_founder(&mut self, processes: usize, now: u64) -> Result<(), String> {
        let is_there = |node: &Node| !node.in_handshake() && !node.is_unreachable();
        let all = self.nodes.select(|node| is_there(node) && self.contribution_of(node).is_some());
        if all.len() < processes {
            return Err(format!("only {} of {processes} processes have joined", all.len()));
        }
        let rank = |node: &Node| (self.contribution_of(node), Reverse(node.id));
        let founder = all.iter().copied().max_by_key(|node| rank(&self.nodes[*node])).unwrap_or(self.me);
        let view = self.digest_of(&[all.clone(), vec![founder]]) as u32;
        if std::mem::replace(&mut self.group.view, view) != view {
            self.broadcast_pong(now);
        }
        let agrees =
            |node: &Node| node.is_myself() || Card::decode(node.plan).is_some_and(|it| it.number == view);
        match self.contribution_of(&self.nodes[founder]) {
            Some(Contribution::Vote) => Err("all processes are witnesses".into()),
            _ if founder == self.me && all.iter().all(|node| agrees(&self.nodes[*node])) => Ok(()),
            _ => Err("all processes must know each other, and at most one may have data".into()),
        }
    }

    fn found_group(&mut self, source: Option<(String, u16)>, now: u64) {
        self.formation.digest = 1 + self.random.below(u32::MAX.into());
        Slot::all().for_each(|slot| _ = self.slots.bind(&mut self.nodes, slot, self.me));
        let agrees = |node: &&Node| node.is_myself() || node.plan as u32 == self.group.view;
        let roster = Roster {
            voters: self.nodes().filter(agrees).map(|node| node.id).collect(),
            source,
            ..Roster::default()
        };
        self.log_notice(format!("Forming a group of {}: I'm the primary.", roster.voters.len()));
        self.decree(roster, now);
    }
}
