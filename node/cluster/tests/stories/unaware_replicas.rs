//! A replica of the source has not heard that a slot has left, and takes over.

use crate::kit::Net;
use crate::moves::{first_slot, grant_and_take, has_deleted, is_served_by};
use crate::moves_and_failovers::SOURCE_REPLICA;

#[test]
fn the_target_defends_its_import_against_a_node_that_it_has_heard_but_not_reached() {
    for is_late in [true, false] {
        let mut net = Net::cluster(5, 5);
        let [slot] = first_slot(&net, 0);
        let late = net.last_sent[&SOURCE_REPLICA].clone();
        net.apart.insert([SOURCE_REPLICA, 0]);
        net.apart.extend(is_late.then_some([SOURCE_REPLICA, 2]));
        net.mute.extend((!is_late).then_some(2));
        grant_and_take(&mut net, &[slot], 0, 2);
        net.advance(100);
        net.deliver(SOURCE_REPLICA, 2, &late);
        net.advance(1500);
        net.ok(SOURCE_REPLICA, "failover takeover");
        (net.apart, net.mute) = Default::default();
        net.reset_links(SOURCE_REPLICA);
        net.advance(10_000);
        assert!(is_served_by(&net, slot, 2) && !has_deleted(&net, 2, slot), "{is_late}");
    }
}
