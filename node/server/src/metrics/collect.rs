//! Collects data from all cores. The core that serves the metrics port sends a question to each sibling and collects
//! the answers. A core that does not answer in time is left out.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use runtime::executor;

use crate::core::Core;
use crate::core::message::Message;
use crate::mesh::sized_message::SizedMessage;
use crate::metrics::probes::health_of;
use crate::metrics::questions::{Answer, PendingQuestion, Question};
use crate::metrics::sample::report;
use crate::metrics::slots::slot_runs;
use crate::metrics::table::Scope;

/// Time limit for the answers of siblings.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// Answers a question for this core.
fn answer(core: &Core, question: Question) -> Answer {
    match question {
        Question::Samples => Answer::Samples(report(core, Scope::Core)),
        Question::Slots(metric) => Answer::Slots(slot_runs(core, metric)),
        Question::Health => Answer::Health(health_of(core)),
        Question::HotKeys => {
            Answer::HotKeys(core.telemetry.hot_keys_report(core.cluster.shard_slots()).map(Box::new))
        }
    }
}

/// Sends the answer for this core to a sibling.
pub fn answer_sibling(core: &mut Core, sibling: u16, id: u64, question: Question) {
    let message = SizedMessage::from(|| Message::Answer(id, Box::new(answer(core, question))));
    core.mesh.send(sibling, message);
}

/// Asks all cores. Returns their answers, indexed by core; `None` for a core that did not answer in time.
pub async fn ask(core: &RefCell<Core>, question: Question) -> Vec<Option<Answer>> {
    let (id, pending) = begin(&mut core.borrow_mut(), question);
    executor::with_timeout(ANSWER_TIMEOUT, pending.answered_by_all()).await;
    core.borrow_mut().questions.end(id);
    pending.take_answers()
}

/// Answers the question for this core and sends it to all siblings.
fn begin(core: &mut Core, question: Question) -> (u64, Rc<PendingQuestion>) {
    let (own, cores) = (core.env.index(), core.mesh.cores());
    let (id, pending) = core.questions.begin(cores);
    let answer = answer(core, question);
    core.questions.answered(id, own, answer);
    core.mesh.send_to_all(|| Message::Ask(id, question));
    (id, pending)
}
