//! The part of a search on one core, and how a round reaches all cores of the process.

use std::mem;
use std::sync::Arc;

use ::search::{Fault, Index, KeyFilter, Order, Outcome, Report, Step, Task, View, Work};
use base::probe::{self, Mark};
use runtime::allocator;
use runtime::clock::TscInstant;

use crate::client::held_replies::Receipt;
use crate::command::{Demand, Obstacle};
use crate::core::Core;
use crate::core::message::Message;
use crate::exec::admission::check_owner;
use crate::mesh::sized_message::Parcel;
use crate::route::DOWN;
use crate::search::inquiry::{Asker, Inquiry};
use crate::search::slices::{Exempt, Slice, Status, wake_in};
use crate::search::slots::{Holding, is_changing_hands, master_of, moving};
use crate::search::upkeep::{Progress, complete};
use crate::search::{INDEX_DOES_NOT_FIT, deletion, lasting, other_definition, passing};

/// The steps of reading keys that FT.INFO does. So a small index is complete at once, and expired keys are not counted.
const INFO_STEPS: usize = 128;

/// An order on its way to the cores.
#[derive(Clone)]
pub struct Round(Inquiry, Order);

pub(super) struct Part {
    inquiry: Inquiry,
    /// `None` between rounds.
    order: Option<Order>,
    /// It has passed its order on, and lets this iteration end before it works, because that wakes the receivers.
    is_passing_on: bool,
    /// It stays until [`Step::Confirm`].
    confirms: bool,
    has_pin: bool,
    has_found_all: bool,
    /// See [`INFO_STEPS`].
    info_steps: usize,
    holding: Option<Holding>,
    /// What its next report has so far.
    report: Report,
    work: Work,
    exempt: Exempt,
}

/// A report that tells of keys, and so waits for the same fsyncs and replicas as a reply of this core.
pub(super) struct HeldReport(Inquiry, Parcel<Outcome>, Option<Receipt>);

/// Begins a round on all cores of the process. Within a transaction, this also ends it.
pub(super) fn begin_round(core: &mut Core, inquiry: &Inquiry, order: Order) {
    if inquiry.terms.asker != Asker::Transaction {
        return take_round(core, Round(inquiry.clone(), order));
    }
    core.on_cores(&core.all_cores(), |core| {
        accept(core, Round(inquiry.clone(), order.clone()), false);
        while run_own(core, inquiry, Slice::ENDLESS) {}
    });
}

/// Passes a round on along a tree, and begins it here. To wake all siblings would cost one core more than a small search.
pub fn take_round(core: &mut Core, round: Round) {
    let (cores, home) = (core.mesh.cores(), usize::from(round.0.home));
    let place = (usize::from(core.env.index()) + cores - home) % cores;
    let children = (4 * place).max(2) - 1..cores.min(4 * place + 3);
    for child in children.clone() {
        core.mesh.send(((home + child) % cores) as u16, || Message::SearchRound(Box::new(round.clone())));
    }
    accept(core, round, !children.is_empty());
}

fn take_part(core: &mut Core, inquiry: &Inquiry) -> Option<Box<Part>> {
    let parts = &mut core.searches.parts;
    parts.remove(parts.iter().rposition(|part| part.inquiry.is(inquiry))?)
}

fn accept(core: &mut Core, Round(inquiry, order): Round, is_passing_on: bool) {
    let part = match order.is_first {
        true => Some(Box::new(Part::new(inquiry.clone(), order.step == Step::Pin))),
        false => take_part(core, &inquiry),
    };
    match (part, order.step) {
        (part, Step::Cancel) => part.into_iter().for_each(|mut part| part.end(core)),
        // It has nothing more to give.
        (None, _) => deliver(core, &inquiry, Parcel::new(|| Ok(Report::default()))),
        (Some(mut part), _) => {
            (part.order, part.is_passing_on) = (Some(order), is_passing_on);
            core.searches.parts.push_back(part);
        }
    }
}

fn deliver(core: &mut Core, inquiry: &Inquiry, outcome: Parcel<Outcome>) {
    if inquiry.report(outcome) && inquiry.terms.asker != Asker::Transaction {
        match inquiry.home == core.env.index() {
            true => core.searches.has_news = true,
            false => core.mesh.send(inquiry.home, || Message::Wake),
        }
    }
}

/// Runs the part of this core, unless it must wait. Returns whether its round has yet to end.
pub(super) fn run_own(core: &mut Core, inquiry: &Inquiry, slice: Slice) -> bool {
    let Some(mut part) = take_part(core, inquiry) else { return false };
    if part.advance(core, slice) == Status::Ended {
        return false;
    }
    let is_open = part.order.is_some();
    core.searches.parts.push_back(part);
    is_open
}

/// Called when the replies of an iteration know what they wait for. Delivers the reports that need not wait any longer.
pub(super) fn release_reports(core: &mut Core) {
    for part in &mut core.searches.parts {
        core.searches.has_news |= mem::take(&mut part.is_passing_on);
    }
    for held in core.searches.held.iter_mut().rev().take_while(|held| held.2.is_none()) {
        held.2 = Some(core.held_replies.receipt());
    }
    while core
        .searches
        .held
        .front()
        .and_then(|held| held.2)
        .is_some_and(|it| core.held_replies.has_passed(it))
        && let Some(HeldReport(inquiry, outcome, _)) = core.searches.held.pop_front()
    {
        deliver(core, &inquiry, outcome);
    }
}

/// Fails the parts that may have seen writes which the replicas will not confirm.
pub(super) fn fail_unconfirmed(core: &mut Core) {
    for HeldReport(inquiry, outcome, _) in mem::take(&mut core.searches.held) {
        drop(outcome.open());
        deliver(core, &inquiry, Parcel::new(|| Err(passing(DOWN.as_str()))));
    }
    core.searches.parts.iter_mut().filter_map(|part| part.holding.as_mut()).for_each(Holding::doubt);
}

impl Part {
    fn new(inquiry: Inquiry, confirms: bool) -> Part {
        let (order, is_passing_on, has_pin, has_found_all, holding, report, work, exempt) =
            Default::default();
        Part {
            inquiry,
            order,
            is_passing_on,
            confirms,
            has_pin,
            has_found_all,
            info_steps: 0,
            holding,
            report,
            work,
            exempt,
        }
    }

    fn end(&mut self, core: &mut Core) {
        core.searches.pins.count -= usize::from(self.has_pin);
        self.exempt.end_after(core, self.work.take_remains());
    }

    /// Works on its order, and reports when that is done.
    pub(super) fn advance(&mut self, core: &mut Core, slice: Slice) -> Status {
        let Some(mut order) = self.order.take_if(|_| !self.is_passing_on) else { return Status::Waits };
        let (start, asker) = (TscInstant::now(), self.inquiry.terms.asker);
        let outcome = self.follow(core, &mut order, slice);
        if !slice.is_timed_by_command {
            core.telemetry.add_run_time(self.inquiry.terms.command, start.elapsed_ns());
        }
        let outcome = match outcome {
            Ok(Status::Ended) => Ok(mem::take(&mut self.report)),
            Ok(Status::Waits) if asker == Asker::Transaction => Err(lasting(Obstacle::Later.into_error())),
            Ok(status) => {
                probe::mark(Mark::SearchPauses);
                if status == Status::Waits {
                    wake_in(core, 1);
                }
                self.order = Some(order);
                return status;
            }
            Err(fault) => Err(fault),
        };
        let is_last = outcome.is_err()
            || self.holding.is_none()
            || if self.confirms { order.step == Step::Confirm } else { self.has_found_all };
        // The reply itself waits for the client's core, and for all cores of a transaction.
        let is_covered =
            asker == Asker::Transaction || asker == Asker::Client && self.inquiry.home == core.env.index();
        let waits = !is_covered && order.step == Step::Find && outcome.is_ok() && self.holding.is_some();
        let parcel = Parcel::new(|| outcome.clone());
        let ((), bytes) = allocator::measure_allocation(|| drop(outcome));
        self.exempt.add(core, bytes);
        match waits {
            true => core.searches.held.push_back(HeldReport(self.inquiry.clone(), parcel, None)),
            false => deliver(core, &self.inquiry, parcel),
        }
        if is_last {
            self.end(core);
        }
        if is_last { Status::Ended } else { Status::Waits }
    }

    /// Returns how far it has come with `order`.
    fn follow(&mut self, core: &mut Core, order: &mut Order, slice: Slice) -> Result<Status, Fault> {
        let master = master_of(core, &self.inquiry);
        if order.step == Step::Pin {
            self.report.masters = Vec::from_iter(master);
        }
        let has_keys = !core.cluster.shard_slots().is_empty() || core.cluster.has_open_slots();
        let Some(master) = master.filter(|_| has_keys) else {
            return if self.holding.is_some() { Err(moving()) } else { Ok(Status::Ended) };
        };
        if is_changing_hands(core) || core.cluster.has_open_slots() && !self.confirms {
            return Err(moving());
        }
        if !self.has_found_all
            && let status @ (Status::Waits | Status::Paused) = self.get_ready(core, slice)?
        {
            return Ok(status);
        }
        match &mut self.holding {
            Some(holding) if !holding.is_current(core, &self.inquiry) => return Err(moving()),
            Some(holding) => {
                holding.receive(mem::take(&mut order.splits), matches!(self.inquiry.task, Task::Delete))
            }
            None => {
                let (holding, report) = Holding::of(core, &self.inquiry, master);
                self.holding = Some(holding);
                self.report.add(report);
            }
        }
        match order.step {
            Step::Count | Step::Find if !self.has_found_all => self.read(core, order, slice),
            _ => Ok(Status::Ended),
        }
    }

    /// Checks that the core may run the command, and makes the index agree with the keys.
    fn get_ready(&mut self, core: &mut Core, slice: Slice) -> Result<Status, Fault> {
        let (terms, definition) = (self.inquiry.terms, &self.inquiry.definition);
        let (may_wait, writes) =
            (terms.asker != Asker::Transaction, matches!(self.inquiry.task, Task::Delete));
        let demand = if may_wait {
            Demand::request(terms.command, terms.command.flags)
        } else {
            Demand::step(terms.command)
        };
        match check_owner(core, demand, false) {
            Ok(()) => {}
            Err(Obstacle::Later) => return Ok(Status::Waits),
            Err(Obstacle::State(error)) if error == DOWN => return Err(passing(DOWN.as_str())),
            Err(obstacle) => return Err(lasting(obstacle.into_error())),
        }
        if core.cluster.myself().is_replica() {
            if !core.replication.has_been_in_sync() {
                return Err(passing("TRYAGAIN this replica does not have the keys of its master yet"));
            }
        } else if may_wait
            && !core.cluster.is_ok()
            && (writes || !core.cluster.config().allow_reads_when_down)
        {
            return Err(passing(DOWN.as_str()));
        } else if may_wait && core.pause.is_for_failover() {
            // Its successor may take writes already, and the client has not chosen this node.
            probe::mark(Mark::SearchAwaitsFailover);
            return Ok(Status::Waits);
        }
        let is_same = |own: &Index| {
            Arc::ptr_eq(own.definition(), definition) || own.definition().command == definition.command
        };
        if !core.data.indexes().get(definition.name()).is_some_and(is_same) {
            return Err(other_definition(core));
        }
        let (is_info, mut goes_on) = (matches!(self.inquiry.task, Task::Describe), slice.timer());
        let step = || {
            self.info_steps += usize::from(is_info);
            self.info_steps < INFO_STEPS && goes_on()
        };
        match complete(core, definition.name(), core.env.now_ms(), step) {
            Progress::Paused if self.info_steps < INFO_STEPS => return Ok(Status::Paused),
            Progress::OutOfMemory if !is_info => return Err(lasting(INDEX_DOES_NOT_FIT)),
            _ => {}
        }
        if self.confirms && may_wait && !self.has_pin {
            self.has_pin = core.searches.pins.pin(core.env.bus_now())?;
            if !self.has_pin {
                return Ok(Status::Waits);
            }
        }
        // A key that is being sent may be on both nodes, and must not change.
        let is_sending = (writes || core.cluster.has_open_slots()) && core.migration.holds_writes();
        Ok(if is_sending { Status::Waits } else { Status::Ended })
    }

    fn with_view<R>(&mut self, core: &mut Core, run: impl FnOnce(&mut Work, &Task, View<'_>) -> R) -> R {
        let (inquiry, holding) = (&self.inquiry, self.holding.as_ref().expect("it has reported its slots"));
        let counts = |key: &[u8]| {
            holding.has(key)
                && inquiry.readable.iter().all(|patterns| patterns.iter().any(|it| it.matches(key)))
        };
        let filter = (!holding.has_all() || !inquiry.readable.is_empty()).then_some::<KeyFilter<'_>>(&counts);
        let (now_ms, slots) = (core.env.now_ms(), core.cluster.shard_slots().len());
        core.data.update_indexes(now_ms, |indexes, keys| {
            let index = indexes.get(inquiry.definition.name()).expect("it was checked in this slice");
            run(
                &mut self.work,
                &inquiry.task,
                View {
                    indexes,
                    index,
                    keys,
                    slots,
                    now_ms,
                    filter,
                    is_restricted: !inquiry.readable.is_empty(),
                },
            )
        })
    }

    fn read(&mut self, core: &mut Core, order: &mut Order, slice: Slice) -> Result<Status, Fault> {
        let goes_on = &mut slice.timer();
        while let Task::Delete = self.inquiry.task
            && let Some(keys) = self.with_view(core, |work, _, view| work.next_keys(view))
        {
            deletion::unlink(core, keys);
            if !goes_on() {
                return Ok(Status::Paused);
            }
        }
        let (report, bytes) = self.with_view(core, |work, task, view| {
            allocator::measure_allocation(|| work.run(task, order, view, goes_on))
        });
        self.exempt.add(core, bytes);
        let Some(report) = report? else { return Exempt::check(core).map(|()| Status::Paused) };
        self.has_found_all = order.step == Step::Find && !report.has_more;
        self.report.add(report);
        Ok(Status::Ended)
    }
}
