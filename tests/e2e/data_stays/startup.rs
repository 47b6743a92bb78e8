//! A start uses the files that it finds, or says why not. It shares no port with another process.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use kit::{Client, Process, Value, answers, binary, free_ports, ringmaster, run, wait_until};

use crate::nodes::attach;
use crate::one_server::{self, expect};

/// A process with an ingress, with room for three cores. With two or three, `b` is a key of the first and `a` is not.
struct Server {
    process: Process,
    ingress: u16,
}

impl Server {
    fn start(cores: u16, more: &[&str]) -> Server {
        let (ingress, cores) = (free_ports(1), cores.to_string());
        let args = ["--bootstrap", "yes", "--cores", &cores, "--ingress-port", &ingress.to_string()];
        let server = Server { process: ringmaster(3, &[&args, more].concat()), ingress };
        server.wait_until_ready();
        server
    }

    /// One that has ended, and whose folder is empty.
    fn fresh(cores: u16, more: &[&str]) -> Server {
        let mut server = Server::start(cores, more);
        server.process.kill();
        fs::remove_dir_all(&server.process.folder).unwrap();
        fs::create_dir(&server.process.folder).unwrap();
        server
    }

    fn wait_until_ready(&self) {
        wait_until("it has loaded", || self.process.log().contains("Ready to accept"));
        let cores =
            self.process.log().split_once("cores=").map(|(_, rest)| rest[..1].parse().unwrap()).unwrap();
        for mut core in (0..cores).map(|core| self.core(core)) {
            wait_until("the core serves", || core.line("CLUSTER INFO").text().contains("cluster_state:ok"));
        }
    }

    /// Returns the log.
    fn resume(&mut self, more: &[&str]) -> String {
        self.process.restart(more).unwrap();
        self.wait_until_ready();
        self.process.log()
    }

    fn stop(&mut self) {
        assert!(self.process.end());
    }

    fn restart(&mut self, more: &[&str]) -> String {
        self.stop();
        self.resume(more)
    }

    fn ask(&self, line: &str) -> String {
        Client::connect(self.ingress).line(line).to_string().replace('"', "")
    }

    fn core(&self, core: u16) -> Client {
        Client::connect(self.process.port + core)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.process.folder.join(name)
    }

    fn home(&self, core: u16) -> PathBuf {
        self.path(&(self.process.port + core).to_string())
    }

    /// What is kept of `name` in `dir`.
    fn kept(&self, name: &str) -> Vec<PathBuf> {
        let paths = fs::read_dir(&self.process.folder).unwrap().map(|entry| entry.unwrap().path());
        paths.filter(|path| path.to_string_lossy().contains(&format!("/{name}.kept-"))).collect()
    }

    /// Gives the slots of the second of two cores to the first.
    fn empty_second_core(&self) {
        let id = self.core(0).line("CLUSTER MYID").text();
        let line = format!("CLUSTER MIGRATESLOTS SLOTSRANGE 8192 16383 NODE {id}");
        assert_eq!(self.core(1).line(&line).text(), "OK");
        let state = self.home(1).join("nodes.conf");
        wait_until("the slots have moved", || fs::read_to_string(&state).unwrap().contains(" 0-16383"));
    }
}

/// A dump in which `a` and `b` are `foreign`.
fn foreign_dump() -> Vec<u8> {
    let source = Server::start(1, &[]);
    assert_eq!([source.ask("MSET a foreign b foreign"), source.ask("SAVE")], ["+OK"; 2]);
    fs::read(source.path("dump.rdb")).unwrap()
}

const FOREIGN: &str = "*[foreign, foreign]";
const OWN: &str = "*[own, own]";

#[track_caller]
fn assert_names(log: &str, path: &Path, words: &str) {
    assert!(log.contains(&format!("{}{words}", path.display())), "{}{words} is not in {log}", path.display());
}

/// A process that may refuse to start.
struct Rival(Child);

impl Rival {
    fn start(dir: &Path, more: &[&str]) -> (Rival, u16) {
        let port = free_ports(2);
        fs::create_dir(dir).unwrap();
        let mut command = Command::new(binary("ringmaster"));
        command.args(["--port", &port.to_string(), "--cores", "2"]).args(more).current_dir(dir);
        (Rival(command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap()), port)
    }
}

impl Drop for Rival {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn of_processes_with_one_ingress_port_or_unix_socket_only_one_starts() {
    let host = ringmaster(1, &[]);
    let (ingress, socket) = (free_ports(1).to_string(), host.folder.join("socket").display().to_string());
    for shared in [["--ingress-port", &ingress], ["--unixsocket", &socket]] {
        let mut rivals =
            [0, 1, 2].map(|i| Rival::start(&host.folder.join(format!("{i}{}", shared[0])), &shared));
        let mut serving = 0;
        for (rival, port) in &mut rivals {
            wait_until("it serves or ends", || rival.0.try_wait().unwrap().is_some() || answers(*port));
            serving += usize::from(rival.0.try_wait().unwrap().is_none());
        }
        assert_eq!(serving, 1, "{shared:?}");
    }
}

#[test]
fn bind_cannot_join_the_ingress_of_another_process() {
    let server = Server::start(2, &["--bind", "127.0.0.1"]);
    let (other, _) = Rival::start(
        &server.path("other"),
        &["--bind", "127.0.0.2", "--ingress-port", &server.ingress.to_string()],
    );
    wait_until("it listens", || std::net::TcpStream::connect(("127.0.0.2", server.ingress)).is_ok());
    let mut client = server.core(0);
    let both = ["CONFIG", "SET", "bind", "127.0.0.1 127.0.0.2"];
    assert!(client.call(&both).text().starts_with("ERR CONFIG SET failed"));
    drop(other);
    wait_until("the port is free", || client.call(&both).text() == "OK");
    let mut cores = BTreeSet::new();
    wait_until("both cores accept clients", || {
        let Value::Integer(id) = Client::connect(server.ingress).line("CLIENT ID") else { panic!("no ID") };
        cores.insert(id % 2);
        cores.len() == 2
    });
}

#[test]
fn new_cores_have_the_functions() {
    for store in [["--appendonly", "no"], ["--appendonly", "yes"]] {
        let mut server = Server::start(1, &store);
        let code = "#!lua name=l\nredis.register_function('seven', function() return 7 end)";
        assert_eq!(server.core(0).call(&["FUNCTION", "LOAD", code]).text(), "l");
        server.stop();
        let all_have_them = |server: &Server, cores: u16| {
            for mut core in (0..cores).map(|core| server.core(core)) {
                assert_eq!(core.line("FCALL seven 0"), Value::Integer(7), "{store:?}, {cores} cores");
            }
        };
        for cores in [2, 2, 3, 2, 3] {
            server.resume(&["--cores", &cores.to_string()]);
            all_have_them(&server, cores);
            server.process.kill();
        }
        // They stay deleted.
        server.resume(&["--cores", "3"]);
        assert_eq!(server.core(0).line("FUNCTION FLUSH").text(), "OK");
        server.restart(&["--cores", "3"]);
        assert_eq!(server.core(2).line("FUNCTION LIST"), Value::Array(Vec::new()));
        assert_eq!(server.core(0).line("FUNCTION LIST"), Value::Array(Vec::new()));
    }
}

#[test]
fn files_beside_the_folders_are_named_and_the_advice_works() {
    let (mut server, dump) = (Server::start(2, &[]), foreign_dump());
    server.ask("MSET a own b own");
    let strays = [server.process.folder.clone(), server.home(5), server.path("7.removed-1")];
    for folder in &strays {
        fs::create_dir_all(folder).unwrap();
        fs::write(folder.join("dump.rdb"), &dump).unwrap();
    }
    let log = server.restart(&[]);
    strays.iter().for_each(|folder| assert_names(&log, &folder.join("dump.rdb"), " is not read"));
    assert_eq!(server.ask("MGET a b"), OWN);
    assert!(log.contains("move the folders of the cores out"));
    server.stop();
    (0..2).for_each(|core| fs::remove_dir_all(server.home(core)).unwrap());
    server.resume(&[]);
    assert_eq!(server.ask("MGET a b"), FOREIGN);
}

#[test]
fn a_dump_begins_the_append_only_file() {
    let dump = foreign_dump();
    let mut server = Server::fresh(1, &["--appendonly", "yes", "--save", ""]);
    fs::write(server.path("dump.rdb"), &dump).unwrap();
    server.resume(&[]);
    assert_eq!(server.ask("MGET a b"), FOREIGN);
    server.process.kill();
    fs::remove_file(server.path("dump.rdb")).unwrap();
    server.resume(&[]);
    assert_eq!(server.ask("MGET a b"), FOREIGN);

    let mut server = Server::start(2, &[]);
    server.ask("MSET a own b own");
    server.restart(&["--appendonly", "yes"]);
    assert_eq!(server.ask("MGET a b"), OWN);
}

#[test]
fn a_dump_beside_a_log_is_kept_unless_it_is_the_cores_own() {
    let (mut server, dump) = (Server::start(1, &["--appendonly", "yes"]), foreign_dump());
    server.ask("MSET a own b own");
    assert!(!server.restart(&[]).contains("is not read"));
    server.stop();
    fs::write(server.path("dump.rdb"), &dump).unwrap();
    let log = server.resume(&[]);
    assert_eq!(server.ask("MGET a b"), OWN);
    server.process.kill();
    server.resume(&[]);
    server.stop();
    let [kept] = &server.kept("dump.rdb")[..] else { panic!("it is not kept once: {log}") };
    assert_names(&log, kept, ". To load it instead");
    fs::rename(server.path("appendonlydir"), server.path("away")).unwrap();
    fs::rename(kept, server.path("dump.rdb")).unwrap();
    server.resume(&[]);
    assert_eq!(server.ask("MGET a b"), FOREIGN);
}

#[test]
fn a_log_that_is_off_outlasts_a_rewrite() {
    let mut server = Server::start(1, &["--appendonly", "yes", "--save", ""]);
    server.ask("MSET a own b own");
    let log = server.restart(&["--appendonly", "no"]);
    assert_names(&log, &server.path("appendonlydir"), " is not read");
    server.restart(&[]);
    assert_eq!(server.ask("MGET a b"), OWN);
    server.ask("SET c later");
    // Only the first of these starts finds anything new to keep.
    server.restart(&["--appendonly", "no"]);
    server.restart(&["--appendonly", "no"]);
    server.ask("CONFIG SET appendonly yes");
    wait_until("it is rewritten", || server.core(0).info("aof_rewrites") == "1");
    let mut kept = server.kept("appendonlydir");
    kept.sort();
    assert_eq!(kept.len(), 2, "{log}");
    for (kept, later) in kept.iter().zip(["0", "1"]) {
        server.stop();
        fs::remove_dir_all(server.path("appendonlydir")).unwrap();
        fs::rename(kept, server.path("appendonlydir")).unwrap();
        server.resume(&[]);
        assert_eq!(
            [server.ask("MGET a b"), server.core(0).line("EXISTS c").to_string()],
            [OWN, &format!(":{later}")]
        );
    }
}

#[test]
fn a_log_without_its_manifest_is_kept() {
    let mut server = Server::start(1, &["--appendonly", "yes", "--save", ""]);
    server.ask("MSET a own b own");
    server.stop();
    let commands = fs::read(server.path("appendonlydir/appendonly.aof.1.incr.aof")).unwrap();
    fs::remove_file(server.path("appendonlydir/appendonly.aof.manifest")).unwrap();
    let log = server.resume(&[]);
    let [kept] = &server.kept("appendonlydir")[..] else { panic!("it is not kept once: {log}") };
    assert_names(&log, kept, "");
    assert_eq!(fs::read(kept.join("appendonly.aof.1.incr.aof")).unwrap(), commands);
}

#[test]
fn an_import_is_not_repeated_over_newer_data() {
    let (mut server, dump) = (Server::fresh(2, &[]), foreign_dump());
    fs::write(server.path("dump.rdb"), &dump).unwrap();
    server.resume(&[]);
    server.ask("MSET a own b own");
    server.stop();
    fs::remove_file(server.home(0).join("nodes.conf")).unwrap();
    server.process.restart(&[]).unwrap();
    wait_until("it has loaded", || server.process.log().contains("Ready to accept"));
    assert!(!server.process.log().contains("Imported"));
    wait_until("the second core has its key", || server.core(1).line("GET a").text() == "own");
}

#[test]
fn a_core_that_has_lost_its_state_file_is_not_left_out() {
    let mut server = Server::start(2, &[]);
    server.ask("MSET a own b own");
    server.stop();
    fs::remove_file(server.home(1).join("nodes.conf")).unwrap();
    let refusal = server.process.restart(&["--cores", "1"]).unwrap_err();
    assert_names(&refusal, &server.home(1).join("nodes.conf"), " is missing. Start once with cores 2");
}

#[test]
fn back_at_one_core_an_imported_dump_is_set_aside() {
    let (mut server, dump) = (Server::fresh(2, &["--appendonly", "yes", "--save", ""]), foreign_dump());
    fs::write(server.path("dump.rdb"), &dump).unwrap();
    server.resume(&[]);
    server.ask("MSET a own b own");
    server.empty_second_core();
    let log = server.restart(&["--cores", "1"]);
    assert_eq!([server.ask("MGET a b"), server.ask("SAVE")], [OWN, "+OK"]);
    let [kept] = &server.kept("dump.rdb")[..] else { panic!("it is not kept once: {log}") };
    assert_names(&log, kept, "");
    assert_eq!(fs::read(kept).unwrap(), dump);
}

#[test]
fn an_interrupted_move_of_the_files_ends_with_any_number_of_cores() {
    for cores in ["1", "2"] {
        let mut server = Server::start(1, &[]);
        server.ask("MSET a own b own");
        server.stop();
        fs::create_dir(server.home(0)).unwrap();
        fs::rename(server.path("dump.rdb"), server.home(0).join("dump.rdb")).unwrap();
        server.resume(&["--cores", cores]);
        assert_eq!(server.ask("MGET a b"), OWN);
    }
}

#[test]
fn a_log_of_the_old_form_moves_with_the_first_core() {
    let mut server = Server::start(1, &["--save", ""]);
    server.stop();
    fs::write(
        server.path("appendonly.aof"),
        ["a", "b"].map(|key| kit::encode(&["SET", key, "own"])).concat(),
    )
    .unwrap();
    server.resume(&["--cores", "2", "--appendonly", "yes"]);
    assert_eq!(server.ask("MGET a b"), OWN);
}

#[test]
fn a_core_that_is_a_replica_can_go_as_the_refusal_says() {
    let mut server = Server::start(1, &[]);
    let (master, port) = (ringmaster(1, &[]), server.process.port);
    server.restart(&["--cores", "2"]);
    server.core(1).line(&format!("CLUSTER MEET 127.0.0.1 {}", master.port));
    let follow = format!("CLUSTER REPLICATE {}", Client::connect(master.port).line("CLUSTER MYID").text());
    wait_until("it follows", || server.core(1).line(&follow).text() == "OK");
    server.stop();
    assert!(server.process.restart(&["--cores", "1"]).unwrap_err().contains("redis-cli --cluster del-node"));
    server.resume(&["--cores", "2"]);
    let (address, id) = (format!("127.0.0.1:{port}"), server.core(1).line("CLUSTER MYID").text());
    let output = run("redis-cli", &["--cluster", "del-node", &address, &id]);
    assert!(output.status.success(), "{output:?}");
    assert!(server.restart(&["--cores", "1"]).contains("Core 1 had no slots and is removed"));
}

#[test]
fn a_removed_core_is_forgotten_even_if_the_start_that_removed_it_was_interrupted() {
    let mut server = Server::start(2, &[]);
    server.empty_second_core();
    server.stop();
    fs::rename(server.home(1), server.home(1).with_extension("removed-1")).unwrap();
    server.resume(&["--cores", "1"]);
    assert_eq!(server.core(0).line("CLUSTER NODES").text().lines().count(), 1);
}

#[test]
fn a_core_whose_removal_was_interrupted_can_come_back() {
    let mut server = Server::start(2, &[]);
    server.empty_second_core();
    server.stop();
    fs::rename(server.home(1), server.home(1).with_extension("removed-1")).unwrap();
    assert!(!server.resume(&[]).contains("Failed to forget"));
    let id = server.core(1).line("CLUSTER MYID").text();
    assert!(server.core(0).line("CLUSTER NODES").text().contains(&id));
}

#[test]
fn the_keys_of_a_replica_that_was_reset_do_not_come_back_from_its_aof() {
    let master = one_server::Server::start(1, &[]).process;
    let mut replica = ringmaster(1, &["--appendonly", "yes"]);
    expect(&mut Client::connect(master.port), "RPUSH list old", ":1");
    attach(&replica, &master);
    let mut client = Client::connect(replica.port);
    wait_until("its AOF has the list", || {
        client.line("DBSIZE").to_string() == ":1" && client.info("aof_rewrite_in_progress") == "0"
    });
    expect(&mut client, "CLUSTER RESET;CLUSTER ADDSLOTSRANGE 0 16383", "+OK");
    expect(&mut replica.connect_when_ok(), "RPUSH list new", ":1");
    replica.kill();
    replica.restart(&[]).unwrap();
    expect(&mut replica.connect_when_ok(), "LRANGE list 0 -1", "*[new]");
}

#[test]
fn a_replica_that_was_reset_replaces_its_snapshot() {
    for reset in ["CLUSTER RESET", "CLUSTER REPLICATE NO ONE"] {
        let master = one_server::Server::start(1, &[]).process;
        let mut replica = ringmaster(1, &["--save", "3600 1"]);
        expect(&mut Client::connect(master.port), "SET key old", "+OK");
        attach(&replica, &master);
        let mut client = Client::connect(replica.port);
        wait_until("it has the key", || client.line("DBSIZE") == Value::Integer(1));
        wait_until("it has saved it", || client.line("SAVE") == Value::ok());
        expect(&mut client, reset, "+OK");
        let dump = replica.folder.join("dump.rdb");
        wait_until("the file lacks the key", || {
            !fs::read(&dump).unwrap().windows(4).any(|it| it == b"\x03old")
        });
        replica.kill();
        replica.restart(&[]).unwrap();
        wait_until("it has loaded no key", || {
            Client::connect(replica.port).line("DBSIZE") == Value::Integer(0)
        });
    }
}
