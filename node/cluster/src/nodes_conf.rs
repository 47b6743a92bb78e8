//! `nodes.conf`: the cluster state that is kept across restarts.
//!
//! The format is that of CLUSTER NODES plus auxiliary fields and one line of variables, as in Redis 7 and Valkey 8, so
//! a data directory can move between those servers and this one. A file that is damaged or has other contents must not
//! be loaded in part. So every line is checked before any state is built, and an error names the line. The caller
//! writes the text atomically (temporary file, rename) and syncs it when the effect requires that.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::fmt::Write as _;

use base::{NODE_ID_LEN, NodeId, Slot};

use crate::announced::accepted_text;
use crate::config::Config;
use crate::imports::Import;
use crate::in_sync::InSync;
use crate::node::{FLAG_NAMES, Flags, Node, NodeIndex};
use crate::offers::Offer;
use crate::overruled::Overruled;
use crate::position::Position;
use crate::random::Random;
use crate::slot_set::{SlotSet, without};
use crate::state::Cluster;
use crate::voting::UsedEpochs;
use crate::wire::IP_LEN;

/// Why a `nodes.conf` was rejected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfError {
    /// The line number, from 1; 0 when the error concerns the whole file.
    pub line: usize,
    /// The description of the error.
    pub reason: String,
}

impl fmt::Display for ConfError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            0 => f.write_str(&self.reason),
            line => write!(f, "line {line}: {}", self.reason),
        }
    }
}

impl std::error::Error for ConfError {}

/// A migrating or importing slot: `[SLOT->-NODE]` or `[SLOT-<-NODE]`.
struct Move {
    slot: Slot,
    migrating: bool,
    other: NodeId,
    line: usize,
}

/// A range of slots and its owner.
struct Range {
    first: Slot,
    last: Slot,
    owner: NodeId,
    line: usize,
}

/// The contents of the lines parsed so far.
#[derive(Default)]
struct Parsed {
    nodes: Vec<Node>,
    ids: BTreeSet<NodeId>,
    masters: Vec<(NodeId, NodeId, usize)>,
    moves: Vec<Move>,
    ranges: Vec<Range>,
    myself: Option<NodeId>,
    epochs: (u64, u64),
    plan: u64,
    whole_in_boot: u64,
    restarts: u64,
    removed_seeds: Vec<String>,
    stands_in: u64,
    master_sends_setslot: u64,
    in_doubt: SlotSet,
    without_keys: SlotSet,
    given_up: SlotSet,
    once_granted: SlotSet,
    kept_open: SlotSet,
    predecessor: Option<(NodeId, u64)>,
    paused_for: Option<NodeId>,
    overruled: Overruled,
    in_sync: InSync,
    recent_imports: Vec<(NodeId, SlotSet)>,
    offers: Vec<(NodeId, SlotSet)>,
    final_offers: SlotSet,
    requests: Vec<(SlotSet, NodeId, u64)>,
}

impl Cluster {
    /// Creates a state from the text of a `nodes.conf` and this node's configuration.
    ///
    /// # Errors
    /// The first line that is malformed or contradicts another one.
    pub fn load(text: &str, config: Config, mut random: Random, now: u64) -> Result<Cluster, ConfError> {
        let mut parsed = Parsed::default();
        for (line, text) in whole_lines(text) {
            let words = words(&text);
            let read = match words.first() {
                None => Ok(()),
                Some(word) if word.eq_ignore_ascii_case("vars") => parsed.vars(&words),
                Some(_) => parsed.node(&words, &config, line, &mut random, now),
            };
            read.map_err(|reason| ConfError { line, reason })?;
        }
        let mut cluster = parsed.build(config, random, now)?;
        cluster.used_epochs = UsedEpochs::up_to(cluster.last_vote_epoch);
        Ok(cluster)
    }

    /// The text of `nodes.conf`. Nodes still in a handshake are left out.
    pub fn nodes_conf(&self) -> String {
        let mut text = String::with_capacity(220 * self.nodes.len());
        let granted = self.slots_to_doubt_after_restart();
        for (index, node) in self.nodes.iter().filter(|(_, node)| !node.in_handshake()) {
            let tls = self.config.tls_cluster;
            let _ = write!(text, "{} {}:{}", node.id, node.address.ip, node.main_port(tls));
            let _ = write!(text, "@{},{}", node.address.ports.bus, node.hostname);
            write_aux_fields(&mut text, node, tls);
            self.write_node_tail(&mut text, index, &self.slots_to_remember(index, &granted));
            text.push('\n');
        }
        let (current, vote) = (self.current_epoch, self.last_vote_epoch);
        let _ = write!(text, "vars currentEpoch {current} lastVoteEpoch {vote}");
        if self.formation.digest != 0 && (self.myself().has_role() || self.config.is_group) {
            let _ = write!(text, " formationPlan {}", self.formation.digest);
        }
        text.extend(self.seeds.removed.iter().map(|address| format!(" removedSeed {address}")));
        if self.stands_in(self.myself()) {
            text.push_str(" standsIn 1");
        }
        if !self.config.is_group && self.master().is_some_and(Node::replicates_setslot) {
            text.push_str(" masterSendsSetslot 1");
        }
        if self.config.is_group {
            let _ =
                write!(text, " wholeInBoot {} restarts {}", self.group.whole_in_boot, self.group.restarts);
        } else if let Some((id, epoch)) = self.predecessor.filter(|(id, _)| self.nodes.find(*id).is_some()) {
            let _ = write!(text, " predecessor {id}:{epoch}");
        }
        text.extend(self.paused_for().map(|id| format!(" pausedFor {id}")));
        text.extend(
            self.overruled.iter().map(|(id, at)| format!(" overruled {id}:{}:{}", at.generation, at.offset)),
        );
        let in_doubt: SlotSet = self
            .slots
            .not_claimed
            .iter()
            .filter(|slot| self.is_in_doubt(*slot))
            .chain(granted.iter())
            .collect();
        let of_others = self.slots.not_claimed.iter().filter(|slot| !in_doubt.contains(*slot));
        let given_up: SlotSet = of_others.chain(self.slots.given_up.iter()).collect();
        let sets = [
            ("slotsInDoubt", &in_doubt),
            (
                "slotsWithoutKeys",
                &in_doubt.iter().filter(|slot| self.slots.without_keys.contains(*slot)).collect(),
            ),
            ("slotsGivenUp", &given_up),
            ("slotsOnceGranted", &self.slots.once_granted),
            ("slotsKeptOpen", &self.slots_to_keep_open()),
            ("finalOffers", &self.final_offers_to_store()),
        ];
        for (name, slots) in sets.into_iter().filter(|(_, slots)| !slots.is_empty()) {
            let _ = write!(text, " {name} {}", slot_list(slots));
        }
        let imports = self.imports_to_remember();
        let offers = if self.stores_offers() { self.offered_slots() } else { BTreeMap::new() };
        for (name, groups) in [("recentImport", self.by_source(imports)), ("offeredSlots", offers)] {
            for (source, slots) in groups {
                let _ = write!(text, " {name} {source}:{}", slot_list(&slots));
            }
        }
        for ((by, epoch), slots) in self.requested_slots() {
            let slots: SlotSet = slots.iter().filter(|slot| in_doubt.contains(*slot)).collect();
            if !slots.is_empty() {
                let _ = write!(text, " requestedSlots {by}:{epoch}:{}", slot_list(&slots));
            }
        }
        text + &self.in_sync.variables() + "\n"
    }

    /// The slots of a node as written to the file, without those it stopped claiming or `granted`. Otherwise this node would
    /// believe after a restart that the node still claims them, and would tell a new owner with a lesser epoch to give
    /// them back. For a sibling in another shard all slots are written, because it may not have claimed slots that are
    /// being handed to it; [`crate::resolve_handovers`] resolves that.
    fn slots_to_remember(&self, index: NodeIndex, granted: &SlotSet) -> Cow<'_, SlotSet> {
        let node = &self.nodes[index];
        let may_get_slots = node.sibling && !self.same_shard(index, self.me);
        if may_get_slots || self.slots.not_claimed.is_empty() && granted.is_empty() {
            return Cow::Borrowed(&node.slots);
        }
        let claimed = without(&node.slots.bits(), &self.slots.not_claimed.bits());
        Cow::Owned(SlotSet::from_bits(&without(&claimed, &granted.bits())))
    }

    /// Writes the fields from the flags on, which are the same in CLUSTER NODES and `nodes.conf`.
    pub(crate) fn write_node_tail(&self, text: &mut String, index: NodeIndex, slots: &SlotSet) {
        let node = &self.nodes[index];
        let _ = match node.master {
            Some(master) => write!(text, " {} {}", node.flags, self.nodes[master].id),
            None => write!(text, " {} -", node.flags),
        };
        let connected = node.link.is_some() || node.is_myself() || node.sibling;
        let link = if connected { "connected" } else { "disconnected" };
        let epoch = self.node_epoch(index);
        let _ = write!(text, " {} {} {epoch} {link}", node.ping_sent, self.last_pong(node));
        for (first, last) in slots.ranges() {
            let _ = if first == last { write!(text, " {first}") } else { write!(text, " {first}-{last}") };
        }
        if node.is_myself() {
            for (slot, to) in &self.slots.migrating {
                let _ = write!(text, " [{slot}->-{}]", self.nodes[*to].id);
            }
            for (slot, from) in &self.slots.importing {
                if !self.slots.migrating.contains_key(slot) {
                    let _ = write!(text, " [{slot}-<-{}]", self.nodes[*from].id);
                }
            }
        }
    }
}

/// `slots` as one word, such as `1-5,9-9`.
pub(crate) fn slot_list(slots: &SlotSet) -> String {
    slots.ranges().iter().map(|(first, last)| format!("{first}-{last}")).collect::<Vec<_>>().join(",")
}

/// Parses what [`slot_list`] writes.
pub(crate) fn read_slot_list(word: &str) -> Result<SlotSet, String> {
    let mut slots = SlotSet::default();
    for range in word.split(',') {
        let (first, last) = slot_range(range)?;
        slots.extend(first, last);
    }
    Ok(slots)
}

/// Writes the auxiliary fields after the host name, in the same order as Redis and Valkey. The port that is already in
/// the address is left out.
fn write_aux_fields(text: &mut String, node: &Node, tls: bool) {
    if !node.zone.is_empty() {
        let _ = write!(text, ",{ZONE_FIELD}={}", node.zone);
    }
    for (name, port) in [("client-tls-port", node.client_tls_port), ("client-tcp-port", node.client_tcp_port)]
    {
        if port != 0 {
            let _ = write!(text, ",{name}={port}");
        }
    }
    for (name, value) in [("client-ipv6", &node.client_ipv6), ("client-ipv4", &node.client_ipv4)] {
        if !value.is_empty() {
            let _ = write!(text, ",{name}={value}");
        }
    }
    let _ = if tls {
        write!(text, ",tcp-port={}", node.address.ports.tcp)
    } else {
        write!(text, ",tls-port={}", node.address.ports.tls)
    };
    if !node.human_name.is_empty() {
        let _ = write!(text, ",nodename={}", node.human_name);
    }
    let _ = write!(text, ",shard-id={}", node.shard_id);
}

impl Parsed {
    /// Parses `vars NAME VALUE ...`. Unknown names are skipped, as in Redis.
    fn vars(&mut self, words: &[&str]) -> Result<(), String> {
        let (pairs, []) = words[1..].as_chunks() else { return Err("a variable has no value".into()) };
        for &[name, value] in pairs {
            let malformed = || format!("the value of {name} is malformed");
            let of_node = || {
                value.split_once(':').ok_or_else(malformed).and_then(|(id, rest)| Ok((node_id(id)?, rest)))
            };
            let slots_of_node = || of_node().and_then(|(id, slots)| Ok((id, read_slot_list(slots)?)));
            match name.to_ascii_lowercase().as_str() {
                "currentepoch" => self.epochs.0 = number(value, name)?,
                "lastvoteepoch" => self.epochs.1 = number(value, name)?,
                "restarts" => self.restarts = number(value, name)?,
                "wholeinboot" => self.whole_in_boot = number(value, name)?,
                "formationplan" => self.plan = number(value, name)?,
                "standsin" => self.stands_in = number(value, name)?,
                "mastersendssetslot" => self.master_sends_setslot = number(value, name)?,
                "removedseed" => self.removed_seeds.push(value.to_owned()),
                "pausedfor" => self.paused_for = Some(node_id(value)?),
                "slotsindoubt" => self.in_doubt = read_slot_list(value)?,
                "slotswithoutkeys" => self.without_keys = read_slot_list(value)?,
                "slotsgivenup" => self.given_up = read_slot_list(value)?,
                "slotsoncegranted" => self.once_granted = read_slot_list(value)?,
                "slotskeptopen" => self.kept_open = read_slot_list(value)?,
                "finaloffers" => self.final_offers = read_slot_list(value)?,
                "recentimport" => self.recent_imports.push(slots_of_node()?),
                "offeredslots" => self.offers.push(slots_of_node()?),
                "requestedslots" => {
                    let (id, rest) = of_node()?;
                    let (epoch, slots) = rest.split_once(':').ok_or_else(malformed)?;
                    self.requests.push((read_slot_list(slots)?, id, number(epoch, name)?));
                }
                "predecessor" => {
                    let (id, epoch) = of_node()?;
                    self.predecessor = Some((id, number(epoch, name)?));
                }
                "overruled" => {
                    let (id, position) = of_node()?;
                    self.overruled
                        .insert(id, Position::parse(&position.replace(':', " ")).ok_or_else(malformed)?);
                }
                _ => self.in_sync.read_variable(name, value).ok_or_else(malformed)?,
            }
        }
        Ok(())
    }

    /// Parses `ID ADDRESS FLAGS MASTER PING PONG EPOCH LINK [SLOTS...]`.
    fn node(
        &mut self,
        words: &[&str],
        config: &Config,
        line: usize,
        random: &mut Random,
        now: u64,
    ) -> Result<(), String> {
        if words.len() < NODE_WORDS {
            return Err(format!("{} fields, but a node line requires at least {NODE_WORDS}", words.len()));
        }
        let id = node_id(words[0])?;
        if !self.ids.insert(id) {
            return Err(format!("duplicate entry for node {id}"));
        }
        let mut node = Node::new(id, random.node_id(), flags(words[2])?, now);
        address(words[1], config.tls_cluster, &mut node)?;
        // The name came in an extension. Without extensions in the first ping, that node would forget this one's name.
        node.flags.set(Flags::EXTENSIONS, !node.hostname.is_empty());
        if node.is_failed() {
            node.fail_time = now;
        }
        if node.is_myself() && self.myself.replace(id).is_some() {
            return Err("more than one node has the myself flag".into());
        }
        if words[3] != "-" {
            self.masters.push((id, node_id(words[3])?, line));
        }
        let time = |text, name| number(text, name).map(|t: u64| if t == 0 { 0 } else { now });
        node.ping_sent = time(words[4], "ping-sent")?;
        node.pong_received = time(words[5], "pong-received")?;
        let epoch = number(words[6], "config epoch")?;
        // The line of a replica has its master's epoch; the replica has none of its own.
        node.config_epoch = if node.is_replica() && words[3] != "-" { 0 } else { epoch };
        for word in &words[8..] {
            self.slots(word, id, line)?;
        }
        self.nodes.push(node);
        Ok(())
    }

    /// Parses `N`, `N-M`, `[N->-NODE]` or `[N-<-NODE]`.
    fn slots(&mut self, word: &str, id: NodeId, line: usize) -> Result<(), String> {
        if let Some(inner) = word.strip_prefix('[') {
            let inner = inner.strip_suffix(']').ok_or_else(|| format!("'{word}' has no closing bracket"))?;
            let (text, migrating, other) = match (inner.split_once("->-"), inner.split_once("-<-")) {
                (Some((text, other)), _) => (text, true, other),
                (None, Some((text, other))) => (text, false, other),
                (None, None) => return Err(format!("'{word}' is not a valid migrating or importing slot")),
            };
            self.moves.push(Move { slot: slot(text)?, migrating, other: node_id(other)?, line });
            return Ok(());
        }
        let (first, last) = slot_range(word)?;
        self.ranges.push(Range { first, last, owner: id, line });
        Ok(())
    }

    fn build(self, config: Config, random: Random, now: u64) -> Result<Cluster, ConfError> {
        let whole = |reason: &str| ConfError { line: 0, reason: reason.into() };
        let myself = self.myself.ok_or_else(|| whole("no node has the myself flag"))?;
        let mut cluster = Cluster::empty(config, random, now);
        for node in self.nodes {
            cluster.nodes.insert(node).ok_or_else(|| whole("too many nodes"))?;
        }
        let find = |cluster: &Cluster, id: NodeId, line: usize| {
            let reason = format!("node {id} is referenced but has no entry");
            cluster.nodes.find(id).ok_or(ConfError { line, reason })
        };
        cluster.me = find(&cluster, myself, 0)?;
        for (replica, master, line) in self.masters {
            let (replica, master) = (find(&cluster, replica, line)?, find(&cluster, master, line)?);
            if replica == master {
                return Err(ConfError { line, reason: "a node is listed as its own replica".into() });
            }
            cluster.set_master_of(replica, Some(master));
        }
        // Older files have no shard IDs, and some of Valkey 8 have two for one shard.
        for index in cluster.nodes.indexes() {
            if let Some(master) = cluster.nodes[index].master {
                cluster.nodes[index].shard_id = cluster.nodes[master].shard_id;
            }
        }
        // The moves may have ended while a replica was down. Its master tells it which are still in doubt.
        cluster.slots.without_keys =
            if cluster.myself().is_replica() { self.in_doubt.clone() } else { self.without_keys };
        cluster.slots.not_claimed = self.in_doubt;
        cluster.slots.given_up = self.given_up;
        for range in self.ranges {
            let owner = find(&cluster, range.owner, range.line)?;
            for slot in (range.first.number()..=range.last.number()).filter_map(Slot::new) {
                if !cluster.slots.bind(&mut cluster.nodes, slot, owner) {
                    return Err(ConfError {
                        line: range.line,
                        reason: format!("slot {slot} is assigned twice"),
                    });
                }
            }
        }
        for moved in self.moves {
            let other = find(&cluster, moved.other, moved.line)?;
            let moves =
                if moved.migrating { &mut cluster.slots.migrating } else { &mut cluster.slots.importing };
            moves.insert(moved.slot, other);
        }
        cluster.restore_kept_open(&self.kept_open);
        cluster.slots.interrupt_migrations();
        cluster.predecessor = self.predecessor.filter(|_| cluster.myself().is_master());
        // A successor counts even if it was flagged as failed, because it may return with later writes.
        let is_replaced = cluster.myself().serves_slots() && cluster.later_masters().next().is_some();
        cluster.slots.replaced_at = (is_replaced && !cluster.config.is_group).then_some(now);
        cluster.slots.once_granted = self.once_granted.iter().filter(|slot| cluster.serves(*slot)).collect();
        for (giver, slots) in self.recent_imports {
            let Some(giver) = cluster.nodes.find(giver) else { continue };
            cluster.slots.recent_imports.extend(slots.iter().map(|slot| (slot, Import::new(giver, now))));
        }
        let to = cluster.predecessor.map_or(cluster.nodes[cluster.my_master()].id, |(id, _)| id);
        for (from, slots) in self.offers {
            let Some(from) = cluster.nodes.find(from) else { continue };
            let offer = |slot| (slot, Offer::stored(from, to, self.final_offers.contains(slot), now));
            cluster.slots.offers.extend(slots.iter().map(offer));
        }
        self.requests.iter().for_each(|(slots, by, epoch)| cluster.note_request(slots, *by, *epoch));
        cluster.formation.digest = self.plan;
        cluster.group.whole_in_boot = self.whole_in_boot;
        cluster.group.restarts = self.restarts.wrapping_add(1);
        cluster.seeds.removed.extend(self.removed_seeds.iter().cloned());
        cluster.role_balance.stands_in = self.stands_in != 0;
        if let Some(master) = cluster.myself().master {
            cluster.nodes[master].flags.set(Flags::LIGHT_HEADER, self.master_sends_setslot != 0);
        }
        cluster.in_sync = self.in_sync;
        cluster.restore_overruled(self.overruled);
        cluster.last_vote_epoch = self.epochs.1;
        cluster.current_epoch = self.epochs.0;
        cluster.current_epoch = cluster.max_epoch();
        cluster.log_notice(format!("Node configuration loaded, I'm {myself}"));
        self.paused_for.into_iter().for_each(|replica| cluster.restore_pause(replica, now));
        cluster.stored_address = cluster.myself().address.clone();
        cluster.update_myself();
        Ok(cluster)
    }
}

/// The name of the auxiliary field for the availability zone.
const ZONE_FIELD: &str = "availability-zone";
/// The fewest words in a node's line.
const NODE_WORDS: usize = 8;
/// The last auxiliary field after an address.
const SHARD_FIELD: &str = ",shard-id=";

/// The lines with their numbers. Older versions wrote a zone or an address unchecked, even with a line break in it. So
/// a node's line that is too short is joined with the next line.
fn whole_lines(text: &str) -> Vec<(usize, Cow<'_, str>)> {
    let mut lines: Vec<(usize, Cow<'_, str>)> = Vec::new();
    for (i, line) in text.lines().enumerate() {
        let begins =
            |line: &str| line.split_ascii_whitespace().next().is_some_and(|word| node_id(word).is_ok());
        let is_cut = |line: &str| begins(line) && line.split_ascii_whitespace().count() < NODE_WORDS;
        match lines.last_mut().filter(|(_, last)| is_cut(last) && !begins(line)) {
            Some((_, last)) => *last = format!("{last} {line}").into(),
            None => lines.push((i + 1, line.into())),
        }
    }
    lines
}

/// The words of a line. The address with its auxiliary fields is one word, even if it contains a space (see
/// [`whole_lines`]).
fn words(line: &str) -> Vec<&str> {
    let words: Vec<&str> = line.split_ascii_whitespace().collect();
    let (&[id, second, ..], Some(at)) = (&words[..], line.find(SHARD_FIELD)) else { return words };
    let end = at + SHARD_FIELD.len() + NODE_ID_LEN;
    match (line.get(id.len()..end), line.get(end..)) {
        (Some(address), Some(rest)) if !second.contains(SHARD_FIELD) => {
            [id, address.trim_ascii()].into_iter().chain(rest.split_ascii_whitespace()).collect()
        }
        _ => words,
    }
}

fn node_id(text: &str) -> Result<NodeId, String> {
    text.parse().map_err(|_| format!("'{text}' is not a node ID"))
}

fn number<T: std::str::FromStr>(text: &str, what: &str) -> Result<T, String> {
    text.parse().map_err(|_| format!("{what} '{text}' is not a number in range"))
}

fn slot(text: &str) -> Result<Slot, String> {
    text.parse().ok().and_then(Slot::new).ok_or_else(|| format!("'{text}' is not a slot"))
}

fn flags(text: &str) -> Result<Flags, String> {
    let mut flags = Flags::default();
    for name in text.split(',') {
        let flag = match name.to_ascii_lowercase().as_str() {
            "noflags" => continue,
            "primary" => Flags::MASTER,
            "replica" => Flags::REPLICA,
            name => match FLAG_NAMES.iter().find(|(_, known)| *known == name) {
                Some((flag, _)) => *flag,
                None => return Err(format!("unknown flag '{name}'")),
            },
        };
        flags.set(flag, true);
    }
    Ok(flags)
}

/// Parses `IP:PORT[@BUS][,HOSTNAME[,NAME=VALUE...]]` into `node`. Texts that could
/// not be written back are left out; the node announces them again.
fn address(text: &str, tls: bool, node: &mut Node) -> Result<(), String> {
    let text_of = |value: &str| accepted_text(value.as_bytes()).to_owned();
    let mut fields = text.split(',');
    let host = fields.next().unwrap_or_default();
    node.hostname = text_of(fields.next().unwrap_or_default());
    let (mut has_tcp, mut has_tls) = (false, false);
    let mut last = "";
    for field in fields {
        let (name, value) = match field.split_once('=') {
            Some(pair) => pair,
            // A zone with a comma, written by an older version.
            None if last == ZONE_FIELD => continue,
            None => return Err(format!("'{field}' is not of the form name=value")),
        };
        last = name;
        match name {
            "shard-id" => node.shard_id = node_id(value)?,
            "nodename" => node.human_name = text_of(value),
            "client-ipv4" => node.client_ipv4 = text_of(value),
            "client-ipv6" => node.client_ipv6 = text_of(value),
            "tcp-port" => (node.address.ports.tcp, has_tcp) = (number(value, name)?, true),
            "tls-port" => (node.address.ports.tls, has_tls) = (number(value, name)?, true),
            "client-tcp-port" => node.client_tcp_port = number(value, name)?,
            "client-tls-port" => node.client_tls_port = number(value, name)?,
            ZONE_FIELD => node.zone = text_of(value),
            _ => return Err(format!("unknown field '{name}'")),
        }
    }
    let (ip, ports) = host.rsplit_once(':').ok_or_else(|| format!("address '{host}' has no port"))?;
    let (port, bus) = ports.split_once('@').map_or((ports, None), |(port, bus)| (port, Some(bus)));
    let port: u16 = number(port, "port")?;
    node.address.ip = Some(text_of(ip)).filter(|ip| ip.len() < IP_LEN).unwrap_or_default();
    if !has_tcp && (has_tls || !tls) {
        node.address.ports.tcp = port;
    } else if !has_tls {
        node.address.ports.tls = port;
    }
    node.address.ports.bus = match bus {
        Some(bus) => number(bus, "bus port")?,
        None => port.checked_add(crate::config::BUS_PORT_OFFSET).ok_or("the bus port is out of range")?,
    };
    Ok(())
}

/// Parses `N` or `N-M`.
fn slot_range(word: &str) -> Result<(Slot, Slot), String> {
    let (first, last) = word.split_once('-').unwrap_or((word, word));
    let (first, last) = (slot(first)?, slot(last)?);
    if first > last {
        return Err(format!("slot range '{word}' ends before it starts"));
    }
    Ok((first, last))
}
