//! Names, passwords and patterns with arbitrary characters must be unchanged after a restart.

use kit::{Client, Value, empty_peer, ringmaster, ringmaster_with_file, wait_until};

fn ok(client: &mut Client, words: &[&[u8]]) {
    let reply = client.call(words);
    assert!(matches!(&reply, Value::Simple(text) if text == "OK"), "{reply}");
}

#[test]
fn settings_and_users_outlive_a_restart_as_they_were() {
    let mut server = ringmaster_with_file(2, "bootstrap yes\r\n");
    let mut client = Client::connect(server.port);
    for (name, value) in [
        ("availability-zone", " rack 7, 'left' "),
        ("cluster-announce-human-nodename", "\u{6771}\u{4eac}-1"),
        ("masterauth", "# it's \"1\"\n\t\\x41\u{e9} "),
        ("masteruser", "'"),
    ] {
        ok(&mut client, &[b"CONFIG", b"SET", name.as_bytes(), value.as_bytes()]);
    }
    for rules in [
        &[&b"it's"[..], b"on", b">p w"][..],
        &[b"\"u\"", b"~\"q\"*", b"&it's", b"+get"],
        &["zo\u{eb}".as_bytes(), b"(~\"it's\")", b"(%R~a) +get)"],
        &[b"#\xff\x01", b"nopass", b"%RW~*", b"~b\\*"],
        &[b"", b"on"],
    ] {
        ok(&mut client, &[&[&b"ACL"[..], b"SETUSER"], rules].concat());
    }
    ok(&mut client, &[b"CONFIG", b"REWRITE"]);
    let shown = |client: &mut Client| [client.line("ACL LIST"), client.line("CONFIG GET *")];
    let before = shown(&mut client);
    assert!(server.end());
    server.restart(&[]).unwrap();
    assert_eq!(shown(&mut Client::connect(server.port)), before);
}

#[test]
fn a_peer_may_call_itself_what_it_likes() {
    let peer = empty_peer("VALKEY_SERVER");
    let mut other = Client::connect(peer.port);
    ok(&mut other, &[b"CONFIG", b"SET", b"cluster-announce-human-nodename", "caf\u{e9}".as_bytes()]);
    let mut server = ringmaster(2, &["--bootstrap", "yes"]);
    let mut client = Client::connect(server.port);
    client.line(&format!("CLUSTER MEET 127.0.0.1 {}", peer.port));
    let knows = |client: &mut Client| {
        let nodes = client.line("CLUSTER NODES").text();
        nodes.lines().any(|line| line.contains(&format!(":{}@", peer.port)) && line.contains(" connected"))
    };
    wait_until("they know each other", || knows(&mut client));
    // Old versions accept this value but cannot start with it again.
    let zone = other.call(&["CONFIG", "SET", "availability-zone", "rack 7"]);
    assert!(matches!(zone, Value::Simple(_) | Value::Error(_)), "{zone}");
    let heard = |client: &mut Client| client.line("CLUSTER INFO").text();
    let pongs = |text: &str| text.lines().filter(|line| line.contains("pong_received")).collect::<String>();
    let then = pongs(&heard(&mut client));
    wait_until("it is heard again", || pongs(&heard(&mut client)) != then);
    assert!(knows(&mut client));
    assert!(server.end());
    server.restart(&[]).unwrap();
    let mut client = Client::connect(server.port);
    wait_until("they know each other again", || knows(&mut client));
}

#[test]
fn no_text_becomes_a_field_of_info() {
    let server = ringmaster(1, &["--bootstrap", "yes"]);
    let (mut client, mut replica) = (server.connect_when_ok(), server.connect_when_ok());
    ok(&mut replica, &[b"REPLCONF", b"ip-address", b"a,port=1\r\nrole:slave"]);
    replica.send(b"PSYNC ? -1\r\n");
    client.call(&["EVAL", "return {err=ARGV[1]}", "0", "A\x0bB\u{85}C\u{2028}D text"]);
    wait_until("the replica is listed", || client.info("connected_slaves") == "1");
    let info = client.line("INFO").text();
    assert!(info.contains("slave0:ip=a_port_1__role_slave,port=0,"), "{info}");
    assert!(info.contains("errorstat_A_B_C_D:count=1"), "{info}");
}
