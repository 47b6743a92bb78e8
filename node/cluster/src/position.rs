//! How recent the data of a node are, compared with other copies of its shard.

use std::fmt;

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
