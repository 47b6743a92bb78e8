//! DUMP and RESTORE: a value in serialized form, to be stored elsewhere.

use std::collections::BTreeMap;

use rdb::dump::{DumpError, Dumper};
use store::serialize::digest::Digest;
use store::types::Hash;
use store::types::hash::ALL;
use store::types::int::{self, IntText};
use store::{Entry, EntryRef};

use crate::LongReply;
use crate::args::Args;
use crate::ctx::{Ctx, Decoded, Settings};
use crate::db::{AccessInfo, Expire, free_entry};
use crate::effects::{Class, CommandResult};
use crate::error::{Error, SYNTAX};

const BUSY_KEY: Error = Error::new("BUSYKEY Target key name already exists.");
const BAD_FOOTER: Error = Error::new("ERR DUMP payload version or checksum are wrong");
const BAD_VALUE: Error = Error::new("ERR Bad data format");
const BAD_IDLE: Error = Error::new("ERR Invalid IDLETIME value, must be >= 0");
const BAD_FREQUENCY: Error = Error::new("ERR Invalid FREQ value, must be >= 0 and <= 255");
const BAD_TTL: Error = Error::new("ERR Invalid TTL value, must be >= 0");

/// Payloads of at least this length are decoded on another thread, because that takes about a millisecond.
const OFFLOAD_MIN: usize = 256 * 1024;

/// The bytes of a payload to produce in one step. A step also compresses this much of a long string.
const DUMP_STEP: usize = 16 * 1024;

/// `DUMP key`.
pub(crate) fn dump(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let Some(entry) = ctx.db.find(args[1]) else {
        ctx.reply.null();
        return Ok(());
    };
    let mut dumper = Dumper::new(entry, ctx.settings.compress_dumps, ctx.settings.family);
    let mut rest = LongReply::new(move |entry, reply, end| {
        let is_whole = match end {
            usize::MAX => dumper.step(entry, usize::MAX),
            _ => (reply.len()..end).step_by(DUMP_STEP).any(|_| dumper.step(entry, DUMP_STEP)),
        };
        if is_whole {
            reply.bulk_of_chunks(dumper.take_payload().chunks);
        }
        is_whole
    });
    if !rest.write(entry, ctx.reply, ctx.settings.first_part) {
        ctx.db.effects.long_reply = Some(rest);
    }
    Ok(())
}

/// The options of RESTORE.
#[derive(Default)]
struct Options {
    replace: bool,
    absolute: bool,
    used: Option<AccessInfo>,
}

impl Options {
    fn parse(args: &Args<'_>) -> Result<Options, Error> {
        let mut options = Options::default();
        let mut at = 4;
        while at < args.len() {
            let has_value = at + 1 < args.len();
            if args.is(at, "replace") {
                options.replace = true;
            } else if args.is(at, "absttl") {
                options.absolute = true;
            } else if args.is(at, "idletime")
                && has_value
                && !matches!(options.used, Some(AccessInfo::Frequency(_)))
            {
                at += 1;
                let seconds = u64::try_from(args.integer(at)?).map_err(|_| BAD_IDLE)?;
                options.used = Some(AccessInfo::IdleSeconds(seconds));
            } else if args.is(at, "freq")
                && has_value
                && !matches!(options.used, Some(AccessInfo::IdleSeconds(_)))
            {
                at += 1;
                let frequency = u8::try_from(args.integer(at)?).map_err(|_| BAD_FREQUENCY)?;
                options.used = Some(AccessInfo::Frequency(frequency));
            } else {
                return Err(SYNTAX);
            }
            at += 1;
        }
        Ok(options)
    }
}

/// `RESTORE key ttl payload [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]`, and `RESTORE-ASKING`.
pub(crate) fn restore(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let options = Options::parse(args)?;
    let key = args[1];
    let is_busy = !options.replace && ctx.db.exists(key);
    if is_busy && !(ctx.settings.accepts_equal_copies && args.is(0, "restore-asking")) {
        return Err(BUSY_KEY);
    }
    let ttl = u64::try_from(args.integer(2)?).map_err(|_| BAD_TTL)?;
    let value = match ctx.decoded.take() {
        Some(decoded) => decoded?,
        None if ctx.may_offload_decode && args[3].len() >= OFFLOAD_MIN => {
            ctx.offload_decode();
            return Ok(());
        }
        None => decode(args[3], ctx.settings)?,
    };
    if is_busy {
        return accept_copy(ctx, Entry::new(key, value, (ttl > 0).then_some(ttl)));
    }
    let there = ctx.db.remove(key);
    let at_ms = if options.absolute { ttl } else { ctx.now_ms().saturating_add(ttl).min(i64::MAX as u64) };
    if ttl > 0 && ctx.db.is_expired(at_ms) {
        free_entry(ctx.db.garbage, Entry::new(key, value, None));
        if there {
            ctx.propagate_as_deletion(key);
            ctx.wrote(key, Class::Generic, "del");
        }
        ctx.reply.ok();
        return Ok(());
    }
    ctx.db.set(key, value, if ttl > 0 { Expire::At(at_ms) } else { Expire::Clear });
    if let Some(used) = options.used {
        ctx.db.set_access_info(key, used);
    }
    if ctx.db.effects.recording && !rdb::dump::is_read_by_all(args[3]) {
        propagate_in_common_form(ctx, key);
    } else if ttl > 0 && !options.absolute {
        propagate_with_absolute_time(ctx, args, at_ms);
    }
    ctx.wrote(key, Class::Generic, "restore");
    ctx.reply.ok();
    Ok(())
}

/// Replies OK if the key of `copy` has the same value already, as after a MIGRATE that was interrupted.
fn accept_copy(ctx: &mut Ctx<'_>, copy: Entry) -> CommandResult {
    let is_equal =
        ctx.db.keys.get(copy.view().key()).map(Digest::of_value) == Some(Digest::of_value(copy.view()));
    free_entry(ctx.db.garbage, copy);
    is_equal.then(|| ctx.reply.ok()).ok_or(BUSY_KEY)
}

/// Decodes a RESTORE payload.
///
/// # Errors
/// The error reply of RESTORE.
pub fn decode(payload: &[u8], settings: &Settings) -> Decoded {
    rdb::dump::restore_with(payload, settings.restore_checks, &settings.limits).map_err(|refused| {
        match refused {
            DumpError::Footer => BAD_FOOTER,
            DumpError::Value => BAD_VALUE,
            DumpError::Foreign(what) => {
                Error::text(format!("{}: it is {what}, a type that does not exist here", BAD_VALUE.as_str()))
            }
        }
    })
}

/// Calls `propagate` with the commands that store `entry` on any replica. Redis and Valkey each refuse the newer
/// payloads of the other, and a replica skips a command that fails. So the payload has the version of Redis 7.0, and
/// the expiry times of hash fields follow in commands of their own.
pub fn propagate_value(entry: EntryRef<'_>, mut propagate: impl FnMut(&[&[u8]])) {
    let mut fields_by_expiry = BTreeMap::<u64, Vec<Vec<u8>>>::new();
    let lasting = entry.get::<Hash>().filter(|hash| hash.next_expiry().is_some()).map(|hash| {
        let mut lasting = hash.clone();
        for (at_ms, field) in hash.iter(ALL).filter_map(|field| Some((field.expiry?, field.field.to_vec()))) {
            lasting.set_expiry(&field, None, ALL);
            fields_by_expiry.entry(at_ms).or_default().push(field);
        }
        Entry::new(b"", lasting.into(), None)
    });
    let payload = rdb::dump::dump(lasting.as_ref().map_or(entry, Entry::view), false);
    let (key, at_ms) = (entry.key(), entry.expire_at().unwrap_or(0).to_string());
    propagate(&[b"RESTORE", key, at_ms.as_bytes(), &payload, b"REPLACE", b"ABSTTL"]);
    for (at_ms, fields) in fields_by_expiry {
        let (at_ms, count) = (at_ms.to_string(), fields.len().to_string());
        let mut words = vec![b"HPEXPIREAT", key, at_ms.as_bytes(), b"FIELDS", count.as_bytes()];
        words.extend(fields.iter().map(Vec::as_slice));
        propagate(&words);
    }
}

/// Propagates the value that RESTORE has stored in place of its payload.
fn propagate_in_common_form(ctx: &mut Ctx<'_>, key: &[u8]) {
    if let Some(entry) = ctx.db.keys.get(key) {
        propagate_value(entry, |words| ctx.db.effects.propagate_as(words, None));
    }
}

/// Propagates RESTORE with an absolute expiry time, because replicas and the append-only file apply it later.
fn propagate_with_absolute_time(ctx: &mut Ctx<'_>, args: &Args<'_>, at_ms: u64) {
    let mut digits = IntText::default();
    let at = int::to_text(at_ms as i64, &mut digits);
    let mut words: Vec<&[u8]> = args.iter().copied().collect();
    words[2] = at;
    words.push(b"ABSTTL");
    ctx.propagate_with_value(&words, args.shared(3));
}
