//! Collects the commands of the pipelines of an iteration, and queues them at the gates of their cores at one moment. So
//! they travel as one batch, and nobody can see a command take effect before an earlier one of its pipeline.

use std::mem;

use commands::Args;

use crate::client::connection::Client;
use crate::client::pause::MAY_WRITE;
use crate::client::reply_queue::Ahead;
use crate::coordinator::CoreSet;
use crate::core::Core;
use crate::ingress::log_order::is_logged;
use crate::ingress::queued::backlog::advance_backlogs;
use crate::ingress::queued::prepare_logs;
use crate::mesh::frame::{self, Header};
use crate::mesh::gates::{Admits, Pieces, SlotUse};
use crate::scripts::is_function;

/// The initial size of a piece, in bytes.
const PIECE_LEN: usize = 1024;

/// Commands that pass the gates together.
#[derive(Default)]
pub(super) struct Batch {
    all: Pieces,
    /// The cores between which the writes of a client have changed (`ingress::log_order`), and how often they have.
    tied: CoreSet,
    step: u32,
}

impl Batch {
    /// Adds a command for `core`. Takes the core that logs the last write of its client, and returns the one that does now.
    #[inline]
    pub(super) fn add(
        &mut self,
        core: u16,
        header: Header,
        args: &Args<'_>,
        writer: Option<u16>,
    ) -> Option<u16> {
        let command = header.command();
        let writes = command.flags & MAY_WRITE != 0;
        if let Some(last) = writer.filter(|last| writes && *last != core) {
            self.tied.extend([last, core]);
            self.step += 1;
        }
        let libraries = header.warrant.filter(|_| is_function(command));
        self.all.slots.push(SlotUse { core, slot: header.slot, may_fill: command.may_fill(), libraries });
        let piece = self.all.of(core, PIECE_LEN);
        piece.needs = Admits::Commands;
        frame::write_request(&mut piece.frames, &Header { step: self.step, ..header }, args);
        if writes { Some(core) } else { writer }
    }

    /// Returns whether the gates have admitted it.
    pub(super) fn queue(&mut self, core: &mut Core) -> bool {
        if self.step > 0 && is_logged(core) {
            let tied = (0..core.mesh.cores() as u16).filter(|one| self.tied.contains(*one));
            tied.for_each(|one| self.all.of(one, 0).needs = Admits::Writes);
            // Invalidations must keep their places among the replies.
            self.all.joins_answers = core.tracking.clients() == 0;
            if prepare_logs(core, &mut self.all).is_err() {
                return false;
            }
        }
        core.mesh.queue_pieces(&mut self.all, || Some(0)).is_ok()
    }
}

/// Ties the logs of two `cores`, behind all that is queued for them. Returns whether their gates have admitted that.
pub(in crate::ingress) fn tie(core: &mut Core, cores: [u16; 2]) -> bool {
    let is_tied = Batch { tied: CoreSet::from_iter(cores), step: 1, ..Batch::default() }.queue(core);
    core.run_queued_pieces();
    is_tied
}

/// The commands that have no place at the gates yet.
#[derive(Default)]
pub struct Outbox {
    batch: Batch,
    /// How often it was emptied.
    number: u64,
}

impl Outbox {
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.batch.all.pieces.is_empty()
    }

    /// What a client has whose last command is in here.
    #[inline]
    pub fn ahead(&self) -> Ahead {
        Ahead::InOutbox(self.number)
    }

    /// Adds a command of `client` for `core`.
    #[inline]
    pub fn add(&mut self, client: &mut Client, core: u16, header: Header, args: &Args<'_>) {
        self.batch
            .add(core, header, args, client.last_writer())
            .inspect(|writer| client.note_writer(*writer));
        client.set_ahead(self.ahead());
    }
}

/// Queues the pipelines of this iteration. Returns whether there may have been any.
#[inline]
pub fn submit_pipelines(core: &mut Core) -> bool {
    let has_work = core.ingress.has_work();
    if has_work {
        core.ingress.deliver_all_own_replies(&mut core.clients);
        submit(core);
        advance_backlogs(core);
    }
    has_work
}

pub(super) fn submit(core: &mut Core) {
    let outbox = &mut core.ingress.outbox;
    let mut batch = mem::take(&mut outbox.batch);
    outbox.number += 1;
    if core.mesh.has_unsent_messages() {
        // They may tell of a change that an earlier request of a pipeline has made, such as that of a directive.
        core.publish_journal();
        core.mesh.send_early();
    }
    if !batch.queue(core) {
        core.ingress.backlogs.add(&batch.all.pieces);
    }
}
