//! MIGRATE on the ingress, to another server.

use kit::wait_until;

use super::{Server, expect, next, send};

#[test]
fn keys_of_any_cores_move_to_another_server() {
    let (mut source, target) = (Server::start(2, &["--appendonly", "yes"]), Server::start(2, &[]));
    let (mut there, migrate) = (target.client(), format!("MIGRATE 127.0.0.1 {}", target.ingress));
    let port = target.ingress.to_string();
    let many = |client: &mut kit::Client, rest: &str| {
        let words = ["MIGRATE", "127.0.0.1", &port, "", "3", "60000"].into_iter().chain(rest.split(' '));
        client.call(&words.collect::<Vec<_>>()).text()
    };
    for mut client in [0, 1].map(|core| source.client_on(core)) {
        expect(&mut there, "FLUSHALL;SELECT 3;SET c taken", "+OK");
        expect(&mut client, &format!("SELECT 2;SET a 1;{migrate} a 3 60000;EXISTS a"), ":0");
        expect(&mut client, &format!("{migrate} a 3 60000"), "+NOKEY");
        expect(&mut client, "MSET b 2 c 3 d 4 e 5 {e}2 6", "+OK");
        assert_eq!(["KEYS", "KEYS a f g"].map(|rest| many(&mut client, rest)), ["NOKEY"; 2]);
        assert!(many(&mut client, "WRONG KEYS b d").contains("syntax"));
        assert!(client.line("MULTI") == kit::Value::ok() && many(&mut client, "KEYS b") == "QUEUED");
        assert!(client.line("EXEC").to_string().contains("which a transaction or a script cannot do"));
        // As in Redis, a key that is refused stays, and the others move.
        assert!(many(&mut client, "KEYS b c d e {e}2").contains("BUSYKEY"));
        expect(&mut client, "DBSIZE", ":1");
        assert_eq!(many(&mut client, "COPY REPLACE KEYS a c f"), "OK");
        expect(&mut client, "DEL c", ":1");
        let values = ["a", "b", "c", "d", "e", "{e}2"].map(|key| there.call(&["GET", key]).text());
        assert_eq!(values.concat(), "123456");
    }
    assert_eq!(there.info("connected_clients"), "3", "one connection from each core");
    source.crash_and_restart(&[]);
    expect(&mut source.client(), "SELECT 2;DBSIZE", ":0");
}

#[test]
fn a_write_waits_for_the_transfer_and_a_slot_on_two_cores_is_refused() {
    let (source, target) = (Server::start(2, &[]), Server::start(1, &[]));
    let (mut mover, mut writer, mut there) = (source.client_on(1), source.client_on(1), target.client());
    let migrate = format!("MIGRATE 127.0.0.1 {} b 0 60000", target.ingress);
    expect(&mut there, "CLIENT PAUSE 60000 WRITE", "+OK");
    expect(&mut mover, "SET b old", "+OK");
    send(&mut mover, &migrate);
    wait_until("the key is on its way", || there.info("blocked_clients") == "1");
    send(&mut writer, "APPEND b new");
    expect(&mut there, "CLIENT UNPAUSE", "+OK");
    assert_eq!([next(&mut mover), next(&mut writer), there.line("GET b").text()], ["+OK", ":3", "old"]);
    let (slot, id) = (base::key_slot(b"b"), source.core(1).line("CLUSTER MYID").text());
    expect(&mut source.core(0), &format!("CLUSTER SETSLOT {slot} MIGRATING {id}"), "+OK");
    expect(&mut mover, &migrate, "-TRYAGAIN");
}
