//! MIGRATE: checks the request. The transfer itself is in `migration::migrate`.

use commands::{CommandResult, Error};

use crate::client::call::Call;
use crate::core::Core;
use crate::migration::migrate::{MigrateArgs, begin_migrate, extra_keys};
use crate::route::{TRY_AGAIN, migrates_to_sibling};
use crate::writes;

const MOVING: Error = Error::new("ERR The slot is being migrated as a whole");

const NOT_SAVED: Error =
    Error::new("MISCONF Errors writing the cluster config file. No key was moved. Check server logs.");

const IN_TRANSACTION: Error =
    Error::new("ERR MIGRATE waits for another server, which a transaction or a script cannot do");

/// MIGRATE host port key|"" db timeout [COPY] [REPLACE] [AUTH password | AUTH2 user password] [KEYS key ...]
pub fn migrate(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let mut args = MigrateArgs::read(call.args)?;
    let mut context = core.exec_context(call.client);
    if let Some((session, reply_seq)) = call.part {
        (context.session, context.reply_seq) = (session, Some(reply_seq));
        // Some of the keys may be on the other core.
        if !core.cluster.serves(args.slot) || migrates_to_sibling(&core.cluster, args.slot) {
            return Err(TRY_AGAIN);
        }
    } else if call.client.is_ingress() {
        return Err(IN_TRANSACTION);
    }
    let (session, db) = (context.session, context.db);
    // Resharding tools get further keys of the slot moved along. The client did not name these keys, so it must have
    // permission for all keys.
    let extra = match call.client.may_run_everything() {
        true => writes::in_database(core, db, |core| extra_keys(core, session, &args)),
        false => Vec::new(),
    };
    // An expired key that stayed would go with its slot, without a notification.
    if core.cluster.serves(args.slot) && core.cluster.migrating_to(args.slot).is_some() {
        writes::in_database(core, db, |core| args.keys.retain(|key| writes::key_exists(core, key)));
    }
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
    if !call.may_block && call.part.is_none() || core.propagation.in_batch() {
        return Err(IN_TRANSACTION);
    }
    begin_migrate(core, args, extra, context, call.client.proto());
    if call.part.is_none() {
        call.client.block();
    }
    Ok(())
}
