//! The server for which the machine is checked: number of cores, CPUs and network card.

use crate::machine::{cpus, nic, server};
use crate::root::{MachineFiles, ReadError};
use crate::size::plan::Plan;

/// The server for which the machine is checked.
#[derive(Debug, Clone, PartialEq)]
pub struct ServerSpec {
    /// Number of cores of the process (`cores`).
    pub cores: usize,
    /// The CPUs on which the process may run, in ascending order. If there are enough, core i runs on the i-th.
    pub allowed: Vec<usize>,
    /// The network card that clients use.
    pub nic: Option<String>,
    /// Port of the first core (`port`).
    pub port: u16,
    /// The server's `tcp-backlog`.
    pub backlog: u64,
    /// The server's `maxclients`, per core.
    pub maxclients: u64,
    /// Process ID of the running server, if there is one.
    pub pid: Option<u32>,
    /// The memory plan, if given.
    pub plan: Option<Plan>,
}

impl ServerSpec {
    /// The /proc folder of the process whose limits are checked. That is the server, or this process if no server runs,
    /// because a server started from the same shell would inherit its limits.
    pub fn process(&self) -> String {
        self.pid.map_or("/proc/self".to_owned(), |pid| format!("/proc/{pid}"))
    }

    /// A description of that process for messages.
    pub fn limits_owner(&self) -> &'static str {
        if self.pid.is_some() { "running server" } else { "this shell" }
    }

    /// The CPUs used by the cores, one each. All allowed CPUs if there are fewer than cores.
    pub fn cpus(&self) -> &[usize] {
        &self.allowed[..self.cores.min(self.allowed.len())]
    }

    /// The network card.
    ///
    /// # Errors
    /// There is none.
    pub fn nic(&self) -> Result<&str, ReadError> {
        self.nic.as_deref().ok_or(ReadError::Absent("no network interface found (use --nic)".to_owned()))
    }
}

/// The options that describe the server. Missing values are taken from the machine.
#[derive(Debug, Clone, Default)]
pub struct ServerOptions {
    /// `--cores`
    pub cores: Option<usize>,
    /// `--nic`
    pub nic: Option<String>,
    /// `--port`
    pub port: Option<u16>,
    /// `--tcp-backlog`
    pub backlog: u64,
    /// `--maxclients`
    pub maxclients: u64,
    /// `--memory-plan`
    pub plan: Option<Plan>,
}

impl ServerOptions {
    /// Determines the missing values from the machine.
    ///
    /// # Errors
    /// The network card does not exist.
    pub fn on(self, root: &MachineFiles) -> Result<ServerSpec, String> {
        let pid = server::find(root, self.port);
        let process = pid.map_or("/proc/self".to_owned(), |pid| format!("/proc/{pid}"));
        let allowed = cpus::allowed(root, &process);
        if let Some(nic) = self.nic.as_ref().filter(|nic| !nic::exists(root, nic)) {
            return Err(format!(
                "unknown network interface {nic}; available interfaces: {}",
                nic::names(root).join(", ")
            ));
        }
        Ok(ServerSpec {
            cores: self.cores.unwrap_or(allowed.len()),
            allowed,
            nic: self.nic.or_else(|| nic::of_default_route(root)),
            port: self.port.unwrap_or(server::DEFAULT_PORT),
            backlog: self.backlog,
            maxclients: self.maxclients,
            pid,
            plan: self.plan,
        })
    }
}
