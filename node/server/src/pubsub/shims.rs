//! The former methods of the core, until their callers use the new functions.

use crate::client::connection::Client;
use crate::core::Core;
use crate::pubsub::interests::{Audience, Interests, Published};
use crate::pubsub::monitor::{self, HasMonitorFeed};
use crate::pubsub::{self, HasPublisher, Kind};
use base::Slot;
use bytes::Bytes;
use commands::Args;
use commands::table::CommandRef;
use store::DbIndex;

#[allow(dead_code)]
impl Core {
    #[deprecated = "keys: pubsub::publish_to_peers(host, kind, channel, message) with host: Publish"]
    #[inline(always)]
    pub fn publish_to_peers(&mut self, kind: Kind, channel: &[u8], message: &[u8]) {
        pubsub::publish_to_peers(self, kind, channel, message)
    }

    #[deprecated = "keys: host.publisher().publish_to_siblings(kind, channel, message)"]
    #[inline(always)]
    pub fn publish_to_siblings(&mut self, kind: Kind, channel: &[u8], message: &Bytes) {
        self.publisher().publish_to_siblings(kind, channel, message)
    }

    #[deprecated = "keys: host.publisher().publish_here(kind, channel, message, audience)"]
    #[inline(always)]
    pub fn publish_here(&mut self, kind: Kind, channel: &[u8], message: &Bytes, audience: Audience) -> usize {
        self.publisher().publish_here(kind, channel, message, audience)
    }

    #[deprecated = "keys: pubsub::on_interests(host, core, wants) with host: Subscribe"]
    #[inline(always)]
    pub fn on_interests(&mut self, core: u16, wants: Interests) {
        pubsub::on_interests(self, core, wants)
    }

    #[deprecated = "keys: host.publisher().on_published(published)"]
    #[inline(always)]
    pub fn on_published(&mut self, published: Published) {
        self.publisher().on_published(published)
    }

    #[deprecated = "keys: host.publisher().shard_changed()"]
    #[inline(always)]
    pub fn shard_changed(&mut self) {
        self.publisher().shard_changed()
    }

    #[deprecated = "keys: host.publisher().slots_released(slots)"]
    #[inline(always)]
    pub fn slots_released(&mut self, slots: &[Slot]) {
        self.publisher().slots_released(slots)
    }

    #[deprecated = "keys: host.publisher().end_shard_channels(slots, ingress)"]
    #[inline(always)]
    pub fn end_shard_channels(&mut self, slots: &[Slot], ingress: bool) {
        self.publisher().end_shard_channels(slots, ingress)
    }

    #[deprecated = "keys: pubsub::forget_subscriptions(host, client) with host: Subscribe"]
    #[inline(always)]
    pub fn forget_subscriptions(&mut self, client: &mut Client) {
        pubsub::forget_subscriptions(self, client)
    }

    #[deprecated = "keys: monitor::forget_monitor(host, client) with host: Subscribe + HasMonitors"]
    #[inline(always)]
    pub fn forget_monitor(&mut self, client: &mut Client) {
        monitor::forget_monitor(self, client)
    }

    #[deprecated = "keys: host.monitor_feed().send_to_monitors(line, here)"]
    #[inline(always)]
    pub fn send_to_monitors(&mut self, line: &[u8], here: bool) {
        self.monitor_feed().send_to_monitors(line, here)
    }

    #[deprecated = "keys: monitor::notify_monitors(host, client, command, args, core) with host: pubsub::monitor::FeedMonitors"]
    #[inline(always)]
    pub fn notify_monitors(&mut self, client: &Client, command: CommandRef, args: &Args<'_>, core: u16) {
        monitor::notify_monitors(self, client, command, args, core)
    }

    #[deprecated = "keys: monitor::notify_monitors_of_script(host, client, command, args, core) with host: pubsub::monitor::FeedMonitors"]
    #[inline(always)]
    pub fn notify_monitors_of_script(
        &mut self,
        client: &Client,
        command: CommandRef,
        args: &Args<'_>,
        core: u16,
    ) {
        monitor::notify_monitors_of_script(self, client, command, args, core)
    }

    #[deprecated = "keys: monitor::notify_monitors_of_call(host, db, command, args) with host: pubsub::monitor::FeedMonitors"]
    #[inline(always)]
    pub fn notify_monitors_of_call(&mut self, db: DbIndex, command: CommandRef, args: &Args<'_>) {
        monitor::notify_monitors_of_call(self, db, command, args)
    }
}
