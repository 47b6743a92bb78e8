//! The memory limit in INFO.

use crate::eviction::Eviction;
use crate::process::env::Env;
use crate::telemetry::{Fields, Telemetry, Value};

impl Eviction {
    /// For how long memory has exceeded the limit.
    pub fn add_exceeded_time(&self, telemetry: &Telemetry, fields: &mut Fields) {
        fields.sum("total_eviction_exceeded_time", self.total_exceeded_ms(telemetry));
        fields.max("current_eviction_exceeded_time", self.over_for().as_millis() as u64);
    }
}

/// The limit and the policy.
pub fn add_limit(env: &Env, fields: &mut Fields) {
    let limits = &env.config().limits;
    fields.first("maxmemory", limits.maxmemory);
    fields.first("maxmemory_human", Value::Size(limits.maxmemory));
    fields.first("maxmemory_policy", limits.maxmemory_policy.word());
}
