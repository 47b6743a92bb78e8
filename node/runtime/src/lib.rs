//! The runtime of a core: its ring, its CPU, tasks and timers, the clocks, the log, the counting allocator, and the threads
//! that write and read large files.

pub mod allocator;
pub mod clock;
pub mod coordinator;
pub mod cpus;
pub mod executor;
pub mod log;
pub mod mapped;
pub mod ring;
pub mod storage;

pub use allocator::Allocator;
