//! Index definitions belong to the cluster. Each process has a [`Ledger`] of them, and merges it with those of its peers.
//!
//! Every core, master or replica, makes its indexes agree with the ledger. It writes the plain commands for that to its
//! files and its stream, so these have no versions, and other servers read them. A process without peers needs no versions
//! either: it makes its ledger from its data at each start.
//!
//! - This file: the ledger of the process, and when a core acts.
//! - `conform`: from the ledger to the indexes of a core, and back.
//! - `handlers`: the commands of clients. `majority`: when they may run. `replay`: what comes from files and masters.
//! - `exchange`: the calls between processes. `file`: `indexes.ledger`.

mod conform;
mod exchange;
mod file;
mod handlers;
mod majority;
mod replay;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use ::search::ledger::Ledger;
use cluster::Cluster;
use config::Config;
use runtime::allocator;

pub use self::conform::run as conform;
pub use self::exchange::{hurry, serve};
pub use self::handlers::{check, define, is_left_to_masters, list};
pub use self::majority::admit;
pub use self::replay::{files_loaded, flushed, import, install};
use crate::core::Core;

/// What the cores share.
#[derive(Default)]
pub struct SharedIndexes {
    state: Mutex<State>,
    /// That of the ledger.
    position: AtomicU64,
}

#[derive(Default)]
struct State {
    ledger: Ledger,
    /// The cores that have peers, and those that have slots.
    linked: BTreeSet<u16>,
    owners: BTreeSet<u16>,
    /// The position up to which all cores were told to conform.
    announced: u64,
    saves: file::Saves,
}

impl SharedIndexes {
    /// At the start, with the state of each core.
    pub fn load(&self, config: &Config, cores: &[Cluster]) {
        self.change(|state| {
            (0..).zip(cores).for_each(|(core, cluster)| state.set_standing(core, Standing::of(cluster)));
            file::load(config, state);
        });
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// No memory may pass into or out of `change`, because that of the state counts for no core.
    fn change(&self, change: impl FnOnce(&mut State)) {
        let state = &mut *self.lock();
        allocator::shared(|| change(state));
        self.position.store(state.ledger.position(), Ordering::Release);
    }

    fn position(&self) -> u64 {
        self.position.load(Ordering::Acquire)
    }
}

#[derive(Clone, Copy, PartialEq)]
struct Standing {
    has_peers: bool,
    has_slots: bool,
}

impl Standing {
    fn of(cluster: &Cluster) -> Standing {
        Standing { has_peers: cluster.has_peers(), has_slots: cluster.myself().is_voter() }
    }
}

impl State {
    fn is_alone(&self) -> bool {
        self.linked.is_empty()
    }

    fn set_standing(&mut self, core: u16, standing: Standing) {
        let was_alone = self.is_alone();
        for (cores, is_one) in
            [(&mut self.linked, standing.has_peers), (&mut self.owners, standing.has_slots)]
        {
            _ = if is_one { cores.insert(core) } else { cores.remove(&core) };
        }
        // What a process did before it joined must not replace or drop an index of the cluster.
        if was_alone != self.is_alone() {
            if self.is_alone() && self.owners.is_empty() {
                self.ledger.keep_only(&[], 0);
            }
            self.ledger.forget_history(!self.owners.is_empty());
        }
    }
}

/// How far one core is.
#[derive(Default)]
pub(super) struct Progress {
    /// The position of the ledger with which its indexes agree; `None` if they have changed otherwise.
    position: Option<u64>,
    /// It is not reading its own files.
    pub(super) has_loaded: bool,
    standing: Option<Standing>,
    heard: Vec<replay::Heard>,
    rounds: exchange::Rounds,
    verdict: majority::Verdict,
}

impl super::Alignment {
    /// Notes that this core has dropped all its indexes.
    pub fn note_lost_indexes(&mut self) {
        self.indexes.position = None;
    }

    /// Notes that this core reads its AOF again, until [`files_loaded`].
    pub fn note_reload(&mut self) {
        self.indexes.has_loaded = false;
    }
}

fn update_standing(core: &mut Core) {
    let standing = Standing::of(&core.cluster);
    if core.alignment.indexes.standing.replace(standing) != Some(standing) {
        core.shared.indexes.change(|state| state.set_standing(core.env.index(), standing));
    }
}

/// Called by the cron, between commands.
pub fn tend(core: &mut Core) {
    update_standing(core);
    if core.alignment.has_begun
        && (core.shared.indexes.position() > 0 || !core.alignment.indexes.heard.is_empty())
    {
        replay::take_heard(core);
        exchange::begin_if_due(core);
    }
    conform::if_free(core);
}
