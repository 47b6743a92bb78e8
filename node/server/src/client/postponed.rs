//! Work that a pause or a migration postpones on this core, other than the requests of its own clients, which stay in
//! their input (`Client::postpone`).
//!
//! There is one queue for all reasons, so that nothing overtakes. After one forwarded command of a client, all its later
//! ones are postponed too, even if the reason has ended meanwhile.

use std::collections::{HashMap, HashSet};
use std::mem;

use crate::process::session::SessionId;

/// Something that was postponed.
#[derive(Debug, PartialEq)]
pub enum Postponed {
    /// Commands that other cores have forwarded, in the format of [`crate::mesh::frame`].
    Frames(Vec<u8>),
    /// A blocked client whose key was written.
    Wait(SessionId),
    /// A barrier that must stay behind the commands before it (`migration::barrier`).
    Barrier { origin: u16, id: u64, to: u16 },
}

/// Everything that is postponed, oldest first.
#[derive(Default)]
pub struct PostponedWork {
    items: Vec<Postponed>,
    /// The clients whose commands are in it.
    sessions: HashSet<SessionId>,
    /// Those of them that were unblocked or have closed meanwhile, and whether with an error.
    unblocked: HashMap<SessionId, bool>,
    /// Those of them that were killed.
    killed: HashSet<SessionId>,
    /// The memory of their frames, also of those that are being tried again.
    frame_bytes: usize,
    is_due: bool,
    /// Its items are taken out, so any client may have commands among them.
    is_retrying: bool,
}

impl PostponedWork {
    /// Keeps a forwarded command.
    pub fn push_frames(&mut self, session: SessionId, frames: &[u8]) {
        self.sessions.insert(session);
        if !matches!(self.items.last(), Some(Postponed::Frames(_))) {
            self.items.push(Postponed::Frames(Vec::new()));
        }
        if let Some(Postponed::Frames(earlier)) = self.items.last_mut() {
            let before = earlier.capacity();
            earlier.extend_from_slice(frames);
            self.frame_bytes += earlier.capacity() - before;
        }
    }

    /// Frees frames from [`PostponedWork::take`].
    pub fn free_frames(&mut self, frames: Vec<u8>) {
        self.frame_bytes -= frames.capacity();
    }

    /// Keeps a blocked client or a barrier.
    pub fn push(&mut self, item: Postponed) {
        self.items.push(item);
    }

    /// Whether it has a command of this client.
    #[inline]
    pub fn has_commands_of(&self, session: SessionId) -> bool {
        !self.sessions.is_empty() && self.sessions.contains(&session)
    }

    /// Keeps a blocking pop of this client from running, if one is in it.
    pub fn unblock(&mut self, session: SessionId, with_error: bool) {
        if self.has_commands_of(session) {
            self.unblocked.insert(session, with_error);
        }
    }

    /// If that was done: whether with an error.
    #[inline]
    pub fn unblocked_with_error(&self, session: SessionId) -> Option<bool> {
        self.unblocked.get(&session).copied()
    }

    /// Keeps all commands on keys from running that it has of this client.
    pub fn kill(&mut self, session: SessionId) {
        self.killed.extend((self.is_retrying || self.has_commands_of(session)).then_some(session));
    }

    #[inline]
    pub fn is_killed(&self, session: SessionId) -> bool {
        !self.killed.is_empty() && self.killed.contains(&session)
    }

    /// Call this when all from [`PostponedWork::take`] has been tried.
    pub fn end_retry(&mut self) {
        self.is_retrying = false;
        self.unblocked.retain(|session, _| self.sessions.contains(session));
        self.killed.retain(|session| self.sessions.contains(session));
    }

    /// The number of clients whose commands it has.
    pub fn sessions(&self) -> usize {
        self.sessions.len()
    }

    /// The memory of those commands, in bytes.
    #[inline]
    pub fn frame_bytes(&self) -> u64 {
        self.frame_bytes as u64
    }

    /// Has the event loop try everything again. That is not done at once, because the caller may be in a transaction.
    pub fn retry(&mut self) {
        self.is_due = !self.items.is_empty();
    }

    /// Whether there is something to try again.
    #[inline]
    pub fn is_due(&self) -> bool {
        self.is_due
    }

    /// Takes everything, to try it again.
    pub fn take(&mut self) -> Vec<Postponed> {
        (self.sessions, self.is_due, self.is_retrying) = (HashSet::new(), false, true);
        mem::take(&mut self.items)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_the_order_of_all_kinds() {
        let [one, other] = [1, 2].map(|index| SessionId { core: 0, index, generation: 0 });
        let (mut queue, barrier) =
            (PostponedWork::default(), || Postponed::Barrier { origin: 0, id: 1, to: 1 });
        queue.retry();
        assert!(!queue.is_due(), "there is nothing to try");
        queue.push_frames(one, b"a");
        queue.push_frames(one, b"b");
        queue.push(barrier());
        queue.push_frames(one, b"c");
        queue.retry();
        assert!(queue.is_due() && queue.has_commands_of(one) && !queue.has_commands_of(other));
        assert_eq!(
            queue.take(),
            [Postponed::Frames(b"ab".into()), barrier(), Postponed::Frames(b"c".into())]
        );
        assert!(!queue.is_due() && !queue.has_commands_of(one));
        assert!(queue.frame_bytes() >= 3, "they take memory until they are freed");
    }
}
