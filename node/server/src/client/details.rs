//! What higher subjects keep for a client: its watched keys, subscriptions, tracking and blocked command.

use acl::User;

use crate::client::connection::Client;

/// Answers questions about a client that need the state of higher subjects.
pub trait ClientDetails {
    /// Its line in CLIENT LIST.
    fn describe_client(&self, client: &Client) -> String;

    /// Its approximate memory in bytes, with its watched keys, its subscriptions and its prefixes for tracking.
    fn client_memory(&self, client: &Client) -> usize;

    /// Whether `user` may read all channels to which it has subscribed.
    fn allows_subscriptions(&self, client: &Client, user: &User) -> bool;
}
