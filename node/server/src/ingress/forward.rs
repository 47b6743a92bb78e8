//! Sends a command to the sibling that owns its slot. Its reply gets a place among the other replies of the client
//! (`client::reply_queue`).

use base::Slot;
use cluster::{Cluster, Owner};
use commands::table::{CommandRef, Run};
use commands::{Args, CommandResult, Error, table};
use runtime::allocator;

use crate::blocking::is_restore;
use crate::client::connection::Client;
use crate::client::reply_queue::{Ahead, ReplyEntry};
use crate::core::Core;
use crate::core::message::Message;
use crate::mesh::frame;
use crate::mesh::frame::{Header, Kind};
use crate::mesh::sized_message::SizedMessage;
use crate::process::session::SessionId;
use crate::pubsub::monitor::{notify_monitors, notify_monitors_of_script};
use crate::route;
use crate::tracking::Tracking;

/// Arguments of this many bytes are moved to a sibling, not copied.
pub(super) const LARGE_REQUEST: usize = 256 * 1024;

/// The ingress does not forward commands that act on a single core.
const NOT_FORWARDED: Error = Error::new(
    "ERR this command runs only on the port of the core that owns the key's slot, not on the ingress port",
);

/// How a command gets to its core.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Via {
    /// As a message. The next request of its client waits for the reply, unless it is for the same slot.
    Mesh,
    /// The same, to the core that imports its slot.
    Asking,
    /// With the rest of its pipeline, through the outbox.
    Gate,
}

/// Sends a command to `core_index`, which owns `slot`, and reserves the position of its reply.
pub fn forward(
    core: &mut Core,
    client: &mut Client,
    command: CommandRef,
    args: &Args<'_>,
    slot: Slot,
    core_index: u16,
    via: Via,
) -> CommandResult {
    let mut warrant = None;
    if command.is_script() {
        notify_monitors_of_script(core, client, command, args, core_index);
        warrant = core.scripting.warrant(core.env.config(), command, args);
    } else if !matches!(command.run, Run::Data(_)) {
        return core.telemetry.reject_command(command, NOT_FORWARDED);
    }
    let is_large = args.was_received_apart(LARGE_REQUEST);
    let may_block = command.may_block(args) || is_large && is_restore(command);
    notify_monitors(core, client, command, args, core_index);
    // A command that may block is counted when its wait ends, and only then does its client run the next one.
    if may_block {
        client.await_sibling()
    } else {
        client.count_commands(1)
    }
    let reply_seq = core.clients.reserve_reply(client, ReplyEntry::Pending);
    let kind = if via == Via::Asking { Kind::Asking } else { Kind::Run };
    let header =
        Header { warrant, ..header_of(&core.tracking, client, kind, command, args, slot, reply_seq) };
    client.set_ahead(Ahead::InSlot(slot));
    if via == Via::Gate {
        if core_index != header.session.core {
            core.telemetry.count_forwarded();
        }
        core.ingress.outbox.add(client, core_index, header, args);
    } else if is_large && warrant.is_none() {
        core.ingress.large_request =
            Some((core_index, header, (0..args.len()).map(|i| args.to_bytes(i)).collect()));
    } else {
        send_request(core, &header, args, core_index);
    }
    Ok(())
}

/// Has this core run a request of its own client as if a sibling had sent it.
pub(super) fn run_here_later(core: &mut Core, header: &Header, args: &Args<'_>) {
    let mut frames = Vec::new();
    frame::write_request(&mut frames, header, args);
    core.postponed.push_frames(header.session, &frames);
    core.postponed.retry();
}

/// Sends the request that has just been forwarded, if it is a large one.
#[inline]
pub fn send_large_request(core: &mut Core) {
    if let Some((core_index, header, args)) = core.ingress.large_request.take() {
        core.telemetry.count_forwarded();
        // Arguments to which nothing else refers are moved, others copied.
        let args: Vec<Vec<u8>> = args.into_iter().map(Vec::from).collect();
        let bytes = allocator::bytes_of(&args) + args.iter().map(allocator::bytes_of).sum::<isize>();
        let (request, boxed) = allocator::measure_allocation(|| Box::new((header, args)));
        let message = SizedMessage::with_size(Message::LargeRequest(request), bytes + boxed);
        core.mesh.send_in_order(core_index, message);
    }
}

/// Makes `core_index` forget the watched keys and the blocked command of a client of this core.
pub fn forget_remote(core: &mut Core, client: &Client, core_index: u16) {
    let (command, args) = (table::find(b"unwatch").expect("the table has UNWATCH"), &Args::new(&[]));
    let header = header_of(&core.tracking, client, Kind::Forget, command, args, Slot::ZERO, 0);
    send_request(core, &header, args, core_index);
}

/// Drops the commands of a killed client that still wait, here or at a sibling. They could undo the writes of its successor.
pub fn drop_waiting_commands(core: &mut Core, session: SessionId) {
    if core.clients.of(session).is_some_and(Client::has_reply_queue) {
        core.ingress.backlogs.kill(session);
        core.postponed.kill(session);
        core.mesh.send_to_all_in_order(|| Message::Killed(session));
    }
}

/// Sends a request, and counts it.
#[inline]
pub(super) fn send_request(core: &mut Core, header: &Header, args: &Args<'_>, core_index: u16) {
    core.telemetry.count_forwarded();
    if let Some(out) = core.mesh.requests(core_index) {
        frame::write_request(out, header, args);
    }
}

/// What a sibling must know of a request and its client.
#[inline]
pub(super) fn header_of(
    tracking: &Tracking,
    client: &Client,
    kind: Kind,
    command: CommandRef,
    args: &Args<'_>,
    slot: Slot,
    reply_seq: u32,
) -> Header {
    Header {
        kind,
        proto: client.proto(),
        command: command.id,
        slot,
        db: client.db(),
        session: client.session(),
        reply_seq,
        user: client.user().id(),
        denies_patterns: !client.may_run_everything()
            && client.user().denies_patterns(client.db().into(), &command, args),
        tracks: client.tracks_reads() && tracking.remembers(client.index()),
        counts: kind != Kind::Part,
        may_refuse: !client.undoes_pop(),
        warrant: None,
        no_touch: client.is_no_touch(),
        class: (!client.is_muted()).then(|| client.class() as u8),
        is_evictable: client.is_evictable(),
        hops: 0,
        step: 0,
    }
}

/// The sibling that has the keys of `slot`, or `None` for this core. Fails with a redirection if no core has them.
pub(super) fn core_of_slot(cluster: &Cluster, client: &Client, slot: Slot) -> Result<Option<u16>, Error> {
    let own = client.session().core;
    if let Some(core) = route::replicating_core(cluster, own, slot) {
        return Ok(Some(core).filter(|core| *core != own));
    }
    match cluster.owner(slot) {
        Owner::Me => Ok(None),
        Owner::None => Err(route::NOT_SERVED),
        Owner::Node(node) => match route::core_of_node(cluster, node) {
            Some(core) => Ok(Some(core)),
            None => Err(route::moved(cluster, slot, node, client.transport())),
        },
    }
}
