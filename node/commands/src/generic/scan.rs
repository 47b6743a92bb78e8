//! KEYS and SCAN: all keys of the core, or those of one slot if the pattern contains a hash tag.

use base::{SLOT_COUNT, Slot, key_slot};
use store::{EntryRef, Keyspace, Type};

use crate::args::Args;
use crate::ctx::Ctx;
use crate::effects::CommandResult;
use crate::error::Error;
use crate::glob::{Case, matches, pattern_slot};
use crate::scan::{ScanOptions, parse_cursor};

/// Scan steps per element that COUNT asks for. The limit ends a call in time even if most tables are empty.
pub(super) const STEPS_PER_COUNT: usize = 10;

/// `KEYS pattern`.
pub(crate) fn keys(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let pattern = args[1];
    let (db, reply) = (&ctx.db, &mut *ctx.reply);
    let all = pattern == b"*";
    let (header, mut count) = (reply.defer(), 0);
    let mut each = |entry: EntryRef<'_>| {
        let is_over = entry.expire_at().is_some_and(|at_ms| db.is_expired(at_ms));
        if !is_over && (all || matches(pattern, entry.key(), Case::Sensitive)) {
            reply.bulk(entry.key());
            count += 1;
        }
    };
    match pattern_slot(pattern) {
        Some(slot) if db.keys.all().is_hidden(slot) => {}
        Some(slot) => db.keys.all().slot(slot).iter().for_each(each),
        None => db.keys.all().iter().for_each(|(_, entry)| each(entry)),
    }
    ctx.reply.set_array(header, count);
    Ok(())
}

/// `SCAN cursor [MATCH pattern] [COUNT count] [TYPE type]`.
pub(crate) fn scan(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let mut cursor = parse_cursor(args[1])?;
    let mut kind = None;
    let options = ScanOptions::parse(args, 2, |at| match () {
        () if args.is(at, "type") && at + 1 < args.len() => {
            kind = Some(parse_type(args[at + 1])?);
            Ok(2)
        }
        () => Ok(0),
    })?;
    let slot = options.pattern.and_then(pattern_slot);
    let mut found = options.page_buffer(ctx.reply.proto);
    let (mut found_count, mut seen, mut steps) = (0, 0, options.count.saturating_mul(STEPS_PER_COUNT));
    let mut expired = Vec::new();
    loop {
        cursor = step(ctx.db.keys.all(), cursor, slot, &mut |entry| {
            seen += 1;
            if kind.is_some_and(|kind| kind != entry.value_type()) || !options.matches_pattern(entry.key()) {
                return;
            }
            if entry.expire_at().is_some_and(|at_ms| at_ms <= ctx.db.now_ms) {
                expired.push(entry.key().to_vec());
                return;
            }
            found.bulk(entry.key());
            found_count += 1;
        });
        steps -= 1;
        if cursor == 0 || seen >= options.count || steps == 0 {
            break;
        }
    }
    for key in expired {
        // The lookup deletes the expired key.
        ctx.db.keys.slot = Some(key_slot(&key));
        ctx.db.exists(&key);
    }
    ctx.reply.array(2);
    ctx.reply.bulk_integer(cursor as i64);
    ctx.reply.array(found_count);
    ctx.reply.append(&found);
    Ok(())
}

/// One scan step over all keys, or over those of one slot only. The low bits of a cursor are its slot.
fn step(keyspace: &Keyspace, cursor: u64, only: Option<Slot>, emit: &mut impl FnMut(&store::Entry)) -> u64 {
    let Some(slot) = only else { return keyspace.scan(cursor, emit) };
    let at = cursor as usize % SLOT_COUNT;
    if at > slot.index() || keyspace.next_filled_slot(slot.index()) != Some(slot) {
        return 0;
    }
    let cursor = if at < slot.index() { u64::from(slot.number()) } else { cursor };
    let next = keyspace.scan(cursor, emit);
    if next as usize % SLOT_COUNT == slot.index() { next } else { 0 }
}

pub(super) fn parse_type(name: &[u8]) -> Result<Type, Error> {
    Type::from_name(name)
        .ok_or_else(|| Error::text(format!("ERR unknown type name '{}'", String::from_utf8_lossy(name))))
}
