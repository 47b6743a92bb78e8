//! A slow core is a slow server: health checks notice it, and nothing else happens.

use super::*;

#[test]
fn ping_waits_for_a_stalled_core_and_service_resumes_with_it() {
    let server = Server::start(3, &["--ingress-standalone", "yes", "--cluster-node-timeout", "300"]);
    let [mut checker, mut worker, mut other] = [0; 3].map(|core| server.client_on(core));
    send(&mut worker, "BRPOP c 0");
    other.wait_for_blocked(1);
    let mut slow = server.core(2);
    send(&mut slow, "DEBUG SLEEP 2;SET a awake");
    expect(&mut other, "BLPOP b 0.7", "null");
    expect(&mut other, "SET b served", "+OK");
    let pings_of_siblings = forwarded(&server);
    expect(&mut checker, "PING hello", "hello");
    assert!(forwarded(&server) > pings_of_siblings, "the stalled core was not asked");
    assert_eq!([next(&mut slow), next(&mut slow)], ["+OK"; 2]);
    expect(&mut checker, "RPUSH c job;MGET a b", "*[awake, served]");
    assert_eq!(next(&mut worker), "*[c, job]");
}

/// How many requests the first core has sent to its siblings.
pub(super) fn forwarded(server: &Server) -> u64 {
    server.core(0).info_number("ringmaster_forwarded_commands")
}

#[test]
fn ping_leaves_healthy_cores_asleep() {
    let server = Server::start(3, &[]);
    let mut client = server.client_on(0);
    // On a busy machine, a core may really be late.
    wait_until("a PING after a quiet time needs no sibling", || {
        let before = forwarded(&server);
        expect(&mut client, "BLPOP b 0.2;PING", "+PONG");
        forwarded(&server) == before
    });
}

#[test]
fn health_checks_fail_while_any_core_is_busy_with_a_script() {
    let metrics = free_ports(1);
    let server = Server::start(2, &["--busy-reply-threshold", "10", "--metrics-port", &metrics.to_string()]);
    let (mut client, mut busy) = (server.client_on(0), server.core(1));
    send(&mut busy, "EVAL \"while true do end\" 0");
    wait_until("PING fails", || client.line("PING").text().starts_with("BUSY"));
    assert_eq!(crate::supervision::probe(metrics, "/readyz"), "503 core 1 is busy with a script");
    expect(&mut client, "SCRIPT KILL", "+OK");
    assert!(next(&mut busy).contains("killed"));
    expect(&mut client, "PING", "+PONG");
}

#[test]
fn a_stall_does_not_make_clients_idle() {
    let server = Server::start(1, &[]);
    let (mut slow, mut client) = (server.client(), server.client());
    send(&mut slow, "DEBUG LOG stalls;CONFIG SET timeout 1;DEBUG SLEEP 1.2");
    wait_until("it stalls", || server.process.log().contains("LOG: stalls"));
    expect(&mut client, "PING", "+PONG");
}

#[test]
fn a_core_that_stalls_in_its_turn_holds_up_no_transaction_of_the_others() {
    let server = Server::start(4, &[]);
    let [mut first, mut other] = [0, 2].map(|core| server.client_on(core));
    // Both requests are waiting when it wakes, so they run in one iteration.
    let (mut slow, _awake) = (server.core(0), server.stall(0, "0.3"));
    send(&mut first, "LMOVE b c LEFT LEFT");
    send(&mut slow, "DEBUG LOG again;DEBUG SLEEP 1000");
    wait_until("it stalls again", || server.process.log().contains("LOG: again"));
    expect(&mut other, "RPUSH d job;LMOVE d c LEFT LEFT", "job");
}

#[test]
fn a_core_goes_on_serving_while_a_blocked_client_needs_a_core_that_is_held() {
    let server = Server::start(4, &["--busy-reply-threshold", "0"]);
    let [mut slow, mut worker, mut other] = [0, 3, 3].map(|core| server.client_on(core));
    send(&mut worker, "BLMOVE a c LEFT LEFT 0");
    other.wait_for_blocked(1);
    send(
        &mut slow,
        "EVAL \"redis.call('GET', 'c') redis.log(redis.LOG_WARNING, 'it has begun') while true do end\" 0",
    );
    wait_until("the script has the lock", || server.process.log().contains("it has begun"));
    expect(&mut other, "RPUSH a job", ":1");
    (1..100).for_each(|count| expect(&mut other, "INCR {a}other", &format!(":{count}")));
}

#[test]
fn that_client_is_served_when_the_core_is_released() {
    let server = Server::start(4, &[]);
    let [mut slow, mut worker, mut other] = [0, 3, 3].map(|core| server.client_on(core));
    send(&mut worker, "BLMOVE a c LEFT LEFT 0");
    other.wait_for_blocked(1);
    let _awake = server.stall(2, "1");
    send(
        &mut slow,
        "EVAL \"redis.call('GET', 'c') redis.log(redis.LOG_WARNING, 'it has begun') redis.call('GET', 'd')\" 0",
    );
    wait_until("the script has the lock", || server.process.log().contains("it has begun"));
    expect(&mut other, "RPUSH a job", ":1");
    assert_eq!(next(&mut worker), "job");
}

#[test]
fn a_paused_write_outlasts_a_script_that_keeps_all_cores_busy() {
    let server = Server::start(2, &["--busy-reply-threshold", "10"]);
    let [mut admin, mut writer] = [0; 2].map(|core| server.client_on(core));
    expect(&mut admin, "CLIENT PAUSE 100000 WRITE", "+OK");
    send(&mut writer, "SET b 1");
    wait_until("it waits", || admin.info("blocked_clients") == "1");
    let script = "local start = os.clock() while os.clock() - start < 0.3 do end return redis.call('DBSIZE')";
    assert_eq!(admin.call(&["EVAL_RO", script, "0"]), Value::Integer(0));
    expect(&mut admin, "CLIENT UNPAUSE", "+OK");
    assert_eq!(writer.read(), Some(Value::ok()));
}
