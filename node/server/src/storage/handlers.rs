//! SAVE, BGSAVE, BGREWRITEAOF, LASTSAVE.

use commands::{CommandResult, error};

use crate::client::call::Call;
use crate::propagation::Propagate;
use crate::storage::aof::rewrite::request_aof_rewrite;
use crate::storage::rdb::save_state::IN_PROGRESS;
use crate::storage::rdb::saves::{begin_requested_save, save_now};
use crate::storage::{HasSaves, RewriteHost, SaveHost};

/// SAVE
pub fn save(host: &mut impl SaveHost, call: &mut Call<'_>) -> CommandResult {
    save_now(host)?;
    call.client.reply_mut().ok();
    Ok(())
}

/// BGSAVE [SCHEDULE | CANCEL]. An append-only file rewrite does not prevent a save here, so SCHEDULE makes no
/// difference.
///
/// Inside a transaction or a script the keys are in an intermediate state, so the save starts after it.
pub fn bgsave(host: &mut (impl SaveHost + HasSaves + Propagate), call: &mut Call<'_>) -> CommandResult {
    let reply = call.client.reply_mut();
    match call.args.len() {
        1 => {}
        2 if call.args.is(1, "schedule") => {}
        2 if call.args.is(1, "cancel") => {
            reply.simple(host.saver().cancel()?);
            return Ok(());
        }
        _ => return Err(error::SYNTAX),
    }
    if host.in_batch() {
        if host.saves().is_running() {
            return Err(IN_PROGRESS);
        }
        host.saves_mut().schedule();
        reply.simple("Background saving scheduled");
    } else {
        begin_requested_save(host)?;
        reply.simple("Background saving started");
    }
    Ok(())
}

/// BGREWRITEAOF
pub fn bgrewriteaof(host: &mut impl RewriteHost, call: &mut Call<'_>) -> CommandResult {
    call.client.reply_mut().simple(request_aof_rewrite(host)?);
    Ok(())
}

/// LASTSAVE: unix seconds.
pub fn lastsave(host: &mut impl HasSaves, call: &mut Call<'_>) -> CommandResult {
    call.client.reply_mut().integer(host.saves().results().last_s as i64);
    Ok(())
}
