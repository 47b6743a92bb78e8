//! The servers of one step: one Ringmaster, a cluster with a process of Redis or Valkey on each CPU, or one such process.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::net::{SocketAddr, TcpListener};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use base::SLOT_COUNT;

use super::{Options, Step, Way, pause};
use crate::process::Child;
use client::{Admin, Login};

/// How long the servers may take to start and to form their cluster.
const START_LIMIT: Duration = Duration::from_secs(60);
const ANSWER_LIMIT: Duration = Duration::from_secs(10);
/// How long a port may stay in use. The kernel closes the sockets of an io_uring a little after its process has ended.
const PORT_LIMIT: Duration = Duration::from_secs(5);
const CLUSTER_INFO: &[&str] = &["CLUSTER", "INFO"];
const BUS_OFFSET: u16 = 10_000;
/// `maxclients`, unless the load needs more.
const CLIENTS_MIN: usize = 10_000;
/// For `--production`. A rewrite of the AOF would disturb whichever row it falls in.
const DURABLE: &str = "--appendonly yes --auto-aof-rewrite-percentage 0";
/// For `--replicas`. If a replica that falls behind were dropped, a full sync would be measured.
const PATIENT: &str = "--client-output-buffer-limit replica 0 0 0";
/// The user that has the rules of `--acl`.
pub const ACL_USER: &str = "load";

/// Running servers. Dropping them ends them and removes their files.
pub struct Servers {
    /// What can be measured, with its port.
    pub ways: Vec<(Way, u16)>,
    /// Where the load goes instead with `--tls`.
    pub tls_port: Option<u16>,
    /// A temporary folder.
    pub folder: PathBuf,
    /// A random password. It keeps others out, and keeps the load from any server but these.
    pub password: String,
    /// The addresses of the cluster nodes. Process i answers at node i.
    nodes: Vec<SocketAddr>,
    processes: Vec<Child>,
    replicas: Vec<(SocketAddr, Child)>,
    /// The arguments that the options give to every process.
    directives: Vec<OsString>,
    /// The first port that no server has.
    next_port: u16,
}

impl Servers {
    /// Starts one process with a core on each CPU.
    pub fn ringmaster(program: &Path, options: &Options, step: &Step) -> Result<Servers, String> {
        let mut servers = Servers::new(options, step.cores())?;
        let ingress = servers.take_ports(1)?;
        // The keys of a workload may be in several slots, which the ports of the cores refuse.
        servers.ways.extend(options.workload.is_empty().then_some((Way::CorePorts, options.port)));
        servers.ways.push((Way::Ingress, ingress));
        servers.add_directives(Some(&format!("--cores {}", step.cores())));
        servers.add_directives(options.production.then_some("--ingress-parallel-scripts tagged"));
        servers.add_directives(options.server_directives.as_deref());
        let tls = servers.tls_directive(options, "--ingress-tls-port")?;
        let more = format!("--bootstrap yes --ingress-port {ingress} {tls}");
        servers.start(program, &step.server_cpus.0, step.connections, &more)?;
        servers.wait_for(CLUSTER_INFO, "cluster_state:ok")?;
        servers.wait_for(&["PING"], "PONG")?;
        servers.add_replicas(program, options, step)?;
        Ok(servers)
    }

    /// Starts what the ingress replaces: one process without cluster mode, on one CPU.
    pub fn standalone(program: &Path, options: &Options, step: &Step) -> Result<Servers, String> {
        let mut servers = Servers::new(options, 1)?;
        servers.ways.push((Way::Standalone, options.port));
        let more = format!("--cluster-enabled no {}", servers.tls_directive(options, "--tls-port")?);
        servers.start(program, &step.server_cpus.0[..1], step.connections, &more)?;
        servers.wait_for(&["PING"], "PONG")?;
        servers.add_replicas(program, options, step)?;
        Ok(servers)
    }

    /// Starts a process on each CPU, and makes them a cluster with equal shares of the slots.
    pub fn peers(program: &Path, options: &Options, step: &Step) -> Result<Servers, String> {
        let mut servers = Servers::new(options, step.cores())?;
        servers.ways.push((Way::Peer, options.port));
        for cpu in &step.server_cpus.0 {
            servers.start(program, &[*cpu], step.connections / step.cores(), "--cluster-enabled yes")?;
        }
        servers.wait_for(CLUSTER_INFO, "cluster_state:")?;
        for (index, node) in servers.nodes.iter().enumerate() {
            let mut admin = servers.admin(*node)?;
            let [first, end] = [index, index + 1].map(|index| index * SLOT_COUNT / step.cores());
            admin.call(&["CLUSTER", "ADDSLOTSRANGE", &first.to_string(), &(end - 1).to_string()])?;
            admin.call(&["CLUSTER", "SET-CONFIG-EPOCH", &(index + 1).to_string()])?;
            // All pairs meet, so that a large cluster does not wait for gossip.
            for other in &servers.nodes[..index] {
                admin.call(&["CLUSTER", "MEET", &other.ip().to_string(), &other.port().to_string()])?;
            }
        }
        servers.wait_for(CLUSTER_INFO, "cluster_state:ok")?;
        servers.wait_for(&["PING"], "PONG")?;
        Ok(servers)
    }

    fn new(options: &Options, cores: usize) -> Result<Servers, String> {
        let password = random_word()?;
        let folder = std::env::temp_dir().join(format!("ringmaster-bench-{}", random_word()?));
        fs::create_dir(&folder).map_err(|e| format!("cannot create {}: {e}", folder.display()))?;
        let user = options.acl.as_ref().map(|rules| format!("--user {ACL_USER} on >{password} {rules}"));
        let mut servers = Servers {
            ways: Vec::new(),
            tls_port: None,
            folder,
            password,
            nodes: (options.port..).take(cores).map(|port| SocketAddr::new(options.bind, port)).collect(),
            processes: Vec::new(),
            replicas: Vec::new(),
            directives: Vec::new(),
            next_port: options.port,
        };
        servers.take_ports(cores)?;
        servers.add_directives(Some("--repl-diskless-sync-delay 0"));
        servers.add_directives(options.production.then_some(DURABLE));
        servers.add_directives(options.replicas.map(|_| PATIENT));
        servers.add_directives(user.as_deref());
        servers.add_directives(options.directives.as_deref());
        Ok(servers)
    }

    fn add_directives(&mut self, words: Option<&str>) {
        self.directives.extend(words.unwrap_or_default().split_whitespace().map(OsString::from));
    }

    /// Waits until the next `count` ports and their bus ports are free. Returns the first.
    fn take_ports(&mut self, count: usize) -> Result<u16, String> {
        let first = self.next_port;
        self.next_port += count as u16;
        let ports = (first..self.next_port).flat_map(|port| [port, port.saturating_add(BUS_OFFSET)]);
        ports.map(|port| SocketAddr::new(self.nodes[0].ip(), port)).try_for_each(wait_for_port)?;
        Ok(first)
    }

    /// With `--tls`, takes a port and returns the directive `name` for it.
    fn tls_directive(&mut self, options: &Options, name: &str) -> Result<String, String> {
        let Some(file) = &options.tls else { return Ok(String::new()) };
        let file = file.canonicalize().map_err(|e| format!("{}: {e}", file.display()))?;
        for directive in ["--tls-cert-file", "--tls-key-file"] {
            self.directives.extend([directive.into(), file.clone().into()]);
        }
        self.add_directives(Some("--tls-auth-clients no"));
        let port = self.take_ports(1)?;
        self.tls_port = Some(port);
        Ok(format!("{name} {port}"))
    }

    fn start(&mut self, program: &Path, cpus: &[usize], clients: usize, more: &str) -> Result<(), String> {
        let node = self.nodes[self.processes.len()];
        self.processes.push(self.spawn(program, node.port(), cpus, clients, more)?);
        Ok(())
    }

    /// Starts the replicas, and waits until they are in sync.
    fn add_replicas(&mut self, program: &Path, options: &Options, step: &Step) -> Result<(), String> {
        let (ip, (way, master)) = (options.bind, self.ways[0]);
        let cpus = if options.via.is_none() { &step.generator_cpus.0[..] } else { &[] };
        for _ in 0..options.replicas.unwrap_or(options.production.into()) {
            let first = self.take_ports(self.cpus())?;
            let mut address = SocketAddr::new(ip, first);
            let mut more = format!("--masterauth {} --replicaof {ip} {master}", self.password);
            if way == Way::Ingress {
                address.set_port(self.take_ports(1)?);
                more += &format!(" --ingress-port {}", address.port());
            }
            self.replicas.push((address, self.spawn(program, first, cpus, 0, &more)?));
            self.wait_at(&[address], &["INFO", "replication"], "master_link_status:up")?;
            self.wait_at(&[SocketAddr::new(ip, master)], &["INFO", "replication"], "state=online")?;
        }
        Ok(())
    }

    fn spawn(
        &self,
        program: &Path,
        port: u16,
        cpus: &[usize],
        clients: usize,
        more: &str,
    ) -> Result<Child, String> {
        let ip = self.nodes[0].ip();
        let folder = self.folder.join(port.to_string());
        let log = folder.with_extension("log");
        let output =
            fs::create_dir(&folder).and_then(|()| File::options().create(true).append(true).open(&log));
        let output = output.map_err(|e| format!("cannot write {}: {e}", log.display()))?;
        // The connections of one run may still be open when those of the next arrive.
        let clients = CLIENTS_MIN.max(2 * clients);
        let words =
            format!("--bind {ip} --cluster-announce-ip {ip} --port {port} --maxclients {clients} {more}");
        let mut command = Command::new(program);
        command
            .args(["--save", ""])
            .args(&self.directives)
            .args(words.split_whitespace())
            .args(["--requirepass", &self.password, "--dir"])
            .arg(folder);
        // In a group of its own it does not get the terminal's Ctrl-C, which would look like a failure.
        command.stdin(Stdio::null()).stdout(output).process_group(0);
        Child::start(command, cpus, log)
    }

    fn admin(&self, node: SocketAddr) -> Result<Admin, String> {
        let login = Login { password: Some(self.password.clone()), ..Login::default() };
        Admin::connect(node, &login, ANSWER_LIMIT)
    }

    /// Waits until the reply of every node to `command` contains `text`.
    fn wait_for(&mut self, command: &[&str], text: &str) -> Result<(), String> {
        self.wait_at(&self.nodes.clone(), command, text)
    }

    fn wait_at(&mut self, nodes: &[SocketAddr], command: &[&str], text: &str) -> Result<(), String> {
        let until = Instant::now() + START_LIMIT;
        for &node in nodes {
            loop {
                self.check()?;
                match self.admin(node).and_then(|mut admin| admin.call(command)) {
                    Ok(info) if info.text().contains(text) => break,
                    _ if Instant::now() < until => pause()?,
                    Ok(_) => return Err(format!("{node} did not report {text} in {START_LIMIT:?}")),
                    Err(why) => return Err(why),
                }
            }
        }
        Ok(())
    }

    /// Fails if a server has ended.
    pub fn check(&mut self) -> Result<(), String> {
        let replicas = self.replicas.iter_mut().map(|(_, process)| process);
        self.processes.iter_mut().chain(replicas).find_map(Child::ending).map_or(Ok(()), Err)
    }

    /// Number of CPUs that the servers run on.
    pub fn cpus(&self) -> usize {
        self.nodes.len()
    }

    fn admin_at(&self, port: u16) -> Result<Admin, String> {
        self.admin(SocketAddr::new(self.nodes[0].ip(), port))
    }

    /// Removes the keys of the previous workload, which SCAN would find, and which could have another type.
    pub fn flush(&self) -> Result<(), String> {
        self.admin_at(self.ways[0].1)?.call(&["FLUSHALL", "SYNC"]).map(drop)
    }

    /// How many requests of the ingress have taken the coordinator lock, and how many it has counted in all. `None` for
    /// another way, and for a server that does not count them.
    pub fn locked_requests(&self, (way, port): (Way, u16)) -> Result<Option<(u64, u64)>, String> {
        if way != Way::Ingress {
            return Ok(None);
        }
        let info = self.admin_at(port)?.call(&["INFO"])?.text();
        let counts = info.lines().filter_map(|line| {
            let (name, count) = line.strip_prefix("ringmaster_ingress_requests_")?.split_once(':')?;
            Some((name, count.parse::<u64>().ok()?))
        });
        let locked = counts.clone().find(|(name, _)| *name == "locked");
        Ok(locked.map(|(_, locked)| (locked, counts.map(|(_, count)| count).sum())))
    }

    /// The CPU time of all masters so far, in user space and in the kernel.
    pub fn cpu_seconds(&self) -> Result<f64, String> {
        self.cpu_seconds_of(&self.nodes[..self.processes.len()])
    }

    /// The CPU time of the first replica, once all replicas have applied the writes so far.
    pub fn replica_cpu_seconds(&mut self) -> Result<f64, String> {
        let (mut master, count) = (self.admin_at(self.ways[0].1)?, self.replicas.len());
        // WAIT is about the writes of its own connection.
        master.call(&["SET", "scale:last", "1"])?;
        let until = Instant::now() + START_LIMIT;
        while master.call(&["WAIT", &count.to_string(), "100"])?.integer() < count as i64 {
            self.check().and_then(|()| pause())?;
            if Instant::now() > until {
                return Err(format!("a replica did not catch up in {START_LIMIT:?}"));
            }
        }
        if !master.call(&["INFO", "stats"])?.text().contains(&format!("sync_full:{count}\r")) {
            return Err("a replica needed another full sync".into());
        }
        self.cpu_seconds_of(&[self.replicas[0].0])
    }

    fn cpu_seconds_of(&self, processes: &[SocketAddr]) -> Result<f64, String> {
        let mut seconds = 0.0;
        for node in processes {
            let info = self.admin(*node)?.call(&["INFO", "cpu"])?.text();
            for name in ["used_cpu_sys:", "used_cpu_user:"] {
                let value = info.lines().find_map(|line| line.strip_prefix(name)?.parse::<f64>().ok());
                seconds += value.ok_or_else(|| format!("{node} does not report its CPU time"))?;
            }
        }
        Ok(seconds)
    }
}

impl Drop for Servers {
    fn drop(&mut self) {
        self.processes.clear();
        self.replicas.clear();
        let _ = fs::remove_dir_all(&self.folder);
    }
}

fn wait_for_port(address: SocketAddr) -> Result<(), String> {
    let until = Instant::now() + PORT_LIMIT;
    while let Err(e) = TcpListener::bind(address) {
        if e.kind() != ErrorKind::AddrInUse || Instant::now() > until {
            return Err(format!("cannot listen on {address}: {e}; see --bind and --port"));
        }
        pause()?;
    }
    Ok(())
}

fn random_word() -> Result<String, String> {
    const SOURCE: &str = "/proc/sys/kernel/random/uuid";
    fs::read_to_string(SOURCE)
        .map(|word| word.trim().into())
        .map_err(|e| format!("cannot read {SOURCE}: {e}"))
}
