//! Replies that are written in parts, so that the server can serve other clients in between.
//!
//! A handler writes the first part, which nearly always is the whole reply, and leaves the rest in its effects. The value
//! is that of the command's first key. It must not change until the reply is complete.

use std::fmt;

use resp::Reply;
use store::{EntryRef, ValueType};

use crate::ctx::Settings;

/// The number of bytes that a handler writes at once, which takes about a millisecond.
pub(crate) const FIRST_PART: usize = 512 * 1024;

/// Writes until the reply has about the given length. Returns whether it is complete.
type Write = dyn FnMut(EntryRef<'_>, &mut Reply, usize) -> bool;

/// The rest of a reply.
pub struct LongReply(Box<Write>);

impl LongReply {
    /// Writes the first part of a reply about `value` and returns the rest, if there is one. For `write` see [`Write`].
    #[inline]
    pub(crate) fn begin<K: ValueType>(
        value: &K,
        reply: &mut Reply,
        settings: &Settings,
        mut write: impl FnMut(&K, &mut Reply, usize) -> bool + 'static,
    ) -> Option<LongReply> {
        if write(value, reply, reply.len() + settings.first_part) {
            return None;
        }
        Some(LongReply::new(move |entry, reply, end| {
            write(entry.get().expect("the value has not changed"), reply, end)
        }))
    }

    pub(crate) fn new(write: impl FnMut(EntryRef<'_>, &mut Reply, usize) -> bool + 'static) -> LongReply {
        LongReply(Box::new(write))
    }

    /// Writes about `bytes` more. Returns whether the reply is complete.
    pub fn write(&mut self, entry: EntryRef<'_>, reply: &mut Reply, bytes: usize) -> bool {
        self.0(entry, reply, reply.len().saturating_add(bytes))
    }
}

impl fmt::Debug for LongReply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LongReply")
    }
}
