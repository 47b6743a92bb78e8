//! `ingress-split-commands`: a command whose keys are in several slots runs as one part for each key. The parts do not
//! wait for one another, so the command is not atomic.

use base::{Slot, key_slot};
use commands::table::{CommandRef, Condition, CrossCore, Split, SplitReply};
use commands::{Args, CommandResult};
use config::Config;

use crate::client::connection::Client;
use crate::client::gather::{PartialReply, ReplyMerge};
use crate::client::reply_queue::ReplyEntry;
use crate::command::Demand;
use crate::ingress::CallCounter;
use crate::ingress::cross_core::LocateKeys;
use crate::ingress::fan_out::{FanOut, run_part};
use crate::mesh::frame::{Header, Kind, Words};
use crate::pubsub::monitor::notify_monitors;
use crate::telemetry::Way;

/// The slot of a part, the sibling that owns it unless this core does, and its arguments.
type Part<'a> = (Slot, Option<u16>, &'a [&'a [u8]]);

/// How a command is split by key, if the configuration allows that and its keys do not depend on each other.
pub(super) fn split_of(config: &Config, command: CommandRef) -> Option<Split> {
    let CrossCore::Split(split) = command.cross_core else { return None };
    (config.ringmaster.ingress_split_commands && split.condition == Condition::None).then_some(split)
}

/// Runs a command in one part for each key. No part may be refused, so this returns `None` and runs nothing while any
/// core may refuse the command.
pub(super) fn run_split(
    host: &mut (impl FanOut + LocateKeys),
    client: &mut Client,
    command: CommandRef,
    args: &Args<'_>,
    split: Split,
) -> Option<CommandResult> {
    let words = &args[split.first..];
    if !words.len().is_multiple_of(split.width) {
        return Some(Err(commands::error::wrong_arity(command.name)));
    }
    let (locator, demand) = (host.locator(), Demand::request(command, command.flags));
    let place = |part| {
        let slot = key_slot(<[&[u8]]>::first(part)?);
        let core = locator.serving_sibling(slot);
        let runs_here =
            || locator.serves_settled(slot) && host.check_owner(demand, locator.is_migrating(slot)).is_ok();
        (core.is_some() || runs_here()).then_some((slot, core, part))
    };
    let parts: Option<Vec<_>> = words.chunks_exact(split.width).map(place).collect();
    let parts = parts.filter(|_| !host.process_refuses_commands())?;
    if parts.iter().any(|(slot, ..)| locator.waits_for_barrier(*slot)) {
        client.postpone();
    } else {
        run_parts(host, client, command, args, split.reply, &parts);
    }
    Some(Ok(()))
}

fn run_parts(
    host: &mut impl FanOut,
    client: &mut Client,
    command: CommandRef,
    args: &Args<'_>,
    reply: SplitReply,
    parts: &[Part<'_>],
) {
    notify_monitors(host, client, command, args, host.env().index());
    let noted = host.telemetry().log_mark();
    let merge = match reply {
        SplitReply::Values => None,
        SplitReply::Same => Some(ReplyMerge::Ok),
        SplitReply::Sum => Some(ReplyMerge::Sum),
    };
    let gathered = merge.map(|merge| {
        host.forwarder()
            .reserve_reply(client, ReplyEntry::Gather(Box::new(PartialReply::new(merge, parts.len()))))
    });
    if gathered.is_none() && !client.is_muted() {
        client.reply_mut().array(parts.len());
    }
    for &(slot, core, part) in parts {
        let words: Words<'_> = [args[0]].into_iter().chain(part.iter().copied()).collect();
        let mut forwarder = host.forwarder();
        let reply_seq = gathered.unwrap_or_else(|| forwarder.reserve_reply(client, ReplyEntry::Element));
        let args = &Args::new(&words);
        match core {
            Some(core) => {
                let header = forwarder.header(client, Kind::Run, command, slot, reply_seq);
                forwarder.send(&Header { counts: false, is_admitted: true, ..header }, args, core);
            }
            None => run_part(host, client, command, args, Some(slot), reply_seq, false),
        }
    }
    let CallCounter { env, telemetry, .. } = host.call_counter();
    telemetry.set_log_client(noted, client.peer(), client.name());
    // The statistics count all parts as one call.
    telemetry.count_call(env, command, 0, false);
    telemetry.count_way(Way::Split);
    client.count_commands(1);
    host.serve_blocked();
}
