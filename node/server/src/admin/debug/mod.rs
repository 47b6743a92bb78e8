//! DEBUG: shows internals and triggers rare situations, for tests. It is off unless `enable-debug-command` allows it,
//! because a client can use it to block a core for any time.
//!
//! Each subcommand is a row of [`ROWS`]. DEBUG HELP and the checks of the number of arguments use the rows.

pub mod digest;
pub mod keys;
pub mod protocol;

use std::ops::RangeInclusive;
use std::thread;
use std::time::Duration;

use commands::glob::Case;
use commands::{Args, CommandResult, Error, glob};
use resp::parse_integer;
use runtime::log::warning;

use crate::admin::config::rewrite_all;
use crate::admin::help;
use crate::admin::report;
use crate::client::call::Call;
use crate::client::gather::ReplyMerge;
use crate::core::Core;
use crate::storage;

const BAD_THRESHOLD: Error =
    Error::new("ERR argument must be a memory value bigger than 1 and smaller than 4gb");

/// A subcommand.
struct Row {
    name: &'static str,
    /// The number of arguments after its name.
    words: RangeInclusive<usize>,
    /// These arguments, as HELP shows them.
    usage: &'static str,
    summary: &'static str,
    /// On the ingress port the command runs on all cores, and this tells how to merge their replies. With `None` it
    /// runs only on the core that got it, unless it is a report ([`is_report`]).
    merge: Option<ReplyMerge>,
    run: fn(&mut Core, &mut Call<'_>) -> CommandResult,
}

/// The subcommands, except HELP.
const ROWS: &[Row] = &[
    Row {
        name: "aof-flush-sleep",
        words: 1..=1,
        usage: "<microseconds>",
        summary: "Waits before each write to the append-only file.",
        merge: Some(ReplyMerge::Ok),
        run: storage::debug::flush_sleep,
    },
    Row {
        name: "change-repl-id",
        words: 0..=0,
        usage: "",
        summary: "Gives the stream new replication IDs, so that no replica can go on with it.",
        merge: Some(ReplyMerge::Ok),
        run: change_repl_id,
    },
    Row {
        name: "close-cluster-link-on-packet-drop",
        words: 1..=1,
        usage: "<0|1>",
        summary: "Whether a bus link is closed when the packet filter drops a packet.",
        merge: Some(ReplyMerge::Ok),
        run: close_link_on_drop,
    },
    Row {
        name: "clusterlink",
        words: 3..=3,
        usage: "KILL <to|from|all> <node-id>",
        summary: "Closes the bus links with a node.",
        merge: None,
        run: kill_link,
    },
    Row {
        name: "config-rewrite-force-all",
        words: 0..=0,
        usage: "",
        summary: "CONFIG REWRITE with every directive, also those at their default.",
        merge: None,
        run: rewrite_all,
    },
    Row {
        name: "dict-resizing",
        words: 1..=1,
        usage: "<0|1>",
        summary: "Accepted: tables here grow in small steps and never resize as a whole.",
        merge: None,
        run: |_, call| accept_flag(call),
    },
    Row {
        name: "digest",
        words: 0..=0,
        usage: "",
        summary: "A hash of all data, the same for the same data.",
        merge: None,
        run: report::show,
    },
    Row {
        name: "digest-value",
        words: 0..=usize::MAX,
        usage: "<key> [<key> ...]",
        summary: "A hash of each of the values.",
        merge: None,
        run: report::show,
    },
    Row {
        name: "drop-cluster-packet-filter",
        words: 1..=1,
        usage: "<packet-type>",
        summary: "Drops bus packets of this type; -1 drops none.",
        merge: Some(ReplyMerge::Ok),
        run: drop_packets,
    },
    Row {
        name: "error",
        words: 1..=1,
        usage: "<text>",
        summary: "Answers with this error.",
        merge: None,
        run: |_, call| protocol::error(call),
    },
    Row {
        name: "htstats",
        words: 1..=2,
        usage: "<db> [full]",
        summary: "Figures of the tables of keys.",
        merge: None,
        run: keys::table_stats,
    },
    Row {
        name: "loadaof",
        words: 0..=0,
        usage: "",
        summary: "Forgets all keys and loads the append-only file.",
        merge: Some(ReplyMerge::Ok),
        run: storage::debug::load_aof,
    },
    Row {
        name: "log",
        words: 1..=1,
        usage: "<text>",
        summary: "Writes a line to the log.",
        merge: None,
        run: |_, call| log(call),
    },
    Row {
        name: "object",
        words: 1..=2,
        usage: "<key> [fast]",
        summary: "How a key's value is kept.",
        merge: Some(ReplyMerge::FirstSuccess),
        run: keys::object,
    },
    Row {
        name: "pause-cron",
        words: 1..=1,
        usage: "<0|1>",
        summary: "Stops background work, or lets it go on.",
        merge: Some(ReplyMerge::Ok),
        run: pause_cron,
    },
    Row {
        name: "populate",
        words: 1..=3,
        usage: "<count> [<prefix>] [<size>]",
        summary: "Sets keys prefix:0, prefix:1, ... that are not there yet, whoever owns their slots.",
        merge: Some(ReplyMerge::Ok),
        run: keys::populate,
    },
    Row {
        name: "protocol",
        words: 1..=1,
        usage: "<type>",
        summary: protocol::SUMMARY,
        merge: None,
        run: |_, call| protocol::protocol(call),
    },
    Row {
        name: "quicklist-packed-threshold",
        words: 1..=1,
        usage: "<size>",
        summary: "From which size on an element of a list has a node of its own; 0 is the default.",
        merge: Some(ReplyMerge::Ok),
        run: packed_threshold,
    },
    Row {
        name: "reload",
        words: 0..=3,
        usage: "[MERGE] [NOFLUSH] [NOSAVE]",
        summary: "Saves the keys, forgets them and loads the file, or does without a part of that.",
        merge: Some(ReplyMerge::Ok),
        run: storage::debug::reload,
    },
    Row {
        name: "replybuffer",
        words: 2..=2,
        usage: "<PEAK-RESET-TIME|RESIZING> <value>",
        summary: "Accepted: reply buffers here are taken for a batch and given back after it.",
        merge: None,
        run: |_, call| reply_buffer(call),
    },
    Row {
        name: "set-active-expire",
        words: 1..=1,
        usage: "<0|1>",
        summary: "Whether expired keys are deleted though nobody asks for them.",
        merge: Some(ReplyMerge::Ok),
        run: active_expire,
    },
    Row {
        name: "set-disable-deny-scripts",
        words: 1..=1,
        usage: "<0|1>",
        summary: "Whether scripts may call what scripts otherwise may not.",
        merge: Some(ReplyMerge::Ok),
        run: allow_denied_commands,
    },
    Row {
        name: "set-skip-checksum-validation",
        words: 1..=1,
        usage: "<0|1>",
        summary: "Whether RESTORE takes payloads whatever their checksum.",
        merge: Some(ReplyMerge::Ok),
        run: skip_checksums,
    },
    Row {
        name: "sleep",
        words: 1..=1,
        usage: "<seconds>",
        summary: "Does nothing for so long, and keeps the whole core from doing anything.",
        merge: None,
        run: |_, call| sleep(call),
    },
    Row {
        name: "stringmatch-len",
        words: 2..=2,
        usage: "<pattern> <text>",
        summary: "Whether a text matches a glob pattern.",
        merge: None,
        run: |_, call| string_match(call),
    },
];

/// DEBUG subcommand [argument ...]
pub fn debug(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let args = call.args;
    if args.len() == 2 && args.is(1, "help") {
        let usage =
            |row: &Row| format!("{} {}", row.name.to_ascii_uppercase(), row.usage).trim_end().to_owned();
        let lines = ROWS.iter().map(|row| (usage(row), row.summary));
        help::write(&mut call.client.reply, "debug", lines);
        return Ok(());
    }
    match find(args) {
        Some(row) => (row.run)(core, call),
        None => Err(unknown(args)),
    }
}

fn find(args: &Args<'_>) -> Option<&'static Row> {
    ROWS.iter().find(|row| args.is(1, row.name) && row.words.contains(&(args.len() - 2)))
}

/// Whether this DEBUG subcommand is a report, which is collected from all cores on the ingress port.
pub fn is_report(args: &Args<'_>) -> bool {
    find(args).is_some_and(|row| row.name.starts_with("digest"))
}

/// How to merge the cores' replies to this DEBUG subcommand, if it runs on all cores.
pub fn merge_of(args: &Args<'_>) -> Option<ReplyMerge> {
    find(args)?.merge
}

/// The error for an unknown subcommand or a wrong number of arguments.
fn unknown(args: &Args<'_>) -> Error {
    let name = String::from_utf8_lossy(&args[1][..args[1].len().min(128)]);
    Error::text(format!("ERR unknown subcommand or wrong number of arguments for '{name}'. Try DEBUG HELP."))
}

/// Argument 2 as a flag: any number except 0 is true, everything else is false.
fn flag(call: &Call<'_>) -> bool {
    parse_integer(call.args[2]).is_some_and(|number| number != 0)
}

/// Accepts a setting that has no effect on this server.
fn accept_flag(call: &mut Call<'_>) -> CommandResult {
    call.client.reply.ok();
    Ok(())
}

fn active_expire(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    core.data.active_expire = flag(call);
    call.client.reply.ok();
    Ok(())
}

fn allow_denied_commands(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    core.scripting.allows_denied_commands = flag(call);
    call.client.reply.ok();
    Ok(())
}

fn change_repl_id(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    core.replication.change_id();
    call.client.reply.ok();
    Ok(())
}

fn pause_cron(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    core.scheduler.cron_paused = flag(call);
    call.client.reply.ok();
    Ok(())
}

fn log(call: &mut Call<'_>) -> CommandResult {
    warning!("DEBUG LOG: {}", String::from_utf8_lossy(call.args[2]));
    call.client.reply.ok();
    Ok(())
}

fn sleep(call: &mut Call<'_>) -> CommandResult {
    let seconds =
        std::str::from_utf8(call.args[2]).ok().and_then(|text| text.trim().parse().ok()).unwrap_or(0.0);
    thread::sleep(Duration::try_from_secs_f64(seconds).unwrap_or_default());
    call.client.reply.ok();
    Ok(())
}

fn reply_buffer(call: &mut Call<'_>) -> CommandResult {
    let args = call.args;
    if args.is(2, "peak-reset-time") {
        if !args.is(3, "never") && !args.is(3, "reset") {
            args.integer(3)?;
        }
    } else if !args.is(2, "resizing") {
        return Err(unknown(args));
    }
    call.client.reply.ok();
    Ok(())
}

/// Parses a number of bytes with an optional unit: `1b`, `8kb`, `1g`.
fn parse_memory(text: &str) -> Option<u64> {
    let digits = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let unit: u64 = match text[digits.len()..].to_ascii_lowercase().as_str() {
        "" | "b" => 1,
        "k" => 1000,
        "kb" => 1 << 10,
        "m" => 1_000_000,
        "mb" => 1 << 20,
        "g" => 1_000_000_000,
        "gb" => 1 << 30,
        _ => return None,
    };
    digits.parse::<u64>().ok()?.checked_mul(unit)
}

/// Maximum for `quicklist-packed-threshold`: an element must fit into a listpack, which is limited to 4 GiB.
const THRESHOLD_MAX: u64 = (4 << 30) - (1 << 20);

fn packed_threshold(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let bytes = std::str::from_utf8(call.args[2]).ok().and_then(parse_memory);
    let bytes = bytes.filter(|bytes| *bytes <= THRESHOLD_MAX).ok_or(BAD_THRESHOLD)?;
    core.data.settings.limits.quicklist_packed_threshold = bytes as usize;
    call.client.reply.ok();
    Ok(())
}

fn skip_checksums(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    core.data.settings.restore_checks.skip_checksum = flag(call);
    call.client.reply.ok();
    Ok(())
}

fn string_match(call: &mut Call<'_>) -> CommandResult {
    let matches = glob::matches(call.args[2], call.args[3], Case::Sensitive);
    call.client.reply.integer(i64::from(matches));
    Ok(())
}

fn drop_packets(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let kind = call.args.integer(2)?;
    core.cluster.debug_drop_packets(u16::try_from(kind).ok());
    call.client.reply.ok();
    Ok(())
}

fn close_link_on_drop(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let close = flag(call);
    core.cluster.debug_close_link_on_drop(close);
    call.client.reply.ok();
    Ok(())
}

fn kill_link(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let args = call.args;
    if !args.is(2, "kill") {
        return Err(unknown(args));
    }
    let (direction, id) = (String::from_utf8_lossy(args[3]), String::from_utf8_lossy(args[4]));
    let now = core.env.bus_now();
    let outcome = core.cluster.debug_kill_links(&direction, &id, now);
    outcome.map_err(|error| Error::text(error.to_string()))?;
    core.apply_cluster_effects();
    call.client.reply.ok();
    Ok(())
}
