//! A client without a connection, for the server commands that scripts call and that other cores forward.

use commands::{CommandResult, Error};
use resp::Reply;

use crate::client::connection::Client;
use crate::client::exec_context::ExecContext;
use crate::client::permissions::AccessControl;
use crate::core::Core;
use crate::process::env::Env;
use crate::scripts::Scripting;

view! {
    /// Lends the internal client.
    pub struct InternalClient<'a> {
        env: &'a Env,
        access: &'a AccessControl,
        scripting: &'a mut Scripting,
    }
    pub fn internal_client(&mut self);
}

/// Calls `run` with the internal client, as the user of `context`. Its output goes to `reply`.
pub fn with_internal_client(
    core: &mut Core,
    reply: &mut Reply,
    context: ExecContext,
    run: impl FnOnce(&mut Core, &mut Client) -> CommandResult,
) -> CommandResult {
    let mut client = core.internal_client().take(context)?;
    std::mem::swap(client.reply_mut(), reply);
    let outcome = run(core, &mut client);
    std::mem::swap(client.reply_mut(), reply);
    client.take_transaction();
    core.internal_client().give(client);
    outcome
}

impl InternalClient<'_> {
    /// Takes the internal client, with the user of `context`. Creates it on first use.
    pub fn take(&mut self, context: ExecContext) -> Result<Box<Client>, Error> {
        let users = self.access.users();
        let user = context.user.and_then(|user| users.by_id(user)).unwrap_or(users.default_user());
        let mut client = match self.scripting.internal_client.take() {
            Some(client) => client,
            None => Client::internal(self.env, user.clone())
                .map(Box::new)
                .map_err(|e| Error::text(format!("ERR no descriptor for a script's client: {e}")))?,
        };
        client.act_as(user.clone(), context);
        Ok(client)
    }

    /// Returns the internal client for reuse.
    pub fn give(&mut self, client: Box<Client>) {
        self.scripting.internal_client = Some(client);
    }
}
