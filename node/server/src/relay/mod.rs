//! In a group, the ingress of every member acts as that of the master: the others relay their connections to it.
//!
//! A connection is in one process at a time, and moves between two requests. It begins where it was accepted, and leaves for
//! the master with its first request. It comes back when that master has failed or stepped down, or for a request to its own
//! process, and then may leave again. `client::relayed` passes its bytes meanwhile.
//!
//! - This file: where a request runs, and what a change of role does to the clients.
//! - `connect`: opens a link to the master. `greeting`: its first request, and the master's checks.

mod connect;
pub mod greeting;

use std::time::{Duration, Instant};

use base::probe::{self, Mark};
use commands::table::{CommandRef, Group, Run, ServerCommand};
use commands::{CommandResult, Error, error};
use runtime::executor;

use crate::client::call::Call;
use crate::client::connection::{Client, Closing};
use crate::client::pause::{MAY_WRITE, PauseScope};
use crate::core::Core;
use crate::group::Role;
use crate::process::env::Env;
use crate::replication::OTHER_MASTER;

/// How much longer than the node timeout a request waits for a master.
const ELECTION: Duration = Duration::from_secs(2);

/// The time that a former master has to answer or return the requests that it was sent.
const GRACE: Duration = Duration::from_millis(500);

const NO_MASTER: Error = Error::new("CLUSTERDOWN The group has no reachable master");

const NOT_PORTABLE: Error = Error::new(
    "ERR This command is for another member of the group, but the connection has a transaction, a subscription or tracking",
);

/// What a core knows about the way to the master.
#[derive(Default)]
pub struct Relay {
    /// Counts the changes of the role.
    changes: u64,
    /// A request has begun to wait since the last one.
    is_waiting: bool,
    /// That was too long ago.
    has_given_up: bool,
    /// The running client leaves when its request is back in its input.
    has_departure: bool,
    /// Why and when the last link has failed, unless one was made since.
    failure: Option<(String, Instant)>,
}

impl Relay {
    /// Whether the last client, within a minute, has not got to the master.
    pub fn is_failing(&self) -> bool {
        self.failure.as_ref().is_some_and(|(_, at)| at.elapsed().as_secs() < 60)
    }
}

/// What becomes of a request.
pub enum Verdict {
    Run,
    /// It stays in the input.
    Later,
    Refuse(Error),
}

/// The longest time that a request waits for a master.
fn patience(env: &Env) -> Duration {
    Duration::from_millis(env.config().cluster.node_timeout) + ELECTION
}

/// Whether a command concerns the process to which its client has connected.
fn is_for_own_process(kind: ServerCommand) -> bool {
    use ServerCommand::*;
    matches!(
        kind,
        Relay
            | Shutdown
            | Replconf
            | Psync
            | Sync
            | ClusterSyncslots
            | GroupAdd
            | GroupCreate
            | GroupFailover
            | GroupRemove
    )
}

/// Whether a command runs if there is no master. A refusal would change the meaning of later requests, or hide the cause.
fn needs_no_master(kind: ServerCommand) -> bool {
    use ServerCommand::*;
    matches!(kind, Auth | Hello | Select | Reset | Quit | Readonly | Readwrite | Info | Role)
        || matches!(kind, ClientSetname | ClientSetinfo)
}

/// Decides on a request to the ingress of a member. `command` is `None` if it is unknown.
pub fn judge(core: &mut Core, client: &mut Client, command: Option<CommandRef>) -> Verdict {
    let kind =
        command.and_then(|command| if let Run::Server(kind) = command.run { Some(kind) } else { None });
    let (is_own, serves) = (kind.is_some_and(is_for_own_process), core.group.role().serves());
    if client.is_guest() {
        let reads_there = client.is_readonly() && client.has_own_replica() && client.is_portable();
        return if is_own || reads_there || !serves {
            leave(core, client, command)
        } else {
            serve(core, client, command)
        };
    }
    if serves {
        return serve(core, client, command);
    }
    let reads_here =
        (client.is_readonly() || kind == Some(ServerCommand::Readonly)) && !core.group.refuses_keys();
    // Whoever has started the process asks what it waits for.
    let is_starting = core.relay.changes == 0;
    match kind {
        _ if is_own || reads_here || client.is_direct() || client.is_replica() => Verdict::Run,
        Some(ServerCommand::Ping) if is_starting => Verdict::Run,
        // A refused MULTI would let the next commands run one by one.
        Some(ServerCommand::Multi | ServerCommand::Discard) if core.relay.has_given_up => Verdict::Run,
        Some(kind) if (is_starting || core.relay.has_given_up) && needs_no_master(kind) => Verdict::Run,
        _ if core.relay.has_given_up => {
            // Its next connection may lead to a member of the majority.
            client.close(Closing::AfterRequests);
            Verdict::Refuse(NO_MASTER)
        }
        _ if *core.group.role() == Role::Unknown => await_master(core, client, command),
        _ => leave(core, client, command),
    }
}

/// The same on the master.
fn serve(core: &Core, client: &mut Client, command: Option<CommandRef>) -> Verdict {
    let Some(command) = command else { return Verdict::Run };
    let has_lost_scripts = command.group == Group::Scripting && client.note_script(core.group.epoch());
    let begins_transaction = matches!(command.run, Run::Server(ServerCommand::Multi | ServerCommand::Watch));
    let is_new = || client.transaction().is_none() && !client.undoes_pop();
    // A connection cannot follow a handover in the middle of a transaction.
    let waits_for_handover = begins_transaction && core.pause.is_for_failover()
        || core.group.is_draining()
            && is_new()
            && (begins_transaction || PauseScope::Keys.holds(command.flags));
    match command.run {
        // Libraries remember for each connection which scripts are loaded. NOSCRIPT in EXEC would tear the transaction.
        Run::Server(ServerCommand::Evalsha | ServerCommand::EvalshaRo)
            if has_lost_scripts && client.in_multi() =>
        {
            client.close_after_reply();
            return Verdict::Later;
        }
        _ if waits_for_handover => {
            client.postpone();
            return Verdict::Later;
        }
        Run::Server(ServerCommand::Wait | ServerCommand::Waitaof)
            if !core.env.config().ringmaster.synchronous_replication
                && client.take_earlier_writes(core.group.epoch()) =>
        {
            return Verdict::Refuse(OTHER_MASTER);
        }
        _ if command.flags & MAY_WRITE != 0 => client.note_write(core.group.epoch()),
        _ => {}
    }
    Verdict::Run
}

fn leave(core: &mut Core, client: &mut Client, command: Option<CommandRef>) -> Verdict {
    if !client.is_portable() {
        // It could never reach the master.
        if !core.group.role().serves() {
            client.close_after_reply();
        }
        return Verdict::Refuse(NOT_PORTABLE);
    }
    core.relay.has_departure = !client.has_reply_queue();
    client.set_last_command(command);
    client.await_turn();
    Verdict::Later
}

fn await_master(core: &mut Core, client: &mut Client, command: Option<CommandRef>) -> Verdict {
    probe::mark(Mark::RequestAwaitsMaster);
    client.set_last_command(command);
    client.postpone();
    if !std::mem::replace(&mut core.relay.is_waiting, true) {
        let (changes, patience) = (core.relay.changes, patience(&core.env));
        core.spawn(async move |core| {
            executor::sleep(patience).await;
            let core = &mut *core.borrow_mut();
            if core.relay.changes == changes {
                core.relay.has_given_up = true;
                core.clients.resume_postponed();
            }
        });
    }
    Verdict::Later
}

/// Call this when the requests of `client` that have not run are in its input.
#[inline]
pub fn depart_if_due(core: &mut Core, client: &mut Client) {
    if !std::mem::take(&mut core.relay.has_departure) {
        return;
    }
    if client.is_guest() {
        probe::mark(Mark::MasterReturnsRequests);
        client.return_requests();
    } else {
        client.set_awaits_relay(true);
        let session = client.session();
        core.spawn(move |core| connect::run(core, session));
    }
}

/// Called on every core, while no command runs. A process that `was_master` closes the connections that cannot go on at the
/// next one: it cannot tell what has become of their requests, or they have state that would be lost.
pub fn role_changed(core: &mut Core, was_master: bool) {
    core.relay = Relay { changes: core.relay.changes + 1, ..Relay::default() };
    let is_lost = |client: &&Client| match client.is_ingress() && !client.is_direct() {
        _ if !was_master || client.is_replica() || client.awaits_relay() => false,
        true => !client.is_portable() || client.has_used_keys() && client.has_open_requests(),
        false => client.has_used_keys(),
    };
    let lost = Vec::from_iter(core.clients.iter().filter(is_lost).map(Client::index));
    lost.into_iter().for_each(|index| core.clients.close(index));
    core.clients.resume_postponed();
    let unsettled = core.clients.end_links();
    core.spawn(async move |core| {
        executor::sleep(GRACE).await;
        unsettled.into_iter().for_each(|link| core.borrow_mut().clients.abort_link(link));
    });
}

/// RELAY ON | OFF
pub fn switch(call: &mut Call<'_>) -> CommandResult {
    if !call.args.is(1, "on") && !call.args.is(1, "off") {
        return Err(error::SYNTAX);
    }
    call.client.set_direct(call.args.is(1, "off"));
    call.client.reply_mut().ok();
    Ok(())
}
