//! The append-only files of several cores. A test stands in for a crash by cutting a file where it could have ended.

use std::fs;
use std::path::PathBuf;

use kit::{Client, binary, copy_folder, free_ports, ringmaster, run, standalone_peer, wait_until};

use super::{Pair, assert_names};

const AS_IS: [&str; 2] = ["--load-mismatched-files", "as-is"];

impl Pair {
    fn with_aof(policy: &str) -> Pair {
        Pair::start(&["--appendonly", "yes", "--appendfsync", policy])
    }

    fn log_path(&self, core: u16) -> PathBuf {
        let files =
            fs::read_dir(self.path(core, "appendonlydir")).unwrap().flatten().map(|entry| entry.path());
        files.filter(|path| path.to_string_lossy().ends_with(".incr.aof")).max().expect("an incremental file")
    }

    fn log(&self, core: u16) -> String {
        fs::read_to_string(self.log_path(core)).unwrap()
    }

    /// Cuts the last file of `core` at the last place where `text` stands.
    fn cut_at(&self, core: u16, text: &str) {
        let log = self.log(core);
        fs::write(self.log_path(core), &log[..log.rfind(text).unwrap_or_else(|| panic!("{text} in {log}"))])
            .unwrap();
    }

    /// Makes the files look as if the machine had been restarted since.
    fn reboot(&self) {
        let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap().replace('-', "");
        let boot = format!(" {} ", boot[..16].trim_start_matches('0'));
        for core in (0..).take_while(|core| self.path(*core, "").exists()) {
            let log = self.log(core);
            let checksum = log.lines().nth(1).unwrap();
            fs::write(self.log_path(core), log.replace(&boot, " 1 ").replacen(checksum, "#NOSUM", 1))
                .unwrap();
        }
    }

    fn rewrite(&self) {
        self.ask("BGREWRITEAOF");
        wait_until("the rewrite has ended", || {
            self.ask("INFO persistence").contains("aof_rewrite_in_progress:0")
        });
    }
}

#[test]
fn a_move_of_which_one_core_has_not_written_its_share_is_dropped_and_kept_aside() {
    for (unwritten, ends_at) in [(0, "#X:"), (1, "#X:"), (1, "\r\n#=")] {
        let mut pair = Pair::with_aof("no");
        pair.ask("RPUSH a job");
        assert_eq!(pair.ask("LMOVE a b LEFT RIGHT"), "job");
        pair.process.kill();
        let whole = pair.log(1 - unwritten);
        pair.cut_at(unwritten, ends_at);
        assert_names(
            &pair.refusal(&["--aof-load-truncated", "no"]),
            &["offset", "set aof-load-truncated to yes"],
        );
        for _ in 0..2 {
            pair.restart(&[]);
            assert_eq!([pair.ask("LRANGE a 0 -1"), pair.ask("LLEN b")], ["*[job]", ":0"]);
            let [kept] = &pair.files(1 - unwritten, ".kept-")[..] else { panic!("{}", pair.process.log()) };
            assert_eq!(fs::read_to_string(kept).unwrap(), whole[whole.rfind("#X:").unwrap()..]);
            pair.process.kill();
        }
    }
}

#[test]
fn a_power_failure_keeps_no_write_whose_cause_it_has_taken() {
    let mut pair = Pair::with_aof("no");
    for line in ["SET b old", "SET a order", "SET b paid"] {
        pair.ask(line);
    }
    pair.process.kill();
    pair.cut_at(1, "*3\r\n$3\r\nSET");
    // A kill cannot take what was acknowledged, so somebody has cut the file.
    assert_names(&pair.refusal(&[]), &["Core 1", "truncated or older", "rewind"]);
    pair.reboot();
    pair.restart(&[]);
    assert_eq!(pair.ask("MGET a b"), "*[null, old]");
}

fn count(pair: &Pair, keys: &[String]) -> String {
    pair.ask(&format!("EXISTS {}", keys.join(" ")))
}

/// A server with so many `cores`, and keys for all of them that do not exist yet.
fn with_cores(cores: u16) -> (Pair, Vec<String>) {
    let ingress = free_ports(1);
    let options = format!("--bootstrap yes --appendonly yes --appendfsync no --ingress-port {ingress}");
    let pair = Pair { process: ringmaster(cores, &Vec::from_iter(options.split(' '))), ingress };
    let keys = Vec::from_iter((100..300).map(|i| format!("key{i}")));
    wait_until("all cores serve", || count(&pair, &keys) == ":0");
    (pair, keys)
}

#[test]
fn the_shares_of_wide_transactions_do_not_all_name_each_other() {
    let (mut pair, keys) = with_cores(16);
    for round in 0..40 {
        pair.ask(&format!("MSET {}", keys.iter().map(|key| format!("{key} v{round} ")).collect::<String>()));
    }
    pair.process.kill();
    let logs = String::from_iter((0..16).map(|core| pair.log(core)));
    let bytes: usize = logs.lines().filter(|line| line.starts_with("#A")).map(str::len).sum();
    assert!(bytes < 40 * 16 * 14, "{bytes}");
    // Some mark still shows that each share was written, once its core has had a turn to settle it.
    pair.cut_at(5, "v35");
    assert_names(&pair.refusal(&[]), &["Core 5", "truncated or older"]);
    pair.reboot();
    pair.restart(&[]);
    wait_until("all cores serve", || count(&pair, &keys) == ":200");
    assert_eq!(pair.ask(&format!("MGET {}", keys.join(" "))).matches("v34").count(), 200);
}

#[test]
fn short_marks_keep_the_order_of_writes_on_many_cores() {
    let (mut pair, keys) = with_cores(8);
    keys.iter().for_each(|key| drop(pair.ask(&format!("INCR {key}"))));
    pair.process.kill();
    let logs = Vec::from_iter((0..8).map(|core| pair.log(core)));
    assert!(
        logs.concat().lines().filter(|line| line.starts_with("#A")).all(|line| line.len() <= 7),
        "{logs:?}"
    );
    pair.cut_at(logs.iter().position(|log| log.contains("key200")).unwrap() as u16, "key200");
    assert_names(&pair.refusal(&[]), &["truncated or older"]);
    pair.reboot();
    pair.restart(&[]);
    wait_until("all cores serve", || count(&pair, &keys).starts_with(':'));
    assert_eq!([count(&pair, &keys[..100]), count(&pair, &keys[100..])], [":100", ":0"]);
}

#[test]
fn a_flipped_bit_in_the_last_write_is_named_by_the_server_and_the_tool() {
    for (right, wrong) in [("1000.", "9000."), ("$13", "$93")] {
        let mut pair = Pair::with_aof("no");
        pair.ask("MSET a 1 b 1");
        let offset = format!("offset {}", pair.log(1).len());
        pair.ask("MSET a 1000.00000000 b 2");
        pair.process.kill();
        fs::write(pair.log_path(1), pair.log(1).replace(right, wrong)).unwrap();
        let names = ["appendonly.aof.1.incr.aof", &offset, "checksum"];
        assert_names(&pair.refusal(&[]), &names);
        assert_names(&pair.ctl(&["repair", "--yes"]).unwrap(), &names);
        pair.restart(&[]);
        assert_eq!(pair.ask("MGET a b"), "*[1, 1]");
    }
}

#[test]
fn a_flipped_bit_in_a_write_that_a_start_has_cut_is_named() {
    let mut pair = Pair::with_aof("no");
    pair.ask("SET c 0");
    pair.core(0).lines(["SET c 1000.", "SET b lost"].map(String::from).into_iter());
    pair.process.kill();
    pair.cut_at(0, "lost");
    pair.restart(&[]);
    assert_eq!(pair.ask("MGET c b"), "*[1000., null]");
    assert!(pair.process.end());
    fs::write(pair.log_path(0), pair.log(0).replace("1000.", "9000.")).unwrap();
    assert_names(&pair.refusal(&[]), &["appendonly.aof.1.incr.aof", "checksum"]);
}

#[test]
fn damage_to_a_base_file_of_commands_is_named() {
    let mut pair = Pair::start(&["--appendonly", "yes", "--aof-use-rdb-preamble", "no"]);
    pair.ask("MSET a 1000.00000000 b 2");
    pair.ask("BGREWRITEAOF");
    wait_until("it is rewritten", || (0..2).all(|core| pair.core(core).info("aof_rewrites") == "1"));
    pair.process.kill();
    let path = pair.path(1, "appendonlydir/appendonly.aof.2.base.aof");
    let base = fs::read_to_string(&path).unwrap();
    let commands = &base[..base.rfind("#=").unwrap_or(base.len())];
    for (right, wrong) in [("1000.", "9000."), ("$13", "$93"), ("SET", "SEt")] {
        fs::write(&path, base.replace(right, wrong)).unwrap();
        assert_names(&pair.refusal(&[]), &["2.base.aof", &format!("checksum at offset {}", commands.len())]);
    }
    for len in [0, commands.rfind('*').unwrap(), commands.len()] {
        fs::write(&path, &base[..len]).unwrap();
        assert_names(&pair.refusal(&[]), &["2.base.aof", &format!("offset {len},"), "#NOSUM"]);
    }
    assert!(
        !run(binary("ringmaster-ctl").to_str().unwrap(), &["check", path.to_str().unwrap()]).status.success()
    );
    // Earlier versions wrote no checksum.
    for unchecked in [format!("{commands}#NOSUM\r\n"), commands.replace("#SUM\r\n", "")] {
        fs::write(&path, unchecked.replace("1000.", "9000.")).unwrap();
        pair.restart(&[]);
        assert_eq!(pair.ask("MGET a b"), "*[9000.00000000, 2]");
        pair.process.kill();
    }
}

#[test]
fn a_write_that_is_missing_or_repeated_with_its_checksum_is_named() {
    let mut pair = Pair::with_aof("no");
    pair.rewrite();
    for line in ["MSET a 1 b 1", "MSET d middle c 2", "MSET a 3 b 3"] {
        pair.ask(line);
    }
    pair.process.kill();
    let log = pair.log(1);
    let ends =
        Vec::from_iter(log.match_indices("\n#=").map(|(at, _)| at + log[at..].find('\r').unwrap() + 2));
    let index = ends.partition_point(|end| *end < log.find("middle").unwrap());
    for (until, from) in [(ends[index], ends[index - 1]), (ends[index - 1], ends[index])] {
        fs::write(pair.log_path(1), [&log[..until], &log[from..]].concat()).unwrap();
        assert_names(&pair.refusal(&[]), &[&format!("incr.aof at offset {until},"), "#NOSUM"]);
    }
}

#[test]
fn a_slot_that_a_client_has_emptied_leaves_only_when_that_is_synced() {
    for (step, reply) in
        [("GETKEYSINSLOT 15495 9", "*[]"), ("COUNTKEYSINSLOT 15495", ":0"), ("SETSLOT 15495 NODE ID", "+OK")]
    {
        let pair = Pair::with_aof("no");
        let (mut source, target) = (pair.core(1), pair.core(0).line("CLUSTER MYID").text());
        for line in ["SET a 1", &format!("CLUSTER SETSLOT 15495 MIGRATING {target}"), "DEL a"] {
            source.line(line);
        }
        assert_eq!(source.line("WAITAOF 0 0 0").to_string(), "*[:0, :0]");
        assert_eq!(
            source.line(&format!("CLUSTER {}", step.replace(" ID", &format!(" {target}")))).to_string(),
            reply
        );
        assert_eq!(source.line("WAITAOF 0 0 0").to_string(), "*[:1, :0]", "{step}");
    }
}

#[test]
fn a_first_start_does_not_import_a_damaged_aof() {
    let mut pair = Pair::with_aof("no");
    pair.ask("SET a right");
    pair.process.kill();
    fs::write(pair.log_path(1), pair.log(1).replace("right", "Right")).unwrap();
    fs::rename(pair.path(1, "appendonlydir"), pair.process.aof_folder()).unwrap();
    (0..2).for_each(|core| fs::remove_dir_all(pair.path(core, "")).unwrap());
    assert_names(&pair.refusal(&[]), &["appendonly.aof.1.incr.aof at offset", "checksum"]);
}

#[test]
fn a_write_to_the_port_of_a_core_adds_only_a_checksum() {
    let pair = Pair::with_aof("no");
    for (core, key) in [(0, "b"), (1, "a"), (0, "b")] {
        pair.core(core).call(&["SET", key, "1"]);
    }
    let log = pair.log(0);
    assert!(!log[log.find('*').unwrap()..].replace("#=", "").contains('#'), "{log}");
}

#[test]
fn an_aof_that_does_not_belong_to_the_others_is_named_and_the_advice_works() {
    let (mut pair, mut other) = (Pair::with_aof("always"), Pair::with_aof("always"));
    let (folder, copies) = (pair.path(1, "appendonlydir"), pair.process.folder.join("copies"));
    pair.ask("MSET a 1 b 1");
    assert!(pair.process.end() && other.process.end());
    copy_folder(&folder, &copies.join("earlier run"));
    pair.restart(&[]);
    pair.ask("MSET a 2 b 2");
    copy_folder(&folder, &copies.join("same run"));
    pair.ask("MSET a 3 b 3");
    assert!(pair.process.end());
    copy_folder(&other.path(1, "appendonlydir"), &copies.join("foreign"));
    copy_folder(&folder, &copies.join("no manifest"));
    fs::remove_file(copies.join("no manifest/appendonly.aof.manifest")).unwrap();
    copy_folder(&folder, &copies.join("no base"));
    fs::remove_file(copies.join("no base/appendonly.aof.1.base.rdb")).unwrap();
    fs::remove_dir_all(&folder).unwrap();
    assert_names(&pair.refusal(&[]), &["Core 1", &folder.display().to_string(), "is missing", "as-is"]);
    for (copy, what) in [
        ("earlier run", "older than"),
        ("foreign", "not by this one"),
        ("no manifest", "no manifest"),
        ("no base", "appendonly.aof.1.base.rdb"),
        ("same run", "truncated or older"),
    ] {
        let _ = fs::remove_dir_all(&folder);
        copy_folder(&copies.join(copy), &folder);
        assert_names(&pair.refusal(&[]), &["Core 1", what, "load-mismatched-files"]);
    }
    pair.restart(&["--load-mismatched-files", "rewind"]);
    assert_eq!(pair.ask("MGET a b"), "*[2, 2]");
    pair.process.kill();
    fs::remove_dir_all(&folder).unwrap();
    pair.restart(&AS_IS);
    pair.process.kill();
    pair.restart(&[]);
    assert_eq!(pair.ask("MGET a b"), "*[null, 2]");
}

#[test]
fn all_cores_go_back_to_an_aof_that_is_cut_before_the_last_start() {
    for is_repaired in [false, true] {
        let mut pair = Pair::with_aof("everysec");
        for (value, next_cores) in [("first", "3"), ("second", "2"), ("third", "2")] {
            pair.ask(&format!("MSET a {value} b {value}"));
            assert!(pair.process.end());
            pair.restart(&["--cores", next_cores]);
        }
        assert!(pair.process.end());
        pair.cut_at(1, "second");
        assert_names(&pair.refusal(&[]), &["Core 1", "truncated", "rewind"]);
        if is_repaired {
            pair.ctl(&["repair", "--yes"]).and_then(|_| pair.ctl(&["check"])).unwrap();
        } else {
            pair.restart(&["--load-mismatched-files", "rewind"]);
            pair.process.kill();
            assert!(fs::read_to_string(&pair.files(0, ".kept-")[0]).unwrap().contains("third"));
        }
        pair.restart(&[]);
        assert_eq!(pair.ask("MGET a b"), "*[first, first]");
    }
}

#[test]
fn a_new_dir_is_confirmed_only_when_it_has_the_aofs_of_all_cores() {
    for core in 0..2 {
        let mut pair = Pair::start(&["--appendonly", "yes", "--enable-protected-configs", "yes"]);
        let dir = pair.process.folder.join("new");
        let (home, request) =
            (dir.join((pair.process.port + core).to_string()), format!("CONFIG SET dir {}", dir.display()));
        fs::create_dir_all(&home).and_then(|()| fs::write(home.join("appendonlydir"), "")).unwrap();
        assert_names(&pair.ask(&request), &["-ERR", "cannot be moved"]);
        pair.ask("MSET a 1 b 1");
        fs::remove_file(home.join("appendonlydir")).unwrap();
        assert_eq!(pair.ask(&request), "+OK");
        pair.process.kill();
        pair.restart(&["--dir", dir.to_str().unwrap()]);
        assert_eq!(pair.ask("MGET a b"), "*[1, 1]");
    }
}

#[test]
fn the_aof_of_another_server_in_a_new_dir_is_kept() {
    let other = Pair::with_aof("no");
    other.ask("SET a precious");
    for is_on in ["yes", "no"] {
        let pair = Pair::start(&["--appendonly", is_on, "--enable-protected-configs", "yes"]);
        let dir = pair.process.folder.join("new");
        let home = dir.join((pair.process.port + 1).to_string());
        copy_folder(&other.path(1, "appendonlydir"), &home.join("appendonlydir"));
        assert_eq!(pair.ask(&format!("CONFIG SET dir {}", dir.display())), "+OK");
        assert_eq!(pair.ask("CONFIG SET appendonly yes"), "+OK");
        wait_until("it has a copy", || {
            let folders = fs::read_dir(&home).unwrap().flatten().map(|entry| entry.path());
            let mut kept = folders.filter(|path| path.to_string_lossy().contains(".kept-"));
            kept.any(|path| {
                fs::read_to_string(path.join("appendonly.aof.1.incr.aof"))
                    .is_ok_and(|log| log.contains("precious"))
            })
        });
    }
}

#[test]
fn an_incremental_file_that_is_listed_as_history_or_has_moved_is_named() {
    let mut pair = Pair::with_aof("always");
    pair.ask("MSET a 1 b 1");
    assert!(pair.process.end());
    let manifest = pair.path(1, "appendonlydir/appendonly.aof.manifest");
    let (text, log) = (fs::read_to_string(&manifest).unwrap(), pair.log_path(1));
    fs::write(&manifest, text.replace("type i", "type h")).unwrap();
    assert_names(&pair.refusal(&[]), &["appendonly.aof.1.incr.aof", "from h to i"]);
    fs::write(&manifest, text).unwrap();
    fs::remove_file(&log).and_then(|()| std::os::unix::fs::symlink("elsewhere", &log)).unwrap();
    assert_names(&pair.refusal(&[]), &["is a link to elsewhere", "start in the new directory"]);
}

#[test]
fn a_base_file_that_the_manifest_has_lost_is_named() {
    let mut pair = Pair::with_aof("always");
    pair.ask("MSET a 1 b 1");
    assert!(pair.core(1).line("BGREWRITEAOF").text().contains("started"));
    let manifest = pair.path(1, "appendonlydir/appendonly.aof.manifest");
    let line = "file appendonly.aof.2.base.rdb seq 2 type b";
    wait_until("the rewrite has ended", || fs::read_to_string(&manifest).unwrap().contains(line));
    assert!(pair.process.end());
    let text = fs::read_to_string(&manifest).unwrap();
    let retired = text.replace("type b", "type h");
    for damaged in [text.split_once('\n').unwrap().1, &retired] {
        fs::write(&manifest, damaged).unwrap();
        assert_names(&pair.refusal(&[]), &["lists no base file", line]);
    }
    fs::write(&manifest, format!("{line}\n{retired}")).unwrap();
    pair.restart(&[]);
    assert_eq!(pair.ask("MGET a b"), "*[1, 1]");
}

#[test]
fn no_aof_is_taken_back_to_before_the_base_file_of_another() {
    let mut pair = Pair::with_aof("everysec");
    pair.ask("MSET a 1 b 1");
    assert!(pair.core(0).line("BGREWRITEAOF").text().contains("started"));
    wait_until("the rewrite has ended", || pair.process.info("aof_rewrites") == "1");
    assert!(pair.process.end());
    pair.cut_at(1, "#X:");
    assert_names(
        &pair.refusal(&["--load-mismatched-files", "rewind"]),
        &["Core 1", "cannot go back", "as-is"],
    );
}

#[test]
fn damage_is_named_with_its_offset_and_the_advice_gives_a_whole_state() {
    let mut pair = Pair::with_aof("always");
    pair.ask("HSETEX d EX 100000 FIELDS 1 f 1");
    pair.rewrite();
    pair.ask("MSET a 1 b 1");
    pair.ask("MSET a damaged b 2");
    assert!(pair.process.end());
    let log = pair.log(1).replace("$7\r\ndamaged", "?7\r\ndamaged");
    fs::write(pair.log_path(1), &log).unwrap();
    let checksum = log[..log.find("damaged").unwrap()].rfind("#=").unwrap();
    let offset = checksum + log[checksum..].find('\n').unwrap() + 1;
    let bytes = (log.len() - offset).to_string();
    let advice = format!("set aof-load-corrupt-tail-max-size to {bytes}");
    let refusal = pair.refusal(&["--aof-load-corrupt-tail-max-size", "10"]);
    assert_names(
        &refusal,
        &["Core 1", "Bad file format", "appendonly.aof.2.incr.aof", &format!("offset {offset}"), &advice],
    );
    pair.restart(&["--aof-load-corrupt-tail-max-size", &bytes]);
    assert_eq!([pair.ask("MGET a b"), pair.ask("HGET d f")], ["*[1, 1]", "1"]);
    assert!(fs::read_to_string(&pair.files(1, ".kept-")[0]).unwrap().contains("damaged"));
}

/// Two cores with a snapshot of `a` and `b`. The AOF of core 1 is damaged before these, at a place that core 0 knows to be synced.
fn damaged_before_a_save() -> Pair {
    let mut pair = Pair::with_aof("always");
    pair.ask("MSET a 1 b 1");
    // Writes to the cores' own ports do not depend on each other.
    pair.core(1).line("SET a damaged");
    pair.core(0).lines(["SET b 2", "SAVE"].map(String::from));
    assert!(pair.process.end());
    fs::write(pair.log_path(1), pair.log(1).replace("$7\r\ndamaged", "?7\r\ndamaged")).unwrap();
    pair
}

#[test]
fn a_start_that_has_cut_off_damage_can_fail_and_be_repeated() {
    let mut pair = damaged_before_a_save();
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap().port().to_string();
    let log = pair.process.restart(&["--aof-load-corrupt-tail-max-size", "9999", "--metrics-port", &port]);
    assert_names(&log.unwrap_err(), &["Truncating", "in use"]);
    pair.restart(&[]);
    assert_eq!(pair.ask("MGET a b"), "*[1, 2]");
    assert_eq!([0, 1].map(|core| pair.files(core, "dump.rdb.kept-").len()), [1, 1]);
}

#[test]
fn a_repair_keeps_the_snapshots_that_have_what_it_cuts_off() {
    let pair = damaged_before_a_save();
    let saved = [0, 1].map(|core| fs::read(pair.path(core, "dump.rdb")).unwrap());
    pair.ctl(&["repair", "--yes"]).unwrap();
    let kept =
        [0, 1].map(|core| pair.files(core, "dump.rdb.kept-").first().and_then(|path| fs::read(path).ok()));
    assert!(kept == saved.map(Some));
}

#[test]
fn a_repair_goes_on_after_it_has_mended_only_the_log_that_lacks_a_run() {
    let mut pair = Pair::with_aof("always");
    pair.ask("MSET a 1 b 1");
    assert!(pair.process.end());
    let first_run = pair.log(0);
    pair.restart(&[]);
    pair.ask("MSET a 2 b 2");
    assert!(pair.process.end());
    fs::write(pair.log_path(0), first_run).unwrap();
    let whole = pair.log(1);
    pair.ctl(&["repair", "--yes"]).unwrap();
    fs::write(pair.log_path(1), whole).unwrap();
    pair.ctl(&["repair", "--yes"]).unwrap();
    pair.restart(&[]);
    assert_eq!(pair.ask("MGET a b"), "*[1, 1]");
}

#[test]
fn redis_and_valkey_load_the_aof_of_a_core() {
    load_in_peers("yes");
}

#[test]
fn redis_and_valkey_load_a_base_file_of_commands() {
    load_in_peers("no");
}

fn load_in_peers(rdb_preamble: &str) {
    let mut pair = Pair::with_aof("always");
    assert_eq!(pair.ask(&format!("CONFIG SET aof-use-rdb-preamble {rdb_preamble}")), "+OK");
    pair.ask("MSET a 0 b 0");
    pair.rewrite();
    for line in ["SET a 1", "MSET a 2 b 2", "INCR a", "INCR b", "MSET b 4 d 3"] {
        pair.ask(line);
    }
    assert!(pair.process.end());
    let folder = pair.path(1, "appendonlydir");
    assert!(
        ["#RUN", "#X:", "#A:", "#S:", "#F:", "#="].iter().all(|mark| pair.log(1).contains(mark)),
        "{}",
        pair.log(1)
    );
    assert!(
        run("redis-check-aof", &[folder.join("appendonly.aof.manifest").to_str().unwrap()]).status.success()
    );
    for variable in ["REDIS_SERVER", "REDIS8_SERVER", "VALKEY_SERVER"] {
        let mut peer = standalone_peer(variable, &[]);
        peer.kill();
        copy_folder(&folder, &peer.aof_folder());
        peer.restart(&["--appendonly", "yes"]).unwrap();
        wait_until(variable, || Client::connect(peer.port).line("MGET a d").to_string() == r#"*["3", "3"]"#);
    }
}

#[test]
fn slots_that_had_moved_are_found_without_the_cluster_configuration() {
    let mut pair = Pair::with_aof("always");
    assert_eq!(pair.ask("MSET a 1 b 1 d 1"), "+OK");
    pair.move_slot_of_a();
    wait_until("the slot has moved", || pair.core(1).line("GET a").text().starts_with("MOVED"));
    assert!(pair.process.end());
    (0..2).for_each(|core| fs::remove_file(pair.path(core, "nodes.conf")).unwrap());
    for _ in 0..2 {
        pair.restart(&[]);
        assert_eq!([pair.ask("MGET a b d"), pair.ask("DBSIZE")], ["*[1, 1, 1]", ":3"]);
        pair.process.kill();
    }
}

#[test]
fn a_transaction_is_whole_if_only_some_cores_have_turned_their_aof_off() {
    let mut pair = Pair::with_aof("no");
    pair.ask("RPUSH a job");
    assert_eq!(pair.ask("LMOVE a b LEFT RIGHT"), "job");
    assert_eq!(pair.ask("CONFIG SET appendonly no"), "+OK");
    pair.process.kill();
    // The move has run when the first core had turned its AOF off, and the second had not.
    pair.cut_at(0, "#X:");
    fs::remove_file(pair.path(1, "appendonlydir/appendonly.aof.outdated")).unwrap();
    for _ in 0..2 {
        pair.restart(&[]);
        assert_eq!([pair.ask("LRANGE a 0 -1"), pair.ask("LLEN b")], ["*[job]", ":0"]);
        pair.process.kill();
    }
}
