//! The RDB files of several cores, and the threads that write and read them.

use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use kit::{Client, Value, copy_folder, ringmaster, run, wait_until};

use super::{Pair, assert_names};

const DUMP: &str = "dump.rdb";
const MANIFEST: &str = "dump.rdb.manifest";

impl Pair {
    fn wait_for_save(&self) {
        wait_until("the save has ended", || {
            self.ask("INFO persistence").contains("rdb_bgsave_in_progress:0")
        });
    }

    /// Saves two states, and ends the process. Returns the files of the first: those of the cores, and the manifest.
    fn save_twice(&mut self) -> [Vec<u8>; 3] {
        assert_eq!([self.ask("MSET a 1 b 1"), self.ask("SAVE")], ["+OK"; 2]);
        let first = [(0, DUMP), (1, DUMP), (0, MANIFEST)]
            .map(|(core, name)| fs::read(self.path(core, name)).unwrap());
        assert_eq!([self.ask("MSET a 2 b 2"), self.ask("SAVE")], ["+OK"; 2]);
        self.process.kill();
        first
    }
}

#[test]
fn a_save_on_the_port_of_one_core_has_all_of_a_transaction() {
    for command in ["SAVE", "BGSAVE"] {
        let mut pair = Pair::start(&[]);
        pair.ask("MSET a 1 b 1");
        pair.core(0).line(command);
        pair.wait_for_save();
        pair.process.kill();
        pair.restart(&[]);
        assert_eq!(pair.ask("MGET a b"), "*[1, 1]", "{command}");
    }
}

#[test]
fn a_save_point_counts_the_changes_of_all_cores_and_lastsave_follows_any_save() {
    let pair = Pair::start(&["--save", "1 4"]);
    for keys in ["a 1 b 1 c 1 d 1", "a 2 a 3 a 4 a 5"] {
        let time = pair.ask("LASTSAVE");
        pair.ask(&format!("MSET {keys}"));
        wait_until("it has saved", || pair.ask("LASTSAVE") != time);
    }
}

#[test]
fn a_core_that_has_not_changed_keeps_its_file() {
    let mut pair = Pair::start(&[]);
    assert_eq!([pair.ask("MSET a 1 b 1"), pair.ask("SAVE"), pair.ask("SET b 2")], ["+OK"; 3]);
    let before = fs::read(pair.path(1, DUMP)).unwrap();
    assert_eq!(pair.core(0).line("SAVE"), Value::ok());
    assert!(fs::read(pair.path(1, DUMP)).unwrap() == before);
    pair.process.kill();
    pair.restart(&[]);
    assert_eq!(pair.ask("MGET a b"), "*[1, 2]");
}

#[test]
fn each_core_accepts_one_bgsave_and_a_kill_leaves_nothing_behind() {
    let mut pair = Pair::start(&[]);
    assert_eq!([pair.ask("MSET a 1 b 1"), pair.ask("SAVE"), pair.ask("MSET a 2 b 2 d 2")], ["+OK"; 3]);
    pair.ask("CONFIG SET rdb-key-save-delay 1000000000");
    let replies = [0, 1, 0, 1].map(|core| pair.core(core).line("BGSAVE").text().contains("started"));
    assert_eq!(replies, [true, true, false, false]);
    wait_until("the second core writes", || !pair.files(1, "temp-").is_empty());
    pair.process.kill();
    pair.restart(&[]);
    assert_eq!(pair.ask("MGET a b"), "*[1, 1]");
    assert_eq!([pair.files(0, "temp-"), pair.files(1, "temp-")].concat(), Vec::<PathBuf>::new());
}

#[test]
fn a_start_completes_a_save_that_has_replaced_the_manifest() {
    for unrenamed in [&[1][..], &[0, 1]] {
        let mut pair = Pair::start(&[]);
        let first = pair.save_twice();
        for core in unrenamed {
            fs::rename(pair.path(*core, DUMP), pair.path(*core, "temp-1.rdb")).unwrap();
            fs::write(pair.path(*core, DUMP), &first[usize::from(*core)]).unwrap();
        }
        pair.restart(&[]);
        assert_eq!(pair.ask("MGET a b"), "*[2, 2]");
    }
}

#[test]
fn a_file_that_does_not_belong_to_the_others_is_named_and_the_advice_works() {
    let (mut pair, mut other) = (Pair::start(&[]), Pair::start(&[]));
    let ([_, older, older_manifest], [_, foreign, _]) = (pair.save_twice(), other.save_twice());
    let (dump, manifest) = (pair.path(1, DUMP), pair.path(0, MANIFEST));
    let [right, right_manifest] = [&dump, &manifest].map(|path| fs::read(path).unwrap());
    for (path, content, what) in [
        (&dump, &older[..], "Core 1"),
        (&dump, &foreign, "another process"),
        (&dump, &right[..right.len() - 9], "offset"),
        (&dump, b"", "offset"),
        (&manifest, &older_manifest, "is older"),
        (&manifest, &right_manifest[..40], "truncated at offset"),
    ] {
        fs::write(path, content).unwrap();
        assert_names(&pair.refusal(&[]), &[&path.display().to_string(), what]);
        fs::write(&dump, &right).and_then(|()| fs::write(&manifest, &right_manifest)).unwrap();
    }
    // The files know of each other, too.
    fs::remove_file(&manifest).unwrap();
    pair.restart(&[]);
    assert_eq!(pair.ask("MGET a b"), "*[2, 2]");
    pair.process.kill();
    fs::write(&dump, older).unwrap();
    assert_names(&pair.refusal(&[]), &["Core 1", "is older"]);
    fs::remove_file(&dump).unwrap();
    assert_names(&pair.refusal(&[]), &["Core 1", "is missing", "as-is"]);
    pair.restart(&["--load-mismatched-files", "as-is"]);
    assert_eq!([pair.ask("MGET a b"), pair.ask("SAVE")], ["*[null, 2]", "+OK"]);
    pair.process.kill();
    pair.restart(&[]);
}

#[test]
fn all_files_of_an_earlier_save_can_be_put_back() {
    let mut pair = Pair::start(&[]);
    let first = pair.save_twice();
    (0..2).for_each(|core| fs::write(pair.path(core, DUMP), &first[usize::from(core)]).unwrap());
    pair.restart(&[]);
    assert_eq!(pair.ask("MGET a b"), "*[1, 1]");
}

#[test]
fn a_backup_is_whole_while_slots_move_and_saves_follow_each_other() {
    let mut pair = Pair::start(&[]);
    assert_eq!([pair.ask("MSET a 0 b 0"), pair.ask("SAVE")], ["+OK"; 2]);
    let (folder, is_over) = (pair.process.folder.clone(), AtomicBool::new(false));
    let ids = [0, 1].map(|core| pair.core(core).line("CLUSTER MYID").text());
    let backups = thread::scope(|scope| {
        scope.spawn(|| {
            for round in (0..).take_while(|_| !is_over.load(Ordering::Relaxed)) {
                let (from, to) = (round % 2, &ids[usize::from(1 - round % 2)]);
                pair.core(from).line(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE 3000 4000 NODE {to}"));
                pair.ask(&format!("MSET a {round} b {round}"));
                pair.ask("BGSAVE");
                pair.wait_for_save();
            }
        });
        let backups = Vec::from_iter((0..12).map(|number| {
            // The lock does not keep `nodes.conf` from being replaced, and `cp` fails if that happens under it.
            let script = "set -e; cd $0; mkdir backup$1; exec 9<.; flock 9
                cp -l --parents [0-9]*/dump.rdb backup$1
                for file in [0-9]*/nodes.conf; do cat $file > backup$1/$file; done";
            let saves = pair.process.info("rdb_saves");
            wait_until("there is another save", || pair.process.info("rdb_saves") != saves);
            let is_done =
                run("bash", &["-c", script, folder.to_str().unwrap(), &number.to_string()]).status.success();
            is_done.then(|| folder.join(format!("backup{number}")))
        }));
        is_over.store(true, Ordering::Relaxed);
        backups
    });
    for backup in backups {
        pair.process.kill();
        for home in [0, 1].map(|core| pair.path(core, "")) {
            fs::remove_dir_all(&home).unwrap();
            copy_folder(
                &backup.as_ref().expect("the files were linked").join(home.file_name().unwrap()),
                &home,
            );
        }
        pair.restart(&[]);
        let values = pair.ask("MGET a b");
        assert!(
            values.trim_matches(['*', '[', ']']).split_once(", ").is_some_and(|(a, b)| a == b && a != "null"),
            "{values}"
        );
    }
}

#[test]
fn a_file_that_makes_no_progress_is_reported() {
    let mut server = ringmaster(1, &["--bootstrap", "yes", "--save", ""]);
    let (dump, mut client) = (server.folder.join(DUMP), Client::connect_when_ok(server.port));
    assert_eq!([client.line("SET k v"), client.line("SAVE")], [Value::ok(), Value::ok()]);
    server.kill();
    let content = fs::read(&dump).unwrap();
    fs::remove_file(&dump).unwrap();
    assert!(run("mkfifo", &[dump.to_str().unwrap()]).status.success());
    let mut pipe = File::options().read(true).write(true).open(&dump).unwrap();
    let (port, log) = (server.port, server.folder.join("log"));
    thread::scope(|scope| {
        scope.spawn(move || {
            let is_logged = || fs::read_to_string(&log).is_ok_and(|log| log.contains("has made no progress"));
            wait_until("the stall is noticed", is_logged);
            assert_eq!(Client::connect(port).info("storage_stalled_files"), "1");
            pipe.write_all(&content).unwrap();
        });
        server.restart(&[]).unwrap();
    });
    wait_until("the file is loaded", || Client::connect(port).line("GET k").text() == "v");
    assert_eq!(server.info("storage_stalled_files"), "0");
    assert_names(&server.log(), &["has made no progress with", DUMP]);
}

#[test]
fn a_restored_file_does_not_cover_up_missing_slots() {
    let mut pair = Pair::start(&[]);
    assert_eq!([pair.ask("MSET a 1 b 1 d 1"), pair.ask("SAVE")], ["+OK"; 2]);
    pair.move_slot_of_a();
    wait_until("the slot has moved", || pair.core(0).line("GET a").text() == "1");
    let (copy, port) = (pair.process.folder.join("copy"), (pair.process.port + 1).to_string());
    assert!(run("redis-cli", &["-p", &port, "--rdb", copy.to_str().unwrap()]).status.success());
    pair.process.kill();
    fs::copy(copy, pair.path(1, DUMP)).unwrap();
    assert_names(&pair.refusal(&[]), &["Core 1", "has given to another"]);
    fs::remove_file(pair.path(0, DUMP)).unwrap();
    assert_names(&pair.refusal(&[]), &["Core 0", "is missing"]);
}

#[test]
fn a_save_does_not_keep_the_file_of_a_core_that_has_only_evicted() {
    let mut pair = Pair::start(&[]);
    for line in ["SET a old EX 9999", "SAVE", "CONFIG SET maxmemory-policy volatile-random maxmemory 1"] {
        assert_eq!(pair.ask(line), "+OK");
    }
    wait_until("the key is evicted", || pair.ask("EXISTS a") == ":0");
    pair.ask("CONFIG SET maxmemory 0");
    pair.ask("SET b later");
    assert_eq!(pair.core(0).line("SAVE"), Value::ok());
    pair.process.kill();
    pair.restart(&[]);
    assert_eq!(pair.ask("MGET a b"), "*[null, later]");
}
