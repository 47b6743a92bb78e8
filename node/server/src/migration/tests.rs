//! Migrations between two cores without sockets. Their tasks never run, so a transfer stays at its first step.

use std::fs;

use base::key_slot;
use bytes::Bytes;
use cluster::{Cluster, Random};

use super::atomic::begin_export;
use super::*;
use crate::core::Core;
use crate::core::message::Message;
use crate::core::testing::TestFolder;
use crate::process::listeners::ListenerKind;

/// The slot of the hash tag `{b}`, which the first core serves.
const SLOT: Slot = Slot::new(3300).unwrap();

/// Two siblings, each with a client whose index is 0, and the folder for their `nodes.conf`.
struct Pair {
    source: Core,
    target: Core,
    _folder: TestFolder,
}

impl Pair {
    fn new() -> Pair {
        assert_eq!(key_slot(b"b"), SLOT);
        let folder = TestFolder::new();
        let mut cores = Core::siblings_for_test(2, |config| {
            config.general.dir = folder.0.display().to_string();
            config.ringmaster.ingress_port = 6000;
            config.cluster.slot_migration_log_max_len = 2;
        });
        for core in &mut cores {
            fs::create_dir_all(core.env.folder()).unwrap();
            assert_eq!(core.connect(), 0);
        }
        Pair { target: cores.remove(1), source: cores.remove(0), _folder: folder }
    }

    /// Asks the source to move the slot to the target.
    fn migrate_slot(&mut self) -> String {
        let target = self.target.cluster.my_id();
        self.source.request(0, &format!("CLUSTER MIGRATESLOTS SLOTSRANGE {SLOT} {SLOT} NODE {target}"))
    }

    /// Begins an import at the target, sends the key `{b}1`, and returns the connection of the source.
    fn begin_import(&mut self) -> u32 {
        let (link, id) = (self.target.connect(), self.source.cluster.my_id());
        let establish = format!("CLUSTER SYNCSLOTS ESTABLISH SOURCE {id} NAME {id} SLOTSRANGE {SLOT} {SLOT}");
        assert_eq!(self.target.request(link, &establish), "+OK");
        assert_eq!(self.target.request(link, "SET {b}1 v"), "", "the source expects no replies");
        // The source yields at the end of its time slice, and here no event loop resumes it.
        self.target.clients.resume_yielded();
        link
    }

    /// Takes an import to the point where the target has asked for the slot.
    fn pause_import(&mut self) -> u32 {
        let link = self.begin_import();
        assert!(self.target.request(link, "CLUSTER SYNCSLOTS SNAPSHOT-EOF").ends_with("REQUEST-PAUSE"));
        let epoch = self.target.cluster.myself().config_epoch.to_string();
        let request = format!("REQUEST-FAILOVER ${} {epoch}", epoch.len());
        assert!(self.target.request(link, "CLUSTER SYNCSLOTS PAUSED").ends_with(&request));
        link
    }

    /// Asserts that the import has failed with `message`, and has left nothing behind.
    fn assert_import_failed(&self, link: u32, message: &str) {
        assert_eq!(newest_job(&self.target), ("failed", message));
        assert!(!self.target.migration.is_importing(SLOT) && !self.target.cluster.serves(SLOT));
        assert_eq!(self.target.data.keys().total_in_slot(SLOT), 0);
        assert!(!self.target.clients.get(link).unwrap().is_open());
    }
}

/// The state and the message of the newest entry in the log.
fn newest_job(core: &Core) -> (&str, &str) {
    core.migration.log.iter().next().map(|job| (job.state, job.message.as_str())).unwrap()
}

/// The first message from `from` to `to` that `wanted` accepts. Those before it are dropped.
fn message<T>(from: &mut Core, to: &mut Core, wanted: impl Fn(Message) -> Option<T>) -> T {
    from.mesh.send_early();
    std::iter::from_fn(|| to.mesh.next()).find_map(|(_, message)| wanted(message)).expect("it was sent")
}

fn pass_handover(from: &mut Core, to: &mut Core) {
    let handover =
        message(from, to, |m| if let Message::Handover(handover) = m { Some(handover) } else { None });
    take_handover(to, from.env.index(), handover);
}

#[test]
fn a_handover_moves_the_keys_and_fails_their_watchers() {
    let mut pair = Pair::new();
    let watcher = pair.source.connect();
    pair.source.request(0, "SET {b}1 v");
    pair.source.request(watcher, "WATCH {b}missing");
    assert_eq!(pair.migrate_slot(), "+OK");
    assert!(pair.source.request(0, "GET {b}1").starts_with("-MOVED 3300"));
    assert!(pair.source.migration.has_granted_export());
    pair.source.request(watcher, "MULTI");
    assert_eq!(pair.source.request(watcher, "EXEC"), "*-1");
    pass_handover(&mut pair.source, &mut pair.target);
    assert_eq!(pair.target.request(0, "GET {b}1"), "$1 v");
    assert_eq!(newest_job(&pair.target), ("success", ""));
    assert!(pair.target.data.dirty() > 0, "the next save must include the keys");
}

#[test]
fn slots_behind_a_full_queue_are_known_to_be_on_their_way() {
    let mut pair = Pair::new();
    let name = pair.source.cluster.my_id();
    (0..1000).for_each(|_| pair.source.mesh.send(1, || Message::HandoverTaken(name)));
    assert_eq!(pair.migrate_slot(), "+OK");
    pair.source.mesh.send_early();
    assert!(!take_arrived_slots(&mut pair.target));
    while pair.source.mesh.has_unsent_handover(&[0, 1]) {
        pair.source.mesh.send_early();
        take_arrived_slots(&mut pair.target);
    }
    assert!(pair.target.cluster.serves(SLOT));
}

#[test]
fn a_sibling_that_records_its_writes_returns_the_tables_and_gets_a_copy() {
    let mut pair = Pair::new();
    pair.source.request(0, "SET {b}1 v");
    pair.target.propagation.set_own_targets(true);
    assert_eq!(pair.migrate_slot(), "+OK");
    pass_handover(&mut pair.source, &mut pair.target);
    assert!(!pair.target.cluster.serves(SLOT));
    pass_handover(&mut pair.target, &mut pair.source);
    assert_eq!(pair.source.request(0, "GET {b}1"), "$1 v");
    assert!(pair.source.migration.is_exporting(SLOT) && !pair.source.migration.has_granted_export());
}

#[test]
fn no_aof_and_no_replica_begins_while_slots_may_come_back() {
    let mut pair = Pair::new();
    pair.source.request(0, "SET {b}1 v");
    pair.target.propagation.set_own_targets(true);
    assert_eq!(pair.migrate_slot(), "+OK");
    assert_eq!(pair.source.request(0, "CONFIG SET appendonly yes repl-diskless-sync-delay 0"), "+OK");
    let replica = pair.source.connect();
    pair.source.request(replica, "PSYNC ? -1");
    let begin_snapshots = |core: &mut Core| {
        crate::storage::begin_due_aof_rewrite(core);
        crate::replication::cron(core);
        (core.aof.is_recording(), core.output(replica).contains("FULLRESYNC"))
    };
    assert_eq!(begin_snapshots(&mut pair.source), (false, false));
    pass_handover(&mut pair.source, &mut pair.target);
    pass_handover(&mut pair.target, &mut pair.source);
    assert_eq!(begin_snapshots(&mut pair.source), (true, true));
}

#[test]
fn a_sibling_that_is_loading_returns_the_tables() {
    let mut pair = Pair::new();
    pair.source.request(0, "SET {b}1 v");
    pair.target.loading.begin(0, 0);
    assert_eq!(pair.migrate_slot(), "+OK");
    pass_handover(&mut pair.source, &mut pair.target);
    assert!(!pair.target.cluster.serves(SLOT));
    pass_handover(&mut pair.target, &mut pair.source);
    assert_eq!(pair.source.request(0, "GET {b}1"), "$1 v");
}

#[test]
fn keys_that_migrate_is_sending_can_be_read_but_neither_written_nor_moved() {
    let mut pair = Pair::new();
    let (sender, writer) = (pair.source.connect(), pair.source.connect());
    pair.source.request(0, "SET {b}1 v");
    assert_eq!(pair.source.request(sender, "MIGRATE 127.0.0.1 1 {b}2 0 5"), "+NOKEY");
    assert_eq!(pair.source.request(sender, "MIGRATE 127.0.0.1 1 {b}1 0 5"), "");
    assert_eq!(pair.source.request(writer, "SET {b}1 w"), "");
    assert_eq!(pair.source.request(0, "GET {b}1"), "$1 v");
    assert_eq!(pair.source.request(0, "SET {b}2 v"), "+OK");
    assert_eq!(pair.migrate_slot(), "-ERR Slots are being manually migrated");
    assert_eq!(pair.source.request(0, "CLUSTER FLUSHSLOT 3300"), "-TRYAGAIN Slot 3300 is being migrated");
}

#[test]
fn an_export_learns_of_changes_in_its_slots_and_fails_on_a_flush() {
    let Pair { source, target, .. } = &mut Pair::new();
    begin_export(source, [SLOT].into_iter().collect(), target.cluster.my_id(), None);
    let name = source.migration.log.iter().next().unwrap().name;
    for line in ["SET {b}1 v", "SET {b}1 w", "GET {b}2", "SET f v"] {
        assert!(!source.request(0, line).starts_with('-'), "{line}");
    }
    let dirty = source.migration.exports.outbox(name).ok().unwrap().take_dirty();
    assert_eq!(Vec::from_iter(dirty), [(0, Bytes::from("{b}1"))]);
    assert!(source.request(0, "MIGRATE 127.0.0.1 1 {b}1 0 5").contains("migrated as a whole"));
    assert!(source.migration.exports.check(name).is_ok());
    assert_eq!(source.request(0, "FLUSHALL"), "+OK");
    assert!(source.migration.exports.check(name).is_err());
}

#[test]
fn an_export_gets_the_writes_that_a_script_keeps_from_the_replicas() {
    let Pair { source, target, .. } = &mut Pair::new();
    begin_export(source, [SLOT].into_iter().collect(), target.cluster.my_id(), None);
    let name = source.migration.log.iter().next().unwrap().name;
    assert_eq!(source.request(0, "EVAL redis.set_repl(0)return(redis.call('INCR','b')) 0"), ":1");
    let dirty = source.migration.exports.outbox(name).ok().unwrap().take_dirty();
    assert_eq!(Vec::from_iter(dirty), [(0, Bytes::from("b"))]);
}

#[test]
fn a_flush_waits_while_an_export_has_paused_writes() {
    let Pair { source, .. } = &mut Pair::new();
    let (single, transaction) = (source.connect(), source.connect());
    source.request(0, "SET {b}1 v");
    source.migration.migrate.migrating_keys.block_writes(SLOT);
    assert_eq!(source.request(single, "FLUSHALL"), "");
    assert_eq!(
        ["MULTI", "FLUSHDB", "EXEC"].map(|line| source.request(transaction, line)),
        ["+OK", "+QUEUED", ""]
    );
    let script = source.connect();
    assert_eq!(source.request(script, "EVAL return(redis.call('FLUSHALL')) 0"), "");
    assert_eq!(source.request(0, "DBSIZE"), ":1");
    source.migration.migrate.migrating_keys.allow_writes(SLOT);
    source.clients.resume_postponed();
    source.resume_clients();
    assert_eq!([single, transaction, script].map(|client| source.output(client)), ["+OK", "*1 +OK", "+OK"]);
}

#[test]
fn imported_keys_are_hidden_until_their_slot_is_granted() {
    let mut pair = Pair::new();
    let link = pair.pause_import();
    assert_eq!(pair.target.request(0, "DBSIZE"), ":0");
    assert!(pair.target.request(0, "GET {b}1").starts_with("-MOVED 3300"));
    pair.target.request(link, "CLUSTER SYNCSLOTS FAILOVER-GRANTED");
    assert_eq!(newest_job(&pair.target), ("success", ""));
    assert!(pair.target.cluster.serves(SLOT));
    assert_eq!(pair.target.data.keys().len(), 1);
}

#[test]
fn slots_that_are_granted_late_or_unasked_are_not_claimed() {
    let mut pair = Pair::new();
    let link = pair.begin_import();
    pair.target.request(link, "CLUSTER SYNCSLOTS FAILOVER-GRANTED");
    pair.assert_import_failed(link, "Unexpected state machine transition");

    let link = pair.pause_import();
    let env = &pair.target.env;
    let asked_ms = env.bus_now() - env.config().cluster.manual_failover_timeout / 4 - 1;
    // The system clock has stepped back meanwhile.
    env.set_clock(asked_ms);
    let import = pair.target.migration.imports.of_mut(pair.target.clients.session_at(link)).unwrap();
    import.progress.begin_wait(asked_ms);
    pair.target.request(link, "CLUSTER SYNCSLOTS FAILOVER-GRANTED");
    pair.assert_import_failed(link, "Slots were granted too late");
}

#[test]
fn an_import_fails_on_a_key_of_another_slot_and_on_a_flush() {
    let mut pair = Pair::new();
    let link = pair.begin_import();
    pair.target.request(link, "SET f v");
    let message = "Failed to process command during slot migration. Check logs for more information";
    pair.assert_import_failed(link, message);

    let link = pair.begin_import();
    assert_eq!(pair.target.request(0, "FLUSHALL"), "+OK");
    pair.assert_import_failed(link, "Data was flushed");
}

#[test]
fn a_silent_source_is_sent_keepalives_until_its_import_times_out() {
    let mut pair = Pair::new();
    let link = pair.begin_import();
    let limit_s = pair.target.env.config().replication.repl_timeout;
    (0..limit_s).for_each(|_| fail_silent_imports(&mut pair.target));
    assert!(pair.target.output(link).ends_with("ACK") && pair.target.migration.is_importing(SLOT));
    fail_silent_imports(&mut pair.target);
    pair.assert_import_failed(link, "Timed out waiting for the source");
}

#[test]
fn the_log_drops_the_oldest_ended_migrations_and_no_running_one() {
    let Pair { source: Core { env, random, .. }, .. } = &mut Pair::new();
    let mut log = MigrationLog::default();
    for state in ["snapshotting", "failed", "cancelled", "success"] {
        let name = log::random_name(random);
        let slots = [SLOT].into_iter().collect();
        log.begin(env, log::MigrationJob::new(name, Direction::Export, &slots, name, name), state);
    }
    assert_eq!(Vec::from_iter(log.iter().map(|job| job.state)), ["success", "cancelled", "snapshotting"]);
}

#[test]
fn ingress_commands_wait_until_the_barrier_has_passed_the_old_owner() {
    let Pair { source, target, .. } = &mut Pair::new();
    let (from, to) = (source.cluster.my_id(), target.cluster.my_id());
    slots_moved(source, from, to, &[SLOT]);
    assert!(!source.migration.waits_for_barrier(SLOT), "its commands follow the table");
    slots_moved(target, from, to, &[SLOT]);
    let pass = |from: &mut Core, to: &mut Core| {
        let (origin, id, owner) = message(from, to, |message| match message {
            Message::MoveBarrier { origin, id, to } => Some((origin, id, to)),
            _ => None,
        });
        forward_barrier(to, origin, id, owner);
    };
    pass(target, source);
    assert!(target.migration.waits_for_barrier(SLOT) && !target.migration.waits_for_barrier(Slot::ZERO));
    pass(source, target);
    assert!(!target.migration.waits_for_barrier(SLOT));
}

#[test]
fn a_transaction_without_earlier_commands_does_not_wait_for_the_old_owner() {
    let Pair { source, target, .. } = &mut Pair::new();
    slots_moved(source, target.cluster.my_id(), source.cluster.my_id(), &[SLOT]);
    let client = source.connect_to(ListenerKind::Ingress);
    let replies = ["MULTI", "SET b 1", "EXEC"].map(|line| source.request(client, line));
    assert!(source.migration.waits_for_barrier(SLOT) && replies[2].ends_with("+OK"), "{replies:?}");
}

#[test]
fn a_core_is_not_empty_while_its_keys_may_come_back() {
    let Pair { mut source, target, _folder } = Pair::new();
    source.request(0, "SET b 1");
    let id = target.cluster.my_id();
    assert_eq!(source.request(0, &format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 8191 NODE {id}")), "+OK");
    assert!(source.data.keys().is_empty() && source.cluster.myself().slots.is_empty());
    for line in [format!("CLUSTER REPLICATE {id}"), "CLUSTER RESET".into()] {
        assert!(source.request(0, &line).starts_with("-ERR"), "{line}");
    }
}

#[test]
fn a_script_does_not_create_a_key_that_has_left_while_another_slot_is_held() {
    let Pair { mut source, mut target, _folder } = Pair::new();
    let id = target.cluster.my_id();
    assert_eq!(source.request(0, &format!("CLUSTER SETSLOT {SLOT} MIGRATING {id}")), "+OK");
    source.migration.migrate.migrating_keys.block_writes(Slot::ZERO);
    let client = target.connect_to(ListenerKind::Ingress);
    assert_eq!(target.request_words(client, &["EVAL", "return redis.call('INCR', KEYS[1])", "1", "b"]), "");
    target.mesh.send_early();
    assert!(source.handle_messages());
    assert!(source.data.keys().is_empty());
}

#[test]
fn a_message_does_not_hide_from_exec_that_a_key_has_left() {
    let Pair { mut source, target, _folder } = Pair::new();
    let (client, id) = (source.connect(), target.cluster.my_id());
    source.request(0, "SET b 1");
    source.request(0, &format!("CLUSTER SETSLOT {SLOT} MIGRATING {id}"));
    source.request(client, "MULTI");
    source.request(client, "PUBLISH channel x");
    let script = ["EVAL", "return redis.call('INCR', KEYS[1])", "1", "b"];
    assert_eq!(source.request_words(client, &script), "+QUEUED");
    assert_eq!(source.request(0, "DEL b"), ":1");
    assert!(source.request(client, "EXEC").starts_with("-ASK"));
}

#[test]
fn a_blocked_move_does_not_create_a_destination_that_may_have_left() {
    let Pair { mut source, target, _folder } = Pair::new();
    let (waiter, id) = (source.connect(), target.cluster.my_id());
    assert_eq!(source.request(waiter, "BLMOVE {b}from {b}to LEFT LEFT 0"), "");
    source.request(0, "SET {b}from text");
    source.request(0, &format!("CLUSTER SETSLOT {SLOT} MIGRATING {id}"));
    ["MULTI", "DEL {b}from", "LPUSH {b}from x"].into_iter().for_each(|line| _ = source.request(0, line));
    assert_eq!(source.request(0, "EXEC"), "*2 :1 :1");
    assert!(source.output(waiter).starts_with("-TRYAGAIN"));
    assert_eq!(source.request(0, "LLEN {b}from"), ":1");
}

#[test]
fn a_core_that_was_replaced_neither_gives_nor_takes_tables() {
    let Pair { source, target, _folder } = &mut Pair::new();
    let (old, now) = (&target.cluster, target.env.bus_now());
    let (id, shard) = ("f".repeat(40), old.myself().shard_id);
    let successor = format!("{id} 127.0.0.2:7000@17000,,shard-id={shard} master - 0 0 99 connected\n");
    let text = successor + &old.nodes_conf();
    target.cluster = Cluster::load(&text, old.config().clone(), Random::from_number(1), now).unwrap();
    let ids = target.mesh.node_ids().to_vec();
    target.cluster.set_siblings(ids, now);
    assert_eq!(hand_over(target, &[key_slot(b"a")], 0).unwrap_err().code(), "CLUSTERDOWN");
    hand_over(source, &[SLOT], 1).unwrap();
    source.mesh.send_early();
    assert!(take_arrived_slots(target) && !target.cluster.serves(SLOT));
}
