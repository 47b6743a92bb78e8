//! COMMANDLOG and SLOWLOG.
//!
//! Each core keeps its own logs; on the ingress port they are merged. Passwords are redacted before a command is logged
//! (`telemetry::secrets`).

use std::cmp::Reverse;

use commands::table::ServerCommand;
use commands::{Args, CommandResult, Error};
use resp::{Reply, parse_integer};

use crate::telemetry::Telemetry;
use crate::telemetry::commandlog::{Entry, LogReason};

const BAD_TYPE: Error =
    Error::new("ERR type should be one of the following: slow, large-request, large-reply");

const BAD_COUNT: Error = Error::new("ERR count should be greater than or equal to -1");

/// Number of entries that SLOWLOG GET returns by default.
const COUNT: usize = 10;

/// The entries for SLOWLOG GET [count] and COMMANDLOG GET count type, newest first. A count of -1 means all.
pub fn entries(telemetry: &Telemetry, command: ServerCommand, args: &Args<'_>) -> Result<Vec<Entry>, Error> {
    let (count, reason) = (count(args)?, log_of(command, args)?);
    Ok(telemetry.commandlog.entries(reason).take(count).cloned().collect())
}

/// The log's length, for SLOWLOG LEN and COMMANDLOG LEN type.
pub fn len(telemetry: &Telemetry, command: ServerCommand, args: &Args<'_>) -> Result<usize, Error> {
    Ok(telemetry.commandlog.entries(log_of(command, args)?).len())
}

/// The maximum length of the requested log. Each core keeps that many entries, so the newest entries of the process are
/// always among them.
pub fn max(telemetry: &Telemetry, command: ServerCommand, args: &Args<'_>) -> Result<usize, Error> {
    Ok(telemetry.commandlog.max(log_of(command, args)?))
}

fn count(args: &Args<'_>) -> Result<usize, Error> {
    match args.get(2).map(|word| parse_integer(word)) {
        None => Ok(COUNT),
        Some(Some(-1)) => Ok(usize::MAX),
        Some(count) => count.and_then(|count| usize::try_from(count).ok()).ok_or(BAD_COUNT),
    }
}

fn parse_type(word: &[u8]) -> Result<LogReason, Error> {
    let named = LogReason::NAMED.iter().find(|(name, _)| word.eq_ignore_ascii_case(name.as_bytes()));
    named.map(|(_, reason)| *reason).ok_or(BAD_TYPE)
}

/// Writes the newest entries, as many as were asked for. `entries` may come from several cores; `max` is the maximum
/// length of one log.
pub fn write(entries: &[Entry], max: usize, args: &Args<'_>, reply: &mut Reply) -> CommandResult {
    let mut entries: Vec<&Entry> = entries.iter().collect();
    entries.sort_by_key(|entry| Reverse(entry.id));
    entries.truncate(count(args)?.min(max));
    reply.array(entries.len());
    for entry in entries {
        reply.array(6);
        reply.integer(entry.id as i64);
        reply.integer(entry.at_s as i64);
        reply.integer(entry.value as i64);
        reply.array(entry.args.len());
        entry.args.iter().for_each(|arg| reply.bulk(arg));
        reply.bulk(entry.peer.as_bytes());
        reply.bulk(&entry.name);
    }
    Ok(())
}

/// The log that the command refers to.
fn log_of(command: ServerCommand, args: &Args<'_>) -> Result<LogReason, Error> {
    match command {
        ServerCommand::CommandlogGet => parse_type(args[3]),
        ServerCommand::CommandlogLen | ServerCommand::CommandlogReset => parse_type(args[2]),
        _ => Ok(LogReason::Slow),
    }
}

/// SLOWLOG RESET, COMMANDLOG RESET type
pub fn reset(
    telemetry: &mut Telemetry,
    command: ServerCommand,
    args: &Args<'_>,
    reply: &mut Reply,
) -> CommandResult {
    let reason = log_of(command, args)?;
    telemetry.commandlog.clear(reason);
    reply.ok();
    Ok(())
}
