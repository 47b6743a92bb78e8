//! Union, intersection and difference of several sorted sets or sets.
//!
//! A set counts as a sorted set in which all scores are 1. Sums of doubles depend on their order, so unions and
//! intersections process their inputs smallest first, as Redis does.

use store::types::distinct::Distinct;
use store::types::int::IntText;
use store::types::listpack::Item;
use store::types::{Set, Zset, zset};

use super::reply_members;
use crate::args::Args;
use crate::ctx::Ctx;
use crate::db::Db;
use crate::effects::CommandResult;
use crate::error::{Error, NOT_INTEGER, SYNTAX, WRONG_TYPE};

const NOT_WEIGHT: Error = Error::new("ERR weight value is not a float");
const LIMIT_NEGATIVE: Error = Error::new("ERR LIMIT can't be negative");

/// `ZUNION numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE SUM|MIN|MAX|COUNT] [WITHSCORES]`.
pub(crate) fn zunion(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    reply(ctx, args, Operation::Union, "zunion")
}

/// `ZINTER numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE SUM|MIN|MAX|COUNT] [WITHSCORES]`.
pub(crate) fn zinter(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    reply(ctx, args, Operation::Intersection, "zinter")
}

/// `ZDIFF numkeys key [key ...] [WITHSCORES]`.
pub(crate) fn zdiff(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    reply(ctx, args, Operation::Difference, "zdiff")
}

/// `ZUNIONSTORE destination numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE SUM|MIN|MAX|COUNT]`.
pub(crate) fn zunionstore(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    store(ctx, args, Operation::Union, "zunionstore")
}

/// `ZINTERSTORE destination numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE SUM|MIN|MAX|COUNT]`.
pub(crate) fn zinterstore(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    store(ctx, args, Operation::Intersection, "zinterstore")
}

/// `ZDIFFSTORE destination numkeys key [key ...]`.
pub(crate) fn zdiffstore(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    store(ctx, args, Operation::Difference, "zdiffstore")
}

/// `ZINTERCARD numkeys key [key ...] [LIMIT limit]`.
pub(crate) fn zintercard(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let keys = keys(args, 1, "zintercard")?;
    check_types(ctx, keys)?;
    let options = Options::parse(args, keys.len(), 2 + keys.len(), Operation::Count)?;
    let inputs = inputs(&ctx.db, keys, &options, Operation::Count);
    let (first, others) = inputs.split_first().expect("there is at least one key");
    let shared = |member: Item<'_>| others.iter().all(|other| other.source.score(member).is_some());
    let mut count = 0;
    first.source.each(|member, _| {
        count += usize::from(shared(member));
        count < options.limit
    });
    ctx.reply.integer(count as i64);
    Ok(())
}

fn reply(ctx: &mut Ctx<'_>, args: &Args<'_>, operation: Operation, name: &str) -> CommandResult {
    let keys = keys(args, 1, name)?;
    check_types(ctx, keys)?;
    let options = Options::parse(args, keys.len(), 2 + keys.len(), operation)?;
    let result = combine(&ctx.db, keys, &options, operation);
    reply_members(ctx.reply, result.into_iter(), options.with_scores);
    Ok(())
}

fn store(ctx: &mut Ctx<'_>, args: &Args<'_>, operation: Operation, name: &'static str) -> CommandResult {
    let keys = keys(args, 2, name)?;
    check_types(ctx, keys)?;
    let options = Options::parse(args, keys.len(), 3 + keys.len(), operation)?;
    if options.with_scores {
        return Err(SYNTAX);
    }
    let result = Zset::of_sorted(&combine(&ctx.db, keys, &options, operation), &ctx.settings.limits);
    super::store(ctx, args[1], result, name);
    Ok(())
}

#[derive(Clone, Copy, PartialEq)]
enum Operation {
    Union,
    Intersection,
    Difference,
    /// Only the number of members in the intersection.
    Count,
}

/// How the scores of a member from several inputs are combined.
#[derive(Clone, Copy)]
enum Aggregate {
    Sum,
    /// The sum of the weights of the inputs that have the member.
    Count,
    Min,
    Max,
}

impl Aggregate {
    /// What a member with this score in `input` contributes.
    fn share(self, input: &Input<'_>, score: f64) -> f64 {
        if matches!(self, Aggregate::Count) { input.weight } else { input.weight * score }
    }

    fn of(self, score: f64, other: f64) -> f64 {
        match self {
            // The sum of opposite infinities is 0 here, not NaN.
            Aggregate::Sum | Aggregate::Count => not_nan(score + other),
            Aggregate::Min => {
                if other < score {
                    other
                } else {
                    score
                }
            }
            Aggregate::Max => {
                if other > score {
                    other
                } else {
                    score
                }
            }
        }
    }
}

fn not_nan(score: f64) -> f64 {
    if score.is_nan() { 0.0 } else { score }
}

/// Parses `numkeys key [key ...]` at `at`.
fn keys<'a>(args: &'a Args<'_>, at: usize, name: &str) -> Result<&'a [&'a [u8]], Error> {
    let count = args.integer(at)?;
    if count < 1 {
        return Err(Error::text(format!("ERR at least 1 input key is needed for '{name}' command")));
    }
    let end = usize::try_from(count).map_err(|_| NOT_INTEGER)?.saturating_add(at + 1);
    args.get(at + 1..end).ok_or(SYNTAX)
}

struct Options {
    /// One per key.
    weights: Vec<f64>,
    aggregate: Aggregate,
    with_scores: bool,
    limit: usize,
}

impl Options {
    fn parse(args: &Args<'_>, keys: usize, mut at: usize, operation: Operation) -> Result<Options, Error> {
        let mut options = Options {
            weights: vec![1.0; keys],
            aggregate: Aggregate::Sum,
            with_scores: false,
            limit: usize::MAX,
        };
        let weighs = matches!(operation, Operation::Union | Operation::Intersection);
        while at < args.len() {
            if weighs && args.is(at, "weights") && at + keys < args.len() {
                for (n, weight) in options.weights.iter_mut().enumerate() {
                    *weight = args.double(at + 1 + n).map_err(|_| NOT_WEIGHT)?;
                }
                at += 1 + keys;
            } else if weighs && args.is(at, "aggregate") && at + 1 < args.len() {
                options.aggregate = match () {
                    () if args.is(at + 1, "sum") => Aggregate::Sum,
                    () if args.is(at + 1, "count") => Aggregate::Count,
                    () if args.is(at + 1, "min") => Aggregate::Min,
                    () if args.is(at + 1, "max") => Aggregate::Max,
                    () => return Err(SYNTAX),
                };
                at += 2;
            } else if operation != Operation::Count && args.is(at, "withscores") {
                options.with_scores = true;
                at += 1;
            } else if operation == Operation::Count && args.is(at, "limit") && at + 1 < args.len() {
                let limit = args.integer(at + 1).ok().and_then(|limit| usize::try_from(limit).ok());
                options.limit = limit.ok_or(LIMIT_NEGATIVE)?;
                if options.limit == 0 {
                    options.limit = usize::MAX;
                }
                at += 2;
            } else {
                return Err(SYNTAX);
            }
        }
        Ok(options)
    }
}

/// Checks that all keys hold sets or sorted sets. Also deletes expired keys, and counts hits and misses.
fn check_types(ctx: &mut Ctx<'_>, keys: &[&[u8]]) -> CommandResult {
    for key in keys {
        let fits = ctx.db.find(key).is_none_or(|e| e.get::<Zset>().is_some() || e.get::<Set>().is_some());
        if !fits {
            return Err(WRONG_TYPE);
        }
    }
    Ok(())
}

#[derive(Clone, Copy)]
enum Source<'a> {
    Absent,
    Zset(&'a Zset),
    Set(&'a Set),
}

impl<'a> Source<'a> {
    fn len(&self) -> usize {
        match self {
            Source::Absent => 0,
            Source::Zset(zset) => zset.len(),
            Source::Set(set) => set.len(),
        }
    }

    fn score(&self, member: Item<'_>) -> Option<f64> {
        match self {
            Source::Absent => None,
            Source::Zset(zset) => zset.score(member.as_bytes(&mut IntText::default())),
            Source::Set(set) => set.contains(member).then_some(1.0),
        }
    }

    /// The members to which `new_score` gives one.
    fn select(&self, mut new_score: impl FnMut(Item<'a>, f64) -> Option<f64>) -> Pairs<'a> {
        let mut result = Pairs::new();
        self.each(|member, score| {
            result.extend(new_score(member, score).map(|score| (member, score)));
            true
        });
        result
    }

    /// Calls `visit` with every member and its score until it returns false.
    fn each(&self, mut visit: impl FnMut(Item<'a>, f64) -> bool) {
        match self {
            Source::Absent => {}
            Source::Zset(zset) => drop(zset.iter().all(|(member, score)| visit(member, score))),
            Source::Set(set) => drop(set.iter().all(|member| visit(member, 1.0))),
        }
    }
}

/// An input and its weight.
struct Input<'a> {
    source: Source<'a>,
    weight: f64,
}

/// The inputs in the order in which they are combined.
fn inputs<'a>(db: &'a Db<'_>, keys: &[&[u8]], options: &Options, operation: Operation) -> Vec<Input<'a>> {
    let source = |key: &[u8]| match db.live_entry(key) {
        None => Source::Absent,
        Some(entry) => match (entry.get::<Zset>(), entry.get::<Set>()) {
            (Some(zset), _) => Source::Zset(zset),
            (None, Some(set)) => Source::Set(set),
            (None, None) => Source::Absent,
        },
    };
    let weighted =
        keys.iter().zip(&options.weights).map(|(key, &weight)| Input { source: source(key), weight });
    let mut inputs: Vec<_> = weighted.collect();
    if operation != Operation::Difference {
        inputs.sort_by_key(|input| input.source.len());
    }
    inputs
}

/// Members, borrowed from the inputs, with their scores.
type Pairs<'a> = Vec<(Item<'a>, f64)>;

/// The result in the order of a sorted set.
fn combine<'a>(db: &'a Db<'_>, keys: &[&[u8]], options: &Options, operation: Operation) -> Pairs<'a> {
    let inputs = inputs(db, keys, options, operation);
    let mut result = match operation {
        Operation::Union => unite(&inputs, options.aggregate),
        Operation::Intersection | Operation::Count => intersect(&inputs, options.aggregate),
        Operation::Difference => subtract(&inputs),
    };
    result.sort_by(zset::order);
    result
}

fn unite<'a>(inputs: &[Input<'a>], aggregate: Aggregate) -> Pairs<'a> {
    let mut distinct = Distinct::for_union(inputs.iter().map(|input| input.source.len()));
    let mut result = Pairs::new();
    for input in inputs {
        input.source.each(|member, score| {
            let score = not_nan(aggregate.share(input, score));
            match distinct.seen(member) {
                Some(at) => result[at].1 = aggregate.of(result[at].1, score),
                None => result.push((member, score)),
            }
            true
        });
    }
    result
}

fn intersect<'a>(inputs: &[Input<'a>], aggregate: Aggregate) -> Pairs<'a> {
    let (first, others) = inputs.split_first().expect("there is at least one key");
    first.source.select(|member, score| {
        let start = not_nan(aggregate.share(first, score));
        others.iter().try_fold(start, |score, other| {
            Some(aggregate.of(score, aggregate.share(other, other.source.score(member)?)))
        })
    })
}

fn subtract<'a>(inputs: &[Input<'a>]) -> Pairs<'a> {
    let (first, others) = inputs.split_first().expect("there is at least one key");
    // Either look up each member of the first input in the others, or first collect their members in one table.
    let look_ups = first.source.len() * others.len() / 2;
    if look_ups <= inputs.iter().map(|input| input.source.len()).sum() {
        let is_own = |member| others.iter().all(|other| other.source.score(member).is_none());
        return first.source.select(|member, score| is_own(member).then_some(score));
    }
    let mut distinct = Distinct::with_capacity(first.source.len());
    for other in others {
        other.source.each(|member, _| {
            distinct.seen(member);
            true
        });
    }
    first.source.select(|member, score| distinct.seen(member).is_none().then_some(score))
}
