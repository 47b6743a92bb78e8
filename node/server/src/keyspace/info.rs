//! The keys in INFO: sections Keyspace and Keysizes, and the fields about WATCH and lazy freeing.
//!
//! Keysizes has a histogram of key sizes for each type. The size is the number of elements, or of bytes for
//! strings; bins are powers of two.
//!
//! Redis 8 updates these counts with every write. Here they are computed on request, so writes pay nothing for them.
//! With many keys they are estimated from a sample, so that the request does not block the core for long; the line
//! `keysizes_sampled_keys` then tells the size of the sample.
//!
//! Source: the command page of INFO, for Redis 8.0, "Keysizes".

use std::collections::BTreeMap;
use std::fmt::Write as _;

use base::Random;
use cluster::Cluster;
use store::{DbIndex, Keyspace, Type};

use crate::keyspace::Data;
use crate::keyspace::watch::Watch;
use crate::process::env::Env;
use crate::telemetry::Fields;

/// Maximum number of keys to examine. This takes about a millisecond.
const SAMPLE_KEYS: usize = 8192;

impl Watch {
    /// The number of watched keys.
    pub fn add_watched_keys(&self, fields: &mut Fields) {
        fields.sum("total_watched_keys", self.len());
    }
}

impl Data {
    /// The progress of lazy freeing.
    pub fn add_lazy_free(&self, fields: &mut Fields) {
        fields.sum("lazyfree_pending_objects", self.garbage().len());
        fields.sum("lazyfreed_objects", self.garbage().freed());
    }

    /// The number of keys in all databases.
    pub fn key_count(&self) -> u64 {
        self.keys().sum(Keyspace::len) as u64
    }

    /// The number of those that have an expiry.
    pub fn expiring_keys(&self) -> u64 {
        self.keys().sum(Keyspace::expires_len) as u64
    }

    /// The memory of the hash tables, in bytes.
    pub fn table_memory(&self) -> u64 {
        self.keys().sum(Keyspace::table_bytes) as u64
    }

    /// Section Keyspace.
    pub fn database_sizes(&self, env: &Env, cluster: &Cluster) -> DatabaseSizes {
        let in_use = self.keys().each().filter(|(_, keys)| !keys.is_empty());
        let databases = in_use.map(|(db, keys)| (db, Database::of(keys, env.now_ms()))).collect();
        DatabaseSizes { databases, is_left_out: !cluster.has_keys_of_process() }
    }

    /// Section Keysizes.
    pub fn key_sizes(&self, env: &Env, cluster: &Cluster) -> KeySizes {
        let mut sizes = KeySizes { is_left_out: !cluster.has_keys_of_process(), ..KeySizes::default() };
        let in_use = || self.keys().each().filter(|(_, keys)| !keys.is_empty());
        let (looks, mut random) = (SAMPLE_KEYS.div_ceil(in_use().count().max(1)), Random::new(env.now_ms()));
        for (db, keys) in in_use() {
            if keys.len() <= looks {
                keys.iter().for_each(|(_, entry)| {
                    sizes.add(db, entry.value_type(), entry.value().element_count(), 1.0)
                });
                continue;
            }
            for (_, entry) in (0..looks).filter_map(|_| keys.random_key(&mut || random.next_u64())) {
                sizes.add(
                    db,
                    entry.value_type(),
                    entry.value().element_count(),
                    keys.len() as f64 / looks as f64,
                );
            }
            sizes.sampled += looks;
        }
        sizes
    }
}

/// The databases that have keys.
#[derive(Debug, Default)]
pub struct DatabaseSizes {
    databases: BTreeMap<DbIndex, Database>,
    /// Whether these are keys of a replica that do not count for the process.
    is_left_out: bool,
}

/// The figures of a database.
#[derive(Debug, Default)]
struct Database {
    keys: u64,
    /// Number of keys with an expiry, and the estimated sum of their remaining times in milliseconds. A sum can be
    /// merged across cores, an average cannot.
    expires: u64,
    ttl_ms: u128,
    /// Number of hashes with fields that expire.
    timed_hashes: u64,
}

impl Database {
    fn of(keys: &Keyspace, now_ms: u64) -> Database {
        let average = u128::from(keys.average_ttl_ms(now_ms));
        let expires = keys.expires_len() as u64;
        let timed_hashes = keys.count_hashes_with_expiry(SAMPLE_KEYS / 4) as u64;
        Database { keys: keys.len() as u64, expires, ttl_ms: average * u128::from(expires), timed_hashes }
    }
}

impl DatabaseSizes {
    /// Adds the databases of another core.
    pub fn merge(&mut self, other: DatabaseSizes) {
        if self.is_left_out {
            *self = DatabaseSizes::default();
        }
        if other.is_left_out {
            return;
        }
        for (db, more) in other.databases {
            let own = self.databases.entry(db).or_default();
            own.keys += more.keys;
            own.expires += more.expires;
            own.ttl_ms += more.ttl_ms;
            own.timed_hashes += more.timed_hashes;
        }
    }

    /// Writes section Keyspace.
    pub fn write(&self, text: &mut String) {
        for (db, Database { keys, expires, ttl_ms, timed_hashes }) in &self.databases {
            let average = ttl_ms / u128::from(*expires).max(1);
            let _ = write!(text, "db{db}:keys={keys},expires={expires},avg_ttl={average}");
            // Under the names of Redis and of Valkey. Older tools expect three numbers, and know no such hashes.
            if *timed_hashes > 0 {
                let _ = write!(text, ",subexpiry={timed_hashes},keys_with_volatile_items={timed_hashes}");
            }
            text.push_str("\r\n");
        }
    }
}

/// The histograms of section Keysizes.
#[derive(Debug, Default)]
pub struct KeySizes {
    /// For each database and each index of a type, the number of keys by the lower bound of their bin.
    counts: BTreeMap<(DbIndex, usize), BTreeMap<usize, f64>>,
    /// Number of sampled keys; 0 if all keys were counted.
    sampled: usize,
    /// As in [`DatabaseSizes`].
    is_left_out: bool,
}

impl KeySizes {
    /// Counts a key of this size. A sampled key counts `times` times.
    fn add(&mut self, db: DbIndex, kind: Type, size: usize, times: f64) {
        let from = size.checked_ilog2().map_or(0, |power| 1 << power);
        *self.counts.entry((db, kind as usize)).or_default().entry(from).or_default() += times;
    }

    /// Adds the counts of another core.
    pub fn merge(&mut self, other: KeySizes) {
        if self.is_left_out {
            *self = KeySizes::default();
        }
        if other.is_left_out {
            return;
        }
        for (place, more) in other.counts {
            let own = self.counts.entry(place).or_default();
            more.into_iter().for_each(|(from, count)| *own.entry(from).or_default() += count);
        }
        self.sampled += other.sampled;
    }

    pub fn write(&self, text: &mut String) {
        for ((db, kind), counts) in &self.counts {
            if let Some(name) = Type::ALL[*kind].keysizes_name() {
                let bins: Vec<String> =
                    counts.iter().map(|(from, count)| format!("{}={count:.0}", label(*from))).collect();
                let _ = write!(text, "db{db}_distrib_{name}:{}\r\n", bins.join(","));
            }
        }
        if self.sampled > 0 {
            let _ = write!(text, "keysizes_sampled_keys:{}\r\n", self.sampled);
        }
    }
}

/// A power of two as the section shows it: 512, 1K, 2K, ... 1M.
fn label(size: usize) -> String {
    const UNITS: [(u32, &str); 5] = [(40, "T"), (30, "G"), (20, "M"), (10, "K"), (0, "")];
    let (shift, unit) = UNITS.into_iter().find(|(shift, _)| size >> shift > 0).unwrap_or((0, ""));
    format!("{}{unit}", size >> shift)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_fall_between_powers_of_two() {
        let mut sizes = KeySizes::default();
        for len in [0, 1, 2, 3, 4, 1023, 1024, 2047, 2048] {
            sizes.add(0, Type::String, len, 1.0);
        }
        let mut other = KeySizes::default();
        other.add(0, Type::String, 6, 2.6);
        other.add(0, Type::Stream, 6, 1.0);
        sizes.merge(other);
        let mut text = String::new();
        sizes.write(&mut text);
        assert_eq!(text, "db0_distrib_strings_sizes:0=1,1=1,2=2,4=4,512=1,1K=2,2K=1\r\n");
    }

    #[test]
    fn labels() {
        assert_eq!(
            [0, 1, 512, 1 << 10, 1 << 19, 1 << 20, 1 << 31].map(label),
            ["0", "1", "512", "1K", "512K", "1M", "2G"]
        );
    }
}
