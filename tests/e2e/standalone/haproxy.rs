//! A real HAProxy that finds the master with the usual check of `role:master`.

use std::io::{Read, Write};
use std::net::TcpStream;

use kit::{Client, Process, Value, free_ports, peer_with_file, wait_until};

use super::sentinel::Group;

/// A single check changes the state of a server, so no wrong reply is hidden.
const SETTINGS: &str = r"defaults
  mode tcp
  timeout connect 10s
  timeout client 60s
  timeout server 60s
listen main
  bind 127.0.0.1:{port}
  option tcp-check
  option log-health-checks
  log stdout format raw daemon
  tcp-check send PING\r\n
  tcp-check expect string +PONG
  tcp-check send info\ replication\r\n
  tcp-check expect string role:master
  tcp-check send QUIT\r\n
  tcp-check expect string +OK
  timeout check 3s
  default-server check inter 300ms rise 1 fall 1
";

/// Number of checks that the master must pass in a row. Each has a new connection, which any core may accept.
const CHECKS: u64 = 10;

pub struct Haproxy {
    process: Process,
    stats_port: u16,
}

impl Haproxy {
    pub fn start(group: &Group) -> Haproxy {
        let stats_port = free_ports(1);
        let mut lines =
            format!("global\n  maxconn 100\n  stats socket ipv4@127.0.0.1:{stats_port}\n{SETTINGS}");
        for node in &group.nodes {
            lines += &format!("  server {0} 127.0.0.1:{0}\n", node.port);
        }
        Haproxy { process: peer_with_file("HAPROXY", &["-db", "-f", "{dir}/redis.conf"], &lines), stats_port }
    }

    /// The servers that are up, and how often any has gone down.
    fn state(&self) -> (Vec<u16>, u64) {
        let (mut stream, mut text) =
            (TcpStream::connect(("127.0.0.1", self.stats_port)).unwrap(), String::new());
        stream.write_all(b"show stat -1 4 -1\n").and_then(|()| stream.read_to_string(&mut text)).unwrap();
        let rows: Vec<Vec<&str>> = text.trim().lines().map(|line| line.split(',').collect()).collect();
        let [name, status, downs] = ["svname", "status", "chkdown"]
            .map(|column| rows[0].iter().position(|title| *title == column).expect("a column"));
        let up = rows[1..].iter().filter(|row| row[status] == "UP").map(|row| row[name].parse().unwrap());
        (up.collect(), rows[1..].iter().map(|row| row[downs].parse::<u64>().unwrap()).sum())
    }

    /// Waits until only the master is up, and stays so. Then every connection must be able to write.
    pub fn assert_steady(&self, group: &Group) {
        let mut master = group.master().client();
        // Only a check that has seen `role:master` goes on to QUIT.
        let mut passed = || {
            let stats = master.line("INFO commandstats").text();
            let calls = stats.split_once("cmdstat_quit:calls=").and_then(|(_, rest)| rest.split_once(','));
            calls.map_or(0, |(calls, _)| calls.parse::<u64>().unwrap())
        };
        // A failover may still fail one check, for example by CLIENT KILL. A role that flaps never passes so many.
        let (mut found, mut before) = (self.state(), passed());
        wait_until("HAProxy finds only the master, many times in a row", || {
            let state = self.state();
            if state != found || state.0 != [group.master().port] {
                (found, before) = (state, passed());
            }
            passed() >= before + CHECKS
        });
        for _ in 0..CHECKS {
            assert_eq!(Client::connect(self.process.port).line("SET through-haproxy 1"), Value::ok());
        }
    }
}
