//! XGROUP: create, change and delete groups and consumers.
//!
//! The entries do not change, so clients blocked on the key are not concerned. The exception is the deletion of a
//! group, which clients waiting for that group must learn of.

use store::types::stream::{Group, Stream, StreamId};

use super::{INVALID_ID, no_such_group_in, parse_id, reply_help};
use crate::args::Args;
use crate::ctx::Ctx;
use crate::effects::{Class, CommandResult};
use crate::error::Error;

const NO_KEY: Error = Error::new(
    "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the MKSTREAM \
     option to create an empty stream automatically.",
);
const BUSY_GROUP: Error = Error::new("BUSYGROUP Consumer Group name already exists");
const BAD_ENTRIES_READ: Error = Error::new("ERR value for ENTRIESREAD must be positive or -1");

/// Maximum number of arguments of CREATE and SETID, with every option given once.
const CREATE_ARGS_MAX: usize = 8;
const SET_ID_ARGS_MAX: usize = 7;

/// The options after the ID of CREATE and SETID.
#[derive(Default)]
struct Options {
    make_stream: bool,
    entries_read: Option<u64>,
}

impl Options {
    /// ENTRIESREAD. A group cannot have read more entries than were ever added.
    fn entries_read_of(&self, stream: &Stream) -> Option<u64> {
        self.entries_read.map(|read| read.min(stream.log.counters().entries_added))
    }

    fn parse(args: &Args<'_>, is_create: bool) -> Result<Options, Error> {
        let (mut options, mut at) = (Options::default(), 5);
        while at < args.len() {
            if is_create && args.is(at, "mkstream") {
                options.make_stream = true;
                at += 1;
            } else if at + 1 < args.len() && args.is(at, "entriesread") {
                options.entries_read = match args.integer(at + 1)? {
                    -1 => None,
                    read => Some(u64::try_from(read).map_err(|_| BAD_ENTRIES_READ)?),
                };
                at += 2;
            } else {
                return Err(bad_subcommand(args, "XGROUP"));
            }
        }
        Ok(options)
    }
}

/// The error for a subcommand with invalid arguments.
pub(super) fn bad_subcommand(args: &Args<'_>, container: &str) -> Error {
    const SHOWN_MAX: usize = 128;
    let name = String::from_utf8_lossy(&args[1][..args[1].len().min(SHOWN_MAX)]);
    Error::text(format!(
        "ERR unknown subcommand or wrong number of arguments for '{name}'. Try {container} HELP."
    ))
}

fn stream_of<'a>(ctx: &'a mut Ctx<'_>, key: &[u8]) -> Result<&'a mut Stream, Error> {
    ctx.db.write::<Stream>(key)?.ok_or(NO_KEY)
}

/// The group that the arguments name. It is an error if the key or the group does not exist.
fn group_of<'a>(ctx: &'a mut Ctx<'_>, args: &Args<'_>) -> Result<&'a mut Group, Error> {
    let (key, name) = (args[2], args[3]);
    stream_of(ctx, key)?.groups.get_mut(name).ok_or_else(|| no_such_group_in(key, name))
}

/// XGROUP CREATE key group id|$ [MKSTREAM] [ENTRIESREAD entries-read]
pub(crate) fn create(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let options = Options::parse(args, true)?;
    let (key, name) = (args[2], args[3]);
    let (last_id, is_new) = match ctx.db.write::<Stream>(key)? {
        Some(stream) => (stream.log.counters().last_id, false),
        None if options.make_stream => (StreamId::MIN, true),
        None => return Err(NO_KEY),
    };
    if args.len() > CREATE_ARGS_MAX {
        return Err(bad_subcommand(args, "XGROUP"));
    }
    let last_id = if args[4] == b"$" { last_id } else { parse_id(args[4])? };
    let stream = ctx.db.write_or_create::<Stream>(key)?;
    if stream.groups.contains_key(name) {
        return Err(BUSY_GROUP);
    }
    let group = Group::new(last_id, options.entries_read_of(stream));
    stream.groups.insert(name.into(), group);
    if is_new {
        ctx.wrote(key, Class::Stream, "xgroup-create");
    } else {
        ctx.db.effects.dirty += 1;
        ctx.notify(key, Class::Stream, "xgroup-create");
    }
    ctx.reply.ok();
    Ok(())
}

/// XGROUP SETID key group id|$ [ENTRIESREAD entries-read]
pub(crate) fn set_id(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let options = Options::parse(args, false)?;
    let (key, name) = (args[2], args[3]);
    let stream = stream_of(ctx, key)?;
    let (last_id, entries_read) = (stream.log.counters().last_id, options.entries_read_of(stream));
    let group = stream.groups.get_mut(name).ok_or_else(|| no_such_group_in(key, name))?;
    if args.len() > SET_ID_ARGS_MAX {
        return Err(bad_subcommand(args, "XGROUP"));
    }
    group.last_id = match args[4] {
        b"$" => last_id,
        id => StreamId::parse_bound(id, 0).ok_or(INVALID_ID)?,
    };
    group.entries_read = entries_read;
    ctx.db.effects.dirty += 1;
    ctx.notify(key, Class::Stream, "xgroup-setid");
    ctx.reply.ok();
    Ok(())
}

/// XGROUP DESTROY key group
pub(crate) fn destroy(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let is_gone = stream_of(ctx, args[2])?.groups.remove(args[3]).is_some();
    if is_gone {
        ctx.wrote(args[2], Class::Stream, "xgroup-destroy");
    }
    ctx.reply.integer(i64::from(is_gone));
    Ok(())
}

/// XGROUP CREATECONSUMER key group consumer
pub(crate) fn create_consumer(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let now_ms = ctx.now_ms();
    let is_made = group_of(ctx, args)?.create_consumer(args[4], now_ms).is_some();
    if is_made {
        super::report_new_consumer(ctx, args[2], args[3], args[4], false);
    }
    ctx.reply.integer(i64::from(is_made));
    Ok(())
}

/// XGROUP DELCONSUMER key group consumer
pub(crate) fn delete_consumer(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let pending = group_of(ctx, args)?.delete_consumer(args[4]);
    if pending.is_some() {
        ctx.db.effects.dirty += 1;
        ctx.notify(args[2], Class::Stream, "xgroup-delconsumer");
    }
    ctx.reply.integer(pending.unwrap_or(0) as i64);
    Ok(())
}

/// XGROUP HELP
pub(crate) fn help(ctx: &mut Ctx<'_>, _args: &Args<'_>) -> CommandResult {
    let subcommands = [
        (
            "CREATE <key> <groupname> <id|$> [MKSTREAM] [ENTRIESREAD <entries-read>]",
            "Makes a group that starts behind this ID; MKSTREAM makes the stream too.",
        ),
        ("CREATECONSUMER <key> <groupname> <consumer>", "Makes a consumer in a group."),
        ("DELCONSUMER <key> <groupname> <consumer>", "Removes a consumer with all that is pending for it."),
        ("DESTROY <key> <groupname>", "Removes a group."),
        ("SETID <key> <groupname> <id|$> [ENTRIESREAD <entries-read>]", "Moves a group to this ID."),
    ];
    reply_help(ctx.reply, "XGROUP", &subcommands);
    Ok(())
}
