//! The former methods of the core, until their callers use the new functions.

use crate::core::Core;
use crate::eviction::{self, EvictionHost};

#[allow(dead_code)]
impl Core {
    #[deprecated = "keys: eviction::make_room(host) with host: EvictionHost"]
    #[inline(always)]
    pub fn make_room(&mut self) {
        eviction::make_room(self)
    }

    #[deprecated = "keys: eviction::used_memory(env)"]
    #[inline(always)]
    pub fn used_memory(&self) -> u64 {
        eviction::used_memory(&self.env)
    }

    #[deprecated = "keys: eviction::publish_memory(host) with host: EvictionHost"]
    #[inline(always)]
    pub fn publish_memory(&self) {
        eviction::publish_memory(self)
    }

    #[deprecated = "keys: EvictionHost::not_counted_for_eviction(host)"]
    #[inline(always)]
    pub fn not_counted_for_eviction(&self) -> u64 {
        EvictionHost::not_counted_for_eviction(self)
    }

    #[deprecated = "keys: eviction.total_exceeded_ms(telemetry)"]
    #[inline(always)]
    pub fn total_eviction_ms(&self) -> u64 {
        self.eviction.total_exceeded_ms(&self.telemetry)
    }
}
