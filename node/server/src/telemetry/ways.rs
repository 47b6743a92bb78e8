//! How connections reach their cores and the requests of the ingress their keys, and what the coordinator lock costs.

use std::collections::BTreeMap;

use crate::telemetry::{Fields, Sample, Samples, Telemetry};

/// Further scripts are counted together, because each is a label of a metric.
const SCRIPTS_MAX: usize = 64;

/// The name for those. No function can have it.
const OTHER_SCRIPTS: &str = "(other)";

/// How a request of the ingress runs.
#[derive(Clone, Copy)]
pub enum Way {
    /// On the core of its client.
    Local,
    /// On one sibling.
    Forwarded,

    /// On several cores, in the order of their queues.
    Queued,
    /// Under the coordinator lock on the cores of its keys.
    Held,
    /// Under the coordinator lock on the whole process.
    Locked,
}

/// The label and the INFO field of each [`Way`].
const WAYS: [(&str, &str); 6] = [
    ("local", "ringmaster_ingress_requests_local"),
    ("forwarded", "ringmaster_ingress_requests_forwarded"),
    ("queued", "ringmaster_ingress_requests_queued"),
    ("held", "ringmaster_ingress_requests_held"),
    ("locked", "ringmaster_ingress_requests_locked"),
    // No request runs this way any more. Dashboards may still ask for it.
    ("split", "ringmaster_ingress_requests_split"),
];

/// How often, and for how many nanoseconds.
#[derive(Default, Clone, Copy)]
struct Usage(u64, u64);

impl Usage {
    fn add(&mut self, nanoseconds: u64) {
        *self = Usage(self.0 + 1, self.1 + nanoseconds);
    }
}

/// The counters of a core.
#[derive(Default)]
pub struct Ways {
    requests: [u64; WAYS.len()],
    moved_clients: u64,
    remote_connections: u64,
    connections_on_own_cpu: u64,
    lock: Usage,
    /// The part of scripts in that, by their SHA-1 or the name of their function.
    scripts: BTreeMap<String, Usage>,
}

impl Telemetry {
    /// Counts a request of the ingress that uses keys or the lock.
    #[inline]
    pub fn count_way(&mut self, way: Way) {
        self.stats.ways.requests[way as usize] += 1;
    }

    /// Counts a connection that has left for the core of its keys, or has been sent back.
    pub fn count_moved_client(&mut self) {
        self.stats.ways.moved_clients += 1;
    }

    /// Counts a new connection from another host, and whether its packets arrive on the CPU of this core.
    pub fn count_remote_connection(&mut self, is_on_own_cpu: bool) {
        self.stats.ways.remote_connections += 1;
        self.stats.ways.connections_on_own_cpu += u64::from(is_on_own_cpu);
    }

    /// Counts that this core has had the coordinator lock.
    pub fn count_lock(&mut self, nanoseconds: u64) {
        self.stats.ways.lock.add(nanoseconds);
    }

    /// Counts a script that has run under the coordinator lock.
    pub fn count_locked_script(&mut self, name: &str, nanoseconds: u64) {
        let scripts = &mut self.stats.ways.scripts;
        let name =
            if scripts.len() < SCRIPTS_MAX || scripts.contains_key(name) { name } else { OTHER_SCRIPTS };
        match scripts.get_mut(name) {
            Some(usage) => usage.add(nanoseconds),
            None => _ = scripts.insert(name.to_owned(), Usage(1, nanoseconds)),
        }
    }
}

impl Ways {
    /// Adds the fields of INFO.
    pub(super) fn add_fields(&self, fields: &mut Fields) {
        WAYS.iter().zip(self.requests).for_each(|((_, field), count)| fields.sum(field, count));
        fields.sum("ringmaster_ingress_clients_moved", self.moved_clients);
        fields.sum("ringmaster_connections_remote", self.remote_connections);
        fields.sum("ringmaster_connections_on_core_cpu", self.connections_on_own_cpu);
        fields.sum("ringmaster_coordinator_lock_acquisitions", self.lock.0);
        fields.sum("ringmaster_coordinator_lock_usec", self.lock.1 / 1000);
    }

    /// The number of requests, by their way.
    pub fn request_samples(&self) -> Samples {
        let sample =
            |((label, _), count): (&(&str, &str), u64)| Sample::labelled("path", *label, count as f64);
        WAYS.iter().zip(self.requests).map(sample).collect()
    }

    /// How long this core has had the lock.
    pub fn lock_seconds(&self) -> f64 {
        self.lock.1 as f64 / 1e9
    }

    /// The same by script.
    pub fn script_samples(&self) -> Samples {
        self.scripts
            .iter()
            .map(|(name, usage)| Sample::labelled("script", name, usage.1 as f64 / 1e9))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scripts_beyond_the_limit_share_one_label() {
        let mut telemetry = Telemetry::default();
        for number in (0..SCRIPTS_MAX + 3).chain([0]) {
            telemetry.count_locked_script(&number.to_string(), 1_000_000_000);
        }
        let samples = telemetry.stats.ways.script_samples();
        assert_eq!(samples.len(), SCRIPTS_MAX + 1);
        assert_eq!(
            samples[..2],
            [Sample::labelled("script", OTHER_SCRIPTS, 3.0), Sample::labelled("script", "0", 2.0)]
        );
    }
}
