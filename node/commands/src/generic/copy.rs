//! COPY and MOVE: a value and its expiry go to another key or another database.

use bytes::Bytes;
use store::{DbIndex, StrRef, Value, ValueRef};

use crate::args::Args;
use crate::ctx::Ctx;
use crate::db::Expire;
use crate::effects::{Class, CommandResult};
use crate::error::{Error, SYNTAX};
use crate::table::Command;

const SAME_KEY: Error = Error::new("ERR source and destination objects are the same");
const NO_MOVE: Error = Error::new("ERR MOVE is not allowed in cluster mode");

/// The number of the database that a command names, and the key that it may write there.
pub fn other_database<'a>(command: &Command, args: &'a Args<'_>) -> Option<(i64, &'a [u8])> {
    match command.name {
        "move" => Some((args.integer(2).ok()?, args[1])),
        "copy" => Some((parse(args, Ok).ok()?.1?, args[2])),
        _ => None,
    }
}

/// `MOVE key db`: 1 if moved, 0 if the key does not exist here or does exist there.
pub(crate) fn move_key(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    if ctx.settings.lacks_databases(ctx.origin) {
        return Err(NO_MOVE);
    }
    let (key, db) = (args[1], ctx.settings.database(ctx.origin, args.integer(2)?)?);
    if db == ctx.db.keys.all().selected() {
        return Err(SAME_KEY);
    }
    let is_free = !ctx.db.in_database(db, |there| there.exists(key));
    let entry = is_free.then(|| ctx.db.take(key)).flatten();
    ctx.reply.integer(i64::from(entry.is_some()));
    if let Some(entry) = entry {
        ctx.wrote(key, Class::Generic, "move_from");
        ctx.db.in_database(db, |there| {
            there.put(entry);
            there.effects.notify(key, Class::New, "new");
            there.effects.wrote(key, Class::Generic, "move_to");
        });
    }
    Ok(())
}

/// `COPY source destination [DB db] [REPLACE]`: 1 if copied, 0 if the source does not exist or the destination does and
/// REPLACE is missing.
pub(crate) fn copy(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let (replace, db) = parse(args, |number| ctx.settings.database(ctx.origin, number))?;
    let (from, to, own) = (args[1], args[2], ctx.db.keys.all().selected());
    let db = db.unwrap_or(own);
    if from == to && db == own {
        return Err(SAME_KEY);
    }
    let copied =
        ctx.db.find(from).is_some() && (replace || !ctx.db.in_database(db, |there| there.exists(to)));
    if copied {
        store_copy(ctx, from, to, db, "copy_to");
    }
    ctx.reply.integer(i64::from(copied));
    Ok(())
}

/// Parses the options: whether REPLACE is among them, and the database, which `check` has accepted.
fn parse<T>(args: &Args<'_>, check: impl Fn(i64) -> Result<T, Error>) -> Result<(bool, Option<T>), Error> {
    let (mut replace, mut db, mut at) = (false, None, 3);
    while at < args.len() {
        if args.is(at, "replace") {
            replace = true;
        } else if args.is(at, "db") && at + 1 < args.len() {
            at += 1;
            db = Some(check(args.integer(at)?)?);
        } else {
            return Err(SYNTAX);
        }
        at += 1;
    }
    Ok((replace, db))
}

/// Copies `from` to the key `to` of database `db`, with the notification `event`.
pub(super) fn store_copy(ctx: &mut Ctx<'_>, from: &[u8], to: &[u8], db: DbIndex, event: &'static str) {
    let is_borrowed = ctx.db.is_borrowed(from);
    let text;

    let Some(entry) = ctx.db.peek(from) else { return };
    let expire = entry.expire_at().map_or(Expire::Clear, Expire::At);
    let value = match entry.value() {
        // Each core counts its own memory, so cores never share a buffer.
        ValueRef::String(StrRef::Blob(blob)) if is_borrowed => Value::Blob(Bytes::copy_from_slice(blob)),
        // The copy of a short string keeps the encoding `raw`.
        ValueRef::String(StrRef::Bytes(bytes)) if entry.encoding_name() == "raw" => {
            text = bytes.to_vec();
            Value::Raw(&text)
        }
        value => value.copy(),
    };
    ctx.db.in_database(db, |there| {
        there.remove(to);
        there.set(to, value, expire);
        there.effects.wrote(to, Class::Generic, event);
    });
}
