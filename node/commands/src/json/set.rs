//! JSON.SET, MSET, MERGE, DEL and CLEAR.

use std::collections::BTreeSet;

use ::json::path::Missing;
use ::json::{Kind, Node, Place};
use base::key_slot;
use store::types::Json;
use store::{Keyspace, Type};

use super::{Room, Target, propagate_document, write_count};
use crate::args::Args;
use crate::ctx::{Ctx, Settings};
use crate::db::Expire;
use crate::effects::{Class, CommandResult};
use crate::error::{Error, SYNTAX, WRONG_TYPE, wrong_arity};

const NOT_AT_ROOT: Error = Error::new("ERR new objects must be created at the root");

/// A value to store, and where.
struct Assignment<'a> {
    target: Target<'a>,
    value: Node,
    /// XX or NX: whether the path must find something, or must not.
    must_exist: Option<bool>,
    /// The value is a merge patch.
    merges: bool,
}

/// What an assignment does to a document.
enum Plan<'a> {
    Nothing,
    /// It stores a whole document.
    Root,
    /// It changes the values at these places.
    Values(Vec<Place>),
    /// It adds a child with this quoted name to the object at this place.
    Member(Place, &'a str),
}

impl<'a> Assignment<'a> {
    /// From a key, a path and a value.
    fn parse(settings: &Settings, words: &[&'a [u8]]) -> Result<Assignment<'a>, Error> {
        let (target, value) = (Target::new(settings, words[0], words[1])?, Node::parse(words[2])?);
        Ok(Assignment { target, value, must_exist: None, merges: false })
    }

    fn plan(&self, document: Option<&Json>) -> Result<Plan<'_>, Error> {
        let (path, value) = (&self.target.path, self.value.value());
        let document = match document {
            None if self.must_exist == Some(true) => return Ok(Plan::Nothing),
            None => return path.is_root().then_some(Plan::Root).ok_or(NOT_AT_ROOT),
            Some(_) if path.is_root() && self.must_exist == Some(false) => return Ok(Plan::Nothing),
            Some(_) if path.is_root() && !self.merges => return Ok(Plan::Root),
            Some(document) => document,
        };
        let (mut room, depth, found) = (Room::of(document), value.depth(), self.target.select(document)?);
        if !found.is_empty() && self.must_exist != Some(false) {
            found.iter().try_for_each(|found| room.take(value.text_len(), found.place.len() + depth))?;
            return Ok(Plan::Values(found.into_iter().map(|found| found.place).collect()));
        }
        match path.missing() {
            _ if self.must_exist == Some(true) => Ok(Plan::Nothing),
            Missing::Unknown => Err(Error::new("Err wrong static path")),
            _ if !found.is_empty() => Ok(Plan::Nothing),
            Missing::Element => Err(Error::new("ERR array index out of range")),
            Missing::Member(parent, name) => match parent.select(document.value())?.pop() {
                Some(parent) if parent.value.kind() == Kind::Object => {
                    room.take(name.len() + value.text_len() + 2, parent.place.len() + 1 + depth)?;
                    Ok(Plan::Member(parent.place, name))
                }
                _ => Ok(Plan::Nothing),
            },
        }
    }

    /// Returns whether it has stored anything, and [`Target::differs`].
    fn run(self, ctx: &mut Ctx<'_>, event: &'static str) -> Result<(bool, bool), Error> {
        let (key, value) = (self.target.key, &self.value);
        let document = ctx.db.write::<Json>(key)?;
        match (self.plan(document.as_deref())?, document) {
            (Plan::Root, _) => ctx.db.set(key, Json::from(self.value).into(), Expire::Keep),
            (Plan::Values(places), Some(document)) => document.edit(&places, |_, old| {
                if self.merges { old.merge(value.value()) } else { old.clone_from(value) }
            }),
            (Plan::Member(place, name), Some(document)) => {
                document.edit(&[place], |_, object| _ = object.open().add_member(name, value.clone()))
            }
            _ => return Ok((false, self.target.differs.get())),
        }
        ctx.wrote(key, Class::Module, event);
        Ok((true, self.target.differs.get()))
    }
}

fn assign(ctx: &mut Ctx<'_>, args: &Args<'_>, merges: bool, event: &'static str) -> CommandResult {
    let (mut must_exist, mut at) = (None, 4);
    while at < args.len() {
        if (args.is(at, "nx") || args.is(at, "xx")) && must_exist.is_none() && !merges {
            must_exist = Some(args.is(at, "xx"));
        } else if args.is(at, "format") && (args.is(at + 1, "json") || args.is(at + 1, "string")) {
            at += 1;
        } else {
            return Err(if args.is(at, "fpha") { Error::new("ERR FPHA is not supported") } else { SYNTAX });
        }
        at += 1;
    }
    let (has_stored, differs) =
        Assignment { must_exist, merges, ..Assignment::parse(ctx.settings, &args[1..])? }.run(ctx, event)?;
    if has_stored && differs {
        propagate_document(ctx, args[1]);
    }
    match has_stored {
        true => ctx.reply.ok(),
        false => ctx.reply.null(),
    }
    Ok(())
}

/// JSON.SET key path value [NX | XX]
pub(crate) fn set(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    assign(ctx, args, false, "json.set")
}

/// JSON.MERGE key path patch
pub(crate) fn merge(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    assign(ctx, args, true, "json.merge")
}

/// Whether JSON.MSET fails because of this key, path and value. The key must not have expired.
pub fn fails_to_assign(keys: &Keyspace, settings: &Settings, words: &[&[u8]]) -> bool {
    let entry = keys.get(key_slot(words[0]), words[0]);
    let fails = |assignment: Assignment<'_>| assignment.plan(entry.and_then(|entry| entry.get())).is_err();
    entry.is_some_and(|entry| entry.value_type() != Type::Json)
        || Assignment::parse(settings, words).ok().is_none_or(fails)
}

/// JSON.MSET key path value [key path value ...]
pub(crate) fn mset(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    if args.len() % 3 != 1 {
        return Err(wrong_arity("json.mset"));
    }
    let assignments = args[1..]
        .chunks(3)
        .map(|words| Assignment::parse(ctx.settings, words))
        .collect::<Result<Vec<_>, _>>()?;
    for assignment in &assignments {
        let entry = ctx.db.peek(assignment.target.key);
        assignment.plan(entry.map(|entry| entry.get().ok_or(WRONG_TYPE)).transpose()?)?;
    }
    // An earlier one may have removed what a later one names. That one does nothing then, like a path that finds nothing.
    let mut differs = false;
    for assignment in assignments {
        differs |= !matches!(assignment.run(ctx, "json.mset"), Ok((_, false)));
    }
    if differs {
        BTreeSet::from_iter(args[1..].iter().step_by(3))
            .into_iter()
            .for_each(|key| propagate_document(ctx, key));
    }
    ctx.reply.ok();
    Ok(())
}

/// JSON.DEL key [path], JSON.FORGET key [path]
pub(crate) fn del(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    if args.len() > 3 {
        return Err(wrong_arity("json.del"));
    }
    let (target, mut places) = (Target::of(ctx.settings, args)?, Vec::new());
    if let Some(document) = ctx.db.write::<Json>(target.key)? {
        places.extend(target.select(document)?.into_iter().map(|found| found.place));
        places.sort_unstable();
        places.dedup_by(|inner, outer| inner.starts_with(outer));
        match places.first().is_some_and(Place::is_empty) {
            true => _ = ctx.db.remove(target.key),
            false => remove_values(document, &mut places),
        }
    }
    if !places.is_empty() {
        target.wrote(ctx, "json.del");
    }
    write_count(&places.len(), ctx.reply);
    Ok(())
}

fn remove_values(document: &mut Node, places: &mut [Place]) {
    fn parent(place: &Place) -> &[u32] {
        &place[..place.len() - 1]
    }
    places.sort_by(|one, other| parent(one).cmp(parent(other)));
    let siblings = Vec::from_iter(places.chunk_by(|one, other| parent(one) == parent(other)));
    document.edit(&Vec::from_iter(siblings.iter().map(|group| parent(&group[0]))), |at, container| {
        container
            .open()
            .remove_all(&Vec::from_iter(siblings[at].iter().map(|place| place[place.len() - 1] as usize)))
    });
}

/// JSON.CLEAR key [path]
pub(crate) fn clear(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    if args.len() > 3 {
        return Err(wrong_arity("json.clear"));
    }
    let cleared = Target::of(ctx.settings, args)?.change(
        ctx,
        "json.clear",
        |found, _| {
            let is_nonzero = found.value.as_number().is_some_and(|number| number.as_f64() != 0.0);
            Ok((is_nonzero || found.value.children().next().is_some()).then_some(()))
        },
        |value, ()| value.clear(),
    )?;
    write_count(&cleared.iter().flatten().count(), ctx.reply);
    Ok(())
}
