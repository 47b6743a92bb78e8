//! Stream commands that only read: XRANGE, XREVRANGE, XLEN.

use resp::Reply;
use store::types::stream::{Entry, Stream, StreamId};

use super::{parse_count, parse_end, parse_start, reply_entry};
use crate::LongReply;
use crate::args::Args;
use crate::ctx::Ctx;
use crate::effects::CommandResult;
use crate::error::{Error, SYNTAX};

/// XLEN key
pub(crate) fn xlen(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let length = ctx.db.read::<Stream>(args[1])?.map_or(0, |stream| stream.log.len());
    ctx.reply.integer(length as i64);
    Ok(())
}

/// XRANGE key start end [COUNT count]
pub(crate) fn xrange(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    reply_range(ctx, args, parse_start(args[2])?, parse_end(args[3])?, false)
}

/// XREVRANGE key end start [COUNT count]
pub(crate) fn xrevrange(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    reply_range(ctx, args, parse_start(args[3])?, parse_end(args[2])?, true)
}

fn reply_range(
    ctx: &mut Ctx<'_>,
    args: &Args<'_>,
    mut first: StreamId,
    mut last: StreamId,
    reverse: bool,
) -> CommandResult {
    let count = count_option(args)?;
    let Some(stream) = ctx.db.read::<Stream>(args[1])? else {
        ctx.reply.array(0);
        return Ok(());
    };
    if count == 0 {
        ctx.reply.null_array();
        return Ok(());
    }
    // The entries are kept aside, because their number comes first.
    let (mut entries, mut found) = (Reply::with_buffer(Vec::with_capacity(1024), ctx.reply.proto), 0);
    ctx.db.effects.long_reply =
        LongReply::begin(stream, ctx.reply, ctx.settings, move |stream, reply, end| {
            let (end, wanted) = (entries.len().saturating_add(end - reply.len()), count - found);
            let write = |entry: Entry<'_>| {
                if entries.len() >= end {
                    return Some(entry.id);
                }
                reply_entry(&mut entries, &entry);
                entries.split_long_output();
                found += 1;
                None
            };
            let next = match reverse {
                false => stream.log.range(first, last).take(wanted).find_map(write).map(|id| first = id),
                true => stream.log.range_rev(first, last).take(wanted).find_map(write).map(|id| last = id),
            };
            if next.is_none() {
                reply.array(found);
                reply.append(&entries);
            }
            next.is_none()
        });
    Ok(())
}

/// Parses `[COUNT count]` from argument 4 on. If it is repeated, the last one counts.
fn count_option(args: &Args<'_>) -> Result<usize, Error> {
    let mut count = usize::MAX;
    for at in (4..args.len()).step_by(2) {
        if !args.is(at, "count") || at + 1 >= args.len() {
            return Err(SYNTAX);
        }
        count = parse_count(args, at + 1)?;
    }
    Ok(count)
}
