//! MULTI, EXEC, DISCARD, WATCH, UNWATCH.
//!
//! On the ingress port a transaction runs as a unit (`ingress::cross_core`), unless it needs nothing but one slot. Then it is
//! sent to the core that serves the slot.

use std::collections::VecDeque;

use base::key_slot;
use commands::{Args, CommandResult, Error};
use resp::Reply;

use crate::client::call::Call;
use crate::client::exec_context::ExecContext;
use crate::client::permissions;
use crate::client::transaction::{EXEC_ABORT, Queued, Transaction, exec_abort_for};
use crate::core::Core;
use crate::keyspace;
use crate::scripts::RemainingExec;

const NESTED_MULTI: Error = Error::new("ERR MULTI calls can not be nested");

const WATCH_IN_MULTI: Error = Error::new("ERR WATCH inside MULTI is not allowed");

const EXEC_WITHOUT_MULTI: Error = Error::new("ERR EXEC without MULTI");

const DISCARD_WITHOUT_MULTI: Error = Error::new("ERR DISCARD without MULTI");

/// MULTI
pub fn multi(call: &mut Call<'_>) -> CommandResult {
    if call.client.in_multi() {
        return Err(NESTED_MULTI);
    }
    call.client.begin_multi();
    call.client.reply_mut().ok();
    Ok(())
}

/// WATCH key [key ...]
pub fn watch(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    if call.client.in_multi() {
        return Err(WATCH_IN_MULTI);
    }
    if call.client.is_ingress() {
        return core.watch_on_process(call.client, call.command, call.args);
    }
    call.client.open_transaction().watch_here();
    let session = call.client.session();
    for key in &call.args[1..] {
        keyspace::watch_key(core, session, call.client.db(), key_slot(key), key);
    }
    call.client.reply_mut().ok();
    Ok(())
}

/// UNWATCH
pub fn unwatch(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    forget_watches(core, call);
    call.client.reply_mut().ok();
    Ok(())
}

/// DISCARD
pub fn discard(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    if !call.client.in_multi() {
        return Err(DISCARD_WITHOUT_MULTI);
    }
    drop_transaction(core, call);
    call.client.reply_mut().ok();
    Ok(())
}

/// Drops the queued commands and forgets the watched keys.
pub fn drop_transaction(core: &mut Core, call: &mut Call<'_>) {
    forget_watches(core, call);
    call.client.take_transaction();
}

/// Drops the transaction, because EXEC is refused for `reason`. Returns the error that EXEC replies.
pub fn abort_exec(core: &mut Core, call: &mut Call<'_>, reason: &Error) -> Error {
    drop_transaction(core, call);
    exec_abort_for(reason)
}

fn forget_watches(core: &mut Core, call: &mut Call<'_>) {
    let Some(transaction) = call.client.transaction_mut() else { return };
    let watches = transaction.unwatch_here();
    for sibling in transaction.unwatch_siblings() {
        core.forget_remote(call.client, sibling);
    }
    if watches {
        let session = call.client.session();
        keyspace::end_watches(core, session);
    }
}

/// EXEC, which has been admitted (`exec::multi`).
pub fn exec(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    if !call.client.in_multi() {
        return Err(EXEC_WITHOUT_MULTI);
    }
    if call.client.transaction().is_some_and(|t| t.has_errors()) {
        drop_transaction(core, call);
        return Err(EXEC_ABORT);
    }
    let Some(transaction) = call.client.take_transaction() else { return Ok(()) };
    let changed_here = transaction.watches_here() && keyspace::end_watches(core, call.client.session());
    if changed_here || transaction.has_changed_at_sibling() {
        call.client.reply_mut().null_array();
        return Ok(());
    }
    run_queue(core, call, *transaction);
    Ok(())
}

fn run_queue(core: &mut Core, call: &mut Call<'_>, transaction: Transaction) {
    // MULTI names no key, so its bytes are counted for the slot of EXEC.
    core.telemetry.add_request_bytes(b"*1\r\n$5\r\nmulti\r\n".len());
    // A script of another client may be suspended. Commands that are allowed meanwhile do not wait for it.
    let was_suspended = core.scripting.is_suspended();
    core.begin_batch();
    call.client.reply_mut().array(transaction.queue().len());
    let slot = transaction.slot();
    let mut queue: VecDeque<Queued> = transaction.into_queue().into();
    while let Some(queued) = queue.pop_front() {
        let words = queued.words();
        let args = Args::from_buffers(&words, &queued.args);
        let mark = call.client.reply().mark();
        let context = ExecContext { may_block: false, ..core.exec_context(call.client) };
        let permitted = permissions::permit_in_exec(core, call.client, queued.command, &args);
        let outcome =
            permitted.and_then(|()| core.call_once(call.client, queued.command, &args, slot, context));
        if let Err(error) = outcome {
            core.telemetry.fail(call.client.reply_mut(), mark, &error);
        }
        if !was_suspended && core.scripting.is_suspended() {
            // The replies so far are in the client's buffer. The rest follows when the script has finished.
            let reply = Reply::new(call.client.proto());
            return core.keep_exec(RemainingExec { queue, slot, reply });
        }
    }
    core.end_batch();
}
