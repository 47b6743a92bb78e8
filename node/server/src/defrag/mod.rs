//! Active defragmentation: keeps resident memory near used memory when the data changes.
//!
//! A page of an allocator returns to the system only when its last block is freed. So if the process wastes memory, each
//! core runs a *round*: it returns free pages, chooses sparse ones, and walks over its keys to move their blocks out of
//! these. Nothing but addresses changes, so snapshots, long replies and migrations go on beside it.
//!
//! - `trigger`: how much is wasted, when a round begins, and how much time it may take.
//! - `round`: its steps.
//! - `numa`: the same walk for slots that have come from another NUMA node.

pub mod info;
mod numa;
mod round;
mod trigger;

use std::time::Instant;

pub use numa::fetch_memory;
pub use round::{free_pages_for, start_if_due};
use trigger::Trigger;

use crate::core::Core;

/// The state of defragmentation.
#[derive(Default)]
pub struct Defrag {
    trigger: Trigger,
    has_round: bool,
    next_look_ms: u64,
    /// While keys are being walked: since when, and with which percentage of the core's time.
    walk: Option<(Instant, u32)>,
    /// The number of siblings that have yet to free the pages which the last pass has emptied.
    awaited_siblings: usize,
}

/// Whether no block may move now.
fn must_wait(core: &Core) -> bool {
    core.scripting.is_busy() || core.scheduler.is_cron_paused()
}
