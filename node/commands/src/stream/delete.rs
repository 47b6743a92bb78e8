//! XDELEX and XACKDEL: deleting entries with regard to the groups that still need them.
//!
//! Both are propagated as XACK and XDEL, which replicas of all versions know.

use std::collections::BTreeMap;

use store::types::stream::{Groups, Stream, StreamId};

use super::{IdText, parse_id};
use crate::args::Args;
use crate::ctx::Ctx;
use crate::effects::{Class, CommandResult};
use crate::error::{Error, SYNTAX};

const BAD_COUNT: Error = Error::new("ERR Number of IDs must be a positive integer");
const TOO_FEW: Error = Error::new("ERR The `numids` parameter must match the number of arguments");

/// Replies for one ID.
const NOT_FOUND: i64 = -1;
const DELETED: i64 = 1;
const STILL_NEEDED: i64 = 2;

/// What deleting an entry does about the groups.
#[derive(Clone, Copy, Default, PartialEq)]
pub(super) enum Policy {
    /// KEEPREF: it stays pending.
    #[default]
    KeepPending,
    /// DELREF: it is no longer pending in any group.
    DeletePending,
    /// ACKED: it is deleted only if all groups have acknowledged it.
    Acknowledged,
}

impl Policy {
    /// The policy that argument `at` names.
    pub(super) fn of_option(args: &Args<'_>, at: usize) -> Option<Policy> {
        let names = [
            ("keepref", Policy::KeepPending),
            ("delref", Policy::DeletePending),
            ("acked", Policy::Acknowledged),
        ];
        names.into_iter().find(|(name, _)| args.is(at, name)).map(|(_, policy)| policy)
    }

    /// Prepares the deletion of an entry, and returns whether it may be deleted. `released` is called for each group
    /// in which it ceases to be pending.
    pub(super) fn release(self, groups: &mut Groups, id: StreamId, mut released: impl FnMut(&[u8])) -> bool {
        if self == Policy::DeletePending {
            for (name, group) in groups.iter_mut() {
                if group.remove_pending(id).is_some() {
                    released(name);
                }
            }
        }
        self != Policy::Acknowledged || !groups.values().any(|group| group.needs(id))
    }
}

/// XDELEX key [KEEPREF|DELREF|ACKED] IDS numids id [id ...]
pub(crate) fn xdelex(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    delete(ctx, args, None)
}

/// XACKDEL key group [KEEPREF|DELREF|ACKED] IDS numids id [id ...]
pub(crate) fn xackdel(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    delete(ctx, args, Some(args[2]))
}

/// Parses the policy and finds the IDs, in any order from `at` on.
fn parse<'a>(args: &'a Args<'_>, mut at: usize) -> Result<(Policy, &'a [&'a [u8]]), Error> {
    let (mut policy, mut ids) = (None, None);
    while at < args.len() {
        if args.is(at, "ids") && at + 1 < args.len() {
            let count = args.integer(at + 1).ok().filter(|count| *count > 0).ok_or(BAD_COUNT)? as usize;
            ids = Some(args[at + 2..].get(..count).ok_or(TOO_FEW)?);
            at += 1 + count;
        } else if policy.replace(Policy::of_option(args, at).ok_or(SYNTAX)?).is_some() {
            return Err(SYNTAX);
        }
        at += 1;
    }
    Ok((policy.unwrap_or_default(), ids.ok_or(SYNTAX)?))
}

/// Deletes entries. With a `group`, only those that it has pending, which are acknowledged first.
fn delete(ctx: &mut Ctx<'_>, args: &Args<'_>, group: Option<&[u8]>) -> CommandResult {
    let key = args[1];
    let stream = ctx.db.write::<Stream>(key)?;
    let (policy, ids) = parse(args, 2 + usize::from(group.is_some()))?;
    let Some(stream) = stream.filter(|stream| group.is_none_or(|name| stream.groups.contains_key(name)))
    else {
        ctx.reply.array(ids.len());
        ids.iter().for_each(|_| ctx.reply.integer(NOT_FOUND));
        return Ok(());
    };
    let ids = ids.iter().map(|id| parse_id(id)).collect::<Result<Vec<_>, _>>()?;
    let (mut acknowledged, mut deleted) = (BTreeMap::<Vec<u8>, Vec<IdText>>::new(), Vec::new());
    ctx.reply.array(ids.len());
    for id in ids {
        let mut released = |name: &[u8]| acknowledged.entry(name.to_vec()).or_default().push(IdText::new(id));
        if let Some(name) = group {
            if stream.groups.get_mut(name).and_then(|group| group.remove_pending(id)).is_none() {
                ctx.reply.integer(NOT_FOUND);
                continue;
            }
            released(name);
        }
        if !policy.release(&mut stream.groups, id, released) {
            ctx.reply.integer(STILL_NEEDED);
            continue;
        }
        let was_there = stream.log.delete(&[id]) > 0;
        deleted.extend(was_there.then(|| IdText::new(id)));
        ctx.reply.integer(if was_there || group.is_some() { DELETED } else { NOT_FOUND });
    }
    for (name, ids) in &acknowledged {
        ctx.db.effects.dirty += ids.len() as u64;
        propagate(ctx, &[b"XACK", key, name], ids);
    }
    if !deleted.is_empty() {
        ctx.wrote_elements(key, Class::Stream, "xdel", deleted.len());
        propagate(ctx, &[b"XDEL", key], &deleted);
    }
    Ok(())
}

fn propagate(ctx: &mut Ctx<'_>, head: &[&[u8]], ids: &[IdText]) {
    ctx.propagate_as(&head.iter().copied().chain(ids.iter().map(IdText::as_bytes)).collect::<Vec<_>>());
}
