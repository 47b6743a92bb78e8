//! The replicas of a whole process: commands on the keys of several cores, and changes of role.

use kit::{Value, standalone_peer, wait_until};

use super::sender::pair;
use crate::one_server::{Server, expect, next, send};

pub fn follow(replica: &Server, master: u16) {
    let mut client = replica.client();
    expect(&mut client, &format!("REPLICAOF 127.0.0.1 {master}"), "+OK");
    wait_until("the link is up", || client.info("master_link_status") == "up");
}

#[test]
fn a_replica_lets_redis_wait_out_its_delay_before_a_snapshot() {
    let master = standalone_peer("REDIS_SERVER", &["--repl-diskless-sync-delay", "3"]);
    follow(&Server::start(2, &[]), master.port);
}

#[test]
fn a_replica_repeats_and_stores_commands_on_the_keys_of_several_cores() {
    let options = ["--repl-diskless-sync-delay", "0"];
    let (master, mut replica) =
        (standalone_peer("REDIS8_SERVER", &options), Server::start(3, &["--appendonly", "yes"]));
    follow(&replica, master.port);
    let mut client = kit::Client::connect(master.port);
    // From here on the commands are in the incremental files.
    expect(&mut client, "SET first 1;WAITAOF 0 1 0", "*[:0, :1]");
    let cases = [
        "SET A v EX 9999;RPUSH B old;RENAME A B",
        "HSET A f v;RENAMENX A B",
        "RPUSH A 1 2 3 4;LMOVE A B left right;RPOPLPUSH A C;BLMOVE A B right left 0;LMPOP 2 A B left",
        "SADD A 1 2;SADD B 2 x;SUNIONSTORE C A B;SMOVE B A x;SINTERSTORE B A B;SDIFFSTORE A C B",
        "SADD A 1;SET C gone;SINTERSTORE C A B",
        "ZADD A 1 x 2 y;SADD B y z;ZUNIONSTORE C 2 A B weights 2 3;ZINTERSTORE B 2 A C;ZDIFFSTORE A 2 C B",
        "ZADD A 1 x 2 y;ZRANGESTORE B A 0 0",
        "XADD A 1-1 f v;EXPIRE A 9999;COPY A B;COPY A C db 3;MOVE B 4",
        "RPUSH A 1 2 3;MSET w1 9 w2 5 w3 7;SORT A by w* get w* get # store B;SORT A desc store C",
        "SADD A x y z w;SORT A by nosort store B",
        "MSETNX A abc B xy;BITOP xor C A B;UNLINK A B",
        "PFADD A x;PFADD B y;PFMERGE C A B",
        "GEOADD A 13 38 x 15 37 y;GEOSEARCHSTORE B A fromlonlat 15 37 byradius 9 km;GEORADIUS A 15 37 900 km store C",
        "SELECT 2;MULTI;SET A 1;RENAME A B;INCR B;COPY B C;INCR C;RENAME C A;EXEC",
    ];
    for (number, case) in cases.iter().enumerate() {
        for command in case.split(';') {
            let words = command.split(' ').map(|word| match word {
                "A" | "B" | "C" => format!("{{{}}}{number}", word.to_lowercase()),
                _ => word.to_owned(),
            });
            send(&mut client, &Vec::from_iter(words).join(" "));
            assert!(!next(&mut client).starts_with('-'), "{command}");
        }
        expect(&mut client, "WAIT 1 0", ":1");
        assert_eq!(replica.client().line("DEBUG DIGEST"), client.line("DEBUG DIGEST"), "{case}");
    }
    // The source has expired by the time the replica gets the commands, but not for the master.
    replica.process.freeze();
    expect(&mut client, "MULTI;SADD a x;PEXPIRE a 20;SUNIONSTORE b a;COPY a c;PERSIST c;EXEC", "*[");
    wait_until("it has expired", || client.line("EXISTS a") == Value::Integer(0));
    replica.process.thaw();
    expect(&mut client, "SET last 1;WAITAOF 0 1 0", "*[:0, :1]");
    assert_eq!(client.info("sync_full"), "1");
    replica.crash_and_restart(&[]);
    assert_eq!(replica.client().line("DEBUG DIGEST"), client.line("DEBUG DIGEST"));
}

#[test]
fn sort_reaches_a_replica_as_the_command_unless_its_result_could_differ() {
    let (master, replica) = pair();
    let (mut client, mut reader) = (master.client(), replica.client());
    expect(&mut reader, "ACL SETUSER default resetkeys ~to", "+OK");
    client.lines((0..600).flat_map(|n| {
        [format!("SADD ids {n}"), format!("SET name:{n} n{}", n * 7 % 600), format!("HSET row:{n} f {n}")]
    }));
    for (sort, is_repeated) in [
        ("SORT ids BY name:* ALPHA GET row:*->f", true),
        ("SORT ids BY missing:* GET name:*", true),
        ("SORT ids BY missing:* ALPHA", false),
        ("SORT ids BY missing:* ALPHA LIMIT 0 300", false),
        ("SET weight:7 -1.5;SORT ids BY weight:*", true),
        ("SET weight:7 0x10;SORT ids BY weight:*", false),
        ("SORT ids GET \"name\\x00*\"", false),
        ("HEXPIRE row:7 9999 FIELDS 1 f;SORT ids BY row:*->f", false),
    ] {
        let before = client.info_number::<u64>("master_repl_offset");
        expect(&mut client, &format!("{sort} STORE to;WAIT 1 0"), ":1");
        let bytes = client.info_number::<u64>("master_repl_offset") - before;
        assert_eq!(bytes < 1000, is_repeated, "{sort}: {bytes} bytes");
        assert_eq!(reader.line("LRANGE to 0 -1"), client.line("LRANGE to 0 -1"), "{sort}");
    }
    assert_eq!(client.info("sync_full"), "1");
}

#[test]
fn reads_on_a_replica_leave_its_link_alone_and_see_no_expired_key() {
    let (master, replica) = pair();
    let (mut writer, mut reader) = (master.client(), replica.client());
    expect(&mut writer, "DEBUG SET-ACTIVE-EXPIRE 0;SADD a x y;MULTI;SADD b x;PEXPIRE b 1;EXEC", "*[:1, :1]");
    expect(&mut writer, "PFADD c one two;WAIT 1 0", ":1");
    wait_until("the key has expired", || reader.line("EXISTS b") == Value::Integer(0));
    for (command, reply) in [
        ("SINTER a b", "*[]"),
        ("SUNION b", "*[]"),
        ("SINTERCARD 1 b", ":0"),
        ("ZDIFF 2 a b", "*[x, y]"),
        ("ZINTERCARD 2 a b", ":0"),
        ("PFCOUNT c", ":2"),
    ] {
        expect(&mut reader, command, reply);
    }
    expect(&mut writer, "SET last 1;WAIT 1 0", ":1");
    assert_eq!(reader.info("master_replid"), writer.info("master_replid"));
    assert_eq!(writer.info("sync_full"), "1");
}

#[test]
fn failover_keeps_the_link_to_a_replica_that_is_writing_its_first_aof() {
    let master = Server::start(2, &["--repl-ping-replica-period", "1"]);
    let replica =
        Server::start(1, &["--appendonly", "yes", "--repl-timeout", "3", "--rdb-key-save-delay", "1000000"]);
    let mut client = master.client();
    expect(&mut client, "MSET 1 1 2 2 3 3 4 4 5 5 6 6", "+OK");
    follow(&replica, master.ingress);
    wait_until("the failover begins", || client.line("FAILOVER") == Value::ok());
    wait_until("the replica has taken over", || replica.client().info("role") == "master");
}

#[test]
fn expired_keys_that_a_request_on_several_cores_meets_are_deleted_on_the_replica_too() {
    let unlogged = "redis.set_repl(redis.REPL_NONE) return redis.call('SUNION', KEYS[1], KEYS[2])";
    for (db, request, read, reply) in [
        (0, format!("EVAL \"{unlogged}\" 2 a b;SADD b new"), "SMEMBERS b", "*[new]"),
        (0, "MULTI;CLIENT PAUSE 1 WRITE;JSON.MSET b $ 1 c $ 2;EXEC".into(), "JSON.GET c", "2"),
        (1, "MULTI;CLIENT PAUSE 1 WRITE;COPY a b DB 1;EXEC".into(), "SMEMBERS b", "*[new]"),
    ] {
        let (master, replica) = pair();
        let mut client = master.client();
        expect(&mut client, &format!("DEBUG SET-ACTIVE-EXPIRE 0;SADD a new;SELECT {db}"), "+OK");
        expect(&mut client, "MULTI;SADD b old;PEXPIRE b 1;EXEC;SELECT 0", "+OK");
        // This takes that millisecond.
        client.line("BLPOP never 0.01");
        expect(&mut client, &format!("{request};WAIT 1 0"), ":1");
        expect(&mut replica.client(), &format!("SELECT {db};{read}"), reply);
    }
}

#[test]
fn a_write_behind_a_pause_in_its_transaction_logs_the_deletion_of_expired_keys() {
    let (master, replica) = pair();
    let mut client = master.client();
    expect(
        &mut client,
        "DEBUG SET-ACTIVE-EXPIRE 0;MULTI;RPUSH a old;SADD b old;PEXPIRE a 1;PEXPIRE b 1;EXEC",
        "*[",
    );
    // This takes that millisecond, and looks at neither key.
    client.line("BLPOP never 0.01");
    expect(
        &mut client,
        "MULTI;CLIENT PAUSE 1 WRITE;RPUSH a new;SADD c new;SUNIONSTORE c b c;EXEC",
        "*[+OK, :1, :1, :1]",
    );
    expect(&mut client, "WAIT 1 0", ":1");
    expect(&mut replica.client(), "MULTI;LRANGE a 0 -1;SMEMBERS c;EXEC", "*[*[new], *[new]]");
}

#[test]
fn a_shutdown_lets_a_failover_finish() {
    let (mut master, replica) = pair();
    let mut admin = master.client();
    expect(&mut admin, "CONFIG SET shutdown-timeout 600;SET a 1;WAIT 1 0", ":1");
    replica.process.freeze();
    expect(&mut admin, &format!("FAILOVER TO 127.0.0.1 {} TIMEOUT 1 FORCE", replica.ingress), "+OK");
    wait_until("it asks the replica", || admin.info("master_failover_state") == "failover-in-progress");
    // From here on, no replica lags.
    expect(&mut admin, "CLIENT KILL TYPE replica", ":");
    send(&mut admin, "SHUTDOWN NOSAVE");
    wait_until("it waits", || master.process.log().contains("Waiting for replicas"));
    replica.process.thaw();
    assert!(master.process.wait_for_end());
    expect(&mut replica.client(), "INCR a", ":2");
}
