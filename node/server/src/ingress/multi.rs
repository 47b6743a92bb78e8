//! WATCH on the ingress, and transactions that are sent to a sibling because they need nothing but one of its slots.

use base::{Slot, key_slot};
use commands::table::CommandRef;
use commands::{Args, CommandResult};
use resp::IntegerText;

use crate::client::connection::Client;
use crate::client::gather::{PartialReply, ReplyMerge};
use crate::client::reply_queue::ReplyEntry;
use crate::connections::permissions::permit_in_exec;
use crate::core::Core;
use crate::ingress::forward::{core_of_slot, header_of, reserve_reply, send_request, write_frame};
use crate::mesh::frame::Kind;
use crate::pubsub::monitor::notify_monitors;
use crate::writes::watch_key;

/// WATCH: each key is watched on the core that owns it.
pub fn watch_on_process(
    core: &mut Core,
    client: &mut Client,
    command: CommandRef,
    args: &Args<'_>,
) -> CommandResult {
    let owners = args[1..].iter().map(|key| core_of_slot(&core.cluster, client, key_slot(key)));
    let owners = owners.collect::<Result<Vec<_>, _>>()?;
    let reply_seq = match owners.iter().flatten().count() {
        0 => {
            client.reply_mut().ok();
            0
        }
        parts => reserve_reply(
            &mut core.clients,
            client,
            ReplyEntry::Gather(Box::new(PartialReply::new(ReplyMerge::Ok, parts))),
        ),
    };
    for (key, owner) in args[1..].iter().zip(owners) {
        let Some(core_index) = owner else {
            client.open_transaction().watch_here();
            watch_key(core, client.session(), client.db(), key_slot(key), key);
            continue;
        };
        let db = client.db();
        client.open_transaction().watch_at(core_index, db, key);
        let header = header_of(&core.tracking, client, Kind::Watch, command, key_slot(key), reply_seq);
        send_request(core, &header, &Args::new(&[args[0], key]), core_index);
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
    let reply_seq = reserve_reply(&mut core.clients, client, ReplyEntry::Pending);
    client.count_commands(1);
    let count = IntegerText::new(transaction.queue().len() as i64);
    let header = header_of(&core.tracking, client, Kind::Exec, exec, slot, reply_seq);
    send_request(core, &header, &Args::new(&[count.as_bytes()]), core_index);
    for queued in transaction.queue() {
        let (command, words) = (queued.command, queued.words());
        let args = &Args::new(&words);
        notify_monitors(core, client, command, args, core_index);
        let permitted = permit_in_exec(core, client, command, args);
        let kind = if permitted.is_ok() { Kind::Queued } else { Kind::Refused };
        let header = header_of(&core.tracking, client, kind, command, slot, reply_seq);
        match permitted {
            Ok(()) => write_frame(core, &header, args, core_index),
            Err(error) => write_frame(core, &header, &Args::new(&[error.as_str().as_bytes()]), core_index),
        }
    }
}
