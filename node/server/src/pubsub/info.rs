//! Subscriptions in INFO.

use crate::pubsub::{Kind, PubSub};
use crate::telemetry::Fields;

impl PubSub {
    /// The number of subscribers.
    pub fn add_clients(&self, fields: &mut Fields) {
        fields.sum("pubsub_clients", self.clients());
    }

    /// The numbers of channels and patterns.
    pub fn add_channels(&self, fields: &mut Fields) {
        fields.sum("pubsub_channels", self.names(Kind::Channel).count());
        fields.sum("pubsub_patterns", self.names(Kind::Pattern).count());
        fields.sum("pubsubshard_channels", self.names(Kind::Shard).count());
    }
}
