//! `availability-zone`.

use kit::{Client, wait_until};

use super::{ctl, machine, name, succeeds};

#[test]
fn status_finds_a_shard_in_one_zone_and_rebalance_spreads_it() {
    let machines = [machine(&["--bootstrap", "yes"]), machine(&[]), machine(&[]), machine(&[])];
    let (port, names) = (machines[0].port, machines.each_ref().map(name));
    machines[0].connect_when_ok();
    succeeds(port, &["add", &names[1], &names[2], &names[3], "--replicas", "1", "--yes"]);
    // The first machine gets the zone of the master of one of its cores.
    let mut cores = [port, port + 1].map(Client::connect).into_iter();
    let master: u16 =
        cores.find_map(|mut it| (it.info("role") == "slave").then(|| it.info_number("master_port"))).unwrap();
    for machine in &machines {
        let is_west = machine.port == port || (machine.port..machine.port + 2).contains(&master);
        Client::connect(machine.port).call(&[
            "CONFIG",
            "SET",
            "availability-zone",
            if is_west { "west" } else { "east" },
        ]);
    }
    wait_until("the warning", || ctl(port, &["status"]).1.contains("are in one availability zone"));
    succeeds(port, &["rebalance", "--yes"]);
    wait_until("all is well", || matches!(ctl(port, &["status"]), (0, text) if text.contains("west")));
}
