//! The state of AOF rewrites, and how a new base file takes the place of the old files.
//!
//! ```text
//!  base.1  incr.1 | incr.2 ............ takes all commands after the moment that base.2 is a snapshot of
//!                 | base.2 is written to a temporary file
//!                                     | base.2 gets its name; the manifest now names only base.2 and incr.2
//! ```
//!
//! At any moment the files in the manifest hold all data: until the new base file is in its place, these are the old
//! base file and all incremental files. Files that are no longer needed stay in the manifest as history until they
//! are deleted. After a crash, the next rewrite does that.
//!
//! An AOF that is turned on while the server runs has no base file yet. Its commands go to a temporary file, which
//! becomes the first incremental file when the base file is complete. If the process dies before that, there is no AOF,
//! or an older one. That one is marked as outdated, so that a master which starts from it asks its replicas first.
//! Several cores take this step together (`replacement`).

use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{fs, io};

use ::aof::{Format, Manifest};
use base::NodeId;
use config::durable::Replacement;
use runtime::log::{notice, warning};

use crate::keyspace::snapshots::SnapshotId;
use crate::process::env::Env;
use crate::storage::aof::links::Links;
use crate::storage::aof::replacement::{all_files, forget_promotion};
use crate::storage::aof::writer::Writer;
use crate::storage::aof::{Aof, State};

/// Failures in a row from which on the next automatic rewrite is delayed.
const FAILURES_MAX: u32 = 3;

/// The first delay, in ms. Each further failure doubles it.
const RETRY_DELAY_MIN_MS: u64 = 60_000;

/// The longest delay, in ms.
const RETRY_DELAY_MAX_MS: u64 = 3_600_000;

/// The delay after each failure while a rewrite is [urgent](Aof::is_rewrite_urgent).
const URGENT_RETRY_DELAY: Duration = Duration::from_secs(2);

/// The results of a core's AOF rewrites so far.
pub struct RewriteResults {
    /// Whether the last rewrite succeeded.
    pub last_ok: bool,
    /// Duration of the last rewrite, in seconds.
    pub last_took_s: Option<u64>,
    /// Number of successful rewrites.
    pub count: u64,
    /// Number of failures in a row.
    pub failures: u32,
}

/// The state of a core's AOF rewrites.
pub struct Rewrites {
    results: RewriteResults,
    /// The rewrite in progress.
    running: Option<Running>,
    /// A rewrite is to begin as soon as nothing prevents it.
    scheduled: bool,
    /// When the last rewrite failed, and for how long no automatic one begins after that.
    delay: Option<(Instant, Duration)>,
    /// An automatic rewrite waits until the ring has synced this position, so that little is left for the blocking fsync.
    pub(super) awaited: Option<u64>,
}

/// A rewrite in progress.
struct Running {
    id: SnapshotId,
    format: Format,
    started: Instant,
    /// Path of the base file while it is being written.
    temporary: PathBuf,
    /// The manifests that will end it, in temporary files.
    drafts: Vec<(Manifest, Replacement)>,
}

impl Default for Rewrites {
    fn default() -> Rewrites {
        Rewrites {
            results: RewriteResults { last_ok: true, last_took_s: None, count: 0, failures: 0 },
            running: None,
            scheduled: false,
            delay: None,
            awaited: None,
        }
    }
}

impl Rewrites {
    /// The results of the rewrites so far.
    pub fn results(&self) -> &RewriteResults {
        &self.results
    }

    /// Whether a rewrite is in progress.
    pub fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// Whether the rewrite of snapshot `id` is in progress.
    pub fn runs(&self, id: SnapshotId) -> bool {
        self.running.as_ref().is_some_and(|running| running.id == id)
    }

    /// Seconds since the rewrite in progress began.
    pub fn running_s(&self) -> Option<u64> {
        self.running.as_ref().map(|running| running.started.elapsed().as_secs())
    }

    /// Whether a rewrite is to begin as soon as nothing prevents it.
    pub fn is_scheduled(&self) -> bool {
        self.scheduled
    }

    /// Schedules a rewrite. After several failures in a row it waits for the end of the delay.
    pub fn schedule(&mut self) {
        self.scheduled = true;
    }

    /// Schedules a rewrite and ends the delay after failures.
    pub fn schedule_without_delay(&mut self) {
        self.scheduled = true;
        self.delay = None;
    }

    /// Notes that no rewrite is scheduled any more.
    pub fn unschedule(&mut self) {
        self.scheduled = false;
    }

    /// Whether a rewrite may begin: none is in progress, and the delay after failures is over.
    pub fn may_begin(&self, is_urgent: bool) -> bool {
        // It may have become urgent during a long delay.
        let longest = if is_urgent { URGENT_RETRY_DELAY } else { Duration::MAX };
        self.running.is_none()
            && self.delay.is_none_or(|(since, delay)| since.elapsed() >= delay.min(longest))
    }

    /// Notes that a rewrite begins. Snapshot `id` is written to `temporary`.
    pub fn begin(&mut self, id: SnapshotId, format: Format, temporary: PathBuf) {
        self.running = Some(Running { id, format, started: Instant::now(), temporary, drafts: Vec::new() });
    }

    /// Ends the rewrite in progress.
    pub fn finish(&mut self) {
        self.results.last_took_s = self.running.take().map(|running| running.started.elapsed().as_secs());
    }

    /// Cancels the rewrite in progress. Returns its snapshot and temporary file.
    pub fn cancel(&mut self) -> Option<(SnapshotId, PathBuf)> {
        self.running.take().map(|running| (running.id, running.temporary))
    }

    /// Notes a successful rewrite.
    pub fn note_success(&mut self) {
        (self.results.last_ok, self.results.failures, self.delay) = (true, 0, None);
        self.results.count += 1;
    }

    /// Notes a failed rewrite, and delays the next one after several failures in a row.
    fn note_failure(&mut self, is_urgent: bool) {
        self.results.last_ok = false;
        self.results.failures += 1;
        if is_urgent {
            self.delay = Some((Instant::now(), URGENT_RETRY_DELAY));
        } else if self.results.failures >= FAILURES_MAX {
            let doubled = (self.results.failures - FAILURES_MAX).min(16);
            let wait_ms = (RETRY_DELAY_MIN_MS << doubled).min(RETRY_DELAY_MAX_MS);
            self.delay = Some((Instant::now(), Duration::from_millis(wait_ms)));
            warning!(
                "Background AOF rewrite has repeatedly failed and triggered the limit, will retry in {} minutes",
                wait_ms / 60_000
            );
        }
    }
}

impl Aof {
    /// Whether an fsync has failed, so that only a rewrite makes the files complete again.
    pub fn needs_rewrite(&self) -> bool {
        self.writer().is_some_and(Writer::needs_rewrite)
    }

    /// Whether writes are refused, or are not durable, until a rewrite has succeeded.
    pub(super) fn is_rewrite_urgent(&self) -> bool {
        self.needs_rewrite() || self.state == State::WaitingForBase
    }

    /// Schedules a rewrite if the AOF was turned on, still needs its base file or is moving, and nothing is writing it.
    pub fn schedule_missing_base(&mut self, home: &Path) {
        if (self.state == State::WaitingForBase || self.is_moving_to(home)) && !self.rewrites.is_running() {
            self.rewrites.schedule();
        }
    }

    /// Notes a failed rewrite.
    pub(super) fn note_failed_rewrite(&mut self) {
        self.rewrites.note_failure(self.is_rewrite_urgent());
    }

    /// Closes the current file and begins the next one, in the folder of the core with the ID `node`.
    pub(super) fn begin_next_file(&mut self, env: &Env, node: NodeId) -> io::Result<()> {
        self.move_to(&env.folder())?;
        if let Some(links) = self.links.as_ref().filter(|_| self.state != State::On) {
            links.replacement().join(
                env.index().into(),
                self.state == State::Off,
                &all_files(env),
                env.config_version(),
            )?;
        }
        if self.state != State::On || !self.folder.has_manifest() {
            self.folder.create()?;
        }
        if self.state != State::On {
            // An AOF that was turned off, or a rewrite that failed, may have left files here: they become history.
            self.manifest = self.folder.load_manifest().map_err(io::Error::other)?;
        }
        if self.state == State::Off {
            return Ok(());
        }
        // The attempts after a failed fsync share a file, or a bad disk would fill the manifest.
        if self.state == State::On && self.writer().is_some_and(Writer::is_unused_replacement) {
            return Ok(());
        }
        self.flush()?;
        let mut manifest = self.manifest.clone();
        let path = if self.state == State::On {
            let name = manifest.begin_incremental(self.folder.prefix()).to_owned();
            self.folder.path(&name)
        } else {
            self.folder.mark_outdated();
            self.folder.temporary_incremental()
        };
        let mut file = self.folder.open_path(&path, true)?;
        let position = self.writer().map_or(self.position, Writer::appended);
        let mut anchor =
            self.links.as_ref().map(|links| links.anchor(position, node, true)).unwrap_or_default();
        let mut sum = ::aof::Checksum::default();
        if !anchor.is_empty() {
            sum.add(&anchor);
            sum.write(|piece| anchor.extend(piece));
            sum.advance();
            // Once the older files are gone, a start needs it to find the positions.
            file.write_all(&anchor).and_then(|()| file.sync_data())?;
        }
        if manifest != self.manifest {
            self.folder.save_manifest(&manifest)?;
            notice!("Creating AOF incr file {} on background rewrite", path.display());
            self.link_from_former_folders(&path);
        }
        self.manifest = manifest;
        self.selected = None;
        self.marks.begin_file();
        self.links.iter_mut().for_each(Links::begin_file);
        match &mut self.writer {
            Some(writer) => {
                self.other_bytes += writer.size();
                writer.switch_to(file, anchor.len() as u64, sum);
            }
            None => {
                self.links.iter().for_each(Links::open_writer);
                let syncs = self.closing_writer.as_ref().map_or(0, Writer::syncs);
                let writer =
                    self.writer.insert(Writer::new(file, anchor.len() as u64, syncs).at(position, sum));
                self.carried_error.take().into_iter().for_each(|errno| writer.carry_error(errno));
            }
        }
        Ok(())
    }

    /// Writes the manifests for [`Aof::put_base`] and [`Aof::clear_history`]. Returns their files, which must be synced first.
    pub(super) fn draft_manifests(&mut self) -> io::Result<Vec<fs::File>> {
        let Some(running) = &mut self.rewrites.running else { return Ok(Vec::new()) };
        let mut next = self.manifest.clone();
        next.begin_base(self.folder.prefix(), running.format);
        next.retire_incremental(usize::from(self.state == State::On));
        if self.state == State::WaitingForBase {
            next.begin_incremental(self.folder.prefix());
        }
        let mut last = next.clone();
        last.clear_history();
        for manifest in [last, next] {
            let file = Replacement::write(&self.folder.manifest_path(), &manifest.to_text())?;
            running.drafts.push((manifest, file));
        }
        running.drafts.iter().map(|(_, draft)| draft.file().try_clone()).collect()
    }

    fn next_draft(&mut self) -> (Manifest, Replacement) {
        self.rewrites.running.as_mut().and_then(|running| running.drafts.pop()).expect("there are two")
    }

    /// Puts the complete base file in its place: renames it, and removes older files from the manifest's active ones.
    /// Returns the folder, which must be synced before [`Aof::finish_rewrite`].
    pub(super) fn put_base(&mut self, temporary: &Path) -> io::Result<fs::File> {
        let ((manifest, draft), bytes) = (self.next_draft(), fs::metadata(temporary)?.len());
        // Slots may move after a rewrite with the AOF off. A single core shows that it has not lost its first manifest.
        if self.state == if self.links.is_some() { State::Off } else { State::WaitingForBase } {
            self.folder.mark_next_outdated();
        }
        let incremental = (self.state == State::WaitingForBase).then(|| self.folder.temporary_incremental());
        for (from, to) in [temporary].into_iter().chain(incremental.as_deref()).zip(manifest.files()) {
            fs::rename(from, self.folder.path(&to.name))?;
        }
        let folder = draft.put()?;
        self.manifest = manifest;
        self.set_base_bytes(bytes);
        Ok(folder)
    }

    /// Notes that a start would load the new base file.
    pub(super) fn finish_rewrite(&mut self, env: &Env) -> io::Result<()> {
        self.former.clear();
        if let Some(links) = &self.links {
            links.replacement().complete(env.index().into())?;
        }
        if self.state == State::WaitingForBase {
            self.state = State::On;
            self.folder.clear_outdated();
        }
        if self.is_in_force()
            && let Err(e) = forget_promotion(env)
        {
            warning!("Failed to note that the AOF is complete: {}", config::reason(&e));
        }
        if let Some(writer) = &mut self.writer {
            writer.note_rewrite();
        }
        if !self.needs_rewrite() {
            // There is usually none.
            let _ = fs::remove_file(self.folder.failed_sync_mark());
        }
        Ok(())
    }

    /// Deletes the history, and then removes it from the manifest, so that a crash leaves no file that nothing names. The
    /// space is freed when the returned files are closed.
    pub(super) fn clear_history(&mut self) -> Vec<fs::File> {
        let mut open = Vec::new();
        for path in self.manifest.history().iter().map(|entry| self.folder.path(&entry.name)) {
            notice!("Removing {} in the background", path.display());
            open.extend(fs::File::open(&path));
            if let Err(e) = fs::remove_file(&path)
                && e.kind() != io::ErrorKind::NotFound
            {
                warning!("Failed to remove {}: {e}", path.display());
            }
        }
        // Either manifest will do after a power failure.
        let (manifest, draft) = self.next_draft();
        if draft.rename().is_ok() {
            self.manifest = manifest;
        }
        open
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::Core;
    use crate::core::testing::TestFolder;
    use crate::storage::aof::rewrite::begin_base;

    #[test]
    fn old_files_are_deleted_before_the_manifest_forgets_them() {
        let (home, core) = (TestFolder::new(), &mut Core::for_test());
        let (id, aof) = (begin_base(core, Format::Rdb), &mut core.aof);
        aof.folder = aof.folder.in_home(&home.0);
        let old = aof.folder.path(aof.manifest.begin_incremental("old"));
        aof.manifest.retire_all();
        let obstacle = aof.folder.manifest_path();
        fs::create_dir_all(&obstacle).and(fs::write(&old, "")).unwrap();
        let mut history_after_clearing = || {
            aof.rewrites.begin(id, Format::Rdb, PathBuf::new());
            aof.draft_manifests().unwrap();
            aof.next_draft();
            aof.clear_history();
            aof.manifest.history().len()
        };
        assert_eq!((history_after_clearing(), old.exists()), (1, false));
        fs::remove_dir(obstacle).unwrap();
        assert_eq!(history_after_clearing(), 0);
    }

    #[test]
    fn repeated_failures_delay_a_rewrite_unless_it_is_urgent_or_a_client_asks_for_it() {
        let mut rewrites = Rewrites::default();
        for _ in 0..FAILURES_MAX {
            assert!(rewrites.may_begin(false));
            rewrites.note_failure(false);
        }
        rewrites.schedule();
        assert_eq!([false, true].map(|is_urgent| rewrites.may_begin(is_urgent)), [false, false]);
        rewrites.delay = rewrites.delay.map(|(since, delay)| (since - URGENT_RETRY_DELAY, delay));
        assert_eq!([false, true].map(|is_urgent| rewrites.may_begin(is_urgent)), [false, true]);
        rewrites.schedule_without_delay();
        assert!(rewrites.may_begin(false));
    }
}
