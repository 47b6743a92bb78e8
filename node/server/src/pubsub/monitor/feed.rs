//! MONITOR: sends every command to the clients that monitor, after it ran.
//!
//! A monitor at a core's own port sees the commands that this core runs. One at the ingress port sees those of the
//! whole process. If a command is forwarded to another core, the core that received it writes the line, because only
//! that core knows the client. So cores tell one another whether they have monitors
//! ([`crate::pubsub::interests::Interests`]), and a line goes only to cores that need it. Without any monitor, all
//! this costs one branch.
//!
//! Source: the command page of MONITOR.

use commands::table::CommandRef;
use commands::{Args, table};
use store::DbIndex;

use crate::client::Clients;
use crate::client::connection::Client;
use crate::client::push::Pusher;
use crate::core::Core;
use crate::mesh::Mesh;
use crate::mesh::message::Message;
use crate::process::env::Env;
use crate::pubsub::interests::{SiblingInterests, update_interests};
use crate::pubsub::monitor::{Monitors, line, sender};
use crate::telemetry::Telemetry;

view! {
    /// Sends lines to the monitors of all cores.
    pub struct MonitorFeed<'a> {
        env: &'a Env,
        telemetry: &'a mut Telemetry,
        mesh: &'a mut Mesh,
        clients: &'a mut Clients,
        interests: &'a SiblingInterests,
        monitors: &'a Monitors,
    }
    pub fn monitor_feed(&mut self);
}

/// Shows a client's command to the monitors. `core_index` is the one that runs it.
#[inline]
pub fn notify_monitors(
    core: &mut Core,
    client: &Client,
    command: CommandRef,
    args: &Args<'_>,
    core_index: u16,
) {
    if core.monitors.are_fed() && is_shown(command) {
        core.monitor_feed().feed(client.db(), &sender(client), command, args, core_index);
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
    if core.monitors.are_fed() {
        core.monitor_feed().feed(client.db(), &sender(client), command, args, core_index);
    }
}

/// Shows a command that a script has called.
pub fn notify_monitors_of_call(core: &mut Core, db: DbIndex, command: CommandRef, args: &Args<'_>) {
    if core.monitors.are_fed() && is_shown(command) {
        let mut feed = core.monitor_feed();
        feed.feed(db, "lua", command, args, feed.env.index());
    }
}

/// Removes a monitor.
pub fn forget_monitor(core: &mut Core, client: &mut Client) {
    if client.is_monitor() {
        client.set_monitor(false);
        core.monitors.remove(client.index());
        update_interests(core);
    }
}

impl MonitorFeed<'_> {
    /// Shows a command of `sender` to the monitors on all cores. `core` is the one that runs it.
    fn feed(&mut self, db: DbIndex, sender: &str, command: CommandRef, args: &Args<'_>, core: u16) {
        let line = line(db, sender, command, args).into_bytes();
        self.send_to_monitors(&line, core == self.env.index());
        for sibling in self.mesh.siblings() {
            let (wants, here) = (self.interests.of(sibling), sibling == core);
            if wants.all_commands || (wants.commands && here) {
                self.mesh.send(sibling, || Message::Monitored { line: line[..].into(), here });
            }
        }
    }

    /// Sends a line to this core's monitors. `here`: the command ran on this core.
    pub fn send_to_monitors(&mut self, line: &[u8], here: bool) {
        for client in self.monitors.receivers(here) {
            let session = self.clients.session_at(client);
            Pusher::new(self.env, self.telemetry, self.clients)
                .push_to_client(session, |reply| reply.raw(line));
        }
    }
}

fn is_shown(command: CommandRef) -> bool {
    command.flags & (table::ADMIN | table::SKIP_MONITOR) == 0
}
