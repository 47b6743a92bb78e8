//! Merges the ledger with those of the other processes.
//!
//! A request has the sender's node ID, its digest, and the entries that it has just made. If the digests then differ, the
//! reply has all entries, and if they still do, so has a second request. One core repeats this with each process, unless the
//! ledger is empty. So nothing needs to remember who has missed a change.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use ::search::ledger::Extract;
use base::{NODE_ID_LEN, NodeId};
use cluster::Node;
use runtime::executor;

use super::{conform, file, update_standing};
use crate::cluster_node::trunks::{Failure, Responder, Service, ask};
use crate::core::Core;

/// The time between two rounds while nothing changes, ms.
const PERIOD_MS: u64 = 1000;
/// The least time between two rounds of a core, and between two attempts.
const PAUSE: Duration = Duration::from_millis(20);
/// How long a process is waited for.
pub(super) const TIMEOUT: Duration = Duration::from_secs(3);
const ATTEMPTS: usize = 3;
pub(super) const NO_ENTRIES: u64 = u64::MAX;

/// The nodes of the reachable processes whose ledgers are merged. The tasks for these processes hold it until they end.
#[derive(Default)]
pub(super) struct Round(RefCell<BTreeSet<NodeId>>);

impl Round {
    pub(super) fn has_merged(&self, node: &Node) -> bool {
        self.0.borrow().contains(&node.id)
    }
}

/// The rounds that no client waits for.
#[derive(Default)]
pub(super) struct Rounds {
    is_due: bool,
    has_task: bool,
    last_ms: u64,
    /// The position of the ledger and the number of reachable nodes at the last one.
    last_state: (u64, usize),
}

pub(super) fn begin_if_due(core: &mut Core) {
    let (position, is_wanted) = {
        let state = core.shared.indexes.lock();
        if *state.linked.first().unwrap_or(&0) != core.env.index() {
            return;
        }
        (state.ledger.position(), file::is_due(&state) || !state.is_alone() && state.ledger.digest() != 0)
    };
    let reachable =
        core.cluster.nodes().filter(|node| node.takes_calls() == Some(true) && !node.is_unreachable());
    let (rounds, now, state) =
        (&mut core.alignment.indexes.rounds, core.env.bus_now(), (position, reachable.count()));
    if is_wanted && (state != rounds.last_state || now >= rounds.last_ms + PERIOD_MS) {
        (rounds.last_ms, rounds.last_state) = (now, state);
        hurry(core);
    }
}

/// Brings the cores, the file and the other processes up to date soon.
pub fn hurry(core: &mut Core) {
    let rounds = &mut core.alignment.indexes.rounds;
    rounds.is_due = true;
    if !std::mem::replace(&mut rounds.has_task, true) {
        core.spawn(async move |core| {
            while std::mem::take(&mut core.borrow_mut().alignment.indexes.rounds.is_due) {
                begin_round(&core, NO_ENTRIES, &Rc::default());
                settle(&core).await;
                executor::sleep(PAUSE).await;
            }
            core.borrow_mut().alignment.indexes.rounds.has_task = false;
        });
    }
}

/// Waits until the changes after a position are on disk, here and in each process that answers.
pub(super) async fn publish(core: &Rc<RefCell<Core>>, since: u64) {
    let round = Rc::default();
    begin_round(core, since, &round);
    file::save(core).await;
    while Rc::strong_count(&round) > 1 {
        executor::sleep(Duration::from_millis(1)).await;
    }
}

/// Starts a task for each process that the `round` lacks.
pub(super) fn begin_round(core: &Rc<RefCell<Core>>, since: u64, round: &Rc<Round>) {
    let (borrowed, mut processes) = (core.borrow(), BTreeMap::<_, Vec<_>>::new());
    for node in borrowed.cluster.nodes().filter(|node| !node.is_myself() && !node.sibling) {
        if node.takes_calls() == Some(true) && !round.has_merged(node) {
            processes.entry(node.process.ok_or(node.id)).or_default().push((node.is_unreachable(), node.id));
        }
    }
    for mut nodes in processes.into_values() {
        nodes.sort_unstable();
        let (core, awaited) = (core.clone(), (!nodes[0].0).then(|| round.clone()));
        executor::spawn_local(async move {
            // A core may not know this node yet, or the lane may be that of an earlier start.
            for (_, node) in nodes.iter().cycle().take(if awaited.is_some() { ATTEMPTS } else { 1 }) {
                let outcome = compare(&core, *node, since).await;
                if let (Ok(()), Some(round)) = (&outcome, &awaited) {
                    round.0.borrow_mut().extend(nodes.iter().map(|(_, id)| *id));
                }
                if outcome != Err(Failure::Lost) {
                    break;
                }
                executor::sleep(PAUSE).await;
            }
        });
    }
}

async fn compare(core: &RefCell<Core>, node: NodeId, since: u64) -> Result<(), Failure> {
    for since in [since, 0] {
        let reply = {
            let core = &mut *core.borrow_mut();
            update_standing(core);
            let extract = core.shared.indexes.lock().ledger.extract(since);
            ask(
                core,
                node,
                Service::Indexes,
                &[&core.cluster.my_id().as_bytes()[..], &extract].concat(),
                TIMEOUT,
            )
        };
        let reply = reply.await?;
        let are_equal = merge(&mut core.borrow_mut(), node, &reply).ok_or(Failure::Lost)?;
        settle(core).await;
        if are_equal {
            break;
        }
    }
    Ok(())
}

/// Returns whether the ledgers are equal now. A node that was removed from the cluster has no say.
fn merge(core: &mut Core, sender: NodeId, bytes: &[u8]) -> Option<bool> {
    let extract = core.cluster.callee(sender).ok().and(Extract::read(bytes))?;
    update_standing(core);
    core.shared.indexes.change(|state| state.ledger.merge(extract.entries.iter().cloned()));
    Some(core.shared.indexes.lock().ledger.digest() == extract.digest)
}

async fn settle(core: &RefCell<Core>) {
    conform::all_if_free(&mut core.borrow_mut());
    conform::if_free(&mut core.borrow_mut());
    file::save(core).await;
}

/// Answers the request of another process.
pub fn serve(core: &mut Core, request: &[u8], responder: Responder) {
    let Some((sender, extract)) = request.split_at_checked(NODE_ID_LEN) else { return };
    let Some(are_equal) = NodeId::from_bytes(sender).ok().and_then(|id| merge(core, id, extract)) else {
        return;
    };
    let reply = core.shared.indexes.lock().ledger.extract(if are_equal { NO_ENTRIES } else { 0 });
    core.spawn(async move |core| {
        settle(&core).await;
        responder.reply(&reply);
    });
}
