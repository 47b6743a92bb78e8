//! Finds the commit: in `RINGMASTER_COMMIT`, or else from git. A build from an archive has zeros, like one of Redis.

use std::process::Command;

fn git(args: &[&str]) -> Option<String> {
    let output = Command::new("git").args(args).output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
}

fn main() {
    println!("cargo::rerun-if-env-changed=RINGMASTER_COMMIT");
    // An unpacked archive may lie inside some other repository.
    let from_git = || git(&["ls-files", "--error-unmatch", "build.rs"]).and(git(&["rev-parse", "HEAD"]));
    let commit =
        std::env::var("RINGMASTER_COMMIT").ok().filter(|commit| !commit.is_empty()).or_else(from_git);
    let commit =
        commit.filter(|commit| commit.bytes().all(|byte| byte.is_ascii_hexdigit())).unwrap_or_default();
    println!("cargo::rustc-env=COMMIT={commit:0<8.8}");
    // In other builds than for release, that would compile the server again after each commit.
    if std::env::var("PROFILE").is_ok_and(|profile| profile == "release") {
        let log = git(&["rev-parse", "--path-format=absolute", "--git-path", "logs/HEAD"]);
        log.filter(|log| std::path::Path::new(log).exists())
            .inspect(|log| println!("cargo::rerun-if-changed={log}"));
    }
}
