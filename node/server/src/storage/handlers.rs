//! SAVE, BGSAVE, BGREWRITEAOF, LASTSAVE.

use commands::{CommandResult, error};

use crate::exec::server_commands::Call;
use crate::storage::rdb::save_state::IN_PROGRESS;

/// SAVE
pub fn save(call: &mut Call<'_>) -> CommandResult {
    call.core.save_now()?;
    call.client.reply.ok();
    Ok(())
}

/// BGSAVE [SCHEDULE | CANCEL]. An append-only file rewrite does not prevent a save here, so SCHEDULE makes no
/// difference.
///
/// Inside a transaction or a script the keys are in an intermediate state, so the save starts after it.
pub fn bgsave(call: &mut Call<'_>) -> CommandResult {
    let (core, reply) = (&mut *call.core, &mut call.client.reply);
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
        if core.data.saves.running().is_some() {
            return Err(IN_PROGRESS);
        }
        core.data.saves.schedule();
        reply.simple("Background saving scheduled");
    } else {
        core.begin_requested_save()?;
        reply.simple("Background saving started");
    }
    Ok(())
}

/// BGREWRITEAOF
pub fn bgrewriteaof(call: &mut Call<'_>) -> CommandResult {
    call.client.reply.simple(call.core.request_aof_rewrite()?);
    Ok(())
}

/// LASTSAVE: unix seconds.
pub fn lastsave(call: &mut Call<'_>) -> CommandResult {
    call.client.reply.integer(call.core.data.saves.results().last_s as i64);
    Ok(())
}
