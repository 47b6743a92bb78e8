//! The hash commands.
//!
//! Fields can have an expiry of their own. An expired field is invisible to all commands at once: they pass the current
//! time to the store, which skips expired fields. Active expiry frees them later. Only HLEN counts expired fields too,
//! as in Redis, because counting live ones requires a scan of the hash.

mod expire;
mod get_set_ex;
mod number;
mod random;
mod read;
#[cfg(test)]
mod tests;
mod write;

use store::types::Hash;

use crate::args::Args;
use crate::ctx::Ctx;
use crate::effects::Class;
use crate::error::{Error, SYNTAX};

pub(crate) use expire::{
    hexpire, hexpireat, hexpiretime, hpersist, hpexpire, hpexpireat, hpexpiretime, hpttl, httl,
};
pub(crate) use get_set_ex::{hgetex, hsetex};
pub(crate) use number::{hincrby, hincrbyfloat};
pub(crate) use random::hrandfield;
pub(crate) use read::{hexists, hget, hgetall, hkeys, hlen, hmget, hscan, hstrlen, hvals};
pub(crate) use write::{hdel, hgetdel, hmset, hset, hsetnx};

/// The number of fields given does not match `numfields`.
const FIELD_COUNT: Error =
    Error::new("ERR numfields should be greater than 0 and match the provided number of fields");

/// Whether `hash` has, or had, fields with an expiry. The effect of a command then depends on the time, so a
/// deterministic form of it is propagated.
fn has_field_expiry(hash: &Hash) -> bool {
    hash.next_expiry().is_some()
}

/// Reports a change of `fields` and sends the notification `event`.
#[inline]
fn wrote(
    ctx: &mut Ctx<'_>,
    key: &[u8],
    event: &'static str,
    fields: impl IntoIterator<Item: AsRef<[u8]>, IntoIter: ExactSizeIterator>,
) {
    let fields = fields.into_iter();
    ctx.wrote_elements(key, Class::Hash, event, fields.len());
    ctx.db.effects.name_fields(fields);
}

/// Sends a notification about `fields` without reporting a change.
fn notify(ctx: &mut Ctx<'_>, key: &[u8], event: &'static str, fields: impl IntoIterator<Item: AsRef<[u8]>>) {
    ctx.notify(key, Class::Hash, event);
    ctx.db.effects.name_fields(fields);
}

/// The fields of field-value pairs.
fn fields_of<'a>(pairs: &[[&'a [u8]; 2]]) -> impl ExactSizeIterator<Item = &'a [u8]> {
    pairs.iter().map(|[field, _]| *field)
}

/// The position of the keyword `FIELDS` at `from` or later, if at least one argument follows it.
fn fields_keyword(args: &Args<'_>, from: usize) -> Option<usize> {
    (from..args.len().saturating_sub(1)).find(|&at| args.is(at, "fields"))
}

/// The command with its options before `FIELDS` (at `at`), if some follow the fields. Redis 8.4 allows that, and passes
/// such commands on to its replicas.
fn options_first<'a>(args: &Args<'a>, at: usize, width: usize) -> Option<Vec<&'a [u8]>> {
    const OPTIONS: [&str; 12] =
        ["nx", "xx", "gt", "lt", "fnx", "fxx", "ex", "px", "exat", "pxat", "keepttl", "persist"];
    let end = usize::try_from(args.integer(at + 1).ok()?).ok()?.checked_mul(width)?.checked_add(at + 2)?;
    let has_options = OPTIONS.iter().any(|option| args.is(end, option));
    (has_options && !(end..args.len()).any(|i| args.is(i, "fields")))
        .then(|| [&args[..at], &args[end..], &args[at..end]].concat())
}

/// The arguments after `FIELDS numfields`, with `FIELDS` at position `at`. Each field takes `width` arguments.
fn counted_fields<'a>(args: &Args<'a>, at: usize, width: usize) -> Result<Vec<&'a [u8]>, Error> {
    let announced = usize::try_from(args.integer(at + 1)?).ok();
    let fields = &args[at + 2..];
    let fits = announced.is_some_and(|count| count > 0 && count.checked_mul(width) == Some(fields.len()));
    if fits { Ok(fields.to_vec()) } else { Err(FIELD_COUNT) }
}

/// The fields of `command key FIELDS numfields field [field ...]`, which has no options before `FIELDS`.
fn plain_fields<'a>(args: &Args<'a>) -> Result<Vec<&'a [u8]>, Error> {
    if args.is(2, "fields") { counted_fields(args, 2, 1) } else { Err(SYNTAX) }
}
