//! WATCH on the ingress, and transactions that are sent to a sibling because they need nothing but one of its slots.

use base::{Slot, key_slot};
use commands::table::CommandRef;
use commands::{Args, CommandResult};
use resp::IntegerText;

use crate::client::connection::Client;
use crate::client::gather::{PartialReply, ReplyMerge};
use crate::client::permissions::permit_in_exec;
use crate::client::reply_queue::ReplyEntry;
use crate::core::Core;
use crate::keyspace::watch_key;
use crate::mesh::frame::Kind;
use crate::pubsub::monitor::notify_monitors;

/// WATCH: each key is watched on the core that owns it.
pub fn watch_on_process(
    core: &mut Core,
    client: &mut Client,
    command: CommandRef,
    args: &Args<'_>,
) -> CommandResult {
    let mut forwarder = core.forwarder();
    let owners = args[1..].iter().map(|key| forwarder.core_of_slot(client, key_slot(key)));
    let owners = owners.collect::<Result<Vec<_>, _>>()?;
    let reply_seq = match owners.iter().flatten().count() {
        0 => {
            client.reply_mut().ok();
            0
        }
        parts => forwarder
            .reserve_reply(client, ReplyEntry::Gather(Box::new(PartialReply::new(ReplyMerge::Ok, parts)))),
    };
    for (key, owner) in args[1..].iter().zip(owners) {
        let Some(core_index) = owner else {
            client.open_transaction().watch_here();
            watch_key(core, client.session(), client.db(), key_slot(key), key);
            continue;
        };
        let db = client.db();
        client.open_transaction().watch_at(core_index, db, key);
        let mut forwarder = core.forwarder();
        let header = forwarder.header(client, Kind::Watch, command, key_slot(key), reply_seq);
        forwarder.send(&header, &Args::new(&[args[0], key]), core_index);
    }
    Ok(())
}

/// Sends a transaction to `core_index`, which owns its slot.
pub fn forward_transaction(
    core: &mut Core,
    client: &mut Client,
    exec: CommandRef,
    core_index: u16,
    slot: Slot,
) {
    let Some(transaction) = client.take_transaction() else { return };
    let mut forwarder = core.forwarder();
    let reply_seq = forwarder.reserve_reply(client, ReplyEntry::Pending);
    client.count_commands(1);
    let count = IntegerText::new(transaction.queue().len() as i64);
    let header = forwarder.header(client, Kind::Exec, exec, slot, reply_seq);
    forwarder.send(&header, &Args::new(&[count.as_bytes()]), core_index);
    for queued in transaction.queue() {
        let (command, words) = (queued.command, queued.words());
        let args = &Args::new(&words);
        notify_monitors(core, client, command, args, core_index);
        let permitted = permit_in_exec(core, client, command, args);
        let kind = if permitted.is_ok() { Kind::Queued } else { Kind::Refused };
        let mut forwarder = core.forwarder();
        let header = forwarder.header(client, kind, command, slot, reply_seq);
        match permitted {
            Ok(()) => forwarder.write_frame(&header, args, core_index),
            Err(error) => {
                forwarder.write_frame(&header, &Args::new(&[error.as_str().as_bytes()]), core_index)
            }
        }
    }
}
