//! Data commands of a cross-core transaction. A key changes only on the core that owns it, so a command on keys of
//! several cores runs in one of two ways, as its row says:
//!
//! - One that treats each key alike (MGET, MSET, DEL) is cut into a piece for each core.
//! - Any other runs where it writes, and the other cores lend it their keys (`lend`).

use commands::table::{CommandRef, Condition, CrossCore, Split};
use commands::{Args, Block, CommandResult, table};
use resp::{IntegerText, Proto, Reply, ReplyReader};

use crate::blocking::copies;
use crate::client::assembly::merge_split;
use crate::client::exec_context::ExecContext;
use crate::client::reply_queue::to_bytes;
use crate::command::{Demand, Obstacle};
use crate::connections::log_clients::set_log_client;
use crate::coordinator::distinct;
use crate::core::Core;
use crate::ingress::cross_core::all_cores::run_on_all_keys;
use crate::ingress::cross_core::blocked::block_across_cores;
use crate::ingress::cross_core::lend::run_with_lent_keys;
use crate::ingress::cross_core::locate::{confirmed_slot, locate};
use crate::ingress::cross_core::scan::scan_cores;
use crate::ingress::lent_replies::LentReply;
use crate::mesh::frame::Words;
use crate::mesh::sized_message::Parcel;
use crate::route::{self, KeySlots};
use crate::writes::{in_database, key_exists, with_expiry_for};

/// From this number of keys on, the cores work in parallel, although their threads must be woken for that.
const PARALLEL_KEYS_MIN: usize = 256;

/// A data command, in a form that every core can read.
#[derive(Clone, Copy)]
pub(super) struct Request<'a> {
    pub(super) command: CommandRef,
    pub(super) words: &'a [&'a [u8]],
    pub(super) proto: Proto,
    pub(super) context: ExecContext,
}

impl Request<'_> {
    /// A further step of this command, which is no call of its own and does not block.
    pub(super) fn step<'a>(&self, command: CommandRef, words: &'a [&'a [u8]]) -> Request<'a> {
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
pub(super) struct Outcome {
    /// Its reply, which may be an error.
    pub(super) reply: Reply,
    /// What it waits for instead.
    pub(super) block: Option<Block>,
}

/// The keys that a command names. Shard channels are routed like keys, but they are none.
pub(in crate::ingress) fn keys_of<'a>(command: CommandRef, args: &'a Args<'_>) -> Words<'a> {
    let mut keys = Words::new();
    // A command with a malformed number of keys names none. Its handler refuses it.
    if command.has(table::PUBSUB) || command.each_key(args, &mut |i| keys.push(args[i])).is_err() {
        keys.clear();
    }
    keys
}

/// Runs a data command that was admitted, on whichever cores have its keys.
pub fn run_data_across_cores(
    core: &mut Core,
    reply: &mut Reply,
    command: CommandRef,
    args: &Args<'_>,
    context: ExecContext,
) -> CommandResult {
    let request = Request { command, words: args, proto: reply.proto, context };
    match confirmed_slot(core, command, args).filter(|_| !context.may_block) {
        Some((slot, core_index)) if core_index == core.env.index() => {
            return core.run_data(reply, command, args, Some(slot), context);
        }
        // It is a call of a script or of EXEC, whose batch is open.
        Some((_, core_index)) if core.propagation.in_batch() => {
            reply.append(&run_at(core, core_index, request).reply);
            return Ok(());
        }
        _ => {}
    }
    let keys = keys_of(command, args);
    let owners = locate(core, Demand::step(command), &keys, context).map_err(Obstacle::into_error)?;
    let first = owners.first().copied().unwrap_or(core.env.index());
    let on_one_core =
        owners.iter().all(|core| *core == first) && !command.has_patterns(args) && !command.is_on_all_keys();
    if on_one_core && first == core.env.index() && !(context.may_block && command.has(table::BLOCKING)) {
        return core.run_data(reply, command, args, slot_of(command, args), context);
    }
    core.begin_batch();
    let outcome = match command.cross_core {
        _ if on_one_core => Ok(run_at(core, first, request)),
        CrossCore::Database(merge) => Ok(run_on_all_keys(core, request, merge)),
        CrossCore::Scan => Ok(scan_cores(core, request)),
        CrossCore::Split(split) => Ok(run_in_pieces(core, request, split, &owners)),
        _ => run_with_lent_keys(core, request, &keys, &owners),
    };
    core.end_batch();
    let Outcome { reply: whole, block } = outcome?;
    reply.append(&whole);
    block.map_or(Ok(()), |block| block_across_cores(core, request, &block))
}

/// Runs a command whose keys are all on `core_index`.
pub(super) fn run_at(core: &mut Core, core_index: u16, request: Request<'_>) -> Outcome {
    core.visit_core(core_index, |core| run_as_job(core, request, &mut |_| ())).open()
}

/// Runs a command here, as a job. `amend` may change its effects.
pub(super) fn run_as_job(
    core: &mut Core,
    request: Request<'_>,
    amend: &mut dyn FnMut(&mut Core),
) -> Parcel<Outcome> {
    let Request { command, words, proto, context } = request;
    let (args, mut reply, mut block) =
        (&Args::new(words), Reply::with_buffer(core.clients.take_buffer(), proto), None);
    let (mark, noted) = (reply.mark(), core.telemetry.log_mark());
    let ran = core.run_data_then(&mut reply, command, args, slot_of(command, args), context, |core| {
        block = core.data.effects_mut().block.take();
        amend(core);
    });
    if let Err(error) = ran {
        core.telemetry.fail_part(&mut reply, mark, &error, context.counts);
    }
    set_log_client(core, context.session, noted);
    let copy = |block: &Block| Block {
        keys: copies(&block.keys),
        resume: block.resume.as_ref().map(copies),
        ..*block
    };
    let shares_values = reply.as_plain().is_none() && !command.is_on_all_keys();
    let lent = shares_values.then(|| core.ingress.lent_replies.lend(&reply));
    let outcome = Parcel::new(|| Outcome {
        reply: lent
            .as_ref()
            .map_or_else(|| Reply::from_encoded(to_bytes(&reply), proto), LentReply::to_reply),
        block: block.as_ref().map(copy),
    });
    core.clients.give_buffer(reply.into_buffer());
    outcome
}

/// A command that treats each key alike, and the cores of its keys.
pub(in crate::ingress) struct SplitCommand<'a> {
    split: Split,
    name: &'a [u8],
    items: &'a [&'a [u8]],
    options: &'a [&'a [u8]],
    owners: &'a [u16],
}

impl<'a> SplitCommand<'a> {
    /// `None` if a value is missing, which the handler says before it looks at a key.
    pub fn new(split: Split, words: &'a [&'a [u8]], owners: &'a [u16]) -> Option<SplitCommand<'a>> {
        let (items, options) = words[split.first..].split_at_checked(owners.len() * split.width)?;
        Some(SplitCommand { split, name: words[0], items, options, owners })
    }

    fn items_of(&self, core: u16) -> impl Iterator<Item = &'a [&'a [u8]]> {
        let items = self.items.chunks(self.split.width).zip(self.owners);
        items.filter(move |(_, owner)| **owner == core).map(|(item, _)| item)
    }

    /// Calls `work` with the command for the keys of `core`.
    pub fn with_words<R>(&self, core: u16, work: impl FnOnce(&[&[u8]]) -> R) -> R {
        let count = self.owners.iter().filter(|owner| **owner == core).count();
        let (text, mut words) =
            (IntegerText::new(count as i64), Words::with_capacity(2 + count * self.split.width));
        words.extend_from_slice_copy(&[self.name, text.as_bytes()][..self.split.first]);
        self.items_of(core).chain([self.options]).for_each(|item| words.extend_from_slice_copy(item));
        work(&words)
    }
}

/// Runs the command on each core with the keys of that core.
fn run_in_pieces(core: &mut Core, request: Request<'_>, split: Split, owners: &[u16]) -> Outcome {
    let Some(parts) = SplitCommand::new(split, request.words, owners) else {
        return run_at(core, core.env.index(), request);
    };
    let run_piece = |core: &mut Core, counts: bool| {
        let context = ExecContext { counts, ..request.context };
        parts.with_words(core.env.index(), |words| {
            run_as_job(core, Request { words, context, ..request }, &mut |_| ())
        })
    };
    let cores = distinct(owners.iter().copied());
    let has = |option: &[u8]| parts.options.iter().any(|word| word.eq_ignore_ascii_case(option));
    let is_conditional = match split.condition {
        Condition::NoKeyExists | Condition::Assignable => true,
        Condition::ByOption => has(b"nx") || has(b"xx"),
        Condition::None => false,
    };
    if is_conditional {
        // If the condition fails on one core, the reply of that core is the whole outcome.
        let fails = |core: &mut Core| {
            let mut items = parts.items_of(core.env.index());
            if matches!(split.condition, Condition::Assignable) {
                // Looking for a key removes it if it has expired.
                let words =
                    Vec::from_iter(items.inspect(|item| _ = key_exists(core, item[0])).flatten().copied());
                return commands::fails_to_assign(core.data.keys(), core.data.settings(), &words);
            }
            items.any(|item| {
                key_exists(core, item[0]) != (split.condition == Condition::ByOption && has(b"xx"))
            })
        };
        let failed = core.visit_cores(&cores, |core| {
            in_database(core, request.context.db, |core| with_expiry_for(core, request.command, fails))
        });
        if let Some(place) = failed.iter().position(|fails| *fails) {
            return core.on_core(cores[place], |core| run_piece(core, true)).open();
        }
    }
    let job = |core: &mut Core| run_piece(core, core.env.index() == cores[0]);
    let pieces = if owners.len() < PARALLEL_KEYS_MIN {
        core.visit_cores(&cores, job)
    } else {
        core.on_cores(&cores, job)
    };
    let pieces: Vec<Outcome> = pieces.into_iter().map(Parcel::open).collect();
    let mut readers = Vec::from_iter(
        cores.iter().zip(&pieces).map(|(core, piece)| (*core, ReplyReader::new(&piece.reply, 0))),
    );
    let mut reply = Reply::new(request.proto);
    merge_split(split.reply, owners, &mut readers, &mut reply);
    reply.into()
}

impl Outcome {
    /// The reply of a command on whole databases.
    pub(super) fn resp(&self) -> &[u8] {
        self.reply.as_plain().expect("such a reply is never lent")
    }
}

impl From<Reply> for Outcome {
    fn from(reply: Reply) -> Outcome {
        Outcome { reply, block: None }
    }
}

/// The slot of all keys that a command uses, if they share one.
pub(in crate::ingress) fn slot_of(command: CommandRef, args: &Args<'_>) -> Option<base::Slot> {
    match route::keys_of(&command, args) {
        KeySlots::In(slot) if !command.has_patterns(args) => Some(slot),
        _ => None,
    }
}
