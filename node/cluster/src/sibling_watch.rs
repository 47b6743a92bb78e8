//! Finds cores of this process that have stalled.
//!
//! Each message wakes a core, and signs of life between all pairs would cost the square of their number. So the cores
//! form a ring in the order of their IDs, and each sends to the next. Whichever cores stall, some running one misses its
//! predecessor. It starts a *roll call*: while that lasts, all send to all, and each suspects those that stay silent.
//!
//! A process that has all votes is one server, and a core of it that nothing could replace is only slow. To flag it would
//! take all keys down, and end the waits of all blocked clients.

use base::probe::{self, Mark};

use crate::node::NodeIndex;
use crate::siblings::SiblingMessage;
use crate::state::Cluster;

/// Time between signs of life, ms; a quarter of the node timeout if that is less.
const PERIOD_MS: u64 = 1000;
/// After how many periods a sign of life is late.
const LATE_PERIODS: u64 = 2;
/// How long a roll call lasts unless it is repeated, ms.
const ROLL_CALL_MS: u64 = 3 * PERIOD_MS;

/// Times in ms since 1970.
#[derive(Debug, Default)]
pub(crate) struct SiblingWatch {
    next_sign: u64,
    roll_call_ends: u64,
    /// During a roll call: when the ring was last known to be whole. Silence counts from then.
    whole_at: u64,
}

impl Cluster {
    pub(crate) fn sign_period(&self) -> u64 {
        PERIOD_MS.min(self.config.node_timeout / 4)
    }

    /// Starts or prolongs this node's part in a roll call.
    pub(crate) fn join_roll_call(&mut self, now: u64) {
        let whole_at = now.saturating_sub(LATE_PERIODS * self.sign_period());
        let watch = &mut self.siblings.watch;
        if now >= watch.roll_call_ends {
            (watch.whole_at, watch.next_sign, self.next_tick) = (whole_at, now, self.next_tick.min(now));
        }
        watch.roll_call_ends = now + ROLL_CALL_MS;
    }

    /// Called at every tick with the siblings in this cluster, of which `place` are before this node.
    pub(crate) fn watch_siblings(&mut self, present: &[NodeIndex], place: usize, now: u64) {
        if present.is_empty() {
            return;
        }
        let previous = &self.nodes[present[(place + present.len() - 1) % present.len()]];
        let calls = now > previous.data_received + LATE_PERIODS * self.sign_period()
            || present.iter().any(|node| self.nodes[*node].is_unreachable())
            || self.awaits_contact_with_all();
        if calls {
            self.join_roll_call(now);
        }
        let in_roll_call = now < self.siblings.watch.roll_call_ends;
        let sends = now >= self.siblings.watch.next_sign;
        if sends {
            self.siblings.watch.next_sign = now + self.sign_period();
        }
        let whole_at = if in_roll_call { self.siblings.watch.whole_at } else { now };
        let next = present[place % present.len()];
        for &node in present {
            // A replica judges the age of its data by what it hears from its master.
            if sends && (in_roll_call || node == next || self.nodes[node].master == Some(self.me)) {
                self.send_to_sibling(
                    node,
                    if calls { SiblingMessage::RollCall } else { SiblingMessage::Alive },
                );
            }
            self.check_sibling(node, whole_at, now);
        }
    }

    fn is_only_slow(&self, sibling: NodeIndex) -> bool {
        self.is_irreplaceable(sibling) && self.process_votes() == self.size()
    }

    fn check_sibling(&mut self, node: NodeIndex, whole_at: u64, now: u64) {
        if self.nodes[node].address.ip.is_empty() {
            self.nodes[node].address.ip = self.myself().address.ip.clone();
        }
        let row = &self.nodes[node];
        let alive_at = if row.is_unreachable() { row.data_received } else { row.data_received.max(whole_at) };
        if now > alive_at + self.config.node_timeout && !self.is_only_slow(node) {
            self.suspect(node, now);
        } else {
            if now > alive_at + self.config.node_timeout {
                probe::mark(Mark::SlowCoreIsAwaited);
            }
            self.nodes[node].pong_received = now;
            self.reachable_again(node, now);
        }
    }
}
