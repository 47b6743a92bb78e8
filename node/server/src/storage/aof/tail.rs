//! The end of an AOF file that cannot be loaded: whether it may be cut off, and the cut.
//!
//! A crash during a write can leave an incomplete command or transaction, and a power failure can leave zeros.
//! `aof-load-truncated` allows cutting these off, and `aof-load-corrupt-tail-max-size` any other damage. The bytes that are
//! cut off are kept in a file of their own.

use std::fs::File;
use std::io::{self, Seek, SeekFrom};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use ::aof::End;
use base::probe::{self, Mark};
use config::{Config, durable, reason};
use runtime::log::warning;

use crate::storage::folders::unread::kept_name;

/// What is left of a file after its last complete command.
#[derive(Debug, Clone)]
pub(super) struct Tail {
    pub(super) path: PathBuf,
    /// Where it begins, and why.
    pub(super) end: End,
    /// The size of the file.
    pub(super) size: u64,
}

impl Tail {
    /// Checks that it may be cut off. It `is_last` if no later file has commands.
    ///
    /// # Errors
    /// What is wrong, and what can be done.
    pub fn check(&self, config: &Config, is_last: bool) -> Result<(), String> {
        let dir = &config.general.dir;
        let (offset, is_corrupt, config) = (self.end.valid, self.end.is_corrupt, &config.persistence);
        let (name, folder, bytes) = (name_of(&self.path), self.path.with_file_name(""), self.size - offset);
        let what = if is_corrupt { "Bad file format" } else { "Unexpected end of file" };
        let way_out = match is_corrupt {
            _ if !is_last => {
                let way_out = without_aof(&folder);
                format!(
                    "Fatal error: the truncated file is not the last file, so later commands depend on what it lacks. {way_out}"
                )
            }
            true if bytes <= config.aof_load_corrupt_tail_max_size => return Ok(()),
            false if config.aof_load_truncated => return Ok(()),
            true => format!(
                "To start without its last {bytes} bytes, set aof-load-corrupt-tail-max-size to {bytes}. A copy of them is kept."
            ),
            false => format!(
                "To start without its last {bytes} bytes, set aof-load-truncated to yes. A copy of them is kept."
            ),
        };
        Err(format!(
            "{what} reading the append only file {name} at offset {offset}, in {}.{} {way_out} To cut off the damage \
             beforehand, run 'ringmaster-ctl repair {dir}'.",
            folder.display(),
            self.end.describe_checksum()
        ))
    }

    /// Logs why it is cut off.
    pub fn report(&self) {
        let name = name_of(&self.path);
        if self.end.is_corrupt {
            warning!("!!! Warning: corrupt AOF file {name}!!!");
            warning!("AOF {name} loaded anyway because aof-load-corrupt-tail-max-size allows it");
        } else {
            probe::mark(Mark::AofTailIsCut);
            warning!("!!! Warning: short read while loading the AOF file {name}!!!");
            warning!("AOF {name} loaded anyway because aof-load-truncated is enabled");
        }
    }
}

fn name_of(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

/// What can be done about the AOF in `folder` if it cannot be loaded at all.
pub(super) fn without_aof(folder: &Path) -> String {
    format!(
        "Restore the files from a backup. To start from the RDB file instead, or without data if there is none, move {} \
         away; with several cores, also set load-mismatched-files to as-is.",
        folder.display()
    )
}

/// Cuts the file at `path` at `offset`, after copying the rest to a file beside its folder.
///
/// # Errors
/// A message with the reason. Nothing is cut without its copy.
pub(super) fn cut(path: &Path, offset: u64) -> Result<(), String> {
    let name = name_of(path);
    let kept = kept_name(&path.parent().unwrap_or(path).with_file_name(format!("{name}.tail")));
    let failed = |e: io::Error| {
        format!("Error truncating the AOF file {} at offset {offset}: {}", path.display(), reason(&e))
    };
    let mut file = File::options().read(true).write(true).open(path).map_err(failed)?;
    let copied = File::create(&kept).and_then(|mut copy| {
        file.seek(SeekFrom::Start(offset))?;
        let bytes = io::copy(&mut file, &mut copy)?;
        copy.sync_all().and_then(|()| durable::sync_folder_of(&kept)).map(|()| bytes)
    });
    let bytes = copied.map_err(|e| {
        // It may not exist.
        let _ = std::fs::remove_file(&kept);
        format!(
            "The end of {} must be cut off, but cannot be kept as {}: {}",
            path.display(),
            kept.display(),
            reason(&e)
        )
    })?;
    warning!(
        "!!! Truncating the AOF {name} at offset {offset} !!! The {bytes} bytes after it are kept in {}",
        kept.display()
    );
    file.set_len(offset).and_then(|()| file.sync_all()).map_err(failed)
}

/// The size of a file of `size` bytes without the zeros at its end. They stand where the new size of the file has reached
/// the disk and the data has not. No command ends with one.
pub(super) fn size_without_zeros(path: &Path, size: u64) -> io::Result<u64> {
    let (file, mut block, mut end) = (File::open(path)?, [0; 4096], size);
    while end > 0 {
        let start = end.saturating_sub(block.len() as u64);
        let block = &mut block[..(end - start) as usize];
        file.read_exact_at(block, start)?;
        if block.ends_with(&[0]) {
            probe::mark(Mark::AofEndsWithZeros);
        }
        if let Some(last) = block.iter().rposition(|byte| *byte != 0) {
            return Ok(start + last as u64 + 1);
        }
        end = start;
    }
    Ok(0)
}
