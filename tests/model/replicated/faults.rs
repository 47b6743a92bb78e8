//! What happens while the clients write: slots move between the cores of the master, and links are cut.

use base::{Random, key_slot};
use kit::{Client, Value, ask, wait_until};

use super::{CORES, DATABASES, Progress, Server, run, writes};

/// Number of moves in a round.
const MOVES: u64 = 12;
/// Number of cuts in a round.
const CUTS: u64 = 6;
/// Most slots in one CLUSTER MIGRATESLOTS.
const RANGE: u64 = 1000;
/// The least value of `repl-backlog-size`, several times.
const OVERFLOW_BYTES: u64 = 64 * 1024;

/// The port of the core that owns a slot, and the last slot of that range, as this core sees it.
fn owner(core: &mut Client, slot: i64) -> (u16, i64) {
    let Value::Array(ranges) = core.line("CLUSTER SLOTS") else { panic!("a list") };
    let found = ranges.iter().find_map(|range| {
        let Value::Array(range) = range else { return None };
        let [Value::Integer(first), Value::Integer(last), Value::Array(node), ..] = &range[..] else {
            return None;
        };
        let Value::Integer(port) = node[1] else { return None };
        (*first..=*last).contains(&slot).then_some((port as u16, *last))
    });
    found.unwrap_or_default()
}

/// Moves slots that have keys to other cores: with MIGRATESLOTS, and also with MIGRATE if `migrates`.
pub fn move_slots(master: &Server, migrates: bool, mut random: Random, progress: &Progress) {
    let first_port = master.process.port;
    let mut cores: Vec<Client> = (0..CORES).map(|core| Client::connect(first_port + core)).collect();
    for _ in 0..MOVES {
        progress.wait_for(random.below(400));
        let slot = key_slot(writes::random_key(&mut random).as_bytes()).index() as i64;
        let mut owners = Vec::new();
        wait_until("the cores agree on the owner", || {
            owners = cores.iter_mut().map(|core| owner(core, slot)).collect();
            owners.iter().all(|owner| owner.0 != 0 && *owner == owners[0])
        });
        let (from, last) = owners[0];
        let to = first_port + (from - first_port + 1 + random.below(u64::from(CORES) - 1) as u16) % CORES;
        let moved = match migrates && random.below(2) == 0 {
            true => move_keys(from, to, slot, progress),
            false => move_range(from, to, slot, last.min(slot + random.below(RANGE) as i64)),
        };
        if moved {
            wait_until("the cores know the owner", || cores.iter_mut().all(|core| owner(core, slot).0 == to));
        }
    }
}

/// Returns whether the slots have moved. FLUSHDB and SWAPDB cancel a migration.
fn move_range(from: u16, to: u16, first: i64, last: i64) -> bool {
    let (mut source, id) = (Client::connect(from), Client::connect(to).line("CLUSTER MYID").text());
    run(&mut source, &format!("CLUSTER MIGRATESLOTS SLOTSRANGE {first} {last} NODE {id}"));
    let mut state = String::new();
    wait_until("the migration ends", || {
        state = source.last_migration_state();
        ["success", "failed", "cancelled"].contains(&state.as_str())
    });
    state == "success"
}

/// Moves a slot key by key, as `valkey-cli --cluster reshard` does.
fn move_keys(from: u16, to: u16, slot: i64, progress: &Progress) -> bool {
    let (mut source, mut target) = (Client::connect(from), Client::connect(to));
    let [source_id, target_id] = [&mut source, &mut target].map(|core| core.line("CLUSTER MYID").text());
    run(&mut target, &format!("CLUSTER SETSLOT {slot} IMPORTING {source_id}"));
    run(&mut source, &format!("CLUSTER SETSLOT {slot} MIGRATING {target_id}"));
    // In one transaction, so that no key is missed while it changes its database.
    let lines =
        DATABASES.iter().flat_map(|db| [format!("SELECT {db}"), format!("CLUSTER GETKEYSINSLOT {slot} 1")]);
    let lines = ["MULTI".to_owned()].into_iter().chain(lines).chain(["EXEC".to_owned()]);
    let question: Vec<Vec<Vec<u8>>> = lines.map(|line| line.split(' ').map(Vec::from).collect()).collect();
    wait_until("the slot is empty", || {
        progress.wait_for(1);
        let Some(Value::Array(replies)) = ask(&mut source, &question).pop() else {
            panic!("no reply of EXEC")
        };
        let mut is_empty = true;
        for (db, replies) in DATABASES.iter().zip(replies.chunks(2)) {
            let Value::Array(keys) = &replies[1] else { panic!("{}", replies[1]) };
            let Some(Value::Bulk(key)) = keys.first() else { continue };
            run(&mut source, &format!("SELECT {db}"));
            let port = to.to_string();
            let reply =
                source.call(&[b"MIGRATE", &b"127.0.0.1"[..], port.as_bytes(), key, db.as_bytes(), b"30000"]);
            assert!(matches!(reply, Value::Simple(_)), "MIGRATE {}: {reply}", key.escape_ascii());
            is_empty = false;
        }
        is_empty
    });
    for core in [&mut target, &mut source] {
        run(core, &format!("CLUSTER SETSLOT {slot} NODE {target_id}"));
    }
    true
}

/// Cuts links at both ends. If the backlog `overflows`, each replica is also kept away until it needs a full sync.
pub fn cut_links(
    master: &Server,
    replicas: &[Server],
    overflows: bool,
    mut random: Random,
    progress: &Progress,
) {
    let mut client = master.client();
    if overflows {
        let before: usize = client.info_number("sync_full");
        replicas.iter().for_each(|replica| replica.process.freeze());
        run(&mut client, "CLIENT KILL TYPE replica");
        let offset: u64 = client.info_number("master_repl_offset");
        wait_until("the backlog overflows", || {
            client.info_number::<u64>("master_repl_offset") > offset + OVERFLOW_BYTES
                && client.info_number::<u64>("repl_backlog_first_byte_offset") > offset + 1
        });
        replicas.iter().for_each(|replica| replica.process.thaw());
        wait_until("the full syncs begin", || {
            client.info_number::<usize>("sync_full") >= before + replicas.len()
        });
    }
    for _ in 0..if overflows { CUTS / 3 } else { CUTS } {
        progress.wait_for(random.below(1000));
        match replicas.get(random.below(replicas.len() as u64 + 2) as usize) {
            // A replica that loads a snapshot refuses the command.
            Some(replica) => drop(replica.client().line("CLIENT KILL TYPE master")),
            None => drop(run(&mut client, "CLIENT KILL TYPE replica")),
        }
    }
    replicas.iter().for_each(Server::wait_for_link);
}
