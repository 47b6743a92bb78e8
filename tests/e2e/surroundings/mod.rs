//! The server in surroundings that are not kind: scripts of others, disks that fail, clocks that step, tight limits.

mod clock;
mod disk;
mod limits;
mod scripts;
mod secrets;
mod system_calls;
