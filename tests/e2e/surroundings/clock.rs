//! Steps of the wall clock, which libfaketime makes for the server's process alone, and a suspended machine.

use std::fs;
use std::path::Path;

use kit::{Client, Process, Value, encode, ringmaster_under, wait_until};

use crate::nodes::{Implementation, ask, attach, is_master};
use crate::one_server::{Server, expect, next, send};
use crate::replication::process::follow;

fn server_with_own_clock(cores: u16, args: &[&str]) -> Process {
    let library = format!("/usr/lib/{}-linux-gnu/faketime/libfaketimeMT.so.1", std::env::consts::ARCH);
    assert!(Path::new(&library).exists(), "{library} is missing: run tests/run");
    let script = format!(
        "echo +0 > clock; export LD_PRELOAD={library} FAKETIME_TIMESTAMP_FILE=$PWD/clock FAKETIME_NO_CACHE=1 \
         FAKETIME_DONT_FAKE_MONOTONIC=1"
    );
    ringmaster_under(&["sh"], &script, cores, &[&["--bootstrap", "yes"], args].concat())
}

fn step(server: &Process, hours: i64) {
    let now_s = || server.info("server_time_usec").parse::<i64>().unwrap() / 1_000_000;
    let expected = now_s() + hours * 3600;
    fs::write(server.folder.join("next"), format!("{hours:+}h\n")).unwrap();
    fs::rename(server.folder.join("next"), server.folder.join("clock")).unwrap();
    wait_until("the clock has stepped", || now_s().abs_diff(expected) < 600);
}

#[test]
fn syncs_and_saves_go_on_after_a_step_back() {
    let server = server_with_own_clock(1, &["--appendonly", "yes", "--save", "1 1"]);
    let mut client = server.connect_when_ok();
    step(&server, -1);
    client.line("SET k v");
    assert_eq!(client.line("WAITAOF 1 0 0").to_string(), "*[:1, :0]");
    wait_until("the save point is reached", || server.folder.join("dump.rdb").exists());
}

#[test]
fn a_manual_failover_loses_no_write_after_a_step_forward() {
    let master = server_with_own_clock(1, &["--repl-diskless-sync-delay", "0"]);
    let replica = Implementation::Ours.empty();
    step(&master, 1);
    attach(&replica, &master);
    wait_until("the master knows its replica", || ask(&master, "CLUSTER NODES").contains("slave"));
    let (mut client, mut operator, mut confirmed) =
        (master.connect_when_ok(), Client::connect(replica.port), 0);
    while let Value::Integer(count) = client.line("INCR n") {
        confirmed = count;
        if count == 10 {
            operator.send(&encode(&["CLUSTER", "FAILOVER"]));
        }
        assert!(count < 200_000, "writes are not paused");
    }
    assert!(is_master(&replica));
    assert_eq!(replica.connect_when_ok().line("GET n").text(), confirmed.to_string());
}

#[test]
fn wait_reports_lost_writes_after_a_step_back() {
    let (first, second) = (Server::start_with(server_with_own_clock, 2, &[]), Server::start(1, &[]));
    let mut writer = first.client();
    expect(&mut writer, "SET a 1", "+OK");
    step(&first.process, -1);
    follow(&first, second.ingress);
    expect(&mut first.client(), "REPLICAOF NO ONE", "+OK");
    follow(&second, first.ingress);
    expect(&mut writer, "EXISTS a", ":0");
    expect(&mut writer, "WAIT 1 0", "-ERR The master has changed");
}

#[test]
fn a_step_forward_does_not_age_clients_or_end_a_wait() {
    let server = Server::start_with(server_with_own_clock, 1, &[]);
    let (mut waiter, mut operator) = (server.client(), server.client());
    send(&mut waiter, "WAIT 1 1800000");
    operator.wait_for_blocked(1);
    step(&server.process, 1);
    expect(&mut operator, "CLIENT KILL MAXAGE 1800", ":0");
    let replica = Server::start(1, &[]);
    follow(&replica, server.ingress);
    assert_eq!(next(&mut waiter), ":1");
}

/// The uptime is on the same clock as the lease of a synchronous master.
#[test]
fn the_time_of_a_suspension_counts() {
    let script = "cc -shared -fPIC -o suspend.so -x c - <<END
        #include <sys/syscall.h>
        #include <time.h>
        #include <unistd.h>
        int clock_gettime(clockid_t clock, struct timespec *time) {
            int result = syscall(SYS_clock_gettime, clock, time);
            if (clock == CLOCK_BOOTTIME && access(\"$PWD/resumed\", F_OK) == 0) time->tv_sec += 3600;
            return result;
        }\nEND
        export LD_PRELOAD=$PWD/suspend.so";
    let server = ringmaster_under(&["sh"], script, 1, &["--bootstrap", "yes"]);
    fs::write(server.folder.join("resumed"), "").unwrap();
    assert!(server.connect_when_ok().info_number::<u64>("uptime_in_seconds") >= 3600);
}
