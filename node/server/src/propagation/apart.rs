//! Keeps the commands for indexes out of the MULTI block that has the keys.
//!
//! A replica without a search module discards a whole block with such a command. So they get a block of their own, after
//! the keys. An index follows from the keys in any order. Only a flush drops it, so the commands before a flush come first.

use resp::Segment;
use store::DbIndex;

use crate::propagation::batch::{DROPS_INDEXES, DatabaseSpan, EXEC, INDEX, MULTI, Targets, select};

/// Calls `feed` with the blocks for the encoded `commands` of one transaction.
#[cold]
pub(super) fn feed_apart(
    commands: &[(Targets, DbIndex, impl AsRef<[u8]>)],
    feed: impl FnOnce(&[Segment<'_>], DatabaseSpan),
) {
    let flush = commands.iter().rposition(|(marks, ..)| marks & DROPS_INDEXES != 0).unwrap_or(0);
    let (mut out, mut span) = (Vec::new(), DatabaseSpan::default());
    for (among, kind) in [(&commands[..flush], INDEX), (commands, 0), (&commands[flush..], INDEX)] {
        let block = Vec::from_iter(among.iter().filter(|(marks, ..)| marks & INDEX == kind));
        let Some((_, first, _)) = block.first() else { continue };
        // Within the block, it would be discarded too.
        span.last = *first;
        out.extend(select(*first));
        out.extend(MULTI);
        for (_, db, bytes) in block {
            if std::mem::replace(&mut span.last, *db) != *db {
                out.extend(select(*db));
            }
            out.extend(bytes.as_ref());
        }
        out.extend(EXEC);
    }
    feed(&[Segment::Bytes(&out)], span);
}
