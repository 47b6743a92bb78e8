//! The ingress in the place of a standalone Redis master, among the real programs that surround one: Sentinel, HAProxy
//! and applications. `tests/model/replicated` tests the contents of its replicas with random commands.

mod applications;
mod haproxy;
mod sentinel;
mod transfers;

use kit::{Client, Value, binary, run, wait_until};

use crate::dataset::{digest, fill};
use applications::Applications;
use haproxy::Haproxy;
use sentinel::{Group, Node};
use transfers::Transfers;

/// How many full syncs and partial resyncs a node has served.
fn syncs(node: &Node) -> [u64; 2] {
    ["sync_full", "sync_partial_ok"].map(|field| node.client().info_number(field))
}

/// Kills the master under load. Its successor must have what both replicas confirmed, and the other replica must go on
/// with a partial resync. Returns the killed node.
fn lose_master(group: &mut Group) -> usize {
    let (old, before) = (group.master, group.nodes.iter().map(syncs).collect::<Vec<_>>());
    let confirmed = transfers::confirmed(group.master(), 2);
    group.kill_master();
    let [full, partial] = before[group.master];
    assert_eq!(syncs(group.master()), [full, partial + 1], "full syncs and partial resyncs");
    assert!(transfers::count(group.master()) >= Some(confirmed), "confirmed transfers are lost");
    old
}

fn assert_equal_data(group: &Group) {
    wait_until("all nodes have the data of the master", || {
        let master = digest(&mut group.master().client());
        group.nodes.iter().all(|node| digest(&mut node.client()) == master)
    });
}

#[test]
fn applications_work_through_failovers_by_sentinel() {
    let first = Node::ours(2, None);
    let (second, third) = (Node::ours(3, Some(&first)), Node::ours(4, Some(&first)));
    transfers::open_accounts(&first);
    let mut group = Group::watch("REDIS_SERVER", vec![first, second, third]);
    // The applications need much CPU time to start, so the transfers begin afterwards.
    let (haproxy, mut applications) = (Haproxy::start(&group), Applications::start(&group));
    applications.wait_for_more(&group);
    let transfers = Transfers::start(&group);
    let mut all_work = |group: &Group| {
        haproxy.assert_steady(group);
        transfers.wait_for_more(group);
        applications.wait_for_more(group);
    };
    all_work(&group);

    let killed = lose_master(&mut group);
    all_work(&group);
    // Its file still says that it is a master, until Sentinel corrects that.
    group.restart(killed);
    all_work(&group);

    // To the node that has not been master yet.
    group.fail_over_to(3 - killed - group.master);
    all_work(&group);

    // Sentinel has rewritten the file of the first master, so it now starts as a replica.
    group.nodes[killed].kill();
    group.nodes[killed].restart();
    assert_eq!(group.nodes[killed].client().info("role"), "slave");
    group.wait_until_settled();
    all_work(&group);

    drop((applications, transfers));
    assert_equal_data(&group);
}

/// Moves from a server of others to Ringmaster and back, under that server's own Sentinel.
fn move_in_and_back(variable: &str) {
    let theirs = Node::peer(variable, None);
    fill(&mut theirs.client());
    let mut other_database = theirs.client();
    other_database.line("SELECT 9");
    fill(&mut other_database);
    let keys = other_database.line("DBSIZE");
    transfers::open_accounts(&theirs);
    let ours = Node::ours(3, Some(&theirs));
    let mut group = Group::watch(variable, vec![theirs, ours]);
    for successor in [1, 0] {
        let transfers = Transfers::start(&group);
        transfers.wait_for_more(&group);
        group.fail_over_to(successor);
        transfers.wait_for_more(&group);
        drop(transfers);
        assert_equal_data(&group);
        let mut client = Client::connect(group.master().port);
        assert_eq!(client.line("SELECT 9"), Value::ok());
        assert_eq!(client.line("DBSIZE"), keys);
    }
}

#[test]
fn sentinel_moves_from_redis_7_and_back() {
    move_in_and_back("REDIS_SERVER");
}

#[test]
fn sentinel_moves_from_redis_8_and_back() {
    move_in_and_back("REDIS8_SERVER");
}

#[test]
fn sentinel_moves_from_valkey_and_back() {
    move_in_and_back("VALKEY_SERVER");
}

#[test]
fn the_commands_of_the_deployment_page_work() {
    let server = binary("ringmaster");
    let binaries = server.parent().and_then(|folder| folder.to_str()).expect("a folder");
    let output = run(concat!(env!("CARGO_MANIFEST_DIR"), "/runbook"), &[binaries, "deployment"]);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
}
