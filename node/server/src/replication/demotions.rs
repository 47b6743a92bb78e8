//! When the cores have stopped being masters. A connection outlasts that, and WAIT must not confirm what it has lost.
//!
//! All times are ms on the steady clock, and 0 means never. `None` for a core means all cores.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use commands::Error;

/// The reply to the next WAIT of such a connection.
pub const OTHER_MASTER: Error =
    Error::new("ERR The master has changed, so earlier writes of this connection may be lost");

#[derive(Default)]
struct Demotion {
    last_ms: AtomicU64,
    /// The same, until a master is known to have all writes from before.
    open_ms: AtomicU64,
    /// The last one after which a full synchronization has replaced these writes.
    lost_ms: AtomicU64,
}

/// Those of each core.
pub struct Demotions(Box<[Demotion]>);

impl Demotions {
    pub(super) fn new(cores: usize) -> Demotions {
        Demotions((0..cores).map(|_| Demotion::default()).collect())
    }

    fn of(&self, core: Option<u16>) -> &[Demotion] {
        core.map_or(&self.0, |core| std::slice::from_ref(&self.0[usize::from(core)]))
    }

    /// Notes that `core` has become a replica.
    pub fn note(&self, core: Option<u16>, now_ms: u64) {
        for demotion in self.of(core) {
            demotion.open_ms.store(now_ms, Relaxed);
            // Only in a cluster do its siblings go on as masters.
            demotion.last_ms.fetch_max(core.map_or(0, |_| now_ms), Relaxed);
        }
    }

    /// Notes that it synchronizes with its master.
    pub fn note_sync(&self, core: Option<u16>, is_full: bool) {
        for demotion in self.of(core) {
            let open_ms = demotion.open_ms.swap(0, Relaxed);
            demotion.lost_ms.fetch_max(if is_full { open_ms } else { 0 }, Relaxed);
        }
    }

    /// Whether a core has become a replica in the cluster at or after `since_ms`.
    pub(super) fn has_any_since(&self, since_ms: u64) -> bool {
        self.0.iter().any(|demotion| demotion.last_ms.load(Relaxed) >= since_ms)
    }

    /// The time up to which writes to `core` may be lost.
    pub(super) fn lost_until_ms(&self, core: Option<u16>) -> u64 {
        self.of(core).iter().map(|demotion| demotion.lost_ms.load(Relaxed)).max().unwrap_or(0)
    }
}
