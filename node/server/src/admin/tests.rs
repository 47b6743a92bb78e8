//! The commands about the server, on cores without sockets.

use std::collections::HashSet;

use commands::Args;
use resp::Reply;

use crate::admin::info::Info;
use crate::client::reply_queue::to_bytes;
use crate::core::Core;

/// The value of a field in the text of INFO.
fn field<'a>(info: &'a str, name: &str) -> &'a str {
    let value = info.split_whitespace().find_map(|word| word.strip_prefix(name)?.strip_prefix(':'));
    value.unwrap_or_else(|| panic!("{name} is not in {info}"))
}

#[test]
fn no_two_subjects_have_the_same_field() {
    let mut core = Core::for_test();
    let client = core.connect();
    let (info, mut names) = (core.request(client, "INFO everything debug"), HashSet::new());
    for (name, _) in info.split(' ').filter_map(|word| word.split_once(':')) {
        assert!(names.insert(name), "{name}");
    }
    assert!(names.contains("redis_version") && names.contains("eventloop_duration_max"), "{info}");
}

#[test]
fn the_info_of_a_process_merges_its_cores() {
    let mut cores = Core::siblings_for_test(2, |_| ());
    for core in &mut cores {
        let client = core.connect();
        assert_eq!(core.request(client, "PING"), "+PONG");
    }
    let collect = |core: &Core| Info::collect(core, &Args::new(&[b"info", b"all"]), None, true);
    let (mut info, mut reply) = (collect(&cores[1]), Reply::default());
    info.merge(collect(&cores[0]));
    info.write(&[], &mut reply);
    let text = String::from_utf8_lossy(&to_bytes(&reply)).into_owned();
    assert_eq!((field(&text, "connected_clients"), field(&text, "ringmaster_core")), ("2", "1"));
    assert!(field(&text, "cmdstat_ping").starts_with("calls=2,"), "{text}");
}

#[test]
fn resetstat_resets_the_counters_and_keeps_the_slow_log() {
    let mut core = Core::for_test_with(|config| config.insight.slowlog_log_slower_than = 0);
    let client = core.connect();
    core.request(client, "GET missing");
    assert_eq!(field(&core.request(client, "INFO stats"), "keyspace_misses"), "1");
    assert_eq!(core.request(client, "CONFIG RESETSTAT"), "+OK");
    assert_eq!(field(&core.request(client, "INFO stats"), "keyspace_misses"), "0");
    assert!(core.request(client, "SLOWLOG GET -1").contains("missing"));
}

#[test]
fn config_set_applies_all_directives_or_none() {
    let mut core = Core::for_test();
    let client = core.connect();
    assert!(core.request(client, "CONFIG SET timeout 7 maxmemory-policy nosuch").starts_with("-ERR"));
    assert_eq!(core.request(client, "CONFIG GET timeout"), "*2 $7 timeout $1 0");
    assert_eq!(core.request(client, "CONFIG SET timeout 7 maxmemory-policy allkeys-lru"), "+OK");
    assert_eq!(core.request(client, "CONFIG GET timeout"), "*2 $7 timeout $1 7");
    assert_eq!(field(&core.request(client, "INFO memory"), "maxmemory_policy"), "allkeys-lru");
}

#[test]
fn each_core_reports_its_own_port() {
    let mut cores = Core::siblings_for_test(2, |config| config.network.port = 7000);
    let client = cores[1].connect();
    assert_eq!(cores[1].request(client, "CONFIG GET port"), "*2 $4 port $4 7001");
}

#[test]
fn debug_checks_its_arguments_and_populates_only_missing_keys() {
    let mut core = Core::for_test_with(|config| config.security.enable_debug_command = config::Allowed::Yes);
    let client = core.connect();
    for line in ["DEBUG POPULATE", "DEBUG CLUSTERLINK open all id"] {
        assert!(core.request(client, line).starts_with("-ERR unknown subcommand"), "{line}");
    }
    core.request(client, "SET key:0 old");
    assert_eq!(core.request(client, "DEBUG POPULATE 2"), "+OK");
    assert_eq!(core.request(client, "GET key:0"), "$3 old");
    assert_eq!(core.request(client, "GET key:1"), "$7 value:1");
}
