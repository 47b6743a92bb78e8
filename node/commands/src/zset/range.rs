//! Ranges of sorted sets: all forms of ZRANGE, ZRANGESTORE, ZREMRANGEBY*.
//!
//! The older commands (ZRANGEBYSCORE, ZREVRANGE, ...) are ZRANGE with some options fixed, so all of them use one
//! [`Query`].

use std::ops::Range;

use store::types::Zset;
use store::types::zset::{LexRange, ScoreRange};

use super::{bound, reply_member, reply_members_header};
use crate::LongReply;
use crate::args::Args;
use crate::ctx::Ctx;
use crate::effects::{Class, CommandResult};
use crate::error::{Error, SYNTAX};
use crate::list::index_range;

const LIMIT_BY_RANK: Error =
    Error::new("ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX");
const SCORES_BY_LEX: Error =
    Error::new("ERR syntax error, WITHSCORES not supported in combination with BYLEX");

/// `ZRANGE key start stop [BYSCORE|BYLEX] [REV] [LIMIT offset count] [WITHSCORES]`.
pub(crate) fn zrange(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    reply_range(ctx, args, Form { by: None, reverse: None })
}

/// `ZREVRANGE key start stop [WITHSCORES]`.
pub(crate) fn zrevrange(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    reply_range(ctx, args, Form { by: Some(By::Rank), reverse: Some(true) })
}

/// `ZRANGEBYSCORE key min max [WITHSCORES] [LIMIT offset count]`.
pub(crate) fn zrangebyscore(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    reply_range(ctx, args, Form { by: Some(By::Score), reverse: Some(false) })
}

/// `ZREVRANGEBYSCORE key max min [WITHSCORES] [LIMIT offset count]`.
pub(crate) fn zrevrangebyscore(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    reply_range(ctx, args, Form { by: Some(By::Score), reverse: Some(true) })
}

/// `ZRANGEBYLEX key min max [LIMIT offset count]`.
pub(crate) fn zrangebylex(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    reply_range(ctx, args, Form { by: Some(By::Lex), reverse: Some(false) })
}

/// `ZREVRANGEBYLEX key max min [LIMIT offset count]`.
pub(crate) fn zrevrangebylex(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    reply_range(ctx, args, Form { by: Some(By::Lex), reverse: Some(true) })
}

/// `ZRANGESTORE destination source start stop [BYSCORE|BYLEX] [REV] [LIMIT offset count]`.
pub(crate) fn zrangestore(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let query = Query::parse(args, 2, true, Form { by: None, reverse: None })?;
    let pairs = ctx.db.read::<Zset>(args[2])?.map(|source| source.range(query.ranks(source)).collect());
    let (mut pairs, limits): (Vec<_>, _) = (pairs.unwrap_or_default(), &ctx.settings.limits);
    // Redis adds the members one by one to a listpack, which drops the sign of a zero, until that is full. Only for a
    // range of ranks does it know beforehand that they are too many.
    let (len, most) = (pairs.len(), limits.zset_max_listpack_entries);
    if len <= most || !matches!(query.bounds, Bounds::Rank(..)) {
        for at in 0..len.min(most) {
            let (member, score) = &mut pairs[if query.reverse { len - 1 - at } else { at }];
            if member.text_len() > limits.zset_max_listpack_value {
                break;
            }
            *score += 0.0;
        }
    }
    let result = Zset::of_sorted(&pairs, limits);
    super::store(ctx, args[1], result, "zrangestore");
    Ok(())
}

/// `ZREMRANGEBYRANK key start stop`.
pub(crate) fn zremrangebyrank(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    remove_range(ctx, args, Bounds::Rank(args.integer(2)?, args.integer(3)?), "zremrangebyrank")
}

/// `ZREMRANGEBYSCORE key min max`.
pub(crate) fn zremrangebyscore(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    remove_range(ctx, args, Bounds::Score(bound::score_range(args[2], args[3])?), "zremrangebyscore")
}

/// `ZREMRANGEBYLEX key min max`.
pub(crate) fn zremrangebylex(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    remove_range(ctx, args, Bounds::Lex(bound::lex_range(args[2], args[3])?), "zremrangebylex")
}

fn remove_range(
    ctx: &mut Ctx<'_>,
    args: &Args<'_>,
    bounds: Bounds<'_>,
    event: &'static str,
) -> CommandResult {
    let Some(zset) = ctx.db.write::<Zset>(args[1])? else {
        ctx.reply.integer(0);
        return Ok(());
    };
    let removed = zset.remove_range(bounds.ranks(zset));
    let emptied = zset.is_empty();
    ctx.reply.integer(removed as i64);
    if removed > 0 {
        ctx.wrote_elements(args[1], Class::Zset, event, removed);
    }
    if emptied {
        ctx.db.remove_if_empty::<Zset>(args[1]);
    }
    Ok(())
}

fn reply_range(ctx: &mut Ctx<'_>, args: &Args<'_>, form: Form) -> CommandResult {
    let query = Query::parse(args, 1, false, form)?;
    let Some(zset) = ctx.db.read::<Zset>(args[1])? else {
        ctx.reply.array(0);
        return Ok(());
    };
    let (mut ranks, Query { reverse, with_scores, .. }) = (query.ranks(zset), query);
    reply_members_header(ctx.reply, ranks.len(), with_scores);
    ctx.db.effects.long_reply = LongReply::begin(zset, ctx.reply, ctx.settings, move |zset, reply, end| {
        let mut members = zset.range(ranks.clone());
        let write = |member| {
            reply_member(reply, member, with_scores);
            reply.len() < end
        };
        if reverse {
            members.by_ref().rev().all(write);
            ranks.end = ranks.start + members.len();
        } else {
            members.all(write);
            ranks.start = ranks.end - members.len();
        }
        ranks.is_empty()
    });
    Ok(())
}

/// The kind of bounds of a range.
#[derive(Clone, Copy, PartialEq)]
enum By {
    Rank,
    Score,
    Lex,
}

/// The options that are fixed by the command's name. ZRANGE fixes none.
#[derive(Clone, Copy)]
struct Form {
    by: Option<By>,
    reverse: Option<bool>,
}

enum Bounds<'a> {
    Rank(i64, i64),
    Score(ScoreRange),
    Lex(LexRange<'a>),
}

impl Bounds<'_> {
    /// The ranks within the bounds, counted from the lowest score.
    fn ranks(&self, zset: &Zset) -> Range<usize> {
        match self {
            Bounds::Rank(start, stop) => index_range(*start, *stop, zset.len()),
            Bounds::Score(range) => zset.ranks_by_score(range),
            Bounds::Lex(range) => zset.ranks_by_lex(range),
        }
    }
}

/// A parsed range query.
struct Query<'a> {
    bounds: Bounds<'a>,
    reverse: bool,
    with_scores: bool,
    /// Number of members to skip. If negative, the result is empty.
    offset: i64,
    /// Maximum number of members; negative means all.
    count: i64,
}

impl<'a> Query<'a> {
    /// Parses the arguments from the source key (at index `key`) on.
    fn parse(args: &'a Args<'_>, key: usize, is_store: bool, form: Form) -> Result<Query<'a>, Error> {
        let (mut by, mut reverse) = (form.by, form.reverse);
        let (mut with_scores, mut offset, mut count) = (false, 0, -1);
        let mut at = key + 3;
        while at < args.len() {
            if !is_store && args.is(at, "withscores") {
                with_scores = true;
            } else if args.is(at, "limit") && at + 2 < args.len() {
                (offset, count) = (args.integer(at + 1)?, args.integer(at + 2)?);
                at += 2;
            } else if reverse.is_none() && args.is(at, "rev") {
                reverse = Some(true);
            } else if by.is_none() && args.is(at, "bylex") {
                by = Some(By::Lex);
            } else if by.is_none() && args.is(at, "byscore") {
                by = Some(By::Score);
            } else {
                return Err(SYNTAX);
            }
            at += 1;
        }
        let (by, reverse) = (by.unwrap_or(By::Rank), reverse.unwrap_or(false));
        if count != -1 && by == By::Rank {
            return Err(LIMIT_BY_RANK);
        }
        if with_scores && by == By::Lex {
            return Err(SCORES_BY_LEX);
        }
        let (first, second) = (args[key + 1], args[key + 2]);
        // In reverse order the higher bound comes first.
        let (min, max) = if reverse { (second, first) } else { (first, second) };
        let bounds = match by {
            By::Rank => Bounds::Rank(args.integer(key + 1)?, args.integer(key + 2)?),
            By::Score => Bounds::Score(bound::score_range(min, max)?),
            By::Lex => Bounds::Lex(bound::lex_range(min, max)?),
        };
        Ok(Query { bounds, reverse, with_scores, offset, count })
    }

    /// The selected ranks, counted from the lowest score.
    fn ranks(&self, zset: &Zset) -> Range<usize> {
        let (ranks, len) = (self.bounds.ranks(zset), zset.len());
        if let Bounds::Rank(..) = self.bounds {
            return if self.reverse { len - ranks.end..len - ranks.start } else { ranks };
        }
        let skip = usize::try_from(self.offset).unwrap_or(usize::MAX).min(ranks.len());
        let take = usize::try_from(self.count).unwrap_or(usize::MAX).min(ranks.len() - skip);
        if self.reverse {
            let end = ranks.end - skip;
            end - take..end
        } else {
            let start = ranks.start + skip;
            start..start + take
        }
    }
}
