//! Data commands of a unit. A key changes only on the core that owns it, so a command on keys of several cores runs in
//! one of two ways:
//!
//! - One that treats each key alike (MGET, MSET, DEL) is cut into a piece for each core.
//! - Any other runs where it writes, and the other cores lend it their keys (`lend`).

use bytes::Bytes;
use commands::table::CommandRef;
use commands::{Args, Block, CommandResult, table};
use resp::{IntegerText, Proto, Reply};

use crate::client::exec_context::ExecContext;
use crate::client::gather::{array, line_number};
use crate::cluster_node::route;
use crate::cluster_node::route::KeySlots;
use crate::command::{Demand, Obstacle};
use crate::coordinator::distinct;
use crate::core::Core;
use crate::ingress::cross_core::all_cores::is_on_all_keys;
use crate::ingress::cross_core::lend::has_patterns;
use crate::ingress::to_bytes;
use crate::mesh::frame::Words;
use crate::mesh::sized_message::Parcel;

/// A data command, in a form that every core can read.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    pub command: CommandRef,
    pub words: &'a [&'a [u8]],
    pub proto: Proto,
    pub context: ExecContext,
}

impl Request<'_> {
    /// A further step of this command, which is no call of its own and does not block.
    pub fn step<'a>(&self, command: CommandRef, words: &'a [&'a [u8]]) -> Request<'a> {
        Request {
            command,
            words,
            proto: self.proto,
            context: ExecContext { counts: false, may_block: false, ..self.context },
        }
    }
}

/// What came of a data command.
#[derive(Default)]
pub struct Outcome {
    /// Its reply, which may be an error.
    pub resp: Vec<u8>,
    /// What it waits for instead.
    pub block: Option<Block>,
}

/// The keys that a command names. Shard channels are routed like keys, but they are none.
pub fn keys_of<'a>(command: CommandRef, args: &'a Args<'_>) -> Words<'a> {
    let mut keys = Words::new();
    // A command with a malformed number of keys names none. Its handler refuses it.
    if command.has(table::PUBSUB) || command.each_key(args, &mut |i| keys.push(args[i])).is_err() {
        keys.clear();
    }
    keys
}

/// Copies that share no memory with `words`.
pub fn copies(words: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Vec<Bytes> {
    words.into_iter().map(|word| Bytes::copy_from_slice(word.as_ref())).collect()
}

/// For a command that can be cut into pieces: the place of its first key, and the number of arguments for each key.
pub fn layout_of_pieces(name: &str) -> Option<(usize, usize)> {
    match name {
        "mget" | "del" | "unlink" | "exists" | "touch" => Some((1, 1)),
        "mset" | "msetnx" => Some((1, 2)),
        "msetex" => Some((2, 2)),
        _ => None,
    }
}

impl Core {
    /// Runs a data command that was admitted, on whichever cores have its keys.
    pub fn run_data_in_unit(
        &mut self,
        reply: &mut Reply,
        command: CommandRef,
        args: &Args<'_>,
        context: ExecContext,
    ) -> CommandResult {
        let request = Request { command, words: args, proto: reply.proto, context };
        let keys = keys_of(command, args);
        let owners = self.locate(Demand::step(command), &keys, context).map_err(Obstacle::into_error)?;
        let first = owners.first().copied().unwrap_or(self.env.index());
        let on_one_core = owners.iter().all(|core| *core == first)
            && !has_patterns(command, args)
            && !is_on_all_keys(command);
        if on_one_core && first == self.env.index() && !(context.may_block && command.has(table::BLOCKING)) {
            return self.run_data(reply, command, args, slot_of(command, args), context);
        }
        self.begin_batch();
        let outcome = match layout_of_pieces(command.name) {
            _ if on_one_core => Ok(self.run_at(first, request)),
            _ if is_on_all_keys(command) => self.run_on_all_keys(request),
            Some(layout) => Ok(self.run_in_pieces(request, layout, &owners)),
            None => self.run_with_lent_keys(request, &keys, &owners),
        };
        self.end_batch();
        let Outcome { resp, block } = outcome?;
        reply.raw(&resp);
        block.map_or(Ok(()), |block| self.spread_wait(request, &block))
    }

    /// Runs a command whose keys are all on `core`.
    pub fn run_at(&mut self, core: u16, request: Request<'_>) -> Outcome {
        self.on_core(core, |core| core.run_for_leader(request, &mut |_| ())).open()
    }

    /// Runs a command here, as a job. `amend` may change its effects.
    pub fn run_for_leader(
        &mut self,
        request: Request<'_>,
        amend: &mut dyn FnMut(&mut Core),
    ) -> Parcel<Outcome> {
        let Request { command, words, proto, context } = request;
        let (args, mut reply, mut block) =
            (&Args::new(words), Reply::with_buffer(self.take_buffer(), proto), None);
        let (mark, noted) = (reply.mark(), self.telemetry.commandlog.mark());
        let ran = self.run_data_then(&mut reply, command, args, slot_of(command, args), context, |core| {
            block = core.data.effects.block.take();
            amend(core);
        });
        if let Err(error) = ran {
            self.fail(&mut reply, mark, &error);
        }
        self.set_log_client(context.session, noted);
        let copy = |block: &Block| Block {
            keys: copies(&block.keys),
            resume: block.resume.as_ref().map(copies),
            ..*block
        };
        let outcome = Parcel::new(|| Outcome { resp: to_bytes(&reply), block: block.as_ref().map(copy) });
        self.give_buffer(reply.into_buffer());
        outcome
    }

    /// Runs the command on each core with the keys of that core.
    fn run_in_pieces(
        &mut self,
        request: Request<'_>,
        (first, width): (usize, usize),
        owners: &[u16],
    ) -> Outcome {
        let Some((items, options)) = request.words[first..].split_at_checked(owners.len() * width) else {
            // A value is missing, which the handler says before it looks at a key.
            return self.run_at(self.env.index(), request);
        };
        let items_of = |core: u16| {
            items.chunks(width).zip(owners).filter(move |(_, owner)| **owner == core).map(|(item, _)| item)
        };
        let run_piece = |core: &mut Core, counts: bool| {
            let count = IntegerText::new(items_of(core.env.index()).count() as i64);
            let mut words = Words::from_slice(&[request.words[0], count.as_bytes()][..first]);
            items_of(core.env.index()).chain([options]).for_each(|item| words.extend_from_slice(item));
            core.run_for_leader(
                Request { words: &words, context: ExecContext { counts, ..request.context }, ..request },
                &mut |_| (),
            )
        };
        let (name, cores) = (request.command.name, distinct(owners.iter().copied()));
        let has = |option: &[u8]| options.iter().any(|word| word.eq_ignore_ascii_case(option));
        if name == "msetnx" || has(b"nx") || has(b"xx") {
            // If the condition fails on one core, the reply of that core is the whole outcome.
            let fails = |core: &mut Core| {
                items_of(core.env.index()).any(|item| core.key_exists(item[0]) != has(b"xx"))
            };
            let failed = self.on_cores(&cores, |core| core.in_database(request.context.db, fails));
            if let Some(place) = failed.iter().position(|fails| *fails) {
                return self.on_core(cores[place], |core| run_piece(core, true)).open();
            }
        }
        let pieces = self.on_cores(&cores, |core| run_piece(core, core.env.index() == cores[0]));
        let mut pieces: Vec<Outcome> = pieces.into_iter().map(Parcel::open).collect();
        let mut reply = Reply::new(request.proto);
        match name {
            "mset" | "msetnx" | "msetex" => return pieces.swap_remove(0),
            "mget" => {
                let mut values: Vec<_> = pieces.iter().filter_map(|piece| array(&piece.resp)).collect();
                reply.array(owners.len());
                let next = |owner| values[cores.binary_search(owner).ok()?].next();
                owners.iter().filter_map(next).for_each(|value| reply.raw(value));
            }
            _ => reply.integer(pieces.iter().map(|piece| line_number(&piece.resp).0).sum()),
        }
        reply.into()
    }
}

impl From<Reply> for Outcome {
    fn from(reply: Reply) -> Outcome {
        Outcome { resp: reply.into_buffer(), block: None }
    }
}

/// The slot of all keys that a command uses, if they share one.
fn slot_of(command: CommandRef, args: &Args<'_>) -> Option<base::Slot> {
    match route::keys_of(&command, args) {
        KeySlots::In(slot) if !has_patterns(command, args) => Some(slot),
        _ => None,
    }
}
