//! What must be checked before a client's command runs.
//!
//! Most clients may run every command. So each client keeps the answer to that question, and only the commands of the
//! others are checked against the user's rules (`client::permissions`). The answer is updated when the client logs in and when
//! users change.

/// What must be checked before a client's command runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// Nothing: the user may run everything.
    Everything,
    /// The rules of its user.
    Restricted,
    /// Whether the command is allowed without a login, because the client has not logged in.
    NotLoggedIn,
}
