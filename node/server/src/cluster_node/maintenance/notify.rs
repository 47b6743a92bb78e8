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
//! - go-redis takes any push to a subscriber for a message, and fails. So a subscription turns them off.
//! - Jedis rejects a push without `shards`, a JSON array of names.

use std::collections::BTreeMap;

use base::Slot;
use cluster::{ClientTransport, Cluster, Node, NodeIndex, Owner, SlotSet};
use resp::{Proto, Reply};

use crate::cluster_node::maintenance::Maintenance;
use crate::core::Core;
use crate::process::random_u64;
use crate::process::session::SessionId;

/// Time between checks of the slots, ms. A client may fetch the whole slot map for each SMIGRATED.
const CHECK_MS: u64 = 1000;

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

/// What clients must be told about slots that leave this node.
#[derive(Debug, PartialEq, Eq)]
pub struct SlotMoves {
    /// The ranges of slots that have begun to move.
    begun: Option<String>,
    /// A move has ended, and these nodes have got these ranges. The list is empty if the move failed.
    ended: Option<Vec<(NodeIndex, String)>>,
}

impl Maintenance {
    /// Finds the slots that have left for other shards since the last check, or are on their way. `has_exports` says
    /// whether `is_exporting` holds for any slot.
    pub fn check_slots(
        &mut self,
        cluster: &Cluster,
        now: u64,
        has_exports: bool,
        is_exporting: impl Fn(Slot) -> bool,
    ) -> Option<SlotMoves> {
        if self.clients.is_empty() || now < self.next_check {
            return None;
        }
        self.next_check = now + CHECK_MS;
        let myself = cluster.myself();
        if self.slots == myself.slots && !has_exports && !self.migrating {
            return None;
        }
        let (mut affected, mut moved) = (SlotSet::default(), BTreeMap::<NodeIndex, SlotSet>::new());
        for slot in std::mem::replace(&mut self.slots, myself.slots.clone()).iter() {
            match cluster.owner(slot) {
                Owner::Node(to) if myself.master != Some(to) => _ = moved.entry(to).or_default().insert(slot),
                Owner::Me if is_exporting(slot) => {}
                _ => continue,
            }
            affected.insert(slot);
        }
        let begins = !self.migrating && !affected.is_empty();
        let ends = !moved.is_empty() || (self.migrating && affected.is_empty());
        self.migrating = moved.is_empty() && !affected.is_empty();
        (begins || ends).then(|| SlotMoves {
            begun: begins.then(|| ranges(&affected)),
            ended: ends.then(|| moved.iter().map(|(to, slots)| (*to, ranges(slots))).collect()),
        })
    }

    /// Turns the notifications for `session` on or off.
    pub(super) fn switch_notices(&mut self, cluster: &Cluster, session: SessionId, on: bool) {
        match on {
            true => self.subscribe(session, cluster),
            false => self.unsubscribe(session),
        }
    }
}

/// Tells that the pause of a manual failover begins or ends.
pub fn notify_of_failover(core: &mut Core, begins: bool) {
    if std::mem::replace(&mut core.maintenance.failing_over, begins) == begins {
        return;
    }
    let seconds = core.env.config().cluster.manual_failover_timeout.div_ceil(1000) as i64;
    notify_of_maintenance(core, |cluster, _, push| {
        if begins {
            push.begin("FAILING_OVER", 2).integer(seconds);
        } else {
            push.begin("FAILED_OVER", 1);
        }
        write_shards(cluster, &mut push.reply);
    });
}

/// Tells what [`Maintenance::check_slots`] has found.
pub fn notify_of_slot_moves(core: &mut Core, moves: SlotMoves) {
    if let Some(slots) = moves.begun {
        notify_of_maintenance(core, |_, _, push| push.begin("SMIGRATING", 1).bulk(slots.as_bytes()));
    }
    if let Some(moved) = moves.ended {
        notify_of_maintenance(core, |cluster, transport, push| write_moves(cluster, &moved, transport, push));
    }
}

/// Pushes what `write` writes for each client.
fn notify_of_maintenance(core: &mut Core, write: impl Fn(&Cluster, ClientTransport, &mut Push)) {
    let id = (random_u64() >> 12) as i64; // JavaScript's numbers have 53 bits.
    for session in core.maintenance.clients.iter().copied() {
        let mut push = Push { id, reply: Reply::new(Proto::Resp3) };
        write(
            &core.cluster,
            core.clients.of(session).map(|client| client.transport()).unwrap_or_default(),
            &mut push,
        );
        core.clients.push_to_client(&core.env, &mut core.telemetry, session, |reply| {
            // After HELLO 2 the client would take it for a reply.
            if reply.proto == Proto::Resp3 {
                reply.append(&push.reply);
            }
        });
    }
}

fn write_shards(cluster: &Cluster, reply: &mut Reply) {
    reply.bulk(format!("[\"{}\"]", cluster.myself().shard_id).as_bytes());
}

fn write_moves(
    cluster: &Cluster,
    moved: &[(NodeIndex, String)],
    transport: ClientTransport,
    push: &mut Push,
) {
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
        return write_shards(cluster, push.begin("MIGRATED", 1));
    }
    let reply = push.begin("SMIGRATED", 1);
    reply.array(moves.len());
    for words in moves {
        reply.array(words.len());
        words.iter().for_each(|word| reply.bulk(word.as_bytes()));
    }
}

fn ranges(slots: &SlotSet) -> String {
    let text = |(first, last)| if first == last { format!("{first}") } else { format!("{first}-{last}") };
    slots.ranges().into_iter().map(text).collect::<Vec<_>>().join(",")
}
