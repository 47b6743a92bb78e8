//! Permissions: checks whether a client's user may run a command.
//!
//! Most clients may run everything. So each client keeps the answer to that question ([`Access`]), and only the
//! commands of the others are checked against the user's rules. The answer is updated when the client logs in and when
//! users change.

use std::sync::Arc;

use acl::{Context, Denial, Event, Reason, User, UserId, Users};
use commands::table::{CommandRef, Run, ServerCommand};
use commands::{Args, CommandResult, Error, table};
use config::Allowed;
use store::DbIndex;

use crate::client::access::Access;
use crate::client::connection::{Client, Closing};
use crate::client::describe::describe;
use crate::client::exec_context::ExecContext;
use crate::core::Core;
use crate::process::session::SessionId;
use crate::process::users::SharedUsers;
use crate::pubsub::{Kind, Subscriptions};

const NO_AUTH: Error = Error::new("NOAUTH Authentication required.");

const NOT_IN_MULTI: Error = Error::new("ERR Command not allowed inside a transaction");

const DEBUG_NOT_ALLOWED: Error = Error::new(
    "ERR DEBUG command not allowed. If the enable-debug-command option is set to \"local\", you can run it from a \
     local connection, otherwise you need to set this option in the configuration file, and then restart the \
     server.",
);

/// The users as this core knows them, and what they were denied.
pub struct AccessControl {
    /// The users of the process, as far as this core has seen changes.
    pub users: Arc<Users>,
    /// The version of `users`; see [`SharedUsers`].
    pub users_version: u64,
    /// ACL LOG.
    pub log: acl::Log,
}

impl AccessControl {
    /// Starts with the newest users of the process.
    pub fn new(users: &SharedUsers) -> AccessControl {
        let (users, users_version) = users.newest();
        AccessControl { users, users_version, log: acl::Log::default() }
    }
}

impl Core {
    /// Logs a new client in as the default user.
    pub fn set_default_user(&self, client: &mut Client) {
        client.user = self.access.users.default_user().clone();
        client.authenticated = !self.access.users.requires_auth();
        client.access = access(client, &self.access.users);
    }

    /// Logs a client in as `user` if the password is right.
    pub fn log_in(&mut self, client: &mut Client, args: &Args<'_>, user: &[u8], password: &[u8]) -> bool {
        let Some(known) = self.access.users.authenticate(user, password) else {
            let event = Event {
                reason: Reason::Auth,
                context: context(client),
                object: args[0].to_vec(),
                username: user.to_vec(),
                client: describe(client, self),
            };
            self.log_denial(event);
            return false;
        };
        client.user = known.clone();
        client.authenticated = true;
        client.access = access(client, &self.access.users);
        true
    }

    /// The checks that only some commands or clients need. The caller skips them if none of them can fail.
    pub fn check_permissions(
        &mut self,
        client: &Client,
        command: CommandRef,
        args: &Args<'_>,
    ) -> CommandResult {
        let row = &command;
        if row.has(table::PROTECTED) && !self.allows(client, self.env.config().security.enable_debug_command)
        {
            return self.reject_command(command, DEBUG_NOT_ALLOWED);
        }
        if client.access == Access::NotLoggedIn && !row.has(table::NO_AUTH) {
            return self.reject_command(command, NO_AUTH);
        }
        let is_own = matches!(row.run, Run::Server(ServerCommand::Watch | ServerCommand::Multi));
        if client.in_multi() && row.has(table::NO_MULTI) && !is_own {
            return self.reject_command(command, NOT_IN_MULTI);
        }
        if client.access != Access::Everything
            && let Err(denial) = self.permit(client, command, args, context(client))
        {
            return self.reject_command(
                command,
                Error::text(format!("NOPERM {}", denial.message(&client.user, &command))),
            );
        }
        Ok(())
    }

    /// Whether `directive`, which can restrict a feature to local clients, allows it to this client.
    pub fn allows(&self, client: &Client, directive: Allowed) -> bool {
        match directive {
            Allowed::Yes => true,
            Allowed::Local => client.is_local(),
            Allowed::No => false,
        }
    }

    /// Checks a command against the rules of the client's user. A denial is counted and logged.
    pub fn permit(
        &mut self,
        client: &Client,
        command: CommandRef,
        args: &Args<'_>,
        context: Context,
    ) -> Result<(), Denial> {
        let Err(denial) = client.user.check_in(client.db.into(), &command, args) else { return Ok(()) };
        let line = describe(client, self);
        self.note_denial(denial, &client.user, command, args, context, line);
        Err(denial)
    }

    /// Like [`Core::permit`], for a blocked command that runs again. `user` is the user of a client on another core.
    pub fn permit_session(
        &mut self,
        context: ExecContext,
        command: CommandRef,
        args: &Args<'_>,
    ) -> Result<(), Error> {
        let ExecContext { session, user, db, .. } = context;
        let Some(user) = self.user_of(session, user) else { return Err(NO_AUTH) };
        let Err(denial) = user.check_in(db.into(), &command, args) else { return Ok(()) };
        let line = self.session_line(session);
        self.note_denial(denial, &user, command, args, Context::TopLevel, line);
        Err(Error::text(format!("NOPERM {}", denial.message(&user, &command))))
    }

    /// Like [`Core::permit`], for a queued command when EXEC runs it: the rules may have changed since.
    pub fn permit_in_exec(&mut self, client: &Client, command: CommandRef, args: &Args<'_>) -> CommandResult {
        if client.access == Access::Everything {
            return Ok(());
        }
        self.permit(client, command, args, Context::Multi).map_err(|denial| {
            let reason = match denial.reason {
                Reason::Command | Reason::Auth => "no permission to execute the command or subcommand",
                Reason::Database => "no permission to access the database",
                Reason::Key => "no permission to touch the specified keys",
                Reason::Channel => "no permission to access one of the channels used as arguments",
            };
            Error::text(format!(
                "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. \
                 This command is no longer allowed for the following reason: {reason}"
            ))
        })
    }

    /// Like [`Core::permit`], for a command that a script calls with the permissions of `user`.
    pub fn permit_in_script(
        &mut self,
        session: SessionId,
        user: UserId,
        db: DbIndex,
        command: CommandRef,
        args: &Args<'_>,
    ) -> CommandResult {
        let Some(user) = self.access.users.by_id(user).cloned() else { return Err(NO_AUTH) };
        let Err(denial) = user.check_in(db.into(), &command, args) else { return Ok(()) };
        let line = self.session_line(session);
        self.note_denial(denial, &user, command, args, Context::Script, line);
        Err(Error::text(format!("ERR ACL failure in script: {}", denial.message(&user, &command))))
    }

    /// Whether the rules of `user` permit a command. A denial is neither counted nor logged.
    pub fn permits_user(&self, user: UserId, db: DbIndex, command: CommandRef, args: &Args<'_>) -> bool {
        self.access.users.by_id(user).is_some_and(|user| user.check_in(db.into(), &command, args).is_ok())
    }

    /// Whether `user` may run a command that may read keys it does not name. Such a command needs permission to read
    /// every key.
    pub fn may_read_every_key(
        &self,
        user: UserId,
        db: DbIndex,
        command: CommandRef,
        args: &Args<'_>,
    ) -> bool {
        let may = |user: &Arc<User>| user.check_reading_every_key(db.into(), &command, args);
        !command.reads_unnamed_keys() || self.access.users.by_id(user).is_some_and(may)
    }

    /// The user of a session, with its present rules.
    fn user_of(&self, session: SessionId, user: Option<UserId>) -> Option<Arc<User>> {
        match self.client_of(session) {
            Some(client) => Some(client.user.clone()),
            None => self.access.users.by_id(user?).cloned(),
        }
    }

    /// The description of a client for ACL LOG; empty for the client whose command is running.
    fn session_line(&self, session: SessionId) -> String {
        match self.client_of(session) {
            Some(client) => describe(client, self),
            None if session.core == self.env.index() => String::new(),
            None => format!("client {} of core {}", session.index, session.core),
        }
    }

    /// The client of a session, if it is on this core.
    pub fn client_of(&self, session: SessionId) -> Option<&Client> {
        let own = (session.core == self.env.index()).then_some(session)?;
        self.clients.table.peek(own.index, own.generation)
    }

    fn note_denial(
        &mut self,
        denial: Denial,
        user: &User,
        command: CommandRef,
        args: &Args<'_>,
        context: Context,
        client: String,
    ) {
        let object = match denial.reason {
            Reason::Command => command.full_name().into_bytes(),
            _ => args[denial.index].to_vec(),
        };
        let username = user.name().to_vec();
        self.log_denial(Event { reason: denial.reason, context, object, username, client });
    }

    /// Counts a denial and adds it to ACL LOG.
    pub fn log_denial(&mut self, event: Event) {
        let stats = &mut self.telemetry.stats;
        *match event.reason {
            Reason::Command => &mut stats.denied_commands,
            Reason::Key | Reason::Database => &mut stats.denied_keys,
            Reason::Auth => &mut stats.denied_log_ins,
            Reason::Channel => &mut stats.denied_channels,
        } += 1;
        let next_id = || self.env.process().next_acl_log_id();
        self.access.log.add(
            event,
            self.env.now_ms(),
            self.env.config().security.acllog_max_len as usize,
            next_id,
        );
    }

    /// Takes the newest users of the process if they have changed. Called once per event loop iteration, before its
    /// requests run.
    #[inline]
    pub fn update_users(&mut self) {
        if self.env.process().users.version() != self.access.users_version {
            self.adopt_users(None);
        }
    }

    /// Takes the newest users of the process. Closes clients whose user was deleted, and subscribers of channels that
    /// their user may no longer read. `running` is the client whose command is running: it gets its reply before it is
    /// closed.
    pub fn adopt_users(&mut self, running: Option<&mut Client>) {
        let (users, version) = self.env.process().users.newest();
        let before = std::mem::replace(&mut self.access.users, users);
        self.access.users_version = version;
        for client in self.clients.table.iter_mut() {
            if !refresh_user(client, &self.access.users, self.pubsub.of(client.index)) {
                client.shut();
            }
        }
        if let Some(client) = running
            && !refresh_user(client, &self.access.users, self.pubsub.of(client.index))
        {
            client.closing = Closing::AfterReply;
        }
        SharedUsers::release(before);
    }
}

/// Updates a client's user. Returns whether the client may stay connected.
fn refresh_user(client: &mut Client, users: &Users, subscriptions: Option<&Subscriptions>) -> bool {
    let known = users.get(client.user.name()).filter(|user| user.id() == client.user.id());
    let stays = known.is_some_and(|user| keeps_channels(user, &client.user, subscriptions));
    match known {
        Some(user) => client.user = user.clone(),
        None => {
            client.user = users.default_user().clone();
            client.authenticated = false;
        }
    }
    client.access = access(client, users);
    stays
}

/// Whether the user may still read all channels that the client has subscribed to.
fn keeps_channels(now: &Arc<User>, before: &Arc<User>, subscriptions: Option<&Subscriptions>) -> bool {
    let Some(subscriptions) = subscriptions else { return true };
    let allowed = |kind: Kind| {
        let mut names = subscriptions.names(kind).iter();
        names.all(|name| now.allows_channel(name, kind == Kind::Pattern))
    };
    Arc::ptr_eq(now, before)
        || now.allows_channels_of(before)
        || [Kind::Channel, Kind::Pattern, Kind::Shard].into_iter().all(allowed)
}

/// What must be checked before the client's commands run.
fn access(client: &Client, users: &Users) -> Access {
    match () {
        () if !client.authenticated && users.requires_auth() => Access::NotLoggedIn,
        () if client.user.allows_everything() => Access::Everything,
        () => Access::Restricted,
    }
}

fn context(client: &Client) -> Context {
    if client.in_multi() { Context::Multi } else { Context::TopLevel }
}
