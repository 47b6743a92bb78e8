//! Slot migrations that meet other migrations, flushes, replicas and commands on all keys.
