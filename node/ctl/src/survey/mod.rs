//! The connections to a cluster, and asking all of its nodes at once.

mod layout;
mod machines;
mod node;
mod zones;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use client::{Admin, Login, Tls, TlsOptions, Value};
pub use layout::{Layout, Links};
pub use machines::{Group, Survey};
pub use node::{Address, Info, Line, Node, is_loopback, parse_slots};

use crate::Result;
use crate::cli::Server;
use crate::console::Progress;

/// How long a node may take for a step of a connection or for a reply.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);

/// Nodes that are worked on at the same time.
const THREADS: usize = 32;

/// The shortest time between two surveys.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The access to one cluster.
pub struct Session {
    login: Login,
    /// Nodes through which the cluster is found. The first that answers counts.
    entries: Vec<Address>,
    /// The names in the certificates of nodes, by their addresses.
    names: Mutex<BTreeMap<String, String>>,
    idle: Mutex<BTreeMap<Address, Admin>>,
    /// A server with both `port` and `tls-port` names only one of them for its cores. This is how far the one in use is from it.
    port_shift: u16,
    /// How long to wait without progress.
    pub patience: Duration,
    /// A survey covers only the cores of one member of a group.
    pub ignores_group: bool,
}

/// Applies `work` to all `items`, several at a time.
pub fn in_parallel<T: Sync, R: Send>(items: &[T], work: impl Fn(&T) -> R + Sync) -> Vec<R> {
    let (work, share) = (&work, items.len().div_ceil(THREADS).max(1));
    thread::scope(|scope| {
        let start = |items| scope.spawn(move || <[T]>::iter(items).map(work).collect::<Vec<R>>());
        let threads: Vec<_> = items.chunks(share).map(start).collect();
        threads.into_iter().flat_map(|thread| thread.join().expect("a panic ends the program")).collect()
    })
}

impl Session {
    /// Finds a node at the address of the command line.
    pub fn open(server: &Server) -> Result<Session> {
        Session::open_at(server, &server.host, server.port)
    }

    pub fn open_at(server: &Server, host: &str, port: u16) -> Result<Session> {
        let options = TlsOptions {
            authorities: server.cacert.as_deref(),
            certificate: server.cert.as_deref(),
            key: server.key.as_deref().or(server.cert.as_deref()),
            name: server.sni.as_deref(),
            insecure: server.insecure,
        };
        let tls = server.tls.then(|| Tls::read(options)).transpose()?;
        let login = Login { user: server.user.clone(), password: server.pass.clone(), resp: 2, tls };
        let (entries, names, idle) = Default::default();
        let mut session = Session {
            login,
            entries,
            names,
            idle,
            port_shift: 0,
            ignores_group: false,
            patience: Duration::from_secs(server.timeout.into()),
        };
        let (entry, info) = session.core_at(host, port)?;
        if session.setting(&entry, if server.tls { "tls-port" } else { "port" })
            == Some(entry.port.to_string())
        {
            session.port_shift =
                entry.port.wrapping_sub(info.text("ringmaster_port").parse().unwrap_or(entry.port));
        }
        session.entries = vec![entry];
        Ok(session)
    }

    /// The address and the INFO of the core at `port`, or of one behind this ingress port.
    fn core_at(&self, host: &str, port: u16) -> Result<(Address, Info)> {
        let mut address = Address { host: host.to_owned(), port };
        let info = Info::parse(&self.call_anew(&address, &["INFO", "server"])?.text());
        let peer = self.with(&address, |admin| Ok(admin.address()))?.ip().to_string();
        self.remember_name(&peer, host);
        address.host = peer;
        match (info.text("redis_mode"), info.number("ringmaster_port")) {
            ("standalone", 0) => {
                return Err(format!("{address} is not a cluster node. Give the port of a core."));
            }
            ("standalone", port) => address.port = self.port_shift.wrapping_add(port as u16),
            _ => {}
        }
        Ok((address, info))
    }

    fn remember_name(&self, ip: &str, name: &str) {
        if !name.is_empty() && name.parse::<IpAddr>().is_err() {
            self.names.lock().unwrap_or_else(PoisonError::into_inner).insert(ip.to_owned(), name.to_owned());
        }
    }

    /// A connection of the caller's own, whose steps may take `limit`.
    pub fn connect(&self, address: &Address, limit: Duration) -> Result<Admin> {
        let name = self.names.lock().unwrap_or_else(PoisonError::into_inner).get(&address.host).cloned();
        let name = name.unwrap_or_else(|| address.host.clone());
        let login = Login { tls: self.login.tls.as_ref().map(|tls| tls.for_host(&name)), ..Login::default() };
        let mut failure = String::new();
        // A server may listen on only some addresses of its name.
        for socket in client::resolve_all(&address.host, address.port)? {
            match Admin::connect(socket, &login, limit) {
                Err(why) if why.starts_with("cannot connect") => failure = why,
                result => return self.log_in(result?),
            }
        }
        Err(failure)
    }

    fn log_in(&self, mut admin: Admin) -> Result<Admin> {
        // The ingress of a member of a group would pass the connection on to its master. Other servers lack the command.
        if let Value::Error(why) = admin.try_call(&["RELAY", "OFF"])?
            && ["DENIED", "ERR max"].iter().any(|refusal| why.starts_with(refusal))
        {
            return Err(format!("{}: {why}", admin.address()));
        }
        if let Some(password) = &self.login.password {
            admin.call(&Vec::from_iter(
                [Some("AUTH"), self.login.user.as_deref(), Some(password)].into_iter().flatten(),
            ))?;
        }
        Ok(admin)
    }

    /// Runs `work` on a connection that is kept for the next call, unless it fails.
    fn with<T>(&self, address: &Address, work: impl FnOnce(&mut Admin) -> Result<T>) -> Result<T> {
        let idle = || self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        let kept = idle().remove(address);
        let mut admin = kept.map_or_else(|| self.connect(address, ANSWER_LIMIT), Ok)?;
        let result = work(&mut admin)?;
        idle().insert(address.clone(), admin);
        Ok(result)
    }

    /// Sends a command. An error reply is an error.
    pub fn call(&self, address: &Address, words: &[&str]) -> Result<Value> {
        match self.with(address, |admin| admin.try_call(words))? {
            Value::Error(text) if text.starts_with("NOAUTH") => {
                Err(format!("{address} needs a password: use -a."))
            }
            Value::Error(text) => {
                Err(format!("{address} refuses {}: {text}", words[..words.len().min(2)].join(" ")))
            }
            value => Ok(value),
        }
    }

    /// Tries twice if a connection was kept, because its process may have ended since.
    fn call_anew(&self, address: &Address, words: &[&str]) -> Result<Value> {
        let is_kept = self.idle.lock().unwrap_or_else(PoisonError::into_inner).contains_key(address);
        match self.call(address, words) {
            Err(why) if is_kept && !why.contains("timed out") => self.call(address, words),
            result => result,
        }
    }

    /// The value of a directive.
    pub fn setting(&self, address: &Address, name: &str) -> Option<String> {
        Some(self.call(address, &["CONFIG", "GET", name]).ok()?.items().get(1)?.text())
    }

    pub fn subscribers(&self, address: &Address, channel: &str) -> Result<i64> {
        Ok(self.call(address, &["PUBSUB", "NUMSUB", channel])?.items().get(1).map_or(0, Value::integer))
    }

    /// Asks the node at `address` about itself.
    fn ask(&self, address: &Address) -> Result<Node> {
        let text = |words| self.call(address, words).map(|reply| reply.text());
        let nodes = self.call_anew(address, &["CLUSTER", "NODES"])?.text();
        let info = Info::parse(&(text(&["INFO", "default", "health"])? + &text(&["CLUSTER", "INFO"])?));
        let mut view = Line::parse_all(&nodes);
        let own =
            view.iter().position(|line| line.is_myself).ok_or(format!("{address} does not list itself"))?;
        // A process that knows no other host calls itself by a loopback address, or by none.
        let own_host = view[own].address.host.clone();
        if own_host.parse().ok().is_none_or(|ip: IpAddr| ip.is_loopback()) {
            let is_here = |line: &&mut Line| line.address.host == own_host && line.address.port != 0;
            view.iter_mut().filter(is_here).for_each(|line| line.address.host.clone_from(&address.host));
        }
        view.iter().for_each(|line| self.remember_name(&line.address.host, &line.hostname));
        Ok(Node {
            line: view[own].clone(),
            info,
            view,
            announces_loopback: is_loopback(&own_host),
            ..Node::default()
        })
    }

    /// Asks the node of this `line`, which another node has listed.
    fn ask_listed(&self, line: &Line) -> Node {
        let answer = match line.address.host.is_empty() {
            true => Err("its address is unknown".to_owned()),
            false => self.ask(&line.address),
        };
        let silent = |why| Node { line: line.clone(), silence: Some(why), ..Node::default() };
        match answer {
            Ok(node) if node.line.id == line.id => {
                Node { line: Line { address: line.address.clone(), ..node.line }, ..node }
            }
            Ok(_) => silent(format!("another node is at {} now", line.address)),
            Err(why) => silent(why),
        }
    }

    /// Asks all nodes that the cluster knows.
    ///
    /// # Errors
    /// None answers.
    pub fn survey(&mut self) -> Result<Survey> {
        let mut answers = self.entries.iter().map(|entry| self.ask(entry));
        let first = answers.next().expect("there is an entry");
        let entry = first.or_else(|why| answers.find_map(std::result::Result::ok).ok_or(why))?;
        if entry.is_in_group() && !self.ignores_group {
            let survey = self.survey_group(&entry);
            let members = survey.owners().take(1).chain(survey.first_cores()).filter(|it| it.answers());
            self.entries = members.chain([&entry]).map(|it| it.line.address.clone()).collect();
            return Ok(survey);
        }
        let mut nodes: BTreeMap<String, Node> = BTreeMap::new();
        let mut unasked = entry.view;
        while !unasked.is_empty() {
            let asked = in_parallel(&unasked, |line| self.ask_listed(line));
            nodes.extend(asked.into_iter().map(|node| (node.line.id.clone(), node)));
            let listed =
                nodes.values().flat_map(|node| &node.view).filter(|line| !nodes.contains_key(&line.id));
            unasked =
                BTreeMap::from_iter(listed.map(|line| (&line.id, line.clone()))).into_values().collect();
        }
        let survey = Survey::new(nodes.into_values().collect());
        if survey.owners().any(Node::answers) {
            self.entries =
                survey.owners().filter(|it| it.answers()).map(|it| it.line.address.clone()).collect();
        }
        Ok(survey)
    }

    /// Asks all cores of the process at `HOST` or `HOST:PORT`, which need not be in the cluster.
    pub fn process_at(&self, machine: &str, default_port: u16) -> Result<Vec<Node>> {
        let (host, port) = Address::split(machine)?;
        self.cores_at(&Address { host, port: port.unwrap_or(default_port) })
    }

    fn cores_at(&self, address: &Address) -> Result<Vec<Node>> {
        let (address, info) = self.core_at(&address.host, address.port)?;
        let first = u64::from(address.port).saturating_sub(info.number("ringmaster_core"));
        let ports = (first..).take(info.number("ringmaster_cores").max(1) as usize);
        ports.map(|port| self.ask(&Address { port: port as u16, ..address.clone() })).collect()
    }

    /// Surveys the cluster until `advance` returns `None`. Otherwise it returns what it waits for.
    ///
    /// # Errors
    /// That of `advance`, or it has returned the same for too long.
    pub fn wait(
        &mut self,
        mut advance: impl FnMut(&Session, &Survey) -> Result<Option<String>>,
    ) -> Result<Survey> {
        let (mut progress, mut seen, mut since) = (Progress::begin(), Vec::new(), Instant::now());
        let mut loaded = node::Loaded::default();
        loop {
            let start = Instant::now();
            let state = match self.survey() {
                Ok(survey) => match advance(self, &survey)? {
                    Some(state) => {
                        // It names only a few nodes, and these may be waiting for others that load.
                        since = if loaded.has_grown(&survey.nodes) { Instant::now() } else { since };
                        state
                    }
                    None => return Ok(survey),
                },
                Err(why) => why,
            };
            progress.show(|| format!("waiting: {state}"));
            // Attempts that fail again and again in the same ways are no progress.
            if !seen.contains(&state) {
                seen.push(state);
                seen.drain(..seen.len().saturating_sub(256));
                since = Instant::now();
            } else if since.elapsed() > self.patience {
                return Err(format!(
                    "No progress for {} s: {}.",
                    self.patience.as_secs(),
                    state.trim_end_matches('.')
                ));
            }
            thread::sleep(POLL_INTERVAL.max(start.elapsed().min(Duration::from_secs(1))));
        }
    }
}
