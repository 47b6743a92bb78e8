//! Permissions: the users, and the login of each client. `connections::permissions` checks the commands.
//!
//! Most clients may run everything. So each client keeps the answer to that question ([`Access`]), and only the
//! commands of the others are checked against the user's rules. The answer is updated when the client logs in and when
//! users change.

use std::sync::Arc;

use acl::{Event, User, UserId, Users};
use commands::Args;
use commands::table::CommandRef;
use config::Allowed;
use store::DbIndex;

use crate::client::Clients;
use crate::client::connection::Client;
use crate::process::env::Env;
use crate::process::session::SessionId;
use crate::process::users::SharedUsers;
use crate::telemetry::Telemetry;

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
    users: Arc<Users>,
    /// The version of `users`; see [`SharedUsers`].
    users_version: u64,
    /// While the rest of a suspended transaction runs: its user as it was at EXEC.
    kept: Option<Arc<User>>,
    /// ACL LOG.
    log: acl::Log,
}

impl AccessControl {
    /// Starts with the newest users of the process.
    pub fn new(users: &SharedUsers) -> AccessControl {
        let (users, users_version) = users.newest();
        AccessControl { users, users_version, kept: None, log: acl::Log::default() }
    }

    /// The users of the process, as far as this core has seen changes.
    #[inline]
    pub fn users(&self) -> &Users {
        &self.users
    }

    /// The user with this ID, for a command that runs now.
    #[inline]
    pub fn user(&self, id: UserId) -> Option<&Arc<User>> {
        self.kept.as_ref().filter(|kept| kept.id() == id).or_else(|| self.users.by_id(id))
    }

    /// Has the commands to come run with these earlier rules of their user, or ends that. Returns those kept so far.
    pub fn keep_rules(&mut self, user: Option<Arc<User>>) -> Option<Arc<User>> {
        std::mem::replace(&mut self.kept, user)
    }

    /// Keeps the rules of `client` if this core has learned newer ones in the middle of its request.
    pub fn keep_outdated_rules(&mut self, client: &Client) {
        let own = client.user();
        if self.kept.is_none() && self.users.by_id(own.id()).is_none_or(|user| !Arc::ptr_eq(user, own)) {
            self.kept = Some(own.clone());
        }
    }

    /// Whether there are earlier rules, and they permit a command.
    pub fn kept_rules_permit(&self, db: DbIndex, command: CommandRef, args: &Args<'_>) -> bool {
        self.kept.as_ref().is_some_and(|kept| kept.check_in(db.into(), &command, args).is_ok())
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

    /// The user of a session, with its present rules.
    pub fn user_of(&self, clients: &Clients, session: SessionId, user: Option<UserId>) -> Option<Arc<User>> {
        match clients.of(session) {
            Some(client) => Some(client.login.user.clone()),
            None => self.users.by_id(user?).cloned(),
        }
    }

    /// Counts a denial and adds it to ACL LOG.
    pub fn log_denial(&mut self, env: &Env, telemetry: &mut Telemetry, event: Event) {
        telemetry.count_denial(event.reason);
        let next_id = || env.process().next_acl_log_id();
        self.log.add(event, env.now_ms(), env.config().security.acllog_max_len as usize, next_id);
    }

    /// The version of the users; see [`SharedUsers`].
    #[inline]
    pub fn users_version(&self) -> u64 {
        self.users_version
    }

    /// Takes newer users, and returns the old ones.
    pub fn replace_users(&mut self, users: Arc<Users>, version: u64) -> Arc<Users> {
        self.users_version = version;
        std::mem::replace(&mut self.users, users)
    }

    /// ACL LOG.
    pub fn log(&self) -> &acl::Log {
        &self.log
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

    /// Makes it a client of `user`, who is one of `users`.
    pub fn set_user(&mut self, user: Arc<User>, authenticated: bool, users: &Users) {
        self.login = Login::new(user, authenticated, users);
    }

    /// Whether it has logged in, or no login was required when it connected.
    pub fn is_authenticated(&self) -> bool {
        self.login.authenticated
    }
}
