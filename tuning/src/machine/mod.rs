//! Parsers for kernel and tool output: CPU lists, limits, network cards, ethtool.

pub mod cgroup;
pub mod cpus;
pub mod ethtool;
pub mod io_uring;
pub mod limits;
pub mod memory;
pub mod nic;
pub mod server;
