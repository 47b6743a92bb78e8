//! The server for which the machine is checked: number of cores, CPUs and network card.

use crate::machine::{cpus, nic, server};
use crate::root::{MachineFiles, ReadError};
use crate::size::plan::Plan;

/// The server for which the machine is checked.
#[derive(Debug, Clone, PartialEq)]
pub struct ServerSpec {
    /// Number of cores of the process (`cores`).
    pub cores: usize,
    /// The CPUs on which the process may run, in ascending order.
    pub allowed: Vec<usize>,
    /// The CPU of each core: where it runs, or where a start would place it. Fewer if the CPUs are not enough.
    pub by_core: Vec<usize>,
    /// The same in ascending order.
    used: Vec<usize>,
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

    /// The CPUs used by the cores, in ascending order. All allowed CPUs if there are fewer than cores.
    pub fn cpus(&self) -> &[usize] {
        &self.used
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
        let nic = self.nic.or_else(|| nic::of_default_route(root));
        let running = pid.and_then(|pid| server::cpus_of_cores(root, pid));
        let cores = self.cores.or(running.as_ref().map(Vec::len)).unwrap_or(allowed.len());
        let mut by_core = running.filter(|cpus| cpus.len() == cores).unwrap_or_else(|| {
            cpus::in_order_of_cores(root, &allowed, nic.as_ref().and_then(|nic| nic::node(root, nic)))
        });
        by_core.truncate(cores);
        let mut used = by_core.clone();
        used.sort_unstable();
        Ok(ServerSpec {
            cores,
            allowed,
            by_core,
            used,
            nic,
            port: self.port.unwrap_or(server::DEFAULT_PORT),
            backlog: self.backlog,
            maxclients: self.maxclients,
            pid,
            plan: self.plan,
        })
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::machine;

    #[test]
    fn cores_are_planned_as_the_server_places_them_unless_it_runs() {
        let far_card = || machine("metal").with("/sys/class/net/eth0/device/numa_node", "1");
        assert_eq!(far_card().cores(10).open().1.by_core, [8, 9, 10, 11, 12, 13, 14, 15, 0, 1]);
        let threads = [(70, "core-1", "3"), (71, "core-0", "5"), (72, "core-0-aside", "0-2")];
        let running = threads.into_iter().fold(far_card().running(7), |machine, (id, name, cpus)| {
            let status = format!("Cpus_allowed_list:\t{cpus}");
            machine
                .with(&format!("/proc/7/task/{id}/comm"), name)
                .with(&format!("/proc/7/task/{id}/status"), &status)
        });
        let goal = running.open().1;
        assert_eq!((goal.cores, &goal.by_core[..], goal.cpus()), (2, &[5, 3][..], &[3, 5][..]));
    }
}
