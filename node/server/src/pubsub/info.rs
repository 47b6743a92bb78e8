//! Subscriptions in INFO.

use crate::pubsub::{Kind, PubSub};
use crate::telemetry::Fields;

view! {
    /// Reads the subscriptions.
    pub struct PubSubInfo<'a> {
        pubsub: &'a PubSub,
    }
    pub fn pubsub_info(&self);
}

impl PubSubInfo<'_> {
    /// The number of subscribers.
    pub fn add_clients(&self, fields: &mut Fields) {
        fields.sum("pubsub_clients", self.pubsub.clients());
    }

    /// The numbers of channels and patterns.
    pub fn add_channels(&self, fields: &mut Fields) {
        fields.sum("pubsub_channels", self.pubsub.names(Kind::Channel).count());
        fields.sum("pubsub_patterns", self.pubsub.names(Kind::Pattern).count());
        fields.sum("pubsubshard_channels", self.pubsub.names(Kind::Shard).count());
    }
}
