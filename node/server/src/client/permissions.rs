//! Permissions: checks whether a client's user may run a command.
//!
//! Most clients may run everything. So each client keeps the answer to that question ([`Access`]), and only the
//! commands of the others are checked against the user's rules. The answer is updated when the client logs in and when
//! users change.

use std::sync::Arc;

use acl::{Context, Defaults, Denial, Event, Reason, User, UserId, Users};
use commands::table::{CommandRef, Run, ServerCommand};
use commands::{Args, CommandResult, Error, table};
use config::Allowed;
use store::DbIndex;

use crate::client::Clients;
use crate::client::call::Call;
use crate::client::connection::Client;
use crate::client::exec_context::ExecContext;
use crate::client::handlers::describe;
use crate::core::Core;
use crate::process::env::Env;
use crate::process::session::SessionId;
use crate::process::users::SharedUsers;
use crate::telemetry::Telemetry;

const NO_AUTH: Error = Error::new("NOAUTH Authentication required.");

const NOT_IN_MULTI: Error = Error::new("ERR Command not allowed inside a transaction");

const DEBUG_NOT_ALLOWED: Error = Error::new(
    "ERR DEBUG command not allowed. If the enable-debug-command option is set to \"local\", you can run it from a \
     local connection, otherwise you need to set this option in the configuration file, and then restart the \
     server.",
);

/// What must be checked before a client's command runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Access {
    /// Nothing: the user may run everything.
    Everything,
    /// The rules of its user.
    Restricted,
    /// Whether the command is allowed without a login, because the client has not logged in.
    NotLoggedIn,
}

/// The user of a client.
pub(super) struct Login {
    user: Arc<User>,
    /// It has logged in, or no login was required when it connected.
    authenticated: bool,
    access: Access,
}

impl Login {
    /// The login of a client whose commands are not checked: the master, or one without a connection.
    pub(super) fn trusted(user: Arc<User>) -> Login {
        Login { user, authenticated: true, access: Access::Everything }
    }

    /// Has the commands of a trusted client run as `user`, whose rules apply if it `is_restricted`.
    pub(super) fn act_as(&mut self, user: Arc<User>, is_restricted: bool) {
        self.user = user;
        self.access = if is_restricted { Access::Restricted } else { Access::Everything };
    }

    /// Its user, and whether it has logged in.
    pub(super) fn identity(&self) -> (UserId, bool) {
        (self.user.id(), self.authenticated)
    }

    fn new(user: Arc<User>, authenticated: bool, users: &Users) -> Login {
        let access = match () {
            () if !authenticated && users.requires_auth() => Access::NotLoggedIn,
            () if user.allows_everything() => Access::Everything,
            () => Access::Restricted,
        };
        Login { user, authenticated, access }
    }
}

/// The users as this core knows them, and what they were denied.
pub struct AccessControl {
    /// The users of the process, as far as this core has seen changes.
    pub(super) users: Arc<Users>,
    /// The version of `users`; see [`SharedUsers`].
    pub(super) users_version: u64,
    /// ACL LOG.
    pub(super) log: acl::Log,
}

impl AccessControl {
    /// Starts with the newest users of the process.
    pub fn new(users: &SharedUsers) -> AccessControl {
        let (users, users_version) = users.newest();
        AccessControl { users, users_version, log: acl::Log::default() }
    }

    /// The users of the process, as far as this core has seen changes.
    #[inline]
    pub fn users(&self) -> &Users {
        &self.users
    }

    /// The login of a new client: the default user.
    pub(super) fn default_login(&self) -> Login {
        Login::new(self.users.default_user().clone(), !self.users.requires_auth(), &self.users)
    }

    /// The login with this [`Login::identity`], unless its user has been deleted.
    pub(super) fn login_as(&self, (user, authenticated): (UserId, bool)) -> Option<Login> {
        Some(Login::new(self.users.by_id(user)?.clone(), authenticated, &self.users))
    }

    /// ACL LOG.
    pub fn log_mut(&mut self) -> &mut acl::Log {
        &mut self.log
    }

    /// Whether the rules of `user` permit a command. A denial is neither counted nor logged.
    pub fn permits_user(&self, user: UserId, db: DbIndex, command: CommandRef, args: &Args<'_>) -> bool {
        self.users.by_id(user).is_some_and(|user| user.check_in(db.into(), &command, args).is_ok())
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
        !command.reads_unnamed_keys() || self.users.by_id(user).is_some_and(may)
    }
}

impl AccessControl {
    /// The user of a session, with its present rules.
    fn user_of(&self, clients: &Clients, session: SessionId, user: Option<UserId>) -> Option<Arc<User>> {
        match clients.of(session) {
            Some(client) => Some(client.login.user.clone()),
            None => self.users.by_id(user?).cloned(),
        }
    }

    fn note_denial(
        &mut self,
        env: &Env,
        telemetry: &mut Telemetry,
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
        self.log_denial(env, telemetry, Event { reason: denial.reason, context, object, username, client });
    }

    /// Counts a denial and adds it to ACL LOG.
    pub fn log_denial(&mut self, env: &Env, telemetry: &mut Telemetry, event: Event) {
        telemetry.count_denial(event.reason);
        let next_id = || env.process().next_acl_log_id();
        self.log.add(event, env.now_ms(), env.config().security.acllog_max_len as usize, next_id);
    }
}

impl Client {
    /// The user that it is logged in as.
    #[inline]
    pub fn user(&self) -> &Arc<User> {
        &self.login.user
    }

    /// Whether its commands need no permission check.
    #[inline]
    pub fn may_run_everything(&self) -> bool {
        self.login.access == Access::Everything
    }

    /// Whether it has logged in, or needs no login.
    #[inline]
    pub fn is_logged_in(&self) -> bool {
        self.login.access != Access::NotLoggedIn
    }

    /// Whether `directive`, which can restrict a feature to local clients, allows it to this client.
    pub fn is_allowed(&self, directive: Allowed) -> bool {
        match directive {
            Allowed::Yes => true,
            Allowed::Local => self.is_local(),
            Allowed::No => false,
        }
    }
}

/// Logs a client in as `user` if the password is right.
pub fn log_in(core: &mut Core, client: &mut Client, args: &Args<'_>, user: &[u8], password: &[u8]) -> bool {
    let Some(known) = core.access.users.authenticate(user, password).cloned() else {
        let event = Event {
            reason: Reason::Auth,
            context: context(client),
            object: args[0].to_vec(),
            username: user.to_vec(),
            client: describe::describe(core, client),
        };
        core.access.log_denial(&core.env, &mut core.telemetry, event);
        return false;
    };
    client.login = Login::new(known, true, &core.access.users);
    true
}

/// Logs in a Redis node that has proved to be of this cluster. It may only ask for slots.
pub(super) fn log_in_node(core: &mut Core, client: &mut Client, name: &[u8]) {
    let (id, defaults) = (UserId::new(u32::MAX).expect("it is not 0"), Defaults { all_channels: false });
    let user = User::new(id, name, defaults).with_rules(&[b"on", b"+cluster|syncslots"], defaults);
    client.login = Login::new(Arc::new(user.expect("the rules are valid")), true, &core.access.users);
}

/// The checks that only some commands or clients need. The caller skips them if none of them can fail, and
/// counts an error as a rejected call.
pub fn check_permissions(
    core: &mut Core,
    client: &Client,
    command: CommandRef,
    args: &Args<'_>,
) -> CommandResult {
    let row = &command;
    if row.has(table::PROTECTED) && !client.is_allowed(core.env.config().security.enable_debug_command) {
        return Err(DEBUG_NOT_ALLOWED);
    }
    if client.login.access == Access::NotLoggedIn && !row.has(table::NO_AUTH) {
        return Err(NO_AUTH);
    }
    let is_own = matches!(row.run, Run::Server(ServerCommand::Watch | ServerCommand::Multi));
    if client.in_multi() && row.has(table::NO_MULTI) && !is_own {
        return Err(NOT_IN_MULTI);
    }
    if client.login.access != Access::Everything
        && let Err(denial) = permit(core, client, command, args, context(client))
    {
        return Err(Error::text(format!("NOPERM {}", denial.message(&client.login.user, &command))));
    }
    Ok(())
}

/// Checks a command against the rules of the client's user. A denial is counted and logged.
pub fn permit(
    core: &mut Core,
    client: &Client,
    command: CommandRef,
    args: &Args<'_>,
    context: Context,
) -> Result<(), Denial> {
    let Err(denial) = client.login.user.check_in(client.next_db().into(), &command, args) else {
        return Ok(());
    };
    let line = describe::describe(core, client);
    core.access.note_denial(
        &core.env,
        &mut core.telemetry,
        denial,
        &client.login.user,
        command,
        args,
        context,
        line,
    );
    Err(denial)
}

/// Like [`permit`], for a blocked command that runs again. `user` is the user of a client on another core.
pub fn permit_session(
    core: &mut Core,
    context: ExecContext,
    command: CommandRef,
    args: &Args<'_>,
) -> Result<(), Error> {
    let ExecContext { session, user, db, .. } = context;
    let Some(user) = core.access.user_of(&core.clients, session, user) else { return Err(NO_AUTH) };
    let Err(denial) = user.check_in(db.into(), &command, args) else { return Ok(()) };
    let line = session_line(core, session);
    core.access.note_denial(
        &core.env,
        &mut core.telemetry,
        denial,
        &user,
        command,
        args,
        Context::TopLevel,
        line,
    );
    Err(Error::text(format!("NOPERM {}", denial.message(&user, &command))))
}

/// Like [`permit`], for a queued command when EXEC runs it: the rules may have changed since.
pub fn permit_in_exec(
    core: &mut Core,
    client: &Client,
    command: CommandRef,
    args: &Args<'_>,
) -> CommandResult {
    if client.login.access == Access::Everything {
        return Ok(());
    }
    permit(core, client, command, args, Context::Multi).map_err(|denial| {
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

/// Like [`permit`], for a command that a script calls with the permissions of `user`.
pub fn permit_in_script(
    core: &mut Core,
    session: SessionId,
    user: Option<Arc<User>>,
    db: DbIndex,
    command: CommandRef,
    args: &Args<'_>,
) -> CommandResult {
    let user = user.ok_or(NO_AUTH)?;
    let Err(denial) = user.check_in(db.into(), &command, args) else { return Ok(()) };
    let line = session_line(core, session);
    core.access.note_denial(
        &core.env,
        &mut core.telemetry,
        denial,
        &user,
        command,
        args,
        Context::Script,
        line,
    );
    Err(Error::text(format!("ERR ACL failure in script: {}", denial.message(&user, &command))))
}

/// Counts and logs a denial that is found only when the command runs. Returns its error.
pub fn refuse_call(core: &mut Core, call: &Call<'_>, denial: Denial) -> Error {
    let context = match () {
        () if call.client.is_internal() => Context::Script,
        () if call.may_block => Context::TopLevel,
        () => Context::Multi,
    };
    let (user, line) = (call.client.user(), describe::describe(core, call.client));
    core.access.note_denial(
        &core.env,
        &mut core.telemetry,
        denial,
        user,
        call.command,
        call.args,
        context,
        line,
    );
    Error::text(format!("NOPERM {}", denial.message(user, &call.command)))
}

/// The description of a client for ACL LOG; empty for the client whose command is running.
fn session_line(core: &mut Core, session: SessionId) -> String {
    if session.core != core.env.index() {
        return format!("client {} of core {}", session.index, session.core);
    }
    let Some(client) = core.clients.take(session) else { return String::new() };
    let line = describe::describe(core, &client);
    core.clients.put(client);
    line
}

/// Takes the newest users of the process if they have changed. Called once per event loop iteration, before its
/// requests run.
#[inline]
pub fn update_users(core: &mut Core) {
    if core.env.process().users().version() != core.access.users_version {
        adopt_users(core, None);
    }
}

/// Takes the newest users of the process. Closes clients whose user was deleted, and subscribers of channels that
/// their user may no longer read. `running` is the client whose command is running: it gets its reply before it is
/// closed.
pub fn adopt_users(core: &mut Core, running: Option<&mut Client>) {
    let (users, version) = core.env.process().users().newest();
    let Core { clients, access, .. } = core;
    let before = std::mem::replace(&mut access.users, users.clone());
    access.users_version = version;
    let indexes: Vec<u32> = clients.iter().map(Client::index).collect();
    for index in indexes {
        let Some(mut client) = core.clients.take_at(index) else { continue };
        if !refresh_user(core, &mut client, &users) {
            client.shut();
        }
        core.clients.put(client);
    }
    if let Some(client) = running
        && !refresh_user(core, client, &users)
    {
        client.close_after_reply();
    }
    SharedUsers::release(before);
}

/// Updates a client's user. Returns whether the client may stay connected.
fn refresh_user(core: &Core, client: &mut Client, users: &Users) -> bool {
    let before = client.user();
    let Some(user) = users.get(before.name()).filter(|user| user.id() == before.id()) else {
        client.login = Login::new(users.default_user().clone(), false, users);
        return false;
    };
    let stays = Arc::ptr_eq(user, before)
        || user.allows_channels_of(before)
        || describe::allows_subscriptions(core, client, user);
    client.login = Login::new(user.clone(), client.login.authenticated, users);
    stays
}

fn context(client: &Client) -> Context {
    if client.in_multi() { Context::Multi } else { Context::TopLevel }
}
