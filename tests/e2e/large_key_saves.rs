//! Writes to large keys during a save. A write that saved or copied its key would show in the memory that it takes.

use kit::{Client, Process, Value, free_ports, ringmaster, wait_until};

/// For each key: its first command, the Lua arguments that add element `i` with the `text`, and a small write.
const KEYS: [[&str; 3]; 8] = [
    ["PING", "'HSET', 'hash', i, text", "HSET hash 1007 v"],
    ["PING", "'HSETEX', 'fields', 'EX', 9000, 'FIELDS', 1, i, text", "HPEXPIRE fields 1 FIELDS 1 1007"],
    ["PING", "'SADD', 'set', text", "SPOP set"],
    ["PING", "'ZADD', 'zset', i, text", "ZPOPMIN zset"],
    ["PING", "'RPUSH', 'list', text", "LSET list 2000 v"],
    ["PING", "'XADD', 'stream', '*', 'f', text", "XADD stream * f v"],
    ["PING", "'APPEND', 'string', text", "SETBIT string 7 1"],
    ["JSON.SET json $ []", r#"'JSON.ARRAPPEND', 'json', '$', '"' .. text .. '"'"#, "JSON.SET json $[7] 1"],
];
const KEY_BYTES: i64 = 4_000_000;

fn run(client: &mut Client, lines: &str) {
    client.lines(lines.split("; ").map(str::to_owned));
}

/// A process with the keys and with a save that stands still, and a client of its ingress.
fn saving(start: &str, field: &str) -> (Process, Client) {
    let port = free_ports(1);
    let process = ringmaster(2, &["--bootstrap", "yes", "--ingress-port", &port.to_string()]);
    (0..2).for_each(|core| drop(Client::connect_when_ok(process.port + core)));
    let mut client = Client::connect(port);
    for [create, add, _] in KEYS {
        run(&mut client, create);
        let fill = format!(
            "for i = ARGV[1], ARGV[1] + 499 do local text = string.rep(i .. ' ', 200) redis.call({add}) end"
        );
        for first in (1000..5000).step_by(500) {
            assert_eq!(client.call(&["EVAL", &fill, "0", &first.to_string()]), Value::Null);
        }
    }
    run(&mut client, "CONFIG SET rdb-key-save-delay 1000000000 rdbcompression no aof-use-rdb-preamble no");
    run(&mut client, start);
    wait_until("the save has begun", || client.info(field) == "1");
    (process, client)
}

#[test]
fn a_write_does_not_copy_its_key() {
    for (start, field) in [("BGSAVE", "rdb_bgsave_in_progress"), ("BGREWRITEAOF", "aof_rewrite_in_progress")]
    {
        let (_process, mut client) = saving(start, field);
        for [.., write] in KEYS {
            let (before, key) = (client.info_number::<i64>("used_memory"), write.split(' ').nth(1).unwrap());
            run(&mut client, &format!("{write}; MULTI; SET a 1; {write}; SET b 1; EXEC"));
            run(&mut client, &format!("EVAL redis.call(unpack(ARGV)) 0 {write}; RENAME {key} {{{key}}}new"));
            let grown = client.info_number::<i64>("used_memory") - before;
            assert!(grown < KEY_BYTES * 3 / 4, "{write} has taken {grown} bytes during {start}");
        }
        assert_eq!(client.info(field), "1");
    }
}

#[test]
fn a_deleted_key_that_a_save_still_needs_does_not_count_for_eviction() {
    let (_process, mut client) = saving("BGSAVE", "rdb_bgsave_in_progress");
    run(&mut client, "DEL hash fields set zset stream string json");
    wait_until("they do not count", || {
        client.info_number::<i64>("mem_not_counted_for_evict") > KEY_BYTES * 13 / 2
    });
    let held: i64 = client.info_number("used_memory");
    run(&mut client, "BGSAVE CANCEL");
    wait_until("they are freed", || held - client.info_number::<i64>("used_memory") > KEY_BYTES * 13 / 2);
}
