//! What the nodes say about the cluster, read from CLUSTER NODES.

use std::time::Duration;

use super::connection::Node;
use super::world::World;

/// How long the operator waits for a node before going on without it.
const PATIENCE: Duration = Duration::from_millis(100);

/// A line of CLUSTER NODES.
#[derive(Clone)]
pub struct Member {
    pub id: String,
    /// The ID of its master, if it is a replica.
    pub master: Option<String>,
    /// It is flagged as failing, or is not fully known.
    pub is_in_doubt: bool,
    pub slots: Vec<(u16, u16)>,
    /// The slots that it is migrating or importing key by key.
    pub open_slots: Vec<u16>,
    /// Those of them that it is importing.
    pub importing: Vec<u16>,
}

/// What a node knows.
#[derive(Clone)]
pub struct View {
    pub node: Node,
    pub myself: Member,
    pub others: Vec<Member>,
}

/// Whether one of the `ranges` contains `slot`.
pub fn contains(ranges: &[(u16, u16)], slot: u16) -> bool {
    ranges.iter().any(|(first, last)| (*first..=*last).contains(&slot))
}

impl Member {
    fn parse(line: &str) -> Option<Member> {
        let words: Vec<&str> = line.split(' ').collect();
        let [id, _, flags, master, _, _, _, _, slots @ ..] = &words[..] else { return None };
        let range = |word: &&str| {
            let (first, last) = word.split_once('-').unwrap_or((word, word));
            Some((first.parse().ok()?, last.parse().ok()?))
        };
        let open = |word: &&str| word.strip_prefix('[')?.split('-').next()?.parse().ok();
        Some(Member {
            id: (*id).to_owned(),
            master: (*master != "-").then(|| (*master).to_owned()),
            is_in_doubt: ["fail", "handshake", "noaddr"].iter().any(|flag| flags.contains(flag)),
            slots: slots.iter().filter_map(range).collect(),
            open_slots: slots.iter().filter_map(open).collect(),
            importing: slots.iter().filter(|word| word.contains("-<-")).filter_map(open).collect(),
        })
    }
}

impl View {
    /// Parses the reply of `node`.
    pub fn parse(node: Node, text: &str) -> Option<View> {
        let myself = Member::parse(text.lines().find(|line| line.contains("myself"))?)?;
        let others = text.lines().filter_map(Member::parse).filter(|other| other.id != myself.id).collect();
        Some(View { node, myself, others })
    }

    pub async fn of(world: &'static World, node: Node) -> Option<View> {
        let patience = PATIENCE + 4 * world.setup.fsync_delay;
        View::parse(node, kernel::timeout(patience, world.ask(node, "CLUSTER NODES")).await??.text())
    }

    pub fn is_master(&self) -> bool {
        self.myself.master.is_none()
    }

    pub fn follows(&self, master: &View) -> bool {
        self.myself.master.as_ref() == Some(&master.myself.id)
    }

    pub fn owns(&self, slot: u16) -> bool {
        contains(&self.myself.slots, slot)
    }

    /// A slot that is left with a replica, such as the predecessor of this node, is still to be claimed.
    pub fn knows_owner(&self, slot: u16) -> bool {
        self.owns(slot)
            || self.others.iter().any(|other| other.master.is_none() && contains(&other.slots, slot))
    }
}

/// The views of all cores that answer, in the cluster of a machine.
pub async fn survey(world: &'static World, machine: usize) -> Vec<View> {
    let tasks: Vec<_> =
        world.cluster_of(machine).into_iter().map(|node| kernel::spawn(View::of(world, node))).collect();
    let mut views = Vec::new();
    for task in tasks {
        views.extend(task.await);
    }
    views
}
