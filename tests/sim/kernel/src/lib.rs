//! A simulated Linux, on which unchanged programs run in an order that a seed determines.
//!
//! A program reaches clocks, random numbers, sockets, files and other threads through the C library. This crate defines
//! those functions itself, so the linker gives them to every binary that contains it. Outside of a simulated process they
//! call the real ones.
//!
//! A simulated process is a real child process with real threads, so it has its own statics and its own allocator. Only
//! the thread that has the *baton* runs. When it waits, it advances the virtual time to the next event and passes the
//! baton on. The state of the kernel is in memory that all processes share.
//!
//! The test itself consists of *tasks*, which start processes, connect to them and cause faults. Tasks are also in
//! the shared memory, and run on whichever thread has the baton. So they must not use statics, thread-locals, or
//! `HashMap` with its random keys.
//!
//! - `run`: the start and the end of a run; `state`: the kernel's state, and what the seed decides about the machine
//! - `memory`: the shared heap; `baton`: threads, events and time; `tasks`; `journal`: what happened
//! - `host`, `process`: what tasks do to machines and processes
//! - `descriptors`, `disk`, `net`, `ring`, `epoll`: open files, the file system, TCP, io_uring and epoll
//! - `c_library`: the functions that programs call

mod baton;
mod c_library;
mod descriptors;
mod disk;
mod epoll;
mod host;
mod journal;
mod memory;
mod net;
mod process;
mod ring;
mod run;
mod state;
mod tasks;

pub use disk::DiskFaults;
pub use host::{Host, Link};
pub use journal::{Entry, Failure, Kind, Outcome, count, detail, has_counted, note};
pub use memory::Allocator;
pub use net::Stream;
pub use process::{Exit, Process, Signal};
pub use run::{Options, fail, run, stay_on_cpu, stop};
pub use tasks::{Task, now, sleep, spawn, timeout};

/// The result of a system call, with an `errno` as its error.
type Result<T> = std::result::Result<T, libc::c_int>;
