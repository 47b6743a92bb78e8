//! The state of outgoing atomic slot migrations (CLUSTER MIGRATESLOTS). The protocol is described in
//! `migration::atomic`.
//!
//! Writes during a migration are not forwarded as commands. Each export records the written keys, and its task sends
//! their current values.

use std::collections::HashSet;
use std::io;

use base::{NodeId, Slot, key_slot};
use bytes::Bytes;
use cluster::SlotSet;
use commands::Args;
use commands::table::{Command, Group};
use store::DbIndex;

/// Slots that are being migrated to another process.
struct Export {
    name: NodeId,
    slots: SlotSet,
    /// Keys that were written and must be sent (again).
    dirty: HashSet<(DbIndex, Bytes)>,
    /// Set when the migration must stop.
    error: Option<MigrationError>,
}

/// Why a migration did not complete.
pub enum MigrationError {
    Cancelled,
    Failed(String),
}

impl From<io::Error> for MigrationError {
    fn from(error: io::Error) -> MigrationError {
        MigrationError::Failed(match error.kind() {
            io::ErrorKind::Other => error.to_string(),
            _ => format!("Connection to target failed: {error}"),
        })
    }
}

/// The final state and the message in the log, for a migration that ends with `outcome`.
pub fn final_state(outcome: Result<(), MigrationError>) -> (&'static str, String) {
    match outcome {
        Ok(()) => ("success", String::new()),
        Err(MigrationError::Cancelled) => ("cancelled", String::new()),
        Err(MigrationError::Failed(why)) => ("failed", why),
    }
}

/// All exports of a core.
#[derive(Default)]
pub struct Exports {
    running: Vec<Export>,
    /// Memory of the keys that the process has twice, because they are being copied to a sibling, in bytes.
    pub(in crate::migration) duplicated_bytes: u64,
}

impl Exports {
    /// Adds an export of `slots`.
    pub fn begin(&mut self, name: NodeId, slots: SlotSet) {
        self.running.push(Export { name, slots, dirty: HashSet::new(), error: None });
    }

    /// Removes an export.
    pub fn end(&mut self, name: NodeId) {
        self.running.retain(|export| export.name != name);
    }

    pub fn is_empty(&self) -> bool {
        self.running.is_empty()
    }

    /// Whether `slot` is being exported.
    pub fn holds_slot(&self, slot: Slot) -> bool {
        self.running.iter().any(|export| export.slots.contains(slot))
    }

    /// Records that `key` was written or deleted.
    pub fn key_changed(&mut self, db: DbIndex, key: &Bytes) {
        if self.running.is_empty() {
            return;
        }
        let slot = key_slot(key);
        for export in self.running.iter_mut().filter(|export| export.slots.contains(slot)) {
            export.dirty.insert((db, key.clone()));
        }
    }

    /// Records the keys of a command that has changed something. Changes of consumer groups, such as that of XACK,
    /// report no key: they do not count for WATCH.
    pub fn command_wrote(&mut self, db: DbIndex, command: &Command, args: &Args<'_>) {
        if !self.running.is_empty() && command.group == Group::Stream {
            let _ = command.each_key(args, &mut |i| self.key_changed(db, &Bytes::copy_from_slice(args[i])));
        }
    }

    /// Fails all exports.
    pub fn fail_all(&mut self, why: &str) {
        self.running.iter_mut().for_each(|export| {
            export.error.get_or_insert(MigrationError::Failed(why.into()));
        });
    }

    /// Makes all exports stop. Returns whether there were any.
    pub fn cancel_all(&mut self) -> bool {
        self.running.iter_mut().for_each(|export| export.error = Some(MigrationError::Cancelled));
        !self.running.is_empty()
    }

    /// Cancels one export. Returns whether it exists.
    pub fn cancel(&mut self, name: NodeId) -> bool {
        self.get(name).map(|export| export.error = Some(MigrationError::Cancelled)).is_some()
    }

    /// Fails if an export was cancelled or has failed.
    ///
    /// # Errors
    /// The reason.
    pub fn check(&mut self, name: NodeId) -> Result<(), MigrationError> {
        let Some(export) = self.get(name) else { return Err(MigrationError::Cancelled) };
        export.error.take().map_or(Ok(()), Err)
    }

    /// Whether [`Exports::check`] would fail.
    pub fn must_stop(&self, name: NodeId) -> bool {
        self.running.iter().all(|export| export.name != name || export.error.is_some())
    }

    /// The slots of an export.
    pub fn slots(&self, name: NodeId) -> Option<&SlotSet> {
        self.running.iter().find(|export| export.name == name).map(|export| &export.slots)
    }

    /// Takes the keys that were written since the last call.
    pub fn take_dirty(&mut self, name: NodeId) -> HashSet<(DbIndex, Bytes)> {
        self.get(name).map(|export| std::mem::take(&mut export.dirty)).unwrap_or_default()
    }

    fn get(&mut self, name: NodeId) -> Option<&mut Export> {
        self.running.iter_mut().find(|export| export.name == name)
    }
}
