//! The rules of routing and of maintenance notifications, without sockets.

use std::fs;

use base::{Slot, key_slot};
use cluster::{ClientTransport, Owner};

use super::quick_file;
use crate::cluster_node::maintenance::notify::notify_of_slot_moves;
use crate::cluster_node::nodes_file::{save_nodes_conf, sync_nodes_conf, synced_nodes_conf};
use crate::core::Core;
use crate::core::testing::TestFolder;
use crate::process::listeners::ListenerKind;
use crate::route::{self, KeysPresent, Route, RouteFlags};

/// The keys of a node that has none.
struct NoKeys;

impl cluster::Keys for NoKeys {
    fn total(&self) -> u64 {
        0
    }

    fn in_slot(&self, _: Slot) -> u64 {
        0
    }
}

/// The owner of the slot of key `a`, and the other core of its process.
fn owner_and_other() -> (Core, Core) {
    let mut cores = Core::siblings_for_test(2, |_| ());
    cores.sort_by_key(|core| core.cluster.serves(key_slot(b"a")));
    (cores.pop().unwrap(), cores.pop().unwrap())
}

/// Runs CLUSTER SETSLOT for the slot of key `a` in the state machine alone, so that nothing is saved or sent.
fn set_slot(core: &mut Core, action: &str, peer: &Core) {
    let (slot, id) = (key_slot(b"a").to_string(), peer.cluster.my_id().to_string());
    let client = cluster::Client { description: "", is_master: false };
    let answer = core.cluster.command(&["setslot", &slot, action, &id], &NoKeys, client, core.env.bus_now());
    assert!(matches!(answer, Some(Ok(_))));
}

/// Routes an MGET of two keys in the slot of key `a`. `present` says which of them exist.
fn route_mget(core: &Core, asking: bool, present: [bool; 2]) -> Route {
    let words: [&[u8]; 3] = [b"mget", b"{a}1", b"{a}2"];
    let command = commands::table::CommandRef::resolve(&commands::Args::new(&words)).unwrap();
    route::route(
        &core.cluster,
        &command,
        key_slot(b"a"),
        RouteFlags { asking, ..RouteFlags::default() },
        || {
            let mut keys = KeysPresent::default();
            words[1..].iter().zip(present).for_each(|(key, is_here)| keys.add(key, is_here));
            keys
        },
    )
}

#[test]
fn a_key_of_another_node_is_redirected_to_its_port() {
    let (owner, mut other) = owner_and_other();
    let client = other.connect();
    let moved = format!("MOVED {} 127.0.0.1:{}", key_slot(b"a"), owner.env.port());
    assert_eq!(other.request(client, "GET a"), format!("-{moved}"));
    assert!(other.request(client, "MGET a b").starts_with("-CROSSSLOT"));
    let ends_wait = |core: &Core| {
        route::blocked_client_error(&core.cluster, key_slot(b"a"), false, ClientTransport::default())
    };
    assert_eq!(ends_wait(&other).unwrap().as_str(), moved);
    assert_eq!(ends_wait(&owner), None);
}

#[test]
fn a_migrating_slot_serves_only_commands_whose_keys_are_all_here() {
    let (mut owner, other) = owner_and_other();
    set_slot(&mut owner, "migrating", &other);
    assert_eq!(route_mget(&owner, false, [true, true]), Route::Here);
    assert_eq!(route_mget(&owner, false, [true, false]), Route::Refuse(route::TRY_AGAIN));
    assert!(matches!(route_mget(&owner, false, [false, false]), Route::Ask(_)));
}

#[test]
fn an_importing_slot_serves_only_clients_that_sent_asking() {
    let (owner, mut other) = owner_and_other();
    set_slot(&mut other, "importing", &owner);
    let Owner::Node(node) = other.cluster.owner(key_slot(b"a")) else { panic!("the slot has an owner") };
    assert_eq!(route_mget(&other, false, [true, true]), Route::Node(node));
    assert_eq!(route_mget(&other, true, [true, true]), Route::Here);
    assert_eq!(route_mget(&other, true, [true, false]), Route::Refuse(route::TRY_AGAIN));
}

#[test]
fn a_move_that_fails_is_still_told_with_its_end() {
    let mut core = Core::for_test();
    let client = core.connect();
    assert!(core.request(client, "CLIENT MAINT_NOTIFICATIONS ON").contains("require RESP3"));
    core.request(client, "HELLO 3");
    assert_eq!(core.request(client, "CLIENT MAINT_NOTIFICATIONS ON"), "+OK");
    let mut pushes_at = |now, exports| {
        let is_exporting = |slot: Slot| exports && slot.number() < 3;
        if let Some(moves) = core.maintenance.check_slots(&core.cluster, now, exports, is_exporting) {
            notify_of_slot_moves(&mut core, moves);
        }
        core.output(client)
    };
    let begun = pushes_at(0, true);
    assert!(begun.starts_with(">3 $10 SMIGRATING") && begun.ends_with("$3 0-2"), "{begun}");
    assert_eq!(pushes_at(1000, true), "");
    assert!(pushes_at(2000, false).starts_with(">3 $8 MIGRATED"));
    assert_eq!(pushes_at(3000, false), "");
}

#[test]
fn a_parallel_script_follows_its_key_to_the_core_that_imports_the_slot() {
    let mut cores = Core::siblings_for_test(2, |config| {
        config.ringmaster.ingress_parallel_scripts = config::ParallelScripts::Yes
    });
    let [target, source] = &mut cores[..] else { unreachable!("there are two") };
    set_slot(target, "importing", source);
    set_slot(source, "migrating", target);
    let client = source.connect_to(ListenerKind::Ingress);
    assert_eq!(source.request(client, "EVAL redis.call('INCR',KEYS[1]) 1 a"), "");
    source.mesh.send_early();
    target.handle_messages();
    assert_eq!(target.data.keys().total_in_slot(key_slot(b"a")), 1);
}

#[test]
fn a_resharding_is_saved_with_one_fsync_and_reaches_nodes_conf_at_the_next_tick() {
    let folder = TestFolder::new();
    let core = &mut Core::for_test_with(|config| config.general.dir = folder.0.display().to_string());
    let (file, id) = (folder.0.join("nodes.conf"), core.cluster.my_id());
    let finish_save = |core: &mut Core| {
        let mut fsyncs = 0;
        while !core.node.nodes_file.has_saved(core.node.nodes_file.save_to_await()) {
            synced_nodes_conf(core, 0);
            fsyncs += 1;
        }
        fsyncs
    };
    let save_after = |core: &mut Core, line: &str| {
        let client = core.connect();
        core.request(client, line);
        save_nodes_conf(core, cluster::Save::Durable);
        finish_save(core)
    };
    let assign = |slot| format!("CLUSTER SETSLOT {slot} NODE {id}");
    assert_eq!(save_after(core, "CLUSTER DELSLOTS 1 2 3 4"), 2);
    assert_eq!([1, 2].map(|slot| save_after(core, &assign(slot))), [2, 1]);
    assert_ne!(fs::read_to_string(&file).unwrap(), core.cluster.nodes_conf());
    sync_nodes_conf(core);
    (0..2).for_each(|_| synced_nodes_conf(core, 0));
    assert_eq!(fs::read_to_string(&file).unwrap(), core.cluster.nodes_conf());
    assert_eq!([3, 4].map(|slot| save_after(core, &assign(slot))), [1, 1]);
    // A power failure.
    let quick = fs::File::options().write(true).open(file.with_added_extension("quick"));
    quick.unwrap().set_len(2 * recovery::quick::BLOCK as u64).unwrap();
    quick_file::recover(&file).unwrap();
    assert_eq!(fs::read_to_string(&file).unwrap(), core.cluster.nodes_conf());
    assert_eq!(save_after(core, "CLUSTER DELSLOTS 1"), 2);
    assert_eq!(fs::read_dir(&folder.0).unwrap().count(), 1);
}

#[test]
fn a_change_that_waits_for_its_fsync_outlives_a_kill() {
    let folder = TestFolder::new();
    let core = &mut Core::for_test_with(|config| config.general.dir = folder.0.display().to_string());
    save_nodes_conf(core, cluster::Save::Durable);
    (0..2).for_each(|_| synced_nodes_conf(core, 0));
    // The second change comes while the first is being synced.
    for slot in ["1", "2"] {
        let client = cluster::Client { description: "", is_master: false };
        core.cluster.command(&["delslots", slot], &NoKeys, client, core.env.bus_now());
        save_nodes_conf(core, cluster::Save::Durable);
    }
    let file = folder.0.join("nodes.conf");
    quick_file::recover(&file).unwrap();
    assert_eq!(fs::read_to_string(&file).unwrap(), core.cluster.nodes_conf());
}
