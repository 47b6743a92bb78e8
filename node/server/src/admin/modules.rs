//! MODULE. None can be loaded. Clients look in the list for JSON and search, which Redis has as modules.

use commands::{CommandResult, Error};

use crate::client::call::Call;

const NOT_LOADED: Error =
    Error::new("ERR Error loading the extension. Ringmaster has no modules: nothing can be loaded.");

const NO_SUCH: Error = Error::new("ERR Error unloading module: no such module with that name");

/// The names and versions of the modules whose commands are built in.
const BUILT_IN: [(&str, i64); 2] = [("search", 21005), ("ReJSON", 20803)];

/// MODULE LIST
pub fn list(call: &mut Call<'_>) -> CommandResult {
    let reply = call.client.reply_mut();
    reply.array(BUILT_IN.len());
    for (name, version) in BUILT_IN {
        reply.map(4);
        ["name", name, "ver"].into_iter().for_each(|word| reply.bulk(word.as_bytes()));
        reply.integer(version);
        ["path", "", "args"].into_iter().for_each(|word| reply.bulk(word.as_bytes()));
        reply.array(0);
    }
    Ok(())
}

/// MODULE LOAD path [arg ...], MODULE LOADEX path [CONFIG name value ...] [ARGS arg ...]
pub fn load(_call: &mut Call<'_>) -> CommandResult {
    Err(NOT_LOADED)
}

/// MODULE UNLOAD name
pub fn unload(_call: &mut Call<'_>) -> CommandResult {
    Err(NO_SUCH)
}
