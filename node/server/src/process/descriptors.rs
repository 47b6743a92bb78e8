//! The limit of open files, which all cores share.
//!
//! Some descriptors are kept back for files, listeners and links to other nodes. Clients get the others, on whichever
//! core they arrive. So clients never keep a core from saving, or from reaching its peers.

use std::sync::atomic::{AtomicU64, Ordering};

use config::Config;
use runtime::log::warning;

/// Descriptors for the log, the metrics port and the like.
const PER_PROCESS: u64 = 32;

/// Descriptors of a core for its ring, listeners, files and migrations.
const PER_CORE: u64 = 24;

/// The clients of all cores.
static CLIENTS: AtomicU64 = AtomicU64::new(0);

/// Counts a new client.
pub fn add_client() {
    CLIENTS.fetch_add(1, Ordering::Relaxed);
}

/// Counts a client that has gone.
pub fn remove_client() {
    CLIENTS.fetch_sub(1, Ordering::Relaxed);
}

/// Whether a process of `cores` cores, with `bus` sockets for the cluster bus, has a descriptor for one more client.
pub fn has_room(cores: usize, bus: usize) -> bool {
    // Asked each time, because prlimit(1) can change it.
    CLIENTS.load(Ordering::Relaxed) < for_clients(limit().rlim_cur, cores, bus)
}

/// Descriptors that clients do not get.
fn reserved(cores: usize, bus: usize) -> u64 {
    PER_PROCESS + cores as u64 * PER_CORE + bus as u64
}

/// Descriptors for clients. There are always some, so that an operator can get in.
fn for_clients(limit: u64, cores: usize, bus: usize) -> u64 {
    limit.saturating_sub(reserved(cores, bus)).max(limit.div_ceil(16))
}

fn limit() -> libc::rlimit {
    let mut limit = libc::rlimit { rlim_cur: 1024, rlim_max: 1024 };
    // SAFETY: the pointer is to a live `rlimit`. A failure leaves the usual limit in it.
    unsafe { libc::getrlimit(libc::RLIMIT_NOFILE, &mut limit) };
    limit
}

/// Raises the soft limit to the hard one, and both to what `maxclients` on every core needs if that is allowed. Returns
/// how many clients the process can have.
pub fn make_room(maxclients: u32, cores: usize, bus: usize) -> u64 {
    let wanted = u64::from(maxclients) * cores as u64 + reserved(cores, bus);
    let hard = limit().rlim_max;
    for files in [hard.max(wanted), hard] {
        let raised = libc::rlimit { rlim_cur: files, rlim_max: files };
        // SAFETY: the pointer is to a live `rlimit`.
        if unsafe { libc::setrlimit(libc::RLIMIT_NOFILE, &raised) } == 0 {
            break;
        }
    }
    let files = limit().rlim_cur;
    let clients = for_clients(files, cores, bus);
    if files < wanted {
        warning!(
            "The open file limit of {files} allows {clients} clients in total. To allow maxclients {maxclients} on \
             every core, raise the limit with 'ulimit -n {wanted}'."
        );
    }
    clients
}

/// [`make_room`] at startup. As in Redis, the returned configuration has a lower `maxclients` if no core can reach it.
pub fn raise_limit(mut config: Config, cores: usize, bus: usize) -> Config {
    let maxclients = config.limits.maxclients;
    config.limits.maxclients = make_room(maxclients, cores, bus).min(u64::from(maxclients)) as u32;
    config
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_get_what_files_and_links_leave() {
        assert_eq!(for_clients(20_000, 64, 0), 18_432);
        assert_eq!(for_clients(20_000, 64, 8192), 10_240);
        assert_eq!(for_clients(1024, 8, 1000), 64);
    }
}
