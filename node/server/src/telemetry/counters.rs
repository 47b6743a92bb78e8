//! The events that other subjects count, apart from commands (`record`).

use std::time::Duration;

use acl::Reason;

use crate::process::env::Env;
use crate::telemetry::Telemetry;
use crate::telemetry::cpu::Cpu;

/// Connections and their traffic.
impl Telemetry {
    /// Counts an accepted connection.
    pub fn count_connection(&mut self) {
        self.stats.connections += 1;
    }

    /// Counts a connection that was rejected because of `maxclients` or protected mode.
    pub fn count_rejected_connection(&mut self) {
        self.stats.rejected_connections += 1;
    }

    /// Counts a completed receive.
    #[inline]
    pub fn count_read(&mut self) {
        self.stats.reads += 1;
    }

    /// Counts bytes received from a client.
    #[inline]
    pub fn count_input(&mut self, bytes: usize) {
        self.stats.net_input_bytes += bytes as u64;
    }

    /// Counts bytes of the master's replication stream. They count as input too.
    #[inline]
    pub fn count_replication_input(&mut self, bytes: usize) {
        self.count_input(bytes);
        self.stats.net_repl_input_bytes += bytes as u64;
    }

    /// Counts a completed send of `bytes` bytes.
    #[inline]
    pub fn count_write(&mut self, bytes: u64, to_replica: bool) {
        self.stats.writes += 1;
        self.stats.net_output_bytes += bytes;
        if to_replica {
            self.stats.net_repl_output_bytes += bytes;
        }
    }

    /// Counts a client that was closed because of `client-query-buffer-limit`.
    pub fn count_query_buffer_disconnection(&mut self) {
        self.stats.query_buffer_disconnections += 1;
    }

    /// Counts a client that was closed because of `client-output-buffer-limit`.
    pub fn count_output_buffer_disconnection(&mut self) {
        self.stats.output_buffer_disconnections += 1;
    }

    /// Counts a client that was closed because of `maxmemory-clients`.
    pub fn count_evicted_client(&mut self) {
        self.stats.evicted_clients += 1;
    }

    /// Counts a failed login, or a command that ACL rules denied.
    pub fn count_denial(&mut self, reason: Reason) {
        *match reason {
            Reason::Command => &mut self.stats.denied_commands,
            Reason::Key => &mut self.stats.denied_keys,
            Reason::Database => &mut self.stats.denied_databases,
            Reason::Auth => &mut self.stats.denied_logins,
            Reason::Channel => &mut self.stats.denied_channels,
        } += 1;
    }

    /// Counts a command of an ingress client that is forwarded to a sibling.
    #[inline]
    pub fn count_forwarded(&mut self) {
        self.stats.forwarded += 1;
    }

    /// Counts a command that runs here for an ingress client of a sibling.
    #[inline]
    pub fn count_run_for_sibling(&mut self) {
        self.stats.run_for_siblings += 1;
    }

    /// The number of commands that were forwarded from or to this core.
    pub fn cross_core_commands(&self) -> u64 {
        self.stats.forwarded + self.stats.run_for_siblings
    }
}

/// Keys and memory.
impl Telemetry {
    /// Counts the lookups of a command.
    #[inline]
    pub fn count_lookups(&mut self, hits: u64, misses: u64) {
        self.stats.hits += hits;
        self.stats.misses += misses;
    }

    /// Counts expired keys that were deleted.
    #[inline]
    pub fn count_expired_keys(&mut self, keys: usize) {
        self.stats.expired_keys += keys as u64;
    }

    /// Counts expired hash fields that were deleted.
    pub fn count_expired_fields(&mut self, fields: usize) {
        self.stats.expired_fields += fields as u64;
    }

    /// Counts keys and hash fields once more, because active expiry has found them.
    pub fn count_actively_expired(&mut self, keys: usize, fields: usize) {
        self.stats.actively_expired_keys += keys as u64;
        self.stats.actively_expired_fields += fields as u64;
    }

    /// Counts an active expiry cycle that reached its time limit.
    pub fn count_expire_time_cap(&mut self) {
        self.stats.expire_time_cap_reached += 1;
    }

    /// Counts a key that was evicted because of `maxmemory`.
    pub fn count_evicted_key(&mut self) {
        self.stats.evicted_keys += 1;
    }

    /// Adds a period in which memory exceeded `maxmemory`.
    pub fn count_eviction_exceeded(&mut self, period: Duration) {
        self.stats.eviction_exceeded_us += period.as_micros() as u64;
    }

    /// The total of those periods in microseconds.
    pub fn eviction_exceeded_us(&self) -> u64 {
        self.stats.eviction_exceeded_us
    }

    /// Counts the allocations and the keys that defragmentation has moved and left.
    pub fn count_defrag_step(&mut self, blocks: [u64; 2], keys: [u64; 2]) {
        let counts = &mut self.stats.defrag;
        counts.blocks = [0, 1].map(|i| counts.blocks[i] + blocks[i]);
        counts.keys = [0, 1].map(|i| counts.keys[i] + keys[i]);
    }

    /// Defragmentation has been walking over the keys for `duration`, now with this `effort`. 0 ends the walk.
    pub fn note_defrag_walk(&mut self, duration: Duration, effort: u32) {
        let (counts, ms) = (&mut self.stats.defrag, duration.as_millis() as u64);
        counts.ended_ms += if effort == 0 { ms } else { 0 };
        (counts.effort, counts.current_ms) = (effort.into(), if effort == 0 { 0 } else { ms });
    }

    /// Notes that `used` bytes are in use, and returns the peak.
    pub fn note_memory(&self, used: u64) -> u64 {
        self.stats.note_memory(used)
    }
}

/// The event loop.
impl Telemetry {
    /// Counts an iteration of the event loop.
    #[inline]
    pub fn count_iteration(&mut self, nanoseconds: u64, commands: u64) {
        self.stats.loop_stats.count_iteration(nanoseconds, commands);
    }

    /// Counts a run of the background task.
    pub fn count_cron_run(&mut self, nanoseconds: u64) {
        self.stats.loop_stats.count_cron_run(nanoseconds);
    }

    /// Takes a sample for all rates, `ms` milliseconds after the last one.
    pub fn sample_rates(&mut self, ms: u64) {
        self.stats.sample_rates(ms, Cpu::of_thread().all_us());
    }

    /// The CPU time of the core's thread at the last sample, in microseconds.
    pub fn cpu_us(&self) -> u64 {
        self.stats.loop_stats.cpu_us
    }

    /// The recent load of the core, from 0 to 1.
    pub fn busy_share(&self) -> f64 {
        self.stats.loop_stats.busy_share()
    }

    /// Reports an event to the latency monitor.
    pub fn note_latency(&mut self, env: &Env, event: &'static str, elapsed: Duration) {
        self.latency.observe(event, elapsed, env.config().insight.latency_monitor_threshold, env.now_ms());
    }
}

/// What the replication thread has done on the connection of a replica.
#[derive(Debug, Clone, Copy, Default)]
pub struct Traffic {
    pub reads: u64,
    pub writes: u64,
    pub bytes_in: u64,
    pub bytes_out: u64,
    pub commands: u64,
}

impl Traffic {
    pub fn count_read(&mut self, bytes: usize) {
        self.add(Traffic { reads: 1, bytes_in: bytes as u64, ..Traffic::default() });
    }

    pub fn count_write(&mut self, bytes: usize) {
        self.add(Traffic { writes: 1, bytes_out: bytes as u64, ..Traffic::default() });
    }

    pub fn add(&mut self, more: Traffic) {
        self.reads += more.reads;
        self.writes += more.writes;
        self.bytes_in += more.bytes_in;
        self.bytes_out += more.bytes_out;
        self.commands += more.commands;
    }
}

impl Telemetry {
    /// Counts the reads and writes of `traffic`.
    pub fn count_traffic(&mut self, traffic: &Traffic) {
        self.stats.reads += traffic.reads;
        self.stats.writes += traffic.writes;
        self.stats.net_input_bytes += traffic.bytes_in;
        self.stats.net_output_bytes += traffic.bytes_out;
        self.stats.net_repl_output_bytes += traffic.bytes_out;
    }
}
