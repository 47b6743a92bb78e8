//! What the cores of the process share. Nothing here is on the path of a request that needs one core.
//!
//! [`Process`] holds the few values that all cores read: the configuration, the users, the listeners, and where each
//! core runs. What the higher subjects share is in `core::Shared`.
//!
//! - `env`: what every subject may read about its core.
//! - `location`, `folders`: the ports, the CPU and the folder of each core.
//! - `listeners`, `listen`, `own_address`: the ports for clients, and the address at which they are.
//! - `users`, `settings`: the users, and the configuration in the form that each part needs.
//! - `descriptors`, `host_warnings`: the limit of open files, and warnings about host settings.
//! - `resident`: the memory that the process takes.
//! - `logging`: the settings of the log.
//! - `supervisor`, `reload`: messages to systemd, and its request to read files again.
//! - `session`: how cores refer to one another's clients. `client_moves`: what they know of those that change cores.
//! - `core_states`: whether any core is in a state that its siblings must know of.

mod client_moves;
mod core_states;
pub mod descriptors;
pub mod env;
pub mod folders;
pub mod host;
pub mod host_warnings;
pub mod listen;
pub mod listeners;
mod location;
mod logging;
pub mod own_address;
pub mod ports;
pub mod reload;
pub mod resident;
pub mod session;
pub mod settings;
pub mod supervisor;
pub mod users;

use std::ops::Range;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use acl::Users;
use cluster::ProcessId;
use config::{Config, SharedConfig};
pub use core_states::{CoreState, CoreStates};
pub use location::CoreLocation;
pub use logging::{configure_log, fatal, open_log};
use runtime::clock::SteadyClock;
use runtime::coordinator::{CoordinatorLock, CoreThreads};
use runtime::log::Bursts;
use runtime::ring::Api;
use runtime::storage::Storage;
use runtime::{clock, executor};

use crate::process::client_moves::ClientMoves;
use crate::process::listeners::Listeners;
use crate::process::reload::Reload;
use crate::process::users::SharedUsers;

/// The signal with which a core wakes up the main thread.
pub const WAKE_MAIN_SIGNAL: libc::c_int = libc::SIGUSR2;

/// The number of command logs: for slow commands, large requests and large replies.
pub const COMMAND_LOGS: usize = 3;

/// What all cores share.
pub struct Process {
    /// Random ID of this run, 40 hex digits (`run_id` in INFO).
    run_id: String,
    /// Path of the binary.
    executable: String,
    /// The configuration file, as an absolute path.
    config_file: Option<PathBuf>,
    /// Measures the time since the start.
    clock: SteadyClock,
    /// The ingress port; 0 when there is none.
    ingress_port: u16,
    has_ingress: bool,
    /// What the rings of the cores are made with.
    api: Api,
    /// The ports for clients.
    listeners: Listeners,
    /// The configuration.
    config: SharedConfig,
    /// The users and their permissions.
    users: SharedUsers,
    /// The next entry IDs of the command logs (slow and large commands), by log. IDs are unique in the process.
    log_ids: [AtomicU64; COMMAND_LOGS],
    /// The next entry ID of ACL LOG, also unique in the process.
    acl_log_ids: AtomicU64,
    /// Ports, folder and CPU of each core.
    cores: Vec<CoreLocation>,
    /// The threads that write and read snapshots.
    storage: Storage,
    /// The state of a requested reload.
    reload: Reload,
    /// Which core may hold others, for a cross-core transaction.
    coordinator_lock: CoordinatorLock,
    /// The number of suspended scripts that have that lock.
    suspended_scripts: AtomicUsize,
    core_states: CoreStates,
    client_moves: ClientMoves,
    client_bytes: AtomicU64,
    log_bursts: Arc<Bursts>,
    stopping: AtomicBool,
    /// The number of cores that are still loading their data.
    loading: AtomicUsize,
}

impl Process {
    /// The shared state of a process that is starting.
    pub fn new(
        run_id: String,
        config_file: Option<PathBuf>,
        api: Api,
        listeners: Listeners,
        config: Config,
        users: Users,
        cores: Vec<CoreLocation>,
    ) -> Process {
        let executable = std::env::current_exe().map(|path| path.display().to_string()).unwrap_or_default();
        let (clock, stopping) = (SteadyClock::start(), AtomicBool::new(false));
        let users = SharedUsers::new(users);
        let loading = AtomicUsize::new(cores.len());
        let threads = CoreThreads::new(
            cores.iter().map(|core| core.event_fd.as_raw_fd()),
            cores.iter().all(|core| core.seat.is_some()),
        );
        Process {
            log_bursts: Arc::default(),
            storage: Storage::default(),
            coordinator_lock: CoordinatorLock::new(cores.len(), threads),
            suspended_scripts: AtomicUsize::new(0),
            core_states: CoreStates::new(cores.len()),
            client_moves: ClientMoves::new(cores.len()),
            client_bytes: AtomicU64::new(0),
            run_id,
            executable,
            config_file,
            clock,
            ingress_port: config.ingress_port(),
            has_ingress: config.has_ingress(),
            api,
            listeners,
            config: SharedConfig::new(config),
            users,
            log_ids: Default::default(),
            acl_log_ids: AtomicU64::new(0),
            reload: Reload::new(cores.len()),
            cores,
            stopping,
            loading,
        }
    }

    /// The routine log lines that the cores have written lately.
    pub fn log_bursts(&self) -> &Arc<Bursts> {
        &self.log_bursts
    }

    /// A process of `cores` cores that listens nowhere and has the default users.
    #[cfg(test)]
    pub fn for_test(config: Config, cores: usize) -> Process {
        let location = |core: usize| {
            let nowhere = std::fs::File::options().write(true).open("/dev/null").expect("/dev/null exists");
            let folder = (cores > 1).then(|| settings::nth_port(config.main_port(), core).to_string());
            CoreLocation::new(16379 + core as u16, folder, None, nowhere.into())
        };
        let locations = (0..cores).map(location).collect();
        let listeners = Listeners::none(cores);
        let process =
            Process::new("0".repeat(40), None, Api::IoUring, listeners, config, Users::default(), locations);
        process.loading.store(0, Ordering::Relaxed);
        process
    }

    /// What the rings of the cores are made with.
    pub fn api(&self) -> Api {
        self.api
    }

    /// The random ID of this run, 40 hex digits (`run_id` in INFO).
    #[inline]
    pub fn run_id(&self) -> &str {
        &self.run_id
    }

    /// The path of the binary.
    #[inline]
    pub fn executable(&self) -> &str {
        &self.executable
    }

    /// The configuration file, as an absolute path.
    #[inline]
    pub fn config_file(&self) -> Option<&Path> {
        self.config_file.as_deref()
    }

    /// The clock that measures the time since the start.
    #[inline]
    pub fn clock(&self) -> &SteadyClock {
        &self.clock
    }

    /// The ingress port; 0 if there is none.
    #[inline]
    pub fn ingress_port(&self) -> u16 {
        self.ingress_port
    }

    /// The listeners for clients.
    #[inline]
    pub fn listeners(&self) -> &Listeners {
        &self.listeners
    }

    /// The newest configuration. Each core works with its own copy.
    #[inline]
    pub fn shared_config(&self) -> &SharedConfig {
        &self.config
    }

    /// The users and their permissions.
    #[inline]
    pub fn users(&self) -> &SharedUsers {
        &self.users
    }

    /// The ports, folder and CPU of each core.
    #[inline]
    pub fn cores(&self) -> &[CoreLocation] {
        &self.cores
    }

    /// The threads that write and read snapshots.
    pub fn storage(&self) -> &Storage {
        &self.storage
    }

    /// The state of a requested reload.
    #[inline]
    pub fn reload(&self) -> &Reload {
        &self.reload
    }

    /// The lock that a core holds while it coordinates a cross-core transaction.
    #[inline]
    pub fn coordinator_lock(&self) -> &CoordinatorLock {
        &self.coordinator_lock
    }

    /// The number of suspended scripts that have that lock. Nobody waits for it while there are any.
    pub fn suspended_scripts(&self) -> &AtomicUsize {
        &self.suspended_scripts
    }

    /// The number of cores.
    #[inline]
    pub fn core_count(&self) -> usize {
        self.cores.len()
    }

    /// The moves of connections between the cores.
    pub fn client_moves(&self) -> &ClientMoves {
        &self.client_moves
    }

    /// About how much memory of all cores counts for `maxmemory-clients`.
    pub fn client_bytes(&self) -> &AtomicU64 {
        &self.client_bytes
    }

    /// Whether the process has an ingress.
    #[inline]
    pub fn has_ingress(&self) -> bool {
        self.has_ingress
    }

    /// Whether any core is in this state.
    #[inline]
    pub fn any_core(&self, state: CoreState) -> bool {
        self.core_states.any(state)
    }

    #[inline]
    pub fn core_states(&self) -> &CoreStates {
        &self.core_states
    }

    /// The ID by which other processes recognise that the cores belong to one process.
    pub fn bus_id(&self) -> ProcessId {
        let digits = self.run_id.get(..32).and_then(|digits| u128::from_str_radix(digits, 16).ok());
        ProcessId(digits.unwrap_or_default().to_be_bytes())
    }

    /// Whether the cores must stop.
    pub fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Relaxed)
    }

    /// Stops all cores.
    pub fn stop(&self) {
        self.stopping.store(true, Ordering::Relaxed);
        self.wake_cores();
    }

    /// Wakes all cores up, so that they see a change in the shared state.
    pub fn wake_cores(&self) {
        (0..self.cores.len() as u16).for_each(|core| self.wake_core(core));
    }

    /// The same for one core.
    pub fn wake_core(&self, core: u16) {
        executor::signal(self.cores[usize::from(core)].event_fd.as_raw_fd());
    }

    /// Notes that a core has loaded its data. Returns whether it was the last one.
    pub fn core_is_ready(&self) -> bool {
        self.loading.fetch_sub(1, Ordering::Relaxed) == 1
    }

    /// Whether some core has yet to load its data.
    pub fn is_starting(&self) -> bool {
        self.loading.load(Ordering::Relaxed) > 0
    }

    /// The ID of the next entry in the command log with this number.
    pub fn next_log_id(&self, log: usize) -> u64 {
        self.log_ids[log].fetch_add(1, Ordering::Relaxed)
    }

    /// The ID of the next entry in ACL LOG.
    pub fn next_acl_log_id(&self) -> u64 {
        self.acl_log_ids.fetch_add(1, Ordering::Relaxed)
    }

    /// Marks all of `cores` as tracking keys, or none of them if one already does. The caller that gets `true` starts
    /// the tracking.
    pub fn claim_tracking(&self, cores: Range<usize>) -> bool {
        let cores = &self.cores[cores];
        let free = |core: &&CoreLocation| !core.tracks_keys.swap(true, Ordering::Relaxed);
        let claimed = cores.iter().take_while(free).count();
        if claimed < cores.len() {
            cores[..claimed].iter().for_each(CoreLocation::release_tracking);
        }
        claimed == cores.len()
    }

    /// Whether any core tracks keys.
    pub fn tracks_keys(&self) -> bool {
        self.cores.iter().any(|core| core.tracks_keys.load(Ordering::Relaxed))
    }

    /// Wakes the main thread up, so that it sees a change in the shared state.
    pub fn wake_main_thread(&self) {
        // SAFETY: takes no pointers; the main thread waits for this signal, and all others block it.
        unsafe { libc::kill(libc::getpid(), WAKE_MAIN_SIGNAL) };
    }
}

/// Returns 64 random bits from the kernel.
pub fn random_u64() -> u64 {
    let mut bytes = [0u8; 8];
    // SAFETY: the pointer and the length are of the same live array. At startup the kernel's entropy pool is ready. If
    // the call fails all the same, the address space layout and the clock still differ from run to run.
    let got = unsafe { libc::getrandom(bytes.as_mut_ptr().cast(), bytes.len(), 0) };
    let noise = if got == 8 { 0 } else { clock::unix_us() ^ (&raw const bytes as u64) };
    u64::from_ne_bytes(bytes) ^ noise
}

/// The Redis version whose commands and replies this server has. Clients decide by it which features they use: redis-py
/// wants 7.4 for its cache. Version 8 would promise the modules that Redis ships, and from 8.4 on `redis-cli` would move
/// slots by a protocol between nodes that only Redis speaks.
pub const REDIS_VERSION: &str = "7.4.0";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_tracking_is_claimed_on_all_cores_or_on_none() {
        let process = Process::for_test(Config::default(), 3);
        assert!(process.claim_tracking(2..3));
        assert!(!process.claim_tracking(0..3));
        assert!(process.claim_tracking(0..2), "the failed claim has left nothing behind");
        process.cores().iter().for_each(CoreLocation::release_tracking);
        assert!(!process.tracks_keys());
    }
}
