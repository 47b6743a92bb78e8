//! LMOVE, RPOPLPUSH and their blocking variants: move an element from one end of a list to an end of the same or
//! another list.

use store::Type;
use store::types::List;
use store::types::list::Side;

use super::{blocking, push_event, report_pop, side};
use crate::args::Args;
use crate::ctx::Ctx;
use crate::effects::{Class, CommandResult, TimeoutReply};
use crate::error::{Error, WRONG_TYPE};

/// `LMOVE source destination LEFT|RIGHT LEFT|RIGHT`.
pub(crate) fn lmove(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let route = Route { source: args[1], destination: args[2], from: side(args, 3)?, to: side(args, 4)? };
    if !route.run(ctx)? {
        ctx.reply.null();
    }
    Ok(())
}

/// `RPOPLPUSH source destination`.
pub(crate) fn rpoplpush(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let route = Route { source: args[1], destination: args[2], from: Side::Back, to: Side::Front };
    if !route.run(ctx)? {
        ctx.reply.null();
    }
    Ok(())
}

/// `BLMOVE source destination LEFT|RIGHT LEFT|RIGHT timeout`.
pub(crate) fn blmove(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let route = Route { source: args[1], destination: args[2], from: side(args, 3)?, to: side(args, 4)? };
    let timeout_ms = blocking::timeout_ms(args, 5)?;
    if route.run(ctx)? {
        route.propagate_as(ctx, &[b"LMOVE", args[1], args[2], args[3], args[4]]);
    } else {
        ctx.block(&[args[1]], timeout_ms, TimeoutReply::Null);
    }
    Ok(())
}

/// `BRPOPLPUSH source destination timeout`.
pub(crate) fn brpoplpush(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let route = Route { source: args[1], destination: args[2], from: Side::Back, to: Side::Front };
    let timeout_ms = blocking::timeout_ms(args, 3)?;
    if route.run(ctx)? {
        route.propagate_as(ctx, &[b"RPOPLPUSH", args[1], args[2]]);
    } else {
        ctx.block(&[args[1]], timeout_ms, TimeoutReply::Null);
    }
    Ok(())
}

struct Route<'a> {
    source: &'a [u8],
    destination: &'a [u8],
    from: Side,
    to: Side,
}

impl Route<'_> {
    /// Moves an element and replies with it. Returns false and writes no reply if the source is empty.
    fn run(&self, ctx: &mut Ctx<'_>) -> Result<bool, Error> {
        if ctx.db.write::<List>(self.source)?.is_none() {
            return Ok(false);
        }
        if ctx.db.kind(self.destination).is_some_and(|kind| kind != Type::List) {
            return Err(WRONG_TYPE);
        }
        if ctx.db.is_borrowed(self.source) {
            return self.push_borrowed(ctx);
        }
        let limits = &ctx.settings.limits;
        let Some(source) = ctx.db.write::<List>(self.source)? else { return Ok(false) };
        let is_rotation = self.source == self.destination;
        let moved = match is_rotation {
            true => source.rotate(self.from, self.to, limits),
            false => source.pop(self.from, limits, |item| item.to_vec()),
        };
        let Some(value) = moved else { return Ok(false) };
        let emptied = source.is_empty();
        if !is_rotation {
            ctx.db.write_or_create::<List>(self.destination)?.push(self.to, &value, limits);
        }
        ctx.reply.bulk(&value);
        // Two keys change, but Redis counts a move as one change.
        let dirty = ctx.db.effects.dirty;
        ctx.wrote(self.destination, Class::List, push_event(self.to));
        report_pop(ctx, self.source, self.from, 1, emptied);
        ctx.db.effects.dirty = dirty + 1;
        Ok(true)
    }

    /// The half of a move that is this core's if another one owns the source.
    fn push_borrowed(&self, ctx: &mut Ctx<'_>) -> Result<bool, Error> {
        let Some(source) = ctx.db.write::<List>(self.source)? else { return Ok(false) };
        let mut value = Vec::new();
        source.for_each(self.from, 0, 1, |item| value = item.to_vec());
        ctx.db.write_or_create::<List>(self.destination)?.push(self.to, &value, &ctx.settings.limits);
        ctx.reply.bulk(&value);
        let (push, pop) = (push_event(self.to), if self.from == Side::Front { "lpop" } else { "rpop" });
        ctx.wrote(self.destination, Class::List, push);
        ctx.propagate_as(&[push.as_bytes(), self.destination, &value]);
        ctx.db.effects.leave_to_owner(&[pop.as_bytes(), self.source], pop);
        Ok(true)
    }

    /// Propagates a blocking move as `command`, unless each of two cores propagates its half.
    fn propagate_as(&self, ctx: &mut Ctx<'_>, command: &[&[u8]]) {
        if !ctx.db.is_borrowed(self.source) {
            ctx.propagate_as(command);
        }
    }
}
