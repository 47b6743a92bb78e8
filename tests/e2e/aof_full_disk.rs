//! The append-only file on a disk that becomes full.

use std::fs;
use std::io::Write;
use std::path::PathBuf;

use kit::{Client, Value, copy_folder, run, wait_until};

use crate::aof::{ALWAYS, command};
use crate::dataset::{digest, server};
use crate::one_server::{Server, expect};
use crate::replication::process::follow;

/// A file system of limited size, if the machine allows mounting one.
pub struct SmallDisk(PathBuf);

impl SmallDisk {
    pub fn new(bytes: usize) -> Option<SmallDisk> {
        let folder = std::env::temp_dir().join(format!("ringmaster-disk-{}-{bytes}", std::process::id()));
        fs::create_dir_all(&folder).unwrap();
        let (size, path) = (format!("size={bytes}"), folder.display().to_string());
        let mounted = run("mount", &["-t", "tmpfs", "-o", &size, "tmpfs", &path]).status.success();
        if !mounted {
            println!("not checked, for want of the right to mount: a full disk");
        }
        mounted.then_some(SmallDisk(folder))
    }

    /// Makes it large. A process that was killed in the middle of a failing write needs space to start.
    pub fn grow(&self) {
        assert!(run("mount", &["-o", "remount,size=64m", &self.path()]).status.success());
    }

    pub fn path(&self) -> String {
        self.0.display().to_string()
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        run("umount", &["-l", &self.0.display().to_string()]);
        let _ = fs::remove_dir(&self.0);
    }
}

#[test]
fn a_full_disk_stops_writes_until_there_is_room() {
    let Some(disk) = SmallDisk::new(2 << 20) else { return };
    let dir = disk.path();
    let mut server = server(&["--appendonly", "yes", "--appendfsync", "no", "--dir", &dir]);
    let mut client = server.connect_when_ok();
    client.line("SET before 1");
    let ballast = disk.0.join("ballast");
    let mut file = fs::File::create(&ballast).unwrap();
    while file.write_all(&[0; 4096]).is_ok() {}
    drop(file);
    let value = "x".repeat(100_000);
    // The write that fills the disk still succeeds, because it is in memory and will be written later.
    client.line(&format!("SET filling {value}"));
    wait_until("writes are refused", || {
        let reply = client.line("SET refused 1").text();
        reply == "MISCONF Errors writing to the AOF file: No space left on device"
    });
    assert_eq!(client.info("aof_last_write_status"), "err");
    assert_eq!(client.line("GET before").text(), "1", "reads are served");
    assert!(client.line("PING").text().starts_with("MISCONF"));
    fs::remove_file(&ballast).unwrap();
    wait_until("writes are taken again", || client.line("SET after 1").text() == "OK");
    assert_eq!(client.info("aof_last_write_status"), "ok");
    assert!(server.log().contains("AOF write error looks solved. The server can write again."));
    let before = digest(&mut client);
    server.kill();
    server.restart(&["--aof-load-truncated", "no"]).unwrap();
    assert_eq!(digest(&mut server.connect_when_ok()), before, "nothing is lost, nothing is there twice");
    server.kill();
}

#[test]
fn a_full_disk_ends_a_server_that_must_not_lose_a_write() {
    let Some(disk) = SmallDisk::new(1 << 20) else { return };
    let dir = disk.path();
    let mut server = server(&[&ALWAYS[..], &["--dir", &dir]].concat());
    let mut client = server.connect_when_ok();
    let (value, mut acknowledged) = ("x".repeat(10_000), 0);
    while client.try_send(&command(&format!("SET key:{} {value}", acknowledged + 1))).is_some()
        && client.read() == Some(Value::ok())
    {
        acknowledged += 1;
    }
    assert!(server.log().contains("Can't recover from AOF write error"), "{}", server.log());
    assert!((10..=110).contains(&acknowledged), "{acknowledged}");
    let room = SmallDisk::new(4 << 20).unwrap();
    copy_folder(&disk.0.join("appendonlydir"), &room.0.join("appendonlydir"));
    fs::copy(disk.0.join("nodes.conf"), room.0.join("nodes.conf")).unwrap();
    wait_until("it has ended", || !kit::answers(server.port));
    server.kill();
    server.restart(&["--dir", &room.0.display().to_string()]).unwrap();
    let mut client = server.connect_when_ok();
    assert_eq!(client.line(&format!("EXISTS key:{acknowledged}")), Value::Integer(1));
    server.kill();
}

#[test]
fn a_write_that_no_file_has_is_not_acknowledged_while_a_save_suspends_the_fsyncs() {
    let Some(disk) = SmallDisk::new(900 << 10) else { return };
    let slow =
        ["--no-appendfsync-on-rewrite", "yes", "--rdb-key-save-delay", "1000000", "--dir", &disk.path()];
    let mut server = server(&[&ALWAYS[..], &slow].concat());
    let mut client = server.connect_when_ok();
    client.lines((0..100).map(|i| format!("SET {i} 1")));
    expect(&mut client, "BGSAVE", "+Background saving started");
    client.send(&command(&format!("SET large {}", "x".repeat(1 << 20))));
    assert_eq!(client.read(), None);
    assert!(server.log().contains("Can't recover from AOF write error"), "{}", server.log());
    server.kill();
}

#[test]
fn an_automatic_rewrite_that_has_failed_is_tried_again_without_a_further_write() {
    let Some(disk) = SmallDisk::new(1200 << 10) else { return };
    let mut server = server(&["--appendonly", "yes", "--rdbcompression", "no", "--dir", &disk.path()]);
    let mut client = server.connect_when_ok();
    client.call(&["SET", "k", &"x".repeat(700_000)]);
    expect(&mut client, "CONFIG SET auto-aof-rewrite-min-size 100kb", "+OK");
    wait_until("it has failed three times", || client.info("aof_rewrites_consecutive_failures") == "3");
    server.kill();
}

/// Two cores whose AOFs leave less than 1.5 MB of `disk`, which has about 8 MB. Their rewrites take two seconds.
fn nearly_full(disk: &SmallDisk) -> (Server, Client) {
    let dir = disk.path();
    let options = ["--appendonly", "yes", "--save", "", "--enable-protected-configs", "yes", "--dir", &dir];
    let server = Server::start(2, &options);
    let (mut client, value) = (server.client(), "x".repeat(100_000));
    client.lines((0..70).map(|n| format!("SET {{{}}}{} {value}", ["a", "b"][n % 2], n % 20)));
    expect(&mut client, "MSET a 0 b 0;CONFIG SET rdb-key-save-delay 200000", "+OK");
    (server, client)
}

fn has_no_rewrite(client: &mut Client) -> bool {
    ["aof_rewrite_in_progress", "aof_rewrite_scheduled"].map(|field| client.info(field)) == ["0", "0"]
}

/// Runs a transaction on both cores of which the part of the second does not fit.
fn overfill(client: &mut Client) {
    expect(client, "MULTI;SET a 1;SET b 1", "+QUEUED");
    client.call(&["SET", "{a}large", &"y".repeat(1_500_000)]);
    expect(client, "EXEC", "*[+OK");
    wait_until("writes are refused", || client.line("DEL b2").text().starts_with("MISCONF"));
}

#[test]
fn the_retries_of_a_failed_write_leave_the_rest_of_the_disk_to_others() {
    let Some(disk) = SmallDisk::new((8 << 20) + 16384) else { return };
    let (server, mut client) = nearly_full(&disk);
    overfill(&mut client);
    let (mut second, other) = (server.core(1), disk.0.join("other"));
    for _ in 0..1000 {
        // Each request wakes the core for a retry.
        second.send(&command("ECHO x"));
        fs::write(&other, [0; 500_000]).unwrap();
        assert_eq!(second.read().unwrap().text(), "x");
    }
    disk.grow();
    wait_until("writes are taken again", || client.line("SET after 1") == Value::ok());
}

#[test]
fn a_rewrite_makes_room_on_a_disk_that_has_become_full_meanwhile() {
    let Some(disk) = SmallDisk::new(8 << 20) else { return };
    let (mut server, mut client) = nearly_full(&disk);
    // The rewrite must not end before the disk is full, and each WAITAOF can take a second.
    expect(&mut client, "CONFIG SET rdb-key-save-delay 3000000", "+OK");
    expect(&mut client, "BGREWRITEAOF;MSET a 2 b 2;WAITAOF 1 0 0;MSET a 3 b 3;WAITAOF 1 0 0", "*[:1");
    overfill(&mut client);
    expect(&mut client, "CONFIG SET rdb-key-save-delay 0", "+OK");
    wait_until("writes are taken again", || client.line("SET after 1") == Value::ok());
    server.crash_and_restart(&[]);
    expect(&mut server.client(), "MGET a b after", "*[1, 1, 1]");
}

#[test]
fn a_rewrite_that_waits_for_the_failed_write_of_a_sibling_gives_up_its_space() {
    let Some(disk) = SmallDisk::new((8 << 20) + 4096) else { return };
    let (server, mut client) = nearly_full(&disk);
    overfill(&mut client);
    let mut first = server.core(0);
    expect(&mut first, "BGREWRITEAOF", "+Background");
    wait_until("it has failed", || first.info("aof_last_bgrewrite_status") == "err");
    assert_eq!(first.info("aof_rewrite_in_progress"), "0");
}

#[test]
fn an_aof_that_moves_off_a_full_disk_loses_no_later_write_and_tears_no_transaction() {
    for is_complete in [false, true] {
        let Some((old, new)) = SmallDisk::new((8 << 20) + 8192).zip(SmallDisk::new(32 << 20)) else { return };
        let ((mut server, mut client), [old, new]) = (nearly_full(&old), [&old, &new].map(SmallDisk::path));
        overfill(&mut client);
        expect(
            &mut client,
            &format!("CONFIG SET rdb-key-save-delay {}", if is_complete { 0 } else { 9_000_000 }),
            "+OK",
        );
        expect(&mut client, &format!("CONFIG SET dir {new}"), "+OK");
        if is_complete {
            wait_until("writes are taken again", || client.line("MSET a 2 b 2") == Value::ok());
            expect(&mut client, "WAITAOF 1 0 0;MSET a 3 b 3", "+OK");
            wait_until("it has moved", || has_no_rewrite(&mut client));
            server.process.kill();
            // Whether a core has put its share of the later writes into the old files depends on who was first to rewrite.
            match server.process.restart(&["--dir", &old]) {
                Err(error) => assert!(error.contains(" missing"), "{error}"),
                Ok(()) => expect(&mut server.client(), "MGET a b", "*[0, 0]"),
            }
        } else {
            expect(&mut client, "MSET a 2 b 2", "-MISCONF");
        }
        server.crash_and_restart(&["--dir", if is_complete { &new } else { &old }]);
        expect(&mut server.client(), "MGET a b", if is_complete { "*[3, 3]" } else { "*[0, 0]" });
    }
}

#[test]
fn a_rewrite_completes_a_move_whose_last_write_to_the_old_disk_has_failed() {
    let Some((old, new)) = SmallDisk::new((8 << 20) + 12288).zip(SmallDisk::new(33 << 20)) else { return };
    let (mut server, mut client) = nearly_full(&old);
    expect(&mut client, "CONFIG SET rdb-key-save-delay 0;MULTI;SET b 1", "+QUEUED");
    client.call(&["SET", "a", &"y".repeat(1_500_000)]);
    expect(&mut client, &format!("CONFIG SET dir {};EXEC", new.path()), "*[+OK");
    let [mut first, mut second] = [0, 1].map(|core| server.core(core));
    wait_until("it begins", || first.line("BGREWRITEAOF").text().starts_with("Background"));
    wait_until("it has ended", || first.info("aof_rewrite_in_progress") == "0");
    // Until the second core gives up its files, further attempts can only fail, and three failures delay the move by a minute.
    for _ in 0..300 {
        assert_ne!(first.info("aof_rewrites_consecutive_failures"), "3");
    }
    wait_until("it begins", || second.line("BGREWRITEAOF").text().starts_with("Background"));
    wait_until("it has moved", || has_no_rewrite(&mut client) && client.line("SET after 1") == Value::ok());
    server.crash_and_restart(&["--dir", &new.path()]);
    expect(&mut server.client(), "MGET b after", "*[1, 1]");
}

/// A master, and its replica on `disk`, which has about 1 MB, after a write that does not fit there.
fn with_full_replica(disk: &SmallDisk) -> (Server, Server) {
    let (master, replica) =
        (Server::start(2, &[]), Server::start(2, &["--appendonly", "yes", "--dir", &disk.path()]));
    follow(&replica, master.ingress);
    let (mut client, mut copy) = (master.client(), replica.client());
    expect(&mut client, "MSET a 1 b 1;WAITAOF 0 1 0", "*[:0, :1]");
    client.call(&["MSET", "b", "2", "a", &"x".repeat(2 << 20)]);
    wait_until("its AOF fails", || copy.info("aof_last_write_status") == "err");
    (master, replica)
}

#[test]
fn failover_does_not_choose_a_replica_whose_disk_is_full() {
    let Some(disk) = SmallDisk::new((1 << 20) + 4096) else { return };
    let (master, _replica) = with_full_replica(&disk);
    let mut client = master.client();
    expect(&mut client, "SET b 1;WAIT 1 0;FAILOVER TIMEOUT 300", "+OK");
    wait_until("it has given up", || client.info("master_failover_state") == "no-failover");
    expect(&mut client, "SET b 2", "+OK");
}

#[test]
fn the_aof_of_a_replica_is_outdated_just_while_it_cannot_be_written() {
    for recovers in [false, true] {
        let Some(disk) = SmallDisk::new((1 << 20) + 8192) else { return };
        let (_master, mut replica) = with_full_replica(&disk);
        let mark = disk.0.join(format!("{}/appendonlydir/appendonly.aof.outdated", replica.process.port + 1));
        assert!(mark.exists());
        if !recovers {
            replica.process.kill();
        }
        disk.grow();
        wait_until("the mark is right", || mark.exists() != recovers);
        replica.crash_and_restart(&[]);
        expect(&mut replica.client(), "GET b", if recovers { "2" } else { "1" });
    }
}
