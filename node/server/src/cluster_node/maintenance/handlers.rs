//! CLIENT MAINT_NOTIFICATIONS, which turns maintenance notifications on or off.

use commands::{CommandResult, Error, error};
use resp::Proto;

use crate::client::call::Call;
use crate::core::Core;

const NEEDS_RESP3: Error = Error::new("ERR Maintenance notifications require RESP3");

/// They select the address in MOVING, which is about proxies and is never sent.
const ENDPOINT_TYPES: [&str; 5] = ["internal-ip", "internal-fqdn", "external-ip", "external-fqdn", "none"];

/// CLIENT MAINT_NOTIFICATIONS ON | OFF [moving-endpoint-type type]
pub fn notifications(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let args = &call.args;
    let has_type =
        args.len() == 5 && args.is(3, "moving-endpoint-type") && ENDPOINT_TYPES.iter().any(|t| args.is(4, t));
    let on = args.is(2, "on");
    if !(on || args.is(2, "off")) || !(args.len() == 3 || has_type) {
        return Err(error::SYNTAX);
    }
    if on && call.client.reply().proto != Proto::Resp3 {
        return Err(NEEDS_RESP3);
    }
    // A client of the ingress knows no slots and no nodes.
    core.maintenance.switch_notices(&core.cluster, call.client.session(), on && !call.client.is_ingress());
    call.client.reply_mut().ok();
    Ok(())
}
