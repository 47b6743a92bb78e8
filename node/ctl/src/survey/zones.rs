//! The availability zones of the machines.

use cluster::Place;

use super::{Group, Survey};

impl Survey {
    /// The zone that `machine` announces to the cluster. Empty if it has none, or does not answer.
    pub fn zone_of(&self, machine: &Group) -> &str {
        let mut zones = machine.nodes.iter().map(|node| self.nodes[*node].info.text("availability_zone"));
        zones.find(|zone| !zone.is_empty() && cluster::can_announce(zone)).unwrap_or_default()
    }

    /// The place of each of the `machines`.
    pub fn places(&self, machines: &[Group]) -> Vec<Place> {
        Place::of_machines(&Vec::from_iter(machines.iter().map(|machine| self.zone_of(machine))))
    }
}
