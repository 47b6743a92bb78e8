//! The state of outgoing atomic slot migrations (CLUSTER MIGRATESLOTS). The protocol is described in
//! `migration::atomic`.

use std::io;

use base::{NodeId, Slot};
use cluster::SlotSet;
use resp::Reply;
use store::{Databases, DbIndex};

use crate::client::task_channels::PromisedChannel;
use crate::migration::atomic::changes::read_record;
use crate::migration::atomic::outbox::Outbox;

/// Slots that are being migrated to another process.
struct Export {
    name: NodeId,
    outbox: Outbox,
    /// Set when the migration must stop.
    error: Option<MigrationError>,
    /// Its target is a sibling that has claimed the slots.
    is_claimed: bool,
    /// The second connection of a Redis target, until the task takes it.
    snapshot_channel: Option<PromisedChannel>,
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
    /// Adds an export.
    pub fn begin(&mut self, name: NodeId, outbox: Outbox) {
        self.running.push(Export { name, outbox, error: None, is_claimed: false, snapshot_channel: None });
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
        self.running.iter().any(|export| export.outbox.slots.contains(slot))
    }

    /// Notes that a sibling has claimed `slot`, and with it the others of its export.
    pub fn note_claim(&mut self, slot: Slot) {
        self.running.iter_mut().for_each(|export| export.is_claimed |= export.outbox.slots.contains(slot));
    }

    /// Whether that has happened to an export.
    pub fn is_claimed(&self, name: NodeId) -> bool {
        self.running.iter().any(|export| export.name == name && export.is_claimed)
    }

    /// The slots of each export.
    #[inline]
    pub fn slot_sets(&self) -> impl Iterator<Item = &SlotSet> {
        self.running.iter().map(|export| &export.outbox.slots)
    }

    /// The memory of the commands that are not sent yet, in bytes.
    pub fn buffered_bytes(&self) -> usize {
        self.running.iter().map(|export| export.outbox.buffered_bytes()).sum()
    }

    /// See [`read_record`].
    pub fn read(&mut self, keys: &Databases, db: DbIndex, record: &Reply) {
        self.running.iter_mut().for_each(|export| read_record(&mut export.outbox, keys, db, record));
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
        self.outbox(name).map(drop)
    }

    /// Whether [`Exports::check`] would fail.
    pub fn must_stop(&self, name: NodeId) -> bool {
        self.running.iter().all(|export| export.name != name || export.error.is_some())
    }

    /// The slots of an export.
    pub fn slots(&self, name: NodeId) -> Option<&SlotSet> {
        self.running.iter().find(|export| export.name == name).map(|export| &export.outbox.slots)
    }

    /// What an export still has to send.
    ///
    /// # Errors
    /// As for [`Exports::check`].
    pub fn outbox(&mut self, name: NodeId) -> Result<&mut Outbox, MigrationError> {
        let Some(export) = self.get(name) else { return Err(MigrationError::Cancelled) };
        export.error.take().map_or(Ok(&mut export.outbox), Err)
    }

    /// Where a running export keeps the second connection of its Redis target.
    pub fn snapshot_channel(&mut self, name: NodeId) -> Option<&mut Option<PromisedChannel>> {
        self.get(name).map(|export| &mut export.snapshot_channel)
    }

    fn get(&mut self, name: NodeId) -> Option<&mut Export> {
        self.running.iter_mut().find(|export| export.name == name)
    }
}
