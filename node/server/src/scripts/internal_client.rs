//! A client without a connection, for the server commands that scripts call and that other cores forward.

use commands::{CommandResult, Error};
use resp::Reply;

use crate::client::connection::Client;
use crate::client::exec_context::ExecContext;
use crate::core::Core;
use crate::scripts::Scripting;

/// Calls `run` with the internal client, as the user of `context`. Its output goes to `reply`.
pub fn with_internal_client(
    core: &mut Core,
    reply: &mut Reply,
    context: ExecContext,
    run: impl FnOnce(&mut Core, &mut Client) -> CommandResult,
) -> CommandResult {
    let mut client = take_client(core, context)?;
    std::mem::swap(client.reply_mut(), reply);
    let outcome = run(core, &mut client);
    std::mem::swap(client.reply_mut(), reply);
    client.take_transaction();
    core.scripting.give_client(client);
    outcome
}

impl Scripting {
    /// Returns the internal client for reuse.
    pub fn give_client(&mut self, client: Box<Client>) {
        self.internal_client = Some(client);
    }
}

/// Takes the internal client, with the user of `context`. Creates it on first use.
pub fn take_client(core: &mut Core, context: ExecContext) -> Result<Box<Client>, Error> {
    let user =
        context.user.and_then(|user| core.access.user(user)).unwrap_or(core.access.users().default_user());
    let mut client = match core.scripting.internal_client.take() {
        Some(client) => client,
        None => Client::internal(&core.env, user.clone())
            .map(Box::new)
            .map_err(|e| Error::text(format!("ERR no descriptor for a script's client: {e}")))?,
    };
    client.act_as(user.clone(), context);
    Ok(client)
}
