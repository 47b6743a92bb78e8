//! DEBUG subcommands for persistence: reload the files, delay writes.

use std::time::Duration;

use commands::{CommandResult, Error};
use runtime::log::{notice, warning};

use crate::client::call::Call;
use crate::core::Core;
use crate::migration::fail_slot_migrations;
use crate::storage::aof::load::reload_aof;
use crate::storage::load_options::ExistingKeys;
use crate::storage::rdb::load::reload_rdb_file;
use crate::storage::{Scope, save_despite_running};

const NOT_LOADED: Error = Error::new("ERR Error trying to load the AOF files, check server logs");

const NOT_RELOADED: Error = Error::new("ERR Error trying to load the RDB dump, check server logs");

const WOULD_LOSE: Error = Error::new(
    "ERR DEBUG RELOAD NOSAVE would undo acknowledged writes. Turn synchronous-replication off first.",
);

const BAD_OPTION: Error = Error::new("ERR DEBUG RELOAD only supports the MERGE, NOFLUSH and NOSAVE options.");

/// DEBUG RELOAD [MERGE] [NOFLUSH] [NOSAVE]
pub fn reload(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let (mut save, mut flush, mut merge) = (true, true, false);
    for index in 2..call.args.len() {
        match () {
            () if call.args.is(index, "nosave") => save = false,
            () if call.args.is(index, "noflush") => flush = false,
            () if call.args.is(index, "merge") => merge = true,
            () => return Err(BAD_OPTION),
        }
    }
    // The save would replace the file with the keys that are there so far.
    if core.loading.is_loading() {
        return Err(super::LOADING);
    }
    if !save && core.env.config().ringmaster.synchronous_replication {
        return Err(WOULD_LOSE);
    }
    let present = match (flush, merge) {
        (true, _) => ExistingKeys::Replaced,
        (false, true) => ExistingKeys::Merged,
        (false, false) => ExistingKeys::Kept,
    };
    fail_slot_migrations(core);
    // The coordinator of a transaction runs its part first, and has saved the cores that it holds.
    if save && !core.coordinator.is_held() {
        save_despite_running(core, Scope::Core)?;
    }
    if !save {
        core.propagation.journal_mut().set_diverged(true);
    }
    reload_rdb_file(core, present).map_err(|sentence| {
        warning!("{sentence}");
        NOT_RELOADED
    })?;
    warning!("DB reloaded by DEBUG RELOAD");
    call.client.reply_mut().ok();
    Ok(())
}

/// DEBUG LOADAOF
pub fn load_aof(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    fail_slot_migrations(core);
    reload_aof(core).map_err(|sentence| {
        warning!("{sentence}");
        NOT_LOADED
    })?;
    notice!("Append Only File loaded by DEBUG LOADAOF");
    call.client.reply_mut().ok();
    Ok(())
}

/// DEBUG AOF-FLUSH-SLEEP microseconds
pub fn flush_sleep(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let us = call.args.integer(2)?;
    core.aof.set_write_delay(Duration::from_micros(us.max(0).unsigned_abs()));
    call.client.reply_mut().ok();
    Ok(())
}
