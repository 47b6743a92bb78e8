//! Parts of strings: reading, appending and overwriting.

use std::ops::Range;

use store::types::int::IntText;
use store::{EMBED_MAX, StrRef, Value};

use super::value;
use crate::args::Args;
use crate::ctx::Ctx;
use crate::db::Expire;
use crate::effects::{Class, CommandResult};
use crate::error::{Error, STRING_TOO_LONG, WRONG_TYPE};

const BAD_OFFSET: Error = Error::new("ERR offset is out of range");

/// `STRLEN key`.
pub(crate) fn strlen(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let len = ctx.db.read_string(args[1])?.map_or(0, |string| string.len());
    ctx.reply.integer(len as i64);
    Ok(())
}

/// `SUBSTR key start end`: the old name of GETRANGE.
pub(crate) fn substr(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    getrange(ctx, args)
}

/// `GETRANGE key start end`: both inclusive, counted from the end if negative.
pub(crate) fn getrange(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let (start, end) = (args.integer(2)?, args.integer(3)?);
    let Some(string) = ctx.db.read_string(args[1])? else {
        ctx.reply.bulk(b"");
        return Ok(());
    };
    let len = string.len() as i64;
    let from_end = |index: i64| if index < 0 { (len + index).max(0) } else { index };
    let (first, last) = (from_end(start), from_end(end).min(len - 1));
    if first > last || (start < 0 && end < 0 && start > end) {
        ctx.reply.bulk(b"");
        return Ok(());
    }
    let range = first as usize..last as usize + 1;
    match string {
        // A write copies the whole string while a reply shares any of it.
        StrRef::Blob(blob) if range.len() >= blob.len() / 2 => ctx.reply.blob(&blob.slice(range)),
        _ => ctx.reply.bulk(&string.as_bytes(&mut IntText::default())[range]),
    }
    Ok(())
}

/// `APPEND key value`: replies with the new length.
pub(crate) fn append(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let (key, added) = (args[1], args[2]);
    let len = match string_len(ctx, key)? {
        None => {
            ctx.db.set(key, value(args, 2), Expire::Clear);
            added.len()
        }
        Some(old) => {
            let len = checked_len(ctx, old, added.len())?;
            edit(ctx, key, Some(old), len, None, |bytes| bytes[old..].copy_from_slice(added));
            len
        }
    };
    ctx.wrote(key, Class::String, "append");
    ctx.reply.integer(len as i64);
    Ok(())
}

/// `SETRANGE key offset value`: replies with the new length. Bytes between the old end and the offset are set to zero.
pub(crate) fn setrange(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let (key, patch) = (args[1], args[3]);
    let offset = usize::try_from(args.integer(2)?).map_err(|_| BAD_OFFSET)?;
    let old = string_len(ctx, key)?;
    let mut len = old.unwrap_or(0);
    if !patch.is_empty() {
        let end = checked_len(ctx, offset, patch.len())?;
        len = len.max(end);
        edit(ctx, key, old, len, Some(offset..end), |bytes| bytes[offset..end].copy_from_slice(patch));
        ctx.wrote(key, Class::String, "setrange");
    }
    ctx.reply.integer(len as i64);
    Ok(())
}

/// The length of the string at `key`, for a command that will change it. Counts neither as a lookup nor as a use.
pub(crate) fn string_len(ctx: &mut Ctx<'_>, key: &[u8]) -> Result<Option<usize>, Error> {
    let string = ctx.db.peek(key).map(|entry| entry.string().ok_or(WRONG_TYPE)).transpose()?;
    Ok(string.map(|string| string.len()))
}

/// Extends the string at `key` with zeros to `len` bytes and edits its `changed` bytes in place. `old` is its current
/// length, or `None` if the key does not exist.
pub(crate) fn edit<R>(
    ctx: &mut Ctx<'_>,
    key: &[u8],
    old: Option<usize>,
    len: usize,
    changed: impl IntoIterator<Item = Range<usize>>,
    change: impl FnOnce(&mut [u8]) -> R,
) -> R {
    if old.is_some() {
        return ctx.db.edit_string(key, len, changed, change).expect("the key was there a moment ago");
    }
    let mut bytes = vec![0; len];
    let result = change(&mut bytes);
    set_raw(ctx, key, bytes);
    result
}

/// Stores a string that a command computed. Its encoding is `raw` at any length, as in Redis.
pub(crate) fn set_raw(ctx: &mut Ctx<'_>, key: &[u8], bytes: Vec<u8>) {
    let value = if bytes.len() > EMBED_MAX { Value::Blob(bytes.into()) } else { Value::Raw(&bytes) };
    ctx.db.set(key, value, Expire::Clear);
}

/// `len + added`, or an error if that exceeds the maximum length of a string.
fn checked_len(ctx: &Ctx<'_>, len: usize, added: usize) -> Result<usize, Error> {
    let total = len.checked_add(added).filter(|total| *total <= ctx.settings.string_limit());
    total.ok_or(STRING_TOO_LONG)
}
