//! WATCH on the ingress.

use base::key_slot;
use commands::table::CommandRef;
use commands::{Args, CommandResult};

use crate::client::connection::Client;
use crate::client::gather::{PartialReply, ReplyMerge};
use crate::client::reply_queue::{Ahead, ReplyEntry};
use crate::core::Core;
use crate::ingress::forward::{core_of_slot, header_of, send_request};
use crate::mesh::frame::Kind;
use crate::route::{self, KeySlots};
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
        parts => core
            .clients
            .reserve_reply(client, ReplyEntry::Gather(Box::new(PartialReply::new(ReplyMerge::Ok, parts)))),
    };
    let slots = route::keys_of(&command, args);
    for (key, owner) in args[1..].iter().zip(owners) {
        let Some(core_index) = owner else {
            client.open_transaction().watch_here();
            watch_key(core, client.session(), client.db(), key_slot(key), key);
            continue;
        };
        let db = client.db();
        client.open_transaction().watch_at(core_index, db, key);
        let header = header_of(&core.tracking, client, Kind::Watch, command, args, key_slot(key), reply_seq);
        send_request(core, &header, &Args::new(&[args[0], key]), core_index);
        // The reads that usually follow take the same way, so they need not wait for the reply.
        if let KeySlots::In(slot) = slots {
            client.set_ahead(Ahead::InSlot(slot));
        }
    }
    Ok(())
}
