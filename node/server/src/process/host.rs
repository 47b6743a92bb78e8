//! What the process takes of its host at startup: io_uring or epoll, and CPUs.

use std::net::Ipv4Addr;

use config::{Config, MultiplexingApi};
use runtime::cpus::Placement;
use runtime::log::{notice, warning};
use runtime::ring::{self, Api};

/// Chooses the interface for the rings of `cores` cores.
///
/// # Errors
/// The configuration insists on io_uring, which is not available.
pub fn choose_api(config: &Config, cores: usize) -> Result<Api, String> {
    let wish = config.ringmaster.multiplexing_api;
    // A seccomp filter may end a process that only tries.
    if wish == MultiplexingApi::Epoll {
        return Ok(Api::Epoll);
    }
    let Err(why) = ring::try_io_uring(cores).map_err(|e| ring::explain(&e, cores)) else {
        return Ok(Api::IoUring);
    };
    if wish == MultiplexingApi::IoUring {
        return Err(format!("multiplexing-api is io_uring, but {why}"));
    }
    warning!(
        "Using epoll, because {why}. All features work, but requests without pipelining take more CPU time, and snapshots \
         are written without direct I/O. To silence this warning, set multiplexing-api to epoll."
    );
    Ok(Api::Epoll)
}

/// Chooses the CPUs of `cores` cores, near the network card of the first address in `bind` that others can reach.
pub fn place_cores(config: &Config, cores: usize) -> Placement {
    let mut addresses =
        config.network.bind.iter().filter_map(|word| word.trim_start_matches('-').parse().ok());
    let address = addresses.find(|ip: &Ipv4Addr| !ip.is_loopback()).unwrap_or(Ipv4Addr::UNSPECIFIED);
    let placement = Placement::choose(cores, address);
    notice!("{}", placement.describe());
    placement
}
