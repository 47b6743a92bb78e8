//! Large values and commands of very many arguments, on their way to replicas and into the append-only file.

use kit::{Client, Process, Value, encode, ringmaster, wait_until};

use crate::nodes::{Implementation, ask, attach, same_data};

const MIB: usize = 1 << 20;

/// Bytes that do not compress.
fn noise(len: usize) -> Vec<u8> {
    let mut random = base::Random::new(len as u64);
    let words: Vec<[u8; 8]> = (0..len / 8).map(|_| random.next_u64().to_le_bytes()).collect();
    words.into_flattened()
}

/// Sends commands, separated by semicolons, in one piece. The word `$` stands for `value`.
fn write(client: &mut Client, lines: &str, value: &[u8]) {
    let request = |line: &str| {
        encode(
            &line
                .split(' ')
                .map(|word| if word == "$" { value } else { word.as_bytes() })
                .collect::<Vec<_>>(),
        )
    };
    client.send(&lines.split("; ").map(request).collect::<Vec<_>>().concat());
    for line in lines.split("; ") {
        let reply = client.read().unwrap();
        assert!(!matches!(reply, Value::Error(_)), "{line}: {reply:?}");
    }
}

fn write_everything(master: &Process) {
    let client = &mut Client::connect(master.port);
    for len in [5000, 300_000, 2 * MIB] {
        let lines = "SET @a $; SETRANGE @a 7 changed; SET @b $ EX 1000; APPEND @b $; MSET @c $ @d x @e $; GETSET @d $; \
                     MULTI; SET @f $; INCR @g; RPUSH @h $ x $; EXEC";
        write(client, &lines.replace('@', &format!("{{{len}}}")), &noise(len));
        let Value::Bulk(payload) = client.line(&format!("DUMP {{{len}}}b")) else { panic!("no payload") };
        write(client, &format!("RESTORE {len} 1000000 $"), &payload);
    }
    let many = [format!("*{}\r\n$5\r\nRPUSH\r\n", MIB + 2), "$1\r\nx\r\n".repeat(MIB + 1)].concat();
    client.send(many.as_bytes());
    assert_eq!(client.read(), Some(Value::Integer(MIB as i64)));
}

fn replica_of(master: &Process, kind: Implementation) -> Process {
    let replica = kind.empty();
    ask(master, "CONFIG SET repl-diskless-sync-delay 0");
    attach(&replica, master);
    same_data(master, &replica);
    replica
}

#[test]
fn they_reach_replicas_in_the_stream() {
    use Implementation::{Ours, Valkey};
    for (master, replica) in [(Ours, Valkey), (Valkey, Ours)] {
        let master = master.master();
        let replica = replica_of(&master, replica);
        write_everything(&master);
        same_data(&master, &replica);
        assert_eq!([master.info("sync_full"), master.info("sync_partial_ok")], ["1", "0"]);
    }
}

#[test]
fn they_come_back_from_the_log() {
    let options = "--bootstrap yes --enable-debug-command yes --appendonly yes --appendfsync always";
    let server = ringmaster(1, &options.split(' ').collect::<Vec<_>>());
    write_everything(&server);
    let digest = ask(&server, "DEBUG DIGEST");
    assert_eq!(ask(&server, "DEBUG LOADAOF"), "OK");
    assert_eq!(ask(&server, "DEBUG DIGEST"), digest);
}

#[test]
fn a_deleted_value_leaves_no_more_than_the_backlog() {
    let master = Implementation::Ours.master();
    let replica = replica_of(&master, Implementation::Ours);
    let used = |node: &Process| node.info("used_memory").parse::<usize>().unwrap();
    let before = [&master, &replica].map(|node| (node, used(node)));
    write(&mut Client::connect(master.port), "SET k $; DEL k", &vec![7; 48 * MIB]);
    same_data(&master, &replica);
    for (node, before) in before {
        wait_until("the value is freed", || used(node) < before + 16 * MIB);
    }
}

#[test]
fn a_stalled_replica_costs_no_keys() {
    let master = Implementation::Ours.master();
    let replica = replica_of(&master, Implementation::Ours);
    ask(&master, "CONFIG SET maxmemory 60mb maxmemory-policy allkeys-lru repl-backlog-size 2mb");
    replica.freeze();
    let client = &mut Client::connect(master.port);
    (0..40).for_each(|key| write(client, &format!("SET {key} $"), &vec![7; 4 * MIB]));
    wait_until("as many keys stay as fit", || matches!(client.line("DBSIZE"), Value::Integer(11..=14)));
}
