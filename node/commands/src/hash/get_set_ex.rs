//! HGETEX and HSETEX: read or set values and expiry of fields in one command.

use resp::IntegerText;
use store::types::Hash;
use store::types::hash::Expiry;

use super::expire::{propagate_delete, propagate_expiry, propagate_persist, report_expired, unix_ms};
use super::read::reply_value;
use super::{FIELD_COUNT, counted_fields, fields_keyword, fields_of, notify, options_first, wrote};
use crate::args::Args;
use crate::ctx::Ctx;
use crate::effects::{Class, CommandResult};
use crate::error::{Error, SYNTAX};
use crate::expiry::Timing;

/// The options between the key and `FIELDS`.
#[derive(Default)]
struct Options {
    /// NX, XX: whether the key must exist.
    key_exists: Option<bool>,
    /// FNX, FXX: whether all fields must exist.
    fields_exist: Option<bool>,
    keep_ttl: bool,
    persist: bool,
    /// The unit of the expiry, and the index of its argument.
    expiry: Option<(Timing, usize)>,
}

/// The command that the options belong to.
#[derive(Clone, Copy, PartialEq)]
enum CommandKind {
    Get,
    Set,
}

impl Options {
    /// Parses the options up to `end`.
    fn parse(args: &Args<'_>, end: usize, of: CommandKind) -> Result<Options, Error> {
        let mut options = Options::default();
        let mut at = 2;
        while at < end {
            let untimed = options.expiry.is_none();
            if let Some(timing) = Timing::of_option(args, at).filter(|_| at + 1 < end) {
                // An option may be repeated; its last value counts.
                let same = options.expiry.is_none_or(|(other, _)| other == timing);
                if !same || options.keep_ttl || options.persist {
                    return Err(SYNTAX);
                }
                at += 1;
                options.expiry = Some((timing, at));
            } else if of == CommandKind::Get && args.is(at, "persist") && untimed {
                options.persist = true;
            } else if of == CommandKind::Set && args.is(at, "keepttl") && untimed {
                options.keep_ttl = true;
            } else if of == CommandKind::Set && (args.is(at, "nx") || args.is(at, "xx")) {
                set_condition(&mut options.key_exists, args.is(at, "xx"))?;
            } else if of == CommandKind::Set && (args.is(at, "fnx") || args.is(at, "fxx")) {
                set_condition(&mut options.fields_exist, args.is(at, "fxx"))?;
            } else {
                return Err(SYNTAX);
            }
            at += 1;
        }
        Ok(options)
    }

    /// The new expiry of the fields, unix ms.
    fn expiry_ms(&self, args: &Args<'_>, now: u64, command: &str) -> Result<Option<u64>, Error> {
        self.expiry.map(|(timing, index)| unix_ms(args, index, timing, now, command)).transpose()
    }

    /// Whether the condition on the key (NX, XX) holds.
    fn allow_key(&self, exists: bool) -> bool {
        self.key_exists.is_none_or(|wanted| wanted == exists)
    }

    /// Whether the condition on the fields (FNX, FXX) holds.
    fn allow_fields(&self, hash: Option<&Hash>, pairs: &[[&[u8]; 2]], now: u64) -> bool {
        let is_there = |field: &[u8]| hash.is_some_and(|hash| hash.get(field, now).is_some());
        self.fields_exist.is_none_or(|wanted| pairs.iter().all(|[field, _]| is_there(field) == wanted))
    }
}

/// Sets a condition. Its opposite must not have been given before.
fn set_condition(option: &mut Option<bool>, wanted: bool) -> Result<(), Error> {
    if option.is_some_and(|before| before != wanted) {
        return Err(SYNTAX);
    }
    *option = Some(wanted);
    Ok(())
}

/// `HGETEX key [EX seconds | PX ms | EXAT unix-s | PXAT unix-ms | PERSIST] FIELDS numfields field
/// [field ...]`.
pub(crate) fn hgetex(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let fields_at = fields_keyword(args, 2).ok_or(FIELD_COUNT)?;
    if let Some(words) = options_first(args, fields_at, 1) {
        return hgetex(ctx, &Args::new(&words));
    }
    let options = Options::parse(args, fields_at, CommandKind::Get)?;
    let fields = counted_fields(args, fields_at, 1)?;
    let (key, now) = (args[1], ctx.field_time_ms());
    let at = options.expiry_ms(args, ctx.now_ms(), "hgetex");
    let (mut hash, at) = (ctx.db.write::<Hash>(key)?, at?);
    let over = at.is_some_and(|at| at <= now);
    let mut changed = Vec::new();
    ctx.reply.array(fields.len());
    for field in fields {
        reply_value(ctx.reply, hash.as_ref().and_then(|hash| hash.get(field, now)));
        let Some(hash) = hash.as_mut() else { continue };
        let done = match at {
            Some(_) if over => hash.remove(field, now),
            Some(_) => hash.set_expiry(field, at, now),
            None => {
                let timed = hash.get(field, now).is_some_and(|found| found.expiry.is_some());
                options.persist && timed && hash.set_expiry(field, None, now)
            }
        };
        if done {
            changed.push(field);
        }
    }
    if changed.is_empty() {
        return Ok(());
    }
    let event = match at {
        Some(_) if over => {
            report_expired(ctx, key, &changed);
            "hexpired"
        }
        Some(at) => {
            propagate_expiry(ctx, key, at, &changed);
            ctx.db.mark_field_expiry(key);
            "hexpire"
        }
        None => {
            propagate_persist(ctx, key, &changed);
            "hpersist"
        }
    };
    wrote(ctx, key, event, changed);
    ctx.db.remove_if_empty::<Hash>(key);
    Ok(())
}

/// `HSETEX key [NX | XX] [FNX | FXX] [EX seconds | PX ms | EXAT unix-s | PXAT unix-ms | KEEPTTL] FIELDS numfields field
/// value [field value ...]`: 1 if all fields were set, 0 if a condition did not hold.
pub(crate) fn hsetex(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let fields_at = fields_keyword(args, 2).ok_or(FIELD_COUNT)?;
    if let Some(words) = options_first(args, fields_at, 2) {
        return hsetex(ctx, &Args::new(&words));
    }
    let options = Options::parse(args, fields_at, CommandKind::Set)?;
    let words = counted_fields(args, fields_at, 2)?;
    let pairs = words.as_chunks::<2>().0;
    let (key, now) = (args[1], ctx.field_time_ms());
    let at = options.expiry_ms(args, ctx.now_ms(), "hsetex");
    let hash = ctx.db.write::<Hash>(key)?;
    // Same order as Valkey: if the condition on the key fails, an invalid expiry is not reported.
    if !options.allow_key(hash.is_some()) {
        ctx.reply.integer(0);
        return Ok(());
    }
    let at = at?;
    if !options.allow_fields(hash.as_deref(), pairs, now) {
        ctx.reply.integer(0);
        return Ok(());
    }
    match at {
        Some(at) if at <= now => delete_expired(ctx, key, pairs)?,
        _ => set_alive(ctx, key, pairs, &options, at)?,
    }
    ctx.reply.integer(1);
    Ok(())
}

/// Handles an expiry time in the past: the fields are deleted.
fn delete_expired(ctx: &mut Ctx<'_>, key: &[u8], pairs: &[[&[u8]; 2]]) -> CommandResult {
    let now = ctx.field_time_ms();
    let hash = ctx.db.write::<Hash>(key)?;
    let was_there = hash.is_some();
    let deleted: Vec<&[u8]> = match hash {
        Some(hash) => fields_of(pairs).filter(|field| hash.remove(field, now)).collect(),
        None => Vec::new(),
    };
    if deleted.is_empty() {
        notify(ctx, key, "hset", fields_of(pairs));
    } else {
        report_expired(ctx, key, &deleted);
        wrote(ctx, key, "hset", fields_of(pairs));
    }
    notify(ctx, key, "hexpire", fields_of(pairs));
    notify(ctx, key, "hexpired", fields_of(pairs));
    if !was_there {
        ctx.notify(key, Class::Generic, "del");
    }
    ctx.db.remove_if_empty::<Hash>(key);
    Ok(())
}

fn set_alive(
    ctx: &mut Ctx<'_>,
    key: &[u8],
    pairs: &[[&[u8]; 2]],
    options: &Options,
    at: Option<u64>,
) -> CommandResult {
    let (now, limits) = (ctx.field_time_ms(), &ctx.settings.limits);
    let expiry = match at {
        Some(at) => Expiry::At(at),
        None if options.keep_ttl => Expiry::Keep,
        None => Expiry::Never,
    };
    let hash = ctx.db.write_or_create::<Hash>(key)?;
    hash.convert_for_len(pairs.len(), limits);
    let mut expired: Vec<&[u8]> = Vec::new();
    for [field, value] in pairs {
        if hash.has_expired(field, now) {
            expired.push(field);
        }
        hash.set(field, value, expiry, now, limits);
    }
    propagate_set(ctx, key, pairs, options, at, &expired);
    if !expired.is_empty() {
        notify(ctx, key, "hexpired", expired);
    }
    wrote(ctx, key, "hset", fields_of(pairs));
    if at.is_some() {
        ctx.db.mark_field_expiry(key);
        notify(ctx, key, "hexpire", fields_of(pairs));
    }
    Ok(())
}

/// Propagates the command with an absolute time and without conditions. With KEEPTTL, a field that had expired here
/// must not get its old expiry back on the replica.
fn propagate_set(
    ctx: &mut Ctx<'_>,
    key: &[u8],
    pairs: &[[&[u8]; 2]],
    options: &Options,
    at: Option<u64>,
    expired: &[&[u8]],
) {
    let stale = options.keep_ttl && !expired.is_empty();
    if stale {
        propagate_delete(ctx, key, expired);
    }
    let (time, count) = (at.map(|at| IntegerText::new(at as i64)), IntegerText::new(pairs.len() as i64));
    let mut words: Vec<&[u8]> = vec![b"HSETEX", key];
    match &time {
        Some(time) => words.extend([b"PXAT", time.as_bytes()]),
        None if options.keep_ttl => words.push(b"KEEPTTL"),
        None => {}
    }
    words.extend([b"FIELDS", count.as_bytes()]);
    words.extend(pairs.as_flattened());
    ctx.propagate_as(&words);
    // If those were all its fields, the replica has deleted the key.
    if stale && let Some(at) = ctx.db.peek(key).and_then(|entry| entry.expire_at()) {
        ctx.propagate_as(&[b"PEXPIREAT", key, IntegerText::new(at as i64).as_bytes()]);
    }
}
