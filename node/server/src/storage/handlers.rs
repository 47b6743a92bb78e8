//! SAVE, BGSAVE, BGREWRITEAOF, LASTSAVE.

use commands::{CommandResult, Origin, error};

use crate::client::call::Call;
use crate::core::Core;
use crate::storage::aof::rewrite::request_aof_rewrite;
use crate::storage::rdb::save_state::IN_PROGRESS;
use crate::storage::rdb::saves::{Scope, begin_requested_save, cancel_save, save_now};

/// On the ingress a save is for all cores, even for those that have not changed.
fn scope_of(call: &Call<'_>) -> Scope {
    if call.client.origin() == Origin::Ingress { Scope::Process } else { Scope::Core }
}

/// SAVE
pub fn save(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    save_now(core, scope_of(call))?;
    call.client.reply_mut().ok();
    Ok(())
}

/// BGSAVE [SCHEDULE | CANCEL]. An append-only file rewrite does not prevent a save here, so SCHEDULE makes no
/// difference.
///
/// Inside a transaction or a script the keys are in an intermediate state, so the save starts after it.
pub fn bgsave(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let (scope, reply) = (scope_of(call), call.client.reply_mut());
    match call.args.len() {
        1 => {}
        2 if call.args.is(1, "schedule") => {}
        2 if call.args.is(1, "cancel") => {
            reply.simple(cancel_save(core, scope)?);
            return Ok(());
        }
        _ => return Err(error::SYNTAX),
    }
    if core.propagation.in_batch() {
        if core.saves.is_requested() {
            return Err(IN_PROGRESS);
        }
        core.saves.schedule();
        reply.simple("Background saving scheduled");
    } else {
        begin_requested_save(core, scope)?;
        reply.simple("Background saving started");
    }
    Ok(())
}

/// BGREWRITEAOF
pub fn bgrewriteaof(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    call.client.reply_mut().simple(request_aof_rewrite(core)?);
    Ok(())
}

/// LASTSAVE: unix seconds.
pub fn lastsave(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    call.client.reply_mut().integer(core.saves.results().last_s as i64);
    Ok(())
}
