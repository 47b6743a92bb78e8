//! What is shipped beside the programs: the packages with their manuals and units, and the files for Prometheus and
//! Grafana. `tuning/package/try` installs the package.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use kit::{free_ports, ringmaster};

const TOP: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

fn read(path: &str) -> String {
    fs::read_to_string(Path::new(TOP).join(path)).expect(path)
}

/// Runs lines of bash in `folder`, with the checkout in `$TOP` and the programs in `$BIN`. Returns their output.
fn shell(folder: &Path, lines: &str) -> String {
    let mut bash = Command::new("bash");
    bash.env("TOP", TOP).env("BIN", kit::binary("ringmaster").parent().expect("a folder"));
    let output = bash.args(["-ec", lines]).current_dir(folder).output().expect("bash runs");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success(), "{lines}: {text}");
    text
}

#[test]
fn the_package_has_manuals_completion_and_hardened_units() {
    let folder = std::env::temp_dir().join(format!("ringmaster-package-{}", std::process::id()));
    fs::create_dir_all(&folder).unwrap();
    let run = |lines: &str| shell(&folder, lines);
    run(r#""$TOP/tuning/package/build" --binaries "$BIN" --out . && dpkg-deb -x ringmaster.deb ."#);
    let page = run("zcat usr/share/man/man1/ringmaster.1.gz").replace("\\-", "-");
    for option in config::help().lines().filter_map(|line| line.strip_prefix("  --")?.split(' ').next()) {
        assert!(page.contains(&format!("--{option} ")), "{option}");
    }
    let page = run("zcat usr/share/man/man1/ringmaster-ctl.1.gz");
    assert!(page.contains(".SH STATUS") && page.contains(".SH REPAIR"), "{page}");
    let (version, control) = (run("usr/bin/ringmaster-ctl --version"), run("dpkg-deb -f ringmaster.deb"));
    let commit = version.split(['(', ')']).nth(1).expect("a commit");
    assert!(control.contains(concat!("Version: ", env!("CARGO_PKG_VERSION"), "-1\n")), "{control}");
    assert!(control.contains(&format!("commit {commit}.")), "{control}");
    for (typed, offered) in [
        ("ringmaster --boots", "--bootstrap"),
        ("ringmaster --log-format j", "json"),
        ("ringmaster-ctl reb", "rebalance"),
        ("ringmaster-ctl -p 7000 sta", "status"),
        ("ringmaster-ctl -p 7000 add --dr", "--dry-run"),
        ("ringmaster-tune si", "size"),
        ("ringmaster-tune size --ho", "--hosts"),
        ("ringmaster-bench --js", "--json"),
    ] {
        let complete = r#"COMP_WORDS=("$@") COMP_CWORD=$(($# - 1)); . usr/share/bash-completion/completions/$1
            _${1/-/_} $1 "${COMP_WORDS[-1]}" "${COMP_WORDS[-2]}"; echo "${COMPREPLY[*]}""#;
        assert_eq!(run(&format!("set -- {typed}; {complete}")).trim(), offered);
    }
    // Debian 12 rates its own redis-server.service 1.2.
    run("systemd-analyze security --offline=true --threshold=12 lib/systemd/system/ringmaster{,@}.service");
    run(
        "grep 'ExecStart=/usr/bin/ringmaster /etc/ringmaster/%i.conf' lib/systemd/system/ringmaster@.service",
    );
    fs::remove_dir_all(folder).unwrap();
}

#[test]
fn the_package_for_cargo_install_is_built_as_the_workspace_is() {
    let (workspace, package) = (read("Cargo.toml"), read("tuning/package/cargo/Cargo.toml"));
    for table in ["[workspace.package]\n", "[profile.release]\n"] {
        let lines = workspace.split_once(table).and_then(|(_, rest)| rest.split("\n\n").next()).expect(table);
        assert!(package.contains(lines), "{lines}");
    }
}

#[test]
fn alerts_and_panels_ask_for_what_the_server_tells() {
    let port = free_ports(1);
    let server = ringmaster(2, &["--bootstrap", "yes", "--metrics-port", &port.to_string()]);
    let (mut stream, mut page) = (TcpStream::connect(("127.0.0.1", port)).unwrap(), String::new());
    stream.write_all(b"GET /metrics HTTP/1.1\r\n\r\n").unwrap();
    stream.read_to_string(&mut page).unwrap();
    fs::write(server.folder.join("metrics"), page.split_once("\r\n\r\n").expect("a body").1).unwrap();

    let grafana = read("tuning/monitoring/grafana.json");
    let both = read("tuning/monitoring/alerts.yml") + &grafana;
    for name in
        both.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|w| w.starts_with("ringmaster_"))
    {
        assert!(page.contains(&format!("# TYPE {} ", name.trim_end_matches("_bucket"))), "{name}");
    }
    // promtool parses the queries of the panels when they are given as rules.
    let grafana: serde_json::Value =
        serde_json::from_str(&grafana.replace("$__rate_interval", "1m")).unwrap();
    let targets = grafana["panels"].as_array().unwrap().iter().flat_map(|p| p["targets"].as_array().unwrap());
    let rules: Vec<_> = targets
        .enumerate()
        .map(|(i, t)| serde_json::json!({ "record": format!("q{i}"), "expr": t["expr"] }))
        .collect();
    let rules = serde_json::json!({ "groups": [{ "name": "panels", "rules": rules }] });
    fs::write(server.folder.join("panels"), rules.to_string()).unwrap();
    for check in [
        "check metrics <metrics",
        "check rules panels",
        r#"test rules "$TOP/tuning/monitoring/alerts.test.yml""#,
    ] {
        shell(&server.folder, &format!(r#"PATH=$PATH:$TOP/tests/.venv/bin; promtool {check}"#));
    }
}
