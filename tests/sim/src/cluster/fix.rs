//! The repair of `redis-cli --cluster fix` after all faults have ended, and the conditions that must hold afterwards.
//!
//! It closes every open slot. A migration that is open on both sides is completed, any other is cancelled. Slots
//! without an owner are not assigned, because no migration may cause them.

use base::Slot;
use cluster::{Cluster, Owner, SetSlot};

use crate::moves::KEYS;
use crate::world::World;

impl World {
    /// Closes every open slot.
    pub fn fix_slots(&mut self) {
        for slot in self.moves.touched.clone().iter() {
            self.fix_slot(slot);
        }
    }

    /// SETSLOT STABLE leaves a slot open until the other node has said that it has no keys. If the link to that node is half
    /// open, the question arrives when the link has been replaced, which takes twice the node timeout after the next ping.
    pub(crate) fn await_answers_about_keys(&mut self) -> Result<(), String> {
        let deadline = self.now + 3 * self.options.node_timeout;
        let awaits = |brain: &Cluster| brain.open_slots().any(|slot| brain.awaits_other_holder(slot));
        while self.now < deadline && !self.masters_where(awaits).is_empty() {
            self.run(self.now + 500)?;
        }
        Ok(())
    }

    fn masters_where(&self, is: impl Fn(&Cluster) -> bool) -> Vec<usize> {
        let holds = |brain: &Cluster| brain.myself().is_master() && is(brain);
        (0..self.nodes.len()).filter(|i| self.nodes[*i].cluster.as_ref().is_some_and(holds)).collect()
    }

    fn fix_slot(&mut self, slot: Slot) {
        let migrating = self.masters_where(|brain| brain.migrating_to(slot).is_some());
        let importing = self.masters_where(|brain| brain.importing_from(slot).is_some());
        let owners = self.masters_where(|brain| brain.owner(slot) == Owner::Me);
        let [owner] = owners[..] else { return };
        if migrating.is_empty() && importing.is_empty() {
            return;
        }
        let with_keys: Vec<usize> =
            self.masters_where(|_| true).into_iter().filter(|i| self.moves.count(*i, slot) > 0).collect();
        let heir = match (&migrating[..], &importing[..]) {
            ([from], [to]) if *from == owner && *to != owner => *to,
            _ => owner,
        };
        for from in with_keys.into_iter().filter(|from| *from != heir) {
            let keys: Vec<_> = KEYS
                .map(|key| (slot, key))
                .into_iter()
                .filter(|key| self.moves.keys_mut(from).remove(key))
                .collect();
            self.moves.keys_mut(heir).extend(keys);
            self.share_keys(from);
        }
        self.share_keys(heir);
        let id = self.nodes[heir].id;
        if heir != owner {
            let others = self.masters_where(|_| true).into_iter().filter(|i| *i != heir && *i != owner);
            for i in [heir, owner].into_iter().chain(others) {
                self.set_slot(i, slot, SetSlot::Node(id));
            }
        }
        for i in migrating.into_iter().chain(importing) {
            self.set_slot(i, slot, SetSlot::Stable);
        }
    }

    /// Describes an inconsistency left by migrations, if there is one. Counts the exceptions.
    pub fn wrong_after_moves(&mut self) -> Option<String> {
        for (i, node) in self.nodes.iter().enumerate() {
            let Some(brain) = node.cluster.as_ref().filter(|brain| brain.myself().is_master()) else {
                continue;
            };
            if brain.has_open_slots() {
                return Some(format!("node {i} still has open slots: {}", brain.open_slots_text()));
            }
            let served = self.moves.touched.iter().filter(|slot| brain.owner(*slot) == Owner::Me);
            for slot in served {
                let found = self.moves.count(i, slot);
                let (lacks_keys, exception) = (found < KEYS.len() as u64, self.moves.exceptions.get(&slot));
                let (all, lacking) =
                    self.outcome.moved_slots.entry(exception.unwrap_or(&"no exception")).or_default();
                (*all, *lacking) = (*all + 1, *lacking + u64::from(lacks_keys));
                if lacks_keys {
                    self.trace(|_| format!("node {i}: slot {slot} lacks keys: {exception:?}"));
                }
                if lacks_keys && exception.is_none() {
                    let who: Vec<usize> =
                        (0..self.nodes.len()).filter(|i| self.moves.count(*i, slot) > 0).collect();
                    return Some(format!(
                        "node {i} serves slot {slot} with {found} of its {} keys; nodes with keys: {who:?}",
                        KEYS.len()
                    ));
                }
            }
        }
        None
    }
}
