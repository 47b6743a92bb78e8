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
use ::json::{Budget, DEPTH_MAX, Kind, Node, Path, Place, TEXT_MAX, Value};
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
type Outcomes<T> = SmallVec<Option<T>, 1>;

/// Whether the command comes from an AOF or a master.
fn is_repeated(settings: &Settings) -> bool {
    settings.expired_keys == ExpiredKeys::Keep
}

/// The `usual` budget, unless the command has been accepted before.
fn budget(settings: &Settings, usual: fn() -> Budget) -> Budget {
    if is_repeated(settings) { Budget::unlimited() } else { usual() }
}

/// The budget of a command on one document.
fn budget_on(settings: &Settings, document: &Node) -> Budget {
    let budget = budget(settings, Budget::for_running);
    budget.grant(document.value().text_len());
    budget
}

impl<'a> Target<'a> {
    fn new(settings: &Settings, key: &'a [u8], text: &'a [u8]) -> Result<Target<'a>, Error> {
        Target::within(&budget(settings, Budget::for_parsing), settings, key, text)
    }

    /// One of several, which share a budget.
    fn within(
        budget: &Budget,
        settings: &Settings,
        key: &'a [u8],
        text: &'a [u8],
    ) -> Result<Target<'a>, Error> {
        let parse = if is_repeated(settings) { Path::parse_stored } else { Path::parse };
        Ok(Target { key, path: parse(text, budget)?, text, differs: Cell::new(false) })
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
    fn select<'d>(&self, document: &'d Node, budget: &Budget) -> Result<Matches<'d>, Error> {
        let (found, differs) = self.path.select_for_write(document.value(), budget)?;
        budget.read(found.iter().map(|found| found.value.text_len()).sum())?;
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
        let budget = &budget_on(ctx.settings, document);
        let (mut room, mut outcomes) = (Room::of(document, budget), Outcomes::new());
        let (mut places, mut plans) = (SmallVec::<Place, 1>::new(), SmallVec::<(usize, P), 1>::new());
        for found in self.select(document, budget)? {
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
        let budget = &budget_on(ctx.settings, document);
        let found = self.path.select(document.value(), budget)?;

        if !self.path.is_legacy() {
            return write_values(ctx.reply, &found, budget, |value, reply| {
                if value.kind() == kind { write(value, reply) } else { reply.null() }
            });
        }
        match found.first().map(|found| found.value) {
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

/// How much a document may still grow.
struct Room<'a> {
    /// In bytes of text.
    left: usize,
    budget: &'a Budget,
    /// The value of the request has not added its share to the budget yet.
    is_first: bool,
}

impl<'a> Room<'a> {
    fn of(document: &Node, budget: &'a Budget) -> Room<'a> {
        Room { left: TEXT_MAX.saturating_sub(document.value().text_len()), budget, is_first: true }
    }

    /// Takes the memory for one more copy of what the request has brought.
    fn copy(&mut self, bytes: usize) -> Result<(), Error> {
        if std::mem::take(&mut self.is_first) {
            self.budget.grant(bytes);
        }
        Ok(self.budget.take(bytes)?)
    }

    /// Takes the room for `bytes` more, which make the document this deep.
    fn take(&mut self, bytes: usize, depth: usize) -> Result<(), Error> {
        if depth > DEPTH_MAX {
            return Err(::json::Error::too_deep().into());
        }
        self.left = self.left.checked_sub(bytes).ok_or_else(::json::Error::too_long)?;
        Ok(())
    }
}

/// The memory that a copy of `value` adds in the place of another value, in bytes.
fn copy_bytes(value: &Node) -> usize {
    value.value().memory_bytes() - size_of::<Node>()
}

/// An array with what `write` says of each value.
fn write_values(
    reply: &mut Reply,
    found: &[Match<'_, ()>],
    budget: &Budget,
    write: impl Fn(Value<'_>, &mut Reply),
) -> CommandResult {
    budget.read(found.iter().map(|found| found.value.memory_bytes()).sum())?;
    reply.array(found.len());
    for found in found {
        let before = reply.len();
        write(found.value, reply);
        budget.take(reply.len() - before)?;
    }
    Ok(())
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
