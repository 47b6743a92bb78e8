//! What scripts may do, and what happens while one is suspended.

use crate::core::Core;

/// Runs until its key exists, which never happens.
const ENDLESS: &str = "while redis.call('exists', KEYS[1]) == 0 do end";

/// Runs until it has been suspended, because the time stands still before that.
const WAIT: &str = "local start = redis.call('time')[2] while redis.pcall('time')[2] == start do end";

fn impatient_core() -> (Core, [u32; 2]) {
    let mut core = Core::for_test_with(|config| config.limits.busy_reply_threshold = 1);
    let clients = [(); 2].map(|()| core.connect());
    (core, clients)
}

fn finish_script(core: &mut Core) {
    while core.scripting.is_busy() {
        core.resume_script();
    }
}

#[test]
fn a_script_that_declares_no_writes_cannot_write() {
    let mut core = Core::for_test();
    let client = core.connect();
    let script = "#!lua flags=no-writes\nreturn redis.call('set', KEYS[1], 1)";
    assert!(
        core.request_words(client, &["EVAL", script, "1", "a"])
            .contains("not allowed from read-only scripts")
    );
    assert_eq!(core.request(client, "EXISTS a"), ":0");
}

#[test]
fn others_get_busy_until_a_slow_script_is_killed() {
    let (mut core, [client, other]) = impatient_core();
    assert_eq!(core.request_words(client, &["EVAL", ENDLESS, "1", "a"]), "");
    assert!(core.request(other, "SET a 1").starts_with("-BUSY"));
    assert_eq!(core.request(other, "SCRIPT KILL"), "+OK");
    finish_script(&mut core);
    assert!(core.output(client).contains("Script killed by user"));
    assert_eq!(core.request(other, "SET a 1"), "+OK");
}

#[test]
fn a_script_that_was_killed_runs_no_further_command() {
    for write in [
        "redis.call('set', KEYS[1], 1)",
        "redis.pcall('set', KEYS[1], 1)",
        "pcall(redis.call, 'set', KEYS[1], 1)",
        "coroutine.resume(coroutine.create(function() redis.call('set', KEYS[1], 1) end))",
    ] {
        let (mut core, [client, other]) = impatient_core();
        assert_eq!(core.request_words(client, &["EVAL", &format!("{WAIT} {write} return 1"), "1", "a"]), "");
        assert_eq!(core.request(other, "SCRIPT KILL"), "+OK");
        finish_script(&mut core);
        assert_eq!(core.request(other, "EXISTS a"), ":0", "{write}");
        assert!(core.output(client).contains("Script killed by user"), "{write}");
        assert_eq!(
            core.request_words(client, &["EVAL", "return redis.call('exists', KEYS[1])", "1", "a"]),
            ":0"
        );
    }
}

#[test]
fn a_script_that_has_written_cannot_be_killed() {
    let (mut core, [client, other]) = impatient_core();
    let script = format!("redis.call('del', KEYS[1]) {ENDLESS}");
    core.request_words(client, &["EVAL", &script, "1", "a"]);
    // The script may have been suspended before its first command.
    while !core.scripting.running().is_some_and(|script| script.is_dirty) {
        core.resume_script();
    }
    assert!(core.request(other, "SCRIPT KILL").starts_with("-UNKILLABLE"));
}

#[test]
fn the_server_does_not_abort_the_script_of_a_transaction_that_writes() {
    for (first, is_aborted) in [("SET {b}1 1", false), ("GET {b}1", true)] {
        let (mut core, [client, _]) = impatient_core();
        core.request(client, "MULTI");
        core.request(client, first);
        core.request_words(client, &["EVAL", ENDLESS, "1", "b"]);
        assert_eq!(core.request(client, "EXEC"), "");
        assert_eq!(core.scripting.abort("A test"), is_aborted, "{first}");
    }
}

#[test]
fn a_script_whose_core_was_demoted_before_its_first_write_makes_none() {
    let (mut core, [client, other]) = impatient_core();
    core.request_words(client, &["EVAL", &format!("{WAIT} redis.call('set', KEYS[1], 1)"), "1", "a"]);
    // The core still takes writes, as it would if it had been promoted again.
    core.scripting.note_demotion(false);
    finish_script(&mut core);
    assert!(core.output(client).starts_with("-UNBLOCKED"));
    assert_eq!(core.request(other, "EXISTS a"), ":0");
}

#[test]
fn the_rest_of_a_transaction_runs_after_its_suspended_script() {
    let (mut core, [client, other]) = impatient_core();
    core.request(client, "MULTI");
    core.request_words(client, &["EVAL", ENDLESS, "1", "a"]);
    core.request(client, "INCR a");
    assert_eq!(core.request(client, "EXEC"), "");
    core.request(other, "SCRIPT KILL");
    finish_script(&mut core);
    let rest = core.output(client);
    assert!(rest.starts_with("*2 -ERR Script killed") && rest.ends_with(" :1"), "{rest}");
}

#[test]
fn a_cache_that_follows_broadcasts_is_emptied_after_a_slow_script() {
    let (mut core, [client, _]) = impatient_core();
    for request in ["HELLO 3", "CLIENT TRACKING ON BCAST"] {
        core.request(client, request);
    }
    assert_eq!(core.request_words(client, &["EVAL", &format!("{WAIT} return 1"), "0"]), "");
    finish_script(&mut core);
    assert_eq!(core.output(client), ":1 >2 $10 invalidate _");
}

#[test]
fn no_script_can_flush_the_scripts() {
    let mut core = Core::for_test();
    let client = core.connect();
    core.scripting.allows_denied_commands = true;
    let reply = core.request_words(client, &["EVAL", "return redis.call('SCRIPT', 'FLUSH')", "0"]);
    assert!(reply.contains("not allowed from script"), "{reply}");
}
