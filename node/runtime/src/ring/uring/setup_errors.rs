//! Handling of io_uring setup errors, with an explanation for the operator.

use std::io;
use std::thread;
use std::time::{Duration, Instant};

/// Locked memory that a core needs for its ring and its buffers (`tuning/data/memory.toml`).
pub const MEMLOCK_PER_CORE: u64 = 256 << 10;
/// How long to retry after a setup fails for lack of locked memory.
const RETRY_LIMIT: Duration = Duration::from_secs(2);
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Runs `attempt`, and retries it for a while if there is too little locked memory: the kernel releases the memory of
/// a process that has just ended with a short delay.
///
/// # Errors
/// The last error of `attempt`.
pub(super) fn retry_enomem<T>(attempt: impl Fn() -> io::Result<T>) -> io::Result<T> {
    let start = Instant::now();
    loop {
        match attempt() {
            Err(e) if e.raw_os_error() == Some(libc::ENOMEM) && start.elapsed() < RETRY_LIMIT => {
                thread::sleep(RETRY_INTERVAL);
            }
            result => return result,
        }
    }
}

/// Explains the `error` of creating the rings for `cores` cores: what is missing and how to fix it.
pub fn explain(error: &io::Error, cores: usize) -> String {
    explain_on(&std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default(), error, cores)
}

/// The same for the kernel of this `release`. Some seccomp profiles answer as if the call did not exist, so the error
/// alone does not tell that the kernel is old.
fn explain_on(release: &str, error: &io::Error, cores: usize) -> String {
    let version: Vec<u32> =
        release.split(['.', '-']).map_while(|number| number.trim().parse().ok()).collect();
    let is_old = !version.is_empty() && version < vec![6, 1];
    match error.raw_os_error() {
        Some(libc::ENOSYS | libc::EINVAL) if is_old => "io_uring needs Linux 6.1 or newer".to_owned(),
        Some(libc::EACCES) => "io_uring is not allowed by SELinux or AppArmor: let the policy allow it for this service \
            (tuning/kernel.md)"
            .to_owned(),
        Some(libc::EPERM | libc::ENOSYS) => "io_uring is not allowed here: set the sysctl kernel.io_uring_disabled=0 \
            and let the container's seccomp profile allow io_uring_setup, io_uring_enter and io_uring_register. For \
            Docker and Podman, the Ringmaster source includes such a profile: \
            --security-opt seccomp=tuning/containers/seccomp.json"
            .to_owned(),
        Some(libc::ENOMEM) => too_little_locked(cores),
        _ => format!("io_uring cannot be set up: {error}"),
    }
}

fn too_little_locked(cores: usize) -> String {
    format!(
        "not enough locked memory for io_uring: this user's processes may lock {} KiB in total, and {cores} core{} \
         {} KiB; raise the limit with 'ulimit -l unlimited', or LimitMEMLOCK=infinity in the systemd unit, \
         or --ulimit memlock=-1 for a container",
        memlock_limit() >> 10,
        if cores == 1 { " needs" } else { "s need" },
        (MEMLOCK_PER_CORE * cores as u64) >> 10,
    )
}

/// The limit for locked memory, in bytes.
fn memlock_limit() -> u64 {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: the pointer is to a live value; a failure leaves zeros.
    unsafe { libc::getrlimit(libc::RLIMIT_MEMLOCK, &mut limit) };
    limit.rlim_cur
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_old_kernel_is_called_old() {
        let text = |release, errno| explain_on(release, &io::Error::from_raw_os_error(errno), 1);
        for errno in [libc::ENOSYS, libc::EINVAL] {
            assert!(text("5.15.0-91-generic\n", errno).contains("Linux 6.1 or newer"));
            assert!(!text("6.12.9+bpo-amd64\n", errno).contains("Linux 6.1 or newer"));
        }
        assert!(text("6.1.0-18-arm64\n", libc::ENOSYS).contains("seccomp"));
        assert!(text("6.12.0-55.el10.x86_64\n", libc::EACCES).contains("SELinux"));
    }
}
