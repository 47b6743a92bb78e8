//! Cuts a command or a transaction into a piece for each of its cores.

use base::{Slot, key_slot};
use commands::Args;
use commands::table::{CommandRef, Condition, CrossCore, Run, SplitReply};

use crate::client::assembly::Steps;
use crate::client::connection::Client;
use crate::client::pause::MAY_WRITE;
use crate::coordinator::{Cores, distinct};
use crate::core::Core;
use crate::ingress::cross_core::{SplitCommand, keys_of, owner_of};
use crate::ingress::forward::header_of;
use crate::ingress::log_order::predecessor;
use crate::ingress::queued::{is_message, is_sharded};
use crate::ingress::request::only_slot;
use crate::mesh::frame::{self, Header, Kind};
use crate::mesh::gates::{Admits, Pieces, SlotUse};
use crate::process::CoreState;

/// A request that is ready to be queued.
pub(super) struct Plan {
    pub(super) all: Pieces,
    pub(super) steps: Steps,
    /// The channels of its messages, with the cores that get them.
    pub(super) channels: Vec<(Vec<u8>, Cores)>,
    /// The core that logs the last write of its client: at first an earlier one, and then this request if it writes.
    pub(super) writer: Option<u16>,
}

impl Plan {
    fn new(steps: Steps, writer: Option<u16>) -> Plan {
        Plan { all: Pieces::default(), steps, channels: Vec::new(), writer }
    }

    /// The plan of a command; `None` if it has none, or needs no sibling.
    pub(super) fn of_command(
        core: &Core,
        client: &Client,
        command: CommandRef,
        args: &Args<'_>,
    ) -> Option<Plan> {
        let mut plan = Plan::new(Steps::new(false), predecessor(core, client));
        plan.add(core, header_of(&core.tracking, client, Kind::Run, command, args, Slot::ZERO, 0), args)?;
        let on_keys = if command.flags & MAY_WRITE != 0 { Admits::Writes } else { Admits::Reads };
        plan.finish(client, if is_message(command) { Admits::Messages } else { on_keys })
    }

    /// The same for the transaction of a client. One with watched keys has a plan only if it is whole on their core: no core
    /// could decide for others.
    pub(super) fn of_transaction(core: &Core, client: &Client) -> Option<Plan> {
        let transaction = client.transaction().filter(|one| !one.watches_here())?;
        let (writer, watched) = (predecessor(core, client), transaction.watched_siblings());
        let needs_tie = |slot| transaction.has_writes() && writer.is_some() && writer != owner_of(core, slot);
        let slot = only_slot(transaction).filter(|slot| !needs_tie(*slot));
        let owner = slot.and_then(|slot| owner_of(core, slot));
        // Monitors are shown its commands at once, but it may be aborted.
        let is_monitored = || core.env.process().any_core(CoreState::HasMonitors);
        if watched.iter().any(|core| Some(*core) != owner || is_monitored()) {
            return None;
        }
        let kind = if watched.is_empty() { Kind::Run } else { Kind::Watched };
        let mut plan = Plan::new(Steps::new(true), writer);
        for (step, queued) in (0..).zip(transaction.queue()) {
            let words = queued.words();
            let args = &Args::new(&words);
            if !client.may_run_everything() {
                client.user().check_in(client.db().into(), &queued.command, args).ok()?;
            }
            let header =
                header_of(&core.tracking, client, kind, queued.command, args, slot.unwrap_or(Slot::ZERO), 0);
            plan.add(core, Header { step, ..header }, args)?;
        }
        if transaction.has_writes() {
            plan.writer = owner.or(plan.writer);
        }
        let in_parts = if transaction.has_writes() { Admits::Writes } else { Admits::Reads };
        plan.finish(client, if slot.is_some() { Admits::Commands } else { in_parts })
    }

    /// Whether it is a whole transaction; see `queued::transaction`.
    pub(super) fn is_whole(&self) -> bool {
        self.all.pieces[0].needs == Admits::Commands
    }

    /// The cores that do more than deliver messages must admit what the request `needs`.
    fn finish(mut self, client: &Client, needs: Admits) -> Option<Plan> {
        let pieces = &mut self.all.pieces;
        pieces
            .iter_mut()
            .filter(|piece| piece.needs != Admits::Messages)
            .for_each(|piece| piece.needs = needs);
        let own_writer = pieces.iter().find(|piece| piece.needs == Admits::Writes).map(|piece| piece.core);
        if let Some(last) = own_writer.and_then(|own| self.writer.replace(own)) {
            self.all.of(last, 0).needs = Admits::Writes;
        }
        (!self.channels.is_empty() || self.all.pieces.iter().any(|piece| piece.core != client.session().core))
            .then_some(self)
    }

    /// Adds a message, or a command whose keys are all on one core or do not depend on each other.
    fn add(&mut self, core: &Core, header: Header, args: &Args<'_>) -> Option<()> {
        let command = header.command();
        if is_message(command) {
            return self.add_message(core, &header, args);
        }
        if !matches!(command.run, Run::Data(_)) || command.has_patterns(args) {
            return None;
        }
        let (mut owners, may_fill) = (Cores::new(), command.may_fill());
        for slot in keys_of(command, args).into_iter().map(key_slot) {
            let core_index = owner_of(core, slot)?;
            owners.push(core_index);
            self.all.slots.push(SlotUse { core: core_index, slot, may_fill, libraries: None });
        }
        let first = *owners.first()?;
        if owners.iter().all(|core| *core == first) {
            self.write(first, &header, args, Admits::Reads);
            self.steps.push(SplitReply::Same, &[first]);
            return Some(());
        }
        let CrossCore::Split(split) = command.cross_core else { return None };
        let parts = SplitCommand::new(split, args, &owners).filter(|_| split.condition == Condition::None)?;
        for core_index in distinct(owners.iter().copied()) {
            let header = Header { counts: core_index == first, ..header };
            parts.with_words(core_index, |words| {
                self.write(core_index, &header, &Args::new(words), Admits::Reads)
            });
        }
        self.steps.push(split.reply, &owners);
        Some(())
    }

    /// Adds a message for the cores with subscribers. One core counts and logs it, if possible one that logs anyway.
    fn add_message(&mut self, core: &Core, header: &Header, args: &Args<'_>) -> Option<()> {
        let publisher = match is_sharded(header.command()) {
            true => owner_of(core, key_slot(args[1]))?,
            false => match self.all.slots.first() {
                Some(used) => used.core,
                None => *self.writer.get_or_insert(header.session.core),
            },
        };
        let cores = distinct(core.shared.subscribers(args[1]).chain([publisher]));
        for core_index in &cores {
            let needs = if *core_index == publisher { Admits::Reads } else { Admits::Messages };
            self.write(*core_index, &Header { counts: *core_index == publisher, ..*header }, args, needs);
        }
        self.steps.push(SplitReply::Sum, &cores);
        self.channels.push((args[1].to_vec(), cores));
        Some(())
    }

    /// Adds a frame to the piece of `core`.
    fn write(&mut self, core: u16, header: &Header, args: &Args<'_>, needs: Admits) {
        // Room for a second command saves most pieces from growing.
        let piece = self.all.of(core, args.request_len() + 128);
        (piece.reply_to, piece.needs) = (Some((header.session, 0)), piece.needs.max(needs));
        frame::write_request(&mut piece.frames, header, args);
    }
}
