//! JSON.SET, MSET, MERGE, DEL and CLEAR.

use std::collections::{BTreeMap, BTreeSet};

use ::json::path::Missing;
use ::json::{Budget, Kind, Node, Place};
use base::key_slot;
use store::Keyspace;
use store::types::Json;

use super::{Room, Target, budget, budget_on, copy_bytes, is_repeated, propagate_document, write_count};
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
    fn parse(settings: &Settings, words: &[&'a [u8]], budget: &Budget) -> Result<Assignment<'a>, Error> {
        let (target, value) = (Target::within(budget, settings, words[0], words[1])?, Node::parse(words[2])?);
        Ok(Assignment { target, value, must_exist: None, merges: false })
    }

    /// Those of JSON.MSET.
    fn parse_all(settings: &Settings, words: &[&'a [u8]]) -> Result<Vec<Assignment<'a>>, Error> {
        let budget = &budget(settings, Budget::for_parsing);
        words.chunks(3).map(|words| Assignment::parse(settings, words, budget)).collect()
    }

    fn plan(&self, document: Option<&Node>, budget: &Budget) -> Result<Plan<'_>, Error> {
        let (path, value) = (&self.target.path, self.value.value());
        let document = match document {
            None if self.must_exist == Some(true) => return Ok(Plan::Nothing),
            None => return path.is_root().then_some(Plan::Root).ok_or(NOT_AT_ROOT),
            Some(_) if path.is_root() && self.must_exist == Some(false) => return Ok(Plan::Nothing),
            Some(_) if path.is_root() && !self.merges => return Ok(Plan::Root),
            Some(document) => document,
        };
        let (mut room, depth, found) =
            (Room::of(document, budget), value.depth(), self.target.select(document, budget)?);
        if !found.is_empty() && self.must_exist != Some(false) {
            found.iter().try_for_each(|found| room.take(value.text_len(), found.place.len() + depth))?;
            found.iter().try_for_each(|_| room.copy(copy_bytes(&self.value)))?;
            return Ok(Plan::Values(found.into_iter().map(|found| found.place).collect()));
        }
        match path.missing() {
            _ if self.must_exist == Some(true) => Ok(Plan::Nothing),
            Missing::Unknown => Err(Error::new("Err wrong static path")),
            _ if !found.is_empty() => Ok(Plan::Nothing),
            Missing::Element => Err(Error::new("ERR array index out of range")),
            Missing::Member(parent, name) => match parent.select_for_write(document.value(), budget)?.0.pop()
            {
                Some(parent) if parent.value.kind() == Kind::Object => {
                    room.take(name.len() + value.text_len() + 2, parent.place.len() + 1 + depth)?;
                    Ok(Plan::Member(parent.place, name))
                }
                _ => Ok(Plan::Nothing),
            },
        }
    }

    fn apply(&self, plan: Plan<'_>, document: &mut Node) {
        let value = &self.value;
        match plan {
            Plan::Nothing => {}
            Plan::Root => document.clone_from(value),
            Plan::Values(places) => document.edit(&places, |_, old| {
                if self.merges { old.merge(value.value()) } else { old.clone_from(value) }
            }),
            Plan::Member(place, name) => {
                document.edit(&[place], |_, object| _ = object.open().add_member(name, value.clone()))
            }
        }
    }

    /// Returns whether it has stored anything, and [`Target::differs`].
    fn run(self, ctx: &mut Ctx<'_>, event: &'static str, budget: &Budget) -> Result<(bool, bool), Error> {
        let key = self.target.key;
        let document = ctx.db.write::<Json>(key)?.map(|document| &mut **document);
        budget.grant(document.as_ref().map_or(0, |document| document.value().text_len()));
        match (self.plan(document.as_deref(), budget)?, document) {
            (Plan::Root, _) => ctx.db.set(key, Json::from(self.value).into(), Expire::Keep),
            (Plan::Nothing, _) | (_, None) => return Ok((false, self.target.differs.get())),
            (plan, Some(document)) => self.apply(plan, document),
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
    let parsed = Assignment::parse(ctx.settings, &args[1..], &budget(ctx.settings, Budget::for_parsing))?;
    let (has_stored, differs) = Assignment { must_exist, merges, ..parsed }.run(
        ctx,
        event,
        &budget(ctx.settings, Budget::for_running),
    )?;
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

/// Finds out before the first write whether JSON.MSET fails.
struct Trial<'a> {
    budget: Budget,
    /// The keys with a path that can find several values. Other paths cost no more than the request is long.
    keys: BTreeMap<&'a [u8], Tried>,
}

#[derive(Default)]
struct Tried {
    assignments_left: usize,
    /// The document after the earlier assignments, on which the cost of a later one depends.
    copy: Option<Node>,
}

impl<'a> Trial<'a> {
    fn new(settings: &Settings, assignments: &[Assignment<'a>]) -> Trial<'a> {
        let mut keys = BTreeMap::<_, Tried>::new();
        for Assignment { target, .. } in assignments.iter().rev().filter(|_| !is_repeated(settings)) {
            if !target.path.is_definite() || keys.contains_key(target.key) {
                keys.entry(target.key).or_default().assignments_left += 1;
            }
        }
        Trial { budget: Budget::for_running(), keys }
    }

    /// Tries the next assignment. `stored` is `Some(None)` for a key of another type.
    fn add(&mut self, assignment: &Assignment<'_>, stored: Option<Option<&Json>>) -> CommandResult {
        let stored =
            stored.map(|document| document.ok_or(WRONG_TYPE)).transpose()?.map(|document| &**document);
        let Some(tried) = self.keys.get_mut(assignment.target.key).filter(|tried| tried.assignments_left > 0)
        else {
            return assignment.plan(stored, &Budget::unlimited()).map(drop);
        };
        let new = stored.filter(|_| tried.copy.is_none()).into_iter().chain([&assignment.value]);
        self.budget.grant(new.map(|node| node.value().text_len()).sum());
        let mut plan = assignment.plan(stored, &self.budget)?;
        if let Some(copy) = &tried.copy {
            plan = assignment
                .plan(Some(copy), &self.budget)
                .or_else(|_| self.budget.check().map(|()| Plan::Nothing))?;
        }
        tried.assignments_left -= 1;
        match tried.assignments_left {
            0 => tried.copy = None,
            _ => {
                assignment.apply(plan, tried.copy.get_or_insert_with(|| stored.cloned().unwrap_or_default()))
            }
        }
        Ok(())
    }
}

/// Whether JSON.MSET fails with these keys, paths and values. The keys must not have expired.
pub fn fails_to_assign(keys: &Keyspace, settings: &Settings, words: &[&[u8]]) -> bool {
    let Ok(assignments) = Assignment::parse_all(settings, words) else { return true };
    let mut trial = Trial::new(settings, &assignments);
    let stored = |key| keys.get(key_slot(key), key).map(|entry| entry.get());
    assignments.iter().any(|assignment| trial.add(assignment, stored(assignment.target.key)).is_err())
}

/// JSON.MSET key path value [key path value ...]
pub(crate) fn mset(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    if args.len() % 3 != 1 {
        return Err(wrong_arity("json.mset"));
    }
    let assignments = Assignment::parse_all(ctx.settings, &args[1..])?;
    let mut trial = Trial::new(ctx.settings, &assignments);
    for assignment in &assignments {
        trial.add(assignment, ctx.db.peek(assignment.target.key).map(|entry| entry.get()))?;
    }
    // An earlier one may have removed what a later one names. That one does nothing then, like a path that finds nothing.
    let mut differs = false;
    for assignment in assignments {
        differs |= !matches!(assignment.run(ctx, "json.mset", &Budget::unlimited()), Ok((_, false)));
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
        places.extend(
            target.select(document, &budget_on(ctx.settings, document))?.into_iter().map(|found| found.place),
        );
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
