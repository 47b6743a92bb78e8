//! CLIENT MAINT_NOTIFICATIONS: the pushes word by word. `restart` has redis-py with them.

use kit::{Client, Value, ringmaster};

use super::{ask, pair};

fn listen(port: u16) -> Client {
    let mut client = Client::connect(port);
    client.line("HELLO 3");
    assert_eq!(client.line("CLIENT MAINT_NOTIFICATIONS ON moving-endpoint-type internal-ip").text(), "OK");
    client
}

/// The next push, without its ID.
fn push(client: &mut Client) -> String {
    let Some(Value::Typed('>', mut items)) = client.read() else { panic!("no push") };
    assert!(matches!(items.remove(1), Value::Integer(0..0x20_0000_0000_0000)));
    items.iter().map(Value::to_string).collect::<Vec<_>>().join(" ")
}

/// The last word of some pushes, as [`push`] shows it.
fn shards(port: u16) -> Value {
    Client::connect(port).call(&["ECHO", &format!(r#"["{}"]"#, ask(port, "CLUSTER MYSHARDID"))])
}

#[test]
fn slots_that_move_are_told_to_those_who_ask() {
    let server = ringmaster(2, &["--bootstrap", "yes"]);
    let (from, to) = (server.port, server.port + 1);
    assert!(ask(from, "CLIENT MAINT_NOTIFICATIONS ON").contains("require RESP3"));
    let mut client = listen(from);
    for bad in ["maybe", "ON moving-endpoint-type", "ON moving-endpoint-type moon", "ON colour none"] {
        assert_eq!(client.line(&format!("CLIENT MAINT_NOTIFICATIONS {bad}")).text(), "ERR syntax error");
    }
    let others =
        [&["CLIENT MAINT_NOTIFICATIONS OFF"][..], &["RESET", "HELLO 3"], &["HELLO 2"], &["SUBSCRIBE news"]]
            .map(|lines| {
                let mut other = listen(from);
                lines.iter().for_each(|line| drop(other.line(line)));
                other
            });
    let id = ask(to, "CLUSTER MYID");
    assert_eq!(ask(from, &format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 9 20 20 NODE {id}")), "OK");
    assert_eq!(push(&mut client), r#""SMIGRATING" "0-9,20""#);
    assert_eq!(
        push(&mut client),
        format!(r#""SMIGRATED" *[*["127.0.0.1:{from}", "127.0.0.1:{to}", "0-9,20"]]"#)
    );
    for mut other in others {
        assert_eq!(other.line("PING").text(), "PONG");
    }
    // Without an address there is no move to name.
    assert_eq!(ask(from, "CONFIG SET cluster-preferred-endpoint-type unknown-endpoint"), "OK");
    assert_eq!(ask(from, &format!("CLUSTER MIGRATESLOTS SLOTSRANGE 30 30 NODE {id}")), "OK");
    assert_eq!(push(&mut client), r#""SMIGRATING" "30""#);
    assert_eq!(push(&mut client), format!(r#""MIGRATED" {}"#, shards(from)));
}

#[test]
fn a_failover_is_told_from_its_pause_to_its_end() {
    let (master, replica) = pair();
    let mut client = listen(master.port);
    assert_eq!(ask(replica.port, "CLUSTER FAILOVER"), "OK");
    let shards = shards(master.port);
    assert_eq!(push(&mut client), format!(r#""FAILING_OVER" :5 {shards}"#));
    assert_eq!(push(&mut client), format!(r#""FAILED_OVER" {shards}"#));
    assert!(client.line("SET a 1").text().starts_with("MOVED"));
}
