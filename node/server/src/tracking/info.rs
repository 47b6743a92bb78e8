//! Client-side caching in INFO.

use crate::telemetry::Fields;
use crate::tracking::Tracking;

impl Tracking {
    /// The number of clients with CLIENT TRACKING on.
    pub fn add_clients(&self, fields: &mut Fields) {
        fields.sum("tracking_clients", self.clients());
    }

    /// The size of the tracking table.
    pub fn add_table(&self, fields: &mut Fields) {
        let (keys, items) = self.remembered();
        fields.sum("tracking_total_keys", keys);
        fields.sum("tracking_total_items", items);
        fields.max("tracking_total_prefixes", self.prefixes());
    }
}
