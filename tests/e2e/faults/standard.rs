//! Moving a slot like redis-cli: SETSLOT, MIGRATE, SETSLOT.

use kit::{Client, Value, wait_until};

use super::gate::From;
use super::{Keys, OTHER, SOURCE, Stage, TARGET, Victim};

/// How far the migration has progressed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Step {
    /// The target is importing.
    Importing,
    /// The source is migrating as well.
    Migrating,
    /// Half of the keys have been moved.
    Half,
    /// A large key is partly transferred.
    Middle,
    /// Keys have been moved, but the source did not get the reply.
    Unheard,
    /// All keys have been moved.
    All,
    /// The target owns the slot, but the source does not know it yet.
    Node,
}

const STEPS: [Step; 7] =
    [Step::Importing, Step::Migrating, Step::Half, Step::Middle, Step::Unheard, Step::All, Step::Node];

/// The MIGRATE command for these keys, through the proxy.
fn migrate(stage: &Stage, keys: &Keys, names: &[&str]) -> Vec<u8> {
    let port = stage.gate.port.to_string();
    let names = names.iter().map(|name| keys.name(name));
    let words = ["MIGRATE", "127.0.0.1", &port, "", "0", "30000", "KEYS"].map(str::to_owned);
    kit::encode(&words.into_iter().chain(names).collect::<Vec<_>>())
}

fn moved(stage: &Stage, keys: &Keys, names: &[&str]) {
    let mut mover = stage.client(SOURCE);
    mover.send(&migrate(stage, keys, names));
    assert_eq!(mover.read(), Some(Value::ok()));
}

fn set_slot(stage: &Stage, keys: &Keys, node: usize, state: &str, other: usize) {
    let line = format!("CLUSTER SETSLOT {} {state} {}", keys.slot, stage.id(other));
    assert_eq!(stage.client(node).line(&line), Value::ok());
}

/// Moves the slot as far as `step`. Returns the tool's connection if it still waits for a reply.
pub fn advance(stage: &Stage, keys: &mut Keys, step: Step) -> Option<Client> {
    let any = stage.nodes[OTHER].port;
    set_slot(stage, keys, TARGET, "IMPORTING", SOURCE);
    if step >= Step::Migrating {
        set_slot(stage, keys, SOURCE, "MIGRATING", TARGET);
        keys.set(any, &["new", "passing"], "written at the target");
    }
    if step >= Step::Half {
        moved(stage, keys, &["a", "b", "c"]);
        keys.set(any, &["a", "d"], "written again");
        keys.delete(any, "b");
        keys.delete(any, "e");
    }
    let mut mover = stage.client(SOURCE);
    match step {
        Step::Middle => {
            stage.gate.stop_at(From::Peer, "MIDDLE");
            mover.send(&migrate(stage, keys, &["large"]));
            wait_until("half of it is sent", || stage.gate.holds());
            return Some(mover);
        }
        Step::Unheard => {
            stage.gate.stop_at(From::Node, "+OK");
            mover.send(&migrate(stage, keys, &["d", "f"]));
            let count = format!("CLUSTER COUNTKEYSINSLOT {}", keys.slot);
            let before = ["a", "c", "new", "passing"].len() as i64;
            let arrived = Value::Integer(before + 2);
            wait_until("they are there", || stage.client(TARGET).line(&count) == arrived);
            return Some(mover);
        }
        _ => {}
    }
    if step >= Step::All {
        moved(stage, keys, &["d", "e", "f", "large"]);
        keys.delete(any, "passing");
    }
    if step >= Step::Node {
        set_slot(stage, keys, TARGET, "NODE", TARGET);
    }
    None
}

/// A migration that is interrupted at each step.
fn ends(victim: Victim) {
    let mut stage = Stage::new();
    for step in STEPS {
        let row = format!("{step:?} {victim:?}");
        let mut keys = Keys::of(&stage.nodes[SOURCE]);
        keys.fill(stage.nodes[OTHER].port);
        drop(advance(&stage, &mut keys, step));
        stage.crash(victim);
        stage.repair();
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
fn the_tool_dies_at_each_step() {
    ends(Victim::Tool);
}
