//! The points of the stream that the AOFs note (`aof::stream`), and how a start goes on from one.

use std::sync::atomic::Ordering::Relaxed;

use aof::{Digest, StreamPoint};
use cluster::Position;
use replication::Id;

use crate::process::random_u64;
use crate::replication::process::{ProcessReplication, Shared};

/// What a point has beside the position.
pub(super) struct Points {
    /// The present series, and its replication ID.
    series: Option<(u64, Id)>,
    pub(super) digest: Digest,
    /// The point from which the process has started as a master.
    start: Option<StreamPoint>,
    /// The position of the RDB files that the process has loaded. Nobody can resume from it.
    loaded: Position,
}

impl Points {
    pub(super) fn new(cores: usize) -> Points {
        Points { series: None, digest: Digest::new(cores), start: None, loaded: Position::default() }
    }

    /// Notes that the keys were replaced.
    pub(super) fn end_series(&mut self) {
        (self.series, self.start) = (None, None);
    }
}

impl ProcessReplication {
    /// The series of the present point, if there is one.
    #[inline]
    pub fn series(&self) -> Option<u64> {
        Some(self.series.load(Relaxed)).filter(|series| *series != 0)
    }
}

impl Shared {
    /// The end of the stream, if that has all changes of the keys.
    pub fn point(&mut self) -> Option<StreamPoint> {
        let (id, offset) = self.position()?;
        self.points.series.take_if(|(_, of_series)| *of_series != id);
        let (series, _) = *self.points.series.get_or_insert_with(|| (random_u64() | 1, id));
        Some(StreamPoint { series, id: id.bytes(), offset, db: self.db().into(), digest: self.points.digest })
    }

    /// Notes the position in the RDB file of a core, and whether its save `is_loaded` as a whole.
    pub fn note_saved(&mut self, position: Position, is_loaded: bool) {
        if is_loaded {
            // A save keeps the older files of cores without changes.
            self.points.loaded = self.points.loaded.max(position);
        }
        self.stream.note_generation(position.generation);
    }

    /// How recent the keys are.
    pub fn data_position(&self) -> Position {
        let position = self.stream.position();
        if position.generation == 0 && self.stream.backlog.is_none() { self.points.loaded } else { position }
    }

    /// Notes that what was just appended is one change of `core`.
    pub fn count_change(&mut self, core: u16) {
        self.points.digest.add(core, 1);
    }

    /// Goes on from the point of the loaded keys. Others may have more of that history, so a master takes a new ID.
    pub fn restore(&mut self, point: StreamPoint, is_master: bool, now_ms: u64) {
        let (Some(id), Ok(db)) = (Id::parse(&point.id), point.db.try_into()) else { return };
        self.restart(Some((id, point.offset)), db);
        if is_master {
            self.stream.promote(now_ms);
            self.end_of_writes = point.offset;
            self.points.start = Some(StreamPoint { digest: self.points.digest, ..point });
        }
    }

    /// Before the process follows a master: goes back to the point of its start if it has had no write and no replica
    /// since, because nobody knows its new ID. Sentinel demotes a master that has returned in this way.
    pub(super) fn undo_promotion(&mut self) {
        let is_unused = self.stream.history.second.is_some() && self.stream.sync_counts == Default::default();
        if let Some(start) = self.points.start.take()
            && is_unused
            && start.digest == self.points.digest
            && self.failover.is_none()
        {
            self.restore(start, false, 0);
        }
    }
}
