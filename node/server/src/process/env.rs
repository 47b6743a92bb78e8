//! What every subject may read: which core this is, its process, its configuration and its clock.

use std::cell::Cell;
use std::path::PathBuf;
use std::sync::Arc;

use config::Config;
use runtime::clock;

use crate::process::settings::nth_port;
use crate::process::{CoreLocation, Process, folders};

/// The environment of a core.
pub struct Env {
    index: u16,
    process: Arc<Process>,
    config: Config,
    config_version: u64,
    now_ms: Cell<u64>,
    steady_ms: Cell<u64>,
}

impl Env {
    /// The environment of core `index` of `process`.
    pub fn new(index: u16, process: Arc<Process>, config: Config) -> Env {
        let (now_ms, steady_ms) = (Cell::new(clock::unix_ms()), Cell::new(process.clock.now_ms()));
        Env { index, process, config, config_version: 0, now_ms, steady_ms }
    }

    /// The number of this core in the process, from 0.
    #[inline]
    pub fn index(&self) -> u16 {
        self.index
    }

    /// The state that all cores share.
    #[inline]
    pub fn process(&self) -> &Arc<Process> {
        &self.process
    }

    /// This core's copy of the configuration.
    #[inline]
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// Whether `ingress-standalone` applies to a client.
    #[inline]
    pub fn is_standalone_for(&self, is_ingress: bool) -> bool {
        is_ingress && self.config.ringmaster.ingress_standalone
    }

    /// The number of changes to the configuration that this core has seen.
    pub fn config_version(&self) -> u64 {
        self.config_version
    }

    /// Replaces the configuration. Only the core does this, because it also updates what is derived from it.
    pub fn set_config(&mut self, version: u64, config: Config) {
        (self.config_version, self.config) = (version, config);
    }

    /// Unix time in ms. It is read once per iteration of the event loop, and stands still during a script.
    #[inline]
    pub fn now_ms(&self) -> u64 {
        self.now_ms.get()
    }

    /// Sets the time that commands see, and returns the time that they saw before.
    #[inline]
    pub fn set_clock(&self, now_ms: u64) -> u64 {
        if now_ms != self.now_ms() {
            self.steady_ms.set(self.bus_now());
        }
        self.now_ms.replace(now_ms)
    }

    /// What [`Env::bus_now`] was when the time of commands last changed. Use it for durations and to order events.
    #[inline]
    pub fn steady_ms(&self) -> u64 {
        self.steady_ms.get()
    }

    /// Lets `ms` pass, until the clock is read again.
    #[cfg(test)]
    pub fn skip(&self, ms: u64) {
        [&self.now_ms, &self.steady_ms].into_iter().for_each(|time| time.set(time.get() + ms));
    }

    /// The time of the cluster state machine in ms. Unlike the wall clock it never steps.
    pub fn bus_now(&self) -> u64 {
        self.process.clock.now_ms()
    }

    /// Ports, folder and CPU of this core.
    pub fn location(&self) -> &CoreLocation {
        &self.process.cores[usize::from(self.index)]
    }

    /// Port for clients; 0 for none.
    pub fn port(&self) -> u16 {
        nth_port(self.config.network.port, usize::from(self.index))
    }

    /// TLS port for clients; 0 for none.
    pub fn tls_port(&self) -> u16 {
        nth_port(self.config.tls.port, usize::from(self.index))
    }

    /// Folder for the files of this core.
    pub fn folder(&self) -> PathBuf {
        folders::folder(&self.config, self.location())
    }
}
