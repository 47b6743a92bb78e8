//! Expiry of hash fields: the HEXPIRE and HTTL families, and HPERSIST.

use resp::IntegerText;
use store::types::Hash;
use store::types::hash::FieldRef;

use super::{FIELD_COUNT, counted_fields, fields_keyword, options_first, plain_fields, wrote};
use crate::args::Args;
use crate::ctx::Ctx;
use crate::effects::CommandResult;
use crate::error::{SYNTAX, invalid_expire};
use crate::expiry::Timing;
use crate::generic::Conditions;

/// Reply codes for one field.
const NO_FIELD: i64 = -2;
const NO_EXPIRY: i64 = -1;
const NOT_ALLOWED: i64 = 0;
const DONE: i64 = 1;
const DELETED: i64 = 2;

/// `HEXPIRE key seconds [NX | XX | GT | LT] FIELDS numfields field [field ...]`.
pub(crate) fn hexpire(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    set(ctx, args, Timing::Seconds, "hexpire")
}

/// `HPEXPIRE key ms [NX | XX | GT | LT] FIELDS numfields field [field ...]`.
pub(crate) fn hpexpire(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    set(ctx, args, Timing::Milliseconds, "hpexpire")
}

/// `HEXPIREAT key unix-s [NX | XX | GT | LT] FIELDS numfields field [field ...]`.
pub(crate) fn hexpireat(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    set(ctx, args, Timing::UnixSeconds, "hexpireat")
}

/// `HPEXPIREAT key unix-ms [NX | XX | GT | LT] FIELDS numfields field [field ...]`.
pub(crate) fn hpexpireat(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    set(ctx, args, Timing::UnixMilliseconds, "hpexpireat")
}

/// `HTTL key FIELDS numfields field [field ...]`: seconds.
pub(crate) fn httl(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let now = ctx.field_time_ms();
    reply_expiries(ctx, args, |at| to_seconds(at.saturating_sub(now)))
}

/// `HPTTL key FIELDS numfields field [field ...]`: milliseconds.
pub(crate) fn hpttl(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let now = ctx.field_time_ms();
    reply_expiries(ctx, args, |at| at.saturating_sub(now))
}

/// `HEXPIRETIME key FIELDS numfields field [field ...]`: unix seconds.
pub(crate) fn hexpiretime(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    reply_expiries(ctx, args, to_seconds)
}

/// `HPEXPIRETIME key FIELDS numfields field [field ...]`: unix milliseconds.
pub(crate) fn hpexpiretime(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    reply_expiries(ctx, args, |at| at)
}

/// `HPERSIST key FIELDS numfields field [field ...]`.
pub(crate) fn hpersist(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let fields = plain_fields(args)?;
    let (key, now) = (args[1], ctx.field_time_ms());
    let mut hash = ctx.db.write::<Hash>(key)?;
    let mut changed = Vec::new();
    ctx.reply.array(fields.len());
    for field in fields {
        let result = match hash.as_ref().and_then(|hash| hash.get(field, now)) {
            None => NO_FIELD,
            Some(FieldRef { expiry: None, .. }) => NO_EXPIRY,
            Some(_) => DONE,
        };
        if let Some(hash) = hash.as_mut().filter(|_| result == DONE) {
            hash.set_expiry(field, None, now);
            changed.push(field);
        }
        ctx.reply.integer(result);
    }
    if !changed.is_empty() {
        propagate_persist(ctx, key, &changed);
        wrote(ctx, key, "hpersist", changed);
    }
    Ok(())
}

/// Sets the expiry of fields. A time in the past deletes them at once.
fn set(ctx: &mut Ctx<'_>, args: &Args<'_>, timing: Timing, command: &str) -> CommandResult {
    let fields_at = fields_keyword(args, 3).ok_or(FIELD_COUNT)?;
    if let Some(words) = options_first(args, fields_at, 1) {
        return set(ctx, &Args::new(&words), timing, command);
    }
    let conditions = Conditions::parse(&Args::new(&args[..fields_at]))?;
    let fields = counted_fields(args, fields_at, 1)?;
    let (key, now) = (args[1], ctx.field_time_ms());
    let at = unix_ms(args, 2, timing, ctx.now_ms(), command)?;
    let mut hash = ctx.db.write::<Hash>(key)?;
    let mut changed = Vec::new();
    ctx.reply.array(fields.len());
    for field in fields {
        let result = match hash.as_mut() {
            Some(hash) => set_one(hash, field, at, now, &conditions),
            None => NO_FIELD,
        };
        if result == DONE || result == DELETED {
            changed.push(field);
        }
        ctx.reply.integer(result);
    }
    if !changed.is_empty() {
        let over = at <= now;
        if over {
            report_expired(ctx, key, &changed)
        } else {
            propagate_expiry(ctx, key, at, &changed);
            ctx.db.mark_field_expiry(key);
        }
        wrote(ctx, key, if over { "hexpired" } else { "hexpire" }, changed);
        ctx.db.remove_if_empty::<Hash>(key);
    }
    Ok(())
}

fn set_one(hash: &mut Hash, field: &[u8], at: u64, now: u64, conditions: &Conditions) -> i64 {
    let Some(found) = hash.get(field, now) else { return NO_FIELD };
    if !conditions.hold(at as i64, found.expiry) {
        return NOT_ALLOWED;
    }
    if at <= now {
        hash.remove(field, now);
        return DELETED;
    }
    hash.set_expiry(field, Some(at), now);
    DONE
}

/// Converts argument `index` to unix milliseconds. It must not be negative.
pub(super) fn unix_ms(
    args: &Args<'_>,
    index: usize,
    timing: Timing,
    now: u64,
    command: &str,
) -> Result<u64, crate::Error> {
    let value = args.integer(index)?;
    if value < 0 {
        return Err(invalid_expire(command));
    }
    timing.unix_ms(value, now, command).map(i64::unsigned_abs)
}

/// Counts and propagates the deletion of fields that were given a time in the past.
pub(super) fn report_expired(ctx: &mut Ctx<'_>, key: &[u8], fields: &[&[u8]]) {
    ctx.db.effects.expired_fields += fields.len();
    propagate_delete(ctx, key, fields);
}

/// Propagates the deletion of fields as an HDEL.
pub(super) fn propagate_delete(ctx: &mut Ctx<'_>, key: &[u8], fields: &[&[u8]]) {
    ctx.propagate_as(&[&[b"HDEL", key], fields].concat());
}

/// Propagates an expiry as an absolute time.
pub(super) fn propagate_expiry(ctx: &mut Ctx<'_>, key: &[u8], at: u64, fields: &[&[u8]]) {
    let (at, count) = (IntegerText::new(at as i64), IntegerText::new(fields.len() as i64));
    let head: [&[u8]; 5] = [b"HPEXPIREAT", key, at.as_bytes(), b"FIELDS", count.as_bytes()];
    ctx.propagate_as(&[&head, fields].concat());
}

/// Propagates the removal of expiries as an HPERSIST of the affected fields only.
pub(super) fn propagate_persist(ctx: &mut Ctx<'_>, key: &[u8], fields: &[&[u8]]) {
    let count = IntegerText::new(fields.len() as i64);
    let head: [&[u8]; 4] = [b"HPERSIST", key, b"FIELDS", count.as_bytes()];
    ctx.propagate_as(&[&head, fields].concat());
}

/// Replies with the expiry of each field, converted by `show`.
fn reply_expiries(ctx: &mut Ctx<'_>, args: &Args<'_>, show: impl Fn(u64) -> u64) -> CommandResult {
    if !args.is(2, "fields") {
        return Err(SYNTAX);
    }
    let fields =
        counted_fields(args, 2, 1).map_err(|error| if error == FIELD_COUNT { SYNTAX } else { error })?;
    let now = ctx.field_time_ms();
    let hash = ctx.db.read::<Hash>(args[1])?;
    ctx.reply.array(fields.len());
    for field in fields {
        let found = hash.and_then(|hash| hash.get(field, now));
        ctx.reply.integer(match found {
            None => NO_FIELD,
            Some(found) => found.expiry.map_or(NO_EXPIRY, |at| show(at) as i64),
        });
    }
    Ok(())
}

/// Converts to seconds, rounded to the nearest.
fn to_seconds(ms: u64) -> u64 {
    ms.saturating_add(500) / 1000
}
