//! Defragmentation in INFO.

use crate::defrag::Defrag;
use crate::defrag::trigger::Waste;
use crate::process::env::Env;
use crate::telemetry::{Fields, Telemetry, Value};

view! {
    /// Reads the state of defragmentation.
    pub struct DefragInfo<'a> {
        env: &'a Env,
        telemetry: &'a Telemetry,
        defrag: &'a Defrag,
    }
    pub trait HasDefragInfo { fn defrag_info(&self); }
}

impl DefragInfo<'_> {
    /// What the thresholds are compared with. These figures are of the whole process.
    pub fn add_waste(&self, fields: &mut Fields) {
        let waste = Waste::measure(self.env);
        let ratio = |waste: Waste| Value::Ratio((waste.used + waste.bytes) as f64, waste.used as f64);
        fields.first("allocator_frag_ratio", waste.map(ratio));
        fields.first("allocator_frag_bytes", waste.map(|waste| waste.bytes));
    }

    /// The percentage of the time that it may take now.
    pub fn add_running(&self, fields: &mut Fields) {
        fields.max("active_defrag_running", self.defrag.walk.map_or(0, |(_, effort)| u64::from(effort)));
    }

    /// What it has done.
    pub fn add_stats(&self, fields: &mut Fields) {
        let counts = self.telemetry.defrag();
        let current_ms = self.defrag.walk.map_or(0, |(since, _)| since.elapsed().as_millis() as u64);
        fields.sum("active_defrag_hits", counts.hits);
        fields.sum("active_defrag_misses", counts.misses);
        fields.sum("active_defrag_key_hits", counts.key_hits);
        fields.sum("active_defrag_key_misses", counts.key_misses);
        fields.max("total_active_defrag_time", counts.rounds_ms + current_ms);
        fields.max("current_active_defrag_time", current_ms);
    }
}
