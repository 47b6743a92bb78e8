//! HSET and the other commands that set and delete fields.

use store::types::Hash;
use store::types::hash::Expiry;

use super::expire::propagate_delete;
use super::read::reply_value;
use super::{fields_of, has_field_expiry, notify, plain_fields, wrote};
use crate::args::Args;
use crate::ctx::Ctx;
use crate::effects::{Class, CommandResult};
use crate::error::{Error, wrong_arity};

/// `HSET key field value [field value ...]`: the number of new fields.
pub(crate) fn hset(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let created = set_pairs(ctx, args, "hset")?;
    ctx.reply.integer(created);
    Ok(())
}

/// `HMSET key field value [field value ...]`.
pub(crate) fn hmset(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    set_pairs(ctx, args, "hmset")?;
    ctx.reply.ok();
    Ok(())
}

fn set_pairs(ctx: &mut Ctx<'_>, args: &Args<'_>, command: &str) -> Result<i64, Error> {
    let (pairs, rest) = args[2..].as_chunks::<2>();
    if !rest.is_empty() {
        return Err(wrong_arity(command));
    }
    let (key, now, limits) = (args[1], ctx.field_time_ms(), &ctx.settings.limits);
    let hash = ctx.db.write_or_create::<Hash>(key)?;
    hash.convert_for_len(pairs.len(), limits);
    let (mut created, mut expired) = (0, Vec::new());
    for [field, value] in pairs {
        if hash.has_expired(field, now) {
            expired.push(field);
        }
        created += i64::from(hash.set(field, value, Expiry::Never, now, limits));
    }
    if !expired.is_empty() {
        notify(ctx, key, "hexpired", expired);
    }
    wrote(ctx, key, "hset", fields_of(pairs));
    Ok(created)
}

/// `HSETNX key field value`: 1 if the field was set, else 0.
pub(crate) fn hsetnx(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let (key, field, now, limits) = (args[1], args[2], ctx.field_time_ms(), &ctx.settings.limits);
    let hash = ctx.db.write_or_create::<Hash>(key)?;
    if hash.get(field, now).is_some() {
        ctx.reply.integer(0);
        return Ok(());
    }
    let (timed, expired) = (has_field_expiry(hash), hash.has_expired(field, now));
    hash.set(field, args[3], Expiry::Never, now, limits);
    if timed {
        ctx.propagate_as(&[b"HSET", key, field, args[3]]);
    }
    if expired {
        notify(ctx, key, "hexpired", [field]);
    }
    wrote(ctx, key, "hset", [field]);
    ctx.reply.integer(1);
    Ok(())
}

/// `HDEL key field [field ...]`: the number of deleted fields. Expired fields are left for active expiry, which also
/// sends the notification. Replicas must keep them as well, so they are left out of the propagated command.
pub(crate) fn hdel(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let (key, fields, now) = (args[1], &args[2..], ctx.field_time_ms());
    let names_fields = ctx.db.effects.names_fields;
    let (mut deleted, mut has_expired, mut names) = (0, false, Vec::new());
    if let Some(hash) = ctx.db.write::<Hash>(key)? {
        has_expired = fields.iter().any(|field| hash.has_expired(field, now));
        for field in fields.iter().filter(|field| hash.remove(field, now)) {
            deleted += 1;
            if has_expired || names_fields {
                names.push(*field);
            }
        }
    }
    if deleted > 0 {
        if has_expired {
            propagate_delete(ctx, key, &names);
        }
        ctx.wrote_elements(key, Class::Hash, "hdel", deleted as usize);
        ctx.db.effects.name_fields(names);
        ctx.db.remove_if_empty::<Hash>(key);
    }
    ctx.reply.integer(deleted);
    Ok(())
}

/// `HGETDEL key FIELDS numfields field [field ...]`: replies with the values and deletes the fields.
pub(crate) fn hgetdel(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let fields = plain_fields(args)?;
    let (key, now) = (args[1], ctx.field_time_ms());
    let mut hash = ctx.db.write::<Hash>(key)?;
    let mut words: Vec<&[u8]> = vec![b"HDEL", key];
    ctx.reply.array(fields.len());
    for field in fields {
        reply_value(ctx.reply, hash.as_ref().and_then(|hash| hash.get(field, now)));
        if hash.as_mut().is_some_and(|hash| hash.remove(field, now)) {
            words.push(field);
        }
    }
    if words.len() > 2 {
        ctx.propagate_as(&words);
        wrote(ctx, key, "hdel", &words[2..]);
        ctx.db.remove_if_empty::<Hash>(key);
    }
    Ok(())
}
