//! The parts that this process runs for a search of another one. The core that is asked merges their hits.

use ::search::{Fault, Merge, Opening, Order, Outcome, Question, Report, Step, Wire, shown};
use base::NodeId;
use commands::{Args, Error, table};
use runtime::allocator;

use crate::cluster_node::trunks::Responder;
use crate::connections::permissions::update_users;
use crate::core::Core;
use crate::search::inquiry::{Asker, Inquiry, Terms};
use crate::search::rounds::{Rounds, SILENCE_MS};
use crate::search::slices::{Exempt, Slice, Status, wake_in};
use crate::search::{access, lasting, other_definition, passing};

const MALFORMED: Error = Error::new("ERR another node has not understood the search");

pub(super) struct Served {
    id: NodeId,
    rounds: Rounds,
    merge: Merge,
    /// The order that has not reached the parts yet.
    order: Option<Order>,
    /// `None` between rounds.
    responder: Option<Responder>,
    /// It ends if the other process is silent until then.
    deadline_ms: u64,
}

/// Takes a request of another process.
pub fn serve(core: &mut Core, request: &[u8], responder: Responder) {
    let mut responder = Some(responder);
    let question = Question::decode(request).ok_or_else(|| lasting(MALFORMED));
    let outcome: Outcome =
        question.and_then(|it| accept(core, it, &mut responder)).map(|()| Report::default());
    if let Some(responder) = responder {
        responder.reply(&outcome.encode());
    }
}

/// Takes the `responder` if the answer comes later.
fn accept(core: &mut Core, question: Question, responder: &mut Option<Responder>) -> Result<(), Fault> {
    let (Question { id, opening, order }, deadline_ms) = (question, core.env.bus_now() + 2 * SILENCE_MS);
    if let Some(opening) = opening {
        let inquiry = open(core, &opening)?;
        let (merge, rounds) = (Merge::new(&inquiry.task), Rounds::new(inquiry));
        core.searches.served.push_back(Box::new(Served {
            id,
            rounds,
            merge,
            order: None,
            responder: None,
            deadline_ms,
        }));
    }
    match (core.searches.served.iter_mut().rfind(|served| served.id == id), order) {
        (Some(served), None) => served.deadline_ms = deadline_ms,
        (Some(served), Some(Order { step: Step::Cancel, .. })) => served.deadline_ms = 0,
        (Some(served), order) if served.responder.is_none() => {
            (served.order, served.responder, served.deadline_ms) = (order, responder.take(), deadline_ms)
        }
        // Its last report may be on the way.
        (None, None) => {}
        _ => return Err(passing("TRYAGAIN another node has given up the search")),
    }
    Ok(())
}

fn open(core: &mut Core, opening: &Opening) -> Result<Inquiry, Fault> {
    let command = table::find(&opening.caller.0).filter(|command| command.is_search());
    let (Some(command), [_, name, ..], [_, _, ..]) = (command, &opening.definition[..], &opening.command[..])
    else {
        return Err(lasting(MALFORMED));
    };
    core.loading.forbids(command.flags, false).map_or(Ok(()), |error| Err(lasting(error)))?;
    let definition = core.data.indexes().get(name).map(|index| index.definition().clone());
    let definition =
        definition.filter(|own| own.command == opening.definition).ok_or_else(|| other_definition(core))?;
    let words = Vec::from_iter(opening.command.iter().map(Vec::as_slice));
    // Each process has its own users. If one has this name here, its rules apply too.
    update_users(core);
    let readable = match core.access.users().get(&opening.caller.1) {
        Some(user) if !access::permits(user, command, &Args::new(&words), &definition) => {
            let (user, name) = (shown(user.name()), command.name);
            let text =
                format!("NOPERM User {user} has no permissions to run the '{name}' command on another node");
            return Err(lasting(Error::text(text)));
        }
        user => user.and_then(|user| access::readable(user, command, &Args::new(&words), &definition)),
    };
    let terms = Terms { asker: Asker::OtherProcess, command, uses_replicas: false };
    Inquiry::new(core, terms, &definition, &words, &[&opening.readable, &readable])
}

impl Served {
    pub(super) fn advance(&mut self, core: &mut Core, slice: Slice) -> Status {
        let left_ms = self.deadline_ms.saturating_sub(core.env.bus_now());
        let mut is_over = left_ms == 0;
        if !is_over
            && self.responder.is_some()
            && let Some(outcome) = self.work(core, slice).transpose()
        {
            is_over = outcome.as_ref().map_or(true, |report| !report.has_more && self.rounds.is_over());
            self.responder.take().into_iter().for_each(|responder| responder.reply(&outcome.encode()));
            let ((), bytes) = allocator::measure_allocation(|| drop(outcome));
            self.rounds.exempt.add(core, bytes);
        }
        if is_over {
            self.rounds.end(core, self.merge.take_remains());
            return Status::Ended;
        }
        wake_in(core, left_ms);
        Status::Waits
    }

    fn work(&mut self, core: &mut Core, slice: Slice) -> Result<Option<Report>, Fault> {
        loop {
            match self.rounds.poll(core)? {
                Some(report) if self.rounds.step == Some(Step::Find) => self.merge.add(report)?,
                Some(report) => return Ok(Some(report)),
                None if self.rounds.is_open() => return Ok(None),
                None => {}
            }
            Exempt::check(core)?;
            let order = self.order.take().unwrap_or_default();
            if order.step == Step::Find && !self.merge.needs_round() {
                let (report, bytes) = allocator::measure_allocation(|| self.merge.report());
                self.rounds.exempt.add(core, bytes);
                return Ok(Some(report?));
            }
            self.rounds.begin(core, order, slice);
        }
    }
}
