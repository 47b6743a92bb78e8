//! Passwords stay out of SLOWLOG, MONITOR and the process list, and copies of the data are private.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Stdio};

use kit::{Client, Value, binary, ringmaster, wait_until};

use crate::dataset::server;

#[test]
fn passwords_are_not_logged() {
    let server = server(&["--slowlog-log-slower-than", "0"]);
    let (mut client, mut monitor) = (server.connect_when_ok(), server.connect_when_ok());
    monitor.line("MONITOR");
    for line in [
        "CONFIG SET requirepas hush",
        "CONFIG SET masterauth very hush now",
        "CONFIG SET timeout requirepass hush 1",
        "ACL DRYRUN default AUTH hush",
        "ACL DRYRUN default AUHT hush",
        "ACL DRYRUN default CONFIG SET requirepass hush",
        "EVAL redis.call('AUTH','hush') 0",
        "EVAL redis.pcall(\"acl\",'setuser','u',ARGV[1]) 0 >hush",
        "SCRIPT LOAD redis.call('config','set','requirepass','hush')",
        "ACL DRYRUN default GET plain",
        "EVAL redis.call('hget',KEYS[1],'auth') 1 last",
    ] {
        client.line(line);
    }
    let slow = client.line("SLOWLOG GET -1").to_string();
    assert!(!slow.contains("hush") && slow.contains("plain") && slow.contains("'hget"), "{slow}");
    let lines = std::iter::from_fn(|| monitor.read()).map(|line| line.text());
    let seen: String = lines.take_while(|line| !line.contains("last")).collect();
    assert!(!seen.contains("hush") && seen.contains("(redacted)"), "{seen}");
}

fn command_line(pid: u32) -> String {
    fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap().replace('\0', " ")
}

#[test]
fn the_server_hides_its_passwords_from_the_process_list() {
    let options = "--PrimaryAuth|--hush|--tls-key-file-pass hush|--user|ann|on|>hush|+@all|--rename-command|keys|hush|--timeout|77";
    let server = ringmaster(1, &Vec::from_iter(options.split('|')));
    let line = command_line(server.pid());
    assert!(!line.contains("hush") && line.contains("--timeout 77"), "{line}");
    let mut client = Client::connect(server.port);
    assert_eq!(client.line("AUTH ann hush"), Value::ok());
    assert_eq!(client.line("CONFIG GET masterauth").items()[1].text(), "--hush");
}

#[test]
fn the_tools_hide_their_passwords_from_the_process_list() {
    let ctl = ["-a hush status", "status --pass=hush", "--pass hush status", "rebalance -yahush"];
    let bench = ["-ahush", "-a=hush", "-qa hush", "--password hush"];
    for (tool, spellings) in [("ringmaster-ctl", ctl), ("ringmaster-bench", bench)] {
        for spelling in spellings {
            let server = TcpListener::bind("127.0.0.1:0").unwrap();
            server.set_nonblocking(true).unwrap();
            let words = format!("-p {} {spelling}", server.local_addr().unwrap().port());
            let mut child =
                Command::new(binary(tool)).args(words.split(' ')).stderr(Stdio::null()).spawn().unwrap();
            let (mut link, mut login) = (None, [0; 24]);
            wait_until("it connects", || server.accept().map(|(new, _)| link = Some(new)).is_ok());
            let mut link = link.unwrap();
            if tool == "ringmaster-ctl" {
                link.read_exact(&mut kit::encode(&["RELAY", "OFF"])).unwrap();
                link.write_all(b"+OK\r\n").unwrap();
            }
            link.read_exact(&mut login).unwrap();
            let line = command_line(child.id());
            child.kill().unwrap();
            child.wait().unwrap();
            assert!(
                line.contains("****") && !line.contains("hush") && login.ends_with(b"hush\r\n"),
                "{line}"
            );
        }
    }
}

#[test]
fn only_the_owner_can_read_backups_exports_and_recordings() {
    let server = server(&["--repl-diskless-sync-delay", "0"]);
    server.connect_when_ok();
    let script = r#"umask 0 && mkdir "$3" && cd "$3" && touch export.incomplete recording && "$0" -p $2 backup backup &&
        "$0" export backup export && "$1" -p $2 --record recording -D 10ms"#;
    let folder = server.folder.join("copies");
    let mut shell = Command::new("sh");
    shell.args(["-c", script]).args(["ringmaster-ctl", "ringmaster-bench"].map(binary));
    let output = shell.arg(server.port.to_string()).arg(&folder).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    for entry in
        [folder.join("backup"), folder].iter().flat_map(|folder| fs::read_dir(folder).unwrap().flatten())
    {
        assert_eq!(entry.metadata().unwrap().permissions().mode() & 0o77, 0, "{entry:?}");
    }
}
