//! Pub/Sub, keyspace notifications and MONITOR: messages for clients that have asked for them in advance.
//!
//! - `subscriptions`: who has subscribed to what. `directory`: what the siblings see of that.
//! - `deliver`: sends messages to the subscribers on this core.
//! - `cross_core`: sends them to other cores and other nodes.
//! - `interests`: what each core wants to receive from its siblings.
//! - `notify`: keyspace notifications.
//! - `monitor`: MONITOR.
//! - `handlers`, `replies`: the commands.
//!
//! Messages go out through [`Publisher`]. The subject makes no calls upwards of its own.

mod cross_core;
mod deliver;
pub mod directory;
pub mod handlers;
pub mod info;
pub mod interests;
pub mod monitor;
mod notify;
mod replies;
mod subscriptions;
#[cfg(test)]
mod tests;

use cluster::Cluster;
pub use cross_core::publish_to_peers;
use interests::SiblingInterests;
pub use interests::{forget_subscriptions, on_interests};
pub use subscriptions::{Kind, PubSub};

use crate::client::Clients;
use crate::client::push::Pusher;
use crate::mesh::Mesh;
use crate::process::env::Env;
use crate::telemetry::Telemetry;

view! {
    /// Sends messages to subscribers.
    pub struct Publisher<'a> {
        env: &'a Env,
        telemetry: &'a mut Telemetry,
        mesh: &'a mut Mesh,
        clients: &'a mut Clients,
        cluster: &'a mut Cluster,
        pubsub: &'a mut PubSub,
        interests: &'a SiblingInterests,
    }
    pub fn publisher(&mut self);
}

impl Publisher<'_> {
    fn pusher(&mut self) -> Pusher<'_> {
        Pusher::new(self.env, self.telemetry, self.clients)
    }
}
