//! The state of everything that is notified when keys change or messages are published.
//!
//! - `watch`: keys under WATCH.
//! - `blocked`: blocked clients.
//! - `pubsub`, `pubsub_replies`, `interests`: subscriptions, the replies of pub/sub commands, and what other cores want
//!   to receive.
//! - `tracking`: client-side caching.
//! - `maintenance`: clients that want to hear of failovers and of slots that move.
//! - `monitors`: clients that sent MONITOR.
//!
//! The methods of `Core` that send the notifications are in `core`, in the modules `key_events`, `unblock`, `pubsub`,
//! `tracking` and `monitor`.

use crate::blocking::BlockedClients;
use crate::cluster_node::maintenance::Maintenance;
use crate::keyspace::watch::Watch;
use crate::pubsub::PubSub;
use crate::pubsub::interests::Interests;
use crate::pubsub::monitor::Monitors;
use crate::tracking::Tracking;

/// Clients that are notified when keys change or messages are published.
pub struct Observers {
    /// Watched keys.
    pub watch: Watch,
    /// Blocked clients.
    pub blocked: BlockedClients,
    /// Subscriptions.
    pub pubsub: PubSub,
    /// CLIENT TRACKING.
    pub tracking: Tracking,
    /// CLIENT MAINT_NOTIFICATIONS.
    pub maintenance: Maintenance,
    /// MONITOR.
    pub monitors: Monitors,
    /// What each other core wants to receive from this one, by core.
    pub sibling_interests: Vec<Interests>,
    /// What this core has last told the others that it wants to receive.
    pub announced_interests: Interests,
}

impl Observers {
    /// Nobody observes yet.
    pub fn new(cores: usize) -> Observers {
        Observers {
            watch: Watch::default(),
            blocked: BlockedClients::default(),
            pubsub: PubSub::default(),
            tracking: Tracking::default(),
            maintenance: Maintenance::default(),
            monitors: Monitors::default(),
            sibling_interests: vec![Interests::default(); cores],
            announced_interests: Interests::default(),
        }
    }
}
