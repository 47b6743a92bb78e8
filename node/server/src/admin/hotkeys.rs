//! HOTKEYS START, STOP and RESET. HOTKEYS GET is a report ([`crate::admin::report`]).
//!
//! Source: <https://redis.io/commands/hotkeys-start/> and the pages of the other subcommands.

use base::{SLOT_COUNT, Slot};
use cluster::{Cluster, Owner, SlotSet};
use commands::{Args, CommandResult, Error, error};
use resp::parse_integer;

use crate::client::call::Call;
use crate::core::Core;
use crate::core::message::Message;
use crate::route::core_of_node;
use crate::telemetry::hotkeys::TrackingOptions;

const COUNT: usize = 10;

const COUNT_MAX: usize = 64;

const NO_METRICS: Error = Error::new("ERR METRICS parameter is required");

const BAD_METRICS_COUNT: Error = Error::new("ERR METRICS count must be positive");

const FEWER_METRICS: Error = Error::new("ERR METRICS count does not match number of metric types provided");

const UNKNOWN_METRICS: Error =
    Error::new("ERR METRICS no valid metrics passed. Valid metrics are CPU and NET");

const CPU_TWICE: Error = Error::new("ERR METRICS CPU defined more than once");

const NET_TWICE: Error = Error::new("ERR METRICS NET defined more than once");

const BAD_COUNT: Error = Error::new("ERR COUNT must be between 1 and 64");

const BAD_DURATION: Error = Error::new("ERR DURATION must be non-negative");

const BAD_RATIO: Error = Error::new("ERR SAMPLE ratio must be positive");

const BAD_SLOTS_COUNT: Error = Error::new("ERR SLOTS count must be between 1 and 16384");

const SLOTS_TWICE: Error = Error::new("ERR SLOTS parameter already specified");

const FEWER_SLOTS: Error = Error::new("ERR not enough slot numbers provided");

const SAME_SLOT: Error = Error::new("ERR duplicate slot number");

const BAD_SLOT: Error = Error::new("ERR Invalid or out of range slot");

const STARTED: Error = Error::new("ERR hotkey tracking session already in progress");

const NOT_STOPPED: Error = Error::new("ERR hotkey tracking session in progress, stop tracking first");

/// HOTKEYS START METRICS count [CPU] [NET] [COUNT k] [DURATION seconds] [SAMPLE ratio] [SLOTS count slot ...]
pub fn start(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    start_tracking(core, call.args, false)?;
    call.client.reply_mut().ok();
    Ok(())
}

/// Starts tracking on this core, or on all cores of the process. If it is refused, no core starts.
pub fn start_tracking(core: &mut Core, args: &Args<'_>, of_process: bool) -> CommandResult {
    let Core { env, mesh, cluster, .. } = core;
    let options = parse(args)?;
    let foreign =
        options.slots.iter().flat_map(SlotSet::iter).find(|slot| !serves(cluster, *slot, of_process));
    if let Some(slot) = foreign {
        return Err(Error::text(format!("ERR slot {} not handled by this node", slot.number())));
    }
    let own = usize::from(env.index());
    let cores = if of_process { 0..mesh.cores() } else { own..own + 1 };
    if !env.process().claim_tracking(cores) {
        return Err(STARTED);
    }
    if of_process && core.coordinator.is_open() {
        // A message would arrive after the rest of the transaction.
        core.on_cores(&core.sibling_cores(), |core| core.telemetry.start_hot_keys(options.clone()));
    } else if of_process {
        mesh.send_to_all_in_order(|| Message::StartHotkeys(Box::new(options.clone())));
    }
    core.telemetry.start_hot_keys(options);
    Ok(())
}

/// Whether this core's shard serves `slot`. With `of_process`, the slots of all cores of the process count.
fn serves(cluster: &Cluster, slot: Slot, of_process: bool) -> bool {
    let of_sibling = || match cluster.owner(slot) {
        Owner::Node(node) => of_process && core_of_node(cluster, node).is_some(),
        _ => false,
    };
    cluster.shard_slots().contains(slot) || of_sibling()
}

/// HOTKEYS STOP
pub fn stop(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let Core { env, telemetry, .. } = core;
    match telemetry.tracks_hot_keys() {
        true => {
            telemetry.stop_hot_keys(env);
            call.client.reply_mut().ok();
        }
        false => call.client.reply_mut().null(),
    }
    Ok(())
}

/// HOTKEYS RESET
pub fn reset(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let Core { env, telemetry, .. } = core;
    // Across the process either all cores refuse or none.
    if telemetry.tracks_hot_keys() || call.part.is_some() && env.process().tracks_keys() {
        return Err(NOT_STOPPED);
    }
    telemetry.reset_hot_keys();
    call.client.reply_mut().ok();
    Ok(())
}

fn parse(args: &Args<'_>) -> Result<TrackingOptions, Error> {
    if !args.is(2, "metrics") || args.len() < 4 {
        return Err(NO_METRICS);
    }
    let mut options =
        TrackingOptions { cpu: false, net: false, count: COUNT, duration_ms: None, ratio: 1, slots: None };
    let mut at = parse_metrics(args, &mut options)?;
    while at < args.len() {
        let number = args.get(at + 1).and_then(|word| parse_integer(word));
        let positive = number.and_then(|number| u64::try_from(number).ok());
        if args.is(at, "slots") && at + 1 < args.len() {
            at = parse_slots(args, at, &mut options)?;
            continue;
        } else if at + 1 >= args.len() {
            return Err(error::SYNTAX);
        } else if args.is(at, "count") {
            let count = positive.map(|count| count as usize).filter(|count| (1..=COUNT_MAX).contains(count));
            options.count = count.ok_or(BAD_COUNT)?;
        } else if args.is(at, "duration") {
            let seconds = positive.filter(|seconds| *seconds <= u32::MAX.into()).ok_or(BAD_DURATION)?;
            options.duration_ms = (seconds > 0).then_some(seconds * 1000);
        } else if args.is(at, "sample") {
            options.ratio =
                positive.filter(|ratio| (1..=i32::MAX as u64).contains(ratio)).ok_or(BAD_RATIO)?;
        } else {
            return Err(error::SYNTAX);
        }
        at += 2;
    }
    Ok(options)
}

/// Parses `METRICS count metric ...` and returns the index of the next argument. Unknown metrics are ignored, so that
/// clients may ask for metrics of newer servers.
fn parse_metrics(args: &Args<'_>, options: &mut TrackingOptions) -> Result<usize, Error> {
    let count =
        parse_integer(args[3]).and_then(|count| usize::try_from(count).ok()).filter(|count| *count > 0);
    let end = 4usize.saturating_add(count.ok_or(BAD_METRICS_COUNT)?);
    if end > args.len() {
        return Err(FEWER_METRICS);
    }
    for at in 4..end {
        if args.is(at, "cpu") && std::mem::replace(&mut options.cpu, true) {
            return Err(CPU_TWICE);
        }
        if args.is(at, "net") && std::mem::replace(&mut options.net, true) {
            return Err(NET_TWICE);
        }
    }
    if options.cpu || options.net { Ok(end) } else { Err(UNKNOWN_METRICS) }
}

/// Parses `SLOTS count slot ...` at index `at` and returns the index of the next argument.
fn parse_slots(args: &Args<'_>, at: usize, options: &mut TrackingOptions) -> Result<usize, Error> {
    if options.slots.is_some() {
        return Err(SLOTS_TWICE);
    }
    let count = parse_integer(args[at + 1]).and_then(|count| usize::try_from(count).ok());
    let count = count.filter(|count| (1..=SLOT_COUNT).contains(count)).ok_or(BAD_SLOTS_COUNT)?;
    let words = args.get(at + 2..at + 2 + count).ok_or(FEWER_SLOTS)?;
    let slots = options.slots.insert(SlotSet::default());
    for word in words {
        let number = parse_integer(word).and_then(|number| u16::try_from(number).ok());
        if !slots.insert(number.and_then(Slot::new).ok_or(BAD_SLOT)?) {
            return Err(SAME_SLOT);
        }
    }
    Ok(at + 2 + count)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(line: &str) -> Result<TrackingOptions, String> {
        let line = format!("HOTKEYS START {line}");
        let words: Vec<&[u8]> = line.split_whitespace().map(str::as_bytes).collect();
        parse(&Args::new(&words)).map_err(|error| error.as_str().to_owned())
    }

    #[test]
    fn options_in_any_order() {
        let both = parsed("METRICS 2 cpu NET SLOTS 3 7 5 6 sample 100 COUNT 64 DURATION 0").unwrap();
        assert!(both.cpu && both.net && both.duration_ms.is_none());
        assert_eq!((both.count, both.ratio, both.slots.unwrap().len()), (64, 100, 3));
        let one = parsed("METRICS 2 GPU NET DURATION 3").unwrap();
        assert!(!one.cpu && one.net && one.slots.is_none());
        assert_eq!((one.count, one.ratio, one.duration_ms), (10, 1, Some(3000)));
    }

    #[test]
    fn what_is_refused() {
        for (line, why) in [
            ("COUNT 1", NO_METRICS),
            ("METRICS", NO_METRICS),
            ("METRICS 0", BAD_METRICS_COUNT),
            ("METRICS -1 CPU", BAD_METRICS_COUNT),
            ("METRICS 9223372036854775807 CPU", FEWER_METRICS),
            ("METRICS 2 CPU", FEWER_METRICS),
            ("METRICS 1 CPU NET", error::SYNTAX),
            ("METRICS 1 GPU", UNKNOWN_METRICS),
            ("METRICS 2 CPU CPU", CPU_TWICE),
            ("METRICS 2 NET NET", NET_TWICE),
            ("METRICS 1 CPU COUNT", error::SYNTAX),
            ("METRICS 1 CPU COUNT 65", BAD_COUNT),
            ("METRICS 1 CPU DURATION -1", BAD_DURATION),
            ("METRICS 1 CPU SAMPLE 0", BAD_RATIO),
            ("METRICS 1 CPU SLOTS 2 0", FEWER_SLOTS),
            ("METRICS 1 CPU SLOTS 0", BAD_SLOTS_COUNT),
            ("METRICS 1 CPU SLOTS 2 0 0", SAME_SLOT),
            ("METRICS 1 CPU SLOTS 1 16384", BAD_SLOT),
            ("METRICS 1 CPU SLOTS 1 x", BAD_SLOT),
            ("METRICS 1 CPU SLOTS 1 0 SLOTS 1 5", SLOTS_TWICE),
        ] {
            assert_eq!(parsed(line).err().as_deref(), Some(why.as_str()), "{line}");
        }
    }
}
