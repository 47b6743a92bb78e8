//! MULTI, EXEC, DISCARD, WATCH, UNWATCH.
//!
//! On the ingress port a transaction that needs other cores is queued at their gates (`ingress::queued`). If that is not
//! possible, it runs here and holds them (`ingress::cross_core`).

use base::key_slot;
use commands::{CommandResult, Error};

use crate::client::call::Call;
use crate::client::connection::Client;
use crate::client::transaction::EXEC_ABORT;
use crate::core::Core;
use crate::exec::multi::run_transaction;
use crate::{ingress, writes};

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
        return ingress::watch_on_process(core, call.client, call.command, call.args);
    }
    call.client.open_transaction().watch_here();
    let session = call.client.session();
    for key in &call.args[1..] {
        writes::watch_key(core, session, call.client.db(), key_slot(key), key);
    }
    call.client.reply_mut().ok();
    Ok(())
}

/// UNWATCH
pub fn unwatch(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    // An empty transaction would keep the connection from moving.
    if call.may_block {
        drop_transaction(core, call.client)
    } else {
        forget_watches(core, call.client)
    }
    call.client.reply_mut().ok();
    Ok(())
}

/// DISCARD
pub fn discard(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    if !call.client.in_multi() {
        return Err(DISCARD_WITHOUT_MULTI);
    }
    drop_transaction(core, call.client);
    call.client.reply_mut().ok();
    Ok(())
}

/// Drops the queued commands and forgets the watched keys.
pub fn drop_transaction(core: &mut Core, client: &mut Client) {
    forget_watches(core, client);
    client.take_transaction();
}

fn forget_watches(core: &mut Core, client: &mut Client) {
    let Some(transaction) = client.transaction_mut() else { return };
    let watches = transaction.unwatch_here();
    for sibling in transaction.unwatch_siblings() {
        ingress::forget_remote(core, client, sibling);
    }
    if watches {
        let session = client.session();
        writes::end_watches(core, session);
    }
}

/// EXEC, which has been admitted (`exec::multi`).
pub fn exec(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    if !call.client.in_multi() {
        return Err(EXEC_WITHOUT_MULTI);
    }
    if call.client.transaction().is_some_and(|t| t.has_errors()) {
        drop_transaction(core, call.client);
        return Err(EXEC_ABORT);
    }
    let Some(transaction) = call.client.take_transaction() else { return Ok(()) };
    let changed_here = transaction.watches_here() && writes::end_watches(core, call.client.session());
    if changed_here || transaction.has_changed_at_sibling() {
        call.client.reply_mut().null_array();
        return Ok(());
    }
    run_transaction(core, call.client, *transaction);
    Ok(())
}
