//! Keeps the writes of a connection in their order in the AOFs and in the stream of the process, even if it sends them
//! without waiting for replies.
//!
//! The log of one core has that order anyway. While the last write of a client is not settled, one on another core is *tied*
//! to it: both cores log a share of one ticket, even an empty one. A request that does not pass the gates itself comes behind a
//! ticket without commands. If the gates refuse that, it waits until the last write is settled.

use std::collections::VecDeque;

use base::probe::{self, Mark};
use commands::table::{self, CommandRef, CrossCore};
use config::ParallelScripts;

use crate::client::connection::Client;
use crate::client::held_replies::Receipt;
use crate::client::pause::MAY_WRITE;
use crate::client::transaction::Transaction;
use crate::core::Core;
use crate::ingress::{Ingress, Path, queued};
use crate::process::CoreState;
use crate::process::session::SessionId;

/// The clients that wait for the logs of this core.
#[derive(Default)]
pub(super) struct LogWaiters {
    /// What these wait for is known at the end of the iteration.
    new: Vec<SessionId>,
    earlier: VecDeque<(Receipt, SessionId)>,
}

impl LogWaiters {
    pub(super) fn add(&mut self, client: &mut Client) {
        if !client.awaits_logs() {
            probe::mark(Mark::RequestAwaitsLogs);
            client.set_awaits_logs(true);
            self.new.push(client.session());
        }
    }

    #[inline]
    pub(super) fn has_new(&self) -> bool {
        !self.new.is_empty()
    }
}

impl Ingress {
    /// Postpones a request until the earlier ones of its client are settled.
    pub fn await_logs(&mut self, client: &mut Client) {
        if !client.has_reply_queue() {
            self.log_waiters.add(client);
        }
        client.await_turn();
    }
}

/// Lets the clients go on whose writes are settled. It must be known what the replies of this iteration wait for.
#[inline]
pub fn resume_settled(Core { ingress, clients, held_replies, .. }: &mut Core) {
    let LogWaiters { new, earlier } = &mut ingress.log_waiters;
    if !new.is_empty() {
        let receipt = held_replies.receipt();
        earlier.extend(new.drain(..).map(|session| (receipt, session)));
    }
    while let Some(&(_, session)) = earlier.front().filter(|(receipt, _)| held_replies.has_passed(*receipt)) {
        earlier.pop_front();
        clients.of_mut(session).into_iter().for_each(|client| client.set_awaits_logs(false));
        clients.resume_postponed_one(session);
        ingress.backlogs.note_progress(session, None);
    }
}

/// Whether there are logs that can keep an order among cores. With synchronous replicas, each core fails over by itself.
#[inline]
pub(super) fn is_logged(core: &Core) -> bool {
    (core.env.config().persistence.appendonly || core.shared.replication.has_backlog())
        && !(core.cluster.config().synchronous && core.env.process().any_core(CoreState::HasReplicas))
}

/// The core whose log the next write of `client` must follow.
#[inline]
pub(super) fn predecessor(core: &Core, client: &Client) -> Option<u16> {
    client.last_writer().filter(|_| is_logged(core))
}

/// Whether a request may be logged.
#[inline]
pub(super) fn may_write(client: &Client, command: CommandRef) -> bool {
    command.flags & MAY_WRITE != 0
        || command.cross_core == CrossCore::Exec && client.transaction().is_some_and(Transaction::has_writes)
}

/// Has a write that goes to `writer` past the gates follow the earlier ones of its client. Returns false if it is postponed.
#[inline]
pub(super) fn follows_earlier(core: &mut Core, client: &mut Client, writer: u16) -> bool {
    // A sibling passes a command on if its key has moved.
    let may_hop =
        |core: &Core| writer != core.env.index() && core.env.process().any_core(CoreState::HoldsWrites);
    let follows = predecessor(core, client).is_none_or(|last| {
        !may_hop(core) && (last == writer || !client.awaits_commands() && queued::tie(core, [last, writer]))
    });
    match follows {
        true => client.note_writer(writer),
        false => core.ingress.await_logs(client),
    }
    follows
}

/// The path on which a command for one slot of `owner` is logged in order. `None` if it is postponed.
#[inline(always)]
pub fn order_command(
    core: &mut Core,
    client: &mut Client,
    command: CommandRef,
    path: Path,
    owner: u16,
) -> Option<Path> {
    let is_unordered = || core.env.config().ringmaster.ingress_parallel_scripts == ParallelScripts::Yes;
    match path {
        _ if command.flags & MAY_WRITE == 0 || command.has(table::PUBSUB) => Some(path),
        _ if path == Path::Outbox || command.is_script() && is_unordered() => Some(path),
        Path::Pipeline
            if owner != core.env.index() || predecessor(core, client).is_some_and(|last| last != owner) =>
        {
            Some(Path::Outbox)
        }
        _ => follows_earlier(core, client, owner).then_some(path),
    }
}
