//! Notes the replication offset of the process in the AOFs, so that a restart needs no full synchronization.
//!
//! A core ends each write to its file with a mark, as long as the process has a stream. `aof::stream` explains how a start
//! finds out whether the marks of all cores describe one offset.

use std::cell::RefCell;
use std::time::Duration;

use ::aof::{NO_STREAM_MARK, StreamMark};
use base::probe::{self, Mark};
use runtime::executor;
use runtime::log::notice;

use crate::core::Core;
use crate::replication::process::{Shared, is_whole};
use crate::storage::aof::Aof;

/// The marks of one AOF.
#[derive(Default)]
pub(super) struct StreamMarks {
    /// The one that the start has found, as long as no command follows it.
    loaded: Option<StreamMark>,
    /// The last one in the current file.
    last: Option<StreamMark>,
    /// The bytes of commands since the file has named the series.
    bytes: u64,
    /// Commands follow the last mark.
    is_due: bool,
    line: Vec<u8>,
}

impl StreamMarks {
    pub fn add_commands(&mut self, bytes: u64) {
        (self.loaded, self.is_due, self.bytes) = (None, true, self.bytes + bytes);
    }

    pub fn begin_file(&mut self) {
        self.last = None;
    }
}

impl Aof {
    /// Sets the mark that describes the loaded keys.
    pub(in crate::storage) fn set_loaded_mark(&mut self, mark: Option<StreamMark>) {
        self.marks.loaded = mark;
    }

    /// Whether [`restore_position`] has yet to look at it. Any write before that would cost a full synchronization.
    pub fn has_loaded_mark(&self) -> bool {
        self.marks.loaded.is_some()
    }

    /// Ends the buffer with `mark`, or takes back the last one.
    fn write_mark(&mut self, mark: Option<StreamMark>) {
        let Aof { marks, writer: Some(writer), .. } = self else { return };
        if marks.last == mark && !(marks.is_due && mark.is_some()) {
            return;
        }
        let series = |mark: Option<StreamMark>| mark.map(|mark| mark.point.series);
        let bytes = (series(marks.last) == series(mark)).then_some(marks.bytes);
        marks.line.clear();
        match mark {
            Some(mark) => mark.write(bytes, &mut marks.line),
            None => marks.line.extend_from_slice(NO_STREAM_MARK),
        }
        writer.insert_mark(writer.end_of_buffer(), &marks.line);
        (marks.last, marks.bytes, marks.is_due) = (mark, bytes.unwrap_or(0), false);
    }
}

/// Call this before the buffer is written.
#[inline]
pub(super) fn mark_offset(core: &mut Core) {
    let Core { aof, propagation, shared, data, .. } = core;
    if !(propagation.journal().is_on() || data.is_imported()) || propagation.in_batch() || aof.has_error() {
        return;
    }
    if propagation.journal().has_diverged() {
        return aof.write_mark(None);
    }
    let Some(series) = shared.replication.series() else { return };
    let Some((changes, point)) = propagation.journal_mut().take_point() else { return };
    let known = point.or(aof.marks.last.map(|mark| mark.point)).filter(|point| point.series == series);
    let point = known.or_else(|| shared.replication.with(Shared::point));
    aof.write_mark(point.map(|point| StreamMark { changes, point }));
}

/// Has the AOF note the end of the stream, if that has moved by `distance` bytes. Pings and messages move it without a write.
pub fn renew_offset(core: &mut Core, distance: u64) {
    if let Some(last) = core.aof.marks.last
        && let Some(point) = core.shared.replication.with(Shared::point)
        && point.offset >= last.point.offset + distance
    {
        core.propagation.journal_mut().note_point(0, Some(point));
    }
}

/// Within a cross-core transaction that has applied commands of the master: calls `record`, which appends them to the
/// stream, and counts them as a change of each core that logs some.
pub fn record_applied(core: &mut Core, record: impl FnOnce(&mut Shared)) {
    let mut cores = core.cores_of_transaction();
    let logs = |core: &mut Core| {
        core.aof.marks.is_due || core.propagation.batch().has_commands() || !core.aof.is_recording()
    };
    let mut answers = core.visit_cores(&cores, logs).into_iter();
    cores.retain(|_| answers.next() == Some(true));
    let point = core.replication.change_process(|shared| {
        record(shared);
        cores.iter().for_each(|core| shared.count_change(*core));
        shared.point()
    });
    core.visit_cores(&cores, |core| core.propagation.journal_mut().note_point(1, point));
}

/// When all cores have loaded their files: continues the stream from the offset of the keys, if they have one.
pub async fn restore_position(core: &RefCell<Core>) {
    if core.borrow().aof.marks.loaded.is_none() {
        return;
    }
    while core.borrow_mut().begin_cross_core().is_err() {
        executor::sleep(Duration::from_millis(1)).await;
    }
    let core = &mut *core.borrow_mut();
    let marks = core.on_cores(&core.all_cores(), |core| {
        let is_unchanged = core.aof.is_recording() && !core.propagation.journal().has_diverged();
        let has_all_slots = is_whole(&core.cluster) && !core.cluster.has_open_slots();
        core.aof.marks.loaded.take().filter(|_| is_unchanged && has_all_slots)
    });
    let point =
        marks.into_iter().collect::<Option<Vec<_>>>().and_then(|marks| StreamMark::common_point(&marks));
    match point.filter(|_| !core.shared.replication.has_backlog()) {
        Some(point) => {
            probe::mark(Mark::StartFindsStreamOffset);
            notice!(
                "The AOFs end at offset {} of the replication ID {}",
                point.offset,
                point.id.escape_ascii()
            );
            let (is_master, now_ms) = (!core.data.is_imported(), core.env.steady_ms());
            core.replication.change_process(|shared| shared.restore(point, is_master, now_ms));
            core.on_cores(&core.all_cores(), Core::update_recording);
        }
        None => {
            probe::mark(Mark::AofsEndAtDifferentOffsets);
            notice!("The AOFs of the cores do not end at one replication offset");
        }
    }
    core.end_cross_core(false);
}
