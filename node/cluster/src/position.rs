//! How recent the data of a node are, compared with other copies of its shard.

use std::cmp::Ordering;
use std::fmt;

use crate::node::Node;
use crate::state::Cluster;
use crate::wire::{Extension, Heartbeat};

/// A place in the replication history of a shard.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// The end of the replication ID. It grows with each promotion and whenever the offsets start over; 0 if unknown.
    pub generation: u64,
    /// The replication offset.
    pub offset: u64,
}

impl Position {
    /// Reads what `Display` writes.
    pub fn parse(text: &str) -> Option<Position> {
        let (generation, offset) = text.split_once(' ')?;
        Some(Position { generation: generation.parse().ok()?, offset: offset.parse().ok()? })
    }

    /// Whether data at this position are known to be at least as recent as those at `other`.
    pub fn includes(self, other: Position) -> bool {
        other.generation != 0 && other <= self
    }

    /// Whether a replica at this position is behind a `snapshot`. If it has followed Redis or Valkey, only the offsets tell.
    pub(crate) fn is_behind(self, snapshot: Position) -> bool {
        if self.generation == 0 { self.offset < snapshot.offset } else { self < snapshot }
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.generation, self.offset)
    }
}

impl Cluster {
    /// What a replica in a group announces beside its offset, which is 1 for any snapshot with keys and starts over with its master.
    pub(crate) fn announced_position(&self) -> Option<Position> {
        let is_ranked = self.config.is_group && self.myself().is_replica() && self.roster().source.is_none();
        Some(self.replication.position).filter(|position| is_ranked && position.generation != 0)
    }
}

impl Heartbeat<'_> {
    /// The position of the sender's data, if it tells one and knows the generation.
    pub(crate) fn position(&self) -> Option<Position> {
        self.extensions.iter().find_map(|extension| match extension {
            Extension::Position(position) if position.generation != 0 => Some(*position),
            _ => None,
        })
    }
}

impl Node {
    /// Whether it is a replica in a group that has restarted with a snapshot, and has not synchronized since.
    pub(crate) fn has_only_snapshot(&self) -> bool {
        self.position.is_some() && self.offset <= 1 && !self.is_intact()
    }

    /// Which of two replicas has the newer data.
    pub(crate) fn compare_data(&self, other: &Node) -> Ordering {
        match self.position.zip(other.position) {
            Some((own, other)) => own.cmp(&other),
            None => self.offset.cmp(&other.offset),
        }
    }
}
