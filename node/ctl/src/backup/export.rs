//! `export`: the keys of a backup as one RDB file.

use std::fs;
use std::path::Path;

use config::durable;
use rdb::format::Family;

use super::Backup;
use crate::Result;
use crate::console::counted;
use crate::snapshot::{Output, failed};

pub fn export(backup: &Path, path: &Path, family: Family) -> Result<()> {
    if path.symlink_metadata().is_ok() {
        return Err(format!("{} exists. Move it away, or give another name.", path.display()));
    }
    let backup = Backup::open(backup)?;
    let temporary = &path.with_added_extension("incomplete");
    let write = || {
        let file = private::create_file(temporary).map_err(failed(temporary))?;
        let mut output = Output::begin(&file, family, &backup.summary, Vec::new());
        backup.read(|database, entry| output.add(database, entry).map_err(failed(temporary)))?;
        output
            .end()
            .and_then(|()| file.sync_all())
            .and_then(|()| durable::rename(temporary, path))
            .map_err(failed(path))
    };
    write().inspect_err(|_| drop(fs::remove_file(temporary)))?;
    say!("Done: {} has {}.", path.display(), counted(backup.summary.keys, "key"));
    backup.check_complete()
}
