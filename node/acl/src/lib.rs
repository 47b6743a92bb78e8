//! Access control lists (ACL): which user may run which commands on which keys and channels.
//!
//! For clients with restricted users, each core checks every command, while an administrator may be changing the
//! users. Locks would slow down all clients, and changing users in place would let a command see a partial change. So
//! users are immutable: a new rule creates a new [`User`] in a new set ([`Users`]), and the server replaces the whole
//! set at once. An invalid rule creates no set.
//!
//! ```text
//! user = name, on/off, passwords, selectors    ("user alice on #9f86.. ~app:* &news +@read (~tmp:* +@all)")
//! selector = commands + keys + channels        the first is the user's own, further ones stand in parentheses
//! ```
//!
//! A command is allowed if a single selector allows all of it: the command, its keys and its channels.
//!
//! Source: the ACL page and the ACL command pages of the Redis 7.2 documentation.

#![forbid(unsafe_code)]

mod check;
mod command_rules;
mod databases;
mod file;
mod log;
mod password;
mod pattern;
mod prefixes;
mod rule;
mod selector;
mod user;
mod users;

pub use check::{Denial, Reason};
pub use log::{Context, Entry, Event, Log, merge};
pub use password::Password;
pub use pattern::Pattern;
pub use prefixes::Need;
pub use rule::{RuleError, SetError};
pub use selector::{Defaults, Selector};
pub use user::{User, UserId};
pub use users::{DEFAULT, Users, check_name};
