//! Counters of CLUSTER INFO.

/// Packet type names in CLUSTER INFO, indexed by the type number on the wire.
pub(crate) const TYPE_NAMES: [&str; 11] = [
    "ping",
    "pong",
    "meet",
    "fail",
    "publish",
    "auth-req",
    "auth-ack",
    "update",
    "mfstart",
    "module",
    "publishshard",
];

/// Whether packets of this type carry a published message.
fn is_pubsub(kind: u16) -> bool {
    TYPE_NAMES.get(usize::from(kind)).is_some_and(|name| name.starts_with("publish"))
}

/// Counters of sent and received packets and bytes.
#[derive(Debug, Clone, Default)]
pub struct Stats {
    /// Packets sent, by type.
    pub sent: [u64; TYPE_NAMES.len()],
    /// Packets received, by type.
    pub received: [u64; TYPE_NAMES.len()],
    /// Bytes sent.
    pub bytes_sent: u64,
    /// Bytes received.
    pub bytes_received: u64,
    /// The part of the bytes sent that was for Pub/Sub.
    pub pubsub_bytes_sent: u64,
    /// The same of the bytes received.
    pub pubsub_bytes_received: u64,
    /// Links closed because their send buffer exceeded `cluster-link-sendbuf-limit`.
    pub buffer_limit_exceeded: u64,
    /// Packets rejected as malformed.
    pub malformed: u64,
    /// Links that were closed for lack of a proof.
    pub refused_links: u64,
}

impl Stats {
    pub(crate) fn count_sent(&mut self, kind: u16, len: usize) {
        if let Some(count) = self.sent.get_mut(usize::from(kind)) {
            *count += 1;
        }
        self.bytes_sent += len as u64;
        if is_pubsub(kind) {
            self.pubsub_bytes_sent += len as u64;
        }
    }

    /// The total of the bytes is counted as they arrive.
    pub(crate) fn count_received(&mut self, kind: u16, len: usize) {
        if let Some(count) = self.received.get_mut(usize::from(kind)) {
            *count += 1;
        }
        if is_pubsub(kind) {
            self.pubsub_bytes_received += len as u64;
        }
    }
}

impl crate::Cluster {
    /// The current counters.
    pub fn stats(&self) -> &Stats {
        &self.stats
    }

    /// Resets all counters to zero (CONFIG RESETSTAT).
    pub fn reset_stats(&mut self) {
        self.stats = Stats::default();
    }
}
