//! Keyspace notifications: messages about changes of keys.
//!
//! Command handlers record what they did to which key (`commands::effects`); so do expiry and eviction. Events that
//! `notify-keyspace-events` selects are published here, on a channel named after the key, on one named after the event,
//! or on both. Redis notifies only the subscribers of the node itself, and so does a core. But a client of the ingress
//! port has subscribed to the whole process, so such clients of other cores receive the message too.
//!
//! Source: the page "Redis keyspace notifications".

use bytes::Bytes;
use commands::Class;
use config::notify;
use config::notify::{KEYEVENT, KEYSPACE};
use resp::IntegerText;
use store::DbIndex;

use crate::core::Core;
use crate::process::env::Env;
use crate::pubsub::cross_core::publish_to_ingress;
use crate::pubsub::deliver::publish_here;
use crate::pubsub::interests::{Audience, SiblingInterests};
use crate::pubsub::{Kind, PubSub};

/// Publishes that `event` happened to `key`, if the configuration asks for it.
pub fn notify(core: &mut Core, class: Class, event: &'static str, db: DbIndex, key: &Bytes) {
    let asked = core.env.config().keyspace.notify_keyspace_events;
    if asked & bit(class) == 0 {
        return;
    }
    let db = IntegerText::new(i64::from(db));
    if asked & KEYSPACE != 0 {
        publish_event(
            core,
            &[b"__keyspace@", db.as_bytes(), b"__:", key],
            &Bytes::from_static(event.as_bytes()),
        );
    }
    if asked & KEYEVENT != 0 {
        publish_event(core, &[b"__keyevent@", db.as_bytes(), b"__:", event.as_bytes()], key);
    }
}

fn publish_event(core: &mut Core, channel: &[&[u8]], message: &Bytes) {
    let channel = channel.concat();
    publish_here(core, Kind::Channel, &channel, message, Audience::All);
    publish_to_ingress(core, &channel, message);
}

impl PubSub {
    /// Whether events must be recorded: the configuration selects some, and there are subscribers.
    pub fn wants_events(&self, env: &Env, interests: &SiblingInterests) -> bool {
        let asked = env.config().keyspace.notify_keyspace_events;
        asked & (KEYSPACE | KEYEVENT) != 0
            && asked & !(KEYSPACE | KEYEVENT) != 0
            && (self.has_listeners() || interests.any(|wants| wants.events))
    }
}

/// The bit of a class in `notify-keyspace-events`.
fn bit(class: Class) -> u32 {
    match class {
        Class::Generic => notify::GENERIC,
        Class::String => notify::STRING,
        Class::List => notify::LIST,
        Class::Set => notify::SET,
        Class::Hash => notify::HASH,
        Class::Zset => notify::ZSET,
        Class::Expired => notify::EXPIRED,
        Class::Evicted => notify::EVICTED,
        Class::Stream => notify::STREAM,
        Class::Module => notify::MODULE,
        Class::New => notify::NEW,
        Class::Miss => notify::KEY_MISS,
    }
}
