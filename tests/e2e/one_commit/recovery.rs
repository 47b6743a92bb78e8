//! What a start and `ringmaster-ctl` make of an interrupted operation, or of a damaged directory.

use std::fs;

use kit::{Client, encode, free_ports, ringmaster_under, wait_until};

use super::{Pair, assert_names, data_files};

const AOF: [&str; 2] = ["--appendonly", "yes"];
const FIRST_LOG: &str = "appendonlydir/appendonly.aof.1.incr.aof";

#[test]
fn the_check_fails_exactly_if_a_start_is_refused() {
    for (appendonly, count) in [("no", 3), ("yes", 6)] {
        let mut pair = Pair::start(&["--appendonly", appendonly]);
        pair.ask("MSET a 1 b 1");
        pair.ask(if appendonly == "no" { "SAVE" } else { "WAITAOF 1 0 0" });
        assert!(pair.process.end());
        let files = data_files(&pair.process.folder);
        assert_eq!(files.len(), count);
        for (path, content) in &files {
            for len in [None, Some(0), Some(20)] {
                len.map_or_else(|| fs::remove_file(path), |len| fs::write(path, &content[..len])).unwrap();
                let check = pair.ctl(&["check"]);
                let starts = pair.process.restart(&[]).is_ok() && {
                    wait_until("it serves or ends", || {
                        pair.process.log().contains("Ready to accept") || !kit::answers(pair.process.port)
                    });
                    pair.process.log().contains("Ready to accept")
                };
                pair.process.kill();
                assert_eq!(
                    check.is_ok(),
                    starts,
                    "{path:?} of {len:?} bytes: {check:?} {}",
                    pair.process.log()
                );
                files.iter().for_each(|(path, content)| fs::write(path, content).unwrap());
            }
        }
    }
}

#[test]
fn a_kill_while_only_some_cores_have_their_new_aof_goes_back_to_the_earlier_files() {
    // The last has the mark of version 0.2.
    for (appendonly, mark) in [("no", None), ("yes", None), ("yes", Some("appendonlydir.sync-unfinished"))] {
        let mut pair = Pair::start(&["--appendonly", appendonly]);
        pair.ask("MSET a 1 b 1 d 1");
        pair.ask(if appendonly == "no" { "SAVE" } else { "CONFIG SET appendonly no" });
        pair.move_slot_of_a();
        wait_until("the slot has moved", || pair.core(1).line("GET a").text().starts_with("MOVED"));
        // Only a core with keys is slow.
        assert_eq!([pair.ask("DEL a b"), pair.ask("SET {d}2 2")], [":2", "+OK"]);
        pair.ask("CONFIG SET rdb-key-save-delay 1000000000 appendonly yes");
        wait_until("the first core has its AOF", || pair.process.info("aof_rewrites") == "1");
        assert_eq!(pair.process.info("aof_rewrite_in_progress"), "1", "it protects nothing yet");
        assert_eq!(pair.ask("MSET b 2 d 2"), "+OK");
        pair.process.kill();
        if let Some(mark) = mark {
            fs::remove_file(pair.path(0, "unfinished")).and(fs::write(pair.path(0, mark), "")).unwrap();
        }
        for _ in 0..2 {
            pair.ctl(&["check"]).unwrap();
            pair.restart(&AOF);
            assert_eq!(pair.ask("MGET a b d"), "*[1, 1, 1]");
            pair.process.kill();
        }
        assert_eq!(pair.files(0, "appendonlydir.kept-").len(), 1);
        assert!(pair.files(1, "temp-").is_empty() && pair.files(0, "unfinished").is_empty());
    }
}

#[test]
fn a_rewrite_while_the_aof_is_off_counts_only_if_all_cores_make_one() {
    for (cores, values) in [(1, "*[1, 1]"), (2, "*[2, 2]")] {
        let mut pair = Pair::start(&[]);
        assert_eq!(["MSET a 1 b 1", "SAVE", "MSET a 2 b 2"].map(|line| pair.ask(line)), ["+OK"; 3]);
        for mut core in (0..cores).map(|core| pair.core(core)) {
            core.line("BGREWRITEAOF");
            wait_until("it is rewritten", || core.info("aof_rewrites") == "1");
        }
        pair.process.kill();
        pair.restart(&AOF);
        assert_eq!(pair.ask("MGET a b"), values);
    }
}

/// Kills the process while a core with keys writes the base file of its new AOF.
fn kill_while_enabling(pair: &mut Pair) {
    pair.ask("CONFIG SET rdb-key-save-delay 1000000000 appendonly yes");
    wait_until("all have begun", || (0..2).all(|core| pair.path(core, "appendonlydir.before-sync").exists()));
    pair.process.kill();
}

#[test]
fn base_files_without_logs_are_loaded_after_a_kill_but_only_by_their_cores() {
    let mut pair = Pair::start(&[]);
    pair.ask("MSET a 1 b 1");
    pair.ask("BGREWRITEAOF");
    wait_until("it is rewritten", || (0..2).all(|core| pair.core(core).info("aof_rewrites") == "1"));
    kill_while_enabling(&mut pair);
    let unlisted = pair.path(0, "appendonlydir.before-sync/appendonly.aof.1.incr.aof");
    fs::write(unlisted, encode(&["INCR", "b"])).unwrap();
    for _ in 0..2 {
        pair.restart(&AOF);
        assert_eq!(pair.ask("MGET a b"), "*[1, 1]");
        pair.process.kill();
    }
    let [first, second] = [0, 1].map(|core| pair.path(core, "appendonlydir/appendonly.aof.1.base.rdb"));
    fs::copy(first, second).unwrap();
    assert_names(&pair.ctl(&["check"]).unwrap_err(), &["the base file of another core"]);
}

#[test]
fn a_base_file_of_commands_is_loaded_only_by_its_core() {
    let mut pair = Pair::start(&["--appendonly", "yes", "--aof-use-rdb-preamble", "no"]);
    pair.ask("MSET a 1 b 1");
    pair.ask("BGREWRITEAOF");
    wait_until("it is rewritten", || (0..2).all(|core| pair.core(core).info("aof_rewrites") == "1"));
    assert!(pair.process.end());
    let [first, second] = [0, 1].map(|core| pair.path(core, "appendonlydir/appendonly.aof.2.base.aof"));
    assert!(fs::read(&second).unwrap().starts_with(b"#SUM\r\n#CORE:1\r\n"));
    fs::copy(first, second).unwrap();
    assert_names(&pair.refusal(&[]), &["the base file of another core"]);
}

#[test]
fn a_start_that_cuts_the_aofs_leaves_other_links_to_them_as_they_are() {
    let repair = ["--aof-load-corrupt-tail-max-size", "100000"];
    for (tail, options) in [("*3\r\n$3", &[][..]), ("garbage\r\n", &repair)] {
        let mut pair = Pair::start(&AOF);
        assert_eq!(pair.ask("MSET a 1 b 1"), "+OK");
        pair.process.kill();
        let logs = [0, 1].map(|core| pair.path(core, FIRST_LOG));
        fs::write(&logs[0], [&fs::read(&logs[0]).unwrap(), tail.as_bytes()].concat()).unwrap();
        let copies = [0, 1].map(|core| pair.path(core, "copy"));
        logs.iter().zip(&copies).for_each(|(log, copy)| fs::hard_link(log, copy).unwrap());
        let contents = || copies.each_ref().map(|copy| fs::read(copy).unwrap());
        let before = contents();
        pair.restart(options);
        assert_eq!(pair.ask("INCR b"), ":2");
        pair.process.kill();
        assert!(contents() == before, "{tail}");
        pair.restart(&[]);
        assert_eq!(pair.ask("MGET a b"), "*[1, 2]");
    }
}

#[test]
fn an_aof_that_was_cut_since_it_was_kept_is_kept_again() {
    let mut pair = Pair::start(&AOF);
    pair.process.kill();
    let log = pair.path(0, FIRST_LOG);
    fs::write(&log, [&fs::read(&log).unwrap()[..], b"*3"].concat()).unwrap();
    for appendonly in ["no", "yes", "no"] {
        pair.restart(&["--appendonly", appendonly]);
        assert_eq!(pair.ask("SET b 1"), "+OK");
        pair.process.kill();
    }
    assert_eq!(pair.files(0, "appendonlydir.kept-").len(), 2);
}

#[test]
fn the_check_misses_the_first_core_but_no_snapshot_beside_an_aof() {
    for appendonly in ["yes", "no"] {
        let mut pair = Pair::start(&["--appendonly", appendonly]);
        assert_eq!([pair.ask("MSET a 1 b 1"), pair.ask("SAVE")], ["+OK"; 2]);
        assert!(pair.process.end());
        fs::remove_file(pair.path(0, "dump.rdb")).unwrap();
        assert_eq!(pair.ctl(&["check"]).is_ok(), appendonly == "yes");
        fs::remove_dir_all(pair.path(0, "")).unwrap();
        assert_names(&pair.ctl(&["check"]).unwrap_err(), &["the directory of a core is missing"]);
    }
}

#[test]
fn damage_in_the_first_write_of_a_run_is_cut_off() {
    for (run, is_rewritten, left) in [(0, false, "*[0, 0]"), (1, false, "*[1, 1]"), (0, true, "")] {
        let mut pair = Pair::start(&[]);
        assert_eq!([pair.ask("MSET a 0 b 0"), pair.ask("SAVE")], ["+OK"; 2]);
        for value in 1..3 {
            assert!(pair.process.end());
            pair.restart(&AOF);
            pair.ask(&format!("MSET a {value} b {value}"));
        }
        if is_rewritten {
            pair.core(0).line("BGREWRITEAOF");
            wait_until("it is rewritten", || pair.process.info("aof_rewrites") == "1");
        }
        assert!(pair.process.end());
        let mut log = fs::read_to_string(pair.path(1, FIRST_LOG)).unwrap();
        let offset = log.match_indices("#RUN").nth(run).unwrap().0;
        log.replace_range(offset..offset + 4, "#RUM");
        fs::write(pair.path(1, FIRST_LOG), log).unwrap();
        let repair = pair.ctl(&["repair", "--yes"]);
        if is_rewritten {
            assert_names(&repair.unwrap_err(), &["because of a later rewrite", "Nothing was changed"]);
        } else {
            repair.and(pair.ctl(&["check"])).unwrap();
            pair.restart(&AOF);
            assert_eq!(pair.ask("MGET a b"), left);
        }
    }
}

#[test]
fn a_rewrite_after_a_failed_fsync_waits_for_the_shares_of_its_siblings() {
    // One fsync fails on request, and the second core hangs in the write of its share.
    let script = "cc -shared -fPIC -D_GNU_SOURCE -o disk.so -x c - <<END
        #include <errno.h>
        #include <string.h>
        #include <sys/syscall.h>
        #include <unistd.h>
        int fdatasync(int file) {
            return unlink(\"$PWD/fail\") == 0 ? (errno = EIO, -1) : syscall(SYS_fdatasync, file);
        }
        ssize_t write(int file, const void *bytes, size_t len) {
            while (memmem(bytes, len, \"=stuck\", 6) && access(\"$PWD/go\", F_OK) != 0) usleep(10000);
            return syscall(SYS_write, file, bytes, len);
        }\nEND
        export LD_PRELOAD=$PWD/disk.so";
    for (goes_on, values) in [(false, "*[1, 1]"), (true, "*[=stuck, written]")] {
        let ingress = free_ports(1);
        let options = format!("--bootstrap yes --appendonly yes --appendfsync no --ingress-port {ingress}");
        let mut pair = Pair {
            process: ringmaster_under(&["sh"], script, 2, &Vec::from_iter(options.split(' '))),
            ingress,
        };
        pair.wait_until_up();
        // That core gives the other its share before it can hang.
        let is_on_first_core =
            |client: &mut Client| matches!(client.line("CLIENT ID"), kit::Value::Integer(id) if id % 2 == 0);
        let (mut writer, mut admin) = (Client::connect(ingress), pair.core(0));
        while !is_on_first_core(&mut writer) {
            writer = Client::connect(ingress);
        }
        writer.line("MSET a 1 b 1");
        writer.send(&encode(&["MSET", "a", "=stuck", "b", "written"]));
        wait_until("one share is written", || {
            fs::read_to_string(pair.path(0, FIRST_LOG)).unwrap().contains("written")
        });
        fs::write(pair.process.folder.join("fail"), "").unwrap();
        admin.send(&encode(&["BGREWRITEAOF"]));
        let has_logged = |text| pair.process.log().contains(text);
        wait_until("the base file is complete", || {
            has_logged("waits for the other cores") || has_logged("can write again")
        });
        if goes_on {
            fs::write(pair.process.folder.join("go"), "").unwrap();
            wait_until("it is in its place", || has_logged("can write again"));
        }
        pair.process.kill();
        pair.restart(&[]);
        assert_eq!(pair.ask("MGET a b"), values);
    }
}
