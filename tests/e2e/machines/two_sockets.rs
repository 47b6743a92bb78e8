//! The placement on the machine of `tests/kernels`: CPUs 0 to 3 on one socket and 4 to 7 on the other, each pair of
//! neighbors a physical core, and the network card on the second socket.

use std::fs;

use kit::{Client, Process, binary, ringmaster, run, wait_until};

/// The name and the allowed CPUs of each thread.
fn threads(server: &Process) -> Vec<(String, String)> {
    let describe = |task: fs::DirEntry| {
        let status = fs::read_to_string(task.path().join("status")).ok()?;
        let field = |name| Some(status.lines().find_map(|line| line.strip_prefix(name))?.trim().to_owned());
        field("Name:").zip(field("Cpus_allowed_list:"))
    };
    fs::read_dir(format!("/proc/{}/task", server.pid())).unwrap().flatten().filter_map(describe).collect()
}

fn cpus_of_two_cores(server: &Process) -> [String; 2] {
    ["core-0", "core-1"].map(|core| threads(server).into_iter().find(|(name, _)| name == core).unwrap().1)
}

#[test]
#[ignore = "needs the machine of tests/kernels"]
fn processes_take_physical_cores_near_the_card_first_and_avoid_each_other() {
    let tuner = |args: &[&str]| {
        String::from_utf8(run(binary("ringmaster-tune").to_str().unwrap(), args).stdout).unwrap()
    };
    assert!(tuner(&["check", "--cores", "2"]).contains("on CPUs 4,6"));
    let servers = [(); 5].map(|()| ringmaster(2, &[]));
    assert_eq!(
        servers.each_ref().map(cpus_of_two_cores),
        [["4", "6"], ["0", "2"], ["5", "7"], ["1", "3"], ["0-7", "0-7"]]
    );
    let line = "Cores are pinned to CPUs 4,6 (NUMA node 1). The network card eth0 is on NUMA node 1.";
    assert!(servers[0].log().contains(line), "{}", servers[0].log());
    assert!(tuner(&["check", "--port", &servers[1].port.to_string()]).contains("on CPUs 0,2"));
}

#[test]
#[ignore = "needs the machine of tests/kernels"]
fn a_container_that_sees_all_cpus_takes_none_for_itself() {
    // With a port that cannot be, it ends after the placement.
    let program = binary("ringmaster");
    let output = run("unshare", &["-n", program.to_str().unwrap(), "--cores", "2", "--port", "65535"]);
    let log = String::from_utf8(output.stdout).unwrap();
    assert!(log.contains("not pinned to CPUs: other containers may use the same CPUs"), "{log}");
}

#[test]
#[ignore = "needs the machine of tests/kernels"]
fn other_threads_keep_off_the_cpus_of_cores() {
    let server = ringmaster(2, &["--bootstrap", "yes", "--appendonly", "yes", "--appendfsync", "always"]);
    let mut client = Client::connect(server.port);
    assert_eq!(["SET b 1", "SAVE"].map(|line| client.line(line).text()), ["OK", "OK"]);
    let mut others = threads(&server);
    others.retain(|(name, _)| !["ringmaster", "core-0", "core-1"].contains(&name.as_str()));
    assert!(
        others.iter().any(|(name, _)| name.starts_with("iou-wrk") || name.ends_with("-files")),
        "{others:?}"
    );
    assert!(others.iter().all(|(_, cpus)| cpus == "5,7"), "{others:?}");
}

/// The megabytes of a process on a NUMA node.
fn megabytes_on(server: &Process, node: usize) -> usize {
    let (maps, field) =
        (fs::read_to_string(format!("/proc/{}/numa_maps", server.pid())).unwrap(), format!("N{node}="));
    maps.split_whitespace().filter_map(|word| word.strip_prefix(&field)?.parse::<usize>().ok()).sum::<usize>()
        / 256
}

#[test]
#[ignore = "needs the machine of tests/kernels"]
fn a_slot_that_goes_to_the_other_socket_ends_up_in_its_memory() {
    let server = ringmaster(3, &["--bootstrap", "yes", "--activedefrag", "no", "--save", ""]);
    let (mut near, mut far) = (Client::connect(server.port), Client::connect(server.port + 2));
    // 20 MB each of blocks in the slab, blocks of the allocator, and blocks that are too large to be copied.
    for (size, count) in [(200, 100_000), (10_000, 2000), (1 << 20, 20)] {
        let script = format!(
            "local v = ('x'):rep({size}) for i = 1, {count} / 20 do redis.call('SET', ARGV[1] .. i, v) end"
        );
        (0..20).for_each(|part| _ = near.call(&["EVAL", &script, "1", "b", &format!("{{b}}{size}-{part}-")]));
    }
    let (before, target) = (megabytes_on(&server, 0), far.line("CLUSTER MYID").text());
    assert_eq!(near.line(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE 3300 3300 NODE {target}")).text(), "OK");
    wait_until("the keys are on node 0", || megabytes_on(&server, 0) >= before + 55);
    assert_eq!(far.line("DBSIZE"), kit::Value::Integer(102_020));
}
