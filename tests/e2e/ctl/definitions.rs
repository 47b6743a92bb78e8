//! Functions and index definitions belong to the process, whichever core gets a change.

use kit::{Client, Process, Value, free_ports, wait_until};

use super::{machine, name, succeeds};
use crate::nodes::manage;

pub fn library(version: i64) -> String {
    format!(
        "#!lua name=app\nredis.register_function{{function_name='version', flags={{'no-writes'}}, callback=function() return {version} end}}"
    )
}

/// What each core runs; 0 for nothing.
pub fn versions(machine: &Process) -> [i64; 2] {
    [0, 1].map(|core| Client::connect(machine.port + core).line("FCALL_RO version 0").integer())
}

fn core_with_role(machine: &Process, role: &str) -> Client {
    let mut cores = (0..2).map(|core| Client::connect(machine.port + core));
    cores.find_map(|mut core| (core.info("role") == role).then_some(core)).expect(role)
}

#[test]
fn one_core_changes_all_and_each_may_be_told_once() {
    let server = machine(&["--bootstrap", "yes"]);
    let mut cores = [0, 1].map(|core| Client::connect_when_ok(server.port + core));
    let mut on_each = |words: &[&[u8]], version| {
        for core in &mut cores {
            assert!(!matches!(core.call(words), Value::Error(_)));
            assert_eq!(versions(&server), [version; 2]);
        }
        assert!(cores.iter_mut().all(|core| matches!(core.call(words), Value::Error(_))));
        cores[0].line("FUNCTION DUMP")
    };
    let Value::Bulk(dump) = on_each(&[b"FUNCTION", b"LOAD", library(1).as_bytes()], 1) else {
        panic!("no dump")
    };
    on_each(&[b"FUNCTION", b"DELETE", b"app"], 0);
    on_each(&[b"FUNCTION", b"RESTORE", &dump], 1);
    for (words, version) in
        [(&["FUNCTION", "LOAD", "REPLACE", &library(2)][..], 2), (&["FUNCTION", "FLUSH"], 0)]
    {
        [&["MULTI"], words, &["EXEC"]].into_iter().for_each(|words| _ = cores[1].call(words));
        wait_until("both have it", || versions(&server) == [version; 2]);
    }
    cores[0].lines(["FT.CREATE i SCHEMA t TEXT", "FT.ALIASADD a i"].map(String::from));
    assert_eq!(cores[1].line("FT._LIST DEFINITIONS").items().len(), 2);
    cores[1].line("FLUSHALL");
    assert_eq!(cores[0].line("FT._LIST DEFINITIONS").items(), []);
}

#[test]
fn a_replica_runs_the_version_of_its_process_and_keeps_that_of_its_master() {
    let ingress = free_ports(1);
    let options = ["--appendonly", "yes", "--cluster-node-timeout", "20000"];
    let mut a = machine(&[&options[..], &["--bootstrap", "yes"]].concat());
    let mut b = machine(&[&options[..], &["--ingress-port", &ingress.to_string()]].concat());
    a.connect_when_ok();
    succeeds(a.port, &["add", &name(&b), "--replicas", "1", "--yes"]);
    let mut loaded = [false; 2];
    wait_until("the ingress has taken it on both cores", || {
        let mut client = Client::connect(ingress);
        assert_eq!(client.call(&["FUNCTION", "LOAD", "REPLACE", &library(1)]).text(), "app");
        loaded[client.line("CLIENT ID").integer() as usize % 2] = true;
        loaded == [true; 2]
    });
    let loaded = std::time::Instant::now();
    wait_until("the next version is later", || loaded.elapsed().as_millis() > 10);
    let mut master = core_with_role(&a, "master");
    master.call(&["FUNCTION", "LOAD", &library(2)]);
    assert_eq!(master.line("WAIT 1 0").integer(), 1);
    assert_eq!((versions(&a), versions(&b)), ([2, 2], [1, 1]));
    // A cluster client may not know yet that this core has become a replica.
    assert_eq!(core_with_role(&a, "slave").line("FT.CREATE i SCHEMA t TAG"), Value::ok());
    a.kill();
    core_with_role(&b, "slave").line("CLUSTER FAILOVER TAKEOVER");
    wait_until("the later version has won", || versions(&b) == [2, 2]);
    b.kill();
    b.restart(&[]).expect("it starts");
    wait_until("it has loaded that", || versions(&b) == [2, 2]);
}

#[test]
fn redis_cli_adds_one_core_after_another() {
    let (old, new) = (machine(&["--bootstrap", "yes"]), machine(&[]));
    old.connect_when_ok().call(&["FUNCTION", "LOAD", &library(1)]);
    for core in 0..2 {
        let mut text = String::new();
        wait_until("it is added", || {
            let outcome = manage(&["add-node", &format!("127.0.0.1:{}", new.port + core), &name(&old)]);
            text = outcome.clone().unwrap_or_else(|text| text);
            outcome.is_ok() || !text.contains("agree about configuration!")
        });
        assert!(text.contains("added correctly"), "{text}");
    }
    assert_eq!(versions(&new), [1, 1]);
}
