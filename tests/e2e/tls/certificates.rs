//! Certificates as `openssl` makes them, their exchange, and the life of sessions.

use std::fs;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use kit::{Client, Process, free_ports, wait_until};
use rcgen::{CertificateParams, KeyPair, date_time_ymd};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, ClientConnection, HandshakeKind, RootCertStore, StreamOwned};

use super::{TestAuthority, text};
use crate::nodes::ask;

/// `root CURVE` makes `ca.crt`; `issue NAME ISSUER CURVE [EXTENSION]` makes `NAME.crt`.
const OPENSSL: &str = "
    request() { openssl req -newkey ec -pkeyopt ec_paramgen_curve:$2 -nodes -keyout $1.key -subj /CN=$1 $3; }
    root() { request ca $1 -x509 > ca.crt; }
    issue() { request $1 $3 | openssl x509 -req -CA $2.crt -CAkey $2.key -CAcreateserial -days 10 -out $1.crt \
        -extfile <(echo ${4:-subjectAltName=IP:127.0.0.1}); }";

impl TestAuthority {
    /// Runs `script` in the folder.
    fn shell(&self, script: &str) -> String {
        let script = format!("{OPENSSL}\n{script}");
        let output = Command::new("bash").args(["-ec", &script]).current_dir(&self.folder).output().unwrap();
        assert!(output.status.success(), "{}", text(&output));
        text(&output)
    }

    pub fn client_config(&self) -> Arc<ClientConfig> {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(self.path("ca.crt")).unwrap()).unwrap();
        #[expect(deprecated, reason = "the provider is ring, as in the server")]
        let builder = ClientConfig::builder();
        Arc::new(builder.with_root_certificates(roots).with_no_client_auth())
    }
}

type Connection = StreamOwned<ClientConnection, TcpStream>;

fn connect(config: &Arc<ClientConfig>, port: u16) -> Connection {
    let session = ClientConnection::new(config.clone(), "127.0.0.1".try_into().unwrap()).unwrap();
    let mut stream = StreamOwned::new(session, TcpStream::connect(("127.0.0.1", port)).unwrap());
    stream.sock.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
    ping(&mut stream);
    stream
}

fn ping(stream: &mut Connection) {
    let mut reply = [0; 7];
    stream.write_all(b"PING\r\n").and_then(|()| stream.read_exact(&mut reply)).unwrap();
    assert_eq!(&reply, b"+PONG\r\n");
}

fn logs(server: &Process, words: &str) {
    wait_until(words, || server.log().contains(words));
}

#[test]
fn authorities_complete_the_chain_and_other_files_are_passed_over() {
    let paper = TestAuthority::new();
    let serial = paper.shell(
        "root P-256; issue upper ca P-256 basicConstraints=CA:true; issue lower upper P-384 basicConstraints=CA:true
         issue own lower P-256; cat ca.crt upper.crt > bundle.crt; mkdir secret; cp lower.crt own.key secret
         openssl x509 -in own.crt -noout -serial",
    );
    let (bundle, folder) = (paper.path("bundle.crt"), paper.path("secret"));
    let (server, port) = paper.server(3, &["--tls-ca-cert-file", &bundle, "--tls-ca-cert-dir", &folder]);
    assert_eq!(paper.cli_with_certificate(port + 2, &["PING"]).trim(), "PONG");
    assert_eq!(server.log().matches("own.key\" in tls-ca-cert-dir is skipped").count(), 1);
    let serial = serial.lines().find_map(|line| line.strip_prefix("serial=")).unwrap();
    assert!(ask(&server, "INFO tls").contains(&format!("tls_server_cert_serial:{serial}\r\n")));
}

#[test]
fn p521_serves_for_server_client_and_authority() {
    let [paper, stranger] = [(); 2].map(|()| TestAuthority::new());
    // Both authorities have the same name, so only the signature tells them apart.
    stranger.shell("root P-521; issue own ca P-521");
    paper.shell(
        "root P-521; issue own ca P-521; openssl ec -in own.key -out sec1.key; issue odd ca secp256k1",
    );
    let (server, port) = paper.server(1, &[]);
    let (file, key) = (stranger.path("own.crt"), stranger.path("own.key"));
    for (version, own) in [("TLSv1.3", "own.key"), ("TLSv1.2", "sec1.key")] {
        assert_eq!(
            ask(&server, &format!("CONFIG SET tls-protocols {version} tls-key-file {}", paper.path(own))),
            "OK"
        );
        assert_eq!(paper.cli_with_certificate(port, &["PING"]).trim(), "PONG", "{version}");
        assert!(!paper.cli(port, &["--cert", &file, "--key", &key, "PING"]).contains("PONG"));
    }
    for (key, why) in [(key, "KeyMismatch"), (paper.path("odd.key"), "it must be RSA")] {
        assert!(ask(&server, &format!("CONFIG SET tls-key-file {key}")).starts_with("ERR"));
        logs(&server, why);
    }
}

#[test]
fn certificates_that_only_openssl_takes_are_named() {
    let paper = TestAuthority::new();
    // From OpenSSL 3.2 on, version 1 must be asked for.
    paper.shell(
        "root P-256; issue own ca P-256; request old P-256 > old.csr
         openssl req -x509v1 -config /dev/null -in old.csr -CA ca.crt -CAkey ca.key -out old.crt ||
         openssl x509 -req -in old.csr -CA ca.crt -CAkey ca.key -out old.crt",
    );
    let (server, port) = paper.server(1, &["--loglevel", "verbose"]);
    for (name, why) in [("old", "refused: it is an X.509 version 1"), ("ca", "CA:TRUE")] {
        let (file, key) = (paper.path(&format!("{name}.crt")), paper.path(&format!("{name}.key")));
        assert!(!paper.cli(port, &["--cert", &file, "--key", &key, "PING"]).contains("PONG"));
        logs(&server, why);
    }
    let set =
        format!("CONFIG SET tls-cert-file {} tls-key-file {}", paper.path("old.crt"), paper.path("old.key"));
    assert!(ask(&server, &set).starts_with("ERR"));
    // The command in the message makes a certificate that works.
    let log = server.log();
    let line = log.lines().find(|line| line.contains("old.crt: it is an X.509 version 1")).unwrap();
    let advice = line.split_once("an extension: ").unwrap().1.replace("<host>", "localhost");
    paper.shell(&advice.replace("<request>", "old.csr").replace("<certificate>", "old.crt"));
    assert_eq!(ask(&server, &set), "OK");
    assert_eq!(paper.cli_with_certificate(port, &["PING"]).trim(), "PONG");
}

#[test]
fn a_certificate_out_of_its_time_is_reported() {
    let paper = TestAuthority::new();
    let valid = |from: i32, to: i32| {
        let (key, mut params) = (KeyPair::generate().unwrap(), CertificateParams::default());
        (params.not_before, params.not_after) = (date_time_ymd(from, 1, 1), date_time_ymd(to, 1, 1));
        paper.write("own.crt", &params.signed_by(&key, &paper.authority).unwrap().pem());
        paper.write("own.key", &key.serialize_pem());
    };
    valid(2019, 2020);
    let metrics = free_ports(1);
    let (server, _) = paper.server(2, &["--metrics-port", &metrics.to_string()]);
    logs(&server, "own.crt expired on 2020-01-01");
    assert!(ask(&server, "INFO tls").contains("tls_server_cert_expires_in_seconds:0\r\n"));
    let (mut stream, mut page) = (TcpStream::connect(("127.0.0.1", metrics)).unwrap(), String::new());
    stream
        .write_all(b"GET /metrics HTTP/1.1\r\n\r\n")
        .and_then(|()| stream.read_to_string(&mut page))
        .unwrap();
    let name = "ringmaster_tls_certificate_days_left{certificate=\"server\"} ";
    let days: f64 = page.lines().find_map(|line| line.strip_prefix(name)).unwrap().parse().unwrap();
    let since_2020 = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs_f64() / 86_400.0 - 18_262.0;
    assert!((days + since_2020).abs() < 0.1, "{days}");
    valid(2200, 2201);
    let set = format!("CONFIG SET tls-cert-file {}", paper.path("own.crt"));
    assert_eq!(Client::connect(server.port + 1).line(&set).text(), "OK");
    logs(&server, "own.crt is not valid before 2200-01-01");
}

#[test]
fn exchanged_files_are_read_again_once_they_fit() {
    let paper = TestAuthority::new();
    let (old, new) = (paper.sign("own"), paper.sign("next"));
    let (server, port) = paper.server(2, &["--tls-auth-clients", "no", "--tls-auto-reload-interval", "1"]);
    let shown = |port| connect(&paper.client_config(), port).conn.peer_certificates().unwrap()[0].clone();
    let mut open = connect(&paper.client_config(), port);
    fs::rename(paper.path("next.crt"), paper.path("own.crt")).unwrap();
    logs(&server, "Keeping the previous TLS configuration");
    assert_eq!(&shown(port), old.der());
    fs::rename(paper.path("next.key"), paper.path("own.key")).unwrap();
    logs(&server, "TLS materials reloaded");
    wait_until("both cores show the new one", || &shown(port) == new.der() && &shown(port + 1) == new.der());
    ping(&mut open);
}

#[test]
fn a_session_cache_of_any_size_resumes_sessions() {
    let paper = TestAuthority::new();
    for size in ["0", "2147483647"] {
        let (_server, port) =
            paper.server(1, &["--tls-auth-clients", "no", "--tls-session-cache-size", size]);
        let config = paper.client_config();
        let kinds = [(); 2].map(|()| connect(&config, port).conn.handshake_kind().unwrap());
        assert_eq!(kinds, [HandshakeKind::Full, HandshakeKind::Resumed]);
    }
}

#[test]
fn clients_that_have_given_up_get_no_handshake() {
    const HANDSHAKE_RECORD: u8 = 22;
    let paper = TestAuthority::new();
    let (server, port) = paper.server(1, &["--tls-auth-clients", "no"]);
    let (config, mut hello) = (paper.client_config(), Vec::new());
    let mut session = ClientConnection::new(config.clone(), "127.0.0.1".try_into().unwrap()).unwrap();
    session.write_tls(&mut hello).unwrap();
    let links = [(); 100].map(|()| TcpStream::connect(("127.0.0.1", port)).unwrap());
    connect(&config, port);
    server.freeze();
    for mut link in &links {
        link.write_all(&hello).and_then(|()| link.shutdown(Shutdown::Write)).unwrap();
    }
    server.thaw();
    let is_answered = |mut link: &TcpStream| {
        let mut first = [0];
        link.read_exact(&mut first).is_ok() && first == [HANDSHAKE_RECORD]
    };
    // Some may have their turn before the server has read the end.
    assert!(!links.iter().all(is_answered));
    connect(&config, port);
}

/// Without `close_notify`, rustls ends a read with `UnexpectedEof`, as OpenSSL 3 does.
#[test]
fn every_end_of_a_connection_is_announced() {
    let paper = TestAuthority::new();
    let (mut server, port) = paper.server(1, &["--tls-auth-clients", "no"]);
    let ends = |why: &str, end: &mut dyn FnMut(&mut Connection)| {
        let mut stream = connect(&paper.client_config(), port);
        end(&mut stream);
        stream.read_to_end(&mut Vec::new()).unwrap_or_else(|e| panic!("{why}: {e}"));
    };
    for request in ["QUIT\r\n", "*x\r\n", "CLIENT KILL TYPE normal SKIPME no\r\n"] {
        ends(request, &mut |stream| stream.write_all(request.as_bytes()).unwrap());
    }
    for order in ["CLIENT KILL TYPE normal", "CONFIG SET timeout 1"] {
        ends(order, &mut |_| drop(ask(&server, order)));
    }
    ask(&server, "CONFIG SET timeout 0");
    ends("SIGTERM", &mut |_| assert!(server.end()));
}
