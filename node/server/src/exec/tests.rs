//! The order of the checks of a request, and transactions.

use crate::core::Core;

#[test]
fn a_login_is_asked_for_before_the_keys_are_looked_at() {
    let mut core = Core::for_test();
    let admin = core.connect();
    assert_eq!(core.request(admin, "ACL SETUSER default >secret"), "+OK");
    let client = core.connect();
    assert!(core.request(client, "MGET a b").starts_with("-NOAUTH"));
    assert_eq!(core.request(client, "AUTH secret"), "+OK");
    assert!(core.request(client, "MGET a b").starts_with("-CROSSSLOT"));
}

#[test]
fn a_key_of_a_sibling_is_redirected() {
    let mut cores = Core::siblings_for_test(2, |_| ());
    let client = cores[0].connect();
    assert_eq!(cores[0].request(client, "GET b"), "$-1");
    assert_eq!(cores[0].request(client, "GET a"), "-MOVED 15495 127.0.0.1:6380");
}

#[test]
fn a_reason_to_refuse_writes_holds_for_commands_transactions_and_scripts() {
    let mut core = Core::for_test_with(|config| config.replication.min_replicas_to_write = 1);
    let client = core.connect();
    assert!(core.request(client, "SET a 1").starts_with("-NOREPLICAS"));
    assert!(
        core.request_words(client, &["EVAL", "return redis.call('set', 'a', 1)", "1", "a"])
            .contains("NOREPLICAS")
    );
    core.request(client, "MULTI");
    assert!(core.request(client, "SET a 1").starts_with("-NOREPLICAS"));
    assert!(core.request(client, "EXEC").starts_with("-EXECABORT"));
    assert_eq!(core.request(client, "GET a"), "$-1");
}

#[test]
fn a_pause_postpones_writes_and_what_follows_them() {
    let mut core = Core::for_test();
    let [admin, writer, reader] = [(); 3].map(|()| core.connect());
    core.request(admin, "CLIENT PAUSE 1000000 WRITE");
    assert_eq!(core.request(writer, "SET a 1") + &core.request(writer, "GET a"), "");
    assert_eq!(core.request(reader, "GET a"), "$-1");
    core.request(admin, "CLIENT UNPAUSE");
    assert_eq!(core.output(writer), "+OK $1 1");
}

#[test]
fn a_transaction_goes_on_after_a_command_that_fails() {
    let mut core = Core::for_test();
    let client = core.connect();
    for line in ["MULTI", "SET a x", "INCR a", "APPEND a y"] {
        core.request(client, line);
    }
    assert_eq!(core.request(client, "EXEC"), "*3 +OK -ERR value is not an integer or out of range :2");
}

#[test]
fn a_change_of_a_watched_key_cancels_the_transaction() {
    let mut core = Core::for_test();
    let [client, other] = [(); 2].map(|()| core.connect());
    for line in ["WATCH a", "MULTI", "SET a 1"] {
        core.request(client, line);
    }
    core.request(other, "SET a 2");
    assert_eq!([core.request(client, "EXEC"), core.request(client, "GET a")], ["*-1", "$1 2"]);
}

#[test]
fn a_client_that_waits_for_its_turn_is_not_read_without_limit() {
    let mut core = Core::for_test();
    let index = core.connect();
    let mut client = core.clients.take_at(index).unwrap();
    client.await_turn();
    client.append_input(&b"PING\r\n".repeat(100));
    assert!(!core.has_received_enough(&client));
    client.append_input(&b"PING\r\n".repeat(100_000));
    assert!(core.has_received_enough(&client));
}
