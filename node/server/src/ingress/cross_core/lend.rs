//! A command that needs the keys of several cores at once, such as SUNIONSTORE, LMOVE or BLPOP.
//!
//! It runs on the core of the key that it writes, with its ordinary handler. The other cores lend the tables of their
//! keys' slots, which costs the same for any size. A lent table is only read. A command that also takes something from
//! a lent key (RENAME, LMOVE, SMOVE) leaves that to the key's owner, as a second step.
//!
//! The replicas of a core do not have the lent keys. So they get the result as a RESTORE, unless the handler names a
//! cheaper command. The replicas of the process have all keys, and get the command itself.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use base::{Slot, key_slot};
use commands::table::{CommandRef, CrossCore, Lend};
use commands::{Args, Error, ExpiredKeys, OwnersPart, table};
use resp::{ParsedReply, Proto, Reply, ReplyHeader, ReplyReader};
use store::{DbIndex, SlotTable};

use crate::client::exec_context::ExecContext;
use crate::client::reply_queue::to_bytes;
use crate::command::{Demand, Obstacle};
use crate::coordinator::distinct;
use crate::core::Core;
use crate::ingress::cross_core::keys::{Outcome, Request, run_as_job, run_at};
use crate::ingress::cross_core::locate::locate;
use crate::mesh::frame::Words;
use crate::mesh::sized_message::Parcel;
use crate::route::{CROSS_SLOT, TRY_AGAIN};
use crate::writes::{in_database, key_exists, prepare_other_database, with_expired_keys, with_expiry_for};

/// The slots of a command, each with its owner and the place of its table while that is lent.
struct Loans(BTreeMap<Slot, (u16, Mutex<SlotTable>)>);

impl Loans {
    fn new(keys: &[&[u8]], owners: &[u16]) -> Result<Loans, Error> {
        let mut slots = BTreeMap::new();
        for (key, owner) in keys.iter().zip(owners) {
            if slots.entry(key_slot(key)).or_insert_with(|| (*owner, Mutex::default())).0 != *owner {
                return Err(TRY_AGAIN);
            }
        }
        Ok(Loans(slots))
    }

    /// Takes the tables of `core` out of the database `db`, or puts them back.
    fn exchange(&self, core: &mut Core, db: DbIndex) {
        let index = core.env.index();
        in_database(core, db, |core| {
            self.each(
                |owner| owner == index,
                |slot, table| core.data.keys_mut().exchange_uncounted(slot, table),
            )
        });
    }

    fn each(&self, of_owner: impl Fn(u16) -> bool, mut work: impl FnMut(Slot, &mut SlotTable)) {
        for (slot, (_, table)) in self.0.iter().filter(|(_, (owner, _))| of_owner(*owner)) {
            work(*slot, &mut table.lock().unwrap_or_else(PoisonError::into_inner));
        }
    }
}

/// Runs a command whose `named` keys are on the cores `owners`.
pub(super) fn run_with_lent_keys(
    core: &mut Core,
    request: Request<'_>,
    named: &[&[u8]],
    owners: &[u16],
) -> Result<Outcome, Error> {
    let Request { command, context, .. } = request;
    let unnamed = keys_of_patterns(core, request, owners[0]);
    let keys: Vec<&[u8]> = named.iter().copied().chain(unnamed.iter().map(Vec::as_slice)).collect();
    let owners = locate(core, Demand::step(command), &keys, context).map_err(Obstacle::into_error)?;
    let (loans, mut lenders) = (Loans::new(&keys, &owners)?, distinct(owners.iter().copied()));
    let written = written_key(command, request.words)?;
    // All of them lend, because the borrower may depend on their answers.
    let existing = core.visit_cores(&lenders, |core| {
        let first = prepare_keys(core, request, &keys, &owners);
        loans.exchange(core, context.db);
        first
    });
    let place = match written {
        Some(key) => keys.iter().position(|one| *one == key),
        None => existing.into_iter().flatten().min(),
    };
    let borrower = owners[place.unwrap_or(0)];
    lenders.retain(|core| *core != borrower);
    let (outcome, rest, is_replicated) = core.visit_core(borrower, |core| {
        loans.exchange(core, context.db);
        in_database(core, context.db, |core| run_borrowing(core, request, &loans, written))
    });
    let rest = rest.open();
    core.visit_cores(&lenders, |core| {
        loans.exchange(core, context.db);
        if let Some(part) =
            rest.as_ref().filter(|part| loans.0[&key_slot(&part.words[1])].0 == core.env.index())
        {
            run_owners_part(core, request, part, is_replicated);
        }
    });
    let outcome = outcome.open();
    if command.cross_core == CrossCore::Lend(Lend::EachStream)
        && !ReplyReader::new(&outcome.reply, 0).is_error()
    {
        let read = read_each_stream(core, request, &owners);
        // The first step has left the count to the end of a wait. The others have added their time.
        if read.is_some() && outcome.block.is_some() && context.counts {
            core.telemetry.count_call(&core.env, command, 0, false);
        }
        return Ok(read.unwrap_or(outcome));
    }
    Ok(outcome)
}

/// Takes from a lent key what the command has moved. The replicas of the process may have got that with the command.
fn run_owners_part(core: &mut Core, request: Request<'_>, part: &OwnersPart, is_replicated: bool) {
    let words: Words<'_> = part.words.iter().map(Vec::as_slice).collect();
    let step = request.step(table::find(words[0]).expect("handlers name commands of the table"), &words);
    run_as_job(core, step, &mut |core| {
        let first = core.data.effects_mut().touched.first_mut().and_then(|touch| touch.event.as_mut());
        first.into_iter().for_each(|(_, name)| *name = part.event);
        core.propagation.mute_journal(is_replicated);
    })
    .open();
    core.propagation.mute_journal(false);
}

/// The keys that SORT reads by its patterns. `owner` has the key that it sorts.
fn keys_of_patterns(core: &mut Core, request: Request<'_>, owner: u16) -> Vec<Vec<u8>> {
    if !request.command.has_patterns(&Args::new(request.words)) {
        return Vec::new();
    }
    let keys = core.visit_core(owner, |core| {
        let sorted =
            core.data.keys().get_in(request.context.db, key_slot(request.words[1]), request.words[1]);
        let (args, is_nested) = (&Args::new(request.words), !request.context.may_block);
        Parcel::new(|| sorted.map(|entry| commands::keys_of_patterns(args, entry, is_nested)))
    });
    keys.open().unwrap_or_default()
}

/// Does for this core's keys what only their owner can: deletes the expired ones, and remembers who has read them.
/// Returns the place of the first one that exists.
fn prepare_keys(core: &mut Core, request: Request<'_>, keys: &[&[u8]], owners: &[u16]) -> Option<usize> {
    let (Request { command, context, .. }, index) = (request, core.env.index());
    let own = || (0..keys.len()).filter(|place| owners[*place] == index);
    let first = in_database(core, context.db, |core| {
        // A replica needs them to repeat the command, even if they expire before its snapshot gets to them.
        if command.has(table::WRITE) && core.data.snapshots().is_active() {
            own().for_each(|place| core.data.before_key_change(key_slot(keys[place]), keys[place]));
        }
        with_expiry_for(core, command, |core| own().filter(|place| key_exists(core, keys[*place])).min())
    });
    if context.tracks && command.has(table::READONLY) {
        own().for_each(|place| core.tracking.remember(keys[place], context.session));
        core.update_event_recording();
    }
    first
}

/// Also returns what is left for the owner of a lent key, and whether the replicas of the process got the whole command.
fn run_borrowing(
    core: &mut Core,
    request: Request<'_>,
    loans: &Loans,
    written: Option<&[u8]>,
) -> (Parcel<Outcome>, Parcel<Option<OwnersPart>>, bool) {
    let (index, request) =
        (core.env.index(), Request { context: ExecContext { tracks: false, ..request.context }, ..request });
    // Below, an expired key is only hidden, and a replica that repeats the command would find it.
    with_expiry_for(core, request.command, |core| {
        prepare_other_database(core, request.command, &Args::new(request.words), request.context)
    });
    loans.each(
        |owner| owner != index,
        |slot, table| core.data.keys_mut().borrow_table(slot, std::mem::take(table)),
    );
    // An expired key that its owner has not deleted must stay in the lent table.
    let mode = if core.data.is_replaying() { ExpiredKeys::Keep } else { ExpiredKeys::Hide };
    let outcome = with_expired_keys(core, mode, |core| {
        run_as_job(core, request, &mut |core| {
            written.into_iter().for_each(|key| propagate_result(core, request, key))
        })
    });
    loans.each(|owner| owner != index, |slot, table| *table = core.data.keys_mut().return_table(slot));
    let rest = core.data.effects_mut().owners_part.take();
    (outcome, Parcel::copy_of(rest), core.propagation.mute_journal(false))
}

/// Propagates the value of `key` in place of the command that has just written it.
fn propagate_result(core: &mut Core, request: Request<'_>, key: &[u8]) {
    let effects = core.data.effects_mut();
    if !effects.recording || effects.dirty == 0 && effects.owners_part.is_none() {
        return;
    }
    let (command, has_own_commands) = (request.command, effects.propagate.is_set());
    let moves = command.cross_core == CrossCore::Lend(Lend::Move);
    if moves || !has_own_commands || effects.propagate.is_repeatable {
        let mut words = Words::from(request.words);
        if moves && command.has(table::BLOCKING) {
            // BLMOVE and BRPOPLPUSH, without their B and their timeout.
            words[0] = &command.name.as_bytes()[1..];
            words.pop();
        }
        core.propagate_to_process(Some(request.context.db), &words);
        core.propagation.mute_journal(true);
    }
    if has_own_commands {
        return;
    }
    core.data.effects_mut().propagate_nothing();
    let other =
        commands::other_database(&request.command, &Args::new(request.words)).map(|(db, _)| db as u16);
    in_database(core, other.unwrap_or(request.context.db), |core| core.propagate_value(key));
}

/// A valid XREADGROUP: reads each stream on its own core. `None` if none has anything.
fn read_each_stream(core: &mut Core, request: Request<'_>, owners: &[u16]) -> Option<Outcome> {
    let (options, streams) = request.words.split_at(request.words.len() - 2 * owners.len());
    let (mut count, mut items) = (0, Vec::new());
    for (place, owner) in owners.iter().enumerate() {
        let words = [options, &[streams[place], streams[owners.len() + place]]].concat();
        let resp = to_bytes(&run_at(core, *owner, request.step(request.command, &words)).reply);
        if let Some(reply) = ParsedReply::of(&resp)
            && matches!(reply.header(), ReplyHeader::Array(1) | ReplyHeader::Map(1))
        {
            count += 1;
            items.extend_from_slice(reply.body());
        }
    }
    let mut reply = Reply::new(request.proto);
    if request.proto == Proto::Resp3 {
        reply.map(count)
    } else {
        reply.array(count)
    }
    reply.raw(&items);
    (count > 0).then(|| reply.into())
}

/// The key that a command writes whatever its keys contain; of several, the destination.
fn written_key<'a>(command: CommandRef, words: &[&'a [u8]]) -> Result<Option<&'a [u8]>, Error> {
    let (row, mut written) = (&command, Words::new());
    if row.has(table::WRITE) && row.cross_core != CrossCore::Lend(Lend::FirstExisting) {
        let _ = row.each_written_key(&Args::new(words), &mut |i| written.push(words[i]));
    }
    // A handler that does not know of lent keys would change them.
    if written.len() > 1 && !matches!(row.cross_core, CrossCore::Lend(Lend::Move | Lend::EachStream)) {
        return Err(CROSS_SLOT);
    }
    Ok(written.pop())
}
