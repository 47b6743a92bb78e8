//! Passes changes of keys on: to WATCH, blocked clients, keyspace notifications, client-side caching and slot
//! migrations.

use std::mem;

use crate::core::Core;
use crate::keyspace::{BulkChange, ChangeKeys, KeyEvents};
use crate::migration;
use crate::process::session::SessionId;
use crate::propagation::Propagate;
use crate::pubsub::HasPublisher;
use crate::tracking::HasInvalidator;

impl KeyEvents for Core {
    fn pass_on_key_events(&mut self, actor: Option<SessionId>) {
        let selected = self.data.keys().selected();
        let expired = mem::take(&mut self.data.effects_mut().expired);
        for key in &expired {
            self.watch.expired(selected, key);
            self.migration.key_changed(selected, key);
            self.invalidator().invalidate(key, actor, true);
        }
        self.data.effects_mut().expired = expired;
        let touched = mem::take(&mut self.data.effects_mut().touched);
        for touch in &touched {
            let db = touch.db.unwrap_or(selected);
            if touch.modified {
                self.watch.written(db, &touch.key);
                self.migration.key_changed(db, &touch.key);
                self.blocked.written(&touch.key);
                self.invalidator().invalidate(&touch.key, actor, false);
            }
            if let Some((class, event)) = touch.event {
                self.publisher().notify(class, event, db, &touch.key);
            }
        }
        self.data.effects_mut().touched = touched;
    }

    fn update_event_recording(&mut self) {
        self.data.effects_mut().listening = !self.watch.is_empty()
            || !self.blocked.is_empty()
            || self.migration.has_exports()
            || self.pubsub.wants_events(&self.env, &self.interests)
            || self.tracking.is_active();
    }
}

impl ChangeKeys for Core {
    fn before_bulk_change(&mut self, change: BulkChange<'_>) {
        match change {
            BulkChange::Databases => {
                self.invalidator().invalidate_all();
                migration::fail_slot_migrations(self);
                self.blocked.all_written();
            }
            BulkChange::Slots(slots) => self.invalidator().invalidate_slots(slots),
        }
    }

    fn propagate_deletion(&mut self, words: &[&[u8]]) {
        Propagate::propagate(self, words);
    }
}
