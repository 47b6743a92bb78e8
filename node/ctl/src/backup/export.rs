//! `export`: the keys of a backup as one RDB file.

use std::fs;
use std::path::Path;

use config::durable;
use rdb::format::Family;

use super::Backup;
use crate::Result;
use crate::console::{counted, report};
use crate::snapshot::{Output, failed};

pub fn export(backup: &Path, path: &Path, family: Family, dry_run: bool) -> Result<()> {
    if path.symlink_metadata().is_ok() {
        return Err(format!("{} exists. Move it away, or give another name.", path.display()));
    }
    let backup = Backup::open(backup)?;
    report("keys", backup.summary.keys);
    warn_of_modules(&backup, family);
    if dry_run {
        say!("Plan: write {} to {}.", counted(backup.summary.keys, "key"), path.display());
        return backup.check_complete();
    }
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

fn warn_of_modules(backup: &Backup, family: Family) {
    let (server, json, search) = match family {
        Family::Redis => ("Redis", "RedisJSON", "RediSearch"),
        Family::Valkey => ("Valkey", "valkey-json", "valkey-search"),
    };
    let mut modules = Vec::new();
    if backup.json_documents > 0 {
        let documents = counted(backup.json_documents, "JSON document");
        say!("Warning: The file has {documents}, so {server} loads it only with the module {json}.");
        modules.push(json);
    }
    if !backup.summary.indexes.is_empty() {
        say!(
            "Warning: {server} ignores the search indexes in the file. Create them again, which needs the module {search}."
        );
        modules.push(search);
    }
    report("modules", modules);
}
