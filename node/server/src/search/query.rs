//! A command on an index, on the core of its client: makes attempts until one succeeds, and replies.

use std::sync::Arc;

use ::acl::User;
use ::search::{Command, Definition, Fault, Fusion, Opening, Results, Task, shown};
use base::NodeId;
use base::probe::{self, Mark};
use commands::table::{self, CommandRef};
use commands::{Args, CommandResult, Error, Origin};
use resp::Reply;
use runtime::allocator;
use runtime::clock::TscInstant;

use crate::client::call::Call;
use crate::client::exec_context::ExecContext;
use crate::core::Core;
use crate::migration;
use crate::search::attempt::{Attempt, peers, uses_replicas};
use crate::search::inquiry::{Asker, Inquiry, Terms};
use crate::search::rounds::Rounds;
use crate::search::slices::{Exempt, Slice, Status, wake_in};
use crate::search::{NEEDS_INGRESS, access, cursors, deletion, lasting};
use crate::telemetry::CommandRun;

/// For how long attempts are repeated after the first has failed, in ms.
const PATIENCE_MS: u64 = 3000;

/// The longest time between two attempts, in ms.
const DELAY_MAX_MS: u64 = 20;

/// After so many attempts on replicas, their masters are asked.
const REPLICA_ATTEMPTS: u64 = 8;

const CANNOT_WAIT: Error =
    Error::new("ERR a search in a transaction or a script needs all slots on this server");

/// What follows when all commands have their results.
pub(super) enum Finish {
    Nothing,
    Write,
    Describe,
    Fuse(Box<Fusion>),
    Aggregate(Box<cursors::Packing>),
    ReadCursor(Box<cursors::Reading>),
    /// It answers the client itself.
    DropIndex(Arc<Definition>),
}

pub(super) struct Query {
    pub(super) context: ExecContext,
    asker: Asker,
    command: CommandRef,
    user: Arc<User>,
    /// The client may read from replicas.
    accepts_lag: bool,
    commands: Vec<Command>,
    /// Those of the commands that have ended.
    results: Vec<Results>,
    finish: Finish,
    reply: Reply,
    exempt: Exempt,
    start: TscInstant,
    timeout_ms: u64,
    attempt: Option<Attempt>,
    retry: Option<Retry>,
}

/// What is known after failed attempts.
struct Retry {
    count: u64,
    next_ms: u64,
    last_ms: u64,
    /// See [`Attempt::targets`].
    targets: Vec<NodeId>,
}

/// FT.SEARCH, FT.TAGVALS
pub fn search(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    gather_call(core, call, Finish::Write)
}

/// FT.HYBRID
pub fn hybrid(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let maxmemory = core.env.config().limits.maxmemory as usize;
    let (fusion, searches) = Fusion::parse(call.args, maxmemory).map_err(|error| Error::text(error.0))?;
    gather(core, call, searches, Finish::Fuse(Box::new(fusion)))
}

/// [`gather`] for the command of `call` itself.
pub(super) fn gather_call(core: &mut Core, call: &mut Call<'_>, finish: Finish) -> CommandResult {
    // The command may have been renamed.
    let command =
        [call.command.name.as_bytes()].iter().chain(&call.args[1..]).map(|word| word.to_vec()).collect();
    gather(core, call, vec![command], finish)
}

/// Runs `commands` on the whole cluster, one after another, with the permissions of `call`. Blocks its client if that takes
/// longer than a slice.
pub(super) fn gather(
    core: &mut Core,
    call: &mut Call<'_>,
    commands: Vec<Command>,
    finish: Finish,
) -> CommandResult {
    let context = core.exec_context(call.client);
    let mut query = Box::new(Query {
        context,
        asker: if call.may_block { Asker::Client } else { Asker::Transaction },
        command: call.command,
        user: call.client.user().clone(),
        accepts_lag: context.origin == Origin::Ingress || call.client.is_readonly() || !call.may_block,
        commands,
        results: Vec::new(),
        finish,
        reply: Reply::new(call.client.proto()),
        exempt: Exempt::default(),
        start: TscInstant::now(),
        timeout_ms: 0,
        attempt: None,
        retry: None,
    });
    let mut outcome = Ok(Status::Paused);
    if !call.may_block {
        hold_all_keys(core)?;
        while matches!(outcome, Ok(Status::Paused | Status::Waits)) {
            outcome = query.work(core, Slice::ENDLESS);
        }
    } else if !call.command.has(table::WRITE) {
        outcome = query.work(core, Slice::new(true));
    }
    if let Ok(status @ (Status::Paused | Status::Waits)) = outcome {
        call.client.block();
        core.searches.has_news |= status == Status::Paused;
        core.searches.queries.push_back(query);
        return Ok(());
    }
    query.end(core);
    outcome.map(|_| call.client.reply_mut().append(&query.reply))
}

/// Makes sure that a transaction has all cores, and that no slot is between two of them.
fn hold_all_keys(core: &mut Core) -> CommandResult {
    let cores = core.all_cores();
    if cores.len() > 1 && !core.coordinator.has_all() {
        return Err(NEEDS_INGRESS);
    }
    migration::collect_moving_slots(core, &cores);
    Ok(())
}

/// Clients compare these texts.
fn no_such_index(command: CommandRef, name: &[u8]) -> Error {
    match command.name {
        "ft.info" => Error::new("Unknown index name"),
        "ft.tagvals" | "ft.dropindex" => Error::new("Unknown Index name"),
        _ => Error::text(format!("{}: no such index", shown(name))),
    }
}

impl Query {
    /// Goes on for a blocked client.
    pub(super) fn advance(&mut self, core: &mut Core, slice: Slice) -> Status {
        let is_awaited = core.clients.is_current(self.context.session);
        // A deletion is not left half done.
        let outcome = if is_awaited || self.command.has(table::WRITE) {
            self.work(core, slice).map_err(deletion::late_error)
        } else {
            Ok(Status::Ended)
        };
        if let Ok(status @ (Status::Paused | Status::Waits)) = outcome {
            return status;
        }
        self.end(core);
        if let Err(error) = &outcome {
            self.reply.clear();
            core.telemetry.reply_error(&mut self.reply, error);
        }
        if let Some(client) = core.clients.of(self.context.session).filter(|_| !self.reply.is_empty()) {
            let arguments = self.commands.first().into_iter().flatten().skip(1).map(Vec::as_slice);
            let words = Vec::from_iter([self.command.name.as_bytes()].into_iter().chain(arguments));
            let (args, failed, noted) = (&Args::new(&words), outcome.is_err(), core.telemetry.log_mark());
            let run = CommandRun { command: self.command, args, start: self.start, failed, is_nested: false };
            core.telemetry.count_late_end(&core.env, run, self.reply.len());
            core.telemetry.set_log_client(noted, client.peer(), client.name());
            core.send_blocked_reply(self.context, &self.reply, false);
        }
        Status::Ended
    }

    fn end(&mut self, core: &mut Core) {
        self.attempt.take().into_iter().for_each(|attempt| attempt.give_up(core));
        self.exempt
            .end_after(core, std::mem::take(&mut self.results).into_iter().flat_map(Results::into_remains));
    }

    fn work(&mut self, core: &mut Core, slice: Slice) -> Result<Status, Error> {
        while self.results.len() < self.commands.len() {
            match self.try_next(core, slice) {
                Ok(Status::Ended) => {}
                Ok(status) => return self.check_timeout(core).map(|()| status),
                Err(fault) => self.plan_retry(core, fault)?,
            }
        }
        let goes_on = &mut slice.timer();
        let (is_done, bytes) = allocator::measure_allocation(|| self.finish(core, goes_on));
        if is_done? {
            return Ok(Status::Ended);
        }
        self.exempt.add(core, bytes);
        // Its pieces are then passed to the client without a copy.
        self.reply.split_long_output();
        if !goes_on() {
            return Ok(Status::Paused);
        }
        wake_in(core, 1);
        Ok(Status::Waits)
    }

    /// Writes more of the reply, as long as `goes_on` says so. Returns whether that is done.
    fn finish(&mut self, core: &mut Core, goes_on: &mut dyn FnMut() -> bool) -> Result<bool, Error> {
        let (results, reply) = (&mut self.results, &mut self.reply);
        match &mut self.finish {
            Finish::Nothing => Ok(true),
            Finish::Write => Ok(results[0].write(reply, goes_on)),
            Finish::Describe => {
                cursors::count(core, &mut results[0]);
                Ok(results[0].write(reply, goes_on))
            }
            Finish::Fuse(fusion) => fusion
                .write(results, self.start.elapsed_ns() as f64 / 1e6, reply, goes_on)
                .map_err(|error| Error::text(error.0)),
            Finish::Aggregate(packing) => packing.write(core, &mut results[0], reply, goes_on),
            Finish::ReadCursor(reading) => reading.write(core, reply, goes_on),
            Finish::DropIndex(index) => deletion::drop_later(core, self.command, index, self.context),
        }
    }

    fn check_timeout(&self, core: &mut Core) -> CommandResult {
        if self.timeout_ms > 0 {
            match self.timeout_ms.saturating_sub(self.start.elapsed_ns() / 1_000_000) {
                0 => return Err(Error::new("Timeout limit was reached")),
                left_ms => wake_in(core, left_ms),
            }
        }
        Ok(())
    }

    /// Works on the first command that has no results.
    fn try_next(&mut self, core: &mut Core, slice: Slice) -> Result<Status, Fault> {
        if self.attempt.is_none() {
            if let Some(left_ms @ 1..) =
                self.retry.as_ref().map(|it| it.next_ms.saturating_sub(core.env.bus_now()))
            {
                wake_in(core, left_ms);
                return Ok(Status::Waits);
            }
            self.attempt = Some(self.begin(core, slice)?);
        }
        let status = self.attempt.as_mut().expect("it has begun").advance(core, slice)?;
        if let Some(attempt) = self.attempt.take_if(|_| status == Status::Ended) {
            self.results.extend(attempt.results);
            self.exempt.take_over(attempt.rounds.exempt);
            self.retry = None;
        }
        Ok(status)
    }

    fn begin(&mut self, core: &mut Core, slice: Slice) -> Result<Attempt, Fault> {
        let (command, owned) = (self.command, &self.commands[self.results.len()]);
        let words = Vec::from_iter(owned.iter().map(Vec::as_slice));
        let index =
            core.data.indexes().get(words[1]).ok_or_else(|| lasting(no_such_index(command, words[1])))?;
        let (definition, args) = (index.definition().clone(), &Args::new(&words));
        // The name may stand for another index by now.
        if matches!(&self.finish, Finish::DropIndex(meant) if meant.command != definition.command) {
            return Err(lasting(deletion::REPLACED));
        }
        if self.context.user.is_some() && !access::permits(&self.user, command, args, &definition) {
            return Err(lasting(Error::new("NOPERM No permissions to access a key")));
        }
        let readable =
            self.context.user.and_then(|_| access::readable(&self.user, command, args, &definition));
        let (failures, targets) = self.retry.as_ref().map_or((0, &[][..]), |it| (it.count, &it.targets));
        let uses_replicas = !command.has(table::WRITE)
            && failures < REPLICA_ATTEMPTS
            && uses_replicas(&core.cluster, self.accepts_lag);
        let terms = Terms { asker: self.asker, command, uses_replicas };
        let mut rounds = Rounds::new(Inquiry::new(core, terms, &definition, &words, &[&readable])?);
        if let Task::Find(request) = &rounds.inquiry.task {
            self.timeout_ms = request.timeout_ms;
        }
        let peers = if uses_replicas { Vec::new() } else { peers(core, targets) };
        if !peers.is_empty() {
            if self.asker == Asker::Transaction {
                return Err(lasting(CANNOT_WAIT));
            }
            let (caller, definition) =
                ((command.name.into(), self.user.name().into()), definition.command.clone());
            rounds.include(core, peers, Opening { command: owned.clone(), definition, caller, readable });
        }
        Ok(Attempt::begin(core, rounds, failures > 0, slice))
    }

    /// Ends the attempt that has failed. Returns its error if there will be no other.
    fn plan_retry(&mut self, core: &mut Core, fault: Fault) -> CommandResult {
        let now_ms = core.env.bus_now();
        let first = Retry { count: 0, next_ms: 0, last_ms: now_ms + PATIENCE_MS, targets: Vec::new() };
        let retry = self.retry.get_or_insert(first);
        if let Some(mut attempt) = self.attempt.take() {
            if !attempt.targets.is_empty() {
                retry.targets = std::mem::take(&mut attempt.targets);
            }
            attempt.give_up(core);
        }
        // Nothing changes within a transaction, but the second attempt can search split slots.
        if !fault.may_pass || now_ms >= retry.last_ms || self.asker == Asker::Transaction && retry.count > 0 {
            return Err(Error::text(fault.text));
        }
        probe::mark(Mark::SearchBeginsAgain);
        retry.next_ms = now_ms + (retry.count / 2).min(DELAY_MAX_MS);
        retry.count += 1;
        Ok(())
    }
}
