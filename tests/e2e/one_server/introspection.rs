//! What INFO, CLIENT and CONFIG tell an operator about the whole process.

use kit::{Value, wait_until};

use super::{Server, expect};

#[test]
fn info_has_sizes_and_expiring_fields_of_every_database() {
    let server = Server::start(2, &[]);
    let client = &mut server.client();
    expect(client, "SET a 1;SELECT 3;RPUSH a 1 2 3 4;RPUSH b 1 2 3 4 5", ":5");
    let sizes =
        ["db0_distrib_strings_sizes", "db3_distrib_lists_items"].map(|name| client.info_in("keysizes", name));
    assert_eq!(sizes, ["1=1", "4=2"]);
    expect(
        client,
        "HSET {a}h f 1 g 2;HSET {b}h f 1 g 2;HEXPIRE {a}h 999 FIELDS 1 f;HEXPIRE {b}h 999 FIELDS 1 f",
        "*[:1]",
    );
    assert_eq!(client.info("db0"), "keys=1,expires=0,avg_ttl=0");
    assert_eq!(client.info("db3"), "keys=4,expires=0,avg_ttl=0,subexpiry=2,keys_with_volatile_items=2");
    expect(client, "HEXPIRE {a}h 0 FIELDS 1 f;HPEXPIRE {b}h 1 FIELDS 1 f;SET c 1 PX 1", "+OK");
    let names = ["expired_fields", "expired_subkeys", "expired_subkeys_active", "expired_keys_active"];
    wait_until("they are counted", || names.map(|name| client.info(name)) == ["2", "2", "1", "1"]);
    expect(client, "CLIENT PAUSE 60000 WRITE", "+OK");
    assert_eq!(["paused_reason", "paused_actions"].map(|name| client.info(name)), ["client_pause", "write"]);
}

#[test]
fn a_client_counts_its_watched_keys_on_all_cores() {
    let server = Server::start(2, &[]);
    let mut client = server.client();
    for (lines, count) in [("WATCH a b;WATCH b a {a}2 {b}2", 4), ("SELECT 1;WATCH a b", 6), ("UNWATCH", 0)] {
        expect(&mut client, lines, "+OK");
        let info = client.line("CLIENT INFO").text();
        assert!(info.contains(&format!(" watch={count} ")), "{info}");
    }
}

#[test]
fn a_filter_may_be_given_twice() {
    let server = Server::start(2, &[]);
    let (mut admin, mut others) = (server.client(), [0, 1].map(|core| server.client_on(core)));
    expect(&mut others[0], "CLIENT SETNAME one", "+OK");
    expect(&mut others[1], "CLIENT SETNAME two", "+OK");
    let ids =
        others.each_mut().map(|client| client.line("CLIENT ID").to_string().replace(':', "ID ")).join(" ");
    for (filter, count) in [("NAME none NAME two", 1), ("NOT-NAME one NOT-NAME two", 0), ("", 2)] {
        assert_eq!(
            admin.line(format!("CLIENT LIST {ids} {filter}").trim()).text().lines().count(),
            count,
            "{filter}"
        );
    }
    assert_eq!(admin.line(&format!("CLIENT KILL {ids}")), Value::Integer(2));
}

#[test]
fn directives_that_config_get_hides_are_known() {
    let server = Server::start(
        1,
        &["--lua-enable-deprecated-api", "no", "--slot-migration-max-failover-repl-bytes", "-1"],
    );
    let client = &mut server.client();
    expect(
        client,
        "CONFIG SET io-threads 4 min-string-size-avoid-copy-reply 0 lazyexpire-nested-arbitrary-keys no",
        "+OK",
    );
    expect(
        client,
        "CONFIG GET slot-migration-max-failover-repl-bytes",
        "*[slot-migration-max-failover-repl-bytes, -1]",
    );
    expect(client, "CONFIG GET lua-enable-*", "*[]");
}

#[test]
fn touch_counts_after_client_no_touch() {
    let server = Server::start(
        2,
        &["--maxmemory-policy", "allkeys-lfu", "--lfu-log-factor", "0", "--lfu-decay-time", "0"],
    );
    for key in ["a", "b"] {
        let lines = format!("CLIENT NO-TOUCH ON;SET {key} 1;GET {key};TOUCH {key};OBJECT FREQ {key}");
        expect(&mut server.client(), &lines, ":6");
    }
}

#[test]
fn hotkeys_starts_within_a_transaction_and_shows_in_info() {
    let server = Server::start(2, &[]);
    let mut client = server.client();
    expect(&mut client, "MULTI;HOTKEYS START METRICS 1 NET;EXEC;SET {a}hot 1;SET {b}hot 1", "+OK");
    assert_eq!(client.info("hotkeys-tracking-active"), "1");
    let report = client.line("HOTKEYS GET").to_string();
    assert!(report.contains("{a}hot") && report.contains("{b}hot"), "{report}");
    expect(&mut client, "HOTKEYS STOP;MULTI;HOTKEYS START METRICS 1 NET;HOTKEYS STOP;EXEC;PING", "+PONG");
    (0..2).for_each(|core| assert_eq!(server.core(core).info("hotkeys-tracking-active"), "0"));
    expect(&mut client, "HOTKEYS RESET", "+OK");
    assert!(!client.line("INFO").text().contains("Hotkeys"));
}

#[test]
fn the_waiting_writes_of_a_killed_client_never_run() {
    let server = Server::start(2, &[]);
    let (mut admin, mut owner) = (server.client_on(0), server.core(1));
    for (kill, count) in
        [("CLIENT KILL USER old", 1), ("CLIENT KILL USER old", 500), ("ACL DELUSER old", 500)]
    {
        expect(&mut admin, "ACL SETUSER old on nopass ~* +@all", "+OK");
        let mut old = server.client_on(0);
        expect(&mut old, "AUTH old any", "+OK");
        expect(&mut owner, "CLIENT PAUSE 100000 WRITE", "+OK");
        old.send("INCR a\r\n".repeat(count).as_bytes());
        wait_until("they are on their way", || admin.line("CLIENT LIST").text().contains("cmd=incr"));
        expect(&mut admin, &format!("{kill};GET a"), "null");
        expect(&mut owner, "CLIENT UNPAUSE", "+OK");
        expect(&mut admin, "INCR a;DEL b;GETDEL a", "1");
    }
    expect(&mut admin, "MGET a b", "*[null, null]");
}

#[test]
fn an_id_that_no_client_can_have_is_an_error_only_for_client_kill() {
    let server = Server::start(2, &[]);
    let mut client = server.client();
    let Value::Integer(id) = client.line("CLIENT ID") else { panic!("no ID") };
    assert!(client.line(&format!("CLIENT LIST ID {id} 0")).text().starts_with(&format!("id={id} ")));
    assert_eq!(client.line("CLIENT LIST ID 0").text(), "");
    expect(&mut client, "CLIENT KILL ID 0", "-ERR client-id");
}

#[test]
fn debug_object_has_the_serialized_length_unless_it_must_be_fast() {
    let server = Server::start(2, &["--rdbcompression", "no", "--enable-debug-command", "yes"]);
    let mut client = server.client();
    expect(&mut client, "SET small abc;SETRANGE large 599999 x", ":600000");
    assert!(client.line("DEBUG OBJECT small").text().contains(" serializedlength:4 lru:"));
    assert!(client.line("DEBUG OBJECT large").text().contains(" serializedlength:600005 lru:"));
    assert!(client.line("DEBUG OBJECT small fast").text().contains(" encoding:embstr lru:"));
}

#[test]
fn a_client_that_watches_keys_of_several_cores_counts_once() {
    let server = Server::start(4, &[]);
    let client = &mut server.client_on(0);
    for (lines, count) in
        [("WATCH a", "1"), ("WATCH b c d", "1"), ("UNWATCH", "0"), ("WATCH a b;MULTI;EXEC", "0")]
    {
        expect(client, lines, "");
        assert_eq!(client.info("watching_clients"), count, "{lines}");
    }
}

#[test]
fn a_command_is_slow_whichever_core_does_the_work() {
    let server = Server::start(2, &["--slowlog-log-slower-than", "5000"]);
    let mut client = server.client_on(0);
    expect(&mut client, "DEBUG POPULATE 500000 {a};SLOWLOG RESET;KEYS *[0-9]*none*", "*[]");
    assert!(client.line("SLOWLOG GET").to_string().contains("*none*"));
    let stats = client.line("INFO commandstats").text();
    let time = stats.split_once("cmdstat_keys:calls=1,usec=").and_then(|(_, rest)| rest.split(',').next());
    assert!(time.unwrap().parse::<u64>().unwrap() >= 5000, "{stats}");
}

#[test]
fn an_error_counts_once_and_only_if_the_client_gets_it() {
    let server = Server::start(3, &[]);
    let (mut client, mut victim) = (server.client_on(0), server.client_on(1));
    let line = victim.line("CLIENT INFO").text();
    let address = line.split(' ').find_map(|field| field.strip_prefix("addr=")).unwrap();
    expect(&mut client, &format!("CONFIG RESETSTAT;CLIENT KILL {address}"), "+OK");
    for failing in ["WAIT x y", "FLUSHALL NOW", "MULTI;SCRIPT LOAD (;EXEC"] {
        expect(&mut client, &format!("{failing};PING"), "+PONG");
    }
    assert_eq!(client.info("total_error_replies"), "3");
}
