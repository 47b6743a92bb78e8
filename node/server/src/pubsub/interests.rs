//! What the cores of a process tell one another about subscribers and monitors: what they want to receive, and the
//! messages themselves.

use crate::pubsub::Kind;

/// Which subscribers of a core receive a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Audience {
    /// All subscribers.
    All,
    /// Only clients of the ingress port, which have subscribed to the whole process.
    Ingress,
}

/// What a core wants to receive from the others because of its clients. Nothing else is sent.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Interests {
    /// Keyspace notifications, for subscribers at the ingress port.
    pub events: bool,
    /// MONITOR lines of the commands that the others forward to this core, for monitors at its own port.
    pub commands: bool,
    /// MONITOR lines of all commands; for monitors at the ingress port.
    pub all_commands: bool,
}

/// A published message for the subscribers of another core.
pub struct Published {
    pub kind: Kind,
    pub channel: Box<[u8]>,
    pub message: Box<[u8]>,
    pub audience: Audience,
}

/// What this core and its siblings want to receive from one another.
pub struct SiblingInterests {
    /// What each other core wants to receive from this one, by core.
    pub of_siblings: Vec<Interests>,
    /// What this core has last told the others that it wants to receive.
    pub announced: Interests,
}

impl SiblingInterests {
    /// No core wants anything yet.
    pub fn new(cores: usize) -> SiblingInterests {
        SiblingInterests { of_siblings: vec![Interests::default(); cores], announced: Interests::default() }
    }
}
