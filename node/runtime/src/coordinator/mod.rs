//! The coordinator lock, with which one core runs a transaction on several cores.
//!
//! A core takes the lock for a set of cores, which includes itself (`claims`), and is then their *coordinator*. It sends
//! *jobs* to them and waits for these. From its first job on, a core is *held*: it runs nothing but jobs until it is released.
//! A job always works on the state of its
//! core. The thread of that core runs it, unless the coordinator *visits* the core: then it borrows that state, while the
//! thread sleeps.
//!
//! - **Serializable**: the coordinator releases no core before its last job. That is two-phase locking.
//! - **No deadlock**: a coordinator holds only cores of its set, and a core that waits for the lock runs jobs meanwhile.
//! - **No starvation**: cores get the lock in the order in which they asked, unless one passes a transaction that is already
//!   running. A released core goes back to its own work within a millisecond, however often it is held.
//!
//! A core that nobody asks uses only a cache line that no other core writes ([`CoordinatorLock::is_wanted`]).

mod claims;
mod locals;
mod lock;
#[cfg(test)]
mod simulation;
mod threads;

use std::sync;

pub use claims::{Claims, CoreSet};
pub use lock::{CoordinatorLock, Threads};
pub use threads::CoreThreads;
