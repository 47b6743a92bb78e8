//! Processes of several cores, which share their connections.

use std::io::{Read, Write};
use std::net::TcpStream;

use kit::{Client, Process, Value, free_ports, ringmaster, wait_until};

use crate::tls::TestAuthority;

fn ask(port: u16, line: &str) -> String {
    Client::connect(port).line(line).text()
}

/// Makes a cluster in which each process has one master with slots, on its last core. With each process come its number
/// of cores and the port at which the first is met.
fn join(processes: &[(&Process, u16, u16)]) {
    let (count, nodes) = (processes.len(), processes.iter().map(|(_, cores, _)| cores).sum::<u16>());
    for (i, (process, cores, _)) in processes.iter().enumerate() {
        let slots = format!("CLUSTER ADDSLOTSRANGE {} {}", 16384 * i / count, 16384 * (i + 1) / count - 1);
        assert_eq!(ask(process.port + cores - 1, &slots), "OK");
        for port in process.port..process.port + cores {
            assert_eq!(ask(port, &format!("CLUSTER MEET 127.0.0.1 {}", processes[0].2)), "OK");
        }
    }
    for (process, cores, _) in processes {
        for core in 0..*cores {
            let mut client = Client::connect_when_ok(process.port + core);
            wait_until("the core has links to all, but no connection of its own", || {
                let Value::Array(links) = client.line("CLUSTER LINKS") else { return false };
                links.len() == 2 * usize::from(nodes - cores)
                    && client.info_number::<usize>("cluster_connections")
                        == usize::from(core == 0) * 4 * (count - 1)
            });
        }
    }
}

fn assert_message_passes(from: u16, to: u16) {
    let (mut subscriber, text) = (Client::connect(to), "long ".repeat(30_000));
    subscriber.line("SUBSCRIBE news");
    Client::connect(from).call(&["PUBLISH", "news", &text]);
    assert!(matches!(subscriber.read(), Some(Value::Array(words)) if words[2].text() == text));
}

#[test]
fn four_connections_join_two_processes_with_tls_and_a_secret() {
    let paper = TestAuthority::new();
    let (own, key, ca) = (paper.path("own.crt"), paper.path("own.key"), paper.path("ca.crt"));
    let files = ["--tls-cert-file", &own, "--tls-key-file", &key, "--tls-ca-cert-file", &ca];
    let started = [3, 2, 1].map(|cores| {
        let (port, secret) = (free_ports(cores), "a secret that is long enough for the bus");
        let bus = ["--tls-port", &port.to_string(), "--tls-cluster", "yes", "--cluster-secret", secret];
        (ringmaster(cores, &[files, bus].concat()), cores, port)
    });
    join(&started.each_ref().map(|(process, cores, port)| (process, *cores, *port)));
    assert_message_passes(started[0].0.port + 1, started[2].0.port);
    assert_message_passes(started[2].0.port, started[1].0.port + 1);
}

#[test]
fn a_stuck_core_is_detected_and_does_not_silence_its_sibling() {
    let args = ["--cluster-node-timeout", "3000", "--enable-debug-command", "yes"];
    let [one, mut other] = [(); 2].map(|()| ringmaster(2, &args));
    join(&[(&one, 2, one.port), (&other, 2, other.port)]);
    let (ids, port, mut sleeper) = (one.node_ids(2), other.port + 1, Client::connect(one.port));
    let row =
        |id: &str| ask(port, "CLUSTER NODES").lines().find(|row| row.starts_with(id)).unwrap().to_owned();
    sleeper.send(b"DEBUG SLEEP 1000\r\n");
    wait_until("only the stuck core has failed", || {
        row(&ids[0]).contains("fail ") && !row(&ids[1]).contains("fail")
    });
    // New connections must find their way past it too.
    other.kill();
    other.restart(&[]).unwrap();
    wait_until("the sibling answers", || {
        row(&ids[1]).contains("master - 0 ") && row(&ids[1]).contains(" connected")
    });
    assert_message_passes(port, one.port + 1);
}

#[test]
fn a_newer_frame_closes_the_connection_and_changes_nothing() {
    let server = ringmaster(2, &["--bootstrap", "yes"]);
    let mut client = server.connect_when_ok();
    let before = client.line("CLUSTER SLOTS");
    // These bytes are part of the protocol, so they are spelled out.
    let mut knock =
        [&b"RCmb\0\0\x08\xD0\0\x01"[..], &[0; 30], b"52696e676d6173746572207472756e6b00000000", &[0; 2176]]
            .concat();
    knock[2241] = 2;
    let mut peer = TcpStream::connect(("127.0.0.1", server.port + 10_001)).unwrap();
    peer.write_all(&knock).unwrap();
    peer.read_exact(&mut [0; 6]).unwrap();
    peer.write_all(b"RCmb\0\0\0\x10\0\x02\0\0\xF0\0\0\0").unwrap();
    peer.read_to_end(&mut Vec::new()).unwrap();
    assert_eq!(server.log().matches("which sent a frame of version 2").count(), 1, "{}", server.log());
    assert_eq!(client.line("CLUSTER SLOTS"), before);
}
