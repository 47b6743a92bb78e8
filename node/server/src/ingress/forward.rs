//! The ingress: one port on which the whole process looks like a single server, for clients without cluster support.
//!
//! - A command whose slot belongs to a sibling is sent there over the mesh. Its reply gets the right place among the
//!   other replies of the client (`client::reply_queue`).
//! - A transaction on one slot is sent there as a whole (`exec`).
//! - Everything else that uses keys runs atomically as a unit (`ingress::cross_core`): commands with keys in several slots,
//!   commands on whole databases, other transactions, and scripts.
//! - A command about the server runs on all cores (`fan_out`), and the replies are merged (`client::gather`).
//!
//! `node/docs/ingress.md` lists what stays different from a single server.

use base::{Slot, key_slot};
use cluster::Owner;
use commands::table::{CommandRef, Run};
use commands::{Args, CommandResult, Error, table};

use crate::blocking::restore_offload::is_restore;
use crate::client::connection::Client;
use crate::client::gather::{PartialReply, ReplyMerge};
use crate::client::reply_queue::ReplyEntry;
use crate::cluster_node::route;
use crate::cluster_node::route::CROSS_SLOT;
use crate::command::Demand;
use crate::core::Core;
use crate::ingress::{NOT_FORWARDED, part_width};
use crate::mesh::frame;
use crate::mesh::frame::{Header, Kind};
use crate::mesh::sized_message::SizedMessage;
use crate::scripts::handlers::runs_script;

/// Arguments of this many bytes are moved to a sibling, not copied.
const LARGE_REQUEST: usize = 256 * 1024;

impl Core {
    /// Sends a command to `core`, which owns `slot`, and reserves the position of its reply.
    pub fn forward(
        &mut self,
        client: &mut Client,
        command: CommandRef,
        args: &Args<'_>,
        slot: Slot,
        core: u16,
        asking: bool,
    ) -> CommandResult {
        if !matches!(command.run, Run::Data(_)) && !is_script(command) {
            return self.reject_command(command, NOT_FORWARDED);
        }
        let is_large = args.was_received_apart(LARGE_REQUEST);
        let may_block = command.has(table::BLOCKING) || is_large && is_restore(command);
        // A command that may block is counted when its wait ends.
        client.commands += u64::from(!may_block);
        if is_script(command) {
            self.notify_monitors_of_script(client, command, args, core);
        }
        self.notify_monitors(client, command, args, core);
        // A client whose command may block runs its next command only after the reply.
        client.awaits_sibling = may_block;
        let reply_seq = client.reserve_reply(ReplyEntry::Pending, &mut self.clients.spare_queues);
        let kind = if asking { Kind::Asking } else { Kind::Run };
        let header = self.header(client, kind, command, slot, reply_seq);
        match is_large {
            true => {
                self.ingress.large_request =
                    Some((core, header, (0..args.len()).map(|i| args.to_bytes(i)).collect()))
            }
            false => self.send(&header, args, core),
        }
        Ok(())
    }

    /// Sends the request that has just been forwarded, if it is a large one.
    #[inline]
    pub fn send_large_request(&mut self) {
        if let Some((core, header, args)) = self.ingress.large_request.take() {
            self.telemetry.stats.forwarded += 1;
            self.mesh.send_in_order(core, SizedMessage::large_request(header, args));
        }
    }

    #[expect(clippy::too_many_arguments, reason = "they are the frame's fields")]
    #[inline]
    pub fn send_frame(
        &mut self,
        client: &Client,
        kind: Kind,
        command: CommandRef,
        args: &Args<'_>,
        slot: Slot,
        core: u16,
        reply_seq: u32,
    ) {
        let header = self.header(client, kind, command, slot, reply_seq);
        self.send(&header, args, core);
    }

    #[inline]
    fn send(&mut self, header: &Header, args: &Args<'_>, core: u16) {
        self.telemetry.stats.forwarded += 1;
        self.write_frame(header, args, core);
    }

    #[inline]
    pub fn write_frame(&mut self, header: &Header, args: &Args<'_>, core: u16) {
        if let Some(out) = self.mesh.requests(core) {
            frame::write_request(out, header, args);
        }
    }

    #[inline]
    pub fn header(
        &self,
        client: &Client,
        kind: Kind,
        command: CommandRef,
        slot: Slot,
        reply_seq: u32,
    ) -> Header {
        let session = self.session(client);
        let (proto, user) = (client.proto(), client.user.id());
        let tracks = client.tracks_reads && self.tracking.remembers(client.index);
        let counts = kind != Kind::Part;
        Header {
            kind,
            proto,
            command: command.id,
            slot,
            db: client.db,
            session,
            reply_seq,
            user,
            tracks,
            counts,
            is_admitted: false,
            no_touch: client.no_touch,
            hops: 0,
        }
    }

    /// The sibling that owns `slot`, or `None` for this core. Fails with a redirection if another process owns it.
    pub fn core_of_slot(&self, client: &Client, slot: Slot) -> Result<Option<u16>, Error> {
        match self.cluster.owner(slot) {
            Owner::Me => Ok(None),
            Owner::None => Err(Error::new("CLUSTERDOWN Hash slot not served")),
            Owner::Node(node) => match self.core_of_node(node) {
                Some(core) => Ok(Some(core)),
                None => Err(route::redirection("MOVED", &self.cluster, slot, node, client.transport())),
            },
        }
    }

    /// Runs a command whose keys are in several slots, in one part per key, which do not wait for one another
    /// (`ingress-split-commands`). No part is refused, so the command is a unit while any core may refuse it.
    pub fn scatter(&mut self, client: &mut Client, command: CommandRef, args: &Args<'_>) -> CommandResult {
        // The number of arguments per part: a key, for MSET with its value.
        let width = part_width(command).ok_or(CROSS_SLOT)?;
        let combine = match command.name {
            "mget" => None,
            "mset" => Some(ReplyMerge::Ok),
            _ => Some(ReplyMerge::Sum),
        };
        let words = &args[1..];
        if !words.len().is_multiple_of(width) {
            return Err(commands::error::wrong_arity(command.name));
        }
        let demand = Demand::request(command, command.flags);
        let place = |part| {
            let slot = key_slot(<[&[u8]]>::first(part)?);
            let core = self.cluster.serving_sibling(slot);
            let is_migrating = self.migration.migrate.migrating_keys.holds_slot(slot);
            let runs_here = || self.serves_settled(slot) && self.check_owner(demand, is_migrating).is_ok();
            (core.is_some() || runs_here()).then_some((slot, core, part))
        };
        let parts: Option<Vec<_>> = words.chunks_exact(width).map(place).collect();
        let Some(parts) = parts.filter(|_| !self.process_refuses_commands()) else {
            return self.run_unit(client, command, args);
        };
        if parts.iter().any(|(slot, ..)| self.migration.barrier.holds(*slot)) {
            client.paused = true;
            return Ok(());
        }
        self.notify_monitors(client, command, args, self.env.index());
        let noted = self.telemetry.commandlog.mark();
        let gathered = combine.map(|combine| {
            let gather = ReplyEntry::Gather(Box::new(PartialReply::new(combine, parts.len())));
            client.reserve_reply(gather, &mut self.clients.spare_queues)
        });
        if gathered.is_none() && !client.is_muted() {
            client.reply.array(parts.len());
        }
        for (slot, core, part) in parts {
            let words: frame::Words<'_> = [args[0]].into_iter().chain(part.iter().copied()).collect();
            let reply_seq = gathered
                .unwrap_or_else(|| client.reserve_reply(ReplyEntry::Element, &mut self.clients.spare_queues));
            let args = &Args::new(&words);
            match core {
                Some(core) => {
                    let header = self.header(client, Kind::Run, command, slot, reply_seq);
                    self.send(&Header { counts: false, is_admitted: true, ..header }, args, core);
                }
                None => self.run_part(client, command, args, Some(slot), reply_seq, false),
            }
        }
        if self.telemetry.commandlog.mark() != noted {
            self.telemetry.commandlog.set_client(noted, &client.peer, &client.name);
        }
        // The statistics count all parts as one call.
        self.telemetry.stats.count_call(&command, 0, false, self.env.config().insight.latency_tracking);
        client.commands += 1;
        self.serve_blocked();
        Ok(())
    }

    /// Makes `core` forget the watched keys and the blocked command of a session of this core.
    pub fn forget_remote(&mut self, client: &Client, core: u16) {
        let command = table::find(b"unwatch").expect("the table has UNWATCH");
        self.send_frame(client, Kind::Forget, command, &Args::new(&[]), Slot::ZERO, core, 0);
    }
}

pub fn is_script(command: CommandRef) -> bool {
    matches!(command.run, Run::Server(kind) if runs_script(kind))
}
