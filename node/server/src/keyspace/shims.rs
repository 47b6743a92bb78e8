//! The former methods of the core, until their callers use the new functions.

use crate::core::Core;
use crate::keyspace::KeyEvents;
use crate::process::session::SessionId;

#[allow(dead_code)]
impl Core {
    #[deprecated = "keys: import keyspace::KeyEvents; this shim then goes"]
    #[inline(always)]
    pub fn notify_key_events(&mut self, actor: Option<SessionId>) {
        KeyEvents::notify_key_events(self, actor)
    }

    #[deprecated = "keys: import keyspace::KeyEvents; this shim then goes"]
    #[inline(always)]
    pub fn update_event_recording(&mut self) {
        KeyEvents::update_event_recording(self)
    }
}
