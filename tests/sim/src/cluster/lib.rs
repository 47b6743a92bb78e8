//! Simulates a whole cluster in one thread: virtual nodes on a virtual network, determined by one seed.
//!
//! Cluster bugs appear in rare combinations of packet loss, delay, crashes and clock differences. Here each of these is
//! an event with a virtual time, generated from a seed. An hour of virtual time takes seconds, and a seed that violates
//! an invariant does so every time. The nodes use the real [`cluster::Cluster`]. Sockets, disks, clocks and replication
//! are simulated:
//!
//! - `network`: connections with the guarantees of TCP (order within a direction, no loss without a reset) and no
//!   others: delays, stalls, half-open connections, refused connections, and partitions, including one-way ones;
//! - `node`: a process or core with its clock difference, its `nodes.conf` (synced or not) and its replication offset;
//! - `disk`: files that are saved asynchronously, as in the server;
//! - `setup`, `world`, `links`: the initial state, the event queue, and the effect of each event;
//! - `switches`: the trunks between processes;
//! - `faults`: the faults and when they occur;
//! - `moves`, `move_replicas`, `fix`: slot migrations during faults (optional), and the repair afterwards;
//! - `checks`: the invariants, checked after every event, and convergence after all faults have ended;
//! - `lost_machines`: the time to recover from the loss of a third of the masters;
//! - `size`: the packets, bytes and disk writes of a cluster of large machines;
//! - `mass_join`: a thousand nodes that join at the same time, and then lose a hundred at once.

pub mod checks;
mod disk;
pub mod faults;
mod fix;
mod links;
pub mod lost_machines;
pub mod mass_join;
mod move_replicas;
pub mod moves;
pub mod network;
pub mod node;
pub mod setup;
pub mod size;
mod switches;
pub mod world;

pub use setup::Options;
pub use world::{Outcome, World, run_seed};
