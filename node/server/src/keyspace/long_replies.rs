//! Replies that are written in parts while other commands run (`commands::LongReply`).
//!
//! Such a reply shows the value as it was when its command ran. So it is a snapshot of one key, and learns of changes
//! through `keyspace::snapshots`. Before its key changes, the rest is written at once.

use base::probe::{self, Mark};
use base::{Slot, key_slot};
use commands::LongReply;
use resp::Reply;
use runtime::clock::TscInstant;
use store::types::Hash;
use store::{Databases, DbIndex, EntryRef, KeyspaceId};

use crate::process::session::SessionId;

/// Bytes to write in one part.
const PART: usize = 64 * 1024;

/// Maximum number in progress. Every write looks at each of them.
const OPEN_MAX: usize = 64;

/// A reply in progress.
pub struct OpenReply {
    /// What is written so far.
    pub reply: Reply,
    /// The time that this took.
    pub spent_ns: u64,
    /// `None` once the reply is complete.
    rest: Option<LongReply>,
    db: DbIndex,
    keyspace: KeyspaceId,
    slot: Slot,
    key: Box<[u8]>,
}

impl OpenReply {
    /// The reply about `key` of the selected database that begins with `reply`.
    pub fn new(keys: &Databases, key: &[u8], reply: Reply, rest: LongReply) -> OpenReply {
        OpenReply {
            reply,
            spent_ns: 0,
            rest: Some(rest),
            db: keys.selected(),
            keyspace: keys.selected_id(),
            slot: key_slot(key),
            key: key.into(),
        }
    }

    fn entry<'a>(&self, keys: &'a Databases) -> Option<EntryRef<'a>> {
        keys.by_id(self.db, self.keyspace)?.get(self.slot, &self.key)
    }

    fn is_about(&self, keys: &Databases, key: &[u8]) -> bool {
        self.keyspace == keys.selected_id() && *self.key == *key
    }

    fn write(&mut self, entry: Option<EntryRef<'_>>, bytes: usize) {
        let start = TscInstant::now();
        self.rest.take_if(|rest| {
            rest.write(entry.expect("the key stays until its reply is complete"), &mut self.reply, bytes)
        });
        self.reply.split_long_output();
        self.spent_ns += start.elapsed_ns();
    }
}

/// Names a reply: its client, and its place among the replies if the command was forwarded.
pub type ReplyId = (SessionId, Option<u32>);

/// All replies in progress on a core.
#[derive(Default)]
pub struct LongReplies(Vec<(ReplyId, OpenReply)>);

impl LongReplies {
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether any is about a key of this keyspace.
    pub fn reads(&self, id: KeyspaceId) -> bool {
        self.0.iter().any(|(_, open)| open.keyspace == id)
    }

    pub fn has_room(&self) -> bool {
        self.0.len() < probe::limit(OPEN_MAX, 2)
    }

    pub fn add(&mut self, id: ReplyId, open: OpenReply) {
        probe::mark(Mark::ReplyIsWrittenInParts);
        self.0.push((id, open));
    }

    pub fn sessions(&self) -> impl Iterator<Item = SessionId> {
        self.0.iter().map(|((session, _), _)| *session)
    }

    /// Whether a client of this core must wait for one.
    #[inline]
    pub fn blocks(&self, session: SessionId) -> bool {
        self.0.iter().any(|(id, _)| *id == (session, None))
    }

    /// Writes the next part of a reply. Returns the reply when it is complete.
    pub fn advance(&mut self, id: ReplyId, keys: &Databases) -> Option<OpenReply> {
        let at = self.0.iter().position(|(own, _)| *own == id).expect("only its task removes a reply");
        let open = &mut self.0[at].1;
        open.write(open.entry(keys), probe::limit(PART, 64));
        open.rest.is_none().then(|| self.0.swap_remove(at).1)
    }

    pub fn before_change(&mut self, keys: &Databases, key: &[u8]) {
        self.complete(keys, |open| open.is_about(keys, key));
    }

    /// `None` stands for all slots.
    pub fn before_slot_change(&mut self, keys: &Databases, slot: Option<Slot>) {
        self.complete(keys, |open| slot.is_none_or(|slot| slot == open.slot));
    }

    pub fn before_read(&mut self, keys: &Databases, slot: Option<Slot>, now_ms: u64) {
        let is_over = |at: Option<u64>| at.is_some_and(|at| at <= now_ms);
        let shrinks = |entry: EntryRef<'_>| {
            is_over(entry.expire_at()) || is_over(entry.get().and_then(Hash::next_expiry))
        };
        self.complete(keys, |open| {
            slot.is_none_or(|slot| slot == open.slot) && open.entry(keys).is_some_and(shrinks)
        });
    }

    pub fn removed(&mut self, keys: &Databases, entry: EntryRef<'_>) {
        let about = self.0.iter_mut().filter(|(_, open)| open.is_about(keys, entry.key()));
        about.for_each(|(_, open)| open.write(Some(entry), usize::MAX));
    }

    fn complete(&mut self, keys: &Databases, must: impl Fn(&OpenReply) -> bool) {
        for (_, open) in self.0.iter_mut().filter(|(_, open)| must(open)) {
            probe::mark(Mark::LongReplyIsCompletedEarly);
            open.write(open.entry(keys), usize::MAX);
        }
    }
}
