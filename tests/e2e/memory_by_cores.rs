//! What cores and databases cost besides their keys, and the `maxmemory` that `ringmaster-tune size` advises for them.

use kit::{Client, Process, Value, binary, free_ports, ringmaster, run, wait_until};

const CORES: u16 = 8;

/// A process and a client of its ingress.
fn start(more: &[&str]) -> (Process, Client) {
    let port = free_ports(1);
    let args = ["--bootstrap", "yes", "--save", "", "--ingress-port", &port.to_string()];
    let server = ringmaster(CORES, &[&args[..], more].concat());
    (0..CORES).for_each(|core| drop(Client::connect_when_ok(server.port + core)));
    (server, Client::connect(port))
}

/// Writes so many keys of 16 bytes into each of 16 databases.
fn fill(client: &mut Client, keys: usize, value: &str) {
    for db in 0..16 {
        client.line(&format!("SELECT {db}"));
        client.lines((0..keys).map(|key| format!("SET {key:016} {value}")));
    }
}

#[test]
fn a_lightly_used_core_takes_less_than_a_mebibyte() {
    let (_server, mut client) = start(&["--appendonly", "yes", "--cluster-slot-stats-enabled", "yes"]);
    fill(&mut client, 100, "1");
    let commands = "INCR a#,HSET b# f v,HGETALL b#,LPUSH c# e,LPOP c#,SADD d# m,ZADD e# 1 m,XADD f# * f v,\
        EXPIRE a# 999,DUMP b#,EVAL return(1) 1 a#";
    for command in commands.split(',') {
        client.lines((0..50).map(|key| command.replace('#', &key.to_string())));
    }
    wait_until("little is used", || client.info_number::<u64>("used_memory") < u64::from(CORES) << 20);
}

#[test]
fn the_tables_of_slots_are_freed_after_their_keys() {
    let (_server, mut client) = start(&[]);
    let mut overhead_after = |command: &str, keys: usize| {
        client.lines((0..keys).map(|key| command.replace('#', &key.to_string())));
        let stats = client.line("MEMORY STATS");
        let field = stats.items().chunks(2).find(|pair| pair[0].text() == "overhead.db.hashtable.lut");
        let Some([_, Value::Integer(bytes)]) = field else { panic!("{stats}") };
        *bytes
    };
    let full = overhead_after("SET # 1", 3000);
    overhead_after("DEL #", 3000);
    wait_until("they have shrunk", || overhead_after("", 0) < full / 20);
}

#[test]
fn the_advised_limit_holds_the_data_without_any_headroom() {
    let demand = format!(
        "size --keys 16000 --value-size 100 --cores {CORES} --databases 16 --growth 0 --clients 1 --backlog 1"
    );
    let output = run(binary("ringmaster-tune").to_str().unwrap(), &Vec::from_iter(demand.split(' ')));
    let text = String::from_utf8(output.stdout).unwrap();
    let advice = text.lines().find_map(|line| line.strip_prefix("redis.conf:")?.split_whitespace().nth(1));
    let (server, mut client) = start(&["--maxmemory", advice.expect("it advises a limit")]);
    fill(&mut client, 1000, &"v".repeat(100));
    assert!(server.log().contains("the backlogs of 8 cores"), "they would not fit");
}
