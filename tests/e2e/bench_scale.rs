//! The built-in workloads of `ringmaster-bench scale` on real servers.

use std::process::Command;

use kit::{binary, free_ports};
use serde_json::Value;

/// `scale` fails on any error reply, and stops its servers before it exits.
#[test]
fn scale_runs_every_workload_of_the_ingress() {
    check_rows("ingress", 10);
}

#[test]
fn scale_runs_applications_with_an_aof_and_a_replica() {
    check_rows("applications --production", 6);
}

fn check_rows(load: &str, count: usize) {
    let measure = |ms: u32| {
        let port = free_ports(4);
        Command::new(binary("ringmaster-bench"))
            .args(
                format!("scale -q -t {load} --cores 1 -r 200 -c 8 -P 2 -D {ms}ms --json - -p {port}")
                    .split(' '),
            )
            .arg("--peer")
            .arg(kit::peer_binary("VALKEY_SERVER"))
            .output()
            .expect("it starts")
    };
    // A busy machine may complete no request in the short time.
    let output = Some(measure(50))
        .filter(|it| !String::from_utf8_lossy(&it.stderr).contains("no request"))
        .unwrap_or_else(|| measure(1000));
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let table: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    let rows = table["rows"].as_array().expect("rows");
    assert_eq!(rows.len(), 2 * count, "{table}");
    for (ours, peer) in rows[..count].iter().zip(&rows[count..]) {
        assert!(ours["way"] == "ingress" && peer["way"] == "standalone", "{ours} {peer}");
        assert!(ours["workload"].is_string() && ours["workload"] == peer["workload"], "{ours} {peer}");
        assert!(ours["locked_share"].is_number() && peer["locked_share"].is_null(), "{ours} {peer}");
    }
}
