//! MULTI and EXEC.
//!
//! Each command is checked when it is queued, and all are checked together at EXEC (`exec::place`). Once EXEC has begun,
//! the state of the core refuses none of them. If one is a script that gets suspended, the rest runs after its end.

pub mod handlers;

use std::collections::VecDeque;
use std::mem;

use base::Slot;
use base::probe::{self, Mark};
use commands::Args;
use commands::table::{CommandRef, Flags, Run, ServerCommand};
use resp::Reply;

use crate::client::connection::Client;
use crate::client::exec_context::ExecContext;
use crate::client::transaction::{Queued, Transaction};
use crate::connections::limits::limit_transaction;
use crate::connections::permissions;
use crate::core::Core;
use crate::exec::write_deferred_pushes;
use crate::scripts;
use crate::scripts::{Caller, DEMOTED, Demotion, RemainingExec};

/// Runs a transaction as one batch.
fn run_transaction(core: &mut Core, client: &mut Client, transaction: Transaction) {
    // MULTI names no key, so its bytes are counted for the slot of EXEC.
    core.telemetry.add_request_bytes(b"*1\r\n$5\r\nmulti\r\n".len());
    core.scripting.begin_request(transaction.has_write_command());
    core.begin_batch();
    let (start, len) = (client.reply().mark(), transaction.queue().len());
    client.reply_mut().array(len);
    let (slot, mut queue) = (transaction.slot(), transaction.into_queue().into());
    let is_complete = run_queue(core, client, &mut queue, slot, Core::exec_context);
    core.access.keep_rules(None);
    if !is_complete {
        // The replies so far must not leave: their writes are in no log yet, and a crash or a demotion discards them.
        let mut reply = Reply::new(client.proto());
        reply.append_part(client.reply(), start, client.reply().mark());
        client.reply_mut().truncate(start);
        core.scripting.keep_exec(RemainingExec {
            queue,
            slot,
            user: client.user().clone(),
            len,
            reply,
            failure: None,
            is_aborted: false,
        });
    }
}

/// Runs the commands of `queue` and ends their batch. Returns false if it has stopped at a script that was suspended.
fn run_queue(
    core: &mut Core,
    client: &mut Client,
    queue: &mut VecDeque<Queued>,
    slot: Option<Slot>,
    context_of: impl Fn(&Core, &Client) -> ExecContext,
) -> bool {
    // A script of another client may be suspended. Commands that are allowed meanwhile do not wait for it.
    let (was_suspended, start) = (core.scripting.is_suspended(), client.reply().len());
    while let Some(queued) = queue.pop_front() {
        let words = queued.words();
        let args = &Args::from_buffers(&words, &queued.args);
        let (mark, user) = (client.reply().mark(), client.user().id());
        let context = ExecContext { may_block: false, ..context_of(core, client) };
        if core.coordinator.is_open() {
            core.access.keep_outdated_rules(client);
        }
        let outcome = scripts::check_lock_is_kept(core)
            .and_then(|()| permissions::permit_in_exec(core, client, queued.command, args))
            .and_then(|()| core.call_once(client, queued.command, args, slot, context));
        if let Err(error) = outcome {
            core.telemetry.fail(client.reply_mut(), mark, &error);
        }
        limit_transaction(core, client, start, mark);
        if client.user().id() != user {
            core.access.keep_rules(None);
        }
        if !was_suspended && core.scripting.is_suspended() {
            probe::mark(Mark::ScriptSuspendsExec);
            return false;
        }
    }
    core.end_batch();
    true
}

/// Continues a transaction whose script has completed with `reply`. After a `demotion`, all commands fail. Returns the
/// reply of the transaction, or `None` if another script was suspended.
pub fn resume_transaction(
    core: &mut Core,
    caller: Caller,
    mut rest: RemainingExec,
    reply: &Reply,
    demotion: Demotion,
) -> Option<Reply> {
    rest.reply.append(reply);
    if demotion != Demotion::None && rest.failure.is_none() {
        let mut failure = Reply::new(reply.proto);
        failure.array(rest.len);
        // That of the script is the same error, and is counted already.
        failure.append(reply);
        for _ in 1..rest.len {
            let mark = failure.mark();
            core.telemetry.fail(&mut failure, mark, &DEMOTED);
        }
        rest.failure = Some(failure);
    }
    if demotion == Demotion::BeforeWrites {
        rest.queue.clear();
    }
    let session = caller.context.session;
    let is_own = session.core == core.env.index();
    if let Some(mut client) = is_own.then(|| core.clients.take(session)).flatten() {
        let whole = permissions::run_and_refresh_user(core, &mut client, |core, client| {
            run_rest(core, client, caller, rest, Core::exec_context)
        });
        write_deferred_pushes(core, &mut client);
        core.clients.put(client);
        return whole;
    }
    // The client belongs to a sibling core or has disconnected. The transaction runs to its end in any case.
    let Ok(mut client) = scripts::take_client(core, caller.context) else {
        core.end_batch();
        return None;
    };
    let whole = run_rest(core, &mut client, caller, rest, |_, client| ExecContext {
        db: client.db(),
        ..caller.context
    });
    core.scripting.give_client(client);
    whole
}

fn run_rest(
    core: &mut Core,
    client: &mut Client,
    caller: Caller,
    mut rest: RemainingExec,
    context_of: impl Fn(&Core, &Client) -> ExecContext,
) -> Option<Reply> {
    // The client's own buffer may hold earlier replies, so the transaction's reply is built in a separate one.
    mem::swap(client.reply_mut(), &mut rest.reply);
    core.access.keep_rules(Some(rest.user.clone()));
    client.set_asking(caller.route_flags.asking);
    let is_complete = run_queue(core, client, &mut rest.queue, rest.slot, context_of);
    client.set_asking(false);
    rest.user = core.access.keep_rules(None).unwrap_or_else(|| client.user().clone());
    mem::swap(client.reply_mut(), &mut rest.reply);
    // HELLO may have changed it.
    client.reply_mut().proto = rest.reply.proto;
    if is_complete {
        return Some(rest.failure.unwrap_or(rest.reply));
    }
    core.scripting.keep_exec(rest);
    None
}

/// The flags that EXEC gets from its transaction. A pause holds it back if that writes. Whether the writes are refused
/// is for the owners of their keys to say.
pub fn exec_flags(client: &Client) -> Flags {
    let writes = client.transaction().is_some_and(Transaction::has_writes);
    if writes { commands::table::MAY_REPLICATE } else { 0 }
}

pub fn is_exec(command: CommandRef) -> bool {
    matches!(command.run, Run::Server(ServerCommand::Exec))
}

/// Whether a command runs at once even between MULTI and EXEC.
pub fn passes_multi(command: CommandRef) -> bool {
    matches!(
        command.run,
        Run::Server(
            ServerCommand::Exec
                | ServerCommand::Discard
                | ServerCommand::Multi
                | ServerCommand::Watch
                | ServerCommand::Quit
                | ServerCommand::Reset
        )
    )
}
