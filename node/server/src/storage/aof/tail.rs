//! Cuts off the end of an AOF file, and keeps it in a file of its own.

use std::fs::File;
use std::io::{self, Seek, SeekFrom, Write};
use std::path::Path;

use base::probe::{self, Mark};
use config::{durable, reason};
use recovery::{Tail, name_of};
use runtime::log::warning;

use crate::storage::folders::unread::kept_name;

/// Logs why it is cut off.
pub fn report(tail: &Tail) {
    let name = name_of(&tail.path);
    if tail.end.is_corrupt {
        warning!("!!! Warning: corrupt AOF file {name}!!!");
        warning!("AOF {name} loaded anyway because aof-load-corrupt-tail-max-size allows it");
    } else {
        probe::mark(Mark::AofTailIsCut);
        warning!("!!! Warning: short read while loading the AOF file {name}!!!");
        warning!("AOF {name} loaded anyway because aof-load-truncated is enabled");
    }
}

/// Cuts the file at `path` at `offset`, after copying the rest to a file beside its folder.
///
/// # Errors
/// A message with the reason. Nothing is cut without its copy.
pub fn cut(path: &Path, offset: u64) -> Result<(), String> {
    let name = name_of(path);
    let kept = kept_name(&path.parent().unwrap_or(path).with_file_name(format!("{name}.tail")));
    let failed = |e: io::Error| {
        format!("Error truncating the AOF file {} at offset {offset}: {}", path.display(), reason(&e))
    };
    durable::unshare(path).map_err(|e| {
        format!(
            "{} must be cut off, but has another hard link and cannot be copied: {}",
            path.display(),
            reason(&e)
        )
    })?;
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
    let checksum = aof::checksum_at_cut(&mut file, offset).map_err(failed)?;
    file.set_len(offset).and_then(|()| file.seek(SeekFrom::End(0))).map_err(failed)?;
    file.write_all(&checksum).and_then(|()| file.sync_all()).map_err(failed)
}
