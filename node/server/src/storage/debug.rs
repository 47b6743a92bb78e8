//! DEBUG subcommands for persistence: reload the files, delay writes.

use std::time::Duration;

use commands::{CommandResult, Error};
use runtime::log::{notice, warning};

use crate::client::call::Call;
use crate::migration::{AbortHost, fail_slot_migrations};
use crate::propagation::Propagate;
use crate::storage::aof::load::{AofLoadHost, reload_aof};
use crate::storage::load_options::ExistingKeys;
use crate::storage::rdb::load::{HasRdbReader, reload_rdb_file};
use crate::storage::{HasAof, InstallHost, SaveHost, Scope, save_despite_running};

const NOT_LOADED: Error = Error::new("ERR Error trying to load the AOF files, check server logs");

const NOT_RELOADED: Error = Error::new("ERR Error trying to load the RDB dump, check server logs");

const WOULD_LOSE: Error = Error::new(
    "ERR DEBUG RELOAD NOSAVE would undo acknowledged writes. Turn synchronous-replication off first.",
);

const BAD_OPTION: Error = Error::new("ERR DEBUG RELOAD only supports the MERGE, NOFLUSH and NOSAVE options.");

/// DEBUG RELOAD [MERGE] [NOFLUSH] [NOSAVE]
pub fn reload(
    host: &mut (impl InstallHost + HasRdbReader + SaveHost + AbortHost),
    call: &mut Call<'_>,
) -> CommandResult {
    let (mut save, mut flush, mut merge) = (true, true, false);
    for index in 2..call.args.len() {
        match () {
            () if call.args.is(index, "nosave") => save = false,
            () if call.args.is(index, "noflush") => flush = false,
            () if call.args.is(index, "merge") => merge = true,
            () => return Err(BAD_OPTION),
        }
    }
    if !save && host.env().config().ringmaster.synchronous_replication {
        return Err(WOULD_LOSE);
    }
    let present = match (flush, merge) {
        (true, _) => ExistingKeys::Replaced,
        (false, true) => ExistingKeys::Merged,
        (false, false) => ExistingKeys::Kept,
    };
    fail_slot_migrations(host);
    // The coordinator of a transaction runs its part first, and has saved the cores that it holds.
    if save && !host.coordinator().is_held() {
        save_despite_running(host, Scope::Core)?;
    }
    reload_rdb_file(host, present).map_err(|sentence| {
        warning!("{sentence}");
        NOT_RELOADED
    })?;
    warning!("DB reloaded by DEBUG RELOAD");
    call.client.reply_mut().ok();
    Ok(())
}

/// DEBUG LOADAOF
pub fn load_aof(host: &mut (impl AofLoadHost + Propagate + AbortHost), call: &mut Call<'_>) -> CommandResult {
    fail_slot_migrations(host);
    reload_aof(host).map_err(|sentence| {
        warning!("{sentence}");
        NOT_LOADED
    })?;
    notice!("Append Only File loaded by DEBUG LOADAOF");
    call.client.reply_mut().ok();
    Ok(())
}

/// DEBUG AOF-FLUSH-SLEEP microseconds
pub fn flush_sleep(host: &mut impl HasAof, call: &mut Call<'_>) -> CommandResult {
    let us = call.args.integer(2)?;
    host.aof_mut().set_write_delay(Duration::from_micros(us.max(0).unsigned_abs()));
    call.client.reply_mut().ok();
    Ok(())
}
