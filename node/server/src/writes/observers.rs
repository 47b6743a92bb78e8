//! Tells the subjects that observe keys about their changes.

use std::mem;

use base::Slot;
use cluster::SlotSet;
use store::DbIndex;

use crate::core::Core;
use crate::keyspace::watch::WatchedKey;
use crate::process::session::SessionId;
use crate::{migration, pubsub, tracking};

impl Core {
    /// The work of [`Core::notify_key_events`] when there are changes.
    pub fn pass_on_key_events(&mut self, actor: Option<SessionId>) {
        let selected = self.data.keys().selected();
        let expired = mem::take(&mut self.data.effects_mut().expired);
        for key in &expired {
            self.watch.expired(selected, key);
            self.blocked.written(key);
            tracking::invalidate(self, key, actor, true);
        }
        self.data.effects_mut().expired = expired;
        let touched = mem::take(&mut self.data.effects_mut().touched);
        for touch in &touched {
            let db = touch.db.unwrap_or(selected);
            if touch.modified {
                self.watch.written(db, &touch.key);
                self.blocked.written(&touch.key);
                tracking::invalidate(self, &touch.key, actor, false);
            }
            if let Some((class, event)) = touch.event.filter(|_| !self.migration.hides_key(&touch.key)) {
                pubsub::notify(self, class, event, db, &touch.key, &touch.fields);
            }
        }
        self.data.effects_mut().touched = touched;
    }

    /// Decides again whether changes of single keys must be recorded, after an observer has come or gone.
    pub fn update_event_recording(&mut self) {
        let notifies = self.pubsub.wants_events(&self.env);
        self.data.effects_mut().names_fields = notifies && pubsub::names_fields(&self.env);
        self.data.effects_mut().listening =
            !self.watch.is_empty() || !self.blocked.is_empty() || notifies || self.tracking.is_active();
    }

    /// Tells the observers of keys about a change before it is made.
    pub fn before_bulk_change(&mut self, change: BulkChange<'_>) {
        match change {
            BulkChange::Databases => {
                tracking::invalidate_all(self);
                migration::fail_slot_migrations(self);
                self.blocked.all_written();
            }
            BulkChange::Slots(slots) => tracking::invalidate_slots(self, slots),
        }
    }

    /// Passes the recorded changes on. `actor` is the client that made them, if any.
    #[inline(always)]
    pub fn notify_key_events(&mut self, actor: Option<SessionId>) {
        let effects = self.data.effects();
        if !effects.touched.is_empty() || !effects.expired.is_empty() {
            self.pass_on_key_events(actor);
        }
    }
}

/// Adds `key` to the keys that `session` watches.
pub fn watch_key(core: &mut Core, session: SessionId, db: DbIndex, slot: Slot, key: &[u8]) {
    core.watch.add(session, WatchedKey::new(&core.data, db, slot, key, core.env.now_ms()));
    core.update_event_recording();
}

/// Counts the keys of `slot` that are missing here as changed, because their writes may go to another core.
pub fn invalidate_missing_keys(core: &mut Core, slot: Slot) {
    core.watch.missing_written(core.data.keys(), slot);
    tracking::invalidate_reads_in(core, slot);
}

/// The same for all keys of `slots`, which this core no longer has.
pub fn invalidate_released_keys(core: &mut Core, slots: &[Slot]) {
    core.watch.slots_written(&slots.iter().copied().collect());
    slots.iter().for_each(|slot| tracking::invalidate_reads_in(core, *slot));
}

/// Ends the watches of `session` on this core. Returns whether one of the keys has changed.
pub fn end_watches(core: &mut Core, session: SessionId) -> bool {
    let changed = core.watch.has_changed(&core.env, &core.cluster, &core.data, session);
    core.watch.forget(session);
    core.update_event_recording();
    changed
}

/// A change of many keys at once, for which no events of single keys are recorded.
pub enum BulkChange<'a> {
    /// Databases are flushed or swapped.
    Databases,
    /// These slots leave the core.
    Slots(&'a SlotSet),
}
