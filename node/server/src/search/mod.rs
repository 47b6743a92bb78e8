//! The search commands. The indexes of a core are in the crate `search`, and are part of its `Data`.
//!
//! Each core has the definitions of all indexes, and indexes its own keys. So a search has a *part* on each core of the
//! cluster. The client's core sends orders to the parts, and merges their reports. No core waits for another meanwhile.
//!
//! - `query`: the command of a client. `attempt`: the rounds that it needs. `deletion`: FT.DROPINDEX with DD.
//! - `rounds`: reaches the cores and the other processes. `served`: the other end of the latter.
//! - `part`: the work of one core. `inquiry`: what the parts of a process share.
//! - `slots`: makes each key count once. `slices`: time and memory.
//! - `cursors`: keeps the rows of aggregations for FT.CURSOR.
//! - `access`: which users may see and change an index.
//! - `upkeep`: keeps the indexes of a core up to date. `writers`: does that within a pipeline.

pub mod access;
mod attempt;
pub mod cursors;
pub mod deletion;
mod inquiry;
mod part;
pub mod query;
mod rounds;
mod served;
mod slices;
mod slots;
mod upkeep;
mod writers;

use std::collections::{BTreeSet, VecDeque};

use ::search::Fault;
use commands::Error;
pub use part::{Round, take_round};
pub use served::serve;
pub use slices::{advance, end_iteration};
pub use upkeep::keep_up;

use crate::core::Core;
use crate::process::session::SessionId;

/// Only there can a transaction hold all cores.
pub const NEEDS_INGRESS: Error =
    Error::new("ERR search commands in a transaction or a script are supported only on the ingress port");

const INDEX_DOES_NOT_FIT: Error =
    Error::new("OOM the index cannot be completed when used memory > 'maxmemory'.");

/// The searches in which a core takes part.
#[derive(Default)]
pub struct Searches {
    /// Those of its clients.
    queries: VecDeque<Box<query::Query>>,
    /// Those of other processes for which it merges.
    served: VecDeque<Box<served::Served>>,
    parts: VecDeque<Box<part::Part>>,
    held: VecDeque<part::HeldReport>,
    remains: VecDeque<Box<slices::Remains>>,
    pins: slots::Pins,
    /// One of them can go on in the next iteration.
    has_news: bool,
    /// When timers will wake the core, on the clock of the bus.
    alarms_ms: BTreeSet<u64>,
}

impl Searches {
    #[inline]
    fn is_idle(&self) -> bool {
        self.queries.len() + self.served.len() + self.parts.len() + self.held.len() + self.remains.len() == 0
            && !self.pins.has_waiting_move()
    }
}

/// The replicas of this core will not confirm some writes, so no search may tell of them. Returns the clients to close.
pub fn drop_unconfirmed(core: &mut Core) -> Vec<SessionId> {
    part::fail_unconfirmed(core);
    core.searches.queries.iter().map(|query| query.context.session).collect()
}

/// A fault after which a search begins again.
fn passing(text: impl Into<String>) -> Fault {
    Fault { text: text.into(), may_pass: true }
}

/// A fault that ends it.
fn lasting(error: Error) -> Fault {
    Fault { text: error.as_str().into(), may_pass: false }
}

fn other_definition(core: &mut Core) -> Fault {
    crate::definitions::hurry(core);
    passing("TRYAGAIN the nodes do not have the same definition of the index yet")
}
