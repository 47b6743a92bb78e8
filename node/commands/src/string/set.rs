//! SET and related commands: store a value with conditions and an expiry.

use resp::IntegerText;
use store::Value;

use super::compare::Comparison;
use super::{reply_string, reply_with, value};
use crate::args::Args;
use crate::ctx::Ctx;
use crate::db::Expire;
use crate::effects::{Class, CommandResult};
use crate::error::{Error, SYNTAX};
use crate::expiry::{Timing, expire_now};

/// The options of SET, MSETEX and GETEX.
#[derive(Default)]
struct Options {
    if_absent: bool,
    if_present: bool,
    comparison: Option<Comparison>,
    get: bool,
    keep_ttl: bool,
    persist: bool,
    /// The unit of the expiry, and the index of its argument.
    expiry: Option<(Timing, usize)>,
}

/// The command that the options belong to.
#[derive(Clone, Copy, PartialEq)]
enum CommandKind {
    Set,
    Msetex,
    Getex,
}

impl Options {
    /// Parses the arguments from `at` on.
    fn parse(args: &Args<'_>, mut at: usize, of: CommandKind) -> Result<Options, Error> {
        let mut options = Options::default();
        let sets = of != CommandKind::Getex;
        while at < args.len() {
            let timed = options.keep_ttl || options.persist;
            let compares = options.comparison.is_some();
            if sets && args.is(at, "nx") && !options.if_present && !compares {
                options.if_absent = true;
            } else if sets && args.is(at, "xx") && !options.if_absent && !compares {
                options.if_present = true;
            } else if of == CommandKind::Set && args.is(at, "get") {
                options.get = true;
            } else if sets && args.is(at, "keepttl") && options.expiry.is_none() {
                options.keep_ttl = true;
            } else if of == CommandKind::Getex && args.is(at, "persist") && options.expiry.is_none() {
                options.persist = true;
            } else if let Some(timing) = Timing::of_option(args, at).filter(|_| !timed && at + 1 < args.len())
            {
                // An option may be repeated; its last value counts.
                if options.expiry.is_some_and(|(other, _)| other != timing) {
                    return Err(SYNTAX);
                }
                at += 1;
                options.expiry = Some((timing, at));
            } else if of == CommandKind::Set && !options.if_absent && !options.if_present {
                let comparison = Comparison::parse(args, at).ok_or(SYNTAX)?;
                if options.comparison.replace(comparison).is_some_and(|other| !other.is_like(comparison)) {
                    return Err(SYNTAX);
                }
                at += 1;
            } else {
                return Err(SYNTAX);
            }
            at += 1;
        }
        Ok(options)
    }

    /// Whether NX and XX allow to set `key`.
    fn allow(&self, ctx: &mut Ctx<'_>, key: &[u8]) -> bool {
        !(self.if_absent || self.if_present) || ctx.db.exists(key) == self.if_present
    }

    /// The expiry in unix milliseconds, if one is given.
    fn deadline(&self, ctx: &Ctx<'_>, args: &Args<'_>, command: &str) -> Result<Option<u64>, Error> {
        let Some((timing, at)) = self.expiry else { return Ok(None) };
        timing.positive_unix_ms(args.integer(at)?, ctx.now_ms(), command).map(Some)
    }
}

/// `SET key value [NX | XX | IFEQ value | IFNE value | IFDEQ digest | IFDNE digest] [GET]
/// [EX seconds | PX ms | EXAT unix-s | PXAT unix-ms | KEEPTTL]`.
pub(crate) fn set(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    if args.len() == 3 {
        put(ctx, args[1], value(args, 2), Expire::Clear);
        ctx.reply.ok();
        return Ok(());
    }
    let options = Options::parse(args, 3, CommandKind::Set)?;
    let key = args[1];
    let deadline = options.deadline(ctx, args, "set")?;
    let holds = match options.comparison {
        Some(comparison) => comparison.holds(ctx, args)?,
        None => options.allow(ctx, key),
    };
    if options.get {
        reply_string(ctx, key)?;
    }
    if !holds {
        if !options.get {
            ctx.reply.null();
        }
        return Ok(());
    }
    match deadline {
        _ if options.comparison.is_some() => put_as_set(ctx, args, (1, 2), deadline, options.keep_ttl),
        Some(at_ms) => {
            let is_absolute = matches!(options.expiry, Some((Timing::UnixMilliseconds, _)));
            put_until(ctx, args, (1, 2), at_ms, is_absolute);
        }
        None => {
            let expire = if options.keep_ttl { Expire::Keep } else { Expire::Clear };
            put(ctx, key, value(args, 2), expire);
            if options.get {
                let is_kept = |i: &usize| *i < 3 || !args.is(*i, "get");
                let words: Vec<&[u8]> = (0..args.len()).filter(is_kept).map(|i| args[i]).collect();
                ctx.propagate_with_value(&words, args.shared(2));
            }
        }
    }
    if !options.get {
        ctx.reply.ok();
    }
    Ok(())
}

/// `MSETEX numkeys key value [key value ...] [NX | XX] [EX seconds | PX ms | EXAT unix-s | PXAT unix-ms | KEEPTTL]`: 1
/// if all keys were set, 0 if the condition fails for one.
pub(crate) fn msetex(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    const BAD_COUNT: Error = Error::new("ERR invalid numkeys value or out of range");
    let count = args.integer(1).ok().filter(|count| (1..=i32::MAX.into()).contains(count));
    let end = 2 + 2 * count.ok_or(BAD_COUNT)? as usize;
    if end > args.len() {
        return Err(SYNTAX);
    }
    let options = Options::parse(args, end, CommandKind::Msetex)?;
    let deadline = options.deadline(ctx, args, "msetex")?;
    let keys = (2..end).step_by(2);
    let holds = keys.clone().all(|at| options.allow(ctx, args[at]));
    if holds {
        keys.for_each(|at| put_as_set(ctx, args, (at, at + 1), deadline, options.keep_ttl));
    }
    ctx.reply.integer(i64::from(holds));
    Ok(())
}

/// `SETNX key value`: 1 if the key was set, else 0.
pub(crate) fn setnx(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let absent = !ctx.db.exists(args[1]);
    if absent {
        put(ctx, args[1], value(args, 2), Expire::Clear);
    }
    ctx.reply.integer(i64::from(absent));
    Ok(())
}

/// `SETEX key seconds value`.
pub(crate) fn setex(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    set_timed(ctx, args, Timing::Seconds, "setex")
}

/// `PSETEX key ms value`.
pub(crate) fn psetex(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    set_timed(ctx, args, Timing::Milliseconds, "psetex")
}

fn set_timed(ctx: &mut Ctx<'_>, args: &Args<'_>, timing: Timing, command: &str) -> CommandResult {
    let at_ms = timing.positive_unix_ms(args.integer(2)?, ctx.now_ms(), command)?;
    put_until(ctx, args, (1, 3), at_ms, false);
    ctx.reply.ok();
    Ok(())
}

/// `GETSET key value`.
pub(crate) fn getset(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    reply_string(ctx, args[1])?;
    put(ctx, args[1], value(args, 2), Expire::Clear);
    ctx.propagate_with_value(&[b"SET", args[1], args[2]], args.shared(2));
    Ok(())
}

/// `GETEX key [EX seconds | PX ms | EXAT unix-s | PXAT unix-ms | PERSIST]`.
pub(crate) fn getex(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let options = Options::parse(args, 2, CommandKind::Getex)?;
    let deadline = options.deadline(ctx, args, "getex")?;
    let key = args[1];
    let Some(string) = ctx.db.read_string(key)? else {
        ctx.reply.null();
        return Ok(());
    };
    reply_with(ctx.reply, string);
    match deadline {
        Some(at_ms) if ctx.db.is_expired(at_ms) => expire_now(ctx, key),
        Some(at_ms) => {
            ctx.db.set_expire(key, Some(at_ms));
            ctx.propagate_as(&[b"PEXPIREAT", key, IntegerText::new(at_ms as i64).as_bytes()]);
            ctx.wrote(key, Class::Generic, "expire");
        }
        None if options.persist && ctx.db.expire_ms(key).is_some() => {
            ctx.db.set_expire(key, None);
            ctx.propagate_as(&[b"PERSIST", key]);
            ctx.wrote(key, Class::Generic, "persist");
        }
        None => {}
    }
    Ok(())
}

fn put(ctx: &mut Ctx<'_>, key: &[u8], value: Value<'_>, expire: Expire) {
    ctx.db.set(key, value, expire);
    ctx.wrote(key, Class::String, "set");
}

/// The indexes of a key and of its value among the arguments.
type Pair = (usize, usize);

/// Stores a value and propagates that as a plain SET, which replicas of all versions know.
fn put_as_set(ctx: &mut Ctx<'_>, args: &Args<'_>, pair: Pair, deadline: Option<u64>, keep_ttl: bool) {
    if let Some(at_ms) = deadline {
        return put_until(ctx, args, pair, at_ms, false);
    }
    put(ctx, args[pair.0], value(args, pair.1), if keep_ttl { Expire::Keep } else { Expire::Clear });
    let words = [b"SET", args[pair.0], args[pair.1], b"KEEPTTL"];
    ctx.propagate_with_value(&words[..3 + usize::from(keep_ttl)], args.shared(pair.1));
}

/// Stores a value with an expiry at `at_ms`. If that time is already past, deletes the key instead. The
/// propagated command has an absolute time; `is_absolute` says that the original command already does.
fn put_until(ctx: &mut Ctx<'_>, args: &Args<'_>, (key, index): Pair, at_ms: u64, is_absolute: bool) {
    let key = args[key];
    if ctx.db.is_expired(at_ms) {
        expire_now(ctx, key);
        return;
    }
    put(ctx, key, value(args, index), Expire::At(at_ms));
    if !is_absolute {
        let at = IntegerText::new(at_ms as i64);
        ctx.propagate_with_value(&[b"SET", key, args[index], b"PXAT", at.as_bytes()], args.shared(index));
    }
    ctx.notify(key, Class::Generic, "expire");
}
