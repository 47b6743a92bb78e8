//! The memory limit in INFO.

use crate::eviction::Eviction;
use crate::process::env::Env;
use crate::telemetry::{Fields, Telemetry, Value};

view! {
    /// Reads the state of eviction.
    pub struct EvictionInfo<'a> {
        env: &'a Env,
        telemetry: &'a Telemetry,
        eviction: &'a Eviction,
    }
    pub fn eviction_info(&self);
}

impl EvictionInfo<'_> {
    /// The limit and the policy.
    pub fn add_limit(&self, fields: &mut Fields) {
        let limits = &self.env.config().limits;
        fields.first("maxmemory", limits.maxmemory);
        fields.first("maxmemory_human", Value::Size(limits.maxmemory));
        fields.first("maxmemory_policy", limits.maxmemory_policy.word());
    }

    /// For how long memory has exceeded the limit.
    pub fn add_exceeded_time(&self, fields: &mut Fields) {
        fields.sum("total_eviction_exceeded_time", self.eviction.total_exceeded_ms(self.telemetry));
        fields.max("current_eviction_exceeded_time", self.eviction.over_for().as_millis() as u64);
    }

    /// The memory in use after startup, before any data or clients, in bytes.
    pub fn startup_memory(&self) -> u64 {
        self.eviction.startup_memory()
    }
}
