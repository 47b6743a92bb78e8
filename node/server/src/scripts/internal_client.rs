//! A client without a connection, for the server commands that scripts call and that other cores forward.

use crate::client::access::Access;
use crate::client::connection::Client;
use crate::client::connection::NO_INDEX;
use crate::client::exec_context::ExecContext;
use crate::client::permissions::AccessControl;
use crate::process::env::Env;
use crate::process::listeners::ListenerKind;
use crate::scripts::Scripting;
use commands::CommandResult;
use commands::Error;
use commands::Origin;
use resp::Reply;

view! {
    /// Lends the internal client.
    pub struct InternalClient<'a> {
        env: &'a Env,
        access: &'a AccessControl,
        scripting: &'a mut Scripting,
    }
    pub trait HasInternalClient { fn internal_client(&mut self); }
}

/// Calls `run` with the internal client, as the user of `context`. Its output goes to `reply`.
pub fn with_internal_client<H: HasInternalClient>(
    host: &mut H,
    reply: &mut Reply,
    context: ExecContext,
    run: impl FnOnce(&mut H, &mut Client) -> CommandResult,
) -> CommandResult {
    let mut client = host.internal_client().take(context)?;
    std::mem::swap(&mut client.reply, reply);
    let outcome = run(host, &mut client);
    std::mem::swap(&mut client.reply, reply);
    client.transaction = None;
    host.internal_client().give(client);
    outcome
}

impl InternalClient<'_> {
    /// Takes the internal client, with the user of `context`. Creates it on first use.
    pub fn take(&mut self, context: ExecContext) -> Result<Box<Client>, Error> {
        let user = context
            .user
            .and_then(|user| self.access.users.by_id(user))
            .unwrap_or(self.access.users.default_user());
        let (user, access) = (user.clone(), context.user.map_or(Access::Everything, |_| Access::Restricted));
        let listener =
            if context.origin == Origin::Ingress { ListenerKind::Ingress } else { ListenerKind::Node };
        if let Some(mut client) = self.scripting.internal_client.take() {
            (client.user, client.access, client.db, client.listener) = (user, access, context.db, listener);
            return Ok(client);
        }
        let nowhere = std::fs::File::open("/dev/null")
            .map_err(|e| Error::text(format!("ERR no descriptor for a script's client: {e}")))?;
        let mut client =
            Box::new(Client::new(nowhere.into(), listener, "".into(), "".into(), user, self.env.now_ms()));
        (client.authenticated, client.access) = (true, access);
        (client.index, client.db) = (NO_INDEX, context.db);
        Ok(client)
    }

    /// Returns the internal client for reuse.
    pub fn give(&mut self, client: Box<Client>) {
        self.scripting.internal_client = Some(client);
    }
}
