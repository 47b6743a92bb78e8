//! The end of an event loop iteration: the AOF buffer is written, and replies are sent or held back.
//!
//! Under `appendfsync always` no client may see the effect of a write that a power failure could still undo: neither
//! the client that wrote nor one that reads the new value. An fsync per command would be too slow, and blocking the
//! core during an fsync would stop all its clients. So the core uses group commit. The first iteration that appended
//! something writes it and starts an fsync through the core's ring. Until that completes, the core continues to serve
//! clients, holds back their replies, and collects what they append for the next fsync.
//!
//! A reply is held back in one of two ways ([`ReplyGate`]). If the fsync in progress covers everything appended, the
//! reply is parked in the client's output and sent when that fsync completes. If something newer was appended, the
//! reply stays in the client's buffer until an fsync covers it. So a client that writes without pause still gets
//! replies after every fsync.

use std::io;

use config::{AppendFsync, reason};
use runtime::ring::{ClientRing, Op, Token};

use crate::client::held_replies::ReplyGate;
use crate::core::Core;
use crate::process::fatal;
use crate::storage::aof::writer::{WriteOutcome, Writer};

impl Core {
    /// Writes what this iteration's commands appended, and starts an fsync if one is due. Returns what happens to the
    /// iteration's replies.
    #[inline]
    pub fn commit(&mut self, ring: &mut ClientRing) -> ReplyGate {
        if self.aof.is_recording() { self.commit_file(ring) } else { ReplyGate::SendNow }
    }

    fn commit_file(&mut self, ring: &mut ClientRing) -> ReplyGate {
        self.check_aof_sync();
        let policy = self.fsync_policy();
        self.aof.debug_delay();
        let Some(writer) = self.aof.writer_mut() else { return ReplyGate::SendNow };
        // During an fsync nothing is written: the bytes would belong to the next fsync anyway.
        let grouped = policy == AppendFsync::Always && writer.is_syncing();
        if !grouped
            && let WriteOutcome::Failed = writer.write()
            && policy == AppendFsync::Always
        {
            fatal("Can't recover from AOF write error when the AOF fsync policy is 'always'. Exiting...");
        }
        let mut asked = None;
        if writer.is_sync_due(policy) {
            let (serial, file) = writer.begin_sync();
            ring.sync(Token::of(Op::Sync, serial), file);
            asked = (writer.buffered() == 0).then(|| writer.appended());
        }
        let gate = match policy {
            AppendFsync::Always if writer.synced() == writer.appended() => ReplyGate::SendNow,
            AppendFsync::Always if writer.is_covered() => ReplyGate::AfterThisSync,
            AppendFsync::Always => ReplyGate::AfterNextSync,
            AppendFsync::EverySec | AppendFsync::No => ReplyGate::SendNow,
        };
        if let Some(appended) = asked {
            self.aof.add_sync_point(appended, self.replication.offset());
        }
        gate
    }

    /// The fsync policy at this moment. With `no-appendfsync-on-rewrite` there is none during a save or a rewrite.
    /// After a failed fsync there is none either, because it would prove nothing.
    fn fsync_policy(&self) -> AppendFsync {
        let config = &self.env.config().persistence;
        let writes = self.aof.rewrites.running_s().is_some() || self.saves.running().is_some();
        let is_off = config.no_appendfsync_on_rewrite && writes || self.aof.needs_rewrite();
        if is_off { AppendFsync::No } else { config.appendfsync }
    }

    /// Handles the end of an fsync: sends the replies that waited for it.
    pub fn finish_aof_sync(&mut self, serial: u32, result: i32, ring: &mut ClientRing) {
        if self.aof.finish_closing_sync(serial, result) {
            // Everything was already flushed when the AOF was turned off.
            return self.release_held_replies_of_sync(ring);
        }
        if !self.aof.finish_sync(serial, result) {
            return;
        }
        self.check_aof_sync();
        self.answer_waits();
        self.release_held_replies_of_sync(ring)
    }

    /// Ends the process if an fsync has just failed under `always`, before any reply leaves that waited for it.
    fn check_aof_sync(&mut self) {
        if let Some(errno) = self.aof.writer_mut().and_then(Writer::take_new_sync_error)
            && self.env.config().persistence.appendfsync == AppendFsync::Always
        {
            let reason = reason(&io::Error::from_raw_os_error(errno));
            fatal(&format!(
                "Can't persist AOF for fsync error when the AOF fsync policy is 'always': {reason}. Exiting..."
            ));
        }
    }

    /// Sends the parked replies, and queues clients whose replies waited in their buffers.
    fn release_held_replies_of_sync(&mut self, ring: &mut ClientRing) {
        for index in self.held_replies.take_parked() {
            if let Some(client) = self.clients.table.get(index) {
                client.send_parked(ring);
                // If the client is closing, it can continue to do so now.
                self.queue_flush(index);
            }
        }
        self.release_waiting();
        self.mesh.release();
    }

    /// Queues the clients whose replies wait in their buffers.
    pub fn release_waiting(&mut self) {
        for index in self.held_replies.take_waiting() {
            if let Some(client) = self.clients.table.get(index) {
                client.waits_for_fsync = false;
                self.queue_flush(index);
            }
        }
    }
}
