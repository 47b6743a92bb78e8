//! Sends an order to all parts of an attempt, and adds up their reports: those of the cores, and one of each other process.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use ::search::{Fault, Opening, Order, Outcome, Question, Report, Step, Wire};
use base::NodeId;
use base::probe::{self, Mark};
use runtime::allocator;

use crate::cluster_node::trunks::{Failure, Service, ask};
use crate::core::Core;
use crate::search::inquiry::{Asker, Inquiry};
use crate::search::part;
use crate::search::slices::{Exempt, Slice, wake_in};

/// A round may take any time. So the processes of a search show each other at this interval that they are still there, in ms.
const SIGN_INTERVAL_MS: u64 = 500;

/// One that is silent for this long counts as lost, in ms.
pub(super) const SILENCE_MS: u64 = 3000;

const ROUND_MAX: Duration = Duration::from_secs(24 * 3600);

type Answer = Rc<Cell<Option<Result<Vec<u8>, Failure>>>>;

/// Another process whose parts have not ended.
struct Peer {
    node: NodeId,
    /// Its report is missing in this round.
    answer: Option<Answer>,
    /// Where the answers to signs of life go.
    sign: Answer,
}

pub(super) struct Rounds {
    pub(super) inquiry: Inquiry,
    /// The step of the last round.
    pub(super) step: Option<Step>,
    confirms: bool,
    /// The parts of this process have not ended.
    has_parts: bool,
    awaits_parts: bool,
    peers: Vec<Peer>,
    /// The next request to them.
    question: Option<Box<Question>>,
    next_sign_ms: u64,
    /// What has come in this round; `None` between rounds.
    sum: Option<Report>,
    /// The memory of the reports, and of what is made of them.
    pub(super) exempt: Exempt,
}

fn send(core: &Core, node: NodeId, request: &[u8], timeout: Duration, answer: Answer) {
    let call = ask(core, node, Service::Search, request, timeout);
    core.spawn(|_| async move { answer.set(Some(call.await)) });
}

fn cannot_search(core: &Core, node: NodeId, why: impl std::fmt::Display, may_pass: bool) -> Fault {
    let address = core.cluster.find_node(node).map(|node| &node.address);
    let port = |ports: &cluster::Ports| if ports.tcp == 0 { ports.tls } else { ports.tcp };
    let name = address.map_or_else(|| node.to_string(), |it| format!("{}:{}", it.ip, port(&it.ports)));
    let code = if may_pass { "TRYAGAIN" } else { "ERR" };
    Fault {
        text: format!("{code} a search needs all slots, and node {name} cannot be searched: {why}"),
        may_pass,
    }
}

fn outcome_of(core: &Core, node: NodeId, answer: Result<Vec<u8>, Failure>) -> Outcome {
    let bytes = answer.map_err(|why| {
        cannot_search(core, node, why, !matches!(why, Failure::Unsupported | Failure::Refused))
    })?;
    Outcome::decode(&bytes).ok_or_else(|| cannot_search(core, node, "its answer is malformed", false))?
}

impl Rounds {
    /// For the cores of this process.
    pub(super) fn new(inquiry: Inquiry) -> Rounds {
        let (step, confirms, awaits_parts, peers, question, next_sign_ms, sum, exempt) = Default::default();
        Rounds {
            inquiry,
            step,
            confirms,
            has_parts: true,
            awaits_parts,
            peers,
            question,
            next_sign_ms,
            sum,
            exempt,
        }
    }

    /// Adds the processes of these nodes, before the first round.
    pub(super) fn include(&mut self, core: &mut Core, nodes: Vec<NodeId>, opening: Opening) {
        probe::mark(Mark::SearchAsksOtherProcess);
        let id = NodeId::from_random(std::array::from_fn(|_| core.random.next_u64() as u8));
        self.question = Some(Box::new(Question { id, opening: Some(opening), order: None }));
        self.peers.extend(nodes.into_iter().map(|node| Peer { node, answer: None, sign: Answer::default() }));
        self.next_sign_ms = core.env.bus_now() + SIGN_INTERVAL_MS;
    }

    fn request(&mut self, order: Option<&Order>) -> Vec<u8> {
        let Some(question) = self.question.as_mut().filter(|_| !self.peers.is_empty()) else {
            return Vec::new();
        };
        Question { id: question.id, opening: question.opening.take(), order: order.cloned() }.encode()
    }

    /// Whether a round has begun whose outcome was not taken.
    pub(super) fn is_open(&self) -> bool {
        self.sum.is_some()
    }

    /// Whether all parts have ended.
    pub(super) fn is_over(&self) -> bool {
        !self.has_parts && self.peers.is_empty()
    }

    /// Begins a round.
    pub(super) fn begin(&mut self, core: &mut Core, mut order: Order, slice: Slice) {
        order.is_first = self.step.replace(order.step).is_none();
        self.confirms |= order.step == Step::Pin;
        (self.sum, self.awaits_parts) = (Some(Report::default()), self.has_parts);
        let request = self.request(Some(&order));
        for peer in &mut self.peers {
            send(core, peer.node, &request, ROUND_MAX, peer.answer.insert(Answer::default()).clone());
        }
        if self.has_parts {
            part::begin_round(core, &self.inquiry, order);
            // With one core, a small search ends within its command.
            core.searches.has_news |=
                self.inquiry.terms.asker != Asker::Transaction && part::run_own(core, &self.inquiry, slice);
        }
    }

    /// Returns the sum of the reports when the round has ended. It must also be called between rounds.
    pub(super) fn poll(&mut self, core: &mut Core) -> Result<Option<Report>, Fault> {
        self.exchange_signs(core)?;
        let Some(sum) = &mut self.sum else { return Ok(None) };
        let is_last = |report: &Report| match self.confirms {
            true => self.step == Some(Step::Confirm),
            false => self.step == Some(Step::Find) && !report.has_more,
        };
        if let (Some(outcome), bytes) = allocator::measure_allocation(|| self.inquiry.take_outcome()) {
            self.exempt.add(core, bytes);
            let report = outcome?;
            (self.has_parts, self.awaits_parts) = (!is_last(&report), false);
            sum.add(report);
        }
        for at in (0..self.peers.len()).rev() {
            let peer = &mut self.peers[at];
            let Some(answer) = peer.answer.as_ref().and_then(|answer| answer.take()) else { continue };
            peer.answer = None;
            self.exempt.add(core, answer.as_ref().map_or(0, allocator::bytes_of));
            let report = outcome_of(core, peer.node, answer)?;
            if is_last(&report) {
                self.peers.swap_remove(at);
            }
            sum.add(report);
        }
        Ok(self.sum.take_if(|_| !self.awaits_parts && self.peers.iter().all(|peer| peer.answer.is_none())))
    }

    fn exchange_signs(&mut self, core: &mut Core) -> Result<(), Fault> {
        if self.peers.is_empty() {
            return Ok(());
        }
        for peer in &self.peers {
            peer.sign.take().map(|answer| outcome_of(core, peer.node, answer)).transpose()?;
        }
        let now_ms = core.env.bus_now();
        if now_ms >= self.next_sign_ms {
            self.next_sign_ms = now_ms + SIGN_INTERVAL_MS;
            let (request, timeout) = (self.request(None), Duration::from_millis(SILENCE_MS));
            self.peers.iter().for_each(|peer| send(core, peer.node, &request, timeout, peer.sign.clone()));
        }
        wake_in(core, self.next_sign_ms - now_ms);
        Ok(())
    }

    /// Ends the parts that are left, and frees the `remains` of their reports.
    pub(super) fn end(&mut self, core: &mut Core, remains: impl Iterator<Item = ()> + 'static) {
        let order = Order { step: Step::Cancel, ..Order::default() };
        let (request, timeout) = (self.request(Some(&order)), Duration::from_millis(SILENCE_MS));
        self.peers.drain(..).for_each(|peer| send(core, peer.node, &request, timeout, peer.sign));
        if std::mem::take(&mut self.has_parts) {
            part::begin_round(core, &self.inquiry, order);
        }
        self.exempt.end_after(core, remains);
    }
}
