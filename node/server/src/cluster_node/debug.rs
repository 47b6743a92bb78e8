//! DEBUG subcommands that disturb the cluster bus.

use cluster::Cluster;
use commands::{CommandResult, Error};

use crate::client::call::Call;
use crate::core::Core;

/// DEBUG DROP-CLUSTER-PACKET-FILTER packet-type
pub fn drop_packets(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let kind = match call.args.integer(2)? {
        -2 => Some(Cluster::ALL_PACKETS),
        kind => u16::try_from(kind).ok(),
    };
    core.bus_cluster().debug_drop_packets(kind);
    call.client.reply_mut().ok();
    Ok(())
}

/// DEBUG CLOSE-CLUSTER-LINK-ON-PACKET-DROP 0|1
pub fn close_link_on_drop(core: &mut Core, closes: bool) {
    core.bus_cluster().debug_close_link_on_drop(closes);
}

/// DEBUG CLUSTERLINK KILL to|from|all node-id
pub fn kill_link(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let (direction, id) = (String::from_utf8_lossy(call.args[3]), String::from_utf8_lossy(call.args[4]));
    let Core { env, cluster, .. } = core;
    cluster
        .debug_kill_links(&direction, &id, env.bus_now())
        .map_err(|error| Error::text(error.to_string()))?;
    core.apply_cluster_effects();
    call.client.reply_mut().ok();
    Ok(())
}
