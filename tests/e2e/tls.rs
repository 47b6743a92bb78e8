//! TLS with redis-cli, redis-py and ringmaster-bench, with valid and invalid certificates.

mod certificates;

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::atomic::{AtomicU32, Ordering};

use kit::{Client, Process, Value, answers, free_ports, ringmaster, run, wait_until};
use pkcs8::{LineEnding, PrivateKeyInfoRef, SecretDocument};
use rcgen::{
    BasicConstraints, Certificate, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, KeyUsagePurpose,
};

/// A certificate authority and its certificates as files, in a folder that is deleted when this value is dropped.
pub struct TestAuthority {
    folder: PathBuf,
    authority: CertifiedIssuer<'static, KeyPair>,
}

impl TestAuthority {
    /// Creates an authority and the certificate `own`.
    pub fn new() -> TestAuthority {
        static NUMBER: AtomicU32 = AtomicU32::new(0);
        let name =
            format!("ringmaster-tls-{}-{}", std::process::id(), NUMBER.fetch_add(1, Ordering::Relaxed));
        let folder = std::env::temp_dir().join(name);
        fs::create_dir_all(&folder).expect("the temporary folder can be written");
        let mut params = CertificateParams::new(vec![]).expect("no name is wrong");
        params.distinguished_name.push(DnType::CommonName, format!("authority of {}", folder.display()));
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        // Python's default context insists on this extension, and on the authority's key identifier in what it signs.
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        let key = KeyPair::generate().expect("a key");
        let authority = CertifiedIssuer::self_signed(params, key).expect("a certificate");
        let paper = TestAuthority { folder, authority };
        paper.write("ca.crt", &paper.authority.pem());
        paper.sign("own");
        paper
    }

    /// Creates a certificate for this machine, as `name.crt` and `name.key`.
    pub fn sign(&self, name: &str) -> Certificate {
        let names = vec!["localhost".to_owned(), "127.0.0.1".to_owned()];
        let key = KeyPair::generate().expect("a key");
        let mut params = CertificateParams::new(names).expect("good names");
        params.use_authority_key_identifier_extension = true;
        let certificate = params.signed_by(&key, &self.authority).expect("a certificate");
        self.write(&format!("{name}.crt"), &certificate.pem());
        self.write(&format!("{name}.key"), &key.serialize_pem());
        certificate
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.folder.join(name), text).expect("the folder can be written");
    }

    /// The path of the file `name`.
    pub fn path(&self, name: &str) -> String {
        self.folder.join(name).display().to_string()
    }

    /// Starts a server with `cores` cores. Also returns its first TLS port.
    pub fn server(&self, cores: u16, more: &[&str]) -> (Process, u16) {
        let port = free_ports(cores);
        let (text, own, key, ca) =
            (port.to_string(), self.path("own.crt"), self.path("own.key"), self.path("ca.crt"));
        let tls =
            ["--tls-port", &text, "--tls-cert-file", &own, "--tls-key-file", &key, "--tls-ca-cert-file", &ca];
        (ringmaster(cores, &[&["--bootstrap", "yes"], &tls[..], more].concat()), port)
    }

    /// Runs redis-cli with TLS, trusting this authority. `more` may contain a client certificate.
    fn cli(&self, port: u16, more: &[&str]) -> String {
        let (port, ca) = (port.to_string(), self.path("ca.crt"));
        let output = run("redis-cli", &[&["--tls", "--cacert", &ca, "-p", &port], more].concat());
        text(&output)
    }

    pub fn cli_with_certificate(&self, port: u16, more: &[&str]) -> String {
        let (own, key) = (self.path("own.crt"), self.path("own.key"));
        self.cli(port, &[&["--cert", &own, "--key", &key], more].concat())
    }
}

impl Drop for TestAuthority {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.folder);
    }
}

fn text(output: &Output) -> String {
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}

#[test]
fn redis_cli_follows_the_cluster_by_tls_ports() {
    let paper = TestAuthority::new();
    let (_server, port) = paper.server(3, &[]);
    for i in 0..20 {
        let (key, value) = (format!("key:{i}"), "x".repeat(i * 5000));
        assert_eq!(paper.cli_with_certificate(port, &["-c", "SET", &key, &value]).trim(), "OK");
        assert_eq!(paper.cli_with_certificate(port, &["-c", "GET", &key]).trim(), value);
    }
    let slots = paper.cli_with_certificate(port, &["CLUSTER", "SLOTS"]);
    assert!((0..3).all(|i| slots.lines().any(|line| line == (port + i).to_string())), "{slots}");
}

#[test]
fn our_generator_over_tls() {
    let paper = TestAuthority::new();
    let (_server, port) = paper.server(2, &[]);
    let (port, ca, own, key) =
        (port.to_string(), paper.path("ca.crt"), paper.path("own.crt"), paper.path("own.key"));
    let bench = |papers: &[&str]| {
        let load = ["-p", &port, "-q", "--tls", "-n", "3000", "-P", "16", "-d", "10-40000"];
        let set = ["--command", "SET __key__ __data__", "--resp", "3"];
        let program = kit::binary("ringmaster-bench").display().to_string();
        text(&run(&program, &[&load[..], &set, papers].concat()))
    };
    let done = bench(&["--cacert", &ca, "--cert", &own, "--key", &key]);
    // Both cores are reached through their TLS ports, without errors.
    assert!(done.matches("127.0.0.1:").count() >= 3 && !done.contains("counted:"), "{done}");
    assert!(bench(&["--insecure", "--cert", &own, "--key", &key]).contains("SET: "));
    for (papers, expected) in [
        (vec![], "--tls requires --cacert"),
        (vec!["--cacert", &ca], "CertificateRequired"),
        (vec!["--cacert", "/nowhere/ca.crt"], "/nowhere/ca.crt"),
    ] {
        let refused = bench(&papers);
        assert!(refused.contains(expected) && refused.trim_end().lines().count() == 1, "{refused}");
    }
    let stranger = TestAuthority::new();
    assert!(bench(&["--cacert", &stranger.path("ca.crt")]).contains("UnknownIssuer"));
}

#[test]
fn redis_py_over_tls() {
    let paper = TestAuthority::new();
    let (_server, port) = paper.server(3, &["--tls-auth-clients", "no"]);
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    let output = Command::new(here.join(".venv/bin/python"))
        .args([here.join("e2e/redis_py_tls.py").as_os_str(), port.to_string().as_ref()])
        .arg(paper.path("ca.crt"))
        .output()
        .expect("python runs: tests/run installs it");
    assert!(output.status.success(), "{}", text(&output));
}

#[test]
fn who_shows_no_certificate_is_refused_unless_allowed() {
    let paper = TestAuthority::new();
    let (server, port) = paper.server(1, &[]);
    assert!(!paper.cli(port, &["PING"]).contains("PONG"));
    assert_eq!(paper.cli_with_certificate(port, &["PING"]).trim(), "PONG");
    let stranger = TestAuthority::new();
    let (crt, key) = (stranger.path("own.crt"), stranger.path("own.key"));
    assert!(!paper.cli(port, &["--cert", &crt, "--key", &key, "PING"]).contains("PONG"));
    Client::connect(server.port).line("CONFIG SET tls-auth-clients optional");
    assert_eq!(paper.cli(port, &["PING"]).trim(), "PONG");
}

/// The ingress with and without TLS. When the plain ports of the cores are closed, the plain ingress must be closed
/// too.
#[test]
fn the_ingress_is_as_closed_as_the_rest() {
    let paper = TestAuthority::new();
    let (plain, tls) = (free_ports(1), free_ports(1));
    let ports = ["--ingress-port", &plain.to_string(), "--ingress-tls-port", &tls.to_string()];
    let (server, port) = paper.server(2, &[&ports[..], &["--unixsocket", "{dir}/socket"]].concat());
    let mut first = Client::connect(server.port);
    assert_eq!(Client::connect(plain).line("MSET a 1 b 2 c 3").text(), "OK");
    assert!(!answers(tls) && !paper.cli(tls, &["PING"]).contains("PONG"));
    assert_eq!(paper.cli_with_certificate(tls, &["MGET", "c", "a", "b"]), "3\n1\n2\n");

    assert_eq!(first.line("CONFIG SET port 0").text(), "OK");
    wait_until("nobody comes in plainly", || !answers(plain) && !answers(tls) && !answers(server.port));
    for port in [plain, tls, port, port + 1] {
        assert!(!paper.cli(port, &["PING"]).contains("PONG"), "{port} asks for no certificate");
        assert_eq!(paper.cli_with_certificate(port, &["PING"]).trim(), "PONG");
    }
    assert_eq!(paper.cli_with_certificate(plain, &["MGET", "c", "a", "b"]), "3\n1\n2\n");
    // When the TLS ports are closed as well, the plain ingress port must still require TLS.
    assert_eq!(first.line("CONFIG SET tls-port 0").text(), "OK");
    assert!(!answers(plain));
    assert_eq!(paper.cli_with_certificate(plain, &["PING"]).trim(), "PONG");
    // The Unix socket is protected by its file permissions and stays open.
    let socket = server.folder.join("socket").display().to_string();
    assert_eq!(text(&run("redis-cli", &["-s", &socket, "PING"])).trim(), "PONG");
}

/// The metrics port does not require a client certificate. When the plain ports are closed, it must no longer show the
/// names of keys. Statistics remain available.
#[test]
fn names_of_keys_are_not_told_to_who_shows_no_certificate() {
    let paper = TestAuthority::new();
    let metrics = free_ports(1);
    let (server, _) = paper.server(1, &["--metrics-port", &metrics.to_string()]);
    let status = |path: &str| {
        let mut stream = TcpStream::connect(("127.0.0.1", metrics)).expect("the server listens");
        stream.write_all(format!("GET {path} HTTP/1.1\r\n\r\n").as_bytes()).expect("it reads");
        let mut answer = String::new();
        stream.read_to_string(&mut answer).expect("it answers");
        answer.split(' ').nth(1).map(str::to_owned)
    };
    assert_eq!(status("/api/hotkeys").as_deref(), Some("200"));
    assert_eq!(Client::connect(server.port).line("CONFIG SET port 0").text(), "OK");
    assert_eq!(status("/api/hotkeys").as_deref(), Some("403"));
    assert_eq!(status("/metrics").as_deref(), Some("200"));
}

#[test]
fn a_certificate_is_replaced_while_running() {
    let paper = TestAuthority::new();
    let (server, port) = paper.server(1, &["--tls-auth-clients", "no"]);
    let mut client = Client::connect(server.port);
    let set = |client: &mut Client, file: &str| {
        client.call(&[
            "CONFIG",
            "SET",
            "tls-cert-file",
            &format!("{file}.crt"),
            "tls-key-file",
            &format!("{file}.key"),
        ])
    };
    let stranger = TestAuthority::new();
    assert_eq!(set(&mut client, &stranger.path("own")), Value::ok());
    assert!(!paper.cli(port, &["PING"]).contains("PONG"), "its authority is unknown");
    paper.sign("next");
    assert_eq!(set(&mut client, &paper.path("next")), Value::ok());
    assert_eq!(paper.cli(port, &["PING"]).trim(), "PONG");
    let refused = set(&mut client, &paper.path("nothing")).text();
    assert!(refused.starts_with("ERR CONFIG SET failed"), "{refused}");
    assert_eq!(paper.cli(port, &["PING"]).trim(), "PONG");
}

#[test]
fn noise_on_the_tls_port_harms_nobody() {
    let paper = TestAuthority::new();
    let (_server, port) = paper.server(1, &["--tls-auth-clients", "no"]);
    for noise in [&b"PING\r\n"[..], b"\x16\x03\x01\xff\xff", &[0x16, 3, 1, 0, 5, 1, 0, 0, 1, 0], &[0; 70_000]]
    {
        let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("the server listens");
        let _ = stream.write_all(noise);
        let _ = stream.shutdown(std::net::Shutdown::Write);
        let _ = stream.read_to_end(&mut Vec::new());
    }
    assert_eq!(paper.cli(port, &["PING"]).trim(), "PONG");
}

#[test]
fn settings_that_do_not_fit_are_one_sentence() {
    let paper = TestAuthority::new();
    let binary = kit::binary("ringmaster");
    let start = |more: &[&str]| {
        let port = free_ports(2).to_string();
        let base = ["--port", "0", "--tls-port", &port, "--dir", paper.folder.to_str().expect("a path")];
        let output = Command::new(&binary).args(base).args(more).output().expect("it starts");
        assert_eq!(output.status.code(), Some(1));
        text(&output)
    };
    assert!(start(&[]).contains("No tls-cert-file or tls-key-file configured!"));
    let (own, key, ca) = (paper.path("own.crt"), paper.path("own.key"), paper.path("ca.crt"));
    let files = ["--tls-cert-file", &own, "--tls-key-file", &key];
    assert!(start(&files).contains("Either tls-ca-cert-file or tls-ca-cert-dir must be specified"));
    let all = [&files[..], &["--tls-ca-cert-file", &ca]].concat();
    assert!(start(&[&all[..], &["--tls-protocols", "SSLv3"]].concat()).contains("Invalid tls-protocols"));
    assert!(start(&[&all[..], &["--tls-ciphers", "RC4-MD5"]].concat()).contains("tls-ciphers"));
    let mixed = ["--tls-cert-file", &own, "--tls-key-file", &ca, "--tls-ca-cert-file", &ca];
    assert!(start(&mixed).contains("Failed to load private key"));
}

#[test]
fn a_key_with_a_password_is_opened_by_it() {
    let paper = TestAuthority::new();
    let plain = SecretDocument::from_pem(&fs::read_to_string(paper.path("own.key")).unwrap()).unwrap().1;
    let encrypted = PrivateKeyInfoRef::try_from(plain.as_bytes()).unwrap().encrypt("secret").unwrap();
    paper.write("own.key", &encrypted.to_pem("ENCRYPTED PRIVATE KEY", LineEnding::LF).unwrap());
    let (server, port) = paper.server(1, &["--tls-auth-clients", "no", "--tls-key-file-pass", "secret"]);
    assert_eq!(paper.cli(port, &["PING"]).trim(), "PONG");
    let mut client = Client::connect(server.port);
    let refused = client.line("CONFIG SET tls-key-file-pass wrong").text();
    assert!(refused.ends_with("Unable to update TLS configuration. Check server logs."), "{refused}");
    assert!(server.log().contains("it cannot be decrypted"), "{}", server.log());
}
