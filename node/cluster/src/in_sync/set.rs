//! An in-sync set and an open vote, and their text.
//!
//! The last line of `nodes.conf` has three more variables once a shard has used `synchronous-replication`. Redis and Valkey
//! skip them. Lists are separated by commas, and left out if they are empty.
//!
//! ```text
//! inSyncSets       SHARD:EPOCH:SERIAL:MASTER:REPLICA+REPLICA...    "off" instead of the replicas once the mode is off
//! openVotes        MASTER:CANDIDATE:EPOCH
//! leavingReplicas  REPLICA
//! ```
//!
//! In `group.conf`, the set ends with `/VOTER+VOTER...`, `-REMOVED` for each former member, and `/HOST:PORT` if the group
//! follows a server.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::RangeInclusive;

use base::NodeId;

use super::Roster;

use super::InSync;

const SETS: &str = "inSyncSets";
const VOTES: &str = "openVotes";
const LEAVING: &str = "leavingReplicas";
const OFF: &str = "off";

/// Orders the sets of a shard: by the config epoch that the master had at its first set, then by a number that grows with each of its sets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Version {
    pub(super) epoch: u64,
    pub(super) serial: u64,
}

/// The nodes of a shard that have every write that it has acknowledged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct InSyncSet {
    pub(super) shard: NodeId,
    pub(super) version: Version,
    pub(super) master: NodeId,
    /// `None` if the master has turned the mode off.
    pub(super) replicas: Option<BTreeSet<NodeId>>,
    pub(super) roster: Roster,
}

/// A vote for `candidate`, who may have replaced `master` by it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct OpenVote {
    pub(super) candidate: NodeId,
    pub(super) master: NodeId,
}

impl OpenVote {
    /// The range of the votes for `candidate`.
    pub(super) fn all_for(candidate: NodeId) -> RangeInclusive<OpenVote> {
        let [first, last] =
            [0, u8::MAX].map(|byte| OpenVote { candidate, master: NodeId::from_random([byte; _]) });
        first..=last
    }
}

impl InSyncSet {
    pub(super) fn is_on(&self) -> bool {
        self.replicas.is_some()
    }

    /// The master and the replicas.
    pub(super) fn members(&self) -> impl Iterator<Item = NodeId> {
        self.replicas.iter().flat_map(|replicas| replicas.iter().copied().chain([self.master]))
    }

    pub(super) fn has(&self, node: NodeId) -> bool {
        self.members().any(|member| member == node)
    }

    pub(super) fn parse(text: &str) -> Option<InSyncSet> {
        let mut parts = text.splitn(3, '/');
        let [shard, epoch, serial, master, replicas] = fields(parts.next()?)?;
        let ids = parts.next().unwrap_or("");
        let (voters, removed) = ids.split_once('-').unwrap_or((ids, ""));
        let mut roster =
            Roster { voters: parse_ids(voters, '+')?, removed: parse_ids(removed, '-')?, source: None };
        if let Some(source) = parts.next() {
            let (host, port) = source.rsplit_once(':')?;
            roster.source = Some((host.into(), port.parse().ok()?));
        }
        Some(InSyncSet {
            roster,
            shard: shard.parse().ok()?,
            version: Version { epoch: epoch.parse().ok()?, serial: serial.parse().ok()? },
            master: master.parse().ok()?,
            replicas: if replicas == OFF { None } else { Some(parse_ids(replicas, '+')?) },
        })
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.epoch, self.serial)
    }
}

impl fmt::Display for InSyncSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let replicas = self.replicas.as_ref().map_or(OFF.to_owned(), |replicas| join(replicas, "+"));
        write!(f, "{}:{}:{}:{replicas}", self.shard, self.version, self.master)?;
        if !self.roster.voters.is_empty() {
            write!(f, "/{}", join(&self.roster.voters, "+"))?;
        }
        self.roster.removed.iter().try_for_each(|id| write!(f, "-{id}"))?;
        self.roster.source.iter().try_for_each(|(host, port)| write!(f, "/{host}:{port}"))
    }
}

fn fields<const N: usize>(text: &str) -> Option<[&str; N]> {
    text.split(':').collect::<Vec<_>>().try_into().ok()
}

pub(super) fn parse_ids(text: &str, separator: char) -> Option<BTreeSet<NodeId>> {
    text.split_terminator(separator).map(|id| id.parse().ok()).collect()
}

pub(super) fn join(items: impl IntoIterator<Item = impl ToString>, separator: &str) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(separator)
}

/// ` NAME LIST`, unless the list is empty.
fn variable(name: &str, items: impl IntoIterator<Item = impl ToString>) -> String {
    let list = join(items, ",");
    if list.is_empty() { list } else { format!(" {name} {list}") }
}

/// The variables for these sets and votes.
pub(super) fn news<'a>(
    sets: impl IntoIterator<Item = &'a InSyncSet>,
    votes: impl IntoIterator<Item = (&'a OpenVote, &'a u64)>,
) -> String {
    let votes = votes.into_iter().map(|(vote, epoch)| format!("{}:{}:{epoch}", vote.master, vote.candidate));
    variable(SETS, sets) + &variable(VOTES, votes)
}

impl InSync {
    /// The variables for `nodes.conf`.
    pub(crate) fn variables(&self) -> String {
        match self.sets.is_empty() {
            true => String::new(),
            false => news(self.sets.values(), &self.open_votes) + &variable(LEAVING, &self.leaving),
        }
    }

    /// Reads a variable, and skips one that has another name. Returns `None` if its value is malformed.
    pub(crate) fn read_variable(&mut self, name: &str, value: &str) -> Option<()> {
        for item in value.split(',') {
            match name {
                SETS => InSyncSet::parse(item).map(|set| drop(self.sets.insert(set.shard, set)))?,
                VOTES => {
                    let [master, candidate, epoch] = fields(item)?;
                    let vote = OpenVote { master: master.parse().ok()?, candidate: candidate.parse().ok()? };
                    self.open_votes.insert(vote, epoch.parse().ok()?);
                }
                LEAVING => _ = self.leaving.insert(item.parse().ok()?),
                _ => break,
            }
        }
        Some(())
    }

    /// Reads the text of [`news`].
    pub(super) fn parse(text: &str) -> Option<InSync> {
        let (mut read, mut words) = (InSync::default(), text.split_ascii_whitespace());
        while let Some(name) = words.next() {
            read.read_variable(name, words.next()?)?;
        }
        Some(read)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_are_read_as_they_are_written() {
        let [a, b, c] = ["a", "b", "c"].map(|digit| digit.repeat(40));
        let text = format!(
            " inSyncSets {a}:1:2:{a}:{b}+{c},{b}:3:4:{b}:,{c}:5:6:{c}:off/{c}-{a}-{b}/my-host:1 openVotes {a}:{b}:7 leavingReplicas {c}"
        );
        let read = InSync::parse(&text).unwrap();
        assert_eq!(read.variables(), text);
        assert_eq!(Vec::from_iter(read.sets.values().map(|set| set.members().count())), [3, 1, 0]);
        for damaged in [text.replace(":7", ""), text.replace("off", "on"), text.replace(":2:", ":x:")] {
            assert!(InSync::parse(&damaged).is_none(), "{damaged}");
        }
    }
}
