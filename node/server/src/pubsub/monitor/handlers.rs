//! MONITOR.

use commands::{CommandResult, Error};

use crate::client::call::Call;
use crate::pubsub::Subscribe;
use crate::pubsub::interests::update_interests;
use crate::pubsub::monitor::HasMonitors;

const NOT_IN_EXEC: Error = Error::new("ERR MONITOR isn't allowed for DENY BLOCKING client");

/// MONITOR
pub fn monitor(host: &mut (impl Subscribe + HasMonitors), call: &mut Call<'_>) -> CommandResult {
    if !call.may_block {
        return Err(NOT_IN_EXEC);
    }
    call.client.reply_mut().ok();
    call.client.set_monitor(true);
    host.monitors_mut().add(call.client);
    update_interests(host);
    Ok(())
}
