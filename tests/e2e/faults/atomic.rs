//! CLUSTER MIGRATESLOTS with crashes: afterwards either the source or the target must own the slots with all keys.

use kit::{Process, Value, wait_until};

use super::gate::From;
use super::{Keys, OTHER, SOURCE, Stage, TARGET, Victim};
use crate::nodes::ask;
use crate::slot_migration::state;

/// The messages at which a migration is stopped, their sender, and the state that the source reports at that point.
const STEPS: [(&str, From, &str); 7] = [
    ("ESTABLISH", From::Peer, "connecting"),
    ("MIDDLE", From::Peer, "snapshotting"),
    ("SNAPSHOT-EOF", From::Peer, "snapshotting"),
    ("REQUEST-PAUSE", From::Node, "snapshotting"),
    ("\r\nPAUSED", From::Peer, "failover-paused"),
    ("REQUEST-FAILOVER", From::Node, "failover-paused"),
    ("FAILOVER-GRANTED", From::Peer, "failover-granted"),
];

fn begin(stage: &Stage, keys: &Keys) {
    let line = format!("CLUSTER MIGRATESLOTS SLOTSRANGE {0} {0} NODE {1}", keys.slot, stage.id(TARGET));
    assert_eq!(stage.client(SOURCE).line(&line), Value::ok());
}

/// Starts a migration that stops at `word`. Writes during that time are acknowledged, unless the slots are paused.
pub fn stopped_at(stage: &Stage, keys: &mut Keys, (word, from, far): (&str, From, &str)) {
    stage.gate.stop_at(from, word);
    begin(stage, keys);
    wait_until("it stands still", || stage.gate.holds() && state(&stage.nodes[SOURCE]) == far);
    if !far.starts_with("failover") {
        keys.set(stage.nodes[OTHER].port, &["a", "meanwhile"], "written meanwhile");
        keys.delete(stage.nodes[OTHER].port, "b");
    }
}

fn has_ended(node: &Process) -> bool {
    let state = state(node);
    ["*[]", "success", "failed", "cancelled"].contains(&state.as_str())
}

fn ends(victim: Victim) {
    let mut stage = Stage::new();
    for step in STEPS {
        let row = format!("{} {victim:?}", step.0.trim());
        let mut keys = Keys::of(&stage.nodes[SOURCE]);
        keys.fill(stage.nodes[OTHER].port);
        stopped_at(&stage, &mut keys, step);
        if victim == Victim::Tool {
            assert_eq!(ask(&stage.nodes[SOURCE], "CLUSTER CANCELSLOTMIGRATIONS"), "OK");
        }
        stage.crash(victim);
        wait_until("both have ended it", || stage.nodes[..=TARGET].iter().all(has_ended));
        stage.repair();
        keys.set(stage.nodes[OTHER].port, &["c"], "written after");
        keys.check(&row, &stage.nodes.iter().collect::<Vec<_>>());
    }
}

#[test]
fn the_source_dies_at_each_step() {
    ends(Victim::Source);
}

#[test]
fn the_target_dies_at_each_step() {
    ends(Victim::Target);
}

#[test]
fn it_is_cancelled_at_each_step() {
    ends(Victim::Tool);
}

/// No process dies, but the messages are delayed until the source has given up and serves the slots again.
#[test]
fn the_network_stalls_at_each_step() {
    let stage = Stage::new();
    for step in STEPS {
        let row = format!("{} stalls", step.0.trim());
        let mut keys = Keys::of(&stage.nodes[SOURCE]);
        keys.fill(stage.nodes[OTHER].port);
        stopped_at(&stage, &mut keys, step);
        // While writes are paused, this command waits for the end of the pause.
        let name = keys.name("d");
        let set = super::call(stage.nodes[OTHER].port, &["SET", &name, "written while it stalls"]);
        assert_eq!(set, Value::ok());
        keys.note(name, Some("written while it stalls".into()));
        stage.gate.release();
        wait_until("both have ended it", || stage.nodes[..=TARGET].iter().all(has_ended));
        stage.repair();
        keys.check(&row, &stage.nodes.iter().collect::<Vec<_>>());
    }
}

/// The target may already have acknowledged a write.
#[test]
fn a_source_answers_no_read_after_it_has_granted_the_slot() {
    let stage = Stage::new();
    for node in &stage.nodes {
        assert_eq!(ask(node, "CONFIG SET cluster-manual-failover-timeout 120000"), "OK");
    }
    let (mut keys, mut reader) = (Keys::of(&stage.nodes[SOURCE]), stage.client(SOURCE));
    keys.fill(stage.nodes[OTHER].port);
    stopped_at(&stage, &mut keys, STEPS[STEPS.len() - 1]);
    reader.send(&kit::encode(&["GET", &keys.name("a")]));
    wait_until("it waits", || stage.nodes[SOURCE].info("blocked_clients") == "1");
    stage.gate.release();
    assert!(reader.read().is_some_and(|reply| reply.text().starts_with("MOVED")));
}
