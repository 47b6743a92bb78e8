//! MODULE. Modules are not supported, but clients and tools ask for the list of loaded ones.

use commands::{CommandResult, Error};

use crate::client::call::Call;

const NOT_LOADED: Error =
    Error::new("ERR Error loading the extension. Ringmaster has no modules: nothing can be loaded.");

const NO_SUCH: Error = Error::new("ERR Error unloading module: no such module with that name");

/// MODULE LIST
pub fn list(call: &mut Call<'_>) -> CommandResult {
    call.client.reply_mut().array(0);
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
