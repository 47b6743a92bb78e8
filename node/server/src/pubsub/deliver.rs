//! Sends published messages to the subscribers on this core.
//!
//! The part of a reply before the message is encoded once for all subscribers, and a large message is shared between
//! them instead of copied.
//!
//! Source: the pages "Pub/Sub" and "RESP protocol", section "Push".

use base::{Slot, key_slot};
use bytes::Bytes;
use resp::{Proto, Reply};

use crate::core::Core;
use crate::pubsub::Kind;
use crate::pubsub::replies::confirm;

/// Which subscribers of a core receive a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Audience {
    /// All subscribers.
    All,
    /// Only clients of the ingress port, which have subscribed to the whole process.
    Ingress,
}

/// Sends a message to this core's subscribers. Returns how many received it.
pub fn publish_here(
    core: &mut Core,
    kind: Kind,
    channel: &[u8],
    message: &Bytes,
    audience: Audience,
) -> usize {
    if kind == Kind::Channel && !core.pubsub.has_listeners() {
        return 0;
    }
    let named: Vec<u32> = core.pubsub.subscribers(kind, channel).into_iter().flatten().copied().collect();
    if kind == Kind::Shard {
        let (receivers, bytes) =
            send_to_subscribers(core, &[b"smessage", channel], message, &named, audience);
        core.telemetry.bill_published_bytes(key_slot(channel), bytes);
        return receivers;
    }
    let matching: Vec<(Bytes, Vec<u32>)> = (core.pubsub.matching(channel))
        .map(|(pattern, clients)| (pattern.clone(), clients.iter().copied().collect()))
        .collect();
    let (mut receivers, _) = send_to_subscribers(core, &[b"message", channel], message, &named, audience);
    for (pattern, clients) in matching {
        receivers +=
            send_to_subscribers(core, &[b"pmessage", &pattern[..], channel], message, &clients, audience).0;
    }
    receivers
}

/// Sends a message to `clients`. Returns how many received it, and the total number of bytes.
fn send_to_subscribers(
    core: &mut Core,
    words: &[&[u8]],
    message: &Bytes,
    clients: &[u32],
    audience: Audience,
) -> (usize, usize) {
    if clients.is_empty() {
        return (0, 0);
    }
    let mut head = Reply::new(Proto::Resp2);
    words.iter().for_each(|word| head.bulk(word));
    let head = head.into_buffer();
    let (mut receivers, mut bytes) = (0, 0);
    for client in clients {
        if audience == Audience::Ingress && !core.pubsub.is_ingress(*client) {
            continue;
        }
        receivers += 1;
        let session = core.clients.session_at(*client);
        core.clients.push_to_client(&core.env, &mut core.telemetry, session, |reply| {
            let before = reply.len();
            reply.push(words.len() + 1);
            reply.raw(&head);
            reply.blob(message);
            bytes += reply.len() - before;
        });
    }
    (receivers, bytes)
}

/// Ends the subscriptions to the shard channels of `slots`, which another shard owns now. `ingress` selects the
/// clients: those at the ingress port, or all others.
pub fn end_shard_channels(core: &mut Core, slots: &[Slot], ingress: bool) {
    for slot in slots {
        let ending: Vec<(Bytes, Vec<u32>)> = (core.pubsub.shard_channels(*slot))
            .map(|(channel, clients)| (channel.clone(), clients.iter().copied().collect()))
            .collect();
        for (channel, clients) in ending {
            for client in clients {
                if core.pubsub.is_ingress(client) == ingress {
                    end_shard_channel(core, client, &channel);
                }
            }
        }
    }
}

fn end_shard_channel(core: &mut Core, client: u32, channel: &[u8]) {
    core.pubsub.unsubscribe(client, Kind::Shard, channel);
    let count = core.pubsub.count(client, Kind::Shard);
    let session = core.clients.session_at(client);
    core.clients.push_to_client(&core.env, &mut core.telemetry, session, |reply| {
        confirm(reply, Kind::Shard.unsubscribed(), Some(channel), count);
    });
    if let Some(subscriber) = core.clients.get_mut(client) {
        subscriber.set_subscriber(core.pubsub.of(client).is_some());
    }
}
