//! The rules of replication, on a core without sockets.

use std::fs::File;

use base::Slot;
use commands::table::{READONLY, STALE, WRITE};

use super::stream::SyncCounts;
use super::*;
use crate::core::Core;
use crate::process::session::SessionId;
use crate::replication::feed::fill_replica;

/// Commands as they stand in the stream. Their words are separated by spaces.
fn encode(commands: &[&str]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for command in commands {
        resp::write_command(&mut bytes, Vec::from_iter(command.split(' ').map(str::as_bytes)).into_iter());
    }
    bytes
}

/// Connects a replica that has the whole stream, and returns the index of its client.
fn add_replica(core: &mut Core) -> u32 {
    core.replication.stream.ensure_backlog();
    core.update_recording();
    let (replica, id, next) =
        (core.connect(), core.replication.stream.history.id, core.replication.offset() + 1);
    assert_eq!(core.request(replica, &format!("PSYNC {id} {next}")), "+CONTINUE");
    replica
}

/// What the replica is sent next.
fn stream_of(core: &mut Core, replica: u32) -> String {
    push_stream(core);
    fill_replica(core, replica);
    core.output(replica)
}

fn add_master(core: &mut Core) -> SessionId {
    let user = core.access.users().default_user().clone();
    core.clients.add_master(File::open("/dev/null").unwrap().into(), None, user, 0)
}

/// A replica at offset 0 whose link is up, and the session of its master.
fn linked_replica() -> (Core, SessionId) {
    let mut core = Core::for_test();
    follow(&mut core, "127.0.0.1".to_owned(), 1, false);
    core.replication.stream.restart(random_id(), 0);
    let master = add_master(&mut core);
    core.replication.upstream.as_mut().unwrap().source.master.link = Link::Streaming(master);
    (core, master)
}

fn receive(core: &mut Core, master: SessionId, commands: &[&str]) {
    let mut client = core.clients.take(master).unwrap();
    receive_stream(core, &mut client, &encode(commands));
    core.clients.put(client);
}

#[test]
fn the_stream_has_only_writes_and_selects_a_database_once() {
    let mut core = Core::for_test();
    let (client, replica) = (core.connect(), add_replica(&mut core));
    for request in ["SET a 1", "GET a", "DEL b", "DEL a"] {
        core.request(client, request);
    }
    assert_eq!(stream_of(&mut core, replica), "*2 $6 SELECT $1 0 *3 $3 SET $1 a $1 1 *2 $3 DEL $1 a");
    assert_eq!(core.replication.unsent_to_replica(replica), 0);
}

#[test]
fn a_replica_gets_nothing_of_a_stream_that_has_begun_again_before_its_offset() {
    let mut core = Core::for_test();
    let replica = add_replica(&mut core);
    core.replication.stream.restart(random_id(), 0);
    assert_eq!(stream_of(&mut core, replica), "");
}

#[test]
fn wait_ends_when_a_replica_has_acknowledged_the_write() {
    let mut core = Core::for_test();
    let (client, replica) = (core.connect(), add_replica(&mut core));
    core.request(client, "SET a 1");
    let offset = core.replication.offset();
    assert_eq!(core.request(client, "WAIT 1 0"), "");
    assert!(stream_of(&mut core, replica).ends_with("GETACK $1 *"));
    core.request(replica, &format!("REPLCONF ACK {}", offset - 1));
    assert_eq!(core.output(client), "");
    core.request(replica, &format!("REPLCONF ACK {offset}"));
    assert_eq!(core.output(client), ":1");
}

#[test]
fn wait_counts_no_silent_replica_for_a_write_from_before_the_backlog() {
    let mut core = Core::for_test();
    let client = core.connect();
    core.request(client, "SET a 1");
    assert_eq!(core.replication.offset(), 0);
    let replica = add_replica(&mut core);
    assert_eq!(core.request(client, "WAIT 1 0"), "");
    core.request(replica, "REPLCONF ACK 0");
    assert_eq!(core.output(client), ":1");
}

#[test]
fn waitaof_counts_no_replica_without_a_file_for_such_a_write() {
    let mut core = Core::for_test();
    let client = core.connect();
    core.request(client, "SET a 1");
    let replica = add_replica(&mut core);
    core.request(replica, "REPLCONF ACK 0");
    assert_eq!(core.request(client, "WAITAOF 0 1 0"), "");
    core.request(replica, "REPLCONF ACK 0 FACK 0");
    assert_eq!(core.output(client), "*2 :0 :1");
}

#[test]
fn a_replica_of_another_history_waits_for_a_snapshot() {
    let mut core = Core::for_test();
    let replica = core.connect();
    assert_eq!(core.request(replica, &format!("PSYNC {} 1", random_id())), "");
    assert_eq!(core.replication.stream.sync_counts, SyncCounts { full: 1, partial_ok: 0, partial_err: 1 });
    let id = core.replication.stream.history.id;
    assert_eq!(stream_of(&mut core, replica), format!("+FULLRESYNC {id} 1"));
    assert!(core.replication.is_sending_snapshot());
}

#[test]
fn writes_are_refused_without_enough_good_replicas() {
    let mut core = Core::for_test_with(|config| config.replication.min_replicas_to_write = 1);
    let client = core.connect();
    assert!(core.request(client, "SET a 1").starts_with("-NOREPLICAS"));
    assert_eq!(core.request(client, "GET a"), "$-1");
    add_replica(&mut core);
    core.replication.count_good_replicas(&core.env);
    assert_eq!(core.request(client, "SET a 1"), "+OK");
}

#[test]
fn a_replica_without_a_link_may_refuse_stale_reads() {
    let mut core = Core::for_test_with(|config| config.replication.replica_serve_stale_data = false);
    follow(&mut core, "127.0.0.1".to_owned(), 1, false);
    let code = |flags| core.replication.role_forbids(&core.env, flags, false).map(|e| e.code().to_owned());
    assert_eq!(code(WRITE).as_deref(), Some("READONLY"));
    assert_eq!(code(READONLY).as_deref(), Some("MASTERDOWN"));
    assert_eq!(code(STALE), None);
}

#[test]
fn a_transaction_of_the_master_counts_only_when_it_is_complete() {
    let (mut core, master) = linked_replica();
    receive(&mut core, master, &["MULTI", "SET a 1"]);
    assert!(core.data.keys().is_empty());
    let received = encode(&["MULTI", "SET a 1"]).len() as u64;
    assert_eq!((core.replication.offset(), core.replication.inbound.len() as u64), (0, received));
    receive(&mut core, master, &["EXEC"]);
    assert!(!core.data.keys().is_empty());
    assert_eq!(core.replication.offset(), received + encode(&["EXEC"]).len() as u64);
    assert_eq!(core.output(master.index), "");
}

#[test]
fn replication_stops_before_an_unknown_command() {
    let (mut core, master) = linked_replica();
    receive(&mut core, master, &["PING", "NOSUCHCOMMAND a", "SET a 1"]);
    assert!(core.replication.is_stopped() && core.data.keys().is_empty());
    assert_eq!(core.replication.offset(), encode(&["PING"]).len() as u64);
    let facts = core.replication.facts();
    assert!(!facts.link_up && facts.left_behind && facts.offset == 0);
}

#[test]
fn a_replica_that_has_stopped_does_not_save_the_id_of_its_master() {
    let (mut core, master) = linked_replica();
    let before = core.replication.aux_fields(&core.cluster);
    receive(&mut core, master, &["MULTI", "INCR a", "SET a 1 NOSUCHOPTION", "EXEC"]);
    assert!(core.replication.is_stopped() && core.replication.offset() == 0);
    assert_ne!(core.replication.aux_fields(&core.cluster), before);
}

#[test]
fn a_promoted_replica_lets_replicas_of_its_old_master_resume() {
    let (mut core, master) = linked_replica();
    receive(&mut core, master, &["SET a 1"]);
    let (old_id, offset) = (core.replication.stream.history.id, core.replication.offset());
    unfollow(&mut core);
    assert!(core.replication.stream.history.id != old_id);
    let (behind, beyond) = (core.connect(), core.connect());
    assert_eq!(core.request(behind, &format!("PSYNC {old_id} 1")), "+CONTINUE");
    assert_eq!(stream_of(&mut core, behind), "*3 $3 SET $1 a $1 1");
    assert_eq!(core.request(beyond, &format!("PSYNC {old_id} {}", offset + 2)), "");
    assert_eq!(core.replication.stream.sync_counts, SyncCounts { full: 1, partial_ok: 1, partial_err: 1 });
}

#[test]
fn data_that_need_a_full_sync_are_not_passed_off_as_part_of_the_old_stream() {
    let mut core = Core::for_test();
    add_replica(&mut core);
    let (old_id, offset) = (core.replication.stream.history.id, core.replication.offset());
    follow(&mut core, "127.0.0.1".to_owned(), 1, true);
    let saved = core.replication.aux_fields(&core.cluster);
    assert!(!saved.contains(&("repl-id", old_id.to_string().into_bytes())));
    unfollow(&mut core);
    let other = core.connect();
    assert_eq!(core.request(other, &format!("PSYNC {old_id} {}", offset + 1)), "");
}

#[test]
fn a_set_slot_that_waits_follows_the_snapshot_of_a_full_sync() {
    let mut core = Core::for_test_with(|config| config.replication.repl_diskless_sync_delay = 0);
    let (replica, admin, newcomer) = (add_replica(&mut core), core.connect(), core.connect());
    core.request(replica, "REPLCONF version 9.0.0");
    stream_of(&mut core, replica);
    assert_eq!(core.request(admin, "CLUSTER SETSLOT 1 STABLE"), "");
    assert!(stream_of(&mut core, replica).contains("STABLE"));
    core.request(newcomer, "PSYNC ? -1");
    cron(&mut core);
    assert!(core.output(newcomer).contains("FULLRESYNC"));
    assert!(stream_of(&mut core, replica).contains("STABLE"));
}

#[test]
fn a_move_note_enters_the_backlog_before_the_bus_shows_a_replica() {
    let mut core = Core::for_test();
    let replica = add_replica(&mut core);
    assert!(!core.cluster.has_replicas());
    core.replication.send_move_note(&core.cluster, MoveNote::Gone, &Slot::new(7).into_iter().collect());
    assert!(stream_of(&mut core, replica).contains("gone - 7-7"));
}

#[test]
fn a_running_import_follows_the_snapshot_of_a_full_sync() {
    let mut core = Core::for_test_with(|config| config.replication.repl_diskless_sync_delay = 0);
    let [ended, running] = [7, 8].map(|number| SlotSet::from_iter(Slot::new(number)));
    for slots in [&ended, &running] {
        core.replication.send_move_note(&core.cluster, MoveNote::Copying, slots);
    }
    core.replication.end_import(&ended);
    let (replica, newcomer) = (add_replica(&mut core), core.connect());
    core.request(newcomer, "PSYNC ? -1");
    cron(&mut core);
    let stream = stream_of(&mut core, replica);
    assert!(stream.contains("copying - 8-8") && !stream.contains("7-7"), "{stream}");
}

#[test]
fn the_connection_of_a_former_master_does_not_touch_the_stream_of_the_new_one() {
    let (mut core, master) = linked_replica();
    let former = add_master(&mut core);
    core.clients.of_mut(former).unwrap().close_after_reply();
    receive(&mut core, master, &["MULTI", "SET a 1"]);
    receive(&mut core, former, &["PING"]);
    receive(&mut core, master, &["SET b 1"]);
    core.free_client(former.index);
    receive(&mut core, master, &["EXEC"]);
    assert_eq!(core.data.keys().len(), 2);
    assert_eq!(core.replication.offset(), encode(&["MULTI", "SET a 1", "SET b 1", "EXEC"]).len() as u64);
}

#[test]
fn a_lag_of_zero_turns_the_minimum_of_replicas_off_unless_they_are_synchronous() {
    for is_synchronous in [false, true] {
        let core = Core::for_test_with(|config| {
            (config.replication.min_replicas_to_write, config.replication.min_replicas_max_lag) = (1, 0);
            config.ringmaster.synchronous_replication = is_synchronous;
        });
        assert_eq!(core.replication.role_forbids(&core.env, WRITE, false).is_some(), is_synchronous);
    }
}
