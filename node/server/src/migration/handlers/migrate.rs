//! MIGRATE: checks the request. The transfer itself is in `migration::migrate`.

use commands::{CommandResult, Error};

use crate::client::call::Call;
use crate::core::Core;
use crate::migration::migrate::{MigrateArgs, begin_migrate, extra_keys};
use crate::writes;

const MOVING: Error = Error::new("ERR The slot is being migrated as a whole");

const NOT_SAVED: Error =
    Error::new("MISCONF Errors writing the cluster config file. No key was moved. Check server logs.");

const IN_TRANSACTION: Error =
    Error::new("ERR MIGRATE waits for another server, which a transaction or a script cannot do");

/// MIGRATE host port key|"" db timeout [COPY] [REPLACE] [AUTH password | AUTH2 user password] [KEYS key ...]
pub fn migrate(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let mut args = MigrateArgs::read(call.args)?;
    let (session, db) = (call.client.session(), call.client.db());
    // Resharding tools get further keys of the slot moved along. The client did not name these keys, so it must have
    // permission for all keys.
    let extra = match call.client.may_run_everything() {
        true => writes::in_database(core, db, |core| extra_keys(core, session, &args)),
        false => Vec::new(),
    };
    let (keys, slot, now_ms) = (core.data.keys(), args.slot, core.env.now_ms());
    args.keys.retain(|key| keys.get_in(db, slot, key).is_some_and(|entry| !entry.is_expired(now_ms)));
    if args.keys.is_empty() {
        call.client.reply_mut().simple("NOKEY");
        return Ok(());
    }
    if core.migration.is_exporting(slot) {
        return Err(MOVING);
    }
    // After a crash, this node would not know where the keys have gone.
    if core.node.cannot_save() && core.cluster.migrating_to(slot).is_some() {
        return Err(NOT_SAVED);
    }
    if !call.may_block || core.propagation.in_batch() {
        return Err(IN_TRANSACTION);
    }
    let (context, proto) = (core.exec_context(call.client), call.client.proto());
    begin_migrate(core, args, extra, context, proto);
    call.client.block();
    Ok(())
}
