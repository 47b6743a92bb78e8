//! Requests on known keys of several cores whose parts do not depend on each other. Their pieces are queued at the gates of
//! these cores (`mesh::gates`), and the client's core goes on with other work.
//!
//! - This file: how a request is queued.
//! - `outbox`: collects the commands of pipelines. `backlog` keeps those that a gate has refused.
//! - `plan`: cuts a command or a transaction into pieces.
//! - `run`: what the gate of a core admits, and how the core runs its pieces. `transaction` runs that of a transaction.
//!
//! What cannot run this way is left to `ingress::cross_core`.

mod backlog;
mod outbox;
mod plan;
mod run;
mod transaction;

pub use backlog::Backlogs;
use base::key_slot;
use base::probe::{self, Mark};
use commands::Args;
use commands::table::{CommandRef, CrossCore, DENYOOM, Group, Run, ServerCommand};
pub(super) use outbox::tie;
pub use outbox::{Outbox, submit_pipelines};
pub use run::run_pieces;
use runtime::clock::TscInstant;

use crate::client::assembly::Assembly;
use crate::client::connection::Client;
use crate::client::reply_queue::{Ahead, ReplyEntry};
use crate::core::Core;
use crate::eviction::{is_near_limit, may_refuse_writes};
use crate::ingress::cross_core::owner_of;
use crate::ingress::queued::plan::Plan;
use crate::ingress::request::runs_any;
use crate::mesh::gates::{Admits, Pieces, Refusal};
use crate::pubsub;
use crate::pubsub::monitor::notify_monitors;
use crate::telemetry::Way;

impl Core {
    /// Gives the earlier commands of the running `client` their places at the gates, and runs those for this core. Returns
    /// false if some have to wait.
    pub fn order_earlier_commands(&mut self, client: &mut Client, is_in_outbox: bool) -> bool {
        if is_in_outbox {
            outbox::submit(self);
        }
        let noted = self.telemetry.log_mark();
        self.run_queued_pieces();
        self.telemetry.set_log_client(noted, client.peer(), client.name());
        self.serve_blocked();
        self.ingress.take_own_replies(client);
        self.clients.release_ready(client);
        self.clients.begin_command(client);
        !self.ingress.backlogs.has(client.session())
    }
}

/// Whether a command is PUBLISH or SPUBLISH.
#[inline]
pub(super) fn is_message(command: CommandRef) -> bool {
    matches!(command.run, Run::Server(ServerCommand::Publish | ServerCommand::Spublish))
}

fn is_sharded(command: CommandRef) -> bool {
    matches!(command.run, Run::Server(ServerCommand::Spublish))
}

/// Whether such a command concerns several cores, and it is known which of them passes it on to other processes.
pub(super) fn has_publisher(core: &Core, command: CommandRef, args: &Args<'_>) -> bool {
    core.env.process().core_count() > 1
        && (!is_sharded(command) || owner_of(core, key_slot(args[1])).is_some())
}

/// Whether a request must wait until the earlier ones of its client have run. Its parts are never refused once they are
/// queued, so a whole pipeline of such requests could pass the gates before the first has filled the memory. What a client
/// sends ahead is limited, so that takes a process that is nearly full, or commands that store much more than they bring.
fn awaits_memory_check(core: &mut Core, client: &Client, command: CommandRef) -> bool {
    let may_inflate = |row: CommandRef| {
        let is_plain = matches!(
            row.group,
            Group::String | Group::List | Group::Hash | Group::Set | Group::SortedSet | Group::Stream
        );
        row.has(DENYOOM)
            && (!is_plain || row.name == "setrange" || matches!(row.cross_core, CrossCore::Lend(_)))
    };
    may_refuse_writes(core.env.config())
        && client.has_reply_queue()
        && needs_memory(client, command)
        && (is_near_limit(core) || runs_any(client, command, may_inflate))
}

fn needs_memory(client: &Client, command: CommandRef) -> bool {
    runs_any(client, command, |row| row.has(DENYOOM))
}

/// Queues a request, or postpones it. Returns false if it cannot, and then nothing has happened.
pub(super) fn start(core: &mut Core, client: &mut Client, command: CommandRef, args: &Args<'_>) -> bool {
    let plan = match command.cross_core {
        _ if core.env.process().core_count() == 1 => None,
        // The gate of an idle sibling does not show that yet.
        _ if core.eviction.is_out_of_memory() && needs_memory(client, command) => None,
        CrossCore::Exec => Plan::of_transaction(core, client),
        _ if command.may_block(args) => None,
        _ => Plan::of_command(core, client, command, args),
    };
    let Some(mut plan) = plan else { return false };
    if !plan.is_whole() && awaits_memory_check(core, client, command) {
        client.postpone();
        return true;
    }
    let (start, first, is_whole) = (TscInstant::now(), plan.all.pieces[0].core, plan.is_whole());
    let mut queued = queue(core, client, &mut plan);
    // To hold the cores instead would make the next request find them held, too.
    if queued == Err(Refusal::Held) {
        let cores = plan.all.pieces.iter().map(|piece| piece.core).chain([core.env.index()]).collect();
        match core.between_transactions(client.session(), &cores, |core| queue(core, client, &mut plan)) {
            Ok(Some(outcome)) => queued = outcome,
            Ok(None) => {
                client.await_turn();
                return true;
            }
            Err(_) => {}
        }
    }
    if queued.is_err() {
        probe::mark(Mark::GateRefusesTransaction);
        return false;
    }
    plan.writer.inspect(|writer| client.note_writer(*writer));
    core.telemetry.count_way(if is_whole { Way::Forwarded } else { Way::Queued });
    if command.cross_core == CrossCore::Exec
        && let Some(transaction) = client.take_transaction()
    {
        for queued in transaction.queue() {
            announce(core, client, queued.command, &Args::new(&queued.words()), first);
        }
        client.count_commands(transaction.queue().len() as u64);
        if is_whole {
            core.telemetry.count_forwarded();
            client.vote(first);
        } else {
            core.count_call(command, args, start, false);
        }
    }
    announce(core, client, command, args, first);
    let noted = core.telemetry.log_mark();
    core.telemetry.log_large_request(&core.env, command, args);
    core.telemetry.set_log_client(noted, client.peer(), client.name());
    core.order_earlier_commands(client, false);
    client.count_commands(1);
    true
}

/// Shows a command to monitors. A message goes to other nodes from here, so that those of one client keep their order.
fn announce(core: &mut Core, client: &mut Client, command: CommandRef, args: &Args<'_>, core_index: u16) {
    notify_monitors(core, client, command, args, core_index);
    if is_message(command) && !is_sharded(command) {
        pubsub::publish_on_bus(&mut core.cluster, crate::pubsub::Kind::Channel, args[1], args[2]);
    }
}

fn queue(core: &mut Core, client: &mut Client, plan: &mut Plan) -> Result<(), Refusal> {
    let is_whole = plan.is_whole();
    let Plan { all, steps, channels, .. } = plan;
    let count = all.pieces.iter().filter(|piece| piece.reply_to.is_some()).count();
    let proto = client.proto();
    // The answers to a pipeline travel in batches anyway, and invalidations must keep their places among them.
    all.joins_answers = !client.is_pipelining() && core.tracking.of(client.index()).is_none();
    prepare_logs(core, all)?;
    let is_tied = all.pieces.iter().all(|piece| piece.needs == Admits::Writes);
    core.mesh.queue_pieces(all, || {
        // Whoever has subscribed and then found a key missing must get the message of the transaction that writes it.
        if channels.iter().any(|(name, cores)| core.shared.subscribers(name).any(|one| !cores.contains(&one)))
        {
            return None;
        }
        let entry = match is_whole {
            true => ReplyEntry::Pending,
            false => {
                ReplyEntry::Pieces(Box::new(Assembly::new(std::mem::take(steps), count, is_tied, proto)))
            }
        };
        let reply_seq = core.clients.reserve_reply(client, entry);
        client.set_ahead(Ahead::Ordered);
        Some(reply_seq)
    })
}

/// Prepares pieces for their ticket, if they get one, and keeps writes from a core that is stuck.
fn prepare_logs(core: &mut Core, all: &mut Pieces) -> Result<(), Refusal> {
    all.has_stream = core.shared.replication.has_backlog();
    let has_ticket = all.pieces.len() > 1 && (all.has_stream || core.env.config().persistence.appendonly);
    // With a share of its own, a core holds the messages for its subscribers until the writes are logged.
    if has_ticket && !all.slots.is_empty() && all.pieces.iter().any(|piece| piece.needs == Admits::Writes) {
        let messengers = all.pieces.iter_mut().filter(|piece| piece.needs == Admits::Messages);
        messengers.for_each(|piece| piece.needs = Admits::Writes);
    }
    // The logs of the other cores would wait for a core that is stuck, and with them all their replies. In a cluster, it may
    // have been replaced by the time it runs its piece.
    let now_ms = if has_ticket { core.env.bus_now() } else { core.env.steady_ms() };
    let pulses = core.mesh.pulses();
    let is_stuck = pulses.is_any_late(now_ms)
        && (has_ticket || core.cluster.has_peers())
        && all.pieces.iter().any(|piece| piece.needs == Admits::Writes && pulses.is_late(piece.core, now_ms));
    if is_stuck { Err(Refusal::Closed) } else { Ok(()) }
}
