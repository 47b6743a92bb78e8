//! Resident memory follows the data.

use kit::{Client, Process, Value, free_ports, memory_of, ringmaster, wait_until};

const MIB: u64 = 1 << 20;

/// A process with two cores, and a client of its ingress.
fn server(args: &[&str]) -> (Process, Client) {
    let port = free_ports(1);
    let common = ["--bootstrap", "yes", "--enable-debug-command", "yes", "--ingress-port", &port.to_string()];
    (ringmaster(2, &[&common, args].concat()), Client::connect_when_ok(port))
}

fn waste(client: &mut Client) -> u64 {
    client.info_number("allocator_frag_bytes")
}

/// Adds about 20 MB each of small and long strings and of the elements of large collections, and removes most of them.
fn thin_out(client: &mut Client) {
    let (short, long) = ("v".repeat(600), "v".repeat(4000));
    let kinds = [
        (30_000, format!("SET short:# {short}"), "DEL short:#".to_owned()),
        (5000, format!("SET long:# {long}"), "DEL long:#".to_owned()),
        (
            30_000,
            format!("HSETEX hash EX 9000 FIELDS 1 # {short}{}", "h".repeat(50)),
            "HDEL hash #".to_owned(),
        ),
        (
            30_000,
            format!("ZADD zset # #{short}{}", "z".repeat(100)),
            format!("ZREM zset #{short}{}", "z".repeat(100)),
        ),
    ];
    for (count, add, _) in &kinds {
        client.lines((0..*count).map(|n| add.replace('#', &n.to_string())));
    }
    for (count, _, remove) in &kinds {
        client.lines((0..*count).filter(|n| n % 10 != 0).map(|n| remove.replace('#', &n.to_string())));
    }
}

#[test]
fn sparse_pages_are_returned_beside_a_save_and_no_value_changes() {
    let (mut server, mut client) = server(&["--activedefrag", "no", "--save", ""]);
    let empty = waste(&mut client);
    thin_out(&mut client);
    let digest = client.line("DEBUG DIGEST");
    assert!(waste(&mut client) > empty + 55 * MIB);
    assert_eq!(client.info("active_defrag_hits"), "0");
    assert_eq!(client.line("CONFIG SET rdb-key-save-delay 500"), Value::ok());
    client.line("BGSAVE");
    assert_eq!(client.line("CONFIG SET activedefrag yes"), Value::ok());
    wait_until("the memory is back", || waste(&mut client) < empty + 15 * MIB);
    assert!(client.info_number::<u64>("active_defrag_key_hits") > 2000);
    assert_eq!(client.line("DEBUG DIGEST"), digest);
    wait_until("the save has ended", || client.info("rdb_bgsave_in_progress") == "0");
    let port = client.line("CONFIG GET ingress-port");
    let Value::Array(port) = port else { panic!("{port}") };
    server.kill();
    server.restart(&[]).unwrap();
    assert_eq!(Client::connect_when_ok(port[1].text().parse().unwrap()).line("DEBUG DIGEST"), digest);
}

#[test]
fn freed_memory_is_returned_also_without_defragmentation() {
    let (server, mut client) = server(&["--activedefrag", "no", "--save", ""]);
    // Not by INFO, because the allocator returns some memory by itself while it is being used.
    let resident = || memory_of(server.pid(), "VmRSS");
    let (empty, value) = (resident(), "v".repeat(20_000));
    client.lines((0..5000).map(|n| format!("SET {n} {value}")));
    assert!(resident() > empty + 90 * MIB);
    assert_eq!(client.line("FLUSHALL ASYNC"), Value::ok());
    wait_until("the memory is back", || resident() < empty + 30 * MIB);
}

#[test]
fn slots_from_a_sibling_are_compacted_without_a_second_copy() {
    let (server, mut client) = server(&["--activedefrag", "no", "--save", ""]);
    let (empty, value) = (waste(&mut client), "v".repeat(1000));
    // In the slot 3300 of the first core.
    client.lines((0..100_000).map(|n| format!("SET {{b}}{n} {value}")));
    let [mut source, mut target] = [0, 1].map(|core| Client::connect_when_ok(server.port + core));
    let order =
        format!("CLUSTER MIGRATESLOTS SLOTSRANGE 3300 3300 NODE {}", target.line("CLUSTER MYID").text());
    assert_eq!(source.line(&order), Value::ok());
    wait_until("the slot has moved", || target.line("EXISTS {b}0") == Value::Integer(1));
    client.lines((0..100_000).step_by(4).map(|n| format!("DEL {{b}}{n}")));
    // The cron of the source finds them.
    wait_until("the deleted keys count as waste", || waste(&mut client) > empty + 20 * MIB);
    // An idle core can sleep for as long as several passes take.
    assert_eq!(source.line("DEBUG PAUSE-CRON 1"), Value::ok());
    let peak = memory_of(server.pid(), "VmHWM");
    assert_eq!(client.line("CONFIG SET activedefrag yes active-defrag-cycle-min 25"), Value::ok());
    wait_until("the memory is back", || waste(&mut client) < empty + 10 * MIB);
    let new_peak = memory_of(server.pid(), "VmHWM");
    assert!(new_peak < peak + 30 * MIB, "from {peak} bytes to {new_peak}");
}
