//! Maintenance notifications: RESP3 pushes by which clients relax their timeouts and update their slot maps.
//!
//! ```text
//! FAILING_OVER id seconds shards   FAILED_OVER id shards
//! SMIGRATING id "0-99,105"         SMIGRATED id [["from:port" "to:port" "0-99,105"] ...], or MIGRATED id shards
//! ```
//!
//! The details follow from what clients do with them:
//!
//! - They count beginnings and ends, so these come in pairs, also if a move fails.
//! - They drop an ID that they have seen from any node, so IDs are random.
//! - node-redis fails on SMIGRATED to a node that it knows as a replica, so a failover is not told as a move of slots.
//! - It and redis-py split an address at every colon, so moves with IPv6 addresses are left to MOVED.
//! - go-redis rejects SMIGRATED without a move. All take MIGRATED as the end instead.
//! - Jedis rejects a push without `shards`, a JSON array of names.

use std::collections::BTreeMap;

use cluster::{ClientTransport, Node, NodeIndex, Owner, SlotSet};
use resp::{Proto, Reply};

use crate::core::Core;
use crate::process::random_u64;
use crate::process::session::SessionId;

/// Time between looks at the slots, ms. A client may fetch the whole slot map for each SMIGRATED.
const LOOK_MS: u64 = 1000;

/// A notification for one client.
struct Push {
    id: i64,
    reply: Reply,
}

impl Push {
    /// Writes the name and the ID. `fields` further elements must follow.
    fn begin(&mut self, name: &str, fields: usize) -> &mut Reply {
        self.reply.push(2 + fields);
        self.reply.bulk(name.as_bytes());
        self.reply.integer(self.id);
        &mut self.reply
    }
}

impl Core {
    /// Sends maintenance notifications to `session` from now on.
    pub fn start_maintenance_notifications(&mut self, session: SessionId) {
        let maintenance = &mut self.maintenance;
        if maintenance.clients.is_empty() {
            (maintenance.slots, maintenance.migrating) = (self.cluster.myself().slots.clone(), false);
        }
        maintenance.clients.insert(session);
    }

    /// Tells that the pause of a manual failover begins or ends.
    #[deprecated = "cluster: use cluster_node::notify_of_failover(core, begins)"]
    pub fn notify_of_failover(&mut self, begins: bool) {
        if std::mem::replace(&mut self.maintenance.failing_over, begins) == begins {
            return;
        }
        let seconds = self.env.config().cluster.manual_failover_timeout.div_ceil(1000) as i64;
        self.notify_of_maintenance(|core, _, push| {
            if begins {
                push.begin("FAILING_OVER", 2).integer(seconds);
            } else {
                push.begin("FAILED_OVER", 1);
            }
            core.write_shards(&mut push.reply);
        });
    }

    fn write_shards(&self, reply: &mut Reply) {
        reply.bulk(format!("[\"{}\"]", self.cluster.myself().shard_id).as_bytes());
    }

    /// Tells of slots that have left for other shards since the last look, or are on their way.
    #[deprecated = "cluster: use cluster_node::notify_of_slot_moves(core, now)"]
    pub fn notify_of_slot_moves(&mut self, now: u64) {
        let (maintenance, cluster) = (&mut self.maintenance, &self.cluster);
        if maintenance.clients.is_empty() || now < maintenance.next_look {
            return;
        }
        maintenance.next_look = now + LOOK_MS;
        let (myself, exports) = (cluster.myself(), &self.migration.exports);
        if maintenance.slots == myself.slots && exports.is_empty() && !maintenance.migrating {
            return;
        }
        let (mut affected, mut moved) = (SlotSet::default(), BTreeMap::<NodeIndex, SlotSet>::new());
        for slot in std::mem::replace(&mut maintenance.slots, myself.slots.clone()).iter() {
            match cluster.owner(slot) {
                Owner::Node(to) if myself.master != Some(to) => _ = moved.entry(to).or_default().insert(slot),
                Owner::Me if exports.holds_slot(slot) => {}
                _ => continue,
            }
            affected.insert(slot);
        }
        let begins = !maintenance.migrating && !affected.is_empty();
        let ends = !moved.is_empty() || (maintenance.migrating && affected.is_empty());
        maintenance.migrating = moved.is_empty() && !affected.is_empty();
        if begins {
            let slots = ranges(&affected);
            self.notify_of_maintenance(|_, _, push| push.begin("SMIGRATING", 1).bulk(slots.as_bytes()));
        }
        if ends {
            let moved: Vec<_> = moved.iter().map(|(to, slots)| (*to, ranges(slots))).collect();
            self.notify_of_maintenance(|core, transport, push| core.write_moves(&moved, transport, push));
        }
    }

    fn write_moves(&self, moved: &[(NodeIndex, String)], transport: ClientTransport, push: &mut Push) {
        let cluster = &self.cluster;
        let address = |node: &Node| {
            let (host, port) = cluster.endpoint(node, transport);
            (!host.is_empty() && !host.contains([':', '?'])).then(|| format!("{host}:{port}"))
        };
        let moves: Vec<[String; 3]> = moved
            .iter()
            .filter_map(|(to, slots)| {
                Some([address(cluster.myself())?, address(cluster.node(*to)?)?, slots.clone()])
            })
            .collect();
        if moves.is_empty() {
            return self.write_shards(push.begin("MIGRATED", 1));
        }
        let reply = push.begin("SMIGRATED", 1);
        reply.array(moves.len());
        for words in moves {
            reply.array(words.len());
            words.iter().for_each(|word| reply.bulk(word.as_bytes()));
        }
    }

    /// Pushes what `write` writes for each client.
    fn notify_of_maintenance(&mut self, write: impl Fn(&Core, ClientTransport, &mut Push)) {
        let id = (random_u64() >> 12) as i64; // JavaScript's numbers have 53 bits.
        for session in self.maintenance.clients.clone() {
            let mut push = Push { id, reply: Reply::new(Proto::Resp3) };
            write(
                self,
                self.client_of(session).map(|client| client.transport()).unwrap_or_default(),
                &mut push,
            );
            self.push_to_client(session, |reply| {
                // After HELLO 2 the client would take it for a reply.
                if reply.proto == Proto::Resp3 {
                    reply.append(&push.reply);
                }
            });
        }
    }
}

fn ranges(slots: &SlotSet) -> String {
    let text = |(first, last)| if first == last { format!("{first}") } else { format!("{first}-{last}") };
    slots.ranges().into_iter().map(text).collect::<Vec<_>>().join(",")
}
