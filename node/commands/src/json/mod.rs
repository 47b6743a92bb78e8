//! The JSON commands. Documents and paths are in the crate `json`.
//!
//! A path that begins with `$` gets a reply for each value that it finds, and a null for one of the wrong type. A path of
//! the older form gets one reply, or an error. A command that fails has changed nothing.
//!
//! - `get`: whole values as replies. `set`: commands that store or remove values.
//! - `array`, `scalar`: commands for values of one type.
//!
//! Source: the replies of RedisJSON 2.8, and the documentation of Redis 8.

pub(crate) mod array;
pub(crate) mod get;
pub(crate) mod scalar;
pub(crate) mod set;

use std::cell::Cell;

use ::json::path::{Match, Matches};
use ::json::{DEPTH_MAX, Kind, Node, Path, Place, TEXT_MAX, Value};
use resp::Reply;
use smallvec::SmallVec;
use store::types::Json;

use crate::ExpiredKeys;
use crate::args::Args;
use crate::ctx::{Ctx, Settings};
use crate::effects::{Class, CommandResult};
use crate::error::Error;

const NO_KEY: Error = Error::new("ERR could not perform this operation on a key that doesn't exist");

impl From<::json::Error> for Error {
    fn from(error: ::json::Error) -> Error {
        Error::text(error.0)
    }
}

/// The key and the path of a command.
struct Target<'a> {
    key: &'a [u8],
    path: Path,
    /// The path as the client wrote it.
    text: &'a [u8],
    /// A replica or a restart may find other values with `text`.
    differs: Cell<bool>,
}

/// For each value that a path has found: what came of it, or `None` if it has the wrong type.
type Outcomes<T> = SmallVec<[Option<T>; 1]>;

impl<'a> Target<'a> {
    fn new(settings: &Settings, key: &'a [u8], text: &'a [u8]) -> Result<Target<'a>, Error> {
        let is_repeated = settings.expired_keys == ExpiredKeys::Keep;
        let parse = if is_repeated { Path::parse_stored } else { Path::parse };
        Ok(Target { key, path: parse(text)?, text, differs: Cell::new(false) })
    }

    /// The first two arguments. The path may be left out.
    fn of(settings: &Settings, args: &Args<'a>) -> Result<Target<'a>, Error> {
        Target::new(settings, args[1], args.get(2).copied().unwrap_or(b"."))
    }

    /// The error for a path that finds nothing, or with `other_cause` nothing of the right type.
    fn not_found(&self, other_cause: &str) -> Error {
        let (start, text) = match self.text {
            b"." => ("$", &b""[..]),
            text if !self.path.is_legacy() => ("", text),
            text => (if text.starts_with(b".") { "$" } else { "$." }, text),
        };
        let or = if other_cause.is_empty() { "" } else { " or " };
        Error::text(format!(
            "ERR Path '{start}{}' does not exist{or}{other_cause}",
            String::from_utf8_lossy(text)
        ))
    }

    /// The values that a write changes.
    fn select<'d>(&self, document: &'d Node) -> Result<Matches<'d>, Error> {
        let (found, differs) = self.path.select_for_write(document.value())?;
        self.differs.update(|before| before || differs);
        Ok(found)
    }

    fn wrote(&self, ctx: &mut Ctx<'_>, event: &'static str) {
        ctx.wrote(self.key, Class::Module, event);
        if self.differs.get() {
            propagate_document(ctx, self.key);
        }
    }

    /// Changes the values that the path finds. `plan` looks at each first, and may refuse the whole command.
    fn change<P, R>(
        &self,
        ctx: &mut Ctx<'_>,
        event: &'static str,
        mut plan: impl FnMut(&Match<'_>, &mut Room) -> Result<Option<P>, Error>,
        mut apply: impl FnMut(&mut Node, &P) -> R,
    ) -> Result<Outcomes<R>, Error> {
        let document = ctx.db.write::<Json>(self.key)?.ok_or(NO_KEY)?;
        let (mut room, mut outcomes) = (Room::of(document), Outcomes::new());
        let (mut places, mut plans) = (SmallVec::<[Place; 1]>::new(), SmallVec::<[(usize, P); 1]>::new());
        for found in self.select(document)? {
            if let Some(planned) = plan(&found, &mut room)? {
                plans.push((outcomes.len(), planned));
                places.push(found.place);
            }
            outcomes.push(None);
        }
        document.edit(&places, |at, node| outcomes[plans[at].0] = Some(apply(node, &plans[at].1)));
        if !places.is_empty() {
            self.wrote(ctx, event);
        }
        Ok(outcomes)
    }

    /// Writes the reply of a change. A path of the older form gets the last outcome, or an error with `other_cause`.
    fn reply<R>(
        &self,
        reply: &mut Reply,
        outcomes: &[Option<R>],
        other_cause: &str,
        write: impl Fn(&R, &mut Reply),
    ) -> CommandResult {
        if self.path.is_legacy() {
            write(outcomes.iter().flatten().last().ok_or_else(|| self.not_found(other_cause))?, reply);
        } else {
            write_each(reply, outcomes.iter().map(Option::as_ref), write);
        }
        Ok(())
    }

    /// Replies with what `write` says of each value of this `kind`. For a path of the older form it looks only at the
    /// first value, and `otherwise` says what to do if that is missing or of another kind.
    fn read(
        &self,
        ctx: &mut Ctx<'_>,
        kind: Kind,
        write: impl Fn(Value<'_>, &mut Reply),
        otherwise: impl Fn(Option<Kind>) -> Option<Error>,
    ) -> CommandResult {
        let Some(document) = ctx.db.read::<Json>(self.key)? else {
            return self.path.is_legacy().then(|| ctx.reply.null()).ok_or(NO_KEY);
        };
        let found = self.path.select(document.value())?;
        let mut values = found.iter().map(|found| found.value);
        if !self.path.is_legacy() {
            write_each(ctx.reply, values.map(|value| (value.kind() == kind).then_some(value)), write);
            return Ok(());
        }
        match values.next() {
            Some(value) if value.kind() == kind => write(value, ctx.reply),
            other => otherwise(other.map(Value::kind)).map_or(Ok(()), Err).map(|()| ctx.reply.null())?,
        }
        Ok(())
    }
}

/// Propagates the result of a write instead of its path, so that all versions get the same.
fn propagate_document(ctx: &mut Ctx<'_>, key: &[u8]) {
    if ctx.db.effects.recording {
        match ctx.db.peek(key).and_then(|entry| entry.get::<Json>()).map(|it| it.value().text().into_owned())
        {
            Some(text) => ctx.propagate_as(&[b"JSON.SET", key, b"$", text.as_bytes()]),
            None => ctx.propagate_as_deletion(key),
        }
    }
}

/// By how many bytes the text of a document may still grow.
struct Room(usize);

impl Room {
    fn of(document: &Node) -> Room {
        Room(TEXT_MAX.saturating_sub(document.value().text_len()))
    }

    /// Takes the room for `bytes` more, which make the document this deep.
    fn take(&mut self, bytes: usize, depth: usize) -> Result<(), Error> {
        if depth > DEPTH_MAX {
            return Err(::json::Error::too_deep().into());
        }
        self.0 = self.0.checked_sub(bytes).ok_or_else(::json::Error::too_long)?;
        Ok(())
    }
}

/// An array with a null for each `None`.
fn write_each<T>(
    reply: &mut Reply,
    items: impl ExactSizeIterator<Item = Option<T>>,
    write: impl Fn(T, &mut Reply),
) {
    reply.array(items.len());
    for item in items {
        match item {
            Some(item) => write(item, reply),
            None => reply.null(),
        }
    }
}

fn write_count(count: &usize, reply: &mut Reply) {
    reply.integer(*count as i64);
}

fn wrong_type(expected: &str, found: &str) -> Error {
    Error::text(format!("WRONGTYPE wrong type of path value - expected {expected} but found {found}"))
}

fn integer(args: &Args<'_>, index: usize) -> Result<i64, Error> {
    args.integer(index).map_err(|_| Error::new("Couldn't parse as integer"))
}
