//! The commands for arrays in documents.

use ::json::path::Match;
use ::json::{Kind, Layout, Node, Value};
use resp::Reply;

use super::get::Format;
use super::{NO_KEY, Room, Target, copy_bytes, integer, write_count, wrong_type};
use crate::args::Args;
use crate::ctx::Ctx;
use crate::effects::CommandResult;
use crate::error::{Error, wrong_arity};

const NO_ARRAY: &str = "not an array";

/// A negative index counts from the end.
fn from_start(index: i64, len: usize) -> i64 {
    if index < 0 { index + len as i64 } else { index }
}

/// The nearest index that an array of `len` elements has, or 0.
fn nearest(index: i64, len: usize) -> usize {
    from_start(index, len).min(len as i64 - 1).max(0) as usize
}

/// JSON.ARRAPPEND key path value [value ...]
pub(crate) fn append(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    add(ctx, &Target::of(ctx.settings, args)?, None, &args[3..], "json.arrappend")
}

/// JSON.ARRINSERT key path index value [value ...]
pub(crate) fn insert(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    add(ctx, &Target::of(ctx.settings, args)?, Some(integer(args, 3)?), &args[4..], "json.arrinsert")
}

fn add(
    ctx: &mut Ctx<'_>,
    target: &Target<'_>,
    index: Option<i64>,
    texts: &[&[u8]],
    event: &'static str,
) -> CommandResult {
    let elements = texts.iter().map(|text| Node::parse(text)).collect::<Result<Vec<_>, _>>()?;
    let bytes = elements.iter().map(|element| element.value().text_len() + 1).sum();
    let memory =
        elements.iter().map(|element| copy_bytes(element) + 1).sum::<usize>() + size_of_val(&elements[1..]);
    let depth = 1 + elements.iter().map(|element| element.value().depth()).max().unwrap_or(0);
    let plan = |found: &Match<'_>, room: &mut Room| {
        if found.value.kind() != Kind::Array {
            return Ok(None);
        }
        if index.is_some_and(|index| index.unsigned_abs() > found.value.count() as u64) {
            return Err(Error::new("ERR index out of bounds"));
        }
        room.copy(memory)?;
        room.take(bytes, found.place.len() + depth).map(Some)
    };
    let lengths = target.change(ctx, event, plan, |array, ()| {
        let array = array.open();
        array.insert(
            index.map_or(array.count(), |index| from_start(index, array.count()) as usize),
            &elements,
        );
        array.count()
    })?;
    target.reply(ctx.reply, &lengths, NO_ARRAY, write_count)
}

fn arrays(found: &Match<'_>, _: &mut Room) -> Result<Option<()>, Error> {
    Ok((found.value.kind() == Kind::Array).then_some(()))
}

/// JSON.ARRPOP key [FORMAT format] [path [index]]
pub(crate) fn pop(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let has_format = args.is(2, "format") && args.len() > 3;
    let format = if has_format { Format::parse(args, 3, "strings", ctx.reply.proto)? } else { Format::Text };
    let at = if has_format { 4 } else { 2 };
    let target = Target::new(ctx.settings, args[1], args.get(at).copied().unwrap_or(b"."))?;
    let index = if args.len() > at + 1 { integer(args, at + 1)? } else { -1 };
    if target.path.is_legacy() && format != Format::Text {
        return Err(Error::new("Legacy paths are supported only with FORMAT STRINGS"));
    }
    let popped = target.change(ctx, "json.arrpop", arrays, |array, ()| {
        let array = array.open();
        (array.count() > 0).then(|| array.remove(nearest(index, array.count())))
    })?;
    target.reply(ctx.reply, &popped, NO_ARRAY, |element, reply| match element {
        Some(element) => format.write(element.value(), Layout::default(), reply),
        None => reply.null(),
    })
}

/// JSON.ARRTRIM key path start stop
pub(crate) fn trim(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let (target, start, stop) = (Target::of(ctx.settings, args)?, integer(args, 3)?, integer(args, 4)?);
    let lengths = target.change(ctx, "json.arrtrim", arrays, |array, ()| {
        let array = array.open();
        let (start, end) =
            (from_start(start, array.count()).max(0) as usize, nearest(stop, array.count()) + 1);
        array.trim(if start < end && array.count() > 0 { start..end } else { 0..0 });
        array.count()
    })?;
    target.reply(ctx.reply, &lengths, NO_ARRAY, write_count)
}

/// JSON.ARRLEN key [path]
pub(crate) fn len(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let target = Target::of(ctx.settings, args)?;
    let write = |array: Value<'_>, reply: &mut Reply| write_count(&array.count(), reply);
    target.read(ctx, Kind::Array, write, |kind| Some(target.not_found(kind.map_or("", |_| NO_ARRAY))))
}

/// JSON.ARRINDEX key path value [start [stop]]
pub(crate) fn index(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    if args.len() > 6 {
        return Err(wrong_arity("json.arrindex"));
    }
    let bound = |at: usize| if args.len() > at { integer(args, at) } else { Ok(0) };
    let (target, start, stop, wanted) =
        (Target::of(ctx.settings, args)?, bound(4)?, bound(5)?, Node::parse(args[3])?);
    let write = |array: Value<'_>, reply: &mut Reply| {
        let len = array.count();
        let end = if stop == 0 { len } else { from_start(stop, len).max(0) as usize };
        let mut elements = array.children().enumerate().take(end).skip(nearest(start, len));
        reply.integer(
            elements.find(|(_, (_, element))| element.equals(wanted.value())).map_or(-1, |(at, _)| at as i64),
        );
    };
    let otherwise = |kind: Option<Kind>| {
        Some(kind.map_or_else(|| target.not_found(""), |kind| wrong_type("array", kind.name())))
    };
    let outcome =
        if ctx.db.exists(target.key) { target.read(ctx, Kind::Array, write, otherwise) } else { Err(NO_KEY) };
    outcome.map_err(|error| if error == NO_KEY { target.not_found("") } else { error })
}
