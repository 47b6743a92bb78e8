//! Wasted memory in INFO.

use crate::defrag::trigger::Waste;
use crate::eviction::shared::SharedMemory;
use crate::process::env::Env;
use crate::telemetry::{Fields, Value};

/// What the thresholds of defragmentation are compared with. These figures are of the whole process.
pub fn add_waste(env: &Env, memory: &SharedMemory, fields: &mut Fields) {
    let waste = Waste::measure(env, memory);
    let ratio = |waste: Waste| Value::Ratio((waste.used + waste.bytes) as f64, waste.used as f64);
    fields.first("allocator_frag_ratio", waste.map(ratio));
    fields.first("allocator_frag_bytes", waste.map(|waste| waste.bytes));
}
