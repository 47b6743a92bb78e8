//! Determines how much locked memory a core needs: the lowest limit with which a server can start without CAP_IPC_LOCK.
//!
//! The kernel does not report how much memory an io_uring is charged for, but it refuses one that exceeds the limit. So
//! servers are started as an unprivileged user (root has CAP_IPC_LOCK) with different limits, in a binary search for
//! the lowest sufficient one.

use std::path::Path;
use std::process::Command;

use super::server::Server;
use crate::console;

/// The user "nobody", whose other processes lock no memory.
const USER: &str = "65534";
/// Precision of the search, and its upper bound, which is the usual limit of a system.
const STEP: u64 = 32 << 10;
const MAX: u64 = 8 << 20;

/// The locked memory limit that a core needs, in bytes.
///
/// # Errors
/// A message for the user. Requires root, in order to switch to another user.
pub fn per_core(binary: &Path, port: u16) -> Result<u64, String> {
    let one = lowest(binary, port, 1)?;
    let four = lowest(binary, port, 4)?;
    // Memory that is charged only once, such as for the io_uring tested at startup, is included for safety.
    Ok(one.max(four.div_ceil(4)))
}

fn lowest(binary: &Path, port: u16, cores: u16) -> Result<u64, String> {
    start(binary, port, cores, MAX).map_err(|e| format!("cannot measure memlock as user nobody: {e}"))?;
    let (mut low, mut high) = (0, MAX);
    while high - low > STEP {
        let middle = (low + high) / 2 / 4096 * 4096;
        if start(binary, port, cores, middle).is_ok() { high = middle } else { low = middle }
    }
    console::note(&format!("memlock for {cores} cores: {high} B\n"));
    Ok(high)
}

fn start(binary: &Path, port: u16, cores: u16, limit: u64) -> Result<(), String> {
    // Only root may raise the limit, so it is set before the user is changed.
    let mut command = Command::new("prlimit");
    command.arg(format!("--memlock={limit}:{limit}"));
    command.args(["setpriv", "--reuid", USER, "--regid", USER, "--clear-groups"]).arg(binary);
    command.args(["--multiplexing-api", "io_uring"]);
    Server::start_by(&mut command, port, cores).map(drop)
}
