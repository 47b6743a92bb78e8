//! A command that needs the keys of several cores at once, such as SUNIONSTORE, LMOVE or BLPOP.
//!
//! It runs on the core of the key that it writes, with its ordinary handler. The other cores lend the tables of their
//! keys' slots, which costs the same for any size. A lent table is only read. A command that also takes something from
//! a lent key (RENAME, LMOVE, SMOVE) leaves that to the key's owner, as a second step.
//!
//! The replicas of a core do not have the lent keys. So they get the result as a RESTORE, unless the handler names a
//! cheaper command.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use base::{Slot, key_slot};
use commands::table::CommandRef;
use commands::{Args, Error, ExpiredKeys, OwnersPart, table};
use resp::{Proto, Reply, Segment};
use store::SlotTable;

use crate::client::exec_context::ExecContext;
use crate::client::gather::line_number;
use crate::cluster_node::route::{CROSS_SLOT, TRY_AGAIN};
use crate::command::{Demand, Obstacle};
use crate::coordinator::distinct;
use crate::core::Core;
use crate::ingress::cross_core::keys::{Outcome, Request};
use crate::mesh::frame::Words;
use crate::mesh::sized_message::Parcel;

/// Commands that write the first of their keys that exists, and no other.
const POPS: [&str; 8] = ["blpop", "brpop", "bzpopmin", "bzpopmax", "lmpop", "blmpop", "zmpop", "bzmpop"];

/// Commands that write several keys, and whose handlers know what to do with a lent one.
const KNOW_LENT_KEYS: [&str; 8] =
    ["rename", "renamenx", "lmove", "blmove", "rpoplpush", "brpoplpush", "smove", "xreadgroup"];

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

    fn each(&self, of_owner: impl Fn(u16) -> bool, mut work: impl FnMut(Slot, &mut SlotTable)) {
        for (slot, (_, table)) in self.0.iter().filter(|(_, (owner, _))| of_owner(*owner)) {
            work(*slot, &mut table.lock().unwrap_or_else(PoisonError::into_inner));
        }
    }
}

/// Whether a command may read keys that it does not name: SORT with BY or GET.
#[inline]
pub fn has_patterns(command: CommandRef, args: &Args<'_>) -> bool {
    command.keys.len() > 1
        && command.reads_unnamed_keys()
        && args[2..].iter().any(|word| word.contains(&b'*'))
}

impl Core {
    /// Runs a command whose `named` keys are on the cores `owners`.
    pub fn run_with_lent_keys(
        &mut self,
        request: Request<'_>,
        named: &[&[u8]],
        owners: &[u16],
    ) -> Result<Outcome, Error> {
        let Request { command, context, .. } = request;
        let unnamed = self.keys_of_patterns(request, owners[0]);
        let keys: Vec<&[u8]> = named.iter().copied().chain(unnamed.iter().map(Vec::as_slice)).collect();
        let owners = self.locate(Demand::step(command), &keys, context).map_err(Obstacle::into_error)?;
        let (loans, mut lenders) = (Loans::new(&keys, &owners)?, distinct(owners.iter().copied()));
        let existing = self.on_cores(&lenders, |core| core.prepare_keys(request, &keys, &owners));
        let written = written_key(command, request.words)?;
        let place = match written {
            Some(key) => keys.iter().position(|one| *one == key),
            None => existing.into_iter().flatten().min(),
        };
        let borrower = owners[place.unwrap_or(0)];
        lenders.retain(|core| *core != borrower);
        let exchange = |core: &mut Core| {
            core.in_database(context.db, |core| {
                loans.each(
                    |owner| owner == core.env.index(),
                    |slot, table| core.data.keys.exchange_uncounted(slot, table),
                );
            })
        };
        self.on_cores(&lenders, exchange);
        let (outcome, rest) = self.on_core(borrower, |core| {
            core.in_database(context.db, |core| core.run_borrowing(request, &loans, written))
        });
        self.on_cores(&lenders, exchange);
        if let Some(OwnersPart { words, event }) = rest.open() {
            let words: Words<'_> = words.iter().map(Vec::as_slice).collect();
            let step =
                request.step(table::find(words[0]).expect("handlers name commands of the table"), &words);
            self.on_core(loans.0[&key_slot(words[1])].0, |core| {
                core.run_for_leader(step, &mut |core| {
                    let first = core.data.effects.touched.first_mut().and_then(|touch| touch.event.as_mut());
                    first.into_iter().for_each(|(_, name)| *name = event);
                })
            })
            .open();
        }
        let outcome = outcome.open();
        if command.name == "xreadgroup" && !outcome.resp.starts_with(b"-") {
            return Ok(self.read_each_stream(request, &owners).unwrap_or(outcome));
        }
        Ok(outcome)
    }

    /// The keys that SORT reads by its patterns. `owner` has the key that it sorts.
    fn keys_of_patterns(&mut self, request: Request<'_>, owner: u16) -> Vec<Vec<u8>> {
        if !has_patterns(request.command, &Args::new(request.words)) {
            return Vec::new();
        }
        let keys = self.on_core(owner, |core| {
            let sorted =
                core.data.keys.get_in(request.context.db, key_slot(request.words[1]), request.words[1]);
            Parcel::new(|| sorted.map(|entry| commands::keys_of_patterns(&Args::new(request.words), entry)))
        });
        keys.open().unwrap_or_default()
    }

    /// Does for this core's keys what only their owner can: deletes the expired ones, and remembers who has read them.
    /// Returns the place of the first one that exists.
    fn prepare_keys(&mut self, request: Request<'_>, keys: &[&[u8]], owners: &[u16]) -> Option<usize> {
        let (Request { command, context, .. }, index) = (request, self.env.index());
        let own = || (0..keys.len()).filter(|place| owners[*place] == index);
        let first =
            self.in_database(context.db, |core| own().filter(|place| core.key_exists(keys[*place])).min());
        if context.tracks && command.has(table::READONLY) {
            own().for_each(|place| self.tracking.table.remember(keys[place], context.session));
            self.update_event_recording();
        }
        first
    }

    fn run_borrowing(
        &mut self,
        request: Request<'_>,
        loans: &Loans,
        written: Option<&[u8]>,
    ) -> (Parcel<Outcome>, Parcel<Option<OwnersPart>>) {
        let (index, request) = (
            self.env.index(),
            Request { context: ExecContext { tracks: false, ..request.context }, ..request },
        );
        loans.each(
            |owner| owner != index,
            |slot, table| self.data.keys.borrow_table(slot, std::mem::take(table)),
        );
        // An expired key that its owner has not deleted must stay in the lent table.
        let mode = if self.is_replaying() { ExpiredKeys::Keep } else { ExpiredKeys::Hide };
        let outcome = self.with_expired_keys(mode, |core| {
            core.run_for_leader(request, &mut |core| {
                written.into_iter().for_each(|key| core.propagate_result(request, key))
            })
        });
        loans.each(|owner| owner != index, |slot, table| *table = self.data.keys.return_table(slot));
        let rest = self.data.effects.owners_part.take();
        (outcome, Parcel::new(|| rest.clone()))
    }

    /// Propagates the value of `key` in place of the command that has just written it.
    fn propagate_result(&mut self, request: Request<'_>, key: &[u8]) {
        let effects = &mut self.data.effects;
        if !effects.recording || effects.dirty == 0 || effects.propagate.is_some() {
            return;
        }
        effects.propagate_nothing();
        let other =
            commands::other_database(&request.command, &Args::new(request.words)).map(|(db, _)| db as u16);
        self.in_database(other.unwrap_or(request.context.db), |core| {
            let Some(entry) = core.data.keys.get(key_slot(key), key) else {
                return core.propagate(&[b"DEL", key]);
            };
            let (db, to) = (core.data.keys.selected(), core.propagation.propagate_to);
            commands::propagate_value(entry, |words| {
                core.propagation.batch.add(db, words.iter().copied().map(Segment::Bytes), to);
            });
        });
    }

    /// A valid XREADGROUP: reads each stream on its own core. `None` if none has anything.
    fn read_each_stream(&mut self, request: Request<'_>, owners: &[u16]) -> Option<Outcome> {
        let (options, streams) = request.words.split_at(request.words.len() - 2 * owners.len());
        let (mut count, mut items) = (0, Vec::new());
        for (place, owner) in owners.iter().enumerate() {
            let words = [options, &[streams[place], streams[owners.len() + place]]].concat();
            let resp = self.run_at(*owner, request.step(request.command, &words)).resp;
            if let (1, start) = line_number(&resp) {
                count += 1;
                items.extend_from_slice(&resp[start..]);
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
}

/// The key that a command writes whatever its keys contain; of several, the destination.
fn written_key<'a>(command: CommandRef, words: &[&'a [u8]]) -> Result<Option<&'a [u8]>, Error> {
    let (row, mut written) = (&command, Words::new());
    if row.has(table::WRITE) && !POPS.contains(&row.name) {
        let _ = row.each_written_key(&Args::new(words), &mut |i| written.push(words[i]));
    }
    // A handler that does not know of lent keys would change them.
    if written.len() > 1 && !KNOW_LENT_KEYS.contains(&row.name) {
        return Err(CROSS_SLOT);
    }
    Ok(written.pop())
}
