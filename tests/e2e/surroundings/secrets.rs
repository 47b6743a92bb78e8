//! Passwords in unusual places stay out of SLOWLOG and MONITOR.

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
