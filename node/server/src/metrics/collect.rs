//! Collects data from all cores. The core that serves the metrics port sends a question to each sibling and collects
//! the answers. A core that does not answer in time is left out.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use runtime::executor;

use crate::mesh::HasMesh;
use crate::mesh::message::Message;
use crate::mesh::sized_message::SizedMessage;
use crate::metrics::questions::{Answer, PendingQuestion, Question};
use crate::metrics::sample::report;
use crate::metrics::table::Scope;
use crate::metrics::{AskCores, ReadMetrics};

/// Time limit for the answers of siblings.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// Answers a question for this core.
fn answer(host: &impl ReadMetrics, question: Question) -> Answer {
    let observer = host.observer();
    match question {
        Question::Samples => Answer::Samples(report(host, Scope::Core)),
        Question::Slots(metric) => Answer::Slots(observer.slot_runs(metric)),
        Question::Health => Answer::Health(observer.health(&host.health_info())),
        Question::HotKeys => {
            Answer::HotKeys(observer.telemetry.hot_keys_report(observer.cluster.shard_slots()).map(Box::new))
        }
    }
}

/// Sends the answer for this core to a sibling.
pub fn answer_sibling(host: &mut (impl ReadMetrics + HasMesh), sibling: u16, id: u64, question: Question) {
    let message = SizedMessage::from(|| Message::Answer(id, Box::new(answer(host, question))));
    host.mesh_mut().send(sibling, message);
}

/// Asks all cores. Returns their answers, indexed by core; `None` for a core that did not answer in time.
pub async fn ask(host: &RefCell<impl AskCores>, question: Question) -> Vec<Option<Answer>> {
    let (id, pending) = begin(&mut *host.borrow_mut(), question);
    executor::with_timeout(ANSWER_TIMEOUT, pending.answered_by_all()).await;
    host.borrow_mut().questions_mut().end(id);
    pending.take_answers()
}

/// Answers the question for this core and sends it to all siblings.
fn begin(host: &mut impl AskCores, question: Question) -> (u64, Rc<PendingQuestion>) {
    let (own, cores) = (host.env().index(), host.mesh().cores());
    let (id, pending) = host.questions_mut().begin(cores);
    let answer = answer(host, question);
    host.questions_mut().answered(id, own, answer);
    host.mesh_mut().send_to_all(|| Message::Ask(id, question));
    (id, pending)
}
