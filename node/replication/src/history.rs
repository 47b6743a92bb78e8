//! Replication IDs, and the check whether a replica can continue with a partial synchronisation.
//!
//! A replication stream has a random replication ID. The ID and an offset together identify the data of a node. A
//! promoted replica continues the stream with a new ID. It keeps the old master's ID as its second ID, with the offset
//! up to which it is valid, so that the other replicas can follow it without a full synchronisation.
//!
//! Offsets of different streams cannot be compared. So our IDs end with a *generation*, which grows with each promotion and
//! whenever the offsets start over. As a part of the ID, it reaches every replica and snapshot, even through Redis and Valkey.

use std::fmt;

use crate::backlog::Backlog;

/// The length of a replication ID in characters.
pub const ID_LEN: usize = 40;

/// Precedes the generation. The IDs of other servers are all random.
const GENERATION_MARK: &str = "00e00e00";
const GENERATION_DIGITS: usize = 12;

/// A replication ID.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Id([u8; ID_LEN]);

impl Id {
    /// Formats random bytes as 40 hex digits.
    pub fn from_random(bytes: [u8; ID_LEN / 2]) -> Id {
        let digit = |nibble: u8| if nibble < 10 { b'0' + nibble } else { b'a' + nibble - 10 };
        Id(std::array::from_fn(|i| digit(bytes[i / 2] >> (4 * (1 - i % 2)) & 15)))
    }

    /// The same ID with this `generation` in its second half.
    pub fn with_generation(mut self, generation: u64) -> Id {
        let generation = generation.min((1 << (4 * GENERATION_DIGITS)) - 1);
        let end = format!("{GENERATION_MARK}{generation:0GENERATION_DIGITS$x}");
        self.0[ID_LEN / 2..].copy_from_slice(end.as_bytes());
        self
    }

    /// Its generation; 0 if it has none.
    pub fn generation(&self) -> u64 {
        let digits = self.0[ID_LEN / 2..].strip_prefix(GENERATION_MARK.as_bytes());
        digits.and_then(|digits| u64::from_str_radix(str::from_utf8(digits).ok()?, 16).ok()).unwrap_or(0)
    }

    /// Parses a replication ID. Any visible ASCII characters are allowed, because masters may choose their IDs freely;
    /// only the length is fixed.
    pub fn parse(text: &[u8]) -> Option<Id> {
        let id = Id(text.try_into().ok()?);
        text.iter().all(u8::is_ascii_graphic).then_some(id)
    }

    /// Its characters.
    pub fn bytes(&self) -> [u8; ID_LEN] {
        self.0
    }

    /// The ID as text.
    pub fn as_str(&self) -> &str {
        std::str::from_utf8(&self.0).unwrap_or_default()
    }

    fn is(&self, text: &[u8]) -> bool {
        self.0.eq_ignore_ascii_case(text)
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Debug for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The replication IDs of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct History {
    /// The current replication ID.
    pub id: Id,
    /// The previous replication ID, and the last offset from which a replica with that ID may continue. As in PSYNC,
    /// it is the number of the next byte, counted from 1.
    pub second: Option<(Id, u64)>,
}

/// Why a replica needs a full synchronisation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FullSyncReason {
    /// The replica asked for it.
    Requested,
    /// The replica has data of another stream.
    OtherStream,
    /// The replica has more data of the previous stream than this node had when it was promoted.
    Diverged {
        /// The last offset it could have continued from.
        last: u64,
    },
    /// The requested offset is not in the backlog.
    NotInBacklog,
}

impl History {
    /// Starts a new stream.
    pub fn new(id: Id) -> History {
        History { id, second: None }
    }

    /// Continues the stream with a new replication ID from `offset` on, after a promotion.
    pub fn promote(&mut self, id: Id, offset: u64) {
        self.second = Some((std::mem::replace(&mut self.id, id), offset + 1));
    }

    /// The backlog offset for a replica that requests the stream `id` from byte number `wanted` on.
    ///
    /// # Errors
    /// Why it needs a full synchronisation.
    pub fn resume_offset(
        &self,
        backlog: Option<&Backlog>,
        id: &[u8],
        wanted: i64,
    ) -> Result<u64, FullSyncReason> {
        let second = self.second.as_ref().filter(|(second, _)| second.is(id));
        match second {
            _ if self.id.is(id) => {}
            Some((_, last)) if wanted <= *last as i64 => {}
            Some((_, last)) => return Err(FullSyncReason::Diverged { last: *last }),
            None if id.starts_with(b"?") => return Err(FullSyncReason::Requested),
            None => return Err(FullSyncReason::OtherStream),
        }
        let cursor = u64::try_from(wanted).ok().and_then(|wanted| wanted.checked_sub(1));
        let held = cursor.filter(|cursor| backlog.is_some_and(|backlog| backlog.holds(*cursor)));
        held.ok_or(FullSyncReason::NotInBacklog)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(byte: u8) -> Id {
        Id::from_random([byte; ID_LEN / 2])
    }

    #[test]
    fn ids() {
        assert_eq!(id(0xa1).as_str(), "a1".repeat(20));
        assert_eq!(Id::parse(id(3).as_str().as_bytes()), Some(id(3)));
        assert_eq!(Id::parse(b"short"), None);
    }

    #[test]
    fn generations() {
        assert_eq!(id(0xa1).generation(), 0);
        for (given, kept) in [(0, 0), (1_800_000_000_000, 1_800_000_000_000), (u64::MAX, (1 << 48) - 1)] {
            let id = id(0xa1).with_generation(given);
            assert_eq!(id.generation(), kept);
            assert!(id.bytes().iter().all(u8::is_ascii_hexdigit));
        }
    }

    #[test]
    fn who_may_go_on() {
        let mut history = History::new(id(1));
        let mut backlog = Backlog::new(100);
        backlog.append(b"0123456789");
        let place = |history: &History, of: u8, wanted| {
            history.resume_offset(Some(&backlog), id(of).as_str().as_bytes(), wanted)
        };
        assert_eq!(place(&history, 1, 101), Ok(100));
        assert_eq!(place(&history, 1, 111), Ok(110));
        for wanted in [100, 112, 0, -1, i64::MIN] {
            assert_eq!(place(&history, 1, wanted), Err(FullSyncReason::NotInBacklog));
        }
        assert_eq!(place(&history, 2, 105), Err(FullSyncReason::OtherStream));
        assert_eq!(history.resume_offset(Some(&backlog), b"?", -1), Err(FullSyncReason::Requested));
        assert_eq!(
            history.resume_offset(None, id(1).as_str().as_bytes(), 105),
            Err(FullSyncReason::NotInBacklog)
        );
        // After a promotion at offset 105, replicas of the old stream may continue up to there.
        history.promote(id(2), 105);
        assert_eq!(place(&history, 1, 106), Ok(105));
        assert_eq!(place(&history, 1, 107), Err(FullSyncReason::Diverged { last: 106 }));
        assert_eq!(place(&history, 2, 111), Ok(110));
    }
}
