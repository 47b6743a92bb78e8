//! Keyspace notifications: messages about changes of keys.
//!
//! Command handlers record what they did to which key (`commands::effects`); so do expiry and eviction. Events that
//! `notify-keyspace-events` selects are published here, on a channel named after the key, on one named after the event,
//! or on both. Redis notifies only the subscribers of the node itself, and so does a core. But a client of the ingress
//! port has subscribed to the whole process, so such clients of other cores receive the message too.
//!
//! Subkey notifications are the same events of hashes on four more kinds of channels, with the names of the fields.
//!
//! Source: the pages "Redis keyspace notifications" and "Redis subkey notifications".

use std::slice;

use bytes::Bytes;
use commands::Class;
use config::notify;
use config::notify::{KEYEVENT, KEYSPACE, SUBKEYEVENT, SUBKEYSPACE, SUBKEYSPACEEVENT, SUBKEYSPACEITEM};
use resp::IntegerText;
use store::DbIndex;

use crate::core::Core;
use crate::process::env::Env;
use crate::pubsub::cross_core::publish_to_ingress;
use crate::pubsub::deliver::publish_here;
use crate::pubsub::{Audience, Kind, PubSub};

const SUBKEY_CHANNELS: u32 = SUBKEYSPACE | SUBKEYEVENT | SUBKEYSPACEITEM | SUBKEYSPACEEVENT;

const CHANNELS: u32 = KEYSPACE | KEYEVENT | SUBKEY_CHANNELS;

/// Publishes that `event` happened to `key` and its `fields`, if the configuration asks for it.
pub fn notify(
    core: &mut Core,
    class: Class,
    event: &'static str,
    db: DbIndex,
    key: &Bytes,
    fields: &[Bytes],
) {
    let asked = core.env.config().keyspace.notify_keyspace_events;
    if asked & bit(class) == 0 {
        return;
    }
    let (db, event) = (IntegerText::new(i64::from(db)), &Bytes::from_static(event.as_bytes()));
    let db = db.as_bytes();
    if asked & KEYSPACE != 0 {
        publish_event(core, &[b"__keyspace@", db, b"__:", key], event);
    }
    if asked & KEYEVENT != 0 {
        publish_event(core, &[b"__keyevent@", db, b"__:", event], key);
    }
    if fields.is_empty() {
        return;
    }
    let list = with_lengths(fields);
    let list_after = |head: &[u8]| Bytes::from([head, b"|", &list].concat());
    if asked & SUBKEYSPACE != 0 {
        publish_event(core, &[b"__subkeyspace@", db, b"__:", key], &list_after(event));
    }
    if asked & SUBKEYEVENT != 0 {
        let message = list_after(&with_lengths(slice::from_ref(key)));
        publish_event(core, &[b"__subkeyevent@", db, b"__:", event], &message);
    }
    // The first line break in the name of the channel ends the key.
    if asked & SUBKEYSPACEITEM != 0 && !key.contains(&b'\n') {
        for field in fields {
            publish_event(core, &[b"__subkeyspaceitem@", db, b"__:", key, b"\n", field], event);
        }
    }
    if asked & SUBKEYSPACEEVENT != 0 {
        publish_event(core, &[b"__subkeyspaceevent@", db, b"__:", event, b"|", key], &list);
    }
}

/// Names in the form `1:a,2:bc`.
fn with_lengths(names: &[Bytes]) -> Bytes {
    let item = |name: &Bytes| [IntegerText::new(name.len() as i64).as_bytes(), b":", name].concat();
    names.iter().map(item).collect::<Vec<_>>().join(&b',').into()
}

fn publish_event(core: &mut Core, channel: &[&[u8]], message: &Bytes) {
    let channel = channel.concat();
    publish_here(core, Kind::Channel, &channel, message, Audience::All);
    publish_to_ingress(core, &channel, message);
}

/// Whether the configuration selects subkey notifications.
pub fn names_fields(env: &Env) -> bool {
    env.config().keyspace.notify_keyspace_events & SUBKEY_CHANNELS != 0
}

/// Whether a client may get the notifications of this core now.
pub fn has_event_listeners(core: &Core) -> bool {
    let has_any = || {
        core.pubsub.has_listeners()
            || core.all_cores().into_iter().any(|it| core.shared.directory.has_ingress_listeners(it))
    };
    core.pubsub.wants_events(&core.env) && has_any()
}

impl PubSub {
    /// Whether events must be recorded: the configuration selects some, and there may be subscribers. Those of the
    /// ingress can appear on another core at any moment.
    pub fn wants_events(&self, env: &Env) -> bool {
        let asked = env.config().keyspace.notify_keyspace_events;
        asked & CHANNELS != 0
            && asked & !CHANNELS != 0
            && (self.has_listeners() || env.process().has_ingress() && env.process().core_count() > 1)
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
