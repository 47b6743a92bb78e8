//! MGET, MSET, MSETNX: several strings in one command. For keys of several cores, the server gives each core its own.

use super::{reply_with, value};
use crate::args::Args;
use crate::ctx::Ctx;
use crate::db::Expire;
use crate::effects::{Class, CommandResult};
use crate::error::wrong_arity;

/// `MGET key [key ...]`: null for keys that do not exist or are not strings.
pub(crate) fn mget(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    ctx.reply.array(args.len() - 1);
    ctx.for_each_value(args, 1, |ctx, at| match ctx.db.read_string(args[at]) {
        Ok(Some(string)) => reply_with(ctx.reply, string),
        Ok(None) | Err(_) => ctx.reply.null(),
    });
    Ok(())
}

/// `MSET key value [key value ...]`.
pub(crate) fn mset(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    if args.len().is_multiple_of(2) {
        return Err(wrong_arity("mset"));
    }
    set_all(ctx, args);
    ctx.reply.ok();
    Ok(())
}

/// `MSETNX key value [key value ...]`: sets all keys, or none if one of them exists.
pub(crate) fn msetnx(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    if args.len().is_multiple_of(2) {
        return Err(wrong_arity("msetnx"));
    }
    let free = (1..args.len()).step_by(2).all(|i| !ctx.db.exists(args[i]));
    if free {
        set_all(ctx, args);
    }
    ctx.reply.integer(i64::from(free));
    Ok(())
}

fn set_all(ctx: &mut Ctx<'_>, args: &Args<'_>) {
    ctx.for_each_key(args, 2, |ctx, i| {
        ctx.db.set(args[i], value(args, i + 1), Expire::Clear);
        ctx.wrote(args[i], Class::String, "set");
    });
}
