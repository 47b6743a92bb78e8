//! Requests on known keys of several cores that take no lock. Their pieces are queued at the gates of these cores
//! (`mesh::gates`), and the client's core goes on with other work.
//!
//! - This file: what a core admits, and how a request is queued.
//! - `plan`: cuts a command or a transaction into pieces.
//! - `run`: runs the pieces of a core.
//! - `scan`: SCAN, whose piece goes to the core of its cursor.
//! - `pop`: blocking pops on keys of several slots.
//!
//! What cannot run this way is left to `ingress::cross_core`.

mod plan;
mod pop;
mod run;
mod scan;

use base::probe::{self, Mark};
use cluster::Cluster;
use commands::Args;
use commands::table::{CommandRef, CrossCore, DENYOOM, Lend};
pub use run::run_pieces;
use runtime::clock::TscInstant;

use crate::blocking::{self, Blocked};
use crate::client::assembly::Assembly;
use crate::client::connection::Client;
use crate::client::pause::Pause;
use crate::eviction::may_refuse_writes;
use crate::ingress::queued::plan::Plan;
use crate::ingress::{RunForwarded, RunRequests};
use crate::mesh::gates::{Admits, Refusal, RunPieces};
use crate::migration::Migration;
use crate::process::env::Env;
use crate::propagation::Propagation;
use crate::pubsub::monitor::notify_monitors;
use crate::scripts::Scripting;
use crate::storage::LoadState;
use crate::telemetry::Way;

view! {
    /// The state that decides what the gate of a core admits.
    pub struct Gatekeeper<'a> {
        env: &'a Env,
        pause: &'a Pause,
        cluster: &'a Cluster,
        propagation: &'a Propagation,
        scripting: &'a Scripting,
        loading: &'a LoadState,
        migration: &'a Migration,
    }
    pub trait HasGatekeeper { fn gatekeeper(&self); }
}

impl Gatekeeper<'_> {
    /// What this core can promise, unless it `refuses_commands`.
    #[inline]
    pub fn admits(&self, refuses_commands: impl FnOnce() -> bool) -> Admits {
        let process = self.env.process();
        let is_calm = process.has_ingress()
            && process.core_count() > 1
            && self.cluster.myself().is_master()
            && !self.cluster.has_open_slots()
            && self.migration.importing_slots().next().is_none()
            && !refuses_commands();
        match is_calm {
            true if self.pause.is_throttled() => self.can_run().min(Admits::Reads),
            true => self.can_run(),
            false => Admits::Nothing,
        }
    }

    /// Which pieces could run now without harm. Whatever lowers this must close the gate first.
    fn can_run(&self) -> Admits {
        let config = self.env.config();
        // A lease can end at any moment, so synchronous replication allows no promise.
        if config.ringmaster.synchronous_replication
            || self.pause.until_ms(self.env.now_ms()).is_some()
            || self.migration.may_hold_writes()
            || self.scripting.is_suspended()
            || self.loading.is_loading()
        {
            Admits::Nothing
        } else if config.persistence.appendonly || self.propagation.journal().is_on() {
            // Only a coordinator can tie the writes of several cores together in their files and in the stream.
            Admits::Reads
        } else {
            Admits::Everything
        }
    }
}

impl<H: RunForwarded> RunPieces for H {
    fn run_pieces(&mut self, count: u64) {
        run_pieces(self, count, None);
    }

    #[inline]
    fn admits(&self) -> Admits {
        self.gatekeeper().admits(|| self.refuses_commands())
    }
}

/// What a request that is queued has its own core do.
pub trait QueueRequests {
    /// Runs the first `count` pieces of this core, of which the last is that of `client`.
    fn run_own_piece(&mut self, count: u64, client: &mut Client);

    /// See [`blocking::begin_search`].
    fn begin_search(&mut self, wait: Blocked, owners: Vec<u16>);
}

impl<H: RunForwarded> QueueRequests for H {
    fn run_own_piece(&mut self, count: u64, client: &mut Client) {
        run_pieces(self, count, Some(client));
    }

    fn begin_search(&mut self, wait: Blocked, owners: Vec<u16>) {
        blocking::begin_search(self, wait, owners);
    }
}

/// Whether a request must wait until the earlier pieces of its client have run. A piece is never refused, so a whole pipeline
/// of them could pass the gates before the first has filled the memory.
pub(super) fn awaits_memory_check(env: &Env, client: &Client, command: CommandRef) -> bool {
    let mut queue = client.transaction().into_iter().flat_map(|transaction| transaction.queue());
    may_refuse_writes(env.config())
        && client.awaits_pieces()
        && (command.has(DENYOOM) || queue.any(|queued| queued.command.has(DENYOOM)))
}

/// Starts a request without the lock. Returns false if it cannot, and then nothing has happened.
pub(super) fn start(
    host: &mut impl RunRequests,
    client: &mut Client,
    command: CommandRef,
    args: &Args<'_>,
) -> bool {
    if client.awaits_commands() || host.admits() == Admits::Nothing {
        return false;
    }
    let plan = match command.cross_core {
        CrossCore::Lend(Lend::FirstExisting) if command.may_block(args) => {
            return pop::start(host, client, command, args);
        }
        CrossCore::Scan => scan::plan(&host.forwarder(), client, command, args),
        CrossCore::Exec => Plan::of_transaction(&host.forwarder(), client),
        _ if command.may_block(args) => None,
        _ => Plan::of_command(&host.forwarder(), client, command, args),
    };
    let Some(mut plan) = plan else { return false };
    let (start, first) = (TscInstant::now(), plan.pieces[0].core);
    let own_count = match queue(host, client, &mut plan) {
        // To take the lock and hold cores would make the next request find them held, too.
        Err(Refusal::Held) => host.between_transactions(|host| queue(host, client, &mut plan).ok()).flatten(),
        queued => queued.ok(),
    };
    let Some(own_count) = own_count else {
        probe::mark(Mark::GateRefusesTransaction);
        return false;
    };
    host.telemetry_mut().count_way(Way::Queued);
    if command.cross_core == CrossCore::Exec
        && let Some(transaction) = client.take_transaction()
    {
        for queued in transaction.queue() {
            notify_monitors(host, client, queued.command, &Args::new(&queued.words()), first);
        }
        client.count_commands(transaction.queue().len() as u64);
        host.call_counter().count(command, args, start, false);
    }
    notify_monitors(host, client, command, args, first);
    let (noted, counter) = (host.telemetry().log_mark(), host.call_counter());
    counter.telemetry.log_large_request(counter.env, command, args);
    // Its next command may use the keys of this core.
    host.run_own_piece(own_count, client);
    host.telemetry_mut().set_log_client(noted, client.peer(), client.name());
    host.clients_mut().release_ready(client);
    if command.cross_core == CrossCore::Scan && client.has_reply_queue() {
        // Further pages have no place in the order yet.
        client.await_sibling();
    } else {
        client.count_commands(1);
    }
    host.serve_blocked();
    true
}

fn queue(host: &mut impl RunRequests, client: &mut Client, plan: &mut Plan) -> Result<u64, Refusal> {
    let Plan { pieces, slots, steps } = plan;
    host.env().update_clock();
    let (count, now_ms, proto) = (pieces.len(), host.env().now_ms(), client.proto());
    pieces.iter_mut().for_each(|piece| piece.now_ms = now_ms);
    host.forwarder().queue_pieces(client, pieces, slots, || match steps.take() {
        Some(steps) => Assembly::of_commands(steps, count, proto),
        None => Assembly::of_pages(proto),
    })
}
