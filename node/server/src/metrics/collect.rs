//! Collects data from all cores. The core that serves the metrics port sends a question to each sibling and collects
//! the answers. A core that does not answer in time is left out.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use runtime::executor;

use crate::admin::info::snapshot::CoreSnapshot;
use crate::core::Core;
use crate::mesh::message::Message;
use crate::mesh::sized_message::SizedMessage;
use crate::metrics::probes::health;
use crate::metrics::questions::{Answer, PendingQuestion, Question};
use crate::metrics::sample::report;
use crate::metrics::slots::runs;
use crate::metrics::table::Scope;
use crate::telemetry::hotkeys::report;

/// Time limit for the answers of siblings.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

impl Core {
    /// Answers a question for this core.
    fn answer_question(&self, question: Question) -> Answer {
        match question {
            Question::Samples => Answer::Samples(report(&CoreSnapshot::of(self, None), Scope::Core)),
            Question::Slots(figure) => Answer::Slots(runs(self, figure)),
            Question::Health => Answer::Health(health(self)),
            Question::HotKeys => Answer::HotKeys(report::Report::collect(self).map(Box::new)),
        }
    }

    /// Sends the answer for this core to a sibling.
    pub fn answer_sibling(&mut self, sibling: u16, id: u64, question: Question) {
        let answer = SizedMessage::new(|| Message::Answer(id, Box::new(self.answer_question(question))));
        self.mesh.send(sibling, answer);
    }
}

/// Asks all cores. Returns their answers, indexed by core; `None` for a core that did not answer in time.
pub async fn ask(core: &Rc<RefCell<Core>>, question: Question) -> Vec<Option<Answer>> {
    let (id, open) = begin(&mut core.borrow_mut(), question);
    executor::with_timeout(ANSWER_TIMEOUT, open.answered_by_all()).await;
    core.borrow_mut().questions.end(id);
    open.take_answers()
}

/// Answers the question for this core and sends it to all siblings.
fn begin(core: &mut Core, question: Question) -> (u64, Rc<PendingQuestion>) {
    let (id, open) = core.questions.begin(core.mesh.cores());
    let answer = core.answer_question(question);
    core.questions.answered(id, core.env.index(), answer);
    for sibling in core.mesh.siblings() {
        core.mesh.send(sibling, SizedMessage::new(|| Message::Ask(id, question)));
    }
    (id, open)
}
