//! The keys of a core, with the state that commands need to read and change them.

use std::mem;

use ::search::Indexes;
use base::{Random, Slot, key_slot};
use commands::table::{self, CommandRef};
use commands::{Args, Ctx, Db, Decoded, Effects, ExpiredKeys, Settings, free_entry};
use config::Config;
use rdb::SnapshotOps;
use rdb::format::Family;
use resp::Reply;
use store::{Databases, DbIndex, Entry, LazyFreeQueue};

use crate::client::exec_context::ExecContext;
use crate::keyspace::long_replies::{OpenReply, ReplyId};
use crate::keyspace::snapshots::{OnFlush, SnapshotId, Snapshots};
use crate::process::random_u64;
use crate::process::session::SessionId;
use crate::process::settings::{data_settings, rdb_family};

/// The keys of a core, and everything about storing them.
pub struct Data {
    /// The keys. Database 0 is selected, except within a command or `in_database`.
    pub(super) keys: Databases,
    /// The search indexes on the keys of database 0.
    pub(super) indexes: Indexes,
    /// Removed entries that are not freed yet.
    pub(super) garbage: LazyFreeQueue,
    /// Snapshots of the keys that are being written.
    pub(super) snapshots: Snapshots,
    /// The effects of the running command.
    pub(super) effects: Effects,
    /// The part of the configuration that data commands need.
    pub(super) settings: Settings,
    /// The value for the running RESTORE, if a helper thread has decoded it.
    pub(super) decoded: Option<Decoded>,
    /// Number of changes to keys since the last save.
    pub(super) dirty: u64,
    /// Number of changes before those.
    saved: u64,
    /// The handovers of slots to siblings that have neither taken nor returned them yet.
    open_handovers: u32,
    /// The process follows a standalone server, which alone changes and expires keys.
    pub(super) is_imported: bool,
    /// Whether active expiry is on (DEBUG SET-ACTIVE-EXPIRE).
    pub(super) active_expire: bool,
    /// The number of the database whose turn it is in active expiry, modulo their count.
    pub(super) swept_db: usize,
}

/// The keys and their settings.
impl Data {
    /// No keys yet.
    pub fn new(config: &Config) -> Data {
        Data {
            keys: Databases::new(),
            indexes: Indexes::default(),
            garbage: LazyFreeQueue::new(),
            snapshots: Snapshots::default(),
            effects: Effects::default(),
            settings: data_settings(config),
            decoded: None,
            dirty: 0,
            saved: 0,
            open_handovers: 0,
            is_imported: config.is_replicated() || config.master_address().is_some(),
            active_expire: true,
            swept_db: 0,
        }
    }

    #[inline(always)]
    pub fn keys(&self) -> &Databases {
        &self.keys
    }

    /// The keys, for a change that the caller announces to snapshots and observers by itself.
    #[inline(always)]
    pub fn keys_mut(&mut self) -> &mut Databases {
        &mut self.keys
    }

    /// Selects a database, and returns the one that was selected before.
    #[inline(always)]
    pub fn select(&mut self, db: DbIndex) -> DbIndex {
        self.keys.select(db)
    }

    /// Removed entries that are not freed yet.
    pub fn garbage(&self) -> &LazyFreeQueue {
        &self.garbage
    }

    pub fn garbage_mut(&mut self) -> &mut LazyFreeQueue {
        &mut self.garbage
    }

    #[inline(always)]
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Derives the settings from a new configuration. What DEBUG has set stays. The caller must set the treatment of
    /// expired keys again.
    pub fn apply_config(&mut self, config: &Config) {
        let family = rdb_family(config, self.settings.family);
        let old = mem::replace(&mut self.settings, Settings { family, ..data_settings(config) });
        self.settings.limits.quicklist_packed_threshold = old.limits.quicklist_packed_threshold;
        self.settings.restore_checks.skip_checksum = old.restore_checks.skip_checksum;
        self.settings.accepts_equal_copies = old.accepts_equal_copies;
        self.effects.chance = self.settings.lfu.map(|_| Random::new(random_u64()));
    }

    /// Sets whose format DUMP and files have.
    pub fn set_family(&mut self, family: Family) {
        self.settings.family = family;
    }

    /// Sets whether MIGRATE may bring a key that is here already with the same value.
    pub fn accept_equal_copies(&mut self, accepts: bool) {
        self.settings.accepts_equal_copies = accepts;
    }

    /// DEBUG QUICKLIST-PACKED-THRESHOLD
    pub fn set_packed_threshold(&mut self, bytes: usize) {
        self.settings.limits.quicklist_packed_threshold = bytes;
    }

    /// DEBUG SET-SKIP-CHECKSUM-VALIDATION
    pub fn set_skip_checksum(&mut self, skips: bool) {
        self.settings.restore_checks.skip_checksum = skips;
    }

    /// DEBUG SET-ACTIVE-EXPIRE
    pub fn set_active_expire(&mut self, is_on: bool) {
        self.active_expire = is_on;
    }

    /// Sets how commands treat expired keys, and returns how they did before.
    #[inline]
    pub fn set_expired_keys(&mut self, mode: ExpiredKeys) -> ExpiredKeys {
        mem::replace(&mut self.settings.expired_keys, mode)
    }

    /// Whether this node deletes expired keys. A replica leaves that to its master, and during a pause of writes
    /// nothing may change.
    #[inline]
    pub fn deletes_expired_keys(&self) -> bool {
        self.settings.expired_keys == ExpiredKeys::Delete
    }

    /// Whether the running command comes from a master or a file.
    #[inline]
    pub fn is_replaying(&self) -> bool {
        self.settings.expired_keys == ExpiredKeys::Keep
    }

    /// Whether the process follows a standalone server, which alone changes and expires keys.
    #[inline]
    pub fn is_imported(&self) -> bool {
        self.is_imported
    }

    pub fn set_imported(&mut self, is_imported: bool) {
        self.is_imported = is_imported;
    }

    /// The number of changes since the last save.
    pub fn dirty(&self) -> u64 {
        self.dirty
    }

    /// The number of changes since the start. A save does not affect it.
    pub fn changes(&self) -> u64 {
        self.saved + self.dirty
    }

    /// Counts changes that the next save must include.
    #[inline(always)]
    pub fn add_dirty(&mut self, changes: u64) {
        self.dirty += changes;
    }

    /// A save has ended that began when [`Data::dirty`] was `changes`.
    pub fn note_saved(&mut self, changes: u64) {
        let changes = changes.min(self.dirty);
        (self.saved, self.dirty) = (self.saved + changes, self.dirty - changes);
    }

    /// The keys are those of the files, which were just loaded.
    pub fn clear_dirty(&mut self) {
        self.note_saved(self.dirty);
    }
}

/// Running a data command.
impl Data {
    /// Forgets the effects of the last command, and returns what the handler of the next one works on. `slot` is that
    /// of all its keys, if they share one. The context allows reading every key; the caller restricts that.
    #[inline(always)]
    pub fn begin_command<'a>(
        &'a mut self,
        args: &Args<'_>,
        slot: Option<Slot>,
        context: ExecContext,
        now_ms: u64,
        reply: &'a mut Reply,
        random: &'a mut Random,
    ) -> Ctx<'a> {
        let Data { keys, effects, garbage, settings, decoded, .. } = self;
        effects.reset();
        Ctx {
            db: Db::new(keys, slot, now_ms, effects, garbage, settings).no_touch(context.no_touch),
            reply,
            settings,
            random,
            origin: context.origin,
            may_block: context.may_block,
            reads_every_key: !context.denies_patterns,
            // Later commands of its client may be queued behind a forwarded command, unless it came as a large request.
            may_offload_decode: context.may_block && (context.reply_seq.is_none() || args.are_all_shared()),
            decoded,
        }
    }

    /// Forgets the effects of the last command, and returns the selected database as a command sees it.
    pub(super) fn db(&mut self, now_ms: u64) -> Db<'_> {
        self.effects.reset();
        Db::new(&mut self.keys, None, now_ms, &mut self.effects, &mut self.garbage, &self.settings)
    }

    /// The effects of the running or the last command.
    #[inline(always)]
    pub fn effects(&self) -> &Effects {
        &self.effects
    }

    #[inline(always)]
    pub fn effects_mut(&mut self) -> &mut Effects {
        &mut self.effects
    }

    /// Whether a replica or the append-only file takes the commands that change keys.
    #[inline(always)]
    pub fn is_recording(&self) -> bool {
        self.effects.recording
    }

    pub fn set_recording(&mut self, is_recording: bool) {
        self.effects.recording = is_recording;
    }

    /// Whether a sibling may still return slots. Their keys come back without any command, so the snapshot with which
    /// a replica or an AOF begins must wait for that.
    pub fn may_get_slots_back(&self) -> bool {
        self.open_handovers > 0
    }

    /// Notes that slots were handed to a sibling.
    pub fn open_handover(&mut self) {
        self.open_handovers += 1;
    }

    /// Notes that the sibling has taken or returned them.
    pub fn close_handover(&mut self) {
        self.open_handovers -= 1;
    }

    /// Keeps the value that a helper thread has decoded for the RESTORE that runs next.
    pub fn offer_decoded(&mut self, decoded: Decoded) {
        self.decoded = Some(decoded);
    }

    /// Frees that value if the command has not taken it.
    pub fn discard_decoded(&mut self) {
        if let Some(Ok(value)) = self.decoded.take() {
            free_entry(&mut self.garbage, Entry::new(b"", value, None));
        }
    }
}

/// Snapshots and long replies.
impl Data {
    #[inline(always)]
    pub fn snapshots(&self) -> &Snapshots {
        &self.snapshots
    }

    /// Adds a snapshot that begins now.
    pub fn begin_snapshot(&mut self, snapshot: Box<dyn SnapshotOps>, on_flush: OnFlush) -> SnapshotId {
        self.snapshots.begin(&self.keys, snapshot, on_flush)
    }

    /// A snapshot and the keys, to produce its next bytes; `None` if it is cancelled or has ended.
    pub fn wanted_snapshot(
        &mut self,
        id: SnapshotId,
        buffer_bytes: usize,
    ) -> Option<(&mut dyn SnapshotOps, &Databases)> {
        let snapshot = self.snapshots.wanted(id, buffer_bytes)?;
        snapshot.release(&mut self.garbage);
        Some((snapshot, &self.keys))
    }

    /// Ends a snapshot, complete or not.
    pub fn end_snapshot(&mut self, id: SnapshotId) {
        self.snapshots.end(id, &mut self.garbage);
        self.free_flushed();
    }

    /// Frees the keys of flushed databases, unless a snapshot may still read them.
    pub fn free_flushed(&mut self) {
        self.keys.take_flushed(&mut self.garbage, |id| self.snapshots.reads(id));
    }

    /// Saves the old values of the keys that a data command is about to change. Call this before the command runs, if
    /// a snapshot is active.
    pub fn preserve_old_values(
        &mut self,
        command: CommandRef,
        args: &Args<'_>,
        slot: Option<Slot>,
        now_ms: u64,
    ) {
        let Data { keys, snapshots, .. } = self;
        snapshots.before_read(keys, slot, now_ms);
        if !command.has(table::WRITE) {
            return;
        }
        let mut save = |index: usize| {
            if !keys.is_borrowed(args[index]) {
                snapshots.before_change(keys, key_slot(args[index]), args[index]);
            }
        };
        // Keys that it only reads are saved too: a replica needs them to repeat it, even if they expire meanwhile.
        // If a count argument is malformed, no keys are found. The handler refuses the command.
        let _ = command.each_key(args, &mut save);
    }

    /// Call this before replacing or removing all keys of `slot` at once.
    pub fn before_slot_change(&mut self, slot: Slot) {
        self.snapshots.before_slot_change(&self.keys, slot);
    }

    /// Has the snapshots that would keep `slot` if it left write its keys now.
    pub fn write_slot_to_snapshots(&mut self, slot: Slot) {
        self.snapshots.write_slot(&self.keys, slot);
    }

    /// Call this before replacing the keys in a way that the readers of the snapshots do not learn of.
    pub fn before_reload(&mut self) {
        self.snapshots.write_all(&self.keys);
    }

    /// Whether another reply may be written in parts.
    pub fn has_room_for_long_reply(&self) -> bool {
        self.snapshots.replies.has_room()
    }

    /// Adds a reply that is written in parts.
    pub fn begin_long_reply(&mut self, id: ReplyId, open: OpenReply) {
        self.snapshots.replies.add(id, open);
    }

    /// Writes the next part of a reply. Returns the reply when it is complete.
    pub fn advance_long_reply(&mut self, id: ReplyId) -> Option<OpenReply> {
        self.snapshots.replies.advance(id, &self.keys)
    }

    /// The sessions whose replies are being written in parts.
    pub fn readers_of_long_replies(&self) -> impl Iterator<Item = SessionId> {
        self.snapshots.replies.sessions()
    }

    /// Whether a client of this core waits for a reply that is written in parts.
    #[inline]
    pub fn has_long_reply_for(&self, session: SessionId) -> bool {
        self.snapshots.replies.blocks(session)
    }
}
