//! DEBUG: shows internals and triggers rare situations, for tests. It is off unless `enable-debug-command` allows it,
//! because a client can use it to block a core for any time.
//!
//! Each subcommand is a row of [`ROWS`]. DEBUG HELP and the checks of the number of arguments use the rows.

mod keys;
mod protocol;

use std::ops::RangeInclusive;
use std::thread;
use std::time::Duration;

use commands::glob::Case;
use commands::{Args, CommandResult, Error, glob};
use resp::parse_integer;
use runtime::log::warning;

use crate::admin::config::rewrite_all;
use crate::admin::{help, report};
use crate::client::call::Call;
use crate::client::gather::ReplyMerge;
use crate::cluster_node::debug as bus;
use crate::core::Core;
use crate::replication::process::Shared;
use crate::storage::{self};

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
    run: Run,
}

/// What runs a subcommand. Those that need state are called by [`debug`].
#[derive(Clone, Copy)]
enum Run {
    /// A function that needs nothing of the core.
    Plain(fn(&mut Call<'_>) -> CommandResult),
    ActiveExpire,
    AllowDeniedCommands,
    AofFlushSleep,
    ChangeReplId,
    CloseLinkOnDrop,
    ClusterLink,
    DropPackets,
    LoadAof,
    Object,
    PackedThreshold,
    PauseCron,
    Populate,
    Reload,
    Report,
    RewriteConfig,
    SkipChecksums,
    TableStats,
}

/// The subcommands, except HELP.
const ROWS: &[Row] = &[
    Row {
        name: "aof-flush-sleep",
        words: 1..=1,
        usage: "<microseconds>",
        summary: "Waits before each write to the append-only file.",
        merge: Some(ReplyMerge::Ok),
        run: Run::AofFlushSleep,
    },
    Row {
        name: "change-repl-id",
        words: 0..=0,
        usage: "",
        summary: "Gives the stream new replication IDs, so that no replica can go on with it.",
        merge: Some(ReplyMerge::Ok),
        run: Run::ChangeReplId,
    },
    Row {
        name: "close-cluster-link-on-packet-drop",
        words: 1..=1,
        usage: "<0|1>",
        summary: "Whether a bus link is closed when the packet filter drops a packet.",
        merge: Some(ReplyMerge::Ok),
        run: Run::CloseLinkOnDrop,
    },
    Row {
        name: "clusterlink",
        words: 3..=3,
        usage: "KILL <to|from|all> <node-id>",
        summary: "Closes the bus links with a node.",
        merge: None,
        run: Run::ClusterLink,
    },
    Row {
        name: "config-rewrite-force-all",
        words: 0..=0,
        usage: "",
        summary: "CONFIG REWRITE with every directive, also those at their default.",
        merge: None,
        run: Run::RewriteConfig,
    },
    Row {
        name: "dict-resizing",
        words: 1..=1,
        usage: "<0|1>",
        summary: "Accepted: tables here grow in small steps and never resize as a whole.",
        merge: None,
        run: Run::Plain(accept_flag),
    },
    Row {
        name: "digest",
        words: 0..=0,
        usage: "",
        summary: "A hash of all data, the same for the same data.",
        merge: None,
        run: Run::Report,
    },
    Row {
        name: "digest-value",
        words: 0..=usize::MAX,
        usage: "<key> [<key> ...]",
        summary: "A hash of each of the values.",
        merge: None,
        run: Run::Report,
    },
    Row {
        name: "drop-cluster-packet-filter",
        words: 1..=1,
        usage: "<packet-type>",
        summary: "Drops bus packets of this type; -1 drops none.",
        merge: Some(ReplyMerge::Ok),
        run: Run::DropPackets,
    },
    Row {
        name: "error",
        words: 1..=1,
        usage: "<text>",
        summary: "Answers with this error.",
        merge: None,
        run: Run::Plain(protocol::error),
    },
    Row {
        name: "htstats",
        words: 1..=2,
        usage: "<db> [full]",
        summary: "Figures of the tables of keys.",
        merge: None,
        run: Run::TableStats,
    },
    Row {
        name: "loadaof",
        words: 0..=0,
        usage: "",
        summary: "Forgets all keys and loads the append-only file.",
        merge: Some(ReplyMerge::Ok),
        run: Run::LoadAof,
    },
    Row {
        name: "log",
        words: 1..=1,
        usage: "<text>",
        summary: "Writes a line to the log.",
        merge: None,
        run: Run::Plain(log),
    },
    Row {
        name: "object",
        words: 1..=2,
        usage: "<key> [fast]",
        summary: "How a key's value is kept.",
        merge: Some(ReplyMerge::FirstSuccess),
        run: Run::Object,
    },
    Row {
        name: "pause-cron",
        words: 1..=1,
        usage: "<0|1>",
        summary: "Stops background work, or lets it go on.",
        merge: Some(ReplyMerge::Ok),
        run: Run::PauseCron,
    },
    Row {
        name: "populate",
        words: 1..=3,
        usage: "<count> [<prefix>] [<size>]",
        summary: "Sets keys prefix:0, prefix:1, ... that are not there yet, whoever owns their slots.",
        merge: Some(ReplyMerge::Ok),
        run: Run::Populate,
    },
    Row {
        name: "protocol",
        words: 1..=1,
        usage: "<type>",
        summary: protocol::SUMMARY,
        merge: None,
        run: Run::Plain(protocol::protocol),
    },
    Row {
        name: "quicklist-packed-threshold",
        words: 1..=1,
        usage: "<size>",
        summary: "From which size on an element of a list has a node of its own; 0 is the default.",
        merge: Some(ReplyMerge::Ok),
        run: Run::PackedThreshold,
    },
    Row {
        name: "reload",
        words: 0..=3,
        usage: "[MERGE] [NOFLUSH] [NOSAVE]",
        summary: "Saves the keys, forgets them and loads the file, or does without a part of that.",
        merge: Some(ReplyMerge::Ok),
        run: Run::Reload,
    },
    Row {
        name: "replybuffer",
        words: 2..=2,
        usage: "<PEAK-RESET-TIME|RESIZING> <value>",
        summary: "Accepted: reply buffers here are taken for a batch and given back after it.",
        merge: None,
        run: Run::Plain(reply_buffer),
    },
    Row {
        name: "set-active-expire",
        words: 1..=1,
        usage: "<0|1>",
        summary: "Whether expired keys are deleted though nobody asks for them.",
        merge: Some(ReplyMerge::Ok),
        run: Run::ActiveExpire,
    },
    Row {
        name: "set-disable-deny-scripts",
        words: 1..=1,
        usage: "<0|1>",
        summary: "Whether scripts may call what scripts otherwise may not.",
        merge: Some(ReplyMerge::Ok),
        run: Run::AllowDeniedCommands,
    },
    Row {
        name: "set-skip-checksum-validation",
        words: 1..=1,
        usage: "<0|1>",
        summary: "Whether RESTORE takes payloads whatever their checksum.",
        merge: Some(ReplyMerge::Ok),
        run: Run::SkipChecksums,
    },
    Row {
        name: "sleep",
        words: 1..=1,
        usage: "<seconds>",
        summary: "Does nothing for so long, and keeps the whole core from doing anything.",
        merge: None,
        run: Run::Plain(sleep),
    },
    Row {
        name: "stringmatch-len",
        words: 2..=2,
        usage: "<pattern> <text>",
        summary: "Whether a text matches a glob pattern.",
        merge: None,
        run: Run::Plain(string_match),
    },
];

/// DEBUG subcommand [argument ...]
pub fn debug(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let args = call.args;
    if args.len() == 2 && args.is(1, "help") {
        let usage =
            |row: &Row| format!("{} {}", row.name.to_ascii_uppercase(), row.usage).trim_end().to_owned();
        let lines = ROWS.iter().map(|row| (usage(row), row.summary));
        help::write(call.client.reply_mut(), "debug", lines);
        return Ok(());
    }
    match find(args).ok_or_else(|| unknown(args))?.run {
        Run::Plain(run) => return run(call),
        Run::AofFlushSleep => return storage::debug::flush_sleep(core, call),
        Run::ClusterLink if !args.is(2, "kill") => return Err(unknown(args)),
        Run::ClusterLink => return bus::kill_link(core, call),
        Run::DropPackets => return bus::drop_packets(core, call),
        Run::LoadAof => return storage::debug::load_aof(core, call),
        Run::Object => return keys::object(core, call),
        Run::PackedThreshold => return keys::packed_threshold(core, call),
        Run::Populate => return keys::populate(core, call),
        Run::Reload => return storage::debug::reload(core, call),
        Run::Report => return report::show(core, call),
        Run::RewriteConfig => return rewrite_all(core, call),
        Run::TableStats => return keys::table_stats(core, call),
        Run::ActiveExpire => core.data.set_active_expire(flag(call)),
        Run::AllowDeniedCommands => core.scripting.allow_denied_commands(flag(call)),
        Run::ChangeReplId => {
            core.replication.change_id();
            core.replication.change_process(Shared::change_id);
        }
        Run::CloseLinkOnDrop => bus::close_link_on_drop(core, flag(call)),
        Run::PauseCron => core.scheduler.pause_cron(flag(call)),
        Run::SkipChecksums => core.data.set_skip_checksum(flag(call)),
    }
    call.client.reply_mut().ok();
    Ok(())
}

fn find(args: &Args<'_>) -> Option<&'static Row> {
    ROWS.iter().find(|row| args.is(1, row.name) && row.words.contains(&(args.len() - 2)))
}

/// Whether this DEBUG subcommand is a report, which is collected from all cores on the ingress port.
pub fn is_report(args: &Args<'_>) -> bool {
    find(args).is_some_and(|row| matches!(row.run, Run::Report))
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
    call.client.reply_mut().ok();
    Ok(())
}

fn log(call: &mut Call<'_>) -> CommandResult {
    warning!("DEBUG LOG: {}", String::from_utf8_lossy(call.args[2]));
    call.client.reply_mut().ok();
    Ok(())
}

fn sleep(call: &mut Call<'_>) -> CommandResult {
    let seconds =
        std::str::from_utf8(call.args[2]).ok().and_then(|text| text.trim().parse().ok()).unwrap_or(0.0);
    thread::sleep(Duration::try_from_secs_f64(seconds).unwrap_or_default());
    call.client.reply_mut().ok();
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
    call.client.reply_mut().ok();
    Ok(())
}

fn string_match(call: &mut Call<'_>) -> CommandResult {
    let matches = glob::matches(call.args[2], call.args[3], Case::Sensitive);
    call.client.reply_mut().integer(i64::from(matches));
    Ok(())
}
