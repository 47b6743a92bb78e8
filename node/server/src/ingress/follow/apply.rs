//! Runs a batch of commands from the master, usually those of one read, as one cross-core transaction.
//!
//! So readers, saves and append-only files see only states that the master has had. Each core gets the commands for its
//! own slots, and all run them at the same time. Commands on several slots cannot run that way. The coordinator runs
//! them afterwards, in their order with all other commands on these slots.
//!
//! No reply waits for the AOFs, so the transaction itself must follow the earlier ones in them. One core that has a share of
//! the last of these stands for all others, as for a pipeline (`ingress::log_order`).

use aof::Reader;
use base::probe::{self, Mark};
use base::{Slot, key_slot};
use cluster::SlotSet;
use commands::table::{CommandRef, Run};
use commands::{Args, Error, ExpiredKeys, Origin};
use resp::Reply;
use store::DbIndex;

use crate::client::exec_context::ExecContext;
use crate::client::reply_queue::to_bytes;
use crate::coordinator::{Cores, distinct};
use crate::core::Core;
use crate::ingress::cross_core::{keys_of, owner_of, serves_settled, serves_unless_paused};
use crate::ingress::follow::commands::{Commands, Part};
use crate::ingress::follow::piece::{Piece, Router, describe_failure};
use crate::ingress::queued::is_message;
use crate::mesh::frame::Words;
use crate::mesh::sized_message::Parcel;
use crate::prefetch::{REQUESTS, prefetch_keys};
use crate::process::CoreState;
use crate::pubsub;
use crate::replication::{Ended, is_not_understood};
use crate::scripts::with_internal_client;
use crate::writes::with_expired_keys;

/// A command that ran on the master has failed here.
#[derive(Clone)]
pub struct Failure {
    /// As part of a sentence.
    pub why: String,
    is_not_understood: bool,
}

fn failed(row: CommandRef, name: &[u8], error: &Error) -> Failure {
    Failure { why: describe_failure(name, error), is_not_understood: is_not_understood(row, error) }
}

impl From<Failure> for Ended {
    fn from(Failure { why, is_not_understood }: Failure) -> Ended {
        match is_not_understood {
            true => Ended::Unusable(why),
            false => Ended::Broken(format!("== CRITICAL == {why}, so a full synchronization follows")),
        }
    }
}

fn router(core: &Core) -> Router<'_, impl Fn(Slot) -> Option<u16>> {
    let (own, is_monitored) = (core.env.index(), core.env.process().any_core(CoreState::HasMonitors));
    let owner = move |slot| match () {
        // MONITOR shows the commands in the order of the stream.
        () if is_monitored => None,
        () if serves_settled(&core.cluster, slot) => Some(own),
        () => core.cluster.serving_sibling(slot),
    };
    Router { settings: core.data.settings(), cores: core.env.process().core_count(), owner }
}

/// Adds the `bytes` of one read to `commands`, and parses them: on several cores if they are many.
pub fn parse(core: &mut Core, commands: &mut Commands, bytes: &[u8]) {
    let (ranges, mut pieces) = (commands.push(bytes, &router(core)), Vec::new());
    if !ranges.is_empty() && core.begin_cross_core().is_ok() {
        probe::mark(Mark::ReplicaParsesOnSeveralCores);
        let cores: Cores =
            [core.env.index()].into_iter().chain(core.sibling_cores()).take(ranges.len()).collect();
        let parcels = core.on_cores(&cores, |core| {
            let place =
                cores.iter().position(|one| *one == core.env.index()).expect("the job runs on these cores");
            Parcel::new(|| {
                Piece::parse(commands.bytes(), ranges[place].clone(), &mut Reader::default(), &router(core))
            })
        });
        core.end_cross_core(false);
        pieces.extend(parcels.into_iter().map(Parcel::open));
    }
    commands.complete_with(pieces, &router(core));
}

/// Within a cross-core transaction: runs the complete commands. Returns `None`, and runs none, if a core takes no writes
/// now. After a failure the other commands still run. `last_writer` is the core that stands for the earlier commands, if one is known.
pub fn apply(
    core: &mut Core,
    commands: &Commands,
    last_writer: &mut Option<u16>,
) -> Option<Result<(), Failure>> {
    let (parts, stream) = (commands.complete(), commands.bytes());
    let serial = confirm_owners(core, &parts, stream, *last_writer)?;
    // The acknowledgement waits for the AOFs as a reply of this core would.
    let ties_own_log = super::link::confirms(core) && parts.iter().any(|(_, range)| !range.is_empty());
    if ties_own_log {
        core.coordinator.tie_own_log();
    }
    let mut failures = Vec::new();
    with_expired_keys(core, ExpiredKeys::Keep, |core| {
        core.begin_batch();
        failures.extend(run_on_owners(core, &parts, &serial, stream));
        for (piece, range) in &parts {
            let indexes = match serial.is_empty() {
                true => piece.indexes(None, range).to_vec(),
                false => {
                    range.clone().filter(|index| piece.command(*index, stream).0.is_in(&serial)).collect()
                }
            };
            failures.extend(
                indexes.into_iter().filter_map(|index| run_anywhere(core, piece, index, stream).err()),
            );
        }
        core.end_batch();
    });
    let mut writers = core.cores_of_transaction().into_iter();
    *last_writer = match ties_own_log || core.propagation.has_writes() {
        true => Some(core.env.index()),
        false => {
            writers.find(|one| core.visit_core(*one, |core| core.propagation.has_writes())).or(*last_writer)
        }
    };
    Some(failures.into_iter().next().map_or(Ok(()), Err))
}

/// The cores that run some of these commands alone.
fn owners(core: &Core, parts: &[Part<'_>]) -> Cores {
    let has_any =
        |core: &u16| parts.iter().any(|(piece, range)| !piece.indexes(Some(*core), range).is_empty());
    core.all_cores().into_iter().filter(has_any).collect()
}

/// The slots of the commands that no core runs alone, each with its probable owner. `None` if they may need any core.
fn further_slots(core: &Core, parts: &[Part<'_>], stream: &[u8]) -> Option<Vec<(u16, Slot)>> {
    let mut slots = Vec::new();
    for (piece, range) in parts {
        for (command, _, words) in
            piece.indexes(None, range).iter().map(|index| piece.command(*index, stream))
        {
            let (row, words) = (command.row, Words::from_iter(words));
            let args = &Args::new(&words);
            match row.run {
                Run::Data(_) if !row.is_on_all_keys() && !row.has_patterns(args) => {}
                _ if is_message(row) => {}
                _ => return None,
            }
            for slot in keys_of(row, args).into_iter().map(key_slot) {
                slots.push((owner_of(core, slot)?, slot));
            }
        }
    }
    Some(slots)
}

/// Holds the cores of a batch, and returns the slots whose commands must run one by one: all, if a command may need any core, a
/// slot has moved, or a subscriber would notice another order. `None` if a core that is needed takes no writes now.
fn confirm_owners(
    core: &mut Core,
    parts: &[Part<'_>],
    stream: &[u8],
    last_writer: Option<u16>,
) -> Option<SlotSet> {
    let (further, progress) = (further_slots(core, parts, stream), &core.shared.aof_progress);
    let cores = match further.as_ref().filter(|_| !progress.is_partly_on()) {
        Some(further) => {
            let mut earlier = core.all_cores();
            earlier.retain(|one| last_writer.is_none_or(|last| last == *one) && !progress.has_settled(*one));
            distinct(further.iter().map(|(owner, _)| *owner).chain(owners(core, parts)).chain(earlier))
        }
        None => core.all_cores(),
    };
    let answers = core.on_cores(&cores, |core| {
        let own = Some(core.env.index());
        let serves = |(piece, range): &Part<'_>| {
            let mut slots =
                piece.indexes(own, range).iter().flat_map(|index| piece.command(*index, stream).0.slot);
            slots.all(|slot| serves_settled(&core.cluster, slot))
        };
        let mut slots = further.iter().flatten().filter(|(owner, _)| Some(*owner) == own);
        // The notifications of one core must keep their order.
        let is_observed = further.iter().any(|slots| !slots.is_empty()) && pubsub::has_event_listeners(core);
        takes_writes(core)
            && !is_observed
            && parts.iter().all(serves)
            && slots.all(|(_, slot)| serves_settled(&core.cluster, *slot))
    });
    let all = || Slot::all().collect();
    if !answers.contains(&false) {
        return Some(further.map_or_else(all, |further| further.into_iter().map(|(_, slot)| slot).collect()));
    }
    probe::mark(Mark::ReplicaRunsBatchSerially);
    (!core.on_cores(&core.all_cores(), |core| takes_writes(core)).contains(&false)).then(all)
}

/// Runs the commands that are not on `serial` slots.
fn run_on_owners(core: &mut Core, parts: &[Part<'_>], serial: &SlotSet, stream: &[u8]) -> Option<Failure> {
    let failures = core.on_cores(&owners(core, parts), |core| {
        let (own, mut reply, mut failure) = (Some(core.env.index()), Reply::default(), None);
        for (piece, range) in parts {
            for next in piece.indexes(own, range).chunks(REQUESTS) {
                let commands = || next.iter().map(|index| piece.command(*index, stream));
                let keys = commands().filter_map(|(command, _, mut words)| command.slot.zip(words.nth(1)));
                prefetch_keys(&core.cluster, &core.data, keys);
                for (command, db, words) in commands().filter(|(command, ..)| !command.is_in(serial)) {
                    let (words, context) =
                        (Words::from_iter(words), imported_context(core, db, command.counts));
                    let outcome =
                        core.run_data(&mut reply, command.row, &Args::new(&words), command.slot, context);
                    if let Err(error) = outcome.and_then(|()| check_reply(&reply)) {
                        failure.get_or_insert(failed(command.row, words[0], &error));
                    }
                    reply.clear();
                }
            }
        }
        Parcel::copy_of(failure)
    });
    failures.into_iter().map(Parcel::open).fold(None, Option::or)
}

fn run_anywhere(core: &mut Core, piece: &Piece, index: usize, stream: &[u8]) -> Result<(), Failure> {
    let (command, db, words) = piece.command(index, stream);
    let (words, context, mut reply) =
        (Words::from_iter(words), imported_context(core, db, command.counts), Reply::default());
    let outcome = with_internal_client(core, &mut reply, context, |core, client| {
        core.call_once(client, command.row, &Args::new(&words), None, context)
    });
    outcome.and_then(|()| check_reply(&reply)).map_err(|error| failed(command.row, words[0], &error))
}

/// Whether no pause, migration or script keeps this core from running the commands of another server now.
pub(super) fn takes_writes(core: &Core) -> bool {
    // A promotion would drop the writes that CLIENT PAUSE has held back.
    let is_excused = || {
        core.pause.is_only_for_client()
            && core.shared.replication.with(|shared| shared.has_delayed_promotion())
    };
    let is_paused = core.pause.is_on() && !is_excused();
    !is_paused && serves_unless_paused(core) && !core.scripting.is_busy()
}

fn imported_context(core: &Core, db: DbIndex, counts: bool) -> ExecContext {
    ExecContext { origin: Origin::Ingress, counts, ..ExecContext::replay(core.env.index(), db) }
}

/// Fails if `reply` is an error.
fn check_reply(reply: &Reply) -> Result<(), Error> {
    if !reply.segments().next().is_some_and(|first| first.bytes().starts_with(b"-")) {
        return Ok(());
    }
    Err(Error::text(String::from_utf8_lossy(to_bytes(reply)[1..].trim_ascii_end()).into_owned()))
}
