//! Commands for keys of any type: deletion, renaming, expiry, listing.

mod cluster_scan;
mod copy;
mod expire;
pub(crate) mod object;
mod restore;
mod scan;

use store::EntryRef;

use crate::args::Args;
use crate::ctx::Ctx;
use crate::effects::{Class, CommandResult};
use crate::error::NO_SUCH_KEY;

pub use cluster_scan::ClusterScan;
pub use copy::other_database;
pub(crate) use copy::{copy, move_key};
pub(crate) use expire::{
    Conditions, expire, expireat, expiretime, persist, pexpire, pexpireat, pexpiretime, pttl, ttl,
};
pub use restore::{decode, propagate_value};
pub(crate) use restore::{dump, restore};
pub(crate) use scan::{keys, scan};

/// Number of expired keys that RANDOMKEY may pick before it gives up.
const RANDOM_TRIES: usize = 10_000;

/// `DEL key [key ...]`: the number of deleted keys. Large collections are freed in slices, as with UNLINK.
pub(crate) fn del(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let mut count = 0;
    ctx.for_each_key(args, 1, |ctx, at| {
        if ctx.db.remove(args[at]) {
            ctx.wrote(args[at], Class::Generic, "del");
            count += 1;
        }
    });
    ctx.reply.integer(count);
    Ok(())
}

/// `UNLINK key [key ...]`.
pub(crate) fn unlink(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    del(ctx, args)
}

/// `EXISTS key [key ...]`: the number of existing keys. A key named twice counts twice.
pub(crate) fn exists(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let mut count = 0;
    ctx.for_each_key(args, 1, |ctx, at| count += lookup_untouched(ctx, args[at], |_| 1).unwrap_or(0));
    ctx.reply.integer(count);
    Ok(())
}

/// `TOUCH key [key ...]`: the number of existing keys. It marks them as used even after CLIENT NO-TOUCH.
pub(crate) fn touch(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    ctx.db.ignore_no_touch(ctx.settings);
    let mut count = 0;
    ctx.for_each_key(args, 1, |ctx, at| count += i64::from(ctx.db.find(args[at]).is_some()));
    ctx.reply.integer(count);
    Ok(())
}

/// `TYPE key`.
pub(crate) fn type_of(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let kind = lookup_untouched(ctx, args[1], |entry| entry.value_type());
    ctx.reply.simple(kind.map_or("none", |kind| kind.name()));
    Ok(())
}

/// `RANDOMKEY`: a random key of the core, or null.
pub(crate) fn randomkey(ctx: &mut Ctx<'_>, _args: &Args<'_>) -> CommandResult {
    ctx.db.keys.slot = None;
    // Usually the lookup deletes an expired key. Where expired keys are only hidden, every pick may be one, so the
    // number of tries is limited.
    for _ in 0..RANDOM_TRIES {
        let picked = ctx.db.keys.all().random_key(&mut || ctx.random.next_u64());
        let Some(key) = picked.map(|(_, entry)| entry.key().to_vec()) else {
            ctx.reply.null();
            return Ok(());
        };
        if ctx.db.exists(&key) {
            ctx.reply.bulk(&key);
            return Ok(());
        }
    }
    ctx.reply.null();
    Ok(())
}

/// `RENAME key newkey`.
pub(crate) fn rename(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    if !ctx.db.exists(args[1]) {
        return Err(NO_SUCH_KEY);
    }
    move_value(ctx, args[1], args[2]);
    ctx.reply.ok();
    Ok(())
}

/// `RENAMENX key newkey`: 1 if renamed, 0 if `newkey` exists.
pub(crate) fn renamenx(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    if !ctx.db.exists(args[1]) {
        return Err(NO_SUCH_KEY);
    }
    let free = !ctx.db.exists(args[2]);
    if free {
        move_value(ctx, args[1], args[2]);
    }
    ctx.reply.integer(i64::from(free));
    Ok(())
}

/// Moves the value at `from` to `to`, replacing any old value. Does nothing if both keys are the same.
fn move_value(ctx: &mut Ctx<'_>, from: &[u8], to: &[u8]) {
    if from == to {
        return;
    }
    if ctx.db.is_borrowed(from) {
        copy::store_copy(ctx, from, to, ctx.db.keys.all().selected(), "rename_to");
        return ctx.db.effects.leave_to_owner(&[b"DEL", from], "rename_from");
    }
    let Some(entry) = ctx.db.take(from) else { return };
    ctx.db.put(entry.rename(to));
    ctx.notify(to, Class::New, "new");
    ctx.wrote(from, Class::Generic, "rename_from");
    ctx.wrote(to, Class::Generic, "rename_to");
}

/// Calls `see` with the key, if it exists. Counts as a hit or a miss, but does not mark the key as used.
fn lookup_untouched<R>(ctx: &mut Ctx<'_>, key: &[u8], see: impl FnOnce(EntryRef<'_>) -> R) -> Option<R> {
    let seen = ctx.db.peek(key).map(see);
    match seen {
        Some(_) => ctx.db.effects.hits += 1,
        None => ctx.db.effects.miss(key),
    }
    seen
}
