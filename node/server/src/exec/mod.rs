//! Command dispatch: the checks every request passes, then its handler, statistics and effects.
//!
//! `run_request` runs one parsed request. The order of its checks is visible to clients:
//!
//! - command name and number of arguments
//! - the client: authentication, ACL rules, and the restrictions of subscribers, monitors and replicas
//! - slot of the keys: forwarded to a sibling core, or redirected with MOVED or ASK
//! - the core that has the keys: loading, out of memory, failed saves, replica, busy script
//! - MULTI, which queues the command
//! - CLIENT PAUSE and slot migrations, which postpone it
//!
//! The checks themselves are in `exec::admission`.
//! A command refused between MULTI and EXEC makes EXEC fail.

pub mod admission;
pub mod data;
pub mod long_reply;
pub mod multi;
pub mod multi_commands;
pub mod prefetch_batch {
    #[deprecated = "lead: use crate::prefetch::REQUESTS"]
    pub const REQUESTS: usize = crate::prefetch::REQUESTS;
    #[deprecated = "lead: use crate::prefetch::PrefetchBatch"]
    pub type PrefetchBatch<'a> = crate::prefetch::PrefetchBatch<'a>;
    #[deprecated = "lead: use crate::prefetch::PrefetchKey"]
    pub type PrefetchKey<'a> = crate::prefetch::PrefetchKey<'a>;
}
pub mod request;
pub mod resume;
pub mod server_commands;

use base::Slot;
use commands::table::{CommandRef, Flags, Run, ServerCommand};
use commands::{Args, CommandResult, Error, table};
use runtime::clock::TscInstant;

use crate::client::connection::Client;
use crate::client::exec_context::ExecContext;
use crate::client::push::HasPusher;
use crate::cluster_node::route;
use crate::cluster_node::route::{CROSS_SLOT, KeySlots, Route, RouteFlags};
use crate::command::{Demand, Obstacle};
use crate::core::Core;
use crate::eviction;
use crate::exec::multi::{exec_flags, is_exec, passes_multi};
use crate::exec::request::ResolvedRequest;
use crate::keyspace::HasKeyReader;
use crate::migration;
use crate::telemetry::CommandRun;

/// Where a request runs.
#[derive(Clone, Copy)]
enum Place {
    /// On this core, with its keys in this slot.
    Here(Option<Slot>),
    /// On the sibling that owns its slot, or with `asking` on the one that imports it.
    Sibling { core: u16, slot: Slot, asking: bool },
    /// On whichever cores have its keys.
    AnyCore,
}

impl Place {
    fn slot(self) -> Option<Slot> {
        match self {
            Place::Here(slot) => slot,
            Place::Sibling { slot, .. } => Some(slot),
            Place::AnyCore => None,
        }
    }
}

impl Core {
    /// Runs one request of `client`, or queues, forwards, refuses or postpones it.
    pub fn run_request(&mut self, client: &mut Client, args: &Args<'_>, read: ResolvedRequest) {
        self.run_and_reply(client, args, read);
        if self.clients.has_deferred_pushes() {
            let has_subscriptions = self.pubsub.of(client.index()).is_some();
            self.pusher().write_deferred_pushes(client, has_subscriptions);
        }
    }

    /// Runs one request. A reply that is ready at once is written, unless CLIENT REPLY suppresses it.
    fn run_and_reply(&mut self, client: &mut Client, args: &Args<'_>, read: ResolvedRequest) {
        self.clients.begin_command(client);
        eviction::make_room(self);
        if self.clients.has_deferred_pushes() {
            // Keys were evicted before the command ran, so their invalidation messages precede its reply.
            let has_subscriptions = self.pubsub.of(client.index()).is_some();
            self.pusher().write_deferred_pushes(client, has_subscriptions);
        }
        let mark = client.reply().mark();
        let before = client.reply().len();
        let had_places = client.has_reply_queue();
        let asking = client.is_asking();
        if let Err(error) = self.check_and_run(client, args, read, asking) {
            client.break_transaction();
            client.discard_reply(mark, had_places);
            let mark = client.reply().mark();
            self.telemetry.fail(client.reply_mut(), mark, &error);
        }
        if client.is_postponed() {
            // The request runs again later, under the same ASKING and CLIENT REPLY.
            return;
        }
        // ASKING covers the next command, or the whole next transaction.
        if asking && !client.in_multi() {
            client.set_asking(
                read.is_some_and(|(command, _)| matches!(command.run, Run::Server(ServerCommand::Asking))),
            );
        }
        if client.tracks_reads() {
            self.end_caching(client, read.map(|(command, _)| command));
        }
        if client.is_muted() {
            client.discard_reply(mark, had_places);
        }
        client.advance_reply_mode();
        if self.telemetry.counts_slots() && !client.is_blocked() {
            self.telemetry.finish_request(client.reply().len().saturating_sub(before));
        }
    }

    fn check_and_run(
        &mut self,
        client: &mut Client,
        args: &Args<'_>,
        read: ResolvedRequest,
        asking: bool,
    ) -> CommandResult {
        let Some((command, keys)) = read else {
            return self.reject_unknown(client, args);
        };
        client.set_last_command(Some(command));
        self.check_client(client, command, args)?;
        if client.is_importing() {
            // The keys would be logged with the script, and be lost with it after the source has deleted them.
            if self.scripting.is_busy() {
                return self.turn_away(client, command, Obstacle::Later);
            }
            if !matches!(command.run, Run::Server(ServerCommand::ClusterSyncslots)) {
                migration::run_import(self, client, command, keys, args);
                return Ok(());
            }
        }
        let place = match self.place(client, command, args, keys, asking) {
            Ok(place) => place,
            Err(error) => return self.telemetry.reject_command(command, error),
        };
        let mut demand = Demand::request(command, self.flags_of(command, args));
        if client.in_multi() {
            if !passes_multi(command) {
                return self.queue(client, demand, args, place);
            }
            demand.flags |= if is_exec(command) { exec_flags(client) } else { 0 };
        }
        match self.check_place(client, demand, args, place) {
            Ok(()) => {}
            // A failover and a shutdown wait for what replicas acknowledge.
            Err(Obstacle::Later) if client.is_replica() => {}
            Err(obstacle) => return self.turn_away(client, command, obstacle),
        }
        match (place, command.run) {
            (Place::Here(slot), Run::Data(_)) => self.call(client, command, args, slot),
            (Place::Sibling { core, slot, asking }, _) => {
                self.forward(client, command, args, slot, core, asking)
            }
            _ if client.is_ingress() => self.run_for_ingress(client, command, args, place.slot()),
            _ => self.run_here(client, command, args, place.slot()),
        }
    }

    /// Decides where a request runs. The error is a redirection, or says why no node can run it.
    #[inline(always)]
    fn place(
        &mut self,
        client: &Client,
        command: CommandRef,
        args: &Args<'_>,
        keys: KeySlots,
        asking: bool,
    ) -> Result<Place, Error> {
        let is_ingress = client.is_ingress();
        let slot = match keys {
            _ if is_ingress && self.may_use_any_core(command, args, keys) => return Ok(Place::AnyCore),
            KeySlots::None => return Ok(Place::Here(None)),
            KeySlots::Across => return Err(CROSS_SLOT),
            KeySlots::In(slot) => slot,
        };
        // Subscriptions stay on the core that accepted the connection.
        let stays = command.has(table::PUBSUB);
        // Fast path: a slot that is not served here nearly always belongs to a sibling core.
        if is_ingress
            && !self.cluster.serves(slot)
            && !stays
            && let Some(core) = self.cluster.serving_sibling(slot)
        {
            return Ok(Place::Sibling { core, slot, asking: false });
        }
        // READONLY does not let a replica run a script that may write: it goes to the master.
        let readonly = client.is_readonly() && self.flags_of(command, args) & table::WRITE == 0;
        let route_flags = RouteFlags { asking, readonly, transport: client.transport() };
        match self.key_reader().route(command, args, client.db(), slot, route_flags) {
            Route::Here => {}
            elsewhere => match self.sibling_of(client, &elsewhere) {
                Some(_) if stays => {}
                Some(core) => {
                    return Ok(Place::Sibling { core, slot, asking: matches!(elsewhere, Route::Ask(_)) });
                }
                None => {
                    return Err(route::refusal(elsewhere, &self.cluster, slot, route_flags.transport));
                }
            },
        }
        self.telemetry.bill_slot(slot);
        Ok(Place::Here(Some(slot)))
    }

    /// Whether this core may run a request now, or pass it on.
    #[inline(always)]
    fn check_place(
        &self,
        client: &Client,
        demand: Demand,
        args: &Args<'_>,
        place: Place,
    ) -> Result<(), Obstacle> {
        // Earlier commands of the client may still be following the slot.
        let is_moving = |slot| self.migration.waits_for_barrier(slot) && client.has_reply_queue();
        match place {
            Place::Here(slot) => self.check_owner(
                demand,
                slot.is_some_and(|slot| {
                    is_moving(slot)
                        || self
                            .migration
                            .holds_command(slot, demand.command, args, || self.flags_of(demand.command, args))
                }),
            ),
            // The owners of the keys do their own checks. A pause of this core holds its clients, wherever their keys are.
            _ => match self.loading.forbids(demand.flags, self.data.is_replaying()) {
                Some(error) => Err(Obstacle::State(error)),
                None if self.pause.holds(demand.flags, self.env.now_ms()) => Err(Obstacle::Later),
                None if place.slot().is_some_and(is_moving) => Err(Obstacle::Later),
                None => Ok(()),
            },
        }
    }

    /// Runs an admitted request that needs no more than one core.
    pub fn run_here(
        &mut self,
        client: &mut Client,
        command: CommandRef,
        args: &Args<'_>,
        slot: Option<Slot>,
    ) -> CommandResult {
        match is_exec(command) {
            true => self.run_exec(client, command, args),
            false => self.call(client, command, args, slot),
        }
    }

    /// Postpones or rejects a request. A rejected EXEC discards its transaction.
    #[cold]
    pub fn turn_away(
        &mut self,
        client: &mut Client,
        command: CommandRef,
        obstacle: Obstacle,
    ) -> CommandResult {
        let (error, is_redirection) = match obstacle {
            Obstacle::Later => {
                client.postpone();
                return Ok(());
            }
            Obstacle::State(error) => (error, false),
            Obstacle::Route(error) => (error, true),
        };
        if !is_exec(command) || !client.in_multi() {
            return self.telemetry.reject_command(command, error);
        }
        let aborted = server_commands::abort_exec(self, client, command, &error);
        self.telemetry.reject_command(command, if is_redirection { error } else { aborted })
    }

    /// The flags of a command that runs now: those of its table row, or those that a script declares.
    #[inline]
    pub fn flags_of(&self, command: CommandRef, args: &Args<'_>) -> Flags {
        if command.has(table::NO_MANDATORY_KEYS) {
            return self.script_flags(command, args);
        }
        command.flags
    }

    /// The sibling core to which a command of an ingress client is forwarded, if any.
    pub fn sibling_of(&self, client: &Client, route: &Route) -> Option<u16> {
        match route {
            Route::Node(node) | Route::Ask(node) if client.is_ingress() => {
                route::core_of_node(&self.cluster, *node)
            }
            _ => None,
        }
    }

    /// Handles a request without a table row: an unknown command or a wrong number of arguments. Closes the connection
    /// on POST and `Host:`, which are signs of cross-protocol scripting.
    fn reject_unknown(&mut self, client: &mut Client, args: &Args<'_>) -> CommandResult {
        client.set_last_command(None);
        if let Some(command) = table::find(args[0]) {
            self.telemetry.count_rejected(command);
        }
        if args[0].eq_ignore_ascii_case(b"post") || args[0].eq_ignore_ascii_case(b"host:") {
            runtime::log::warning!(
                "Possible SECURITY ATTACK detected. It looks like somebody is sending POST or Host: commands \
                 to Redis. This is likely due to an attacker attempting to use Cross Protocol Scripting to \
                 compromise your Redis instance. Connection from {} aborted.",
                client.peer()
            );
            client.shut();
            return Ok(());
        }
        CommandRef::resolve(args).map(drop)
    }

    /// Runs a command that passed all checks, then the blocked clients that it unblocked.
    #[inline(always)]
    pub fn call(
        &mut self,
        client: &mut Client,
        command: CommandRef,
        args: &Args<'_>,
        slot: Option<Slot>,
    ) -> CommandResult {
        let context = self.exec_context(client);
        let before = self.telemetry.commands_processed();
        let noted = self.telemetry.log_mark();
        self.telemetry.log_large_request(&self.env, command, args);
        self.telemetry.set_log_client(noted, client.peer(), client.name());
        let outcome = self.call_once(client, command, args, slot, context);
        // Includes the commands of a transaction or script. A command that blocks is counted when its wait ends.
        client.count_commands(self.telemetry.commands_processed().saturating_sub(before));
        if !self.blocked.is_empty() && self.blocked.get(context.session).is_some()
            || self.data.has_long_reply_for(context.session)
        {
            client.block();
        }
        if self.data.is_recording() {
            client.set_write_offset(self.replication.offset());
        }
        // Serving others may serve this client too, which must be back in the table for that.
        if !client.is_blocked() {
            self.serve_blocked();
        }
        outcome
    }

    /// Runs one command and counts it. EXEC calls this for each queued command.
    #[inline(always)]
    pub fn call_once(
        &mut self,
        client: &mut Client,
        command: CommandRef,
        args: &Args<'_>,
        slot: Option<Slot>,
        context: ExecContext,
    ) -> CommandResult {
        let noted = self.telemetry.log_mark();
        self.clients.begin_command(client);
        let outcome = match command.run {
            Run::Data(_) if self.coordinator.is_open() => {
                self.run_data_in_unit(client.reply_mut(), command, args, context)
            }
            Run::Data(_) => self.run_data(client.reply_mut(), command, args, slot, context),
            Run::Server(kind) => {
                // Commands that this one runs in turn are timed on their own.
                self.telemetry.timer().stop();
                let (start, before) = (TscInstant::now(), client.reply().len());
                let was_suspended = self.scripting.is_suspended();
                let outcome = self.run_server_command(client, kind, command, args, context);
                if was_suspended || !self.scripting.is_suspended() {
                    let bytes_out = client.reply().len().saturating_sub(before);
                    let run = CommandRun {
                        command,
                        args,
                        start,
                        failed: outcome.is_err(),
                        is_nested: self.propagation.batch().depth() > 0,
                    };
                    self.telemetry.count_server_command(
                        &self.env,
                        run,
                        bytes_out,
                        self.scripting.is_running(),
                    );
                }
                outcome
            }
            Run::Container => Err(commands::error::wrong_arity(command.name)),
        };
        self.notify_monitors(client, command, args, self.env.index());
        self.telemetry.set_log_client(noted, client.peer(), client.name());
        outcome
    }
}

impl Core {
    /// The context for commands sent by `client` itself.
    #[inline(always)]
    pub fn exec_context(&self, client: &Client) -> ExecContext {
        let user = (!client.may_run_everything()).then(|| client.user().id());
        let session = client.session();
        let tracks = client.tracks_reads() && self.tracking.remembers(client.index());
        ExecContext {
            session,
            reply_seq: None,
            db: client.db(),
            origin: client.origin(),
            may_block: true,
            no_touch: client.is_no_touch(),
            user,
            tracks,
            counts: true,
        }
    }
}
