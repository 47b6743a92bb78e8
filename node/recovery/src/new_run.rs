//! Ends the run of logs that a repair has cut. The marks that stay may tell of commands that are gone, but a start does not
//! look at those of a run that has ended.

use std::fs::File;
use std::io::{self, Write};
use std::path::PathBuf;
use std::time::UNIX_EPOCH;

use aof::Anchor;

use crate::Log;

/// The anchor to append to one log, after its cut.
///
/// Damaged logs get their cuts and anchors last. Until then, the next plan finds the damage and has the rest. An interruption
/// between the last cut and its anchor needs another repair.
pub struct NewRun {
    /// The last file of the log.
    pub path: PathBuf,
    anchor: Anchor,
}

impl NewRun {
    /// One for each of the `logs` of a process, if it has marks.
    pub fn of(logs: &[&Log]) -> Vec<Option<NewRun>> {
        let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_micros() as u64;
        let run = logs.iter().flat_map(|log| &log.anchor).map(|anchor| anchor.run + 1).fold(now, u64::max);
        let of = |log: &&Log| {
            let (anchor, (path, _)) = log.anchor.clone().zip(log.files.last()).filter(|_| logs.len() > 1)?;
            // Cores may have been removed since the run to which the logs go back.
            let cores = anchor.cores.min(logs.len() as u16);
            let anchor = Anchor { run, cores, position: 0, transaction: 0, boot: 0, ..anchor };
            Some(NewRun { path: path.clone(), anchor })
        };
        logs.iter().map(of).collect()
    }

    /// Appends the anchor, and syncs it.
    ///
    /// # Errors
    /// Those of the file.
    pub fn begin(&self) -> io::Result<()> {
        config::durable::unshare(&self.path)?;
        let (mut line, mut file) = (Vec::new(), File::options().append(true).open(&self.path)?);
        self.anchor.write(&mut line);
        file.write_all(&line).and_then(|()| file.sync_all())
    }
}
