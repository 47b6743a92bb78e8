//! MONITOR: sends every command to the clients that monitor, after it ran.
//!
//! A monitor at a core's own port sees the commands that this core runs. One at the ingress port sees those of the
//! whole process. If a command is forwarded to another core, the core that received it writes the line, because only
//! that core knows the client. So cores tell one another whether they have monitors
//! ([`crate::pubsub::interests::Interests`]), and a line goes only to cores that need it. Without any monitor, all
//! this costs one branch.
//!
//! Source: the command page of MONITOR.

use bytes::Bytes;
use commands::table::CommandRef;
use commands::{Args, table};
use store::DbIndex;

use crate::client::connection::Client;
use crate::core::Core;
use crate::mesh::message::Message;
use crate::mesh::sized_message::SizedMessage;
use crate::pubsub::monitor::{line, sender};

impl Core {
    /// Shows a client's command to the monitors. `core` is the one that runs it.
    #[inline]
    pub fn notify_monitors(&mut self, client: &Client, command: CommandRef, args: &Args<'_>, core: u16) {
        if self.monitors.are_fed() && is_shown(command) {
            self.feed_monitors(client.db, &sender(client), command, args, core);
        }
    }

    /// Like [`Core::notify_monitors`], for a command that runs a script. It must be shown before the commands that the
    /// script calls.
    pub fn notify_monitors_of_script(
        &mut self,
        client: &Client,
        command: CommandRef,
        args: &Args<'_>,
        core: u16,
    ) {
        if self.monitors.are_fed() {
            self.feed_monitors(client.db, &sender(client), command, args, core);
        }
    }

    /// Shows a command that a script has called.
    pub fn notify_monitors_of_call(&mut self, db: DbIndex, command: CommandRef, args: &Args<'_>) {
        if self.monitors.are_fed() && is_shown(command) {
            self.feed_monitors(db, "lua", command, args, self.env.index());
        }
    }

    /// Shows a command of `sender` to the monitors on all cores. `core` is the one that runs it.
    fn feed_monitors(&mut self, db: DbIndex, sender: &str, command: CommandRef, args: &Args<'_>, core: u16) {
        let line = Bytes::from(line(db, sender, command, args));
        self.send_to_monitors(&line, core == self.env.index());
        for sibling in self.mesh.siblings() {
            let wants = self.interests.of_siblings[usize::from(sibling)];
            if wants.all_commands || (wants.commands && sibling == core) {
                let here = sibling == core;
                self.mesh
                    .send(sibling, SizedMessage::new(|| Message::Monitored { line: line[..].into(), here }));
            }
        }
    }

    /// Removes a monitor.
    pub fn forget_monitor(&mut self, client: &mut Client) {
        if std::mem::take(&mut client.monitor) {
            self.monitors.remove(client.index);
            self.update_interests();
        }
    }

    /// Sends a line to this core's monitors. `here`: the command ran on this core.
    pub fn send_to_monitors(&mut self, line: &[u8], here: bool) {
        for client in self.monitors.receivers(here) {
            self.push_to_client(self.session_at(client), |reply| reply.raw(line));
        }
    }

    /// Updates whether lines must be made, after monitors were added or removed.
    pub fn update_monitors(&mut self) {
        let wanted = self.interests.of_siblings.iter().any(|wants| wants.commands || wants.all_commands);
        self.monitors.update(wanted);
    }
}

fn is_shown(command: CommandRef) -> bool {
    command.flags & (table::ADMIN | table::SKIP_MONITOR) == 0
}
