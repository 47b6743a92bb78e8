//! The messages that the cores of a process send to the subscribers of one another.

use crate::client::connection::Client;
use crate::core::Core;
use crate::pubsub::Kind;

/// Which subscribers of a core receive a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Audience {
    /// All subscribers.
    All,
    /// Only clients of the ingress port, which have subscribed to the whole process.
    Ingress,
}

/// Published messages for the subscribers of another core.
pub struct Published {
    pub(super) kind: Kind,
    /// Channels with their messages, each pair in the form of a request.
    pub(super) frames: Vec<u8>,
    pub(super) audience: Audience,
}

/// Ends all subscriptions of a client without notifying it.
pub fn forget_subscriptions(core: &mut Core, client: &mut Client) {
    if client.is_subscriber() {
        client.set_subscriber(false);
        core.pubsub.forget(client.index());
        core.update_event_recording();
    }
}
