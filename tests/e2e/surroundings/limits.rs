//! Limits of the process (open files, CPU time, file size), and signals that must not end it.

use std::fs;

use kit::{Client, Process, answers, ringmaster, ringmaster_under, run, wait_until};

use crate::dataset::server;
use crate::nodes::ask;

/// Changes a limit of a running server, by an option of prlimit.
fn limit(server: &Process, option: &str) {
    assert!(run("prlimit", &["--pid", &server.pid().to_string(), option]).status.success());
}

/// A new client, unless the server refuses it.
fn accepted(port: u16) -> Option<Client> {
    let mut client = Client::connect(port);
    client.try_send(b"PING\r\n")?;
    (client.read()?.text() == "PONG").then_some(client)
}

#[test]
fn cores_share_descriptors_by_need() {
    let server = ringmaster(2, &["--bootstrap", "yes", "--appendonly", "yes"]);
    wait_until("the second core is up", || answers(server.port + 1));
    limit(&server, "--nofile=300:");
    let mut clients: Vec<Client> = std::iter::from_fn(|| accepted(server.port)).collect();
    assert!((210..=220).contains(&clients.len()), "{}", clients.len());
    assert_eq!(clients[0].line("SAVE").text(), "OK", "files have descriptors left");
    clients.truncate(10);
    wait_until("the other core gets them", || {
        clients.extend(std::iter::from_fn(|| accepted(server.port + 1)));
        clients.len() == 220
    });
    assert_eq!(Client::connect(server.port).read().unwrap().text(), "ERR max number of clients reached");
    assert_eq!(clients[0].line("CONFIG SET maxclients 500").text(), "OK");
    clients.extend((0..100).map(|_| accepted(server.port).expect("the limit was raised")));
}

#[test]
fn accepting_pauses_while_no_descriptor_is_left() {
    // The ring keeps the limit that held when it began to accept, so the server must start with a low one.
    let server = ringmaster_under(&["unshare", "-U", "sh"], "ulimit -n 100", 1, &[]);
    let mut client = Client::connect(server.port);
    assert_eq!(client.line("CONFIG GET maxclients").to_string(), "*[\"maxclients\", \"44\"]");
    assert_eq!(client.line("CLUSTER SAVECONFIG").text(), "OK", "the first save has closed its file");
    let links: Vec<Client> = (0..100).map(|_| Client::connect(server.port + 10_000)).collect();
    wait_until("the links have taken all", || server.log().contains("Error accepting cluster node"));
    let complaints = || server.log().matches("Error accepting a client connection").count();
    // A file that is closed meanwhile leaves a descriptor for one more client.
    let mut admitted = Vec::new();
    let mut waiting = loop {
        let next = Client::connect(server.port);
        let all = (admitted.len() + 2).to_string();
        wait_until("it says so", || complaints() > 0 || client.info("connected_clients") == all);
        if complaints() > 0 {
            break next;
        }
        admitted.push(next);
    };
    let cycles = |client: &mut Client| client.info("eventloop_cycles").parse::<u64>().unwrap();
    let before = cycles(&mut client);
    assert_eq!(client.line("WAIT 1 300").to_string(), ":0");
    assert!(cycles(&mut client) - before < 300, "it spins");
    assert_eq!(complaints(), 1);
    drop(links);
    assert_eq!(waiting.line("PING").text(), "PONG");
}

/// The server sees a cgroup tree of the test's own, with the quota that `quota` in its folder names.
#[test]
fn cores_auto_follows_a_quota_and_keeps_stored_cores() {
    const QUOTA: &str = r#"
        quota=$(cat quota || echo 100000)
        mount -t tmpfs tmpfs /sys/fs/cgroup
        for group in $(cut -d: -f3 /proc/self/cgroup); do
            for folder in "/sys/fs/cgroup/$group" "/sys/fs/cgroup/cpu/$group"; do
                mkdir -p "$folder"
                echo cpu > "$folder/cgroup.controllers"
                echo "$quota 100000" > "$folder/cpu.max"
                echo "$quota" > "$folder/cpu.cfs_quota_us"
                echo 100000 > "$folder/cpu.cfs_period_us"
            done
        done"#;
    let mut server =
        ringmaster_under(&["unshare", "-rm", "sh"], QUOTA, 2, &["--cores", "auto", "--bootstrap", "yes"]);
    assert!(server.log().contains("cores=1,"));
    let cpus: usize = String::from_utf8(run("nproc", &[]).stdout).unwrap().trim().parse().unwrap();
    for quota in ["200000", "100000"] {
        assert!(server.end());
        fs::write(server.folder.join("quota"), quota).unwrap();
        server.restart(&[]).unwrap();
        assert!(server.log().contains(&format!("cores={},", cpus.min(2))), "with a quota of {quota}");
    }
}

#[test]
fn a_closed_terminal_and_a_limit_of_file_size_end_nothing() {
    let mut server = server(&[]);
    // SAFETY: sends a signal to a child that has not been waited for, so its process ID is still valid.
    assert_eq!(unsafe { libc::kill(server.pid() as i32, libc::SIGHUP) }, 0);
    let mut client = server.connect_when_ok();
    limit(&server, "--fsize=10:");
    assert!(client.line("SAVE").text().starts_with("ERR"));
    limit(&server, "--fsize=10000000:");
    assert!(server.end());
}

#[test]
fn a_keepalive_above_the_kernels_maximum_is_taken() {
    assert_eq!(ask(&server(&["--tcp-keepalive", "2147483647"]), "PING"), "PONG");
}

#[test]
fn huge_pages_are_disabled_only_on_request() {
    for (disable, expected) in [("yes", "THP_enabled:\t0"), ("no", "THP_enabled:\t1")] {
        let server = server(&["--disable-thp", disable]);
        let status = fs::read_to_string(format!("/proc/{}/status", server.pid())).unwrap();
        // A kernel without huge pages always reports 0.
        let has_huge_pages = fs::exists("/sys/kernel/mm/transparent_hugepage").unwrap();
        assert_eq!(status.contains(expected), has_huge_pages || disable == "yes", "{status}");
    }
}
