//! The command line of `scale`. The `///` comments of the fields are the help texts.

use std::env;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::cpus::CpuList;
use crate::parse::{duration, rate, within};

/// The servers, CPUs and load of `scale`.
#[derive(Debug, clap::Args)]
pub struct Options {
    /// Path of the ringmaster binary. [default: next to this program, or in PATH]
    #[arg(long, help_heading = "Servers")]
    server: Option<PathBuf>,
    /// Path of the server to compare with. [default: valkey-server or redis-server in PATH]
    #[arg(long, help_heading = "Servers")]
    peer: Option<PathBuf>,
    /// CPUs for the servers, in the order in which they are used, e.g. 0-31. [default: half of the physical cores; all of them with --via]
    #[arg(long, help_heading = "Servers")]
    pub server_cpus: Option<CpuList>,
    /// Core counts to measure, e.g. 8,24. [default: 1, 2, 4, ... and all of --server-cpus]
    #[arg(long, value_delimiter = ',', value_parser = within::<1, 1024>, help_heading = "Servers")]
    pub cores: Vec<usize>,
    /// Local address that the servers listen on.
    #[arg(long, default_value = "127.0.0.1", value_parser = address, help_heading = "Servers")]
    pub bind: IpAddr,
    /// First port to use. Each core and the ingress need one port, and the cluster bus uses those 10000 higher.
    #[arg(short, long, default_value_t = 7400, value_parser = clap::value_parser!(u16).range(1..=54_000), help_heading = "Servers")]
    pub port: u16,
    /// Give each server an AOF and a replica, and set ingress-parallel-scripts to tagged.
    #[arg(long, requires = "workload", help_heading = "Servers")]
    pub production: bool,
    /// Give each server this many replicas, and report their CPU time too.
    #[arg(long, requires = "workload", value_parser = within::<1, 8>, help_heading = "Servers")]
    pub replicas: Option<usize>,
    /// Send the load over TLS. The PEM file has a certificate for the servers and its private key.
    #[arg(long, value_name = "FILE", requires = "workload", help_heading = "Servers")]
    pub tls: Option<PathBuf>,
    /// Send the load as a user with these ACL rules, e.g. '~key:* +@all -@admin'.
    #[arg(long, value_name = "RULES", allow_hyphen_values = true, help_heading = "Servers")]
    pub acl: Option<String>,
    /// More arguments for all servers, separated by spaces, e.g. '--appendonly yes'.
    #[arg(long, allow_hyphen_values = true, help_heading = "Servers")]
    pub directives: Option<String>,
    /// Like --directives, but not for the peer, e.g. '--multiplexing-api epoll'.
    #[arg(long, allow_hyphen_values = true, help_heading = "Servers")]
    pub server_directives: Option<String>,

    /// CPUs for the generator, which runs one thread on each. [default: the remaining CPUs]
    #[arg(long, help_heading = "Generator")]
    pub generator_cpus: Option<CpuList>,
    /// Run the generator on a second host, which has ringmaster-bench in its PATH, e.g. 'ssh 10.0.0.2'.
    #[arg(long, requires_all = ["bind", "generator_cpus"], help_heading = "Generator")]
    pub via: Option<String>,

    /// Command to send. Repeat the option for a mix. Every key initially holds a string.
    #[arg(long, default_value = "GET __key__", help_heading = "Load")]
    pub command: Vec<String>,
    /// Built-in workloads or TOML files to run on the ingress, beside one standalone peer. The name ingress stands for ten common uses, and applications for six kinds of application.
    #[arg(short = 't', long, value_delimiter = ',', conflicts_with = "command", help_heading = "Load")]
    pub workload: Vec<String>,
    /// Number of keys. [default: 1000000, or that of the workload]
    #[arg(short = 'r', long, value_parser = clap::value_parser!(u64).range(1..), help_heading = "Load")]
    pub keys: Option<u64>,
    /// Value size in bytes. [default: 32, or that of the workload]
    #[arg(short = 'd', long, help_heading = "Load")]
    pub size: Option<usize>,
    /// Connections per core, rounded up to a multiple of the generator's threads.
    #[arg(short = 'c', long, default_value_t = 50, value_parser = within::<1, 10_000>, help_heading = "Load")]
    pub connections: usize,
    /// Pipeline depths to measure.
    #[arg(short = 'P', long, default_value = "1,32", value_delimiter = ',', value_parser = within::<1, 65_536>, help_heading = "Load")]
    pub pipeline: Vec<usize>,
    /// Duration of each measurement.
    #[arg(short = 'D', long, default_value = "10s", value_parser = duration, help_heading = "Load")]
    pub duration: Duration,
    /// Open loop: send this many requests per second, regardless of how fast the server replies.
    #[arg(long, value_parser = rate, help_heading = "Load")]
    pub rate: Option<f64>,
    /// Number of rounds, in which the servers take turns. The rows show medians.
    #[arg(long, default_value_t = 1, value_parser = within::<1, 1000>, help_heading = "Load")]
    pub repeat: usize,

    /// Write the result as JSON. Use - for standard output.
    #[arg(long, help_heading = "Output")]
    pub json: Option<PathBuf>,
    /// Write a self-contained HTML report with charts.
    #[arg(long, help_heading = "Output")]
    pub html: Option<PathBuf>,
    /// Do not show progress.
    #[arg(short, long, help_heading = "Output")]
    pub quiet: bool,
}

impl Options {
    /// The path of `ringmaster`.
    pub fn server(&self) -> Result<PathBuf, String> {
        if let Some(server) = &self.server {
            return find(server);
        }
        let beside = env::current_exe().unwrap_or_default().with_file_name("ringmaster");
        find(&beside).or_else(|_| find(Path::new("ringmaster"))).map_err(|e| e + ": specify it with --server")
    }

    /// The path of the other server, if there is one.
    pub fn peer(&self) -> Result<Option<PathBuf>, String> {
        match &self.peer {
            Some(peer) => find(peer).map(Some),
            None => Ok(["valkey-server", "redis-server"].iter().find_map(|name| find(Path::new(name)).ok())),
        }
    }
}

/// Finds a program as a shell does.
fn find(program: &Path) -> Result<PathBuf, String> {
    let places = match program.components().count() {
        1 => {
            env::split_paths(&env::var_os("PATH").unwrap_or_default()).map(|dir| dir.join(program)).collect()
        }
        _ => vec![program.to_path_buf()],
    };
    let found = places.into_iter().find(|path| path.is_file());
    found.ok_or_else(|| format!("cannot find the program {}", program.display()))
}

fn address(text: &str) -> Result<IpAddr, String> {
    let address = text.parse().ok().filter(|address: &IpAddr| !address.is_unspecified());
    address.ok_or_else(|| "expected an IP address that the generator can connect to".into())
}
