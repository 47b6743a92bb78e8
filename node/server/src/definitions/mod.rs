//! Function libraries, and the definitions of [`indexes`].
//!
//! Libraries belong to the process, although each core stores and replicates them.
//!
//! A client's change runs on all cores at once. They can still come to differ: a core is added, or a replica gets something
//! else from its master and is promoted. Then they are *aligned*, in a cross-core transaction:
//!
//! - This file: when that is due.
//! - `merge`: what the process has, given what its cores have.
//! - `align`: gives that to the cores. All run these libraries, and the masters also store them. A replica
//!   stores only what its master sends, so nothing travels from one process to the next in a circle.

mod align;
pub mod indexes;
mod merge;

use std::cell::RefCell;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use base::probe::{self, Mark};
pub use indexes::hurry;
use merge::Rank;
use runtime::executor;

use crate::core::Core;
use crate::{replication, storage};

/// Time between two attempts, while a core is paused, busy or loading.
const RETRY: Duration = Duration::from_millis(50);

/// Whether this core may differ from its siblings.
#[derive(Default)]
pub struct Alignment {
    rank: Rank,
    /// When it got that rank, if that was after the start.
    since_ms: u64,
    is_due: bool,
    has_task: bool,
    /// The cores were aligned at the start.
    has_begun: bool,
    indexes: indexes::Progress,
}

impl Alignment {
    /// Whether this core has loaded its files, and only waits for [`align_at_start`].
    pub fn awaits_start(&self) -> bool {
        self.indexes.has_loaded && !self.has_begun
    }

    /// Notes that this core alone has changed its definitions.
    pub fn note_change(&mut self) {
        self.is_due = true;
    }
}

fn rank_of(core: &Core) -> Rank {
    let myself = core.cluster.myself();
    match () {
        () if myself.is_voter() => Rank::Owner,
        () if myself.is_replica() && core.replication.facts().link_up => Rank::Replica,
        () if core.cluster.nodes().nth(1).is_some() => Rank::Idle,
        () => Rank::Alone,
    }
}

fn update_rank(core: &mut Core) {
    let (rank, state) = (rank_of(core), &mut core.alignment);
    let old = std::mem::replace(&mut state.rank, rank);
    if old != rank && state.has_begun {
        (state.since_ms, state.is_due) = (core.env.steady_ms(), true);
    }
}

/// Whether this core has neither slots nor peers. `redis-cli --cluster add-node` refuses it if it has functions.
pub fn is_alone(core: &Core) -> bool {
    rank_of(core) == Rank::Alone
}

/// Whether this core is a replica that runs the libraries of the masters beside it, whatever its own master sends.
pub fn defers_to_siblings(core: &Core) -> bool {
    core.alignment.has_begun && core.cluster.myself().is_replica() && !core.cluster.is_process_of_replicas()
}

/// Whether a function that this core lacks may be there in a moment.
pub fn may_lack_functions(core: &Core) -> bool {
    match core.alignment.has_begun {
        true if !core.alignment.is_due => false,
        // It may have been a master that had lost its files, and has not got the libraries of its siblings yet.
        true if defers_to_siblings(core) => {
            let is_new = core.alignment.rank == Rank::Idle && core.shared.has_definitions.load(Relaxed);
            if is_new {
                probe::mark(Mark::DemotedCoreLacksFunction);
            }
            is_new
        }
        true => !core.scripting.runs_stored_libraries(),
        false => core.replication.is_replica() && !core.cluster.is_process_of_replicas(),
    }
}

/// Starts an alignment if one is due. Called by the cron, and after changes.
pub fn review(core: &mut Core) {
    if core.env.process().core_count() == 1 || !core.alignment.has_begun {
        return;
    }
    update_rank(core);
    if !core.shared.has_definitions.load(Relaxed) {
        if core.scripting.library_codes().next().is_none() {
            return;
        }
        core.shared.has_definitions.store(true, Relaxed);
    }
    if core.alignment.is_due && !core.alignment.has_task {
        core.alignment.has_task = true;
        core.spawn(|core| async move {
            while core.borrow().alignment.is_due && !align::run(&mut core.borrow_mut(), |_| ()) {
                executor::sleep(RETRY).await;
            }
            core.borrow_mut().alignment.has_task = false;
        });
    }
}

/// Whether this core, which has loaded its files, must wait for [`align_at_start`]. The start that added it is not
/// enough to tell: the process may have ended before the core stored anything.
pub fn awaits_functions(core: &Core, had_files: bool) -> bool {
    let myself = core.cluster.myself();
    core.env.process().core_count() > 1
        && !myself.is_replica()
        && (!had_files || myself.slots.is_empty())
        && core.scripting.library_codes().next().is_none()
}

/// Aligns the cores once all have loaded their files. Those that still answer LOADING then begin to serve.
pub async fn align_at_start(core: &RefCell<Core>) {
    let begin = |core: &mut Core| {
        core.alignment.has_begun = true;
        if core.loading.is_loading() {
            core.loading.end();
            // A sibling that serves already may have changed the directive.
            if storage::set_aof_enabled(core, core.env.config().persistence.appendonly).is_err() {
                storage::retry_aof(core);
            }
            replication::reconnect(core);
        }
        indexes::tend(core);
    };
    while !align::run(&mut core.borrow_mut(), begin) {
        executor::sleep(RETRY).await;
    }
}
