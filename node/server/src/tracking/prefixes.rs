//! Broadcasting mode: clients that are notified of every key with a certain prefix.
//!
//! What such clients read is not remembered. Written keys are collected for each matching prefix and sent together at
//! the end of the event loop iteration. So a transaction causes one message per prefix.

use std::collections::BTreeMap;
use std::mem;

use bytes::Bytes;

use crate::process::session::SessionId;

/// Written keys, each with the client that wrote it last; `None` if the key has expired.
pub type Written = BTreeMap<Bytes, Option<SessionId>>;

/// The state of one prefix.
#[derive(Default)]
struct Broadcast {
    written: Written,
    /// Its clients, and whether each is notified of its own writes.
    clients: BTreeMap<SessionId, bool>,
}

/// All prefixes of a core.
#[derive(Default)]
pub struct Prefixes {
    prefixes: BTreeMap<Bytes, Broadcast>,
    /// Keys were written since the last messages.
    pending: bool,
}

impl Prefixes {
    /// The number of prefixes.
    pub fn len(&self) -> usize {
        self.prefixes.len()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.prefixes.is_empty()
    }

    /// Whether keys were written since the last messages.
    pub fn has_pending(&self) -> bool {
        self.pending
    }

    /// Adds a client to a prefix. `notify_own` is false with NOLOOP.
    pub fn add(&mut self, prefix: &Bytes, session: SessionId, notify_own: bool) {
        self.prefixes.entry(prefix.clone()).or_default().clients.insert(session, notify_own);
    }

    /// Removes a client from all prefixes.
    pub fn forget(&mut self, session: SessionId) {
        self.prefixes.retain(|_, broadcast| {
            broadcast.clients.remove(&session);
            !broadcast.clients.is_empty()
        });
    }

    /// `key` was written by `writer`.
    pub fn written(&mut self, key: &Bytes, writer: Option<SessionId>) {
        for (prefix, broadcast) in &mut self.prefixes {
            if key.starts_with(prefix) {
                broadcast.written.insert(key.clone(), writer);
                self.pending = true;
            }
        }
    }

    /// Takes the keys to send, with the clients that receive them, by prefix. Most clients of a prefix receive the same
    /// keys.
    pub fn take(&mut self) -> Vec<(Vec<SessionId>, Vec<Bytes>)> {
        self.pending = false;
        let mut messages: Vec<(Vec<SessionId>, Vec<Bytes>)> = Vec::new();
        for broadcast in self.prefixes.values_mut() {
            let written = mem::take(&mut broadcast.written);
            if written.is_empty() {
                continue;
            }
            let all =
                broadcast.clients.iter().filter(|(_, notify_own)| **notify_own).map(|(session, _)| *session);
            messages.push((all.collect(), written.keys().cloned().collect()));
            for (session, _) in broadcast.clients.iter().filter(|(_, notify_own)| !**notify_own) {
                let others = written.iter().filter(|(_, writer)| **writer != Some(*session));
                messages.push((vec![*session], others.map(|(key, _)| key.clone()).collect()));
            }
        }
        messages.retain(|(sessions, keys)| !sessions.is_empty() && !keys.is_empty());
        messages
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_hears_of_its_prefixes() {
        let session = |index| SessionId { core: 0, index, generation: 0 };
        let mut prefixes = Prefixes::default();
        prefixes.add(&Bytes::new(), session(1), true);
        prefixes.add(&Bytes::from_static(b"a:"), session(2), false);
        for (key, writer) in [("a:1", Some(session(2))), ("a:2", None), ("b", Some(session(2)))] {
            prefixes.written(&Bytes::from_static(key.as_bytes()), writer);
        }
        assert!(prefixes.pending);
        let all = ["a:1", "a:2", "b"].map(Bytes::from).to_vec();
        let expect = [(vec![session(1)], all), (vec![session(2)], vec!["a:2".into()])];
        assert_eq!(prefixes.take(), expect);
        assert!(prefixes.take().is_empty() && !prefixes.pending);
        prefixes.forget(session(2));
        assert_eq!(prefixes.len(), 1);
        prefixes.forget(session(1));
        assert!(prefixes.is_empty());
    }
}
