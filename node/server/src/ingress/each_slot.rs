//! MIGRATE on the ingress. A transfer holds the keys of one slot, so the request becomes a MIGRATE for each of its slots.
//! These follow their slots and wait like other forwarded commands.

use std::collections::BTreeMap;

use base::{Slot, key_slot};
use commands::table::CommandRef;
use commands::{Args, CommandResult};

use crate::client::connection::Client;
use crate::client::gather::{PartialReply, ReplyMerge};
use crate::client::reply_queue::ReplyEntry;
use crate::core::Core;
use crate::ingress::forward::{core_of_slot, header_of, run_here_later, send_request};
use crate::mesh::frame::{Header, Kind, Words};
use crate::migration::MigrateArgs;

/// Sends the parts of a MIGRATE, or none if it is malformed or names a key of another process.
pub(super) fn send_parts(
    core: &mut Core,
    client: &mut Client,
    command: CommandRef,
    args: &Args<'_>,
) -> CommandResult {
    let keys = MigrateArgs::read(args)?.keys;
    let mut parts: BTreeMap<Slot, Words<'_>> = BTreeMap::new();
    if let [key] = &keys[..] {
        parts.insert(key_slot(key), args.iter().copied().collect());
    } else {
        let options = || args[..args.len() - keys.len()].iter().copied().collect();
        keys.iter().for_each(|key| parts.entry(key_slot(key)).or_insert_with(options).push(key));
    }
    if parts.is_empty() {
        client.reply_mut().simple("NOKEY");
        return Ok(());
    }
    let owners =
        parts.keys().map(|slot| core_of_slot(&core.cluster, client, *slot)).collect::<Result<Vec<_>, _>>()?;
    let gather = PartialReply::new(ReplyMerge::AnyOk, parts.len());
    let reply_seq = core.clients.reserve_reply(client, ReplyEntry::Gather(Box::new(gather)));
    for ((slot, words), owner) in parts.iter().zip(owners) {
        let header = Header {
            counts: false,
            ..header_of(&core.tracking, client, Kind::Run, command, args, *slot, reply_seq)
        };
        match owner {
            Some(sibling) => send_request(core, &header, &Args::new(words), sibling),
            None => run_here_later(core, &header, &Args::new(words)),
        }
    }
    client.await_sibling();
    Ok(())
}
