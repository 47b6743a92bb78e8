//! MIGRATE: checks the request. The transfer itself is in `migration::migrate::run`.

use commands::{CommandResult, Error};

use crate::client::access::Access;
use crate::client::call::Call;
use crate::core::Core;
use crate::migration::migrate::args::MigrateArgs;

const MOVING: Error = Error::new("ERR The slot is being migrated as a whole");

const IN_TRANSACTION: Error =
    Error::new("ERR MIGRATE waits for another server, which a transaction or a script cannot do");

/// MIGRATE host port key|"" db timeout [COPY] [REPLACE] [AUTH password | AUTH2 user password] [KEYS key ...]
pub fn migrate(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let mut args = MigrateArgs::read(call.args)?;
    let session = core.session(call.client);
    // Resharding tools get further keys of the slot moved along (`migration::migrate::reshard_tools`). The client did not
    // name these keys, so it must have permission for all keys.
    let may_all = call.client.access == Access::Everything;
    let db = call.client.db;
    let extra =
        if may_all { core.in_database(db, |core| core.extra_keys(session, &args)) } else { Vec::new() };
    let (slot, now_ms) = (args.slot, core.env.now_ms());
    args.keys
        .retain(|key| core.data.keys.get_in(db, slot, key).is_some_and(|entry| !entry.is_expired(now_ms)));
    if args.keys.is_empty() {
        call.client.reply.simple("NOKEY");
        return Ok(());
    }
    if core.migration.exports.holds_slot(slot) {
        return Err(MOVING);
    }
    if !call.may_block || core.in_batch() {
        return Err(IN_TRANSACTION);
    }
    let (context, proto) = (core.exec_context(call.client), call.client.proto());
    core.begin_migrate(args, extra, context, proto);
    call.client.blocked = true;
    Ok(())
}
