//! Compares servers of different families by reading their data. Their digests cannot be compared: Redis 7.0 writes
//! scores with more digits, only Redis 8 includes the expiry of fields, and none includes consumer groups.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use kit::{Client, Value, ask, wait_until};

use super::{DATABASES, Server, run};

/// How long a difference must last. Keys and fields expire for a second after the last write, and then must be found.
const LASTING: Duration = Duration::from_secs(20);

/// The fields of XINFO STREAM that all families have, and that a replica must have in common with its master.
const OF_STREAM: [&str; 4] = ["last-generated-id", "max-deleted-entry-id", "entries-added", "entries"];

/// A description of each thing that a server has, by its name.
type Contents = BTreeMap<String, String>;

fn items(reply: &Value) -> &[Value] {
    if let Value::Array(items) = reply { items } else { &[] }
}

fn field<'a>(map: &'a Value, name: &str) -> &'a Value {
    items(map).chunks(2).find(|pair| pair[0].text() == name).map_or(&Value::Null, |pair| &pair[1])
}

fn sorted(texts: impl Iterator<Item = String>) -> String {
    let mut texts: Vec<String> = texts.collect();
    texts.sort();
    texts.join(", ")
}

fn group(group: &Value) -> String {
    // The ID and the consumer of each pending entry. Its time is that of the server's clock.
    let pending =
        items(field(group, "pending")).iter().map(|entry| format!("{} {}", items(entry)[0], items(entry)[1]));
    format!("{} at {}, pending: {}", field(group, "name"), field(group, "last-delivered-id"), sorted(pending))
}

fn describe(kind: &str, value: &Value) -> String {
    let pairs = items(value).chunks(2);
    match kind {
        "set" => sorted(items(value).iter().map(Value::to_string)),
        "hash" => sorted(pairs.map(|pair| format!("{}: {}", pair[0], pair[1]))),
        // Adding 0 makes 0 of -0, as a listpack does.
        "zset" => {
            sorted(pairs.map(|pair| {
                format!("{}: {:?}", pair[0], pair[1].text().parse().map(|score: f64| score + 0.0))
            }))
        }
        "stream" => {
            let own = OF_STREAM.iter().map(|name| format!("{name} {}", field(value, name)));
            sorted(own.chain(items(field(value, "groups")).iter().map(group)))
        }
        _ => value.to_string(),
    }
}

/// The command in `line`, with `key` in the place of `_`.
fn about(key: &Value, line: &str) -> Vec<Vec<u8>> {
    let Value::Bulk(key) = key else { panic!("no name: {key}") };
    line.split(' ').map(|word| if word == "_" { key.clone() } else { word.into() }).collect()
}

fn read_database(client: &mut Client, db: &str, has_field_expiry: bool, contents: &mut Contents) {
    run(client, &format!("SELECT {db}"));
    // A replica hides a key that has expired, but counts it until the master has deleted it.
    contents.insert(format!("the size of database {db}"), client.line("DBSIZE").to_string());
    let keys = client.line("KEYS *");
    let keys = items(&keys);
    let kinds = ask(client, &keys.iter().map(|key| about(key, "TYPE _")).collect::<Vec<_>>());
    let questions = keys.iter().zip(&kinds).flat_map(|(key, kind)| {
        let line = match kind.text().as_str() {
            "list" => "LRANGE _ 0 -1",
            "set" => "SMEMBERS _",
            "zset" => "ZRANGE _ 0 -1 WITHSCORES",
            "hash" => "HGETALL _",
            "stream" => "XINFO STREAM _ FULL COUNT 0",
            _ => "GET _",
        };
        [about(key, line), about(key, "PEXPIRETIME _")]
    });
    let replies = ask(client, &questions.collect::<Vec<_>>());
    for ((key, kind), replies) in keys.iter().zip(kinds.iter().map(Value::text)).zip(replies.chunks(2)) {
        let mut text = format!("{kind} until {}: {}", replies[1], describe(&kind, &replies[0]));
        if kind == "hash" && has_field_expiry {
            let mut names: Vec<_> =
                items(&replies[0]).iter().step_by(2).flat_map(|name| about(name, "_")).collect();
            names.sort();
            let question = [about(key, &format!("HPEXPIRETIME _ FIELDS {}", names.len())), names].concat();
            text += &format!(", until {}", client.call(&question));
        }
        contents.insert(format!("{key} in database {db}"), text);
    }
}

fn read(server: &Server, has_field_expiry: bool) -> Contents {
    let (mut client, mut contents) = (server.client(), Contents::new());
    DATABASES.iter().for_each(|db| read_database(&mut client, db, has_field_expiry, &mut contents));
    for library in items(&client.line("FUNCTION LIST WITHCODE")) {
        contents.insert(
            format!("the library {}", field(library, "library_name")),
            field(library, "library_code").text(),
        );
    }
    contents
}

/// Waits until all replicas have the whole stream, and compares them with the master.
pub fn compare(master: &Server, replicas: &[Server], has_field_expiry: bool) {
    let (mut client, count) = (master.client(), replicas.len() as i64);
    run(&mut client, "INCR mark");
    wait_until("the replicas have all", || {
        client.line(&format!("WAIT {count} 100")) == Value::Integer(count)
    });
    for replica in replicas {
        // Redis and Valkey log a command of their master that fails.
        let log = replica.process.log();
        assert_eq!(log.lines().find(|line| line.contains("CRITICAL")), None, "{}", replica.name);
        let start = Instant::now();
        loop {
            let (wanted, found) = (read(master, has_field_expiry), read(replica, has_field_expiry));
            let mut names = wanted.keys().chain(found.keys());
            let Some(name) = names.find(|name| wanted.get(*name) != found.get(*name)) else { break };
            let [wanted, found] =
                [&wanted, &found].map(|contents| contents.get(name).map_or("nothing", String::as_str));
            assert!(
                start.elapsed() < LASTING,
                "{name}\n  the master: {wanted:.2000}\n  {}: {found:.2000}",
                replica.name
            );
        }
    }
}
