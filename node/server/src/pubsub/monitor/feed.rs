//! MONITOR: sends every command to the clients that monitor, after it ran.
//!
//! A monitor at a core's own port sees the commands that this core runs. One at the ingress port sees those of the
//! whole process. If a command is forwarded to another core, the core that received it writes the line, because only
//! that core knows the client. So each core shows whether it has monitors ([`CoreState::HasMonitors`]), and a
//! line goes only to cores that need it. Without any monitor, all this costs one branch.
//!
//! Source: the command page of MONITOR.

use commands::table::CommandRef;
use commands::{Args, table};
use store::DbIndex;

use crate::client::connection::Client;
use crate::core::Core;
use crate::core::message::Message;
use crate::process::CoreState;
use crate::pubsub::monitor::{line, sender};

/// Shows a client's command to the monitors. `core_index` is the one that runs it.
#[inline]
pub fn notify_monitors(
    core: &mut Core,
    client: &Client,
    command: CommandRef,
    args: &Args<'_>,
    core_index: u16,
) {
    if core.env.process().any_core(CoreState::HasMonitors) && is_shown(command) {
        feed_monitors(core, client.db(), &sender(client), command, args, core_index);
    }
}

/// Like [`notify_monitors`], for a command that runs a script. It must be shown before the commands that the script
/// calls.
pub fn notify_monitors_of_script(
    core: &mut Core,
    client: &Client,
    command: CommandRef,
    args: &Args<'_>,
    core_index: u16,
) {
    if core.env.process().any_core(CoreState::HasMonitors) {
        feed_monitors(core, client.db(), &sender(client), command, args, core_index);
    }
}

/// Shows a command that a script has called.
pub fn notify_monitors_of_call(core: &mut Core, db: DbIndex, command: CommandRef, args: &Args<'_>) {
    if core.env.process().any_core(CoreState::HasMonitors) && is_shown(command) {
        feed_monitors(core, db, "lua", command, args, core.env.index());
    }
}

/// Removes a monitor.
pub fn forget_monitor(core: &mut Core, client: &mut Client) {
    if client.is_monitor() {
        client.set_monitor(false);
        core.monitors.remove(&core.env, client.index());
    }
}

/// Shows a command of `sender` to the monitors on all cores. `core_index` is the one that runs it.
fn feed_monitors(
    core: &mut Core,
    db: DbIndex,
    sender: &str,
    command: CommandRef,
    args: &Args<'_>,
    core_index: u16,
) {
    let line = line(db, sender, command, args).into_bytes();
    send_to_monitors(core, &line, core_index == core.env.index());
    for sibling in core.mesh.siblings() {
        let here = sibling == core_index;
        let needed = if here { CoreState::HasMonitors } else { CoreState::HasIngressMonitors };
        if core.env.process().core_states().is(sibling, needed) {
            core.mesh.send(sibling, || Message::Monitored { line: line[..].into(), here });
        }
    }
}

/// Sends a line to this core's monitors. `here`: the command ran on this core.
pub fn send_to_monitors(core: &mut Core, line: &[u8], here: bool) {
    for client in core.monitors.receivers(here) {
        let session = core.clients.session_at(client);
        core.clients.push_to_client(&core.env, &mut core.telemetry, session, |reply| reply.raw(line));
    }
}

fn is_shown(command: CommandRef) -> bool {
    command.flags & (table::ADMIN | table::SKIP_MONITOR) == 0
}
