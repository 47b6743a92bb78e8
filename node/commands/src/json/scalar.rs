//! The commands for numbers, booleans and strings in documents.

use ::json::path::Match;
use ::json::{Kind, Node, Number, Place, Value};
use resp::{Proto, Reply};

use super::get::write_resp;
use super::{Room, Target, write_count, write_each, wrong_type};
use crate::args::Args;
use crate::ctx::Ctx;
use crate::effects::CommandResult;
use crate::error::{Error, wrong_arity};

/// The longest text of a number, in bytes.
const NUMBER_MAX: usize = 25;

/// JSON.NUMINCRBY key path number
pub(crate) fn increment(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    calculate(ctx, args, "json.numincrby", i64::checked_add, |one, other| one + other)
}

/// JSON.NUMMULTBY key path number
pub(crate) fn multiply(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    calculate(ctx, args, "json.nummultby", i64::checked_mul, |one, other| one * other)
}

/// JSON.NUMPOWBY key path number
pub(crate) fn power(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    calculate(
        ctx,
        args,
        "json.numpowby",
        |base, exponent| base.checked_pow(exponent.try_into().ok()?),
        f64::powf,
    )
}

fn calculate(
    ctx: &mut Ctx<'_>,
    args: &Args<'_>,
    event: &'static str,
    on_integers: fn(i64, i64) -> Option<i64>,
    on_floats: fn(f64, f64) -> f64,
) -> CommandResult {
    let (target, operand) = (Target::of(ctx.settings, args)?, Node::parse(args[3]));
    let plan = |found: &Match<'_>, room: &mut Room| {
        let Some(old) = found.value.as_number() else { return Ok(None) };
        let operand = operand.clone()?.value().as_number().ok_or(Error::new("bad input number"))?;
        room.take(NUMBER_MAX, 0)?;
        let new = match old.as_i64().zip(operand.as_i64()) {
            Some((old, operand)) => {
                Number::Integer(on_integers(old, operand).ok_or(Error::new("ERR numeric overflow"))?.into())
            }
            None => Number::float(on_floats(old.as_f64(), operand.as_f64()))
                .ok_or(Error::new("ERR result is not a number"))?,
        };
        Ok(Some(Node::from(new)))
    };
    let results = target.change(ctx, event, plan, |old, new| {
        old.clone_from(new);
        new.clone()
    })?;
    let values = results.iter().map(|result| result.as_ref().map(Node::value));
    if ctx.reply.proto == Proto::Resp3 {
        write_each(ctx.reply, values, write_resp);
    } else if target.path.is_legacy() {
        let write = |number: &Node, reply: &mut Reply| reply.bulk(number.value().text().as_bytes());
        target.reply(ctx.reply, &results, "does not contains a number", write)?;
    } else {
        let texts = Vec::from_iter(values.map(|value| value.map_or("null".into(), Value::text)));
        ctx.reply.bulk(format!("[{}]", texts.join(",")).as_bytes());
    }
    Ok(())
}

/// JSON.TOGGLE key path
pub(crate) fn toggle(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let target = Target::of(ctx.settings, args)?;
    let toggled = target.change(
        ctx,
        "json.toggle",
        |found, _| Ok(found.value.as_bool()),
        |value, old| {
            *value = Node::from(!old);
            !old
        },
    )?;
    target.reply(ctx.reply, &toggled, "not a bool", |new, reply| match target.path.is_legacy() {
        true => reply.bulk(new.to_string().as_bytes()),
        false => reply.integer(i64::from(*new)),
    })
}

fn string_len(string: Value<'_>) -> usize {
    string.as_str().map_or(0, |string| string.len())
}

/// JSON.STRAPPEND key [path] string
pub(crate) fn append(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    if args.len() > 4 {
        return Err(wrong_arity("json.strappend"));
    }
    let (target, more) =
        (Target::of(ctx.settings, &Args::new(&args[..args.len() - 1]))?, Node::parse(args[args.len() - 1]));
    let plan = |found: &Match<'_>, room: &mut Room| {
        if found.value.kind() != Kind::String {
            return Ok(None);
        }
        let more = more.as_ref().map_err(Clone::clone)?.value();
        if more.kind() != Kind::String {
            return Err(wrong_type("string", &String::from_iter(more.text().chars().take(64))));
        }
        room.copy(more.text_len())?;
        room.take(more.text_len(), 0).map(|()| Some((more, found.place.clone())))
    };
    // A path can name one string very often, which must not be measured each time.
    let mut last: Option<(Place, usize)> = None;
    let lengths = target.change(ctx, "json.strappend", plan, |string, (more, place)| {
        string.append_string(*more);
        let len = match last.take() {
            Some((earlier, len)) if earlier == *place => len + string_len(*more),
            _ => string_len(string.value()),
        };
        last.insert((place.clone(), len)).1
    })?;
    target.reply(ctx.reply, &lengths, "not a string", write_count)
}

/// JSON.STRLEN key [path]
pub(crate) fn len(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let target = Target::of(ctx.settings, args)?;
    let otherwise = |kind: Option<Kind>| {
        Some(kind.map_or_else(|| target.not_found(""), |kind| wrong_type("string", kind.name())))
    };
    target.read(ctx, Kind::String, |string, reply| write_count(&string_len(string), reply), otherwise)
}
