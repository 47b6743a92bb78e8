//! Slots that move between cores while `nodes.conf` cannot be written.

use std::fs;
use std::io::Write;
use std::net::TcpStream;
use std::path::{Path, PathBuf};

use kit::wait_until;

use super::Pair;

const AOF: [&str; 4] = ["--appendonly", "yes", "--appendfsync", "always"];

impl Pair {
    /// Puts a folder in the place of a file of `core`, which can then not be replaced. Returns the path.
    fn obstruct(&self, core: u16, name: &str) -> PathBuf {
        let path = self.path(core, name);
        let _ = fs::rename(&path, path.with_extension("aside"));
        fs::create_dir_all(path.join("obstacle")).unwrap();
        path
    }

    /// Lets the first core claim the slot of `a` without being able to save that. Returns what is in the way.
    fn claim_without_saving(&self) -> PathBuf {
        assert_eq!(self.ask("MSET a 0 b 0"), "+OK");
        let obstacle = self.obstruct(0, "nodes.conf");
        self.move_slot_of_a();
        wait_until("the slot is claimed", || self.process.log().contains("this node serves the slots now"));
        obstacle
    }
}

fn clear(obstacle: &Path) {
    fs::remove_dir_all(obstacle).unwrap();
    let _ = fs::rename(obstacle.with_extension("aside"), obstacle);
}

/// Sends `line` without waiting for a reply.
fn send(port: u16, line: &str) -> TcpStream {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.write_all(format!("{line}\r\n").as_bytes()).unwrap();
    stream
}

#[test]
fn the_source_takes_no_write_while_a_sibling_saves_its_claim() {
    let pair = Pair::start(&[&AOF[..], &["--cluster-manual-failover-timeout", "2000"]].concat());
    let obstacle = pair.claim_without_saving();
    let uptime = || pair.core(1).info("uptime_in_seconds").parse::<u64>().unwrap();
    let claimed_at = uptime();
    wait_until("the time for a pause is over", || uptime() > claimed_at + 3);
    let _writer = send(pair.process.port + 1, "SET a 1");
    assert_eq!(pair.core(1).line("GET a").text(), "0");
    assert!(!pair.process.log().contains("did not claim the slots in time"));
    clear(&obstacle);
    wait_until("the slot has moved", || pair.core(1).line("GET a").text().starts_with("MOVED"));
}

#[test]
fn a_transaction_on_a_slot_whose_claim_is_not_saved_is_not_torn() {
    let mut pair = Pair::start(&AOF);
    let obstacle = pair.claim_without_saving();
    let uptime = || pair.core(1).info("uptime_in_seconds").parse::<u64>().unwrap();
    // Some of these connections go to the core that has claimed the slot.
    let (_writers, sent_at) = (Vec::from_iter((0..16).map(|_| send(pair.ingress, "MSET a 2 d 2"))), uptime());
    wait_until("they have had their turn", || uptime() > sent_at + 1);
    pair.process.kill();
    clear(&obstacle);
    pair.restart(&[]);
    assert_eq!(pair.ask("MGET a d"), "*[0, null]");
}

#[test]
fn a_reload_at_the_end_of_a_move_leaves_no_old_keys_in_the_aof_of_the_source() {
    let mut pair = Pair::start(&[&AOF[..], &["--enable-debug-command", "yes"]].concat());
    let obstacle = pair.claim_without_saving();
    pair.core(1).line("DEBUG RELOAD");
    clear(&obstacle);
    wait_until("the slot has moved", || pair.core(1).line("GET a").text().starts_with("MOVED"));
    assert_eq!(pair.ask("DEL a"), ":1");
    let back = format!(
        "CLUSTER MIGRATESLOTS SLOTSRANGE 15495 15495 NODE {}",
        pair.core(1).line("CLUSTER MYID").text()
    );
    wait_until("the move back begins", || pair.core(0).line(&back).text() == "OK");
    wait_until("it has ended", || pair.core(0).line("GET a").text().starts_with("MOVED"));
    pair.process.kill();
    pair.restart(&[]);
    assert_eq!(pair.ask("EXISTS a"), ":0");
}

#[test]
fn keys_stay_where_they_are_if_the_source_cannot_note_their_move() {
    let pair = Pair::start(&AOF);
    assert_eq!(pair.ask("SET a 0"), "+OK");
    pair.obstruct(1, "nodes.conf.quick");
    pair.move_slot_of_a();
    wait_until("it fails", || pair.process.log().contains("Message: Errors writing the cluster config file"));
    assert_eq!(pair.core(1).line("GET a").text(), "0");
}

#[test]
fn migrate_moves_no_key_while_the_source_cannot_save_its_configuration() {
    let pair = Pair::start(&AOF);
    assert_eq!(pair.ask("SET a 0"), "+OK");
    let [target, source] = [0, 1].map(|core| pair.core(core).line("CLUSTER MYID").text());
    assert_eq!(pair.core(0).line(&format!("CLUSTER SETSLOT 15495 IMPORTING {source}")).text(), "OK");
    assert_eq!(pair.core(1).line(&format!("CLUSTER SETSLOT 15495 MIGRATING {target}")).text(), "OK");
    assert_eq!(pair.core(1).line("CLUSTER SAVECONFIG").text(), "OK");
    pair.obstruct(1, "nodes.conf");
    let _saver = send(pair.process.port + 1, "CLUSTER SAVECONFIG");
    wait_until("the save fails", || pair.process.log().contains("Could not write the cluster configuration"));
    let reply = pair.core(1).line(&format!("MIGRATE 127.0.0.1 {} a 0 1000", pair.process.port)).text();
    assert!(reply.starts_with("MISCONF"), "{reply}");
}
