//! The incoming atomic slot migrations. The protocol is described in `migration::atomic`.

use base::{NodeId, Slot};
use cluster::SlotSet;

use crate::process::session::SessionId;

/// Slots whose keys another node is sending.
pub struct Import {
    /// The ID of the migration.
    pub name: NodeId,
    /// The node that owns the slots.
    pub source: NodeId,
    pub slots: SlotSet,
    /// The connection of the source.
    pub sender: SessionId,
}

/// All imports of a core.
#[derive(Default)]
pub struct Imports(Vec<Import>);

impl Imports {
    pub fn add(&mut self, import: Import) {
        self.0.push(import);
    }

    /// Removes an import for which `is_over` holds.
    pub fn take(&mut self, is_over: impl Fn(&Import) -> bool) -> Option<Import> {
        self.0.iter().position(is_over).map(|at| self.0.remove(at))
    }

    /// The import that `sender` feeds, unless it has ended.
    pub fn of(&self, sender: SessionId) -> Option<&Import> {
        self.0.iter().find(|import| import.sender == sender)
    }

    /// Whether `slot` is being imported.
    pub fn contains(&self, slot: Slot) -> bool {
        self.0.iter().any(|import| import.slots.contains(slot))
    }

    /// The slots that are being imported.
    pub fn slots(&self) -> impl Iterator<Item = Slot> {
        self.0.iter().flat_map(|import| import.slots.iter())
    }
}
