//! The keys of a slot that changes cores are always in the files of one of them.

use std::fs;
use std::path::PathBuf;

use kit::{Client, Process, Value, ringmaster, standalone_peer, wait_until};

use crate::nodes::ask;

/// The slots of `{b}`, `{c}` and `{a}`. Of three cores, the first, the second and the third begin with them.
const B: u16 = 3300;
const C: u16 = 7365;
const A: u16 = 15495;

/// A process of three cores that saves only when it is told to.
struct Cores(Process);

impl Cores {
    fn start(more: &[&str]) -> Cores {
        let own = ["--bootstrap", "yes", "--save", "", "--cluster-databases", "4"];
        let cores = Cores(ringmaster(3, &[&own, more].concat()));
        cores.wait_until_up();
        cores
    }

    fn wait_until_up(&self) {
        let is_up =
            |core| self.ask(core, "PING") == "PONG" && self.ask(core, "CLUSTER INFO").contains("state:ok");
        wait_until("all cores serve", || (0..3).all(is_up));
    }

    fn client(&self, core: u16) -> Client {
        Client::connect(self.0.port + core)
    }

    fn ask(&self, core: u16, line: &str) -> String {
        self.client(core).line(line).text()
    }

    /// Runs commands on one connection. None may fail. Returns the last reply.
    fn run(&self, core: u16, lines: &[&str]) -> String {
        let mut client = self.client(core);
        let replies: Vec<Value> = lines.iter().map(|line| client.line(line)).collect();
        assert!(!replies.iter().any(|reply| matches!(reply, Value::Error(_))), "{lines:?}: {replies:?}");
        replies.last().expect("a command").to_string()
    }

    fn migrate(&self, slot: u16, from: u16, to: u16) -> String {
        self.ask(
            from,
            &format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {}", self.ask(to, "CLUSTER MYID")),
        )
    }

    fn move_slot(&self, slot: u16, from: u16, to: u16) {
        assert_eq!(self.migrate(slot, from, to), "OK");
        wait_until("the slot has moved", || self.client(from).last_migration_state() == "success");
        let agrees = |core| self.client(core).line("CLUSTER SLOTS") == self.client(to).line("CLUSTER SLOTS");
        wait_until("all know that", || (0..3).all(agrees));
    }

    /// Begins to move the slot of `b` from the first core to the second, key by key.
    fn open_slot(&self) {
        self.run(1, &[&format!("CLUSTER SETSLOT {B} IMPORTING {}", self.ask(0, "CLUSTER MYID"))]);
        self.run(0, &[&format!("CLUSTER SETSLOT {B} MIGRATING {}", self.ask(1, "CLUSTER MYID"))]);
    }

    /// Sends a key of that slot, with the options of MIGRATE that follow its name.
    fn send_key(&self, db: u8, key: &str, options: &str) {
        let migrate = format!("MIGRATE 127.0.0.1 {} {key} {db} 60000 {options}", self.0.port + 1);
        assert_eq!(self.run(0, &[&format!("SELECT {db}"), migrate.trim_end()]), "+OK");
    }

    /// The values of `{b}1` to `{b}3` for a client that follows ASK.
    fn half_moved_values(&self) -> [String; 3] {
        ["GET {b}1", "GET {b}2", "GET {b}3"]
            .map(|get| match self.client(0).line(get) {
                Value::Error(_) => self.run(1, &["ASKING", get]),
                value => value.to_string(),
            })
            .map(|value| value.replace('"', ""))
    }

    fn crash(&mut self) {
        self.0.kill();
        self.restart();
    }

    fn restart(&mut self) {
        self.0.restart(&[]).unwrap();
        self.wait_until_up();
    }

    fn folder(&self, core: u16) -> PathBuf {
        self.0.folder.join((self.0.port + core).to_string())
    }

    /// The files of all cores whose names contain `part`.
    fn files(&self, part: &str) -> Vec<PathBuf> {
        let entries = (0..3).flat_map(|core| fs::read_dir(self.folder(core)).unwrap().flatten());
        entries
            .filter(|entry| entry.file_name().to_string_lossy().contains(part))
            .map(|entry| entry.path())
            .collect()
    }

    /// Ends the process, and gives its first core a file of Valkey with what `command` writes.
    fn start_from_valkey(&mut self, command: &str) {
        let valkey = standalone_peer("VALKEY_SERVER", &[]);
        assert_eq!([ask(&valkey, command), ask(&valkey, "SAVE")], ["OK", "OK"]);
        self.0.kill();
        fs::copy(valkey.folder.join("dump.rdb"), self.folder(0).join("dump.rdb")).unwrap();
        self.restart();
    }

    /// Begins a shutdown that lasts until it is aborted, because the last core waits for a replica that never answers.
    /// Returns that replica.
    fn begin_endless_shutdown(&self) -> Client {
        let mut replica = self.client(2);
        replica.send(b"PSYNC ? -1\r\n");
        wait_until("there is a replica", || self.ask(2, "INFO replication").contains("connected_slaves:1"));
        self.run(2, &["CONFIG SET shutdown-timeout 1000", "SET a unconfirmed"]);
        wait_until("all have the timeout", || self.run(0, &["CONFIG GET shutdown-timeout"]).contains("1000"));
        self.client(1).send(b"SHUTDOWN SAVE\r\n");
        wait_until("the last core waits", || {
            self.0.log().contains("Waiting for replicas before shutting down")
        });
        replica
    }
}

#[test]
fn saved_keys_survive_a_move_whether_or_not_their_old_owner_saves_again() {
    let mut cores = Cores::start(&[]);
    cores.run(0, &["SET b zero", "SELECT 3", "SET b three", "SAVE"]);
    cores.move_slot(B, 0, 1);
    // In the first round the keys are only in the file of their old owner.
    for orders in [&["PING"][..], &["SAVE", "SAVE"]] {
        cores.run(0, orders);
        cores.crash();
        assert_eq!(
            [cores.run(1, &["GET b"]), cores.run(1, &["SELECT 3", "GET b"])],
            ["\"zero\"", "\"three\""]
        );
        assert_eq!(cores.run(0, &["DBSIZE"]), ":0");
    }
}

#[test]
fn slots_that_change_places_and_move_on_keep_their_saved_keys() {
    let mut cores = Cores::start(&[]);
    cores.run(0, &["SET b 1", "SAVE"]);
    cores.run(1, &["SET c 2", "SAVE"]);
    cores.move_slot(B, 0, 1);
    cores.move_slot(C, 1, 0);
    cores.run(0, &["SAVE"]);
    cores.move_slot(B, 1, 2);
    cores.run(1, &["SAVE"]);
    cores.crash();
    assert_eq!([cores.ask(2, "GET b"), cores.ask(0, "GET c")], ["1", "2"]);
}

#[test]
fn a_slot_that_has_come_back_is_taken_from_its_newest_file() {
    let mut cores = Cores::start(&[]);
    cores.run(0, &["MSET {b}changed old {b}deleted old", "SAVE"]);
    cores.run(2, &["SET a old", "SAVE"]);
    cores.move_slot(B, 0, 1);
    cores.move_slot(A, 2, 1);
    cores.run(1, &["SET {b}changed new", "DEL {b}deleted", "DEL a", "SAVE"]);
    cores.move_slot(B, 1, 0);
    cores.crash();
    assert_eq!(cores.run(0, &["MGET {b}changed {b}deleted"]), "*[\"new\", null]");
    assert_eq!(cores.run(1, &["GET a"]), "null", "a slot that was saved empty stays empty");
}

#[test]
fn a_background_save_has_the_slots_that_leave_meanwhile() {
    let mut cores = Cores::start(&[]);
    cores.run(0, &["SET b zero", "SELECT 3", "SET b three"]);
    let (mut client, taker) = (cores.client(0), cores.ask(1, "CLUSTER MYID"));
    client.send(format!("BGSAVE\r\nCLUSTER MIGRATESLOTS SLOTSRANGE {B} {B} NODE {taker}\r\n").as_bytes());
    assert_eq!(
        [client.read(), client.read()].map(|reply| reply.unwrap().text()),
        ["Background saving started", "OK"]
    );
    wait_until("both have ended", || {
        cores.0.info("rdb_bgsave_in_progress") == "0" && client.last_migration_state() == "success"
    });
    cores.crash();
    assert_eq!([cores.run(1, &["GET b"]), cores.run(1, &["SELECT 3", "GET b"])], ["\"zero\"", "\"three\""]);
}

#[test]
fn saved_keys_survive_a_move_by_copying() {
    let mut cores = Cores::start(&[]);
    cores.run(0, &["SET b 1", "SAVE"]);
    let mut replica = cores.client(0);
    replica.send(b"PSYNC ? -1\r\n");
    wait_until("there is a replica", || cores.0.info("connected_slaves") == "1");
    cores.move_slot(B, 0, 1);
    cores.run(0, &["SAVE"]);
    cores.crash();
    assert_eq!(cores.ask(1, "GET b"), "1");
}

#[test]
fn migrated_keys_survive_a_save_of_their_source() {
    let mut cores = Cores::start(&[]);
    cores.run(0, &["MSET {b}1 old {b}2 old {b}3 old", "SAVE"]);
    cores.open_slot();
    cores.send_key(0, "{b}1", "");
    cores.run(0, &["SET {b}3 new", "SAVE", "SAVE", "SAVE"]);
    cores.crash();
    assert_eq!(cores.half_moved_values(), ["old", "old", "new"]);
    // The key that has come back is not among those that the target saves now.
    cores.send_key(0, "{b}2", "");
    cores.run(1, &["SAVE"]);
    cores.crash();
    assert_eq!(cores.half_moved_values(), ["old", "old", "new"]);
}

#[test]
fn migrated_keys_are_on_one_core_after_a_save_of_their_target() {
    let mut cores = Cores::start(&[]);
    cores.run(0, &["MSET {b}1 old {b}2 old {b}3 old", "SELECT 3", "MSET {b}2 old {b}3 old", "SAVE"]);
    cores.open_slot();
    cores.send_key(0, "{b}1", "");
    cores.send_key(3, "{b}2", "");
    cores.run(1, &["ASKING", "SET {b}1 new", "SAVE"]);
    cores.crash();
    assert_eq!(cores.half_moved_values(), ["new", "old", "old"]);
    assert_eq!([0, 1].map(|core| cores.run(core, &["SELECT 3", "DBSIZE"])), [":2", ":0"]);
    cores.send_key(0, "{b}1", "");
    cores.run(1, &["ASKING", "DEL {b}1", "SAVE"]);
    cores.crash();
    assert_eq!(cores.half_moved_values(), ["null", "old", "old"]);
}

#[test]
fn an_old_ask_writes_nothing_if_only_the_target_remembers_the_move() {
    let mut cores = Cores::start(&[]);
    cores.run(0, &["SET {b}1 old", "SAVE"]);
    cores.run(1, &[&format!("CLUSTER SETSLOT {B} IMPORTING {}", cores.ask(0, "CLUSTER MYID"))]);
    cores.crash();
    let mut client = cores.client(1);
    client.line("ASKING");
    assert!(client.line("SET {b}1 lost").to_string().contains("TRYAGAIN"));
    cores.run(0, &["SET {b}1 new"]);
    cores.open_slot();
    cores.send_key(0, "{b}1", "REPLACE");
    cores.run(1, &["ASKING", "SET {b}2 new"]);
    assert_eq!(cores.half_moved_values(), ["new", "new", "null"]);
}

#[test]
fn a_slot_that_was_saved_in_parts_is_whole_at_its_new_owner() {
    let mut cores = Cores::start(&[]);
    cores.run(0, &["MSET {b}1 old {b}2 old {b}3 old"]);
    cores.open_slot();
    cores.send_key(0, "{b}1", "");
    cores.run(1, &["SAVE"]);
    for key in ["{b}2", "{b}3"] {
        cores.run(0, &["SAVE"]);
        cores.send_key(0, key, "");
    }
    let assign = format!("CLUSTER SETSLOT {B} NODE {}", cores.ask(1, "CLUSTER MYID"));
    for core in [1, 0, 2] {
        cores.run(core, &[&assign]);
    }
    cores.crash();
    assert_eq!(cores.run(1, &["EXISTS {b}1 {b}2 {b}3"]), ":3");
}

#[test]
fn a_half_moved_slot_that_both_cores_have_saved_stays_as_it_was() {
    for order in [[0, 1], [1, 0]] {
        let mut cores = Cores::start(&[]);
        cores.run(0, &["MSET {b}1 old {b}2 old {b}3 old", "SAVE"]);
        cores.open_slot();
        cores.send_key(0, "{b}3", "COPY");
        cores.send_key(0, "{b}1", "");
        cores.run(0, &["DEL {b}2", "SET {b}3 new"]);
        cores.run(1, &["ASKING", "DEL {b}1"]);
        for core in order {
            cores.run(core, &["SAVE"]);
        }
        // A save of one core after a restart changes nothing either.
        for core in [order[0], order[1], 2] {
            cores.crash();
            assert_eq!(cores.half_moved_values(), ["null", "null", "new"]);
            cores.run(core, &["SAVE"]);
        }
    }
}

#[test]
fn a_file_of_valkey_is_kept_for_a_slot_that_has_left() {
    let mut cores = Cores::start(&[]);
    cores.start_from_valkey("SET b 1");
    cores.move_slot(B, 0, 1);
    cores.run(0, &["SAVE"]);
    cores.crash();
    assert_eq!(cores.ask(1, "GET b"), "1");
}

#[test]
fn a_start_gives_keys_to_the_sibling_that_has_nothing_newer() {
    let mut cores = Cores::start(&[]);
    cores.start_from_valkey("MSET b 1 c 2 a 3");
    let kept = cores.files(".kept-");
    assert!(kept.len() == 1 && cores.0.log().contains(&kept[0].display().to_string()));
    cores.run(0, &["SAVE"]);
    cores.crash();
    assert_eq!([cores.ask(0, "GET b"), cores.ask(1, "GET c"), cores.ask(2, "GET a")], ["1", "2", "3"]);
    cores.run(2, &["SET a newer", "SAVE"]);
    cores.start_from_valkey("MSET b 4 a 5");
    assert_eq!([cores.ask(0, "GET b"), cores.ask(2, "GET a")], ["4", "newer"]);
}

#[test]
fn keys_in_the_log_of_a_sibling_go_to_a_core_without_one_and_are_kept_aside() {
    let mut cores = Cores::start(&["--appendonly", "yes"]);
    cores.run(1, &["SET c 1"]);
    cores.0.kill();
    let log = |core| cores.folder(core).join("appendonlydir");
    fs::remove_dir_all(log(0)).unwrap();
    fs::rename(log(1), log(0)).unwrap();
    assert!(cores.0.restart(&[]).is_err());
    for options in [&["--load-mismatched-files", "as-is"][..], &[]] {
        cores.0.restart(options).unwrap();
        cores.wait_until_up();
        assert_eq!([cores.run(1, &["GET c"]), cores.run(0, &["DBSIZE"])], ["\"1\"", ":0"]);
        assert_eq!(cores.files(".kept-").len(), 1);
        cores.0.kill();
    }
}

#[test]
fn no_slot_moves_during_a_shutdown_until_it_is_aborted() {
    let cores = Cores::start(&[]);
    cores.run(0, &["SET b 1"]);
    let _replica = cores.begin_endless_shutdown();
    assert_eq!(cores.migrate(B, 0, 1), "ERR The server is shutting down");
    cores.run(0, &["SHUTDOWN ABORT", "SET b 2"]);
    cores.move_slot(B, 0, 1);
    assert_eq!(cores.ask(1, "GET b"), "2");
}

/// Starts another process and moves the slot of `b` there. Returns it, and the command that moves the slot back.
fn lend_slot(cores: &Cores) -> (Process, String) {
    let other = ringmaster(1, &["--save", ""]);
    let ids = [cores.ask(0, "CLUSTER MYID"), ask(&other, "CLUSTER MYID")];
    ask(&other, &format!("CLUSTER MEET 127.0.0.1 {}", cores.0.port));
    wait_until("they know each other", || {
        cores.ask(0, "CLUSTER NODES").contains(&ids[1]) && ask(&other, "CLUSTER INFO").contains("state:ok")
    });
    let to = |id| format!("CLUSTER MIGRATESLOTS SLOTSRANGE {B} {B} NODE {id}");
    cores.run(0, &[&to(&ids[1])]);
    wait_until("the slot has left", || cores.client(0).last_migration_state() == "success");
    (other, to(&ids[0]))
}

/// Runs a migration to its end, and returns its state.
fn migrate_from(source: &Process, command: &str) -> String {
    let mut source = Client::connect(source.port);
    assert_eq!(source.line(command).text(), "OK");
    wait_until("the move has ended", || ["failed", "success"].contains(&&*source.last_migration_state()));
    source.last_migration_state()
}

#[test]
fn no_slot_comes_from_another_process_during_a_shutdown() {
    let cores = Cores::start(&[]);
    let (other, back) = lend_slot(&cores);
    let _replica = cores.begin_endless_shutdown();
    assert_eq!(migrate_from(&other, &back), "failed");
    assert_eq!(ask(&other, "SET b 1"), "OK");
}

#[test]
fn keys_from_another_process_are_saved_before_their_slot_is_taken() {
    let mut cores = Cores::start(&[]);
    let (other, back) = lend_slot(&cores);
    assert_eq!(ask(&other, "SET b 1"), "OK");
    // A background save that outlasts the test keeps the core from beginning another.
    assert_eq!(cores.client(0).call(&["CONFIG", "SET", "save", "3600 1"]).text(), "OK");
    cores.run(0, &["MSET {3}slow 1 {3}slower 2", "CONFIG SET rdb-key-save-delay 1000000000", "BGSAVE"]);
    wait_until("the save has stalled", || cores.0.info("current_save_keys_processed") == "1");
    cores.run(0, &["CONFIG SET rdb-key-save-delay 0"]);
    assert_eq!(migrate_from(&other, &back), "success");
    cores.crash();
    assert_eq!(cores.ask(0, "GET b"), "1");
    cores.run(0, &["SAVE"]);
    assert_eq!(cores.files(".moved-"), Vec::<PathBuf>::new());
}

/// Ends the process as if `core` had been granting the slots `range`, the first in its line, to another process.
fn end_in_doubt(cores: &mut Cores, core: u16, range: &str) {
    (0..3).for_each(|core| _ = cores.run(core, &["CLUSTER SAVECONFIG"]));
    cores.0.kill();
    let file = cores.folder(core).join("nodes.conf");
    let text = fs::read_to_string(&file).unwrap();
    assert!(text.contains(&format!("connected {range}")), "{text}");
    let text = text.replace(&format!("connected {range}"), "connected");
    fs::write(file, format!("{} slotsInDoubt {range}\n", text.trim_end())).unwrap();
}

#[test]
fn a_slot_in_doubt_gets_its_keys_from_the_file_of_its_former_core() {
    let mut cores = Cores::start(&["--cluster-manual-failover-timeout", "200"]);
    cores.run(0, &["SET b 1", "SAVE"]);
    cores.move_slot(B, 0, 1);
    end_in_doubt(&mut cores, 1, &B.to_string());
    cores.restart();
    wait_until("it claims the slot again", || cores.0.log().contains("Reclaimed Slot"));
    assert_eq!(cores.ask(1, "GET b"), "1");
}

#[test]
fn a_core_whose_slots_are_all_in_doubt_needs_its_files() {
    let mut cores = Cores::start(&["--appendonly", "yes"]);
    cores.run(2, &["SET a 1"]);
    let nodes = cores.ask(2, "CLUSTER NODES");
    let range = nodes.lines().find(|line| line.contains("myself")).and_then(|line| line.rsplit(' ').next());
    end_in_doubt(&mut cores, 2, range.unwrap());
    for core in [0, 1] {
        let file = cores.folder(core).join("nodes.conf");
        fs::write(&file, fs::read_to_string(&file).unwrap().replace(range.unwrap(), "")).unwrap();
    }
    let refusal = cores.0.restart(&["--cores", "2"]).expect_err("the core is needed");
    assert!(refusal.contains("has slots"), "{refusal}");
    fs::remove_dir_all(cores.folder(2).join("appendonlydir")).unwrap();
    let refusal = cores.0.restart(&[]).expect_err("its AOF is needed");
    assert!(refusal.contains("is missing"), "{refusal}");
}

#[test]
fn a_slot_that_was_saved_while_in_doubt_keeps_its_keys_after_a_move() {
    let mut cores = Cores::start(&[]);
    cores.run(0, &["SET b 1"]);
    cores.move_slot(B, 0, 1);
    cores.run(1, &["SAVE"]);
    end_in_doubt(&mut cores, 1, &B.to_string());
    cores.0.restart(&["--cluster-manual-failover-timeout", "1000000"]).unwrap();
    wait_until("it has saved", || cores.ask(1, "SAVE") == "OK");
    cores.run(1, &["CONFIG SET cluster-manual-failover-timeout 200"]);
    cores.wait_until_up();
    cores.move_slot(B, 1, 2);
    cores.crash();
    assert_eq!(cores.ask(2, "GET b"), "1");
}

#[test]
fn a_removed_core_leaves_its_saved_keys_to_their_new_owner() {
    let mut cores = Cores::start(&["--cluster-allow-replica-migration", "no"]);
    cores.run(2, &["SET a 1", "SAVE"]);
    let nodes = cores.ask(2, "CLUSTER NODES");
    let range = nodes.lines().find(|line| line.contains("myself")).and_then(|line| line.rsplit(' ').next());
    let (range, taker) = (range.expect("a range").replace('-', " "), cores.ask(0, "CLUSTER MYID"));
    cores.run(2, &[&format!("CLUSTER MIGRATESLOTS SLOTSRANGE {range} NODE {taker}")]);
    wait_until("the slots have moved", || cores.client(2).last_migration_state() == "success");
    assert!(cores.0.end());
    cores.0.restart(&["--cores", "2"]).unwrap();
    wait_until("the cluster is up", || cores.ask(0, "CLUSTER INFO").contains("state:ok"));
    assert_eq!(cores.ask(0, "GET a"), "1");
}
