//! Running scripts (EVAL, FCALL) on a core.
//!
//! To other clients a script is one command: no other command runs while it does, its clock is frozen, and its
//! writes are propagated as one batch. It runs in steps (`scripting::Step`), which `drive` answers. The commands it
//! calls pass the checks in `nested`.
//!
//! A script that exceeds `busy-reply-threshold` is suspended, so that the event loop goes on. Each iteration resumes it
//! for a time slice (`suspended`). Meanwhile other clients get BUSY, SCRIPT KILL and SHUTDOWN NOSAVE work, and the
//! cluster bus is served. The rest of its transaction and its reply are kept with it (`exec`).
//!
//! A suspended script is half a transaction: its writes are in the keyspace, and not yet in the append-only file or the
//! replication stream. So nothing may begin meanwhile that copies, moves or deletes keys, or that counts on the offset:
//!
//! - Saves, rewrites, full synchronizations, expiry, eviction and slot balancing are not started (`core::cron`).
//! - Slot migrations stand still on both sides (`Core::spawn_between_scripts`).
//! - A manual failover pauses writes only after the script. If the core is demoted without a pause, the script's client
//!   gets an error, and the core synchronizes in full.
//! - A replica keeps what its master sends (`replication::apply`).

pub mod drive;
pub mod exec;
pub mod nested;
pub mod prepare;
pub mod resume;
