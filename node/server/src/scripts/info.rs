//! Scripts and functions in INFO and MEMORY STATS.

use crate::scripts::Scripting;
use crate::telemetry::{Fields, Value};

impl Scripting {
    /// Their fields in section Memory.
    pub fn add_memory(&self, fields: &mut Fields) {
        let usage = self.usage();
        fields.sum("used_memory_lua", usage.eval_bytes);
        fields.sum("used_memory_vm_eval", usage.eval_bytes);
        fields.sum("used_memory_lua_human", Value::Size(usage.eval_bytes as u64));
        fields.sum("used_memory_scripts_eval", usage.script_bytes);
        fields.max("number_of_cached_scripts", usage.scripts);
        fields.max("number_of_functions", usage.functions);
        fields.max("number_of_libraries", usage.libraries);
        fields.max("ringmaster_stored_libraries", self.library_codes().count());
        fields.sum("used_memory_vm_functions", usage.function_bytes);
        fields.sum("used_memory_vm_total", usage.eval_bytes + usage.function_bytes);
        fields
            .sum("used_memory_vm_total_human", Value::Size((usage.eval_bytes + usage.function_bytes) as u64));
        fields.sum("used_memory_functions", usage.library_bytes);
        fields.sum("used_memory_scripts", usage.script_bytes + usage.library_bytes);
        fields
            .sum("used_memory_scripts_human", Value::Size((usage.script_bytes + usage.library_bytes) as u64));
    }

    /// The number of scripts that were evicted from the cache.
    pub fn add_evicted(&self, fields: &mut Fields) {
        fields.sum("evicted_scripts", self.usage().scripts_evicted);
    }
}
