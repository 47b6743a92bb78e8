//! The end of an event loop iteration: the AOF buffer is written, and replies learn which fsync they must wait for.
//!
//! Under `appendfsync always` no client may see the effect of a write that a power failure could still undo: neither
//! the client that wrote nor one that reads the new value. An fsync per command would be too slow, and blocking the
//! core during an fsync would stop all its clients. So the core uses group commit. The first iteration that appended
//! something writes it and starts an fsync through the core's ring. Until that completes, the core continues to serve
//! clients, holds back their replies, and collects what they append for the next fsync.
//!
//! The mark of the AOF in [`HeldReplies`] counts fsyncs. Unlike a position in the file, it keeps growing when the AOF is
//! turned off and on, and all replies that wait for one fsync make one batch.
//!
//! Under any policy, replies also wait until the siblings have stored their shares of the cross-core transactions that this
//! core has written (`links`). That mark is the number of a transaction.

use std::io;

use config::{AppendFsync, reason};
use runtime::ring::{ClientRing, Op, Token};

use crate::client::held_replies::Source;
use crate::core::Core;
use crate::core::message::Message;
use crate::process::env::Env;
use crate::process::{fatal, settings};
use crate::storage::aof::Aof;
use crate::storage::aof::State;
use crate::storage::aof::links::{Links, Positions};
use crate::storage::aof::progress::AofProgress;
use crate::storage::aof::resume::{mark_offset, renew_offset};
use crate::storage::aof::writer::Writer;

impl Aof {
    /// Lets this core sleep on when the siblings have stored their shares, unless that must begin a round.
    pub fn stop_waking(&self) {
        self.links.iter().filter(|_| self.hurried <= self.durable).for_each(Links::stop_waking);
    }

    /// Finds out what no crash can take away. Returns whether that has grown.
    fn update_durable(&mut self, env: &Env) -> bool {
        let config = &env.config().persistence;
        let synced = self.writer().map_or(0, Writer::synced);
        let durable = match &self.links {
            None => synced,
            // A sibling whose fsync has failed only writes its shares.
            Some(links) if links.error().is_some() => links.safe(),
            Some(links) if config.appendfsync == AppendFsync::Always && !config.no_appendfsync_on_rewrite => {
                links.settled().min(synced)
            }
            Some(links) => links.safe(),
        };
        let has_grown = self.set_durable(durable);
        self.links
            .iter()
            .for_each(|links| links.show_durable((self.state == State::On).then_some(self.durable)));
        has_grown
    }

    /// Lets the coordinator that releases this core see that its share is not stored yet.
    pub fn show_appended(&self) {
        self.links
            .iter()
            .zip(self.writer())
            .for_each(|(links, writer)| links.show_appended(writer.appended()));
    }

    /// [`AofProgress::durability`], also with a single core. `None` unless a start would load the AOFs.
    pub fn durability(&self, progress: &AofProgress) -> Option<Vec<(u64, u64)>> {
        let all = match self.links {
            Some(_) => progress.durability()?,
            None => vec![(self.writer()?.appended(), self.durable)],
        };
        self.is_in_force().then_some(all)
    }

    /// Whether `appendfsync always` has yet to bring a command of this core to the disk, or one of any core `of_process`.
    pub fn owes_fsync(&self, env: &Env, of_process: Option<&AofProgress>) -> bool {
        settings::syncs_every_write(env.config())
            && self.is_in_force()
            && (self.writer().is_some_and(|writer| writer.synced() < writer.appended())
                || of_process.is_some_and(AofProgress::has_unsynced))
    }

    /// Ends the process if an fsync has just failed under `always`, before any reply leaves that waited for it.
    fn check_sync(&mut self, env: &Env) {
        if let Some(errno) = self.writer_mut().and_then(Writer::take_new_sync_error)
            && env.config().persistence.appendfsync == AppendFsync::Always
        {
            let reason = reason(&io::Error::from_raw_os_error(errno));
            fatal(&format!(
                "Can't persist AOF for fsync error when the AOF fsync policy is 'always': {reason}. Exiting..."
            ));
        }
    }
}

/// Writes what this iteration's commands appended, starts an fsync if one is due, and tells the replies what they must
/// wait for. `offset` is the present replication offset. Returns whether more has become durable, so that WAITAOF may
/// have its answer.
#[inline]
pub fn commit_aof(core: &mut Core, ring: &mut ClientRing, offset: u64) -> bool {
    let is_recording = core.aof.is_recording();
    if let Some(links) = &mut core.aof.links {
        links.read_news(core.aof.writer.as_mut());
    }
    let fsyncs = if is_recording { commit_file(core, ring, offset) } else { 0 };
    // An AOF that was turned off must not keep the siblings waiting.
    if !is_recording && core.aof.links.as_ref().is_some_and(|links| links.is_behind(core.aof.position)) {
        publish_progress(core);
    }
    let mark = if fsyncs == 0 { 0 } else { core.held_replies.passed(Source::Aof) + fsyncs };
    core.held_replies.require(Source::Aof, mark);
    // Without an fsync in progress, everything is on disk or the awaited fsync will not come. And whoever leaves
    // `always` because the disk stalls must get a reply, which may be queued behind those that wait for the disk.
    let is_syncing = core.aof.writer().is_some_and(Writer::is_syncing) || core.aof.closing_writer.is_some();
    if !is_syncing || core.env.config().persistence.appendfsync != AppendFsync::Always {
        core.held_replies.pass_all(Source::Aof);
    }
    is_recording && core.aof.update_durable(&core.env)
}

/// Tells the siblings how far this AOF has got, and the replies which transactions they must wait for.
fn publish_progress(core: &mut Core) {
    let (is_always, ended) = (fsync_policy(core) == AppendFsync::Always, core.aof.position);
    let (error, is_in_manifest) = (core.aof.own_error(), core.aof.state == State::On);
    let Aof { links: Some(links), writer, .. } = &mut core.aof else { return };
    let (appended, written, synced) = writer
        .as_ref()
        .map_or((ended, ended, ended), |writer| (writer.appended(), writer.written(), writer.synced()));
    let audience = links.publish(Positions {
        appended,
        written,
        synced,
        stored: if is_always { synced } else { written },
        error,
        is_in_manifest,
    });
    if audience.all {
        core.env.process().wake_cores();
    }
    audience.waiting.into_iter().for_each(|core_index| core.mesh.send(core_index, || Message::Wake));
    let awaited = links.awaited();
    core.held_replies.require(Source::SiblingAofs, awaited.map_or(0, |(_, last)| last));
    match awaited {
        Some((first, _)) => core.held_replies.pass(Source::SiblingAofs, first - 1),
        None => core.held_replies.pass_all(Source::SiblingAofs),
    }
}

/// When the process ends: notes how far all AOFs have got, so that a start can tell if one was cut short, and syncs.
pub fn close_aof(core: &mut Core) {
    core.publish_journal();
    renew_offset(core, 0);
    mark_offset(core);
    publish_progress(core);
    let progress = &core.shared.aof_progress;
    // Until the first command, a sibling may still be starting, and lack the run that evidence would confirm.
    if core.aof.links.is_some() && core.aof.is_recording() && progress.has_commands() {
        progress.begin_round(0, false);
        core.aof.note_evidence();
    }
    core.aof.finish();
}

/// Returns the number of fsyncs that must complete before the replies of this iteration leave.
fn commit_file(core: &mut Core, ring: &mut ClientRing, offset: u64) -> u64 {
    core.aof.check_sync(&core.env);
    let policy = fsync_policy(core);
    core.aof.debug_delay();
    // During an fsync nothing is written: the bytes would belong to the next fsync anyway.
    let grouped = policy == AppendFsync::Always && core.aof.writer().is_some_and(Writer::is_syncing);
    if !grouped {
        mark_offset(core);
    }
    let has_failed = !grouped && !core.aof.write();
    // Also while `no-appendfsync-on-rewrite` suspends the fsyncs.
    if has_failed
        && core.env.config().persistence.appendfsync == AppendFsync::Always
        && !core.aof.needs_rewrite()
    {
        fatal("Can't recover from AOF write error when the AOF fsync policy is 'always'. Exiting...");
    }
    // A master refuses further writes, so its files stay better than those of a replica that is far behind.
    let is_replica = || core.data.is_imported() || core.replication.is_replica();
    if !grouped && has_failed != core.aof.marks_error && (!has_failed || is_replica()) {
        core.aof.mark_error(has_failed);
    }
    publish_progress(core);
    let wanted = wanted_by_round(core, policy).max(core.aof.rewrites.awaited.unwrap_or(0));
    let Some(writer) = core.aof.writer_mut() else { return 0 };
    let is_due = writer.is_sync_due(policy, wanted);
    if is_due {
        let (serial, file) = writer.begin_sync();
        ring.sync(Token::of(Op::Sync, serial), file);
    }
    let fsyncs = if policy == AppendFsync::Always { fsyncs_needed(writer) } else { 0 };
    if is_due || policy == AppendFsync::EverySec {
        core.aof.add_sync_point(offset, core.env.steady_ms(), is_due);
    }
    fsyncs
}

/// Begins a round if one is due. Returns the position that a round wants synced here.
fn wanted_by_round(core: &Core, policy: AppendFsync) -> u64 {
    let (process, syncs) = (core.env.process(), policy != AppendFsync::No);
    let Some(links) = &core.aof.links else { return core.aof.hurried };
    let now_ms = || process.clock().uptime_ms();
    // A round does nothing for what waits for the share of a sibling.
    let is_hurried = core.aof.hurried.min(links.settled()) > core.aof.durable
        && core.shared.aof_progress.error().is_none();
    if is_hurried && core.shared.aof_progress.begin_round(now_ms(), true)
        || syncs && links.begin_due_round(now_ms)
    {
        process.wake_cores();
    }
    links.wanted(syncs)
}

/// The fsync policy at this moment. With `no-appendfsync-on-rewrite` there is none during a save or a rewrite.
/// After a failed fsync there is none either, because it would prove nothing.
pub(super) fn fsync_policy(core: &Core) -> AppendFsync {
    let config = &core.env.config().persistence;
    let writes = core.aof.rewrites().running_s().is_some() || core.saves.running().is_some();
    let is_off = config.no_appendfsync_on_rewrite && writes || core.aof.needs_rewrite();
    if is_off { AppendFsync::No } else { config.appendfsync }
}

/// Handles the end of an fsync.
pub fn finish_commit_sync(core: &mut Core, serial: u32, result: i32) {
    // The last fsync of an AOF that was turned off does not count: it has nothing of a newer file.
    if !core.aof.finish_closing_sync(serial, result) && core.aof.finish_sync(serial, result) {
        core.aof.check_sync(&core.env);
        core.held_replies.pass(Source::Aof, core.held_replies.passed(Source::Aof) + 1);
    }
}

/// The number of fsyncs, from the one in progress on, until everything that was appended is on disk.
fn fsyncs_needed(writer: &Writer) -> u64 {
    match () {
        () if writer.synced() == writer.appended() => 0,
        () if writer.is_covered() => 1,
        () => 2,
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;

    use resp::Segment;

    use super::*;

    #[test]
    fn what_is_appended_during_an_fsync_needs_the_next() {
        let mut writer = Writer::new(File::options().write(true).open("/dev/null").unwrap(), 0, 0);
        writer.append(&[Segment::Bytes(b"x")]);
        for (appends, needed) in [(true, 2), (false, 1)] {
            writer.write();
            let (serial, _) = writer.begin_sync();
            assert_eq!(fsyncs_needed(&writer), 1);
            if appends {
                writer.append(&[Segment::Bytes(b"y")]);
            }
            assert_eq!(fsyncs_needed(&writer), needed);
            writer.finish_sync(serial, 0);
        }
        assert_eq!(fsyncs_needed(&writer), 0);
    }
}
