//! A core whose `nodes.conf` was lost or replaced becomes again the node that its siblings know at its address.
//!
//! With a new ID it would own no slots and drop its keys, and its slots would belong to a node that never answers. But
//! each core's file describes the whole cluster, so the file of a sibling, the *witness*, has all that is needed.

use std::cmp::Reverse;

use base::NodeId;

use crate::node::{Flags, Node};
use crate::random::Random;
use crate::state::Cluster;
use crate::voting::UsedEpochs;

/// What a start has found in the folder of a core.
#[derive(Debug, Clone, Copy)]
pub struct Found {
    /// A `nodes.conf`.
    pub state: bool,
    /// Its data, as far as the process has stored any.
    pub data: bool,
}

/// Gives the `cores` of a process their former IDs, roles and slots back. Returns the numbers of those that it changed.
pub fn restore_identities(cores: &mut [Cluster], found: &[Found], now: u64) -> Vec<usize> {
    let ids: Vec<NodeId> = cores.iter().map(Cluster::my_id).collect();
    let credit = |i: &usize| {
        let core = &cores[*i];
        let known = ids.iter().filter(|id| core.find_node(**id).is_some()).count();
        (core.has_stored_ports(), known, core.nodes.len(), core.current_epoch, Reverse(*i))
    };
    let Some(witness) = (0..cores.len()).filter(|i| found[*i].state).max_by_key(credit) else {
        return Vec::new();
    };
    let mut restored = Vec::new();
    for i in (0..cores.len()).filter(|i| *i != witness) {
        let Some(former) = cores[witness].stranger_at(&cores[i], &ids) else { continue };
        // As an empty master it would empty its replicas, of which one takes over instead.
        let is_emptied = !found[i].data && former.is_voter() && !former.replicas.is_empty();
        let is_foreign = cores[witness].has_stored_ports() && !cores[i].has_stored_ports();
        let is_lost =
            !found[i].state || is_foreign || (former.has_role() && cores[witness].can_spare(&cores[i]));
        if is_lost && !is_emptied {
            let (former, random) = (former.id, Random::from_number(cores[i].random.next()));
            cores[i] = cores[witness].view_of(former, &cores[i], random, now);
            restored.push(i);
        }
    }
    for &i in &restored {
        reopen_slots(cores, i, now);
    }
    // The ID that a core has had in between, unless it is that of a node elsewhere.
    for &i in &restored {
        let ports = cores[i].myself().address.ports;
        let is_spare = |node: &Node| node.address.ports == ports && !node.has_role();
        for core in cores.iter_mut().filter(|core| core.find_node(ids[i]).is_some_and(is_spare)) {
            // An error means that it is this core's master.
            let _ = core.forget(ids[i].as_str(), now);
        }
    }
    restored
}

/// Gives the restored core `i` its half of the slots that its siblings are moving to or from it, key by key.
fn reopen_slots(cores: &mut [Cluster], i: usize, now: u64) {
    let (id, mut text) = (cores[i].my_id(), String::new());
    for core in cores.iter().filter(|core| core.myself().is_master()) {
        for (moves, sign) in [(&core.slots.importing, '>'), (&core.slots.migrating, '<')] {
            let slots = moves.iter().filter(|(_, other)| core.nodes[**other].id == id);
            text.extend(slots.map(|(slot, _)| format!("{slot}{sign}{},", core.my_id())));
        }
    }
    if !text.is_empty() {
        cores[i].load_open_slots(&text, now).expect("the text is well formed");
        cores[i].save_config(now);
    }
}

impl Cluster {
    /// Whether its file was written by a node with the ports that it has now.
    fn has_stored_ports(&self) -> bool {
        self.stored_address.ports == self.myself().address.ports
    }

    /// The node at the address of the sibling `core`, if it has none of the cores' `ids`.
    fn stranger_at(&self, core: &Cluster, ids: &[NodeId]) -> Option<&Node> {
        // The process may have had other ports and another IP address when the file was written.
        let distance = core.myself().address.ports.bus.wrapping_sub(self.myself().address.ports.bus);
        let bus = self.stored_address.ports.bus.wrapping_add(distance);
        let is_there = |node: &&Node| {
            node.address.ports.bus == bus
                && (node.address.ip.is_empty() || node.address.ip == self.stored_address.ip)
        };
        self.nodes()
            .filter(is_there)
            .filter(|node| !ids.contains(&node.id))
            .max_by_key(|node| node.has_role())
    }

    /// Whether the ID of the sibling `core` stands for nothing, in this cluster or in one with other processes.
    fn can_spare(&self, core: &Cluster) -> bool {
        let is_known =
            |node: &Node| self.nodes().any(|known| known.id == node.id || known.address == node.address);
        !self.find_node(core.my_id()).is_some_and(Node::has_role)
            && core.nodes().all(|node| node.is_myself() || is_known(node))
    }

    /// The state of the sibling `core` as the node `id`, made of what this node knows.
    fn view_of(&self, id: NodeId, core: &Cluster, random: Random, now: u64) -> Cluster {
        let mut view = Cluster::load(&self.nodes_conf(), self.config.clone(), random, now)
            .expect("a node reads what it writes");
        view.effects.clear();
        view.nodes[view.me].flags.set(Flags::MYSELF, false);
        view.me = view.nodes.find(id).expect("it is one of the known nodes");
        let myself = &mut view.nodes[view.me];
        myself.flags = myself.flags.with(Flags::MYSELF).without(Flags::FAIL.with(Flags::PFAIL));
        myself.ping_sent = 0;
        view.config = core.config.clone();
        view.update_myself();
        view.slots.close_all();
        // This node may have heard of a failover before it has heard the claim of the new master.
        if let Some(master) = view.myself().master {
            for slot in view.myself().slots.iter().collect::<Vec<_>>() {
                view.slots.rebind(&mut view.nodes, slot, master);
            }
        }
        // It may have voted in any epoch so far.
        view.last_vote_epoch = view.current_epoch;
        view.used_epochs = UsedEpochs::up_to(view.current_epoch);
        view.log_warning(format!(
            "Node configuration restored from the configuration of node {} of this process, I'm {id}",
            self.my_id()
        ));
        view.save_config(now);
        view
    }
}
