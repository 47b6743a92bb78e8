//! ZSCAN.

use base::number::{DoubleText, format_general, stored_double};
use store::types::Zset;
use store::types::listpack::Item;

use crate::args::Args;
use crate::ctx::Ctx;
use crate::effects::CommandResult;
use crate::scan::{ScanOptions, parse_cursor};
use crate::set::scan::{Page, reply_end, reply_page};

/// Number of digits that distinguish any two doubles.
const DIGITS: usize = 17;

/// `ZSCAN key cursor [MATCH pattern] [COUNT count] [NOSCORES]`.
pub(crate) fn zscan(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let cursor = parse_cursor(args[2])?;
    let Some(zset) = ctx.db.read::<Zset>(args[1])? else {
        reply_end(ctx.reply);
        return Ok(());
    };
    let mut with_scores = true;
    let options = ScanOptions::parse(args, 3, |at| {
        let is_mine = args.is(at, "noscores");
        with_scores &= !is_mine;
        Ok(usize::from(is_mine))
    })?;
    reply_page(ctx.reply, &options, cursor, |at, page| {
        zset.scan(at, |member, score| {
            if page.wants(member) {
                page.reply(member);
                if with_scores {
                    reply_score(page, score, zset);
                }
            }
        })
    });
    Ok(())
}

/// Replies with a score as a bulk string, also in RESP3. As in Redis, small sets use the shortest form and large ones
/// up to 17 digits (`0.10000000000000001`).
fn reply_score(page: &mut Page<'_>, score: f64, zset: &Zset) {
    // Such a number is exactly its at most 15 digits, so both forms are the same.
    let is_exact =
        score.abs() < 1e15 && score.fract() == 0.0 || score.abs() < 1e9 && (score * 64.0).fract() == 0.0;
    if zset.as_listpack().is_some() || !score.is_finite() || is_exact {
        page.reply(Item::Str(stored_double(score, &mut DoubleText::default())));
    } else {
        page.reply(Item::Str(format_general(score, DIGITS).as_bytes()));
    }
}
