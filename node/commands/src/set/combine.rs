//! Intersection, union and difference of sets, replied or stored.
//!
//! The complexity is that of Redis. An intersection iterates over the smallest set and looks each member up in the
//! others. A difference either iterates over the first set and looks its members up in the others, or first collects
//! the members of the others in one table. It uses whichever is estimated to be cheaper.

use resp::Reply;
use store::types::Set;
use store::types::distinct::Distinct;
use store::types::listpack::Item;

use crate::args::Args;
use crate::ctx::Ctx;
use crate::db::{Db, Expire};
use crate::effects::{Class, CommandResult};
use crate::error::{Error, SYNTAX};
use crate::list::reply_item;

const NO_KEYS: Error = Error::new("ERR numkeys should be greater than 0");
const TOO_MANY_KEYS: Error = Error::new("ERR Number of keys can't be greater than number of args");
const NEGATIVE_LIMIT: Error = Error::new("ERR LIMIT can't be negative");

/// Two intsets are walked side by side if one is at most this many times as long. Otherwise searching is quicker.
const MERGE_RATIO: usize = 8;

/// `SINTER key [key ...]`.
pub(crate) fn sinter(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    check(ctx, &args[1..])?;
    let (header, mut count) = (ctx.reply.defer(), 0);
    intersect(&sets(&ctx.db, &args[1..]), |member| {
        reply_item(ctx.reply, member);
        count += 1;
        true
    });
    ctx.reply.set_set(header, count);
    Ok(())
}

/// `SINTERCARD numkeys key [key ...] [LIMIT limit]`.
pub(crate) fn sintercard(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let count = args.integer(1).ok().and_then(|count| usize::try_from(count).ok());
    let count = count.filter(|&count| count > 0).ok_or(NO_KEYS)?;
    let options_at = count.checked_add(2).filter(|&at| at <= args.len()).ok_or(TOO_MANY_KEYS)?;
    let limit = limit(args, options_at)?;
    let keys = &args[2..options_at];
    check(ctx, keys)?;
    let mut found = 0;
    intersect(&sets(&ctx.db, keys), |_| {
        found += 1;
        found != limit
    });
    ctx.reply.integer(found as i64);
    Ok(())
}

/// Parses the LIMIT option from `at` on. 0 means no limit.
fn limit(args: &Args<'_>, mut at: usize) -> Result<usize, Error> {
    let mut limit = 0;
    while at < args.len() {
        if !args.is(at, "limit") || at + 1 == args.len() {
            return Err(SYNTAX);
        }
        let value = args.integer(at + 1).map_err(|_| NEGATIVE_LIMIT)?;
        limit = usize::try_from(value).map_err(|_| NEGATIVE_LIMIT)?;
        at += 2;
    }
    Ok(limit)
}

/// `SINTERSTORE destination key [key ...]`.
pub(crate) fn sinterstore(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    check(ctx, &args[2..])?;
    let limits = &ctx.settings.limits;
    let sets = sets(&ctx.db, &args[2..]);
    let empty = match sets.iter().flatten().min_by_key(|set| set.len()) {
        Some(Set::Ints(_)) | None => Set::new(),
        Some(_) => Set::packed(),
    };
    let mut members = Vec::new();
    intersect(&sets, |member| {
        members.push(member);
        true
    });
    let mut result = empty.filled(&members, limits);
    result.shrink_to_ints(limits);
    store(ctx, args[1], result, "sinterstore");
    Ok(())
}

/// `SUNION key [key ...]`.
pub(crate) fn sunion(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    check(ctx, &args[1..])?;
    reply_set(ctx.reply, &union(&sets(&ctx.db, &args[1..])));
    Ok(())
}

/// `SUNIONSTORE destination key [key ...]`.
pub(crate) fn sunionstore(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    check(ctx, &args[2..])?;
    let result = Set::new().filled(&union(&sets(&ctx.db, &args[2..])), &ctx.settings.limits);
    store(ctx, args[1], result, "sunionstore");
    Ok(())
}

/// `SDIFF key [key ...]`.
pub(crate) fn sdiff(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    check(ctx, &args[1..])?;
    reply_set(ctx.reply, &difference(&sets(&ctx.db, &args[1..])));
    Ok(())
}

/// `SDIFFSTORE destination key [key ...]`.
pub(crate) fn sdiffstore(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    check(ctx, &args[2..])?;
    let result = Set::new().filled(&difference(&sets(&ctx.db, &args[2..])), &ctx.settings.limits);
    store(ctx, args[1], result, "sdiffstore");
    Ok(())
}

/// Looks up every key as a read. Afterwards every existing key is known to be a set.
fn check(ctx: &mut Ctx<'_>, keys: &[&[u8]]) -> CommandResult {
    keys.iter().try_for_each(|key| ctx.db.read::<Set>(key).map(|_| ()))
}

/// The sets at keys that [`check`] has looked up. `None` for each key that does not exist.
fn sets<'a>(db: &'a Db<'_>, keys: &[&[u8]]) -> Vec<Option<&'a Set>> {
    keys.iter().map(|key| db.live_entry(key).and_then(|entry| entry.get())).collect()
}

/// Calls `emit` with every member of the intersection, until it returns false.
fn intersect<'a>(sets: &[Option<&'a Set>], mut emit: impl FnMut(Item<'a>) -> bool) {
    let Some(mut sets) = sets.iter().copied().collect::<Option<Vec<&Set>>>() else { return };
    sets.sort_by_key(|set| set.len());
    let Some((smallest, others)) = sets.split_first() else { return };
    if let [Set::Ints(few), Set::Ints(many)] = sets[..]
        && many.len() <= MERGE_RATIO * few.len()
    {
        let mut many = many.iter().peekable();
        few.iter().all(|member| {
            while many.next_if(|other| *other < member).is_some() {}
            many.peek() != Some(&member) || emit(Item::Int(member))
        });
        return;
    }
    let is_shared =
        |member| others.iter().all(|other| std::ptr::eq(*other, *smallest) || other.contains(member));
    smallest.iter().all(|member| !is_shared(member) || emit(member));
}

/// Every member of any set, once. Those of intsets are in ascending order, as in Redis.
fn union<'a>(sets: &[Option<&'a Set>]) -> Vec<Item<'a>> {
    let sets = || sets.iter().flatten();
    let mut distinct = Distinct::for_union(sets().map(|set| set.len()));
    let mut members = Vec::new();
    sets()
        .flat_map(|set| set.iter())
        .filter(|member| distinct.seen(*member).is_none())
        .for_each(|member| members.push(member));
    if sets().all(|set| matches!(set, Set::Ints(_))) {
        members.sort_by_key(Item::as_int);
    }
    members
}

/// The members of the first set that are in no other set.
fn difference<'a>(sets: &[Option<&'a Set>]) -> Vec<Item<'a>> {
    let Some((Some(first), others)) = sets.split_first() else { return Vec::new() };
    let mut others: Vec<&Set> = others.iter().flatten().copied().collect();
    if others.iter().any(|other| std::ptr::eq(*other, *first)) {
        return Vec::new();
    }
    let total: usize = others.iter().map(|other| other.len()).sum();
    // A lookup stops at the first set that has the member, so the estimate for this way is halved, as in Redis.
    if first.len() * (others.len() + 1) / 2 <= first.len() + total {
        // Larger sets are more likely to have a member, so they are checked first.
        others.sort_by_key(|other| std::cmp::Reverse(other.len()));
        return first.iter().filter(|member| !others.iter().any(|other| other.contains(*member))).collect();
    }
    let mut distinct = Distinct::with_capacity(first.len());
    others.iter().flat_map(|other| other.iter()).for_each(|member| _ = distinct.seen(member));
    first.iter().filter(|member| distinct.seen(*member).is_none()).collect()
}

fn reply_set(reply: &mut Reply, members: &[Item<'_>]) {
    reply.set(members.len());
    members.iter().for_each(|member| reply_item(reply, *member));
}

/// Stores a result under `key`, or deletes the key if the result is empty. Replies with its length.
fn store(ctx: &mut Ctx<'_>, key: &[u8], result: Set, event: &'static str) {
    let len = result.len();
    if len > 0 {
        ctx.db.set(key, result.into(), Expire::Clear);
        ctx.wrote(key, Class::Set, event);
    } else if ctx.db.remove(key) {
        ctx.wrote(key, Class::Generic, "del");
    }
    ctx.reply.integer(len as i64);
}
