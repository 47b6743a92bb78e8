//! Whether the server gets an io_uring. A sysctl, a seccomp filter and a security module can each forbid it, and the rules
//! of the last two cannot be read, so a ring is tried.

use std::io;

use io_uring::IoUring;

use crate::machine::server;
use crate::root::MachineFiles;

/// The answer of the kernel.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Trial {
    /// The running server has a ring, or else this process has got one.
    Allowed,
    /// The running server has none.
    ServerUsesEpoll,
    /// This process has got none. Contains the error.
    Refused(String),
}

/// Asks the server `pid` if it runs and can be seen, or else tries. `None` for a machine that cannot be tried.
pub fn trial(root: &MachineFiles, pid: Option<u32>) -> Option<Trial> {
    if let Some(has_ring) = pid.and_then(|pid| server::has_io_uring(root, pid)) {
        return Some(if has_ring { Trial::Allowed } else { Trial::ServerUsesEpoll });
    }
    let answer =
        root.tried("io_uring_setup", || try_ring().map_or_else(|e| e.to_string(), |()| "ok".to_owned()))?;
    Some(if answer == "ok" { Trial::Allowed } else { Trial::Refused(answer) })
}

/// Makes all three system calls, with the flags that the server needs.
fn try_ring() -> io::Result<()> {
    let ring: IoUring = IoUring::builder().setup_single_issuer().setup_defer_taskrun().build(2)?;
    ring.submitter().register_probe(&mut io_uring::Probe::new())?;
    ring.submit().map(drop)
}
