//! Many keys deleted or loaded at once: clients that watch them must be informed as for a single key.

use kit::{Client, Value, ringmaster, wait_until};

/// Slot of `bar`.
const BAR: u16 = 5061;

/// The reply of EXEC to a client that watches keys.
fn exec(client: &mut Client) -> Value {
    assert_eq!(client.line("MULTI"), Value::ok());
    assert_eq!(client.line("PING"), Value::Simple("QUEUED".into()));
    client.line("EXEC")
}

/// When another node takes over a slot, its keys are deleted. A transaction that watches one of them must fail.
#[test]
fn who_watches_a_key_of_a_lost_slot_hears_of_it() {
    let (server, taker) = (ringmaster(1, &["--bootstrap", "yes"]), ringmaster(1, &[]));
    let (mut client, mut other) = (Client::connect(server.port), Client::connect(taker.port));
    let ids = [client.line("CLUSTER MYID").text(), other.line("CLUSTER MYID").text()];
    other.line(&format!("CLUSTER MEET 127.0.0.1 {}", server.port));
    let knows = |client: &mut Client, id: &String| {
        let nodes = client.line("CLUSTER NODES").text();
        nodes.lines().any(|line| line.starts_with(id) && !line.contains("handshake"))
    };
    wait_until("they know each other", || knows(&mut client, &ids[1]) && knows(&mut other, &ids[0]));
    wait_until("the other knows who has the slot", || other.line("CLUSTER NODES").text().contains("0-16383"));
    let mut reader = Client::connect(server.port);
    reader.line("HELLO 3");
    for line in ["SET bar 1", "SET foo 1"] {
        assert_eq!(client.line(line), Value::ok());
    }
    assert_eq!(reader.line("CLIENT TRACKING ON"), Value::ok());
    reader.line("GET bar");
    let mut unconcerned = Client::connect(server.port);
    assert_eq!(client.line("WATCH bar"), Value::ok());
    assert_eq!(unconcerned.line("WATCH foo"), Value::ok());
    other.line(&format!("CLUSTER SETSLOT {BAR} IMPORTING {}", ids[0]));
    other.line("CLUSTER BUMPEPOCH");
    assert_eq!(other.line(&format!("CLUSTER SETSLOT {BAR} NODE {}", ids[1])), Value::ok());
    let mut looker = Client::connect(server.port);
    wait_until("its keys are deleted", || looker.line("DBSIZE") == Value::Integer(1));
    assert_eq!(exec(&mut client), Value::Null);
    assert_eq!(exec(&mut unconcerned), Value::Array(vec![Value::Simple("PONG".into())]));
    assert!(reader.read().expect("a message").to_string().contains("invalidate"));
}

/// When a data set is loaded, a watched key that is created by it must count as changed.
#[test]
fn who_watches_a_key_hears_of_an_image() {
    let server = ringmaster(1, &["--bootstrap", "yes", "--enable-debug-command", "yes"]);
    let (mut watcher, mut client) = (Client::connect(server.port), Client::connect(server.port));
    client.line("SET bar 1");
    assert_eq!(client.line("SAVE"), Value::ok());
    client.line("DEL bar");
    assert_eq!(watcher.line("WATCH bar"), Value::ok());
    assert_eq!(client.line("DEBUG RELOAD NOSAVE"), Value::ok());
    assert_eq!(client.line("GET bar"), Value::Bulk("1".into()));
    assert_eq!(exec(&mut watcher), Value::Null);
}
