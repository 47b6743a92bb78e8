//! Sends published messages to the subscribers on this core.
//!
//! The part of a reply before the message is encoded once for all subscribers, and a large message is shared between
//! them instead of copied.
//!
//! Source: the pages "Pub/Sub" and "RESP protocol", section "Push".

use base::{Slot, key_slot};
use bytes::Bytes;
use resp::{Proto, Reply};

use crate::pubsub::interests::Audience;
use crate::pubsub::replies::confirm;
use crate::pubsub::{Kind, Publisher};

impl Publisher<'_> {
    /// Sends a message to this core's subscribers. Returns how many received it.
    pub fn publish_here(&mut self, kind: Kind, channel: &[u8], message: &Bytes, audience: Audience) -> usize {
        if kind == Kind::Channel && !self.pubsub.has_listeners() {
            return 0;
        }
        let named: Vec<u32> = self.pubsub.subscribers(kind, channel).into_iter().flatten().copied().collect();
        if kind == Kind::Shard {
            let (receivers, bytes) =
                self.send_to_subscribers(&[b"smessage", channel], message, &named, audience);
            self.telemetry.bill_published_bytes(key_slot(channel), bytes);
            return receivers;
        }
        let matching: Vec<(Bytes, Vec<u32>)> = (self.pubsub.matching(channel))
            .map(|(pattern, clients)| (pattern.clone(), clients.iter().copied().collect()))
            .collect();
        let (mut receivers, _) = self.send_to_subscribers(&[b"message", channel], message, &named, audience);
        for (pattern, clients) in matching {
            receivers += self
                .send_to_subscribers(&[b"pmessage", &pattern[..], channel], message, &clients, audience)
                .0;
        }
        receivers
    }

    /// Sends a message to `clients`. Returns how many received it, and the total number of bytes.
    fn send_to_subscribers(
        &mut self,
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
            if audience == Audience::Ingress && !self.pubsub.is_ingress(*client) {
                continue;
            }
            receivers += 1;
            let session = self.clients.session_at(*client);
            self.pusher().push_to_client(session, |reply| {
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
    pub fn end_shard_channels(&mut self, slots: &[Slot], ingress: bool) {
        for slot in slots {
            let ending: Vec<(Bytes, Vec<u32>)> = (self.pubsub.shard_channels(*slot))
                .map(|(channel, clients)| (channel.clone(), clients.iter().copied().collect()))
                .collect();
            for (channel, clients) in ending {
                for client in clients {
                    if self.pubsub.is_ingress(client) == ingress {
                        self.end_shard_channel(client, &channel);
                    }
                }
            }
        }
    }

    fn end_shard_channel(&mut self, client: u32, channel: &[u8]) {
        self.pubsub.unsubscribe(client, Kind::Shard, channel);
        let count = self.pubsub.count(client, Kind::Shard);
        let session = self.clients.session_at(client);
        self.pusher().push_to_client(session, |reply| {
            confirm(reply, Kind::Shard.unsubscribed(), Some(channel), count);
        });
        if let Some(subscriber) = self.clients.get_mut(client) {
            subscriber.set_subscriber(self.pubsub.of(client).is_some());
        }
    }
}
