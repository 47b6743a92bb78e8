//! Logins and permission checks. A denial is logged with the description of its client, which all subjects add to.

use std::sync::Arc;

use acl::{Context, Defaults, Denial, Event, Reason, User, UserId, Users};
use commands::table::{CommandRef, Run, ServerCommand};
use commands::{Args, CommandResult, Error, table};
use store::DbIndex;

use crate::client::call::Call;
use crate::client::connection::Client;
use crate::client::exec_context::ExecContext;
use crate::connections::handlers::client::kill_client;
use crate::connections::handlers::describe;
use crate::core::Core;
use crate::process::session::SessionId;
use crate::process::users::SharedUsers;

const NO_AUTH: Error = Error::new("NOAUTH Authentication required.");
const NOT_IN_MULTI: Error = Error::new("ERR Command not allowed inside a transaction");
const DEBUG_NOT_ALLOWED: Error = Error::new(
    "ERR DEBUG command not allowed. If the enable-debug-command option is set to \"local\", you can run it from a \
     local connection, otherwise you need to set this option in the configuration file, and then restart the \
     server.",
);

/// Logs a client in as `user` if the password is right.
pub fn log_in(core: &mut Core, client: &mut Client, args: &Args<'_>, user: &[u8], password: &[u8]) -> bool {
    let Some(known) = core.access.users().authenticate(user, password).cloned() else {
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
    client.set_user(known, true, core.access.users());
    client.set_password(password);
    true
}

/// Logs in a Redis node that has proved to be of this cluster. It may only ask for slots.
pub(super) fn log_in_node(core: &mut Core, client: &mut Client, name: &[u8]) {
    let (id, defaults) = (UserId::new(u32::MAX).expect("it is not 0"), Defaults { all_channels: false });
    let user = User::new(id, name, defaults).with_rules(&[b"on", b"+cluster|syncslots"], defaults);
    client.set_user(Arc::new(user.expect("the rules are valid")), true, core.access.users());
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
    if !client.is_logged_in() && !row.has(table::NO_AUTH) {
        return Err(NO_AUTH);
    }
    let is_own = matches!(row.run, Run::Server(ServerCommand::Watch | ServerCommand::Multi));
    if client.in_multi() && row.has(table::NO_MULTI) && !is_own {
        return Err(NOT_IN_MULTI);
    }
    if !client.may_run_everything()
        && let Err(denial) = permit(core, client, command, args, context(client))
    {
        return Err(Error::text(format!("NOPERM {}", denial.message(client.user(), &command))));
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
    let Err(denial) = client.user().check_in(client.next_db().into(), &command, args) else {
        return Ok(());
    };
    let line = describe::describe(core, client);
    note_denial(core, denial, client.user(), command, args, context, line);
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
    note_denial(core, denial, &user, command, args, Context::TopLevel, line);
    Err(Error::text(format!("NOPERM {}", denial.message(&user, &command))))
}

/// Like [`permit`], for a queued command when EXEC runs it: the rules may have changed since.
pub fn permit_in_exec(
    core: &mut Core,
    client: &Client,
    command: CommandRef,
    args: &Args<'_>,
) -> CommandResult {
    if client.may_run_everything() || core.access.kept_rules_permit(client.next_db(), command, args) {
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
    note_denial(core, denial, &user, command, args, Context::Script, line);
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
    note_denial(core, denial, user, call.command, call.args, context, line);
    Error::text(format!("NOPERM {}", denial.message(user, &call.command)))
}

/// The description of a client for ACL LOG, whose readers expect pairs of names and values. One that is running or on another
/// core has only its core.
fn session_line(core: &mut Core, session: SessionId) -> String {
    let client = (session.core == core.env.index()).then(|| core.clients.take(session)).flatten();
    let Some(client) = client else { return format!("core={}", session.core) };
    let line = describe::describe(core, &client);
    core.clients.put(client);
    line
}

/// Takes the newest users of the process if they have changed. `process::users` says when.
#[inline]
pub fn update_users(core: &mut Core) {
    if core.env.process().users().version() != core.access.users_version() {
        adopt_users(core, None);
    }
}

/// Takes the newest users of the process. Closes clients whose user was deleted, and subscribers of channels that
/// their user may no longer read. `running` is the client whose command is running: it gets its reply before it is
/// closed.
pub fn adopt_users(core: &mut Core, running: Option<&mut Client>) {
    let (users, version) = core.env.process().users().newest();
    let Core { clients, access, .. } = core;
    let before = access.replace_users(users.clone(), version);
    let indexes: Vec<u32> = clients.iter().map(Client::index).collect();
    for index in indexes {
        let Some(mut client) = core.clients.take_at(index) else { continue };
        let may_stay = refresh_user(core, &mut client, &users);
        core.clients.put(client);
        if !may_stay {
            kill_client(core, index);
        }
    }
    if let Some(client) = running
        && !refresh_user(core, client, &users)
    {
        client.close_after_reply();
    }
    SharedUsers::release(before);
}

/// Runs `request` for a client that is not in the table. While it waits for the coordinator lock, the jobs of siblings can bring
/// newer users, which the client gets afterwards.
#[inline(always)]
pub fn run_and_refresh_user<R>(
    core: &mut Core,
    client: &mut Client,
    request: impl FnOnce(&mut Core, &mut Client) -> R,
) -> R {
    let version = core.access.users_version();
    let result = request(core, client);
    if version != core.access.users_version() && !refresh_user(core, client, core.access.users()) {
        client.close_after_reply();
    }
    result
}

/// Updates a client's user. Returns whether the client may stay connected.
fn refresh_user(core: &Core, client: &mut Client, users: &Users) -> bool {
    let before = client.user();
    let Some(user) = users.get(before.name()).filter(|user| user.id() == before.id()) else {
        client.set_user(users.default_user().clone(), false, users);
        return false;
    };
    let stays = Arc::ptr_eq(user, before)
        || user.allows_channels_of(before)
        || describe::allows_subscriptions(core, client, user);
    client.set_user(user.clone(), client.is_authenticated(), users);
    stays
}

fn context(client: &Client) -> Context {
    if client.in_multi() { Context::Multi } else { Context::TopLevel }
}

fn note_denial(
    core: &mut Core,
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
    core.access.log_denial(
        &core.env,
        &mut core.telemetry,
        Event { reason: denial.reason, context, object, username, client },
    );
}
