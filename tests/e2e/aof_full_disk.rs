//! The append-only file on a disk that becomes full.

use std::fs;
use std::io::Write;
use std::path::PathBuf;

use kit::{Value, copy_folder, run, wait_until};

use crate::aof::{ALWAYS, command};
use crate::dataset::{digest, server};

/// A file system of limited size, if the machine allows mounting one.
struct SmallDisk(PathBuf);

impl SmallDisk {
    fn new(bytes: usize) -> Option<SmallDisk> {
        let folder = std::env::temp_dir().join(format!("ringmaster-disk-{}-{bytes}", std::process::id()));
        fs::create_dir_all(&folder).unwrap();
        let (size, path) = (format!("size={bytes}"), folder.display().to_string());
        let mounted = run("mount", &["-t", "tmpfs", "-o", &size, "tmpfs", &path]).status.success();
        if !mounted {
            println!("not checked, for want of the right to mount: a full disk");
        }
        mounted.then_some(SmallDisk(folder))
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
    let dir = disk.0.display().to_string();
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
    let dir = disk.0.display().to_string();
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
