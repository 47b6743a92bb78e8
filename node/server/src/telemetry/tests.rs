//! The rules of counting, on the telemetry alone.

use std::sync::Arc;

use base::key_slot;
use commands::table::CommandRef;
use commands::{Args, Error};
use config::Config;
use resp::Reply;
use runtime::clock::TscInstant;

use crate::process::Process;
use crate::process::env::Env;
use crate::telemetry::commandlog::LogReason;
use crate::telemetry::{CommandRun, Telemetry};

const MILLISECOND_NS: u64 = 1_000_000;

fn configured(change: impl FnOnce(&mut Config)) -> (Env, Telemetry) {
    let (mut config, mut telemetry) = (Config::default(), Telemetry::default());
    change(&mut config);
    telemetry.apply_config(&config);
    (Env::new(0, Arc::new(Process::for_test(config.clone(), 1)), config), telemetry)
}

/// Passes a run of `line` that began `ms` milliseconds ago to `count`.
fn with_run(line: &str, ms: u64, count: impl FnOnce(CommandRun<'_>)) {
    let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
    let args = Args::new(&words);
    let (command, start) = (CommandRef::resolve(&args).unwrap(), TscInstant::ago(ms * MILLISECOND_NS));
    count(CommandRun { command, args: &args, start, failed: false, is_nested: false });
}

#[test]
fn a_slow_command_is_logged_without_its_password_and_with_its_own_client() {
    let (env, mut telemetry) = configured(|_| ());
    for (line, peer) in [("get a", "first"), ("config set requirepass secret", "second")] {
        let mark = telemetry.log_mark();
        with_run(line, 50, |run| telemetry.count_command(&env, run));
        telemetry.set_log_client(mark, peer, b"");
    }
    let entries = telemetry.commandlog.entries(LogReason::Slow);
    let logged: Vec<_> = entries.map(|entry| (&*entry.peer, &*entry.args[entry.args.len() - 1])).collect();
    assert_eq!(logged, [("second", &b"(redacted)"[..]), ("first", b"a")]);
}

#[test]
fn a_nested_command_is_counted_but_its_time_is_not_billed_twice() {
    let (env, mut telemetry) = configured(|config| config.insight.cluster_slot_stats_enabled = true);
    telemetry.begin_request(10);
    telemetry.bill_slot(key_slot(b"a"));
    with_run("get a", 5, |run| telemetry.count_command(&env, CommandRun { is_nested: true, ..run }));
    assert_eq!((telemetry.commands_processed(), telemetry.slot_cost(key_slot(b"a")).cpu_us), (1, 0));
    with_run("exec", 5, |run| telemetry.count_command(&env, run));
    assert!(telemetry.slot_cost(key_slot(b"a")).cpu_us > 0);
}

#[test]
fn a_failed_script_fails_one_command() {
    let (env, mut telemetry) = configured(|_| ());
    telemetry.count_script_errors(&["ERR"], true);
    for _ in 0..2 {
        with_run("eval x 0", 0, |run| telemetry.count_server_command(&env, run, 0, false));
    }
    let counts: Vec<_> = telemetry.stats.by_command().map(|(_, stats)| (stats.calls, stats.failed)).collect();
    assert_eq!((counts, telemetry.stats.errors), (vec![(2, 1)], 1));
}

#[test]
fn scripts_cannot_use_up_the_error_codes_of_the_server() {
    let mut telemetry = Telemetry::default();
    telemetry.count_script_errors(&Vec::from_iter((0..2000).map(|i| format!("CODE{i}"))), false);
    telemetry.count_error(&Error::new("WRONGTYPE no"));
    let codes = &telemetry.stats.errors_by_code;
    assert_eq!((codes["ERRORSTATS_OVERFLOW"], codes["WRONGTYPE"]), (2000 - 128, 1));
}

#[test]
fn an_error_replaces_the_reply_that_was_begun() {
    let (mut telemetry, mut reply) = (Telemetry::default(), Reply::default());
    reply.ok();
    let mark = reply.mark();
    reply.array(2);
    telemetry.fail(&mut reply, mark, &Error::new("ERR late"));
    assert_eq!((reply.as_plain().unwrap(), telemetry.stats.errors), (&b"+OK\r\n-ERR late\r\n"[..], 1));
}

#[test]
fn run_times_below_a_microsecond_add_up() {
    let (env, mut telemetry) = configured(|_| ());
    let get = CommandRef::by_full_name(b"get").unwrap();
    assert_eq!((0..10).map(|_| telemetry.count_call(&env, get, 300, false)).sum::<u64>(), 3);
}
