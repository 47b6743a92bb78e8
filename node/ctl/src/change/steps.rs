//! Carries out the steps of a plan. Each is a goal: it sends its command whenever the cluster has not reached it yet.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use client::Value;
use cluster::SlotSet;

use crate::Result;
use crate::console::{counted, some_of};
use crate::plan::Step;
use crate::survey::{Node, Session, Survey};

/// Slots in one migration. Writes to them pause briefly at its end.
const SLOTS_AT_ONCE: usize = 512;

/// Migrations that begin at the same time.
const MOVES_AT_ONCE: usize = 16;

/// When a failover that has not happened is asked for again. By default it gives up after five seconds.
pub const FAILOVER_RETRY: Duration = Duration::from_secs(6);

/// How long a node may be silent before the change is given up. Its masters are being replaced then.
const SILENCE_LIMIT: Duration = Duration::from_secs(3);

/// The nodes of a plan.
pub struct Cast {
    /// The ID and the name of each node, by its number in the plan.
    pub nodes: Vec<(String, String)>,
    /// The IDs of those that leave.
    pub leaving: Vec<String>,
    /// By ID, the number of evicted keys of the nodes that must evict no more.
    pub evictions: BTreeMap<String, u64>,
}

impl Cast {
    pub fn describe(&self, step: &Step) -> String {
        let name = |node: &usize| &self.nodes[*node].1;
        match step {
            Step::Detach(node) => format!("{} becomes an empty master", name(node)),
            Step::Replicate { node, of } => format!("{} becomes a replica of {}", name(node), name(of)),
            Step::Promote(node) => format!("{} replaces its master", name(node)),
            Step::Move { slots, from, to } => {
                format!(
                    "{} to move from the shard of {} to that of {}",
                    counted(slots.len(), "slot"),
                    name(from),
                    name(to)
                )
            }
        }
    }

    /// Runs the steps of `stage` together, and waits until the cluster has settled.
    pub fn run(&self, session: &mut Session, stage: &[Step]) -> Result<Survey> {
        let mut open: Vec<(&Step, Option<Instant>)> = stage.iter().map(|step| (step, None)).collect();
        let mut heard = Instant::now();
        session.wait(|session, survey| {
            if let Some(state) = self.silence(survey) {
                return if heard.elapsed() < SILENCE_LIMIT {
                    Ok(Some(state))
                } else {
                    Err(format!("{state}."))
                };
            }
            heard = Instant::now();
            self.check_evictions(survey)?;
            let (mut states, mut moves) = (Vec::new(), 0);
            for (step, mut tried) in std::mem::take(&mut open) {
                let state = match step {
                    Step::Move { .. } if moves == MOVES_AT_ONCE => Some(String::new()),
                    _ => self.advance(session, survey, step, &mut tried)?,
                };
                match state {
                    None => say!("  done: {}", self.describe(step)),
                    Some(state) => {
                        moves += usize::from(matches!(step, Step::Move { .. }) && !state.is_empty());
                        states.extend(Some(state).filter(|state| !state.is_empty()));
                        open.push((step, tried));
                    }
                }
            }
            Ok(if open.is_empty() { self.unrest(survey) } else { Some(some_of(&states)) })
        })
    }

    fn check_evictions(&self, survey: &Survey) -> Result<()> {
        let evicts = |it: &&Node| {
            self.evictions.get(&it.line.id).is_some_and(|old| it.info.number("evicted_keys") > *old)
        };
        match survey.nodes.iter().find(evicts) {
            Some(node) => Err(format!("{} has begun to evict keys. Raise its maxmemory.", node.name())),
            None => Ok(()),
        }
    }

    /// Names a node that does not answer. No command is sent then, because it might take the last copy of some keys.
    pub fn silence(&self, survey: &Survey) -> Option<String> {
        self.nodes.iter().find_map(|(id, name)| {
            let why = survey.node(id).map_or_else(Some, |node| node.silence.clone())?;
            Some(format!("{name} does not answer ({why})"))
        })
    }

    /// What keeps the cluster from being at rest: all replicas are in sync, and all nodes agree.
    pub fn unrest(&self, survey: &Survey) -> Option<String> {
        let staying =
            || survey.nodes.iter().filter(|node| node.answers() && !self.leaving.contains(&node.line.id));
        let has_data = |node: &&Node| survey.master_of(&node.line.id).is_ok_and(Node::answers);
        let lacks: Vec<String> = staying().filter(has_data).filter_map(Node::lack).collect();
        if !lacks.is_empty() {
            return Some(some_of(&lacks));
        }
        staying().find_map(|node| {
            let knows = |other: &Node| {
                let seen = node.view.iter().find(|line| line.id == other.line.id);
                seen.is_some_and(|it| {
                    !it.is_suspected && it.master == other.line.master && it.slots == other.line.slots
                })
            };
            match staying().find(|other| !knows(other)) {
                Some(other) => {
                    Some(format!("{} has yet to learn the state of {}", node.name(), other.name()))
                }
                None => (node.info.text("cluster_state") != "ok")
                    .then(|| format!("{} finds the cluster down", node.name())),
            }
        })
    }

    /// Returns what `step` waits for, or `None` if it is done. It was last `tried` at that time.
    fn advance(
        &self,
        session: &Session,
        survey: &Survey,
        step: &Step,
        tried: &mut Option<Instant>,
    ) -> Result<Option<String>> {
        let id = |node: &usize| &self.nodes[*node].0;
        // A refusal is usually brief: the node has yet to hear of an earlier step.
        let send = |node: &Node, words: &[&str]| {
            Some(session.call(&node.line.address, words).map_or_else(|why| why, |_| self.describe(step)))
        };
        Ok(match step {
            Step::Detach(node) => {
                let node = survey.node(id(node))?;
                node.line.master.as_ref().and_then(|_| send(node, &["CLUSTER", "REPLICATE", "NO", "ONE"]))
            }
            Step::Replicate { node, of } => {
                match (survey.node(id(node))?, &survey.master_of(id(of))?.line.id) {
                    (node, master) if node.line.master.as_ref() == Some(master) => node.lack(),
                    (node, master) => send(node, &["CLUSTER", "REPLICATE", master]),
                }
            }
            Step::Promote(node) => match survey.node(id(node))? {
                node if node.line.master.is_none() => None,
                node if node.lack().is_some() => node.lack(),
                _ if tried.is_some_and(|at| at.elapsed() < FAILOVER_RETRY) => Some(self.describe(step)),
                node => {
                    *tried = Some(Instant::now());
                    send(node, &["CLUSTER", "FAILOVER"])
                }
            },
            Step::Move { slots, to, .. } => move_some(session, survey, slots, survey.master_of(id(to))?),
        })
    }
}

/// Begins the next migration of `slots` to `target`, unless their owner is busy with another.
fn move_some(session: &Session, survey: &Survey, slots: &SlotSet, target: &Node) -> Option<String> {
    let left: SlotSet = slots.iter().filter(|slot| !target.line.slots.contains(*slot)).collect();
    let first = left.iter().next()?;
    let state = format!("{} left for {}", counted(left.len(), "slot"), target.name());
    let Some(source) = survey.owners().find(|node| node.line.slots.contains(first)) else {
        return Some(state);
    };
    let begin = || {
        let exports = exports(session, source)?;
        if exports.iter().any(|(state, _)| !["success", "failed", "cancelled"].contains(&&state[..])) {
            return Ok(format!(", which has {} MiB", target.info.number("used_memory") >> 20));
        }
        let batch: SlotSet =
            left.iter().filter(|slot| source.line.slots.contains(*slot)).take(SLOTS_AT_ONCE).collect();
        let ends: Vec<String> =
            batch.ranges().iter().flat_map(|(a, b)| [a.to_string(), b.to_string()]).collect();
        let words =
            ["CLUSTER", "MIGRATESLOTS", "SLOTSRANGE"].into_iter().chain(ends.iter().map(String::as_str));
        session.call(&source.line.address, &Vec::from_iter(words.chain(["NODE", &target.line.id])))?;
        let failure = exports.first().filter(|(state, _)| state == "failed");
        Ok(failure.map(|(_, why)| format!("; the last attempt has failed: {why}")).unwrap_or_default())
    };
    Some(state + &begin().unwrap_or_else(|why: String| format!("; {why}")))
}

/// The state and the message of each migration from `node`, newest first.
fn exports(session: &Session, node: &Node) -> Result<Vec<(String, String)>> {
    let jobs = session.call(&node.line.address, &["CLUSTER", "GETSLOTMIGRATIONS"])?;
    let field = |job: &Value, name: &str| {
        job.items()
            .as_chunks::<2>()
            .0
            .iter()
            .find(|pair| pair[0].text() == name)
            .map(|pair| pair[1].text())
            .unwrap_or_default()
    };
    let exports = jobs.items().iter().filter(|job| field(job, "operation") == "EXPORT");
    Ok(exports.map(|job| (field(job, "state"), field(job, "message"))).collect())
}
