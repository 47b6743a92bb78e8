//! Hash commands that only read.

use resp::Reply;
use store::types::Hash;
use store::types::hash::{ALL, FieldRef};

use crate::LongReply;
use crate::args::Args;
use crate::ctx::Ctx;
use crate::effects::CommandResult;
use crate::list::reply_item;
use crate::scan::{ScanOptions, parse_cursor};
use crate::set::scan;

/// `HGET key field`.
pub(crate) fn hget(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let now = ctx.field_time_ms();
    let found = ctx.db.read::<Hash>(args[1])?.and_then(|hash| hash.get(args[2], now));
    reply_value(ctx.reply, found);
    Ok(())
}

/// `HMGET key field [field ...]`.
pub(crate) fn hmget(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let now = ctx.field_time_ms();
    let hash = ctx.db.read::<Hash>(args[1])?;
    ctx.reply.array(args.len() - 2);
    match hash {
        Some(hash) => hash.get_each(&args[2..], now, |found| reply_value(ctx.reply, found)),
        None => args[2..].iter().for_each(|_| ctx.reply.null()),
    }
    Ok(())
}

/// `HGETALL key`.
pub(crate) fn hgetall(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    reply_all(ctx, args, Reply::map, |reply, FieldRef { field, value, .. }| {
        reply_item(reply, field);
        reply_item(reply, value);
    })
}

/// `HKEYS key`.
pub(crate) fn hkeys(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    reply_all(ctx, args, Reply::array, |reply, field| reply_item(reply, field.field))
}

/// `HVALS key`.
pub(crate) fn hvals(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    reply_all(ctx, args, Reply::array, |reply, field| reply_item(reply, field.value))
}

fn reply_all(
    ctx: &mut Ctx<'_>,
    args: &Args<'_>,
    header: fn(&mut Reply, usize),
    write: impl Fn(&mut Reply, FieldRef<'_>) + 'static,
) -> CommandResult {
    let (now, mut place) = (ctx.field_time_ms(), 0);
    let Some(hash) = ctx.db.read::<Hash>(args[1])? else {
        header(ctx.reply, 0);
        return Ok(());
    };
    header(ctx.reply, hash.len(now));
    ctx.db.effects.long_reply = LongReply::begin(hash, ctx.reply, ctx.settings, move |hash, reply, end| {
        let next = hash.visit(place, now, |field| {
            write(reply, field);
            reply.len() < end
        });
        next.map(|next| place = next).is_none()
    });
    Ok(())
}

/// `HLEN key`: the number of stored fields, including expired ones.
pub(crate) fn hlen(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let len = ctx.db.read::<Hash>(args[1])?.map_or(0, |hash| hash.len(ALL));
    ctx.reply.integer(len as i64);
    Ok(())
}

/// `HSTRLEN key field`.
pub(crate) fn hstrlen(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let now = ctx.field_time_ms();
    let found = ctx.db.read::<Hash>(args[1])?.and_then(|hash| hash.get(args[2], now));
    ctx.reply.integer(found.map_or(0, |found| found.value.text_len() as i64));
    Ok(())
}

/// `HEXISTS key field`.
pub(crate) fn hexists(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let now = ctx.field_time_ms();
    let found = ctx.db.read::<Hash>(args[1])?.and_then(|hash| hash.get(args[2], now));
    ctx.reply.integer(i64::from(found.is_some()));
    Ok(())
}

/// `HSCAN key cursor [MATCH pattern] [COUNT count] [NOVALUES]`.
pub(crate) fn hscan(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let now = ctx.field_time_ms();
    let cursor = parse_cursor(args[2])?;
    let Some(hash) = ctx.db.read::<Hash>(args[1])? else {
        scan::reply_end(ctx.reply);
        return Ok(());
    };
    let mut values = true;
    let options = ScanOptions::parse(args, 3, |at| {
        let is_mine = args.is(at, "novalues");
        values &= !is_mine;
        Ok(usize::from(is_mine))
    })?;
    scan::reply_page(ctx.reply, &options, cursor, |at, page| {
        hash.scan(at, now, |FieldRef { field, value, .. }| {
            if page.wants(field) {
                page.reply(field);
                if values {
                    page.reply(value);
                }
            }
        })
    });
    Ok(())
}

/// Replies with the value of a field, or null.
pub(super) fn reply_value(reply: &mut Reply, found: Option<FieldRef<'_>>) {
    match found {
        Some(found) => reply_item(reply, found.value),
        None => reply.null(),
    }
}
