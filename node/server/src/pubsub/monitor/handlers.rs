//! MONITOR.

use commands::{CommandResult, Error};

use crate::client::call::Call;
use crate::core::Core;

const NOT_IN_EXEC: Error = Error::new("ERR MONITOR isn't allowed for DENY BLOCKING client");

/// MONITOR
pub fn monitor(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    if !call.may_block {
        return Err(NOT_IN_EXEC);
    }
    call.client.reply_mut().ok();
    call.client.set_monitor(true);
    core.monitors.add(&core.env, call.client);
    Ok(())
}
