//! Discovers the server or cluster before any load is sent, so that mistakes are reported clearly.

use std::net::SocketAddr;
use std::time::Duration;

use crate::topology::{Map, fetch};
use crate::workload::Workload;
use client::{Admin, Login, Value, resolve};

/// Timeout of each administrative command.
const ADMIN_LIMIT: Duration = Duration::from_secs(3);

/// Whether to treat the server as part of a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum ClusterMode {
    /// Determined by the server.
    Auto,
    /// A cluster. It is an error if the server is not part of one.
    Yes,
    /// Only this server.
    No,
}

/// The server or cluster to measure.
#[derive(Debug, Clone)]
pub struct Target {
    /// The address given by the user.
    pub address: SocketAddr,
    /// How to log in.
    pub login: Login,
    /// The slot map at the start.
    pub map: Map,
    /// Name and version, from `INFO server`.
    pub server: String,
}

impl Target {
    /// Connects, authenticates and fetches the slot map.
    pub fn discover(host: &str, port: u16, login: Login, mode: ClusterMode) -> Result<Target, String> {
        let address = resolve(host, port)?;
        let mut admin = Admin::connect(address, &login, ADMIN_LIMIT)?;
        if let Value::Error(text) = admin.try_call(&["PING"])? {
            return Err(format!("{address} replied with an error: {text}"));
        }
        if login.resp == 3 {
            check_resp3(&mut admin)?;
        }
        let info = admin.try_call(&["INFO"])?.text();
        let field = |name: &str| info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
        let is_cluster = field("cluster_enabled") == Some("1");
        if mode == ClusterMode::Yes && !is_cluster {
            return Err(format!("{address} is not a cluster node (cluster_enabled is not 1)"));
        }
        let mut map = Map::single(address);
        if is_cluster && mode != ClusterMode::No {
            map = Map { cluster: true, ..map };
            fetch(&mut map, &mut admin)?;
            if map.masters().is_empty() {
                return Err(format!("{address} is a cluster node, but no slot has an owner"));
            }
        }
        Ok(Target { address, login, map, server: server_name(field) })
    }

    /// Opens an administrative connection to `node`.
    pub fn admin(&self, node: SocketAddr) -> Result<Admin, String> {
        Admin::connect(node, &self.login, ADMIN_LIMIT)
    }

    /// The index of the first key of the command `name`, according to the server; 0 if it has none.
    pub fn first_key(&self, admin: &mut Admin, name: &str) -> Option<usize> {
        let Value::Array(rows) = admin.try_call(&["COMMAND", "INFO", name]).ok()? else { return None };
        usize::try_from(rows.first()?.items().get(3)?.integer()).ok()
    }

    /// Asks the server which commands of `workload` only read, and where their keys are.
    pub fn describe_commands(&self, workload: &mut Workload) -> Result<(), String> {
        let mut admin = self.admin(self.address)?;
        for command in &mut workload.commands {
            let name = command.template.name();
            let Value::Array(rows) = admin.try_call(&["COMMAND", "INFO", &name])? else { continue };
            let Some([_, _, Value::Array(flags), first_key, ..]) = rows.first().map(Value::items) else {
                continue;
            };
            command.reads = flags.iter().any(|flag| flag.text() == "readonly");
            // COMMAND INFO has no position for the keys of a script. They follow the SHA-1 and their number.
            let first_key = if command.template.has_sha() { 3 } else { first_key.integer() };
            command.template.set_first_key(usize::try_from(first_key).unwrap_or(0));
        }
        Ok(())
    }

    /// Loads the script of `workload`, if it has one, on every master.
    pub fn load_script(&self, workload: &mut Workload) -> Result<(), String> {
        let Some(script) = &workload.script else { return Ok(()) };
        for node in self.map.masters() {
            let mut admin = self.admin(self.map.nodes[usize::from(node)])?;
            workload.sha = admin.call(&["SCRIPT", "LOAD", script])?.text();
        }
        Ok(())
    }
}

fn check_resp3(admin: &mut Admin) -> Result<(), String> {
    let mut probe = admin.try_call(&["COMMAND", "INFO", "HELLO"])?;
    if let Value::Array(rows) = &mut probe
        && matches!(rows.first(), Some(Value::Array(_)))
    {
        return Ok(());
    }
    Err(format!("{} does not support HELLO: use --resp 2", admin.address()))
}

fn server_name<'a>(field: impl Fn(&str) -> Option<&'a str>) -> String {
    let version = |name, key| field(key).map(|version| format!("{name} {version}"));
    let own = version("ringmaster", "ringmaster_version");
    own.or_else(|| version("valkey", "valkey_version"))
        .or_else(|| version("redis", "redis_version"))
        .unwrap_or_else(|| "unknown server".into())
}
