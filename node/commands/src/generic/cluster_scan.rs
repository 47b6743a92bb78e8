//! CLUSTERSCAN: the keys of a whole cluster, slot by slot.
//!
//! A cursor is `fingerprint-{tag}-position`, as in Valkey. The tag hashes to the slot, which routes the client.
//! The position is valid only for tables with the same fingerprint. On another node, the scan of the slot starts over.

use std::sync::LazyLock;

use base::{SLOT_COUNT, Slot, key_slot};
use resp::Reply;
use store::{Keyspace, Type};

use super::scan::{STEPS_PER_COUNT, parse_type};
use crate::args::Args;
use crate::error::Error;
use crate::glob::pattern_slot;
use crate::scan::ScanOptions;

const BAD_CURSOR: Error = Error::new("ERR Invalid cursor");
const BAD_SLOT: Error = Error::new("ERR Invalid or out of range slot");
const TWO_SLOTS: Error = Error::new("ERR SLOT option can only be specified once");
const OTHER_SLOT: Error = Error::new("ERR Cursor slot mismatch with SLOT argument");

/// A hash tag for each slot.
static TAGS: LazyLock<Vec<[u8; 3]>> = LazyLock::new(|| {
    let signs = || (b'0'..=b'z').filter(u8::is_ascii_alphanumeric).rev();
    let all = signs().flat_map(|a| signs().flat_map(move |b| signs().map(move |c| [a, b, c])));
    let mut tags = vec![[0; 3]; SLOT_COUNT];
    all.for_each(|tag| tags[key_slot(&tag).index()] = tag);
    tags
});

/// Differs between processes, as the hash function of their tables does.
fn fingerprint() -> String {
    format!("{:x}", store::table::walk_place(b"fingerprint"))
}

/// `CLUSTERSCAN cursor [MATCH pattern] [COUNT count] [TYPE type] [SLOT slot]`.
pub struct ClusterScan<'a> {
    /// The slot of the cursor; `None` at the beginning, which any node answers.
    pub slot: Option<Slot>,
    position: u64,
    /// The only slot that can have keys to report.
    only: Option<Slot>,
    kind: Option<Type>,
    options: ScanOptions<'a>,
}

impl<'a> ClusterScan<'a> {
    /// Parses the command.
    ///
    /// # Errors
    /// The reply.
    pub fn parse(args: &Args<'a>) -> Result<ClusterScan<'a>, Error> {
        let (mut kind, mut only) = (None, None);
        let options = ScanOptions::parse(args, 2, |at| {
            match args.get(at + 1) {
                Some(name) if args.is(at, "type") => kind = Some(parse_type(name)?),
                Some(_) if args.is(at, "slot") && only.is_some() => return Err(TWO_SLOTS),
                Some(_) if args.is(at, "slot") => {
                    let number = args.integer(at + 1).ok().and_then(|number| number.try_into().ok());
                    only = Some(number.and_then(Slot::new).ok_or(BAD_SLOT)?);
                }
                _ => return Ok(0),
            }
            Ok(2)
        })?;
        let slot = (args[1] != b"0").then(|| key_slot(args[1]));
        let position = slot.map_or(Some(0), |_| position_of(args[1])).ok_or(BAD_CURSOR)?;
        if slot.zip(only).is_some_and(|(slot, only)| slot != only) {
            return Err(OTHER_SLOT);
        }
        Ok(ClusterScan {
            slot,
            position,
            only: only.or(options.pattern.and_then(pattern_slot)),
            kind,
            options,
        })
    }

    /// Replies with the next cursor and some keys. It continues with further slots as long as this node `serves` them.
    pub fn run(&self, keys: &Keyspace, serves: impl Fn(Slot) -> bool, now_ms: u64, reply: &mut Reply) {
        let mut next = Some((self.slot.or(self.only).unwrap_or(Slot::ZERO), self.position));
        let (mut found, mut count, mut seen) = (Reply::new(reply.proto), 0, 0);
        let mut steps = self.slot.map_or(0, |_| self.options.count.saturating_mul(STEPS_PER_COUNT));
        while let Some((slot, position)) =
            next.filter(|(slot, _)| steps > 0 && seen < self.options.count && serves(*slot))
        {
            let position = keys.scan_slot(slot, position, &mut |entry| {
                seen += 1;
                if entry.expire_at().is_none_or(|at_ms| at_ms > now_ms)
                    && self.kind.is_none_or(|kind| kind == entry.value_type())
                    && self.options.matches_pattern(entry.key())
                {
                    found.bulk(entry.key());
                    count += 1;
                }
            });
            steps -= usize::from(position != 0);
            let following = Slot::new(slot.number() + 1).filter(|_| self.only.is_none());
            next = if position == 0 { following } else { Some(slot) }.map(|slot| (slot, position));
        }
        reply.array(2);
        reply.bulk(next.map_or("0".to_owned(), cursor).as_bytes());
        reply.array(count);
        reply.append(&found);
    }
}

fn cursor((slot, position): (Slot, u64)) -> String {
    let layout = if position == 0 { "0".to_owned() } else { fingerprint() };
    format!("{layout}-{{{}}}-{position}", TAGS[slot.index()].escape_ascii())
}

fn position_of(cursor: &[u8]) -> Option<u64> {
    let (layout, rest) = str::from_utf8(cursor).ok()?.split_once("-{")?;
    let position = rest.split_once("}-")?.1.parse().ok()?;
    Some(if layout == fingerprint() { position } else { 0 })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_is_in_its_slot() {
        assert!(Slot::all().all(|slot| key_slot(cursor((slot, 7)).as_bytes()) == slot));
        assert_eq!(position_of(cursor((Slot::ZERO, 7)).as_bytes()), Some(7));
        assert_eq!(position_of(b"other-{a}-7"), Some(0));
    }
}
