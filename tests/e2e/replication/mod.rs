//! Replication in all combinations of Ringmaster, Redis and Valkey. Data of every type and encoding is written
//! continuously, and master and replica must end with the same DEBUG DIGEST.

mod failover;
mod full_sync;
mod large;
mod omitted_keys;
pub mod process;
mod replay;
mod replica_behaviour;
mod resume;
pub mod sender;
mod sync;
pub mod writer;
