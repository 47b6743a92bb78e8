//! The reply to CLUSTER SLOTS. Clients that reconnect all ask at once, and a fragmented map takes megabytes, so they share it.
//!
//! It is kept with what it was made from. So no change of the cluster has to remember to discard it.

use bytes::Bytes;
use cluster::{ShardSlots, SlotNode};
use resp::{Proto, Reply};

/// The last reply in each protocol version.
#[derive(Default)]
pub struct SlotsReply([Option<(Vec<ShardSlots>, Bytes)>; 2]);

impl SlotsReply {
    /// Writes the reply for `shards`.
    pub fn write(&mut self, shards: Vec<ShardSlots>, reply: &mut Reply) {
        let last = &mut self.0[reply.proto as usize];
        last.take_if(|(known, _)| *known != shards);
        let (_, encoded) = last.get_or_insert_with(|| {
            let encoded = encode(&shards, reply.proto);
            (shards, encoded)
        });
        reply.shared(encoded.clone());
    }
}

fn encode(shards: &[ShardSlots], proto: Proto) -> Bytes {
    let nodes: Vec<Vec<u8>> = shards.iter().map(|shard| encode_nodes(&shard.nodes, proto)).collect();
    let mut ranges = Vec::new();
    for (index, shard) in shards.iter().enumerate() {
        ranges.extend(shard.slots.ranges().into_iter().map(|range| (range, index)));
    }
    // The stable sort only has to merge, because the ranges of each shard are in order.
    ranges.sort();
    let mut reply = Reply::new(proto);
    reply.array(ranges.len());
    for ((first, last), index) in ranges {
        reply.array(2 + shards[index].nodes.len());
        reply.integer(first.number().into());
        reply.integer(last.number().into());
        reply.raw(&nodes[index]);
    }
    reply.into_buffer().into()
}

fn encode_nodes(nodes: &[SlotNode], proto: Proto) -> Vec<u8> {
    let mut reply = Reply::with_buffer(Vec::with_capacity(128 * nodes.len()), proto);
    for node in nodes {
        reply.array(4);
        match &node.endpoint {
            Some(endpoint) => reply.bulk(endpoint.as_bytes()),
            None => reply.null(),
        }
        reply.integer(i64::from(node.port));
        reply.bulk(node.id.as_bytes());
        reply.map(node.metadata.len());
        for (name, value) in &node.metadata {
            reply.bulk(name.as_bytes());
            reply.bulk(value.as_bytes());
        }
    }
    reply.into_buffer()
}

#[cfg(test)]
mod tests {
    use base::{NodeId, Slot};

    use super::*;

    #[test]
    fn the_reply_follows_slots_nodes_and_protocol() {
        let (mut kept, id) = (SlotsReply::default(), "a".repeat(40));
        for (slot, port, proto) in [
            (1, 70, Proto::Resp2),
            (1, 70, Proto::Resp3),
            (2, 70, Proto::Resp2),
            (2, 71, Proto::Resp2),
            (2, 71, Proto::Resp3),
        ] {
            let node = SlotNode {
                endpoint: Some("h".into()),
                port,
                id: NodeId::from_bytes(id.as_bytes()).unwrap(),
                metadata: Vec::new(),
            };
            let (mut shard, mut reply) =
                (ShardSlots { slots: Default::default(), nodes: vec![node] }, Reply::new(proto));
            shard.slots.insert(Slot::new(slot).unwrap());
            kept.write(vec![shard], &mut reply);
            let map = if proto == Proto::Resp3 { '%' } else { '*' };
            let expected =
                format!("*1 *3 :{slot} :{slot} *4 $1 h :{port} $40 {id} {map}0 ").replace(' ', "\r\n");
            assert_eq!(reply.as_plain(), Some(expected.as_bytes()));
        }
    }
}
