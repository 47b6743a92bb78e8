//! The files of `tuning/containers`, in network namespaces. `scenarios.py --help` lists the longer runs.

use std::path::Path;
use std::process::Command;

use kit::{binary, free_ports};

/// Runs a Python program of this folder. Returns its exit code and what it printed.
fn python(program: &str, before: &[&str], after: &[&str]) -> (Option<i32>, String) {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut command = Command::new(tests.join(".venv/bin/python"));
    command
        .arg(tests.join("e2e/containers").join(program))
        .args(before)
        .arg(binary("ringmaster"))
        .args(after);
    let output = command.output().expect("python runs: tests/run installs it");
    (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

fn passes(scenarios: &[&str]) {
    let (code, text) = python("scenarios.py", &[], scenarios);
    assert_eq!(code, Some(0), "{text}");
}

#[test]
fn pods_come_back_at_other_addresses() {
    passes(&["by-host-names", "one"]);
}

#[test]
fn passwords_and_certificates_change_under_load() {
    passes(&["--compose", "rotation"]);
}

/// Docker's default profile answers EPERM, Podman's ENOSYS.
#[test]
fn a_profile_without_io_uring_is_told_the_way_out() {
    for errno in [libc::EPERM, libc::ENOSYS] {
        let (errno, port) = (errno.to_string(), free_ports(1).to_string());
        let (code, text) = python(
            "confined.py",
            &["--refuse-io-uring", &errno],
            &["--port", &port, "--multiplexing-api", "io_uring"],
        );
        assert!(
            code == Some(1) && text.contains("--security-opt seccomp=tuning/containers/seccomp.json"),
            "{text}"
        );
    }
}
