//! The runtime of a core: its io_uring, tasks and timers, the clocks, the log and the counting allocator.

pub mod allocator;
pub mod clock;
pub mod coordinator;
pub mod executor;
pub mod log;
pub mod mapped;
pub mod ring;

pub use allocator::Allocator;
