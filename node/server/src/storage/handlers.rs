//! SAVE, BGSAVE, BGREWRITEAOF, LASTSAVE.

use commands::{CommandResult, error};

use crate::client::call::Call;
use crate::core::Core;
use crate::storage::rdb::save_state::IN_PROGRESS;

/// SAVE
pub fn save(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    core.save_now()?;
    call.client.reply.ok();
    Ok(())
}

/// BGSAVE [SCHEDULE | CANCEL]. An append-only file rewrite does not prevent a save here, so SCHEDULE makes no
/// difference.
///
/// Inside a transaction or a script the keys are in an intermediate state, so the save starts after it.
pub fn bgsave(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let reply = &mut call.client.reply;
    match call.args.len() {
        1 => {}
        2 if call.args.is(1, "schedule") => {}
        2 if call.args.is(1, "cancel") => {
            reply.simple(core.cancel_save()?);
            return Ok(());
        }
        _ => return Err(error::SYNTAX),
    }
    if core.in_batch() {
        if core.saves.running().is_some() {
            return Err(IN_PROGRESS);
        }
        core.saves.schedule();
        reply.simple("Background saving scheduled");
    } else {
        core.begin_requested_save()?;
        reply.simple("Background saving started");
    }
    Ok(())
}

/// BGREWRITEAOF
pub fn bgrewriteaof(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    call.client.reply.simple(core.request_aof_rewrite()?);
    Ok(())
}

/// LASTSAVE: unix seconds.
pub fn lastsave(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    call.client.reply.integer(core.saves.results().last_s as i64);
    Ok(())
}
