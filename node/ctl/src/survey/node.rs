//! What one node says: its line of CLUSTER NODES, its view of the others, and INFO.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;

use base::Slot;
use cluster::SlotSet;

use crate::Result;

/// Where a node is reached.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Address {
    /// An IP address, or a name that the operator has given. Empty if the cluster has lost it.
    pub host: String,
    pub port: u16,
}

impl Address {
    /// Splits `HOST` or `HOST:PORT`. An IPv6 address needs brackets before a port.
    pub fn split(text: &str) -> Result<(String, Option<u16>)> {
        let seed = cluster::Seed::parse(text).or_else(|| cluster::Seed::parse(&format!("{text}@1")));
        let seed = seed.ok_or_else(|| format!("'{text}' is not a machine: give HOST or HOST:PORT."))?;
        Ok((seed.host, seed.ports.map(|(port, _)| port)))
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.host {
            host if host.is_empty() => f.write_str("(no address)"),
            host if host.contains(':') => write!(f, "[{host}]:{}", self.port),
            host => write!(f, "{host}:{}", self.port),
        }
    }
}

pub fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

/// A line of CLUSTER NODES.
#[derive(Debug, Clone, Default)]
pub struct Line {
    pub id: String,
    pub address: Address,
    pub bus_port: u16,
    pub hostname: String,
    pub is_myself: bool,
    /// FAIL or PFAIL.
    pub is_suspected: bool,
    /// The ID of its master.
    pub master: Option<String>,
    pub epoch: u64,
    pub slots: SlotSet,
    /// It is in the middle of a move by MIGRATE. Only a node's own line shows that.
    pub has_open_slots: bool,
}

impl Line {
    /// The nodes of a reply to CLUSTER NODES, without those in a handshake.
    pub fn parse_all(text: &str) -> Vec<Line> {
        text.lines().filter_map(Line::parse).collect()
    }

    fn parse(line: &str) -> Option<Line> {
        let words: Vec<&str> = line.split_whitespace().collect();
        let [id, address, flags, master, _, _, epoch, _, ref slots @ ..] = words[..] else { return None };
        let has_flag = |name| flags.split(',').any(|flag| flag == name);
        let mut parts = address.split(',');
        let (client, bus_port) = parts.next()?.split_once('@')?;
        let (host, port) = client.rsplit_once(':')?;
        let address = Address { host: host.to_owned(), port: port.parse().ok()? };
        (!has_flag("handshake")).then_some(Line {
            id: id.to_owned(),
            address: if has_flag("noaddr") { Address::default() } else { address },
            bus_port: bus_port.parse().ok()?,
            hostname: parts.next().unwrap_or_default().to_owned(),
            is_myself: has_flag("myself"),
            is_suspected: has_flag("fail") || has_flag("fail?"),
            master: (master != "-").then(|| master.to_owned()),
            epoch: epoch.parse().ok()?,
            slots: parse_slots(slots.iter().copied().filter(|word| !word.starts_with('[')))?,
            has_open_slots: slots.iter().any(|word| word.starts_with('[')),
        })
    }
}

/// Parses words such as `0-99` and `200`.
pub fn parse_slots<'a>(words: impl Iterator<Item = &'a str>) -> Option<SlotSet> {
    let mut slots = SlotSet::default();
    for word in words {
        let (first, last) = word.split_once('-').unwrap_or((word, word));
        slots.extend(Slot::new(first.parse().ok()?)?, Slot::new(last.parse().ok()?)?);
    }
    Some(slots)
}

/// The fields of INFO and CLUSTER INFO.
#[derive(Debug, Clone, Default)]
pub struct Info(BTreeMap<String, String>);

impl<T: Into<String>> FromIterator<(T, T)> for Info {
    fn from_iter<I: IntoIterator<Item = (T, T)>>(fields: I) -> Info {
        Info(fields.into_iter().map(|(name, value)| (name.into(), value.into())).collect())
    }
}

impl Info {
    /// Whether it takes part in the searches of other processes.
    pub fn searches_cluster(&self) -> bool {
        self.number("ringmaster_cluster_search") > 0
    }

    pub fn parse(text: &str) -> Info {
        text.lines().filter_map(|line| line.split_once(':')).collect()
    }

    /// Parses a list of `name=value`.
    pub fn of_pairs(text: &str, separator: char) -> Info {
        text.split(separator).filter_map(|pair| pair.split_once('=')).collect()
    }

    /// The values of numbered fields, such as `slave0`.
    pub fn records(&self, prefix: &str) -> Vec<Info> {
        let numbered = self.with_prefix(prefix).filter(|(number, _)| number.parse::<u32>().is_ok());
        numbered.map(|(_, text)| Info::of_pairs(text, ',')).collect()
    }

    /// The memory that would move with the keys.
    pub fn data_memory(&self) -> u64 {
        let others = [
            "used_memory_startup",
            "mem_replication_backlog",
            "mem_clients_normal",
            "mem_cluster_links",
            "mem_not_counted_for_evict",
        ];
        let bytes =
            others.iter().fold(self.number("used_memory"), |rest, it| rest.saturating_sub(self.number(it)));
        if self.keys() > 0 { bytes } else { 0 }
    }

    /// That of the whole process.
    pub fn memory_limit(&self) -> u64 {
        ["maxmemory", "total_system_memory"]
            .map(|it| self.number(it))
            .into_iter()
            .find(|it| *it > 0)
            .unwrap_or(u64::MAX)
    }

    /// Empty if there is no such field.
    pub fn text(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    /// 0 if there is no such field.
    pub fn number(&self, name: &str) -> u64 {
        self.text(name).parse().unwrap_or(0)
    }

    /// The fields whose names begin with `prefix`, without that.
    pub fn with_prefix<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.0.iter().filter_map(move |(name, value)| Some((name.strip_prefix(prefix)?, value.as_str())))
    }

    /// The keys of all databases.
    pub fn keys(&self) -> u64 {
        let keys = |(_, line): (_, &str)| line.strip_prefix("keys=")?.split(',').next()?.parse::<u64>().ok();
        self.with_prefix("db").filter_map(keys).sum()
    }
}

/// A node of the cluster.
#[derive(Debug, Clone, Default)]
pub struct Node {
    /// Its own line if it answers, or else that of another node.
    pub line: Line,
    /// Why it does not answer.
    pub silence: Option<String>,
    pub info: Info,
    /// All nodes as it knows them.
    pub view: Vec<Line>,
    /// It tells clients such an address, whatever `line` has.
    pub announces_loopback: bool,
    /// What a replicated group knows about its process.
    pub member: Info,
}

impl Node {
    pub fn answers(&self) -> bool {
        self.silence.is_none()
    }

    /// Whether it runs, but not for this user or password.
    pub fn refuses_login(&self) -> bool {
        let signs = ["AUTH failed", "needs a password", "NOPERM", "DENIED"];
        self.silence.as_ref().is_some_and(|why| signs.iter().any(|sign| why.contains(sign)))
    }

    /// Whether both are in one process.
    pub fn is_beside(&self, other: &Node) -> bool {
        self.info.text("run_id") == other.info.text("run_id")
    }

    pub fn is_in_group(&self) -> bool {
        !self.info.text("group_myid").is_empty()
    }

    pub fn has_slots(&self) -> bool {
        !self.line.slots.is_empty()
    }

    pub fn name(&self) -> String {
        match self.line.address.host.is_empty() {
            true => format!("node {}", &self.line.id[..self.line.id.len().min(8)]),
            false => self.line.address.to_string(),
        }
    }

    /// What it is doing if it does not have its data, with figures that change as long as it makes progress.
    pub fn lack(&self) -> Option<String> {
        let (name, info) = (self.name(), &self.info);
        if info.number("master_sync_in_progress") > 0 {
            Some(format!(
                "{name} has received {} bytes from its master",
                info.number("master_sync_read_bytes")
            ))
        } else if info.number("loading") > 0 {
            Some(format!("{name} has loaded {} bytes", info.number("loading_loaded_bytes")))
        } else {
            let is_behind = self.line.master.is_some() && info.text("master_link_status") != "up";
            is_behind
                .then(|| format!("{name} is not connected to its master yet (if that lasts, see its log)"))
        }
    }
}

/// The most that each node has loaded from its files and from its master. One that starts over makes no progress until it gets further.
#[derive(Default)]
pub(super) struct Loaded(BTreeMap<(String, &'static str), u64>);

impl Loaded {
    pub(super) fn has_grown(&mut self, nodes: &[Node]) -> bool {
        let mut has_grown = false;
        for node in nodes {
            for field in ["loading_loaded_bytes", "master_sync_read_bytes"] {
                let (most, now) =
                    (self.0.entry((node.line.id.clone(), field)).or_default(), node.info.number(field));
                has_grown |= now > std::mem::replace(most, now.max(*most));
            }
        }
        has_grown
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_of_cluster_nodes() {
        let lines = Line::parse_all(
            "a ::1:7000@17000,db1 myself,master - 0 0 3 connected 0-9 20 [5->-b]\n\
             b 10.0.0.2:7000@17000 slave,fail,noaddr a 0 0 3 disconnected\n\
             c 10.0.0.3:7000@17000 handshake - 0 0 0 connected\n",
        );
        let [a, b] = &lines[..] else { panic!("{lines:?}") };
        assert_eq!(
            (a.address.to_string(), &a.hostname[..], a.slots.len()),
            ("[::1]:7000".to_owned(), "db1", 11)
        );
        assert!(a.is_myself && a.has_open_slots && b.is_suspected && b.address.host.is_empty());
        assert_eq!(b.master.as_deref(), Some("a"));
    }

    #[test]
    fn a_synchronization_that_starts_over_makes_no_progress() {
        let node = |bytes: u64| Node {
            line: Line::parse_all("a 10.0.0.2:7000@17000 master - 0 0 3 connected\n").remove(0),
            silence: None,
            info: Info::parse(&format!("master_sync_read_bytes:{bytes}\r\n")),
            view: Vec::new(),
            announces_loopback: false,
            member: Info::default(),
        };
        let mut loaded = Loaded::default();
        let grown = [0, 10, 20, 5, 20, 21].map(|bytes| loaded.has_grown(&[node(bytes)]));
        assert_eq!(grown, [false, true, true, false, false, true]);
    }

    #[test]
    fn machines_as_the_operator_names_them() {
        let split = |text| Address::split(text).ok();
        assert_eq!(split("db1"), Some(("db1".to_owned(), None)));
        assert_eq!(split("[::1]:60000"), Some(("::1".to_owned(), Some(60000))));
        assert_eq!(split("db 1"), None);
    }
}
