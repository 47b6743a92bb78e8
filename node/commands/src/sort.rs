//! SORT and SORT_RO: the elements of a list, set or sorted set in order, or the values of keys derived from them.
//!
//! BY and GET name other keys by a pattern in which an element replaces the `*`. On a cluster node those keys must be in
//! the slot of the sorted key, and that must be known before the elements are read. So there the pattern needs a hash tag
//! of that slot before its `*`. The pattern `#` is the element itself.
//!
//! Without BY the elements are their own weights. A BY pattern without `*` means that the elements are not sorted.

use std::cell::Cell;
use std::cmp::Ordering;
use std::ops::Range;

use resp::parse_double;
use store::types::list::Side;
use store::types::listpack::Item;
use store::types::{Hash, List};
use store::{EntryRef, Value, ValueRef};

use crate::args::Args;
use crate::ctx::{Ctx, Origin};
use crate::db::{Db, Expire};
use crate::effects::{Class, CommandResult};
use crate::error::{Error, SYNTAX, WRONG_TYPE};
use crate::glob::pattern_slot;

const BY_DENIED: Error = Error::new(
    "ERR BY option of SORT denied in Cluster mode when keys formed by the pattern may be in different slots.",
);
const GET_DENIED: Error = Error::new(
    "ERR GET option of SORT denied in Cluster mode when keys formed by the pattern may be in different slots.",
);
const BY_NOT_PERMITTED: Error =
    Error::new("ERR BY option of SORT denied due to insufficient ACL permissions.");
const GET_NOT_PERMITTED: Error =
    Error::new("ERR GET option of SORT denied due to insufficient ACL permissions.");
const NOT_A_WEIGHT: Error = Error::new("ERR One or more scores can't be converted into double");

/// The source of the value for an element.
#[derive(Clone, Copy)]
enum Pattern<'a> {
    /// The element itself.
    Element,
    /// No value, because the pattern has no `*`.
    Nothing,
    /// The key formed of prefix, element and suffix; or this field of it, if it is a hash.
    Key { prefix: &'a [u8], suffix: &'a [u8], field: Option<&'a [u8]> },
}

impl<'a> Pattern<'a> {
    fn parse(text: &'a [u8]) -> Pattern<'a> {
        if text == b"#" {
            return Pattern::Element;
        }
        let Some(star) = text.iter().position(|byte| *byte == b'*') else { return Pattern::Nothing };
        let (prefix, rest) = (&text[..star], &text[star + 1..]);
        let arrow = rest.windows(2).position(|pair| pair == b"->").filter(|at| at + 2 < rest.len());
        match arrow {
            Some(at) => Pattern::Key { prefix, suffix: &rest[..at], field: Some(&rest[at + 2..]) },
            None => Pattern::Key { prefix, suffix: rest, field: None },
        }
    }

    /// The value for `element`. `None` if the key does not exist or has another type.
    fn value(&self, db: &mut Db<'_>, element: &[u8], may_differ: &Cell<bool>) -> Option<Vec<u8>> {
        let Pattern::Key { prefix, suffix, field } = *self else {
            return matches!(self, Pattern::Element).then(|| element.to_vec());
        };
        let (key, now_ms) = ([prefix, element, suffix].concat(), db.now_ms);
        let entry = db.find(&key)?;
        match field {
            Some(field) => {
                let hash = entry.get::<Hash>()?;
                may_differ.set(may_differ.get() || hash.next_expiry().is_some());
                hash.get(field, now_ms).map(|found| found.value.to_vec())
            }
            None => entry.string().map(|value| value.to_cow().into_owned()),
        }
    }
}

/// The options after the key.
struct Options<'a> {
    is_descending: bool,
    is_alpha: bool,
    /// Offset and count of LIMIT, as given.
    limit: (i64, i64),
    /// The BY pattern. `None` sorts by the element itself.
    by: Option<Pattern<'a>>,
    get: Vec<Pattern<'a>>,
    store: Option<&'a [u8]>,
    /// Whether the command runs in a script or a transaction.
    is_nested: bool,
    /// A server with the same keys could get another result: a hash has fields that expire, the order of equal weights has
    /// mattered, or Redis or Valkey may read a weight or a pattern in another way.
    may_differ: Cell<bool>,
}

impl<'a> Options<'a> {
    /// Without a `ctx`, any pattern is allowed.
    fn parse(ctx: Option<&Ctx<'_>>, args: &'a Args<'_>, may_store: bool) -> Result<Options<'a>, Error> {
        let reads_every_key = ctx.is_none_or(|ctx| ctx.reads_every_key);
        let leaves_slot = |pattern| {
            ctx.is_some_and(|ctx| ctx.origin == Origin::Node && pattern_slot(pattern) != ctx.db.keys.slot)
        };
        let mut options = Options {
            is_descending: false,
            is_alpha: false,
            limit: (0, -1),
            by: None,
            get: Vec::new(),
            store: None,
            is_nested: ctx.is_some_and(|ctx| !ctx.may_block),
            may_differ: Cell::new(args[2..].iter().any(|word| word.contains(&0))),
        };
        let mut at = 2;
        while at < args.len() {
            let more = args.len() - at - 1;
            if args.is(at, "asc") {
                options.is_descending = false;
            } else if args.is(at, "desc") {
                options.is_descending = true;
            } else if args.is(at, "alpha") {
                options.is_alpha = true;
            } else if more >= 2 && args.is(at, "limit") {
                options.limit = (args.integer(at + 1)?, args.integer(at + 2)?);
                at += 2;
            } else if more >= 1 && may_store && args.is(at, "store") {
                options.store = Some(args[at + 1]);
                at += 1;
            } else if more >= 1 && args.is(at, "by") {
                let pattern = args[at + 1];
                if pattern.contains(&b'*') && leaves_slot(pattern) {
                    return Err(BY_DENIED);
                }
                if pattern.contains(&b'*') && !reads_every_key {
                    return Err(BY_NOT_PERMITTED);
                }
                // One without `*` stays in force.
                if options.by.is_none_or(|by| matches!(by, Pattern::Key { .. })) {
                    options.by = Some(Pattern::parse(pattern));
                }
                at += 1;
            } else if more >= 1 && args.is(at, "get") {
                let pattern = args[at + 1];
                if pattern != b"#" && leaves_slot(pattern) {
                    return Err(GET_DENIED);
                }
                if !reads_every_key {
                    return Err(GET_NOT_PERMITTED);
                }
                options.get.push(Pattern::parse(pattern));
                at += 1;
            } else {
                return Err(SYNTAX);
            }
            at += 1;
        }
        Ok(options)
    }

    /// Whether the elements are not sorted because the BY pattern has no `*`. A set that is stored or
    /// given to a script is sorted nevertheless, because its internal order may differ between nodes.
    fn is_unsorted(&self, is_set: bool) -> bool {
        let has_star = |by: &Pattern<'_>| matches!(by, Pattern::Key { .. });
        self.by.as_ref().is_some_and(|by| !has_star(by))
            && !(is_set && (self.store.is_some() || self.is_nested))
    }

    fn number(&self, text: &[u8]) -> Result<Weight, Error> {
        let is_plain = text.len() <= 30 && text.iter().all(|byte| matches!(byte, b'0'..=b'9' | b'.' | b'-'));
        self.may_differ.set(self.may_differ.get() || !is_plain);
        // Redis reads a weight as a C string.
        parse_double(text.split(|byte| *byte == 0).next().unwrap_or(text))
            .map(Weight::Number)
            .ok_or(NOT_A_WEIGHT)
    }

    /// The range of `len` elements that LIMIT selects, end exclusive.
    fn limit_range(&self, len: usize) -> (usize, usize) {
        let clamp = |number: i64| usize::try_from(number.max(0)).unwrap_or(usize::MAX).min(len);
        let start = clamp(self.limit.0);
        let count = if self.limit.1 < 0 { len } else { clamp(self.limit.1) };
        (start, (start + count).min(len))
    }
}

/// The keys that BY and GET may read when SORT runs with `args` on `entry`, in a script or a transaction if it `is_nested`.
pub fn keys_of_patterns(args: &Args<'_>, entry: EntryRef<'_>, is_nested: bool) -> Vec<Vec<u8>> {
    let Ok(mut options) = Options::parse(None, args, true) else { return Vec::new() };
    options.is_nested = is_nested;
    let (elements, mut keys) = (candidates(entry.value(), &options).unwrap_or_default(), Vec::new());
    for pattern in options.by.iter().chain(&options.get) {
        if let Pattern::Key { prefix, suffix, .. } = *pattern {
            keys.extend(elements.iter().map(|element| [prefix, element, suffix].concat()));
        }
    }
    keys
}

/// SORT key [BY pattern] [LIMIT offset count] [GET pattern ...] [ASC|DESC] [ALPHA] [STORE destination]
pub(crate) fn sort(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    run(ctx, args, true)
}

/// SORT_RO key [BY pattern] [LIMIT offset count] [GET pattern ...] [ASC|DESC] [ALPHA]
pub(crate) fn sort_ro(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    run(ctx, args, false)
}

fn run(ctx: &mut Ctx<'_>, args: &Args<'_>, may_store: bool) -> CommandResult {
    let options = Options::parse(Some(ctx), args, may_store)?;
    ctx.db.keys.slot = ctx.db.keys.slot.filter(|_| ctx.origin == Origin::Node);
    let elements = elements(&mut ctx.db, args[1], &options)?;
    let mut values = Vec::with_capacity(elements.len() * options.get.len().max(1));
    for element in elements {
        if options.get.is_empty() {
            values.push(Some(element));
        } else {
            let value = |pattern: &Pattern<'_>| pattern.value(&mut ctx.db, &element, &options.may_differ);
            values.extend(options.get.iter().map(value));
        }
    }
    match options.store {
        Some(key) => {
            let uses_keys = options.by.iter().chain(&options.get).any(|it| matches!(it, Pattern::Key { .. }));
            if store(ctx, key, &values) && uses_keys {
                propagate_list(ctx, key, &values);
                ctx.db.effects.propagate.is_repeatable = !options.may_differ.get();
            }
        }
        None => {
            ctx.reply.array(values.len());
            for value in values {
                match value {
                    Some(value) => ctx.reply.bulk(&value),
                    None => ctx.reply.null(),
                }
            }
        }
    }
    Ok(())
}

/// Stores the values as a list, or deletes the key if there are none. Returns whether anything has changed.
fn store(ctx: &mut Ctx<'_>, key: &[u8], values: &[Option<Vec<u8>>]) -> bool {
    ctx.reply.integer(values.len() as i64);
    if values.is_empty() {
        if !ctx.db.remove(key) {
            return false;
        }
        ctx.wrote(key, Class::Generic, "del");
    } else {
        let mut list = List::new();
        for value in values {
            list.push(Side::Back, value.as_deref().unwrap_or_default(), &ctx.settings.limits);
        }
        ctx.db.set(key, Value::List(list), Expire::Clear);
        ctx.wrote_elements(key, Class::List, "sortstore", values.len());
    }
    true
}

/// Propagates the result of patterns. The log of one core may lack the keys that they have read.
fn propagate_list(ctx: &mut Ctx<'_>, key: &[u8], values: &[Option<Vec<u8>>]) {
    const PER_COMMAND: usize = 64;
    ctx.propagate_as(&[b"DEL", key]);
    for chunk in values.chunks(PER_COMMAND) {
        let values = chunk.iter().map(|value| value.as_deref().unwrap_or_default());
        ctx.propagate_as(&Vec::from_iter([b"RPUSH", key].into_iter().chain(values)));
    }
}

/// The elements to return, in order; or all, if that order depends on other keys.
fn candidates(value: ValueRef<'_>, options: &Options<'_>) -> Result<Vec<Vec<u8>>, Error> {
    let (len, is_set) = (value.element_count(), matches!(value, ValueRef::Set(_)));
    let (start, end) = options.limit_range(len);
    match options.by {
        Some(Pattern::Key { .. }) => texts(value, 0..len),
        _ if options.is_unsorted(is_set) && (is_set || !options.is_descending) => texts(value, start..end),
        _ if options.is_unsorted(is_set) => {
            Ok(texts(value, len - end..len - start)?.into_iter().rev().collect())
        }
        None if !options.is_alpha => sorted(texts(value, 0..len)?, options, |text| options.number(text)),
        // A set that is sorted although BY says not to is sorted as text, too.
        _ => sorted(texts(value, 0..len)?, options, |_| Ok(Weight::Own)),
    }
}

/// A range of the elements, in the order in which they are stored.
fn texts(value: ValueRef<'_>, range: Range<usize>) -> Result<Vec<Vec<u8>>, Error> {
    let text = |item: Item<'_>| item.to_vec();
    Ok(match value {
        ValueRef::List(list) => {
            let mut texts = Vec::with_capacity(range.len());
            list.for_each(Side::Front, range.start, range.len(), |item| texts.push(text(item)));
            texts
        }
        ValueRef::Zset(zset) => zset.range(range).map(|(item, _)| text(item)).collect(),
        ValueRef::Set(set) => set.iter().take(range.end).skip(range.start).map(text).collect(),
        _ => return Err(WRONG_TYPE),
    })
}

/// The elements to return, in order.
fn elements(db: &mut Db<'_>, key: &[u8], options: &Options<'_>) -> Result<Vec<Vec<u8>>, Error> {
    let Some(entry) = db.find(key) else { return Ok(Vec::new()) };
    let elements = candidates(entry.value(), options)?;
    let Some(by @ Pattern::Key { .. }) = options.by else { return Ok(elements) };
    sorted(elements, options, |element| match by.value(db, element, &options.may_differ) {
        value if options.is_alpha => Ok(Weight::Text(value)),
        value => value.map_or(Ok(Weight::Number(0.0)), |value| options.number(&value)),
    })
}

/// The sort key of an element.
enum Weight {
    Number(f64),
    /// `None`, for a key that does not exist, sorts first.
    Text(Option<Vec<u8>>),
    /// The element itself.
    Own,
}

/// Sorts the elements by their `weight`, and returns those that LIMIT selects.
fn sorted(
    elements: Vec<Vec<u8>>,
    options: &Options<'_>,
    mut weight: impl FnMut(&[u8]) -> Result<Weight, Error>,
) -> Result<Vec<Vec<u8>>, Error> {
    let (start, end) = options.limit_range(elements.len());
    let mut weighted = Vec::with_capacity(elements.len());
    for element in elements {
        weighted.push((weight(&element)?, element));
    }
    let compare = |a: &(Weight, Vec<u8>), b: &(Weight, Vec<u8>)| {
        let order = match (&a.0, &b.0) {
            // Elements with equal weights are compared themselves, so that the order is the same on every node.
            (Weight::Number(x), Weight::Number(y)) => {
                x.partial_cmp(y).unwrap_or(Ordering::Equal).then_with(|| a.1.cmp(&b.1))
            }
            (Weight::Text(x), Weight::Text(y)) => {
                options.may_differ.set(options.may_differ.get() || x == y && a.1 != b.1);
                x.cmp(y)
            }
            _ => a.1.cmp(&b.1),
        };
        if options.is_descending { order.reverse() } else { order }
    };
    if end < weighted.len() {
        weighted.select_nth_unstable_by(end, compare);
        weighted.truncate(end);
    }
    weighted.sort_by(compare);
    Ok(weighted.into_iter().skip(start).map(|(_, element)| element).collect())
}
