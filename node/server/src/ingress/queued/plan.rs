//! Cuts a command or a transaction into a piece for each of its cores.

use base::{Slot, key_slot};
use commands::Args;
use commands::table::{self, CommandRef, Condition, CrossCore, Group, Run, Split, SplitReply};
use smallvec::SmallVec;

use crate::client::assembly::Steps;
use crate::client::connection::Client;
use crate::client::pause::MAY_WRITE;
use crate::coordinator::{Cores, distinct};
use crate::ingress::cross_core::keys_of;
use crate::ingress::forward::Forwarder;
use crate::mesh::frame::{self, Header, Kind, Words};
use crate::mesh::gates::{Admits, Piece, Pieces};

/// A request that is ready to be queued.
pub(super) struct Plan {
    pub(super) pieces: Pieces,
    /// The slots of its keys, with the cores that should have them.
    pub(super) slots: SmallVec<[(u16, Slot); 12]>,
    /// `None` for SCAN.
    pub(super) steps: Option<Steps>,
}

impl Plan {
    pub(super) fn new(steps: Option<Steps>) -> Plan {
        Plan { pieces: SmallVec::new(), slots: SmallVec::new(), steps }
    }

    /// The plan of a command; `None` if it has none, or needs no sibling.
    pub(super) fn of_command(
        forwarder: &Forwarder<'_>,
        client: &Client,
        command: CommandRef,
        args: &Args<'_>,
    ) -> Option<Plan> {
        let mut plan = Plan::new(Some(Steps::new(false)));
        plan.add(forwarder, client, command, args)?;
        plan.finish(client, command.flags & MAY_WRITE != 0)
    }

    /// The same for the transaction of a client. One with watched keys has none: no core could decide for the others.
    pub(super) fn of_transaction(forwarder: &Forwarder<'_>, client: &Client) -> Option<Plan> {
        let transaction =
            client.transaction().filter(|one| !one.watches_here() && one.watched_siblings().is_empty())?;
        let mut plan = Plan::new(Some(Steps::new(true)));
        for queued in transaction.queue() {
            let words = queued.words();
            let args = &Args::new(&words);
            if !client.may_run_everything() {
                client.user().check_in(client.db().into(), &queued.command, args).ok()?;
            }
            plan.add(forwarder, client, queued.command, args)?;
        }
        plan.finish(client, transaction.has_writes())
    }

    fn finish(mut self, client: &Client, writes: bool) -> Option<Plan> {
        let needs = if writes { Admits::Everything } else { Admits::Reads };
        let is_alone = self.pieces.len() == 1;
        for piece in &mut self.pieces {
            // Nobody can know of a single piece before it has run.
            (piece.needs, piece.may_fill) = (needs, piece.may_fill && !is_alone);
        }
        self.pieces.iter().any(|piece| piece.core != client.session().core).then_some(self)
    }

    /// Adds a command whose keys are all on one core, or do not depend on each other.
    fn add(
        &mut self,
        forwarder: &Forwarder<'_>,
        client: &Client,
        command: CommandRef,
        args: &Args<'_>,
    ) -> Option<()> {
        if !matches!(command.run, Run::Data(_)) || command.has_patterns(args) {
            return None;
        }
        let mut owners = Cores::new();
        for key in keys_of(command, args) {
            let slot = key_slot(key);
            let core = forwarder.owner_of(client.session().core, slot)?;
            owners.push(core);
            self.slots.push((core, slot));
        }
        let (header, first) =
            (forwarder.header(client, Kind::Queued, command, Slot::ZERO, 0), *owners.first()?);
        if owners.iter().all(|core| *core == first) {
            self.write(first, &header, args);
            self.steps.as_mut()?.push(SplitReply::Same, &[first]);
            return Some(());
        }
        let CrossCore::Split(Split { first: 1, width, reply, condition: Condition::None }) =
            command.cross_core
        else {
            return None;
        };
        if args.len() != 1 + owners.len() * width {
            return None;
        }
        let mut words = Words::new();
        for core in distinct(owners.iter().copied()) {
            words.clear();
            words.push(args[0]);
            let items = args[1..].chunks(width).zip(&owners).filter(|(_, owner)| **owner == core);
            items.for_each(|(item, _)| words.extend_from_slice(item));
            self.write(core, &Header { counts: core == first, ..header }, &Args::new(&words));
        }
        self.steps.as_mut()?.push(reply, &owners);
        Some(())
    }

    /// Adds a frame to the piece of `core`.
    pub(super) fn write(&mut self, core: u16, header: &Header, args: &Args<'_>) {
        let at = self.pieces.binary_search_by_key(&core, |piece| piece.core).unwrap_or_else(|at| {
            // Room for a second command saves most pieces from growing.
            let frames = Vec::with_capacity(args.request_len() + 128);
            let reply_to = (header.session, header.reply_seq);
            self.pieces.insert(
                at,
                Piece { core, frames, reply_to, now_ms: 0, needs: Admits::Reads, may_fill: false },
            );
            at
        });
        let (piece, command) = (&mut self.pieces[at], header.command());
        piece.may_fill |= command.has(table::WRITE)
            && (matches!(command.group, Group::List | Group::SortedSet | Group::Geo)
                || command.group == Group::Generic && !matches!(command.cross_core, CrossCore::Split(_)));
        frame::write_request(&mut piece.frames, header, args);
    }
}
