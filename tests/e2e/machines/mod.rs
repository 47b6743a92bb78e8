//! Machines of other kinds: without io_uring, with a network card of several queues, and with two sockets.

mod two_sockets;

use std::path::Path;
use std::process::{Command, Output};

use kit::{Client, binary, free_ports, has_io_uring, ringmaster, ringmaster_under};

const WITHOUT_IO_URING: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/without-io-uring");

fn without_io_uring(program: &str, args: &[&str]) -> (Option<i32>, String) {
    printed(Command::new(WITHOUT_IO_URING).arg(binary(program)).args(args).output().unwrap())
}

fn printed(output: Output) -> (Option<i32>, String) {
    (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

fn api(client: &mut Client) -> String {
    client
        .line("INFO server")
        .text()
        .lines()
        .find_map(|line| line.strip_prefix("multiplexing_api:"))
        .unwrap()
        .to_owned()
}

#[test]
fn without_io_uring_the_server_says_so_once_and_keeps_its_data() {
    let args = ["--bootstrap", "yes", "--appendonly", "yes", "--appendfsync", "always"];
    let mut server = ringmaster_under(&[WITHOUT_IO_URING, "sh"], "", 2, &args);
    let mut client = Client::connect(server.port);
    assert_eq!(api(&mut client), "epoll");
    for line in ["SET b 1", "SAVE", "SET b 2"] {
        assert_eq!(client.line(line).text(), "OK");
    }
    let log = server.log();
    let lines: Vec<&str> =
        log.lines().filter(|line| line.contains("io_uring") || line.contains("I/O")).collect();
    assert!(
        matches!(lines[..], [line] if line.contains("more CPU time") && line.contains("seccomp")),
        "{log}"
    );
    server.kill();
    server.restart(&[]).unwrap();
    assert_eq!(Client::connect(server.port).line("GET b").text(), "2");
}

#[test]
fn a_directive_insists_on_either() {
    let port = free_ports(1).to_string();
    let (code, text) = without_io_uring("ringmaster", &["--port", &port, "--multiplexing-api", "io_uring"]);
    assert!(code == Some(1) && text.contains("io_uring is not allowed here"), "{text}");
    let args = ["--bootstrap", "yes", "--multiplexing-api", "epoll"];
    let server = ringmaster_under(&[WITHOUT_IO_URING, "--kill", "sh"], "", 1, &args);
    assert_eq!(Client::connect(server.port).line("SAVE").text(), "OK");
    assert!(!server.log().contains("io_uring"), "{}", server.log());
}

#[test]
fn the_generator_runs_without_io_uring_and_the_tuner_notices() {
    let server = ringmaster(1, &["--bootstrap", "yes"]);
    let port = server.port.to_string();
    // The values are larger than a socket takes at once.
    let load = ["-p", &port, "-t", "set,get", "-n", "6", "-c", "2", "-r", "1", "-d", "6000000"];
    let (code, text) = without_io_uring("ringmaster-bench", &load);
    assert!(code == Some(0) && text.matches("using epoll").count() == 1, "{text}");
    assert_eq!(Client::connect(server.port).line("DBSIZE"), kit::Value::Integer(1));
    let (code, text) = without_io_uring("ringmaster-bench", &["-p", &port, "--multiplexing-api", "io_uring"]);
    assert!(code == Some(1) && text.contains("io_uring is not available"), "{text}");
    let check = ["check", "--only", "io_uring,seccomp", "--port", "1"];
    let (code, text) = without_io_uring("ringmaster-tune", &check);
    assert!(code == Some(1) && text.contains("2 high"), "{text}");
}

#[test]
fn busy_polling_is_set_up_or_reported() {
    let server = ringmaster(1, &["--busy-poll-usec", "50", "--multiplexing-api", "epoll"]);
    assert!(server.log().contains("busy-poll-usec has no effect"), "{}", server.log());
    if has_io_uring() {
        let server = ringmaster(1, &["--busy-poll-usec", "50"]);
        assert_eq!(api(&mut Client::connect(server.port)), "io_uring");
        let release = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap();
        let version: Vec<u32> = release.split('.').take(2).map(|number| number.parse().unwrap()).collect();
        assert_eq!(server.log().contains("busy-poll-usec has no effect"), version < vec![6, 9]);
    }
}

#[test]
fn connections_over_a_veth_pair_land_on_the_core_of_their_cpu() {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("e2e/machines/veth.py");
    let (code, text) =
        printed(Command::new("python3").arg(script).arg(binary("ringmaster")).output().unwrap());
    assert_eq!(code, Some(0), "{text}");
}
