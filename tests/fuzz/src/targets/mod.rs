//! The fuzz targets.

mod acl;
mod aof;
mod bus;
mod collections;
mod config;
mod http;
mod hyperloglog;
mod languages;
mod nodes_conf;
mod operations;
mod rdb_file;
mod requests;
mod restore;
mod stream;
mod text;
mod trunk;

/// A fuzz target.
pub struct Target {
    /// Its name on the command line.
    pub name: &'static str,
    /// A description of one line.
    pub about: &'static str,
    /// Words that are meaningful to it.
    pub words: &'static [&'static str],
    /// Valid inputs to start with.
    pub seeds: fn() -> Vec<Vec<u8>>,
    /// Tests an input. Returns a number that describes how far it got.
    pub run: fn(&[u8]) -> u64,
    /// Number of inputs for `cargo test`.
    pub brief_runs: u64,
}

/// All targets.
pub const TARGETS: &[Target] = &[
    requests::TARGET,
    text::TARGET,
    config::TARGET,
    aof::LOG,
    aof::MANIFEST,
    acl::TARGET,
    http::TARGET,
    bus::TARGET,
    trunk::TARGET,
    nodes_conf::TARGET,
    rdb_file::TARGET,
    restore::TARGET,
    collections::HASH,
    collections::LIST,
    collections::SET,
    collections::ZSET,
    stream::TARGET,
    hyperloglog::TARGET,
    languages::PATH,
    languages::QUERY,
    languages::EXPRESSION,
    languages::HYBRID,
    languages::FILTER,
    languages::PART,
];
