//! Reports about the whole process, such as INFO, that wait for the parts of other cores.

use std::any::Any;

use bytes::Bytes;
use commands::table::ServerCommand;

/// One core's part of a report, or the parts merged so far. Only the commands that make reports know the type.
pub type ReportPart = Box<dyn Any + Send>;

/// A report whose parts are still arriving from other cores.
pub struct PendingReport {
    pub report: ReportPart,
    /// Merges a part into the report.
    merge: fn(&mut ReportPart, ReportPart),
    /// The number of cores whose part is missing.
    missing: usize,
    pub command: ServerCommand,
    pub words: Vec<Bytes>,
}

impl PendingReport {
    /// The report of this core, which waits for the parts of `missing` other cores.
    pub fn new(
        report: ReportPart,
        merge: fn(&mut ReportPart, ReportPart),
        missing: usize,
        command: ServerCommand,
        words: Vec<Bytes>,
    ) -> PendingReport {
        PendingReport { report, merge, missing, command, words }
    }

    /// Adds a part. Returns whether it was the last one.
    pub fn add(&mut self, part: ReportPart) -> bool {
        (self.merge)(&mut self.report, part);
        self.missing -= 1;
        self.missing == 0
    }
}
