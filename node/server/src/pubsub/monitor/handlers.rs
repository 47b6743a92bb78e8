//! MONITOR.

use commands::{CommandResult, Error};

use crate::exec::server_commands::Call;

const NOT_IN_EXEC: Error = Error::new("ERR MONITOR isn't allowed for DENY BLOCKING client");

/// MONITOR
pub fn monitor(call: &mut Call<'_>) -> CommandResult {
    if !call.may_block {
        return Err(NOT_IN_EXEC);
    }
    call.client.reply.ok();
    call.client.monitor = true;
    call.core.observers.monitors.add(call.client);
    call.core.update_interests();
    Ok(())
}
