//! JSON.GET, MGET, RESP, TYPE, OBJKEYS, OBJLEN and DEBUG MEMORY.

use std::collections::BTreeSet;

use ::json::path::Matches;
use ::json::{Budget, Kind, Layout, Node, Path, TEXT_MAX, Value, quote, unquote};
use resp::{Proto, Reply};
use store::types::Json;

use super::{NO_KEY, Target, budget_on, write_count, write_each, write_values, wrong_type};
use crate::args::Args;
use crate::ctx::Ctx;
use crate::effects::CommandResult;
use crate::error::{Error, wrong_arity};

/// The option FORMAT: how a value becomes a reply.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    /// As text.
    Text,
    /// EXPAND1: as text, except for numbers, booleans and null.
    Scalars,
    /// EXPAND: as the types of RESP3.
    Expanded,
}

impl Format {
    /// The format with the name at `index`. The command calls [`Format::Text`] by the name `text`.
    pub(super) fn parse(args: &Args<'_>, index: usize, text: &str, proto: Proto) -> Result<Format, Error> {
        if proto != Proto::Resp3 {
            return Err(Error::new("ERR FORMAT argument is not supported on RESP2"));
        }
        let all = [(text, Format::Text), ("expand1", Format::Scalars), ("expand", Format::Expanded)];
        let found = all.into_iter().find(|(name, _)| args.is(index, name));
        found.map(|(_, format)| format).ok_or(Error::new("ERR wrong reply format"))
    }

    pub(super) fn write(self, value: Value<'_>, layout: Layout<'_>, reply: &mut Reply) {
        match (self, value.kind()) {
            (Format::Scalars | Format::Expanded, Kind::Null) => reply.null(),
            (Format::Scalars | Format::Expanded, Kind::Boolean) => {
                reply.boolean(value.as_bool() == Some(true))
            }
            (Format::Scalars | Format::Expanded, Kind::Integer | Kind::Float)
            | (Format::Expanded, Kind::String) => write_resp(value, reply),
            (Format::Expanded, kind) => {
                if kind == Kind::Object {
                    reply.map(value.count())
                } else {
                    reply.array(value.count())
                }
                write_children(value, reply, |child, reply| self.write(child, layout, reply));
            }
            _ => {
                let mut text = String::with_capacity(value.text_len());
                layout.write(value, 0, &mut text);
                reply.bulk(text.as_bytes());
            }
        }
    }
}

fn write_children(value: Value<'_>, reply: &mut Reply, write: impl Fn(Value<'_>, &mut Reply)) {
    for (name, child) in value.children() {
        if !name.is_empty() {
            reply.bulk(unquote(name).as_bytes());
        }
        write(child, reply);
    }
}

/// A value in the form of JSON.RESP.
pub(super) fn write_resp(value: Value<'_>, reply: &mut Reply) {
    match (value.kind(), value.as_number()) {
        (_, Some(number)) => match number.as_i64() {
            Some(integer) => reply.integer(integer),
            None => reply.double(number.as_f64()),
        },
        (Kind::Boolean, _) => reply.simple(&value.text()),
        (Kind::String, _) => reply.bulk(value.as_str().unwrap_or_default().as_bytes()),
        (kind @ (Kind::Array | Kind::Object), _) => {
            reply.array(1 + value.count() * if kind == Kind::Object { 2 } else { 1 });
            reply.simple(if kind == Kind::Object { "{" } else { "[" });
            write_children(value, reply, write_resp);
        }
        _ => reply.null(),
    }
}

/// Finds values for a reply, and refuses more of them than `room` bytes of text.
fn select<'a>(
    path: &Path,
    document: &'a Node,
    room: &mut usize,
    budget: &Budget,
) -> Result<Matches<'a, ()>, Error> {
    let mut found = path.select(document.value(), budget)?;
    found.truncate(if path.is_legacy() { 1 } else { usize::MAX });
    let bytes = found.iter().map(|found| found.value.text_len()).sum();
    *room = room.checked_sub(bytes).ok_or_else(::json::Error::too_long)?;
    Ok(found)
}

/// The text for one path: an array of its values, or for the older form the first value.
fn write_text(
    target: &Target<'_>,
    document: &Node,
    layout: Layout<'_>,
    level: usize,
    budget: &Budget,
    out: &mut String,
) -> CommandResult {
    let mut room = TEXT_MAX.saturating_sub(out.len());
    let found = select(&target.path, document, &mut room, budget)?;
    out.reserve(found.first().map_or(0, |first| first.value.text_len() + 2));
    if target.path.is_legacy() {
        layout.write(found.first().ok_or_else(|| target.not_found(""))?.value, level, out);
    } else {
        let values = found.iter().map(|found| ("", found.value));
        layout.write_list(['[', ']'], values, level, out, |value, out| layout.write(value, level + 1, out));
    }
    // The brackets around a whole document do not count.
    if out.len() > TEXT_MAX + 2 { Err(::json::Error::too_long().into()) } else { Ok(()) }
}

/// JSON.GET key [INDENT text] [NEWLINE text] [SPACE text] [FORMAT format] [path ...]
pub(crate) fn get(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let (mut layout, mut format, mut texts) = (Layout::default(), Format::Text, Vec::new());
    let mut indexes = 2..args.len();
    while let Some(at) = indexes.next() {
        let parts =
            [("indent", &mut layout.indent), ("newline", &mut layout.newline), ("space", &mut layout.space)];
        let mut next = || indexes.next().ok_or_else(|| wrong_arity("json.get"));
        if let Some((_, part)) = parts.into_iter().find(|(name, _)| args.is(at, name)) {
            *part = str::from_utf8(args[next()?]).map_err(|_| Error::new("ERR the option is not UTF-8"))?;
        } else if args.is(at, "format") {
            format = Format::parse(args, next()?, "string", ctx.reply.proto)?;
        } else if !args.is(at, "noescape") {
            texts.push(args[at]);
        }
    }
    let texts: &[&[u8]] = if texts.is_empty() { &[b"."] } else { &texts };
    let parsing = &Budget::for_parsing();
    let mut targets = texts
        .iter()
        .map(|text| Target::within(parsing, ctx.settings, args[1], text))
        .collect::<Result<Vec<_>, _>>()?;
    let Some(document) = ctx.db.read::<Json>(args[1])? else {
        ctx.reply.null();
        return Ok(());
    };
    if format != Format::Text || targets.iter().any(|target| !target.path.is_legacy()) {
        targets.iter_mut().for_each(|target| target.path.end_legacy());
    }
    let budget = &budget_on(ctx.settings, document);
    if format == Format::Text {
        ctx.reply.bulk(text_of(&targets, document, layout, budget)?.as_bytes());
        return Ok(());
    }
    let mut room = TEXT_MAX;
    ctx.reply.array(targets.len());
    for target in &targets {
        let found = select(&target.path, document, &mut room, budget)?;
        write_values(ctx.reply, &found, budget, |value, reply| {
            format.write(value, Layout { limit: budget.bytes_left(), ..layout }, reply)
        })?;
    }
    Ok(())
}

fn text_of(
    targets: &[Target<'_>],
    document: &Node,
    layout: Layout<'_>,
    budget: &Budget,
) -> Result<String, Error> {
    let text = joined_text(
        targets,
        document,
        Layout { limit: budget.bytes_left().min(TEXT_MAX), ..layout },
        budget,
    )?;
    Ok(budget.take(text.len()).map(|()| text)?)
}

/// For several paths the text is an object, with the paths as names.
fn joined_text(
    targets: &[Target<'_>],
    document: &Node,
    layout: Layout<'_>,
    budget: &Budget,
) -> Result<String, Error> {
    let (mut text, mut outcome) = (String::new(), Ok(()));
    if let [target] = targets {
        return write_text(target, document, layout, 0, budget, &mut text).map(|()| text);
    }
    let mut seen = BTreeSet::new();
    let distinct = targets.iter().filter(|target| seen.insert(target.text));
    let named = distinct.map(|target| (quote(&String::from_utf8_lossy(target.text)), target));
    layout.write_list(['{', '}'], named, 0, &mut text, |target, out| {
        if outcome.is_ok() {
            outcome = write_text(target, document, layout, 1, budget, out);
        }
    });
    if text.len() > TEXT_MAX { Err(::json::Error::too_long().into()) } else { outcome.map(|()| text) }
}

/// JSON.MGET key [key ...] path
pub(crate) fn mget(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let (target, keys) = ([Target::new(ctx.settings, b"", args[args.len() - 1])?], &args[1..args.len() - 1]);
    ctx.reply.array(keys.len());
    let (budget, mut seen) = (&Budget::for_running(), BTreeSet::new());
    for key in keys {
        let document = ctx.db.read::<Json>(key).ok().flatten();
        budget.grant(document.filter(|_| seen.insert(key)).map_or(0, |document| document.value().text_len()));
        let text = document.and_then(|document| text_of(&target, document, Layout::default(), budget).ok());
        budget.check()?;
        match text {
            Some(text) => ctx.reply.bulk(text.as_bytes()),
            None => ctx.reply.null(),
        }
    }
    Ok(())
}

/// Replies with what `write` says of each value. `no_key` is the reply if there is no document.
fn describe(
    ctx: &mut Ctx<'_>,
    target: &Target<'_>,
    write: impl Fn(Value<'_>, &mut Reply),
    no_key: impl Fn(&mut Reply),
) -> CommandResult {
    let Some(document) = ctx.db.read::<Json>(target.key)? else {
        no_key(ctx.reply);
        return Ok(());
    };
    let budget = &budget_on(ctx.settings, document);
    let found = select(&target.path, document, &mut { TEXT_MAX }, budget)?;
    match target.path.is_legacy() {
        true => found.first().map(|first| write(first.value, ctx.reply)).ok_or_else(|| target.not_found("")),
        false => write_values(ctx.reply, &found, budget, write),
    }
}

/// JSON.RESP key [path]
pub(crate) fn resp(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    describe(ctx, &Target::of(ctx.settings, args)?, write_resp, Reply::null)
}

/// JSON.DEBUG MEMORY key [path]
pub(crate) fn memory(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let target = Target::of(ctx.settings, &Args::new(&args[1..]))?;
    let no_key = |reply: &mut Reply| if target.path.is_legacy() { reply.integer(0) } else { reply.array(0) };
    describe(ctx, &target, |value, reply| write_count(&value.memory_bytes(), reply), no_key)
}

/// JSON.TYPE key [path]
pub(crate) fn kind(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let target = Target::of(ctx.settings, args)?;
    let found = ctx
        .db
        .read::<Json>(target.key)?
        .map(|document| target.path.select(document.value(), &budget_on(ctx.settings, document)))
        .transpose()?;
    let write = |found: &::json::path::Match<'_, ()>, reply: &mut Reply| {
        reply.bulk(found.value.kind().name().as_bytes())
    };
    if ctx.reply.proto == Proto::Resp3 {
        ctx.reply.array(1);
    }
    match (found.as_deref(), target.path.is_legacy()) {
        (Some(found), false) => write_each(ctx.reply, found.iter().map(Some), write),
        (Some([first, ..]), true) => write(first, ctx.reply),
        _ => ctx.reply.null(),
    }
    Ok(())
}

/// JSON.OBJKEYS key [path]
pub(crate) fn objkeys(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let target = Target::of(ctx.settings, args)?;
    let write = |object: Value<'_>, reply: &mut Reply| {
        reply.array(object.count());
        object.children().for_each(|(name, _)| reply.bulk(unquote(name).as_bytes()));
    };
    target.read(ctx, Kind::Object, write, |kind| kind.map(|_| target.not_found("not an object")))
}

/// JSON.OBJLEN key [path]
pub(crate) fn objlen(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let target = Target::of(ctx.settings, args)?;
    let write = |object: Value<'_>, reply: &mut Reply| write_count(&object.count(), reply);
    let outcome =
        target.read(ctx, Kind::Object, write, |kind| kind.map(|kind| wrong_type("object", kind.name())));
    outcome.map_err(|error| if error == NO_KEY { target.not_found("not an object") } else { error })
}
