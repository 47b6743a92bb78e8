//! Where a core runs, and what other threads may read or change of it.

use std::os::fd::OwnedFd;
use std::sync::atomic::{AtomicBool, Ordering};

use runtime::cpus::Seat;

/// Where a core runs, and what other threads may read or change of it.
pub struct CoreLocation {
    /// Its bus port.
    pub(super) bus_port: u16,
    /// Name of its folder in `dir`; `None` if the core uses `dir` itself.
    pub(super) folder: Option<String>,
    /// The CPU it is pinned to, if any.
    pub(super) seat: Option<Seat>,
    /// Wakes the core up when written to.
    pub(super) event_fd: OwnedFd,
    /// Whether HOTKEYS tracks its keys; see [`Process::claim_tracking`](super::Process::claim_tracking).
    pub(super) tracks_keys: AtomicBool,
}

impl CoreLocation {
    /// The location of a core that has not started yet.
    pub fn new(bus_port: u16, folder: Option<String>, seat: Option<Seat>, event_fd: OwnedFd) -> CoreLocation {
        CoreLocation { bus_port, folder, seat, event_fd, tracks_keys: AtomicBool::new(false) }
    }

    /// Its bus port.
    pub fn bus_port(&self) -> u16 {
        self.bus_port
    }

    /// The name of its folder in `dir`; `None` if the core uses `dir` itself.
    pub fn folder_name(&self) -> Option<&String> {
        self.folder.as_ref()
    }

    /// The CPU that it is pinned to, if any.
    pub fn cpu(&self) -> Option<usize> {
        self.seat.as_ref().map(|seat| seat.cpu)
    }

    /// The NUMA node of that CPU.
    pub fn numa_node(&self) -> Option<usize> {
        self.seat.as_ref().map(|seat| seat.node)
    }

    /// The descriptor that wakes the core up when it is written to.
    pub fn event_fd(&self) -> &OwnedFd {
        &self.event_fd
    }

    /// Ends the claim of [`Process::claim_tracking`](super::Process::claim_tracking).
    pub fn release_tracking(&self) {
        self.tracks_keys.store(false, Ordering::Relaxed);
    }
}
