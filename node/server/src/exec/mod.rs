//! Command dispatch: the checks every request passes, then its handler, statistics and effects.
//!
//! `run_request` runs one parsed request. The order of its checks is visible to clients:
//!
//! - in a group: whether another process serves it
//! - command name and number of arguments
//! - the client: authentication, ACL rules, and the restrictions of subscribers, monitors and replicas
//! - slot of the keys: forwarded to a sibling core, or redirected with MOVED or ASK
//! - the core that has the keys: loading, out of memory, failed saves, replica, busy script
//! - MULTI, which queues the command
//! - CLIENT PAUSE and slot migrations, which postpone it
//!
//! A command refused between MULTI and EXEC makes EXEC fail.
//!
//! - `request`: splits received bytes into requests.
//! - `admission`, `place`: the checks, and the choice of a core.
//! - `call`, `server_commands`: run a command and apply its effects.
//! - `multi`: transactions. `long_reply`: replies that are written in parts.

pub mod admission;
mod call;
mod long_reply;
pub mod multi;
mod place;
mod request;
pub mod server_commands;
#[cfg(test)]
mod tests;

use base::Slot;
use base::probe::{self, Mark};
use commands::table::{CommandRef, Flags, Run, ServerCommand};
use commands::{Args, CommandResult, table};

use crate::client::connection::Client;
use crate::client::exec_context::ExecContext;
use crate::client::subscriber_rules::log_reply_to_replica;
use crate::client::transaction::{Queued, exec_abort_for};
use crate::command::{Demand, OUT_OF_MEMORY, Obstacle};
use crate::connections::handlers::client::apply_missed_kills;
use crate::connections::permissions::run_and_refresh_user;
use crate::core::Core;
use crate::definitions::indexes;
use crate::exec::admission::check_client;
use crate::exec::multi::{exec_flags, is_exec, passes_multi};
use crate::exec::place::{Place, check_place, check_transaction, place_request};
use crate::exec::request::ResolvedRequest;
use crate::group::Role;
use crate::ingress::{Next, Path, Via};
use crate::relay::{self, Verdict};
use crate::scripts::Reach;
use crate::telemetry::{Telemetry, Way};
use crate::{eviction, ingress, migration};

impl Core {
    /// Runs one request of `client`, or queues, forwards, refuses or postpones it.
    fn run_request(&mut self, client: &mut Client, args: &Args<'_>, read: ResolvedRequest) {
        run_and_refresh_user(self, client, |core, client| core.run_and_reply(client, args, read));
        apply_missed_kills(self, client);
        write_deferred_pushes(self, client);
    }

    /// Runs one request. A reply that is ready at once is written, unless CLIENT REPLY suppresses it.
    fn run_and_reply(&mut self, client: &mut Client, args: &Args<'_>, read: ResolvedRequest) {
        self.clients.begin_command(client);
        let mut refusal = None;
        if !matches!(self.group.role(), Role::Alone) && client.is_ingress() {
            match relay::judge(self, client, read.map(|(command, _)| command)) {
                Verdict::Run => {}
                Verdict::Later => return,
                Verdict::Refuse(error) => refusal = Some(error),
            }
        }
        let path = match read {
            Some((command, keys)) if client.is_ingress() && refusal.is_none() => {
                ingress::choose_path(self, client, command, args, keys)
            }
            // A script may have counted it as a receiver, so it must get that message before it can unsubscribe.
            _ if client.is_subscriber() && self.mesh.gates().has_pieces() => {
                self.order_earlier_commands(client, false).then_some(Path::Owner)
            }
            _ => Some(Path::Owner),
        };
        let Some(path) = path else { return client.await_turn() };
        eviction::make_room(self);
        // Keys were evicted before the command ran, so their invalidation messages precede its reply.
        write_deferred_pushes(self, client);
        let mark = client.reply().mark();
        let before = client.reply().len();
        let had_queue = client.has_reply_queue();
        let asking = client.is_asking();
        let outcome = match (refusal, read) {
            (Some(error), Some((command, _))) => self.turn_away(client, command, Obstacle::State(error)),
            _ => self.check_and_run(client, args, read, path, asking),
        };
        if let Err(error) = outcome {
            if client.is_replica() {
                log_reply_to_replica(client.peer(), error);
                return client.shut();
            }
            client.break_transaction();
            client.discard_reply(mark, had_queue);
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
            self.tracking.end_caching(client, read.map(|(command, _)| command));
        }
        if client.is_muted() {
            client.discard_reply(mark, had_queue);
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
        path: Path,
        asking: bool,
    ) -> CommandResult {
        let Some((command, keys)) = read else {
            return reject_unknown(&mut self.telemetry, client, args);
        };
        client.set_last_command(Some(command));
        if let Err(mut error) = check_client(self, client, command, args) {
            if is_exec(command) {
                multi::handlers::drop_transaction(self, client);
                error = exec_abort_for(&error);
            }
            return self.telemetry.reject_command(command, error);
        }
        if client.is_importing() {
            // The keys would be logged with the script, and be lost with it after the source has deleted them.
            if self.scripting.is_busy() {
                probe::mark(Mark::ScriptDelaysImport);
                return self.turn_away(client, command, Obstacle::Later);
            }
            if !matches!(command.run, Run::Server(ServerCommand::ClusterSyncslots)) {
                migration::run_import(self, client, command, keys, args);
                return Ok(());
            }
        }
        let mut path = if command.is_script() && client.is_ingress() {
            ingress::review_path(self, client, command, args, keys, path)
        } else {
            path
        };
        let place = match path {
            Path::AnyCore => Ok(Place::AnyCore),
            _ => place_request(self, client, command, args, keys, asking),
        };
        let place = match place {
            Ok(place) => place,
            Err(error) => return self.telemetry.reject_command(command, error),
        };
        if let Place::Here(Some(slot)) = place {
            self.telemetry.bill_slot(slot);
        }
        let mut demand = Demand::request(command, self.flags_of(command, args));
        demand.may_refuse = !client.undoes_pop();
        if client.in_multi() {
            if !passes_multi(command) {
                return self.queue(client, demand, args, place);
            }
            demand.flags |= if is_exec(command) { exec_flags(client) } else { 0 };
        }
        match check_place(self, client, demand, args, place) {
            Ok(()) => {}
            // A failover and a shutdown wait for what replicas acknowledge.
            Err(Obstacle::Later) if client.is_replica() => {}
            Err(Obstacle::State(error)) if indexes::is_left_to_masters(&self.cluster, command, &error) => {}
            Err(obstacle) => return self.turn_away(client, command, obstacle),
        }
        let owner = match place {
            // It is counted when its way to the subscribers is known.
            Place::Here(_) if matches!(command.run, Run::Server(ServerCommand::Spublish)) => None,
            Place::Here(Some(_)) if client.is_ingress() => Some(self.env.index()),
            Place::Sibling { core, .. } => Some(core),
            _ => None,
        };
        if let Some(owner) = owner {
            let Some(ordered) = ingress::order_command(self, client, command, path, owner) else {
                return Ok(());
            };
            path = ordered;
            count_way(&mut self.telemetry, client, owner);
        } else if path == Path::AnyCore {
            ingress::vote(self, client, command, args, keys);
        }
        match (place, command.run) {
            (Place::Here(Some(slot)), _) if path == Path::Outbox => {
                ingress::forward(self, client, command, args, slot, self.env.index(), Via::Gate)
            }
            (Place::Here(slot), Run::Data(_)) => self.call(client, command, args, slot),
            (Place::Sibling { core, slot, asking }, _) => {
                let (core, via) = match path {
                    Path::Owner => (core, if asking { Via::Asking } else { Via::Mesh }),
                    // This core passes it on when its turn has come.
                    _ => (if asking { self.env.index() } else { core }, Via::Gate),
                };
                ingress::forward(self, client, command, args, slot, core, via)
            }
            _ => self.run_unrouted(client, command, args, place.slot()),
        }
    }

    /// Runs an admitted request that is not simply routed by the slot of its keys.
    fn run_unrouted(
        &mut self,
        client: &mut Client,
        command: CommandRef,
        args: &Args<'_>,
        slot: Option<Slot>,
    ) -> CommandResult {
        // WAIT must know where the writes of its client are in the stream.
        if command.has_rule(table::AFTER_EARLIER) && client.has_unconfirmed_replies() && self.journal_lags() {
            self.ingress.await_logs(client);
            return Ok(());
        }
        if self.searches.holds_back(command, || self.env.bus_now()) {
            return self.turn_away(client, command, Obstacle::Later);
        }
        if let Err(obstacle) = indexes::admit(self, client, command, is_exec(command)) {
            return self.turn_away(client, command, obstacle);
        }
        let next = if client.is_ingress() || command.is_search() || command.is_definition() {
            ingress::run_request(self, client, command, args, slot)
        } else {
            Next::RunHere
        };
        match next {
            Next::Done(outcome) => outcome,
            Next::RunHere if is_exec(command) => self.run_exec(client, command, args),
            Next::RunHere => self.call(client, command, args, slot),
            Next::RunScript => {
                let mark = client.reply().mark();
                let outcome = self.call(client, command, args, slot);
                ingress::finish_own_script(self, client, mark);
                outcome
            }
            Next::TurnAway(obstacle) => self.turn_away(client, command, obstacle),
            Next::RunCrossCore(request) => {
                let held = if self.coordinator.has_all() { Way::Locked } else { Way::Held };
                self.telemetry.count_way(if self.coordinator.has_lock() { held } else { Way::Local });
                let mark = client.reply().mark();
                if let Err(error) = self.call(client, command, args, None) {
                    self.telemetry.fail(client.reply_mut(), mark, &error);
                }
                ingress::finish_cross_core(self, client, request);
                Ok(())
            }
        }
    }

    /// Postpones or rejects a request. A rejected EXEC discards its transaction.
    #[cold]
    fn turn_away(&mut self, client: &mut Client, command: CommandRef, obstacle: Obstacle) -> CommandResult {
        let (error, is_redirection) = match obstacle {
            Obstacle::Later => {
                probe::mark(Mark::RequestIsPostponed);
                client.postpone();
                return Ok(());
            }
            Obstacle::State(error) => (error, false),
            Obstacle::Route(error) => (error, true),
        };
        if !is_exec(command) || !client.in_multi() {
            return self.telemetry.reject_command(command, error);
        }
        probe::mark(Mark::ExecIsRefused);
        let aborted = exec_abort_for(&error);
        multi::handlers::drop_transaction(self, client);
        self.telemetry.reject_command(command, if is_redirection { error } else { aborted })
    }

    /// Queues a command between MULTI and EXEC, unless it would be refused now.
    fn queue(&mut self, client: &mut Client, demand: Demand, args: &Args<'_>, place: Place) -> CommandResult {
        let Demand { command, flags, .. } = demand;
        let admitted = match place {
            Place::Here(_) => admission::check_owner(self, demand, false),
            _ if admission::process_refuses_commands(self) => self.ask_owners(client, demand, args),
            _ => Ok(()),
        };
        match admitted {
            Err(Obstacle::State(error) | Obstacle::Route(error)) => {
                return self.telemetry.reject_command(command, error);
            }
            // Beside a write, nothing could refuse the commands of a script that declares no flags.
            _ if self.eviction.is_out_of_memory()
                && command.is_script()
                && flags & table::MAY_REPLICATE != 0 =>
            {
                return self.telemetry.reject_command(command, OUT_OF_MEMORY);
            }
            // It is EXEC that waits.
            Ok(()) | Err(Obstacle::Later) => {}
        }
        let queued = Queued { db: client.next_db(), ..Queued::new(command, flags, args) };
        client.open_transaction().push(queued, place.slot());
        if matches!(command.run, Run::Server(ServerCommand::Select))
            && let Ok(db) =
                args.integer(1).and_then(|number| self.data.settings().database(client.origin(), number))
        {
            client.open_transaction().select(db);
        }
        client.reply_mut().simple("QUEUED");
        request::check_query_buffer(&self.env, &mut self.telemetry, client);
        Ok(())
    }

    fn ask_owners(&mut self, client: &Client, demand: Demand, args: &Args<'_>) -> Result<(), Obstacle> {
        let cores = ingress::cores_of_command(self, demand.command, args);
        self.begin_on(Some(&cores)).map_err(Obstacle::State)?;
        let context = ExecContext { db: client.next_db(), ..self.exec_context(client) };
        let admitted = ingress::admit_across_cores(self, demand, args, context);
        self.end_cross_core(true);
        admitted
    }

    /// Runs an EXEC that needs only this core.
    fn run_exec(&mut self, client: &mut Client, command: CommandRef, args: &Args<'_>) -> CommandResult {
        if let Err(obstacle) = check_transaction(self, client, command) {
            return self.turn_away(client, command, obstacle);
        }
        if let Some(transaction) = client.transaction().filter(|_| self.cluster.has_open_slots())
            && !transaction.has_errors()
            && let Err(error) =
                Reach::of_queue(self, transaction.queue()).check_open_slots(&self.cluster, &[])
        {
            return self.turn_away(client, command, Obstacle::Route(error));
        }
        if client.is_ingress() {
            count_way(&mut self.telemetry, client, self.env.index());
        }
        self.call(client, command, args, None)
    }
}

/// Counts a request of the ingress that runs on `core` alone.
#[inline(always)]
fn count_way(telemetry: &mut Telemetry, client: &mut Client, core: u16) {
    telemetry.count_way(if core == client.session().core { Way::Local } else { Way::Forwarded });
    client.vote(core);
}

/// Handles a request without a table row: an unknown command or a wrong number of arguments. Closes the connection
/// on POST and `Host:`, which are signs of cross-protocol scripting.
fn reject_unknown(telemetry: &mut Telemetry, client: &mut Client, args: &Args<'_>) -> CommandResult {
    client.set_last_command(None);
    if let Some(command) = table::find(args[0]) {
        telemetry.count_rejected(command);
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

/// Writes the messages that have arrived for `client` while its command ran.
#[inline(always)]
fn write_deferred_pushes(core: &mut Core, client: &mut Client) {
    if core.clients.has_deferred_pushes() {
        let has_subscriptions = core.pubsub.of(client.index()).is_some();
        core.clients.write_deferred_pushes(&mut core.telemetry, client, has_subscriptions);
    }
}

impl Core {
    /// The flags of a command that runs now: those of its table row, or those that a script declares.
    #[inline]
    pub fn flags_of(&self, command: CommandRef, args: &Args<'_>) -> Flags {
        self.scripting.flags_of(command, args)
    }
}
