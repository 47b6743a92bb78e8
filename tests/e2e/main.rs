//! End-to-end tests with real processes and popular clients: redis-cli, redis-benchmark, redis-py, valkey-glide,
//! ioredis, BullMQ, Celery, the crate `redis`, and ringmaster-bench. Also covers starting, stopping, and the messages
//! if a requirement is missing.

#[macro_use]
extern crate skippable;

mod aof;
mod aof_full_disk;
mod aof_rewrite;
mod balance;
mod bench;
mod bench_scale;
mod clients;
mod cluster;
mod containers;
mod ctl;
mod data_stays;
mod dataset;
mod defrag;
mod dump;
mod failover;
mod faults;
mod half_closed;
mod handover;
mod hotkeys;
mod ingress;
mod ingress_scripts;
mod large_key_saves;
mod large_values;
mod listeners;
mod machines;
mod memory;
mod memory_by_cores;
mod memory_of_cores;
mod metrics;
mod migrate;
mod monitor;
mod moving;
mod nodes;
mod one_cache;
mod one_commit;
mod one_server;
mod package;
mod pubsub;
mod rdb;
mod relay;
mod replication;
mod reshard;
mod resize;
mod slot_migration;
mod slots;
mod standalone;
mod start;
mod supervision;
mod surroundings;
mod texts;
mod tls;
mod tls_nodes;
mod tracking;
mod unread;
