//! Pub/Sub, keyspace notifications and MONITOR: messages for clients that have asked for them in advance.
//!
//! - `subscriptions`: who has subscribed to what. `directory`: what the siblings see of that.
//! - `deliver`: sends messages to the subscribers on this core.
//! - `cross_core`: sends them to other cores and other nodes.
//! - `posted`: those of a script or a transaction of the ingress.
//! - `notify`: keyspace notifications.
//! - `monitor`: MONITOR.
//! - `handlers`, `replies`: the commands.

mod cross_core;
mod deliver;
pub mod directory;
pub mod handlers;
pub mod info;
pub mod monitor;
mod notify;
mod posted;
mod replies;
mod subscriptions;
#[cfg(test)]
mod tests;

pub use self::deliver::{Audience, end_shard_channels, publish_here};
pub use self::notify::{has_event_listeners, names_fields, notify};
pub use cross_core::{
    Published, on_bus_message, on_published, publish_on_bus, shard_changed, slots_released,
};
pub use handlers::forget_subscriptions;
pub use posted::{deliver_posted, post, publish_in_batch};
pub use subscriptions::{Kind, PubSub};
