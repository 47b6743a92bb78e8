//! The memory of an index of words, tags, numbers and places follows its documents.

use kit::{Client, ringmaster, wait_until};

const COUNT: usize = 1500;

fn used(client: &mut Client) -> i64 {
    client.line("FT.SEARCH i * LIMIT 0 0");
    client.info_number("used_memory")
}

/// Returns the memory without the documents, and what they take. Most of that is in the index.
fn fill(client: &mut Client) -> (i64, i64) {
    client.line("FT.CREATE i SCHEMA t TEXT NOSTEM g TAG n NUMERIC p GEO");
    let empty = used(client);
    client.lines((0..COUNT).map(|n| {
        let words = Vec::from_iter((0..10).map(|at| format!("w{n}x{at}"))).join(",");
        format!("HSET {{h}}{n} t common,{words} g common,{words} n {n} p 1,{}", n % 80)
    }));
    (empty, used(client) - empty)
}

#[test]
fn scattered_deletions_free_their_share_of_an_index() {
    let server = ringmaster(1, &["--bootstrap", "yes"]);
    let client = &mut server.connect_when_ok();
    let (empty, full) = fill(client);
    let remove = |n| if n % 2 == 0 { format!("DEL {{h}}{n}") } else { format!("PEXPIRE {{h}}{n} 1") };
    client.lines((0..COUNT).filter(|n| n % 10 != 9).map(remove));
    wait_until("the memory is back", || client.info_number::<i64>("used_memory") - empty < full / 4);
}

#[test]
fn eviction_counts_what_a_key_takes_in_an_index() {
    let server = ringmaster(1, &["--bootstrap", "yes", "--maxmemory-eviction-tenacity", "100"]);
    let client = &mut server.connect_when_ok();
    let (empty, full) = fill(client);
    client.line(&format!("CONFIG SET maxmemory-policy allkeys-random maxmemory {}", empty + full / 2));
    wait_until("it has evicted", || used(client) < empty + full * 2 / 3);
    let evicted: usize = client.info_number("evicted_keys");
    assert!(evicted < COUNT * 3 / 4, "{evicted}");
}
