//! A master dies during a slot migration, and its replica takes over.

use kit::{Process, Value, encode, wait_until};

use super::gate::From;
use super::standard::{Step, advance};
use super::{Keys, OTHER, SOURCE, Stage, TARGET, atomic};
use crate::nodes::{all_agree, ask, attach, is_master, same_data};
use crate::slot_migration::state;

/// Masters and their replicas, as indices of nodes.
const REPLICA_OF: [(usize, usize); 2] = [(SOURCE, 3), (TARGET, 4)];

fn stage() -> Stage {
    let mut stage = Stage::new();
    for (master, _) in REPLICA_OF {
        let replica = super::node(&[]);
        attach(&replica, &stage.nodes[master]);
        stage.nodes.push(replica);
    }
    all_agree(&stage.nodes.iter().collect::<Vec<_>>());
    stage
}

/// Kills the master `victim`, and restarts it when its replica has taken over.
fn replaced(stage: &mut Stage, victim: usize) {
    let replica = REPLICA_OF.iter().find(|(master, _)| *master == victim).expect("it has one").1;
    wait_until("its replica has all", || {
        stage.nodes[victim].info("master_repl_offset") == stage.nodes[replica].info("slave_repl_offset")
    });
    stage.nodes[victim].kill();
    wait_until("its replica takes over", || is_master(&stage.nodes[replica]));
    stage.gate.release();
    stage.nodes[victim].restart(&[]).expect("it starts again");
    wait_until("it follows", || stage.nodes[victim].info("master_link_status") == "up");
}

fn check(stage: &Stage, keys: &Keys, row: &str) {
    stage.repair();
    let masters: Vec<&Process> = stage.nodes.iter().filter(|node| is_master(node)).collect();
    assert_eq!(masters.len(), 3, "{row}");
    keys.check(row, &masters);
    for (master, replica) in REPLICA_OF {
        let (master, replica) = (&stage.nodes[master], &stage.nodes[replica]);
        let (master, replica) = if is_master(master) { (master, replica) } else { (replica, master) };
        same_data(master, replica);
    }
}

fn standard(step: Step, victim: usize) {
    let mut stage = stage();
    let mut keys = Keys::of(&stage.nodes[SOURCE]);
    keys.fill(stage.nodes[OTHER].port);
    advance(&stage, &mut keys, step);
    replaced(&mut stage, victim);
    if step == Step::Half {
        let moves =
            |node: usize| ask(&stage.nodes[node], "CLUSTER NODES").contains(&format!("[{}-", keys.slot));
        assert!((3..=4).all(|node| moves(node) || !is_master(&stage.nodes[node])), "the move goes on");
    }
    check(&stage, &keys, &format!("{step:?} {victim}"));
}

#[test]
fn the_source_is_replaced_half_way() {
    standard(Step::Half, SOURCE);
}

#[test]
fn the_target_is_replaced_half_way() {
    standard(Step::Half, TARGET);
}

#[test]
fn the_source_is_replaced_when_the_target_serves() {
    standard(Step::Node, SOURCE);
}

#[test]
fn the_target_is_replaced_when_it_serves() {
    standard(Step::Node, TARGET);
}

/// Keys of slots that the master has not taken over yet must not remain on its replica either.
fn atomically(word: &str, from: From, far: &str, victim: usize) {
    let mut stage = stage();
    let mut keys = Keys::of(&stage.nodes[SOURCE]);
    keys.fill(stage.nodes[OTHER].port);
    atomic::stopped_at(&stage, &mut keys, (word, from, far));
    replaced(&mut stage, victim);
    check(&stage, &keys, &format!("{word} {victim}"));
}

#[test]
fn the_target_is_replaced_during_a_snapshot() {
    atomically("SNAPSHOT-EOF", From::Peer, "snapshotting", TARGET);
}

#[test]
fn the_source_is_replaced_during_a_snapshot() {
    atomically("SNAPSHOT-EOF", From::Peer, "snapshotting", SOURCE);
}

#[test]
fn the_target_is_replaced_during_the_grant() {
    atomically("FAILOVER-GRANTED", From::Peer, "failover-granted", TARGET);
}

#[test]
fn the_source_is_replaced_during_the_grant() {
    atomically("FAILOVER-GRANTED", From::Peer, "failover-granted", SOURCE);
}

/// The source resumes its writes at once, so the copy must never be used.
#[test]
fn the_successor_of_a_target_has_no_offer_without_a_grant() {
    let mut stage = stage();
    let mut keys = Keys::of(&stage.nodes[SOURCE]);
    keys.fill(stage.nodes[OTHER].port);
    atomic::stopped_at(&stage, &mut keys, ("REQUEST-FAILOVER", From::Node, "failover-paused"));
    stage.nodes[TARGET].kill();
    let successor = &stage.nodes[REPLICA_OF[1].1];
    let file = || std::fs::read_to_string(successor.folder.join("nodes.conf")).expect("it has one");
    wait_until("its replica takes over", || file().contains("myself,master"));
    assert!(!file().contains("offeredSlots"), "{}", file());
}

#[test]
fn slots_do_not_change_owners_without_the_replicas_of_both_masters() {
    let stage = stage();
    for (master, replica) in REPLICA_OF {
        let mut keys = Keys::of(&stage.nodes[SOURCE]);
        keys.fill(stage.nodes[OTHER].port);
        atomic::stopped_at(&stage, &mut keys, ("\r\nPAUSED", From::Peer, "failover-paused"));
        stage.nodes[replica].freeze();
        stage.gate.release();
        wait_until("it has ended", || matches!(&*state(&stage.nodes[SOURCE]), "success" | "failed"));
        stage.nodes[replica].thaw();
        assert_eq!(state(&stage.nodes[SOURCE]), "failed", "without the replica of {master}");
        check(&stage, &keys, "a replica is stopped");
    }
}

/// Opens a slot on both masters. Returns its keys, and the MIGRATE for the key `a` with this `timeout` in ms.
fn open_slot(stage: &Stage, timeout: &str) -> (Keys, Vec<u8>) {
    let mut keys = Keys::of(&stage.nodes[SOURCE]);
    keys.fill(stage.nodes[OTHER].port);
    advance(stage, &mut keys, Step::Migrating);
    let migrate =
        encode(&["MIGRATE", "127.0.0.1", &stage.gate.port.to_string(), &keys.name("a"), "0", timeout]);
    (keys, migrate)
}

#[test]
fn migrate_keeps_a_key_that_the_replica_of_the_target_lacks() {
    let stage = stage();
    let ((keys, migrate), mut tool) = (open_slot(&stage, "200"), stage.client(SOURCE));
    stage.nodes[4].freeze();
    tool.send(&migrate);
    let reply = tool.read();
    stage.nodes[4].thaw();
    assert!(matches!(reply, Some(Value::Error(_))), "{reply:?}");
    assert_eq!(tool.call(&["GET", &keys.name("a")]).text(), "written before");
}

#[test]
fn a_write_follows_its_key_only_when_the_replica_of_the_source_has_lost_it() {
    let stage = stage();
    let ((keys, migrate), mut tool) = (open_slot(&stage, "30000"), stage.client(SOURCE));
    let mut writer = stage.client(SOURCE);
    stage.nodes[3].freeze();
    tool.send(&migrate);
    wait_until("the key has left", || writer.call(&["GET", &keys.name("a")]).text().starts_with("ASK"));
    writer.send(&encode(&["SET", &keys.name("a"), "written later"]));
    wait_until("the write waits", || stage.nodes[SOURCE].info("blocked_clients") == "1");
    stage.nodes[3].thaw();
    assert_eq!(tool.read(), Some(Value::ok()));
    assert!(writer.read().is_some_and(|reply| reply.text().starts_with("ASK")));
}
