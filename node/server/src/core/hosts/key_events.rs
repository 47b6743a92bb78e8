//! Passes changes of keys on: to WATCH, blocked clients, keyspace notifications, client-side caching and slot
//! migrations.
//!
//! Commands, expiry and eviction all record their changes in `commands::Effects`. They record single keys only while
//! something needs them. Otherwise all this costs one branch.

use crate::core::Core;
use crate::keyspace::KeyEvents;
use crate::process::session::SessionId;

impl Core {
    /// Passes the recorded changes on. `actor` is the client that made them, if any.
    #[inline(always)]
    pub fn notify_key_events(&mut self, actor: Option<SessionId>) {
        if !self.data.effects.touched.is_empty() || !self.data.effects.expired.is_empty() {
            self.pass_on_key_events(actor);
        }
    }

    fn pass_on_key_events(&mut self, actor: Option<SessionId>) {
        let selected = self.data.keys.selected();
        let expired = std::mem::take(&mut self.data.effects.expired);
        for key in &expired {
            self.watch.expired(selected, key);
            self.migration.exports.key_changed(selected, key);
            self.invalidate(key, actor, true);
        }
        self.data.effects.expired = expired;
        let touched = std::mem::take(&mut self.data.effects.touched);
        for touch in &touched {
            let db = touch.db.unwrap_or(selected);
            if touch.modified {
                self.watch.written(db, &touch.key);
                self.migration.exports.key_changed(db, &touch.key);
                self.blocked.written(&touch.key);
                self.invalidate(&touch.key, actor, false);
            }
            if let Some((class, event)) = touch.event {
                self.notify(class, event, db, &touch.key);
            }
        }
        self.data.effects.touched = touched;
    }

    /// Updates whether changes of single keys must be recorded.
    pub fn update_event_recording(&mut self) {
        self.data.effects.listening = !self.watch.is_empty()
            || !self.blocked.is_empty()
            || !self.migration.exports.is_empty()
            || self.wants_events()
            || self.tracking.is_active();
    }
}

impl KeyEvents for Core {
    fn notify_key_events(&mut self, actor: Option<SessionId>) {
        Core::notify_key_events(self, actor)
    }
    fn update_event_recording(&mut self) {
        Core::update_event_recording(self)
    }
}
