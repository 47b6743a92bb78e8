//! Which process has which slots: now, and after each stage of a plan.

use std::collections::BTreeMap;

use base::{SLOT_COUNT, Slot};
use cluster::SlotSet;

use crate::plan::{Stage, Step};
use crate::survey::{Layout, Survey};

/// The data of one process.
#[derive(Clone, Default, PartialEq)]
pub struct Share {
    /// The slots of its masters.
    pub served: SlotSet,
    /// Those of each of its masters and replicas.
    pub copies: Vec<SlotSet>,
}

/// By the ID of the first core.
pub type Shares = BTreeMap<String, Share>;

impl Share {
    /// That of a member of a group.
    pub fn everything(is_master: bool) -> Share {
        Share { served: Slot::all().filter(|_| is_master).collect(), copies: vec![Slot::all().collect()] }
    }

    pub fn serves_all(&self) -> bool {
        self.served.len() == SLOT_COUNT
    }

    pub fn has_replicas(&self) -> bool {
        self.copies.iter().map(SlotSet::len).sum::<usize>() > self.served.len()
    }

    /// The slots that it serves or has a copy of, unlike `before`.
    pub fn gained(&self, before: &Share) -> SlotSet {
        let had: SlotSet = before.copies.iter().flat_map(SlotSet::iter).collect();
        let copied = self.copies.iter().flat_map(SlotSet::iter).filter(|slot| !had.contains(*slot));
        copied.chain(self.served.iter().filter(|slot| !before.served.contains(*slot))).collect()
    }
}

/// For each node of a survey, the master of its shard and its own slots.
struct Roles(Vec<usize>, Vec<SlotSet>);

impl Roles {
    fn of(survey: &Survey) -> Roles {
        let head = |at: usize| {
            survey.nodes[at].line.master.as_ref().and_then(|id| survey.index_of(id)).unwrap_or(at)
        };
        Roles(
            (0..survey.nodes.len()).map(head).collect(),
            survey.nodes.iter().map(|it| it.line.slots.clone()).collect(),
        )
    }

    /// `index` has the place in the survey of each node of the plan.
    fn apply(&mut self, step: &Step, index: &[usize]) {
        let Roles(heads, owned) = self;
        match step {
            Step::Detach(node) => heads[index[*node]] = index[*node],
            Step::Replicate { node, of } => heads[index[*node]] = heads[index[*of]],
            Step::Promote(node) => {
                let (new, old) = (index[*node], heads[index[*node]]);
                owned.swap(new, old);
                heads.iter_mut().filter(|head| **head == old).for_each(|head| *head = new);
            }
            Step::Move { slots, from, to } => slots.iter().for_each(|slot| {
                owned[heads[index[*from]]].remove(slot);
                owned[heads[index[*to]]].insert(slot);
            }),
        }
    }

    fn shares(&self, survey: &Survey) -> Shares {
        let Roles(heads, owned) = self;
        let share = |nodes: &[usize]| match survey.layout {
            Layout::Replicated if survey.nodes[nodes[0]].line.master.is_some() => Share::everything(false),
            _ => Share {
                served: nodes.iter().flat_map(|node| owned[*node].iter()).collect(),
                copies: nodes
                    .iter()
                    .map(|node| owned[heads[*node]].clone())
                    .filter(|it| !it.is_empty())
                    .collect(),
            },
        };
        survey
            .processes()
            .iter()
            .map(|it| (survey.nodes[it.nodes[0]].line.id.clone(), share(&it.nodes)))
            .collect()
    }
}

pub fn present(survey: &Survey) -> Shares {
    Roles::of(survey).shares(survey)
}

/// The shares after each of the `stages`.
pub fn forecast(survey: &Survey, stages: &[Stage]) -> Vec<Shares> {
    let index = Vec::from_iter((0..survey.nodes.len()).filter(|node| survey.nodes[*node].answers()));
    let mut roles = Roles::of(survey);
    let after = |stage: &Stage| {
        stage.iter().for_each(|step| roles.apply(step, &index));
        roles.shares(survey)
    };
    stages.iter().map(after).collect()
}
