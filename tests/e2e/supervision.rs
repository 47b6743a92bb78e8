//! What systemd, orchestrators and collectors of logs see of a server.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::net::UnixDatagram;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use kit::{Client, free_ports, ringmaster, wait_until};

use crate::nodes::ask;

/// The status code and the body.
pub fn probe(port: u16, path: &str) -> String {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("the port listens");
    stream.write_all(format!("GET {path} HTTP/1.1\r\n\r\n").as_bytes()).unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    format!("{} {}", &answer[9..12], answer.split_once("\r\n\r\n").expect("a body").1.trim())
}

#[test]
pub fn probes_follow_a_node_from_its_start_to_its_sync() {
    let port = free_ports(1);
    let master = ringmaster(1, &["--bootstrap", "yes"]);
    let node = ringmaster(1, &["--metrics-port", &port.to_string()]);
    for path in ["/livez", "/startupz", "/readyz?exclude=cluster"] {
        wait_until(path, || probe(port, path) == "200 ok");
    }
    assert_eq!(probe(port, "/readyz"), "503 core 0 finds the cluster down");
    let id = ask(&master, "CLUSTER MYID");
    ask(&master, "CONFIG SET repl-diskless-sync-delay 0 requirepass secret");
    ask(&node, &format!("CLUSTER MEET 127.0.0.1 {}", master.port));
    wait_until("it follows", || ask(&node, &format!("CLUSTER REPLICATE {id}")) == "OK");
    wait_until("it cannot sync", || probe(port, "/readyz") == "503 core 0 waits for its master's data");
    ask(&node, "CONFIG SET masterauth secret requirepass secret");
    wait_until("it is ready, and says so without a password", || probe(port, "/readyz") == "200 ok");
    let log = node.log();
    assert!(log.lines().any(|line| line.contains(":S ") && line.contains("REPLICA sync")), "{log}");
    assert!(probe(port, "/metrics").starts_with("401"));
}

#[test]
fn a_core_that_hangs_fails_the_probes() {
    let port = free_ports(1);
    let args = ["--bootstrap", "yes", "--enable-debug-command", "yes", "--metrics-port", &port.to_string()];
    let server = ringmaster(2, &args);
    wait_until("it is ready", || probe(port, "/readyz") == "200 ok");
    let mut client = Client::connect(server.port + 1);
    client.send(b"DEBUG SLEEP 100\r\n");
    wait_until("it is missed", || probe(port, "/livez") == "503 core 1 does not answer");
}

struct Ended(Child);

impl Drop for Ended {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn systemd_hears_of_start_life_and_end() {
    let mut earlier = ringmaster(2, &["--bootstrap", "yes"]);
    assert!(earlier.end());
    let path = earlier.folder.join("notify");
    let socket = UnixDatagram::bind(&path).unwrap();
    socket.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
    let mut command = Command::new(kit::binary("ringmaster"));
    command.args(["--cores", "2", "--supervised", "auto", "--port", &earlier.port.to_string()]);
    command.env("NOTIFY_SOCKET", path).env("WATCHDOG_USEC", "2000000").env_remove("WATCHDOG_PID");
    let mut server = Ended(command.current_dir(&earlier.folder).stdout(Stdio::null()).spawn().unwrap());
    let hear = |wanted: &str| {
        wait_until(wanted, || {
            let mut bytes = [0; 200];
            let len = socket.recv(&mut bytes).expect(wanted);
            String::from_utf8_lossy(&bytes[..len]).lines().any(|line| line == wanted)
        });
    };
    hear("READY=1");
    let mut client = Client::connect(earlier.port + 1);
    let info = client.line("INFO").text();
    assert!(info.contains("\nloading:0") && info.contains("process_supervised:systemd"), "{info}");
    hear("WATCHDOG=1");
    // SAFETY: signals a child that has not been waited for.
    assert_eq!(unsafe { libc::kill(server.0.id() as i32, libc::SIGUSR1) }, 0);
    hear("RELOADING=1");
    hear("READY=1");
    client.send(b"SHUTDOWN\r\n");
    hear("STOPPING=1");
    assert!(server.0.wait().unwrap().success());
}

#[test]
fn ports_are_free_when_the_process_has_ended() {
    let metrics = free_ports(1);
    let mut server = ringmaster(2, &["--bootstrap", "yes", "--metrics-port", &metrics.to_string()]);
    assert!(server.end());
    for port in [metrics, server.port + 10_000, server.port + 10_001, server.port, server.port + 1] {
        TcpListener::bind(("127.0.0.1", port)).unwrap_or_else(|e| panic!("port {port}: {e}"));
    }
}

#[test]
fn a_line_of_the_log_names_its_core_in_every_format() {
    let server = ringmaster(2, &["--bootstrap", "yes"]);
    wait_until("it is up", || server.log().contains(" * Ready to accept connections"));
    let mut client = Client::connect(server.port + 1);
    let text = "ключ \"a\"\\\nb";
    let mut line = |settings: &str| {
        assert_eq!(client.line(&format!("CONFIG SET {settings}")).text(), "OK");
        client.call(&["EVAL", "redis.log(redis.LOG_WARNING, ARGV[1])", "0", text]);
        server.log().lines().rfind(|line| line.contains("ключ")).expect("it is logged").to_owned()
    };
    assert!(line("log-format legacy").ends_with(r#" # [core 1] ключ "a"\\nb"#));
    assert!(line("log-format logfmt").ends_with(r#" level=warning core=1 message="ключ \"a\"\\\nb""#));
    let json: serde_json::Value =
        serde_json::from_str(&line("log-format json log-timestamp-format iso8601")).unwrap();
    let time = json["timestamp"].as_str().expect("a text");
    assert_eq!(time.replace(char::is_numeric, "0").replace('+', "-"), "0000-00-00T00:00:00.000-00:00");
    let expected = serde_json::json!({
        "pid": server.pid(), "role": "primary", "timestamp": time, "level": "warning", "core": 1, "message": text
    });
    assert_eq!(json, expected);
}
