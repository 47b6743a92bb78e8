//! A process that was down, stalled or cut off may have outdated definitions. A change that is based on them would win, because
//! it is later. So a request for one waits until the ledger is merged with those of most masters.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use cluster::{Cluster, Node};
use commands::table::CommandRef;
use commands::{CommandResult, Error};
use runtime::executor;

use super::exchange::{self, NO_ENTRIES, Round, TIMEOUT};
use crate::client::connection::Client;
use crate::command::Obstacle;
use crate::core::Core;

const OUT_OF_REACH: Error =
    Error::new("CLUSTERDOWN indexes cannot be changed until this node reaches the majority of the masters");

const IN_SCRIPT: Error =
    Error::new("ERR a script can change an index only in a process that has the majority of the masters");

/// How long the requests that have waited can use a verdict, and the least time between two rounds, in ms.
const VALID_MS: u64 = 100;

/// Whether a core has reached the majority.
#[derive(Default)]
pub(super) struct Verdict {
    is_reached: bool,
    until_ms: u64,
    is_awaited: bool,
}

/// Masters without a ledger have nothing to tell.
fn is_majority(cluster: &Cluster, round: &Round) -> bool {
    let counts = |node: &Node| match node.is_myself() || node.sibling {
        true => !cluster.may_be_replaced(),
        false => node.takes_calls() == Some(false) || round.has_merged(node),
    };
    !cluster.has_peers() || cluster.size() == 0 || cluster.most_masters(counts)
}

/// Holds back or refuses a request that changes an index or an alias. In a transaction, that is EXEC.
#[inline]
pub fn admit(core: &mut Core, client: &Client, command: CommandRef, is_exec: bool) -> Result<(), Obstacle> {
    let changes = |command: CommandRef| command.is_definition() && command.is_search();
    let mut queue = client.transaction().filter(|_| is_exec).into_iter().flat_map(|it| it.queue());
    if changes(command) || queue.any(|queued| changes(queued.command)) { admit_change(core) } else { Ok(()) }
}

#[cold]
fn admit_change(core: &mut Core) -> Result<(), Obstacle> {
    if core.data.is_replaying() || is_majority(&core.cluster, &Round::default()) {
        return Ok(());
    }
    let verdict = &mut core.alignment.indexes.verdict;
    if core.env.bus_now() < verdict.until_ms {
        return verdict.is_reached.then_some(()).ok_or(Obstacle::State(OUT_OF_REACH));
    }
    if !std::mem::replace(&mut verdict.is_awaited, true) {
        core.spawn(async move |core| {
            let is_reached = reach(&core).await;
            let core = &mut *core.borrow_mut();
            let until_ms = core.env.bus_now() + VALID_MS;
            core.alignment.indexes.verdict = Verdict { is_reached, until_ms, is_awaited: false };
            core.resume_paused();
        });
    }
    Err(Obstacle::Later)
}

async fn reach(core: &Rc<RefCell<Core>>) -> bool {
    let (round, now_ms) = (Rc::default(), || core.borrow().env.bus_now());
    let (last_ms, mut next_ms) = (now_ms() + TIMEOUT.as_millis() as u64, 0);
    while now_ms() < last_ms {
        if is_majority(&core.borrow().cluster, &round) {
            return true;
        }
        if now_ms() >= next_ms {
            next_ms = now_ms() + VALID_MS;
            exchange::begin_round(core, NO_ENTRIES, &round);
        }
        executor::sleep(Duration::from_millis(1)).await;
    }
    false
}

/// A script cannot wait for the other masters. A group has only one.
pub(super) fn check_script(core: &Core) -> CommandResult {
    let is_certain = || core.env.config().is_replicated() || is_majority(&core.cluster, &Round::default());
    if !core.scripting.is_running() || is_certain() { Ok(()) } else { Err(IN_SCRIPT) }
}
