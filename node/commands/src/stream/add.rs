//! The commands that change the entries of a stream: XADD, XTRIM, XDEL, XSETID.
//!
//! Two results are not deterministic: the ID generated for `*`, and how far `~` trims, which depends on how entries are
//! distributed over nodes. Before the command is propagated, both are replaced by the actual result.

use std::borrow::Cow;

use store::Value;
use store::types::Limits;
use store::types::stream::{AddError, Log, NewId, Parts, SetIdError, Stream, StreamId, Trim};

use super::delete::Policy;
use super::{INVALID_ID, IdText, parse_id, parse_ids, producers, reply_id};
use crate::args::Args;
use crate::ctx::{Ctx, ExpiredKeys, Settings};
use crate::db::Expire;
use crate::effects::{Class, CommandResult};
use crate::error::{Error, NO_SUCH_KEY, SYNTAX, wrong_arity};

const TWO_STRATEGIES: Error =
    Error::new("ERR syntax error, MAXLEN and MINID options at the same time are not compatible");
const NEGATIVE_MAXLEN: Error = Error::new("ERR The MAXLEN argument must be >= 0.");
const NEGATIVE_LIMIT: Error = Error::new("ERR The LIMIT argument must be >= 0.");
const LIMIT_WITHOUT_STRATEGY: Error =
    Error::new("ERR syntax error, LIMIT cannot be used without specifying a trimming strategy");
const LIMIT_WITHOUT_TILDE: Error =
    Error::new("ERR syntax error, LIMIT cannot be used without the special ~ option");
const NO_STRATEGY: Error = Error::new("ERR syntax error, XTRIM must be called with a trimming strategy");
const ZERO_ID: Error = Error::new("ERR The ID specified in XADD must be greater than 0-0");
const EXHAUSTED: Error =
    Error::new("ERR The stream has exhausted the last possible ID, unable to add more items");
const ID_TOO_SMALL: Error =
    Error::new("ERR The ID specified in XADD is equal or smaller than the target stream top item");
const TWO_PRODUCERS: Error = Error::new("ERR syntax error, IDMP/IDMPAUTO specified multiple times");
const PRODUCER_WITH_ID: Error =
    Error::new("ERR syntax error, IDMP/IDMPAUTO can be used only with auto-generated IDs");
const TOO_LARGE: Error = Error::new("ERR Elements are too large to be stored");

/// Maximum number of entries that an approximate trim removes at once, and the number used if the configuration gives
/// none.
const LIMIT_MAX: u64 = 1_000_000;
const LIMIT_DEFAULT: u64 = 10_000;
/// Default limit of an approximate trim, in nodes' worth of entries.
const LIMIT_NODES: u64 = 100;

/// A trimming option.
struct Trimming {
    to: Trim,
    is_approximate: bool,
    /// Maximum number of entries to remove; 0 for no limit.
    limit: u64,
    /// Index of the threshold argument.
    threshold_at: usize,
}

/// The options of XADD before the ID, or all options of XTRIM.
#[derive(Default)]
struct Options {
    trimming: Option<Trimming>,
    /// KEEPREF, DELREF or ACKED.
    policy: Option<Policy>,
    /// Index of IDMP or IDMPAUTO.
    producer_at: Option<usize>,
    /// The command comes from the master or from the append-only file.
    is_repeated: bool,
    no_create: bool,
    /// The ID. Always set for XADD, unless the arguments ended before it.
    id: Option<NewId>,
    /// Index of the ID, or where it would be.
    id_at: usize,
}

impl Options {
    fn parse(args: &Args<'_>, settings: &Settings, is_add: bool) -> Result<Options, Error> {
        let mut options =
            Options { is_repeated: settings.expired_keys == ExpiredKeys::Keep, ..Options::default() };
        let (mut limit, mut at) = (None, 2);
        while at < args.len() {
            let has_more = at + 1 < args.len();
            if has_more && (args.is(at, "maxlen") || args.is(at, "minid")) {
                if options.trimming.is_some() {
                    return Err(TWO_STRATEGIES);
                }
                let trimming = Trimming::parse(args, at)?;
                at = trimming.threshold_at;
                options.trimming = Some(trimming);
            } else if has_more && args.is(at, "limit") {
                limit = Some(u64::try_from(args.integer(at + 1)?).map_err(|_| NEGATIVE_LIMIT)?);
                at += 1;
            } else if is_add && args.is(at, "nomkstream") {
                options.no_create = true;
            } else if let (None, Some(policy)) = (options.policy, Policy::of_option(args, at)) {
                options.policy = Some(policy);
            } else if is_add && let Some(values) = producers::option_values(args, at)? {
                if options.producer_at.replace(at).is_some() {
                    return Err(TWO_PRODUCERS);
                }
                at += values;
            } else if is_add {
                options.id = Some(NewId::parse(args[at]).ok_or(INVALID_ID)?);
                break;
            } else {
                return Err(SYNTAX);
            }
            at += 1;
        }
        options.id_at = at;
        match &mut options.trimming {
            None if limit.is_some_and(|limit| limit > 0) => return Err(LIMIT_WITHOUT_STRATEGY),
            None if !is_add => return Err(NO_STRATEGY),
            Some(trimming) if trimming.is_approximate => {
                trimming.limit =
                    limit.unwrap_or_else(|| default_limit(settings.limits.stream_node_max_entries));
            }
            // Redis replaces `~` by `=` for its replicas, and leaves LIMIT in.
            _ if limit.is_some() && !options.is_repeated => return Err(LIMIT_WITHOUT_TILDE),
            _ => {}
        }
        Ok(options)
    }

    /// Trims the stream. If entries were removed, returns their number and the exact trim that removes the same.
    fn trim(&self, Parts { log, groups, .. }: &mut Parts) -> Option<(u64, Trim)> {
        let Trimming { to, is_approximate, limit, .. } = *self.trimming.as_ref()?;
        let (count, exact) = match self.policy.unwrap_or_default() {
            Policy::KeepPending => {
                let count = log.trim(to, is_approximate, limit);
                (count, if is_approximate { exact_trim(to, log) } else { to })
            }
            policy => {
                let mut last = StreamId::MIN;
                let count = log.trim_if(to, limit, |id| {
                    last = id;
                    policy.release(groups, id, |_| {})
                });
                (count, last.next().map_or(Trim::MaxLen(0), Trim::MinId))
            }
        };
        (count > 0).then_some((count, exact))
    }

    /// The words for a replica that make it trim exactly `to` this.
    fn trim_words<'a>(&self, to: Trim) -> impl Iterator<Item = Cow<'a, [u8]>> + use<'a> {
        let (strategy, threshold) = match to {
            Trim::MaxLen(len) => (b"MAXLEN".as_slice(), len.to_string()),
            Trim::MinId(id) => (b"MINID".as_slice(), id.to_string()),
        };
        let policy = match self.policy.unwrap_or_default() {
            Policy::KeepPending => None,
            Policy::DeletePending => Some(b"DELREF".into()),
            Policy::Acknowledged => Some(b"ACKED".into()),
        };
        [strategy.into(), b"=".into(), threshold.into_bytes().into()].into_iter().chain(policy)
    }
}

/// The exact trim that leads to `log`, of the same kind as `to`.
fn exact_trim(to: Trim, log: &Log) -> Trim {
    match to {
        Trim::MaxLen(_) => Trim::MaxLen(log.len()),
        Trim::MinId(_) => Trim::MinId(log.first_slot()),
    }
}

impl Trimming {
    /// Parses `MAXLEN|MINID [=|~] threshold` at `at`. At least one argument must follow `at`.
    fn parse(args: &Args<'_>, at: usize) -> Result<Trimming, Error> {
        let has_sign = at + 2 < args.len() && matches!(args[at + 1], b"~" | b"=");
        let threshold_at = at + 1 + usize::from(has_sign);
        let to = if args.is(at, "maxlen") {
            Trim::MaxLen(u64::try_from(args.integer(threshold_at)?).map_err(|_| NEGATIVE_MAXLEN)?)
        } else {
            Trim::MinId(parse_id(args[threshold_at])?)
        };
        Ok(Trimming { to, is_approximate: has_sign && args[at + 1] == b"~", limit: 0, threshold_at })
    }
}

fn default_limit(node_max_entries: usize) -> u64 {
    match (node_max_entries as u64).saturating_mul(LIMIT_NODES) {
        0 => LIMIT_DEFAULT,
        limit => limit.min(LIMIT_MAX),
    }
}

fn add_error(error: AddError) -> Error {
    match error {
        AddError::Exhausted => EXHAUSTED,
        AddError::TooSmall => ID_TOO_SMALL,
        AddError::TooLarge => TOO_LARGE,
    }
}

fn replace(ctx: &mut Ctx<'_>, words: &[Cow<'_, [u8]>]) {
    let words: Vec<&[u8]> = words.iter().map(AsRef::as_ref).collect();
    ctx.propagate_as(&words);
}

/// A parsed XADD.
struct Addition<'a> {
    options: Options,
    wanted: NewId,
    /// Field, value, field, value...
    pairs: &'a [&'a [u8]],
    /// The idempotent producer, and its name for the entry.
    names: Option<(&'a [u8], Vec<u8>)>,
    now_ms: u64,
}

impl<'a> Addition<'a> {
    fn parse(args: &'a Args<'_>, settings: &Settings, now_ms: u64) -> Result<Addition<'a>, Error> {
        let options = Options::parse(args, settings, true)?;
        let pairs = args.get(options.id_at + 1..).unwrap_or_default();
        let is_whole = pairs.len() >= 2 && pairs.len() % 2 == 0;
        let wanted = options.id.filter(|_| is_whole).ok_or_else(|| wrong_arity("xadd"))?;
        let names = options.producer_at.map(|at| producers::names(args, at, pairs));
        if names.is_some() && wanted != NewId::Auto && !options.is_repeated {
            return Err(PRODUCER_WITH_ID);
        }
        if wanted == NewId::Exact(StreamId::MIN) {
            return Err(ZERO_ID);
        }
        Ok(Addition { options, wanted, pairs, names, now_ms })
    }

    /// The ID of the entry, if its producer has added it before.
    fn duplicate(&self, stream: &mut Stream, limits: &Limits) -> Option<StreamId> {
        let (producer, name) = self.names.as_ref().filter(|_| self.wanted == NewId::Auto)?;
        let producers = producers::of(stream, limits);
        // The master decides: Redis passes on a new entry with its ID, and a duplicate with `*`.
        let id = producers
            .find(producer, name, self.now_ms)
            .or(self.options.is_repeated.then_some(StreamId::MIN))?;
        producers.duplicates = producers.duplicates.wrapping_add(1);
        Some(id)
    }

    /// Adds the entry. Returns its ID, and the exact trim if entries were removed.
    fn apply(&self, stream: &mut Stream, limits: &Limits) -> Result<(StreamId, Option<Trim>), Error> {
        let id = stream.log.new_id(self.wanted, self.now_ms).map_err(add_error)?;
        stream.log.add(id, self.pairs, limits).map_err(add_error)?;
        if let Some((producer, name)) = &self.names {
            producers::of(stream, limits).record(producer, name, id);
        }
        if let Some(producers) = &mut stream.producers {
            producers.forget_some(self.now_ms);
        }
        Ok((id, self.options.trim(stream).map(|(_, exact)| exact)))
    }

    /// Propagates the command with the generated ID and the actual trim.
    fn propagate(&self, ctx: &mut Ctx<'_>, key: &[u8], id: StreamId, trim: Option<Trim>) {
        let id = IdText::new(id);
        let mut words: Vec<Cow<'_, [u8]>> = vec![b"XADD".into(), key.into()];
        if let Some((producer, name)) = &self.names {
            words.extend([b"IDMP", *producer, name].map(Cow::Borrowed));
        }
        words.extend(trim.into_iter().flat_map(|to| self.options.trim_words(to)));
        words.push(id.as_bytes().into());
        words.extend(self.pairs.iter().copied().map(Cow::Borrowed));
        replace(ctx, &words);
    }
}

/// XADD key [NOMKSTREAM] [KEEPREF|DELREF|ACKED] [IDMPAUTO producer|IDMP producer name]
/// [MAXLEN|MINID [=|~] threshold [LIMIT count]] id field value [field value ...]
pub(crate) fn xadd(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let (key, limits) = (args[1], &ctx.settings.limits);
    let addition = Addition::parse(args, ctx.settings, ctx.now_ms())?;
    let (id, trim) = match ctx.db.write::<Stream>(key)? {
        Some(stream) => {
            if let Some(id) = addition.duplicate(stream, limits) {
                reply_id(ctx.reply, id);
                return Ok(());
            }
            addition.apply(stream, limits)?
        }
        None if addition.options.no_create => {
            ctx.reply.null();
            return Ok(());
        }
        None => {
            let mut stream = Stream::new();
            let added = addition.apply(&mut stream, limits)?;
            ctx.db.set(key, Value::Stream(stream), Expire::Clear);
            added
        }
    };
    reply_id(ctx.reply, id);
    ctx.wrote(key, Class::Stream, "xadd");
    if trim.is_some() {
        ctx.notify(key, Class::Stream, "xtrim");
    }
    let is_repeatable = addition.options.id_at == 2 && matches!(addition.wanted, NewId::Exact(_));
    if ctx.db.effects.recording && !is_repeatable {
        addition.propagate(ctx, key, id, trim);
    }
    Ok(())
}

/// XTRIM key MAXLEN|MINID [=|~] threshold [LIMIT count] [KEEPREF|DELREF|ACKED]
pub(crate) fn xtrim(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let (key, options) = (args[1], Options::parse(args, ctx.settings, false)?);
    let trimmed = ctx.db.write::<Stream>(key)?.and_then(|stream| options.trim(stream));
    if let Some((count, exact)) = trimmed {
        ctx.wrote_elements(key, Class::Stream, "xtrim", count as usize);
        let words = [b"XTRIM".into(), key.into()].into_iter().chain(options.trim_words(exact));
        replace(ctx, &words.collect::<Vec<_>>());
    }
    ctx.reply.integer(trimmed.map_or(0, |(count, _)| count as i64));
    Ok(())
}

/// XDEL key id [id ...]
pub(crate) fn xdel(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let key = args[1];
    let Some(stream) = ctx.db.write::<Stream>(key)? else {
        ctx.reply.integer(0);
        return Ok(());
    };
    let deleted = stream.log.delete(&parse_ids(args, 2)?);
    if deleted > 0 {
        ctx.wrote_elements(key, Class::Stream, "xdel", deleted as usize);
    }
    ctx.reply.integer(deleted as i64);
    Ok(())
}

/// XSETID key last-id [ENTRIESADDED count] [MAXDELETEDID id]
pub(crate) fn xsetid(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    const NEGATIVE_ADDED: Error = Error::new("ERR entries_added must be positive");
    const BELOW_GIVEN: Error =
        Error::new("ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id");
    const BELOW_DELETED: Error =
        Error::new("ERR The ID specified in XSETID is smaller than current max_deleted_entry_id");
    const BELOW_TOP: Error =
        Error::new("ERR The ID specified in XSETID is smaller than the target stream top item");
    const ADDED_BELOW_LENGTH: Error =
        Error::new("ERR The entries_added specified in XSETID is smaller than the target stream length");

    let (key, last_id) = (args[1], parse_id(args[2])?);
    let (mut added, mut max_deleted) = (None, StreamId::MIN);
    let mut at = 3;
    while at < args.len() {
        if at + 1 < args.len() && args.is(at, "entriesadded") {
            added = Some(u64::try_from(args.integer(at + 1)?).map_err(|_| NEGATIVE_ADDED)?);
        } else if at + 1 < args.len() && args.is(at, "maxdeletedid") {
            max_deleted = parse_id(args[at + 1])?;
            if last_id < max_deleted {
                return Err(BELOW_GIVEN);
            }
        } else {
            return Err(SYNTAX);
        }
        at += 2;
    }
    let stream = ctx.db.write::<Stream>(key)?.ok_or(NO_SUCH_KEY)?;
    let max_deleted = Some(max_deleted).filter(|id| *id != StreamId::MIN);
    stream.log.set_id(last_id, added, max_deleted).map_err(|error| match error {
        SetIdError::BelowDeleted => BELOW_DELETED,
        SetIdError::BelowTop => BELOW_TOP,
        SetIdError::AddedBelowLength => ADDED_BELOW_LENGTH,
    })?;
    ctx.db.effects.dirty += 1;
    ctx.notify(key, Class::Stream, "xsetid");
    ctx.reply.ok();
    Ok(())
}
