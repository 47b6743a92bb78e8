//! Saving and loading on a core without sockets.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use base::key_slot;
use config::Config;
use recovery::dumps::Dump;

use crate::core::Core;
use crate::core::testing::TestFolder;
use crate::keyspace::snapshots::{OnFlush, Pull, SnapshotId, SnapshotOptions};
use crate::storage::aof::commit::close_aof;
use crate::storage::aof::load::reload_aof;
use crate::storage::aof::rewrite::open_aof;
use crate::storage::rdb::load::reload_rdb_file;
use crate::storage::rdb::ownership::{claim_of, resolve_claims};
use crate::storage::snapshots::{end_snapshot, pull_snapshot};
use crate::storage::{ExistingKeys, ExpiredPolicy, Progress, StagedLoad, rdb_file, snapshots};
use crate::writes::delete_migrated;

impl TestFolder {
    /// A core that keeps its files here, and a client of it.
    fn core(&self, change: impl FnOnce(&mut Config)) -> (Core, u32) {
        let mut core = Core::for_test_with(|config| {
            config.general.dir = self.0.display().to_string();
            change(config);
        });
        let client = core.connect();
        (core, client)
    }

    /// Writes an AOF that consists of one incremental file, and returns the path of that file.
    fn write_aof(&self, commands: &[&str]) -> PathBuf {
        let (folder, name) = (self.0.join("appendonlydir"), "appendonly.aof.1.incr.aof");
        fs::create_dir_all(&folder).unwrap();
        fs::write(folder.join("appendonly.aof.manifest"), format!("file {name} seq 1 type i\n")).unwrap();
        fs::write(folder.join(name), commands.iter().map(|line| encode(line)).collect::<String>()).unwrap();
        folder.join(name)
    }
}

fn encode(line: &str) -> String {
    let words = line.split(' ').map(|word| format!("${}\r\n{word}\r\n", word.len()));
    format!("*{}\r\n", line.split(' ').count()) + &words.collect::<String>()
}

fn begin_snapshot(core: &mut Core) -> SnapshotId {
    let (aux, functions) = (Vec::new(), Vec::new());
    snapshots::begin_snapshot(
        core,
        SnapshotOptions { slots: None, aux, functions, on_flush: OnFlush::Cancel },
    )
}

#[test]
fn a_snapshot_has_the_keys_of_the_moment_at_which_it_began() {
    let mut core = Core::for_test();
    let client = core.connect();
    core.request(client, "MSET {k}changed old {k}deleted old {k}migrated old");
    let (id, mut bytes) = (begin_snapshot(&mut core), Vec::new());
    core.request(client, "MSET {k}changed new {k}added new");
    core.request(client, "DEL {k}deleted");
    let session = core.clients.get(client).unwrap().session();
    delete_migrated(&mut core, session, key_slot(b"k"), &["{k}migrated".into()]);
    while pull_snapshot(&mut core, id, &mut bytes) == Pull::More {}
    end_snapshot(&mut core, id);

    let mut staged = StagedLoad::begin(&core.env, &core.data, ExpiredPolicy::Drop);
    staged.feed(&bytes);
    assert_eq!(staged.load_slice(&core.env, &core.data, Duration::MAX), Ok(Progress::Complete));
    assert_eq!(core.request(client, "GET {k}changed"), "$3 new", "nothing changes before it is installed");
    assert_eq!(staged.install(&mut core, ExistingKeys::Replaced).unwrap().loaded, 3);
    assert_eq!(
        core.request(client, "MGET {k}changed {k}deleted {k}migrated {k}added"),
        "*4 $3 old $3 old $3 old $-1"
    );
}

#[test]
fn a_save_says_which_slots_it_holds_and_a_damaged_file_changes_nothing() {
    let folder = TestFolder::new();
    let (mut core, client) = folder.core(|_| ());
    core.request(client, "SET k saved");
    assert_eq!(core.request(client, "SAVE"), "+OK");
    assert_eq!(core.data.dirty(), 0);
    let path = rdb_file(&core.env);
    assert!(Dump::at(&path).unwrap().holding.slots.contains(key_slot(b"k")));

    core.request(client, "SET k later");
    let mut bytes = fs::read(&path).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(&path, bytes).unwrap();
    assert!(reload_rdb_file(&mut core, ExistingKeys::Replaced).is_err());
    assert_eq!(core.request(client, "GET k"), "$5 later");
}

#[test]
fn a_new_aof_begins_with_the_present_keys_and_takes_the_writes_after_them() {
    let folder = TestFolder::new();
    let (mut core, client) = folder.core(|config| config.persistence.appendonly = true);
    core.request(client, "SET k 1");
    open_aof(&mut core).unwrap();
    core.update_recording();
    core.request(client, "INCR k");
    reload_aof(&mut core).unwrap();
    assert_eq!(core.request(client, "GET k"), "$1 2");
}

#[test]
fn a_transaction_without_exec_is_cut_off_only_if_truncation_is_allowed() {
    let folder = TestFolder::new();
    let file = folder.write_aof(&["SET k 1", "MULTI", "INCR k", "EXEC", "MULTI", "INCR k"]);
    let whole = fs::read_to_string(&file).unwrap();
    let (mut strict, _) = folder.core(|config| config.persistence.aof_load_truncated = false);
    assert!(reload_aof(&mut strict).unwrap_err().starts_with("Unexpected end of file"));
    assert_eq!(fs::read_to_string(&file).unwrap(), whole);

    let (mut core, client) = folder.core(|config| config.persistence.aof_load_truncated = true);
    reload_aof(&mut core).unwrap();
    assert_eq!(core.request(client, "GET k"), "$1 2");
    assert!(fs::read_to_string(&file).unwrap().ends_with(&encode("EXEC")));
}

#[test]
fn zeros_at_the_end_are_cut_off_with_the_command_that_they_have_torn() {
    let (first, second) = (encode("SET k synced"), encode("SET k unsynced"));
    for torn in 0..second.len() {
        let folder = TestFolder::new();
        let file = folder.write_aof(&[]);
        fs::write(&file, format!("{first}{}{}", &second[..torn], "\0".repeat(5000))).unwrap();
        let (mut core, client) = folder.core(|_| ());
        reload_aof(&mut core).unwrap();
        assert_eq!(core.request(client, "GET k"), "$6 synced");
        assert_eq!(fs::read_to_string(&file).unwrap(), first);

        fs::write(&file, format!("{first}\0{second}")).unwrap();
        assert!(reload_aof(&mut core).unwrap_err().starts_with("Bad file format"), "a gap is no end");
    }
}

#[test]
fn a_failed_fsync_is_not_forgotten_by_a_restart() {
    let folder = TestFolder::new();
    let start = || {
        let (mut core, client) = folder.core(|config| config.persistence.appendonly = true);
        core.aof.find_files().unwrap();
        open_aof(&mut core).unwrap();
        (core, client)
    };
    let (mut first, _) = start();
    let (serial, _) = first.aof.writer_mut().unwrap().begin_sync();
    first.aof.finish_sync(serial, -libc::EIO);
    let (mut second, client) = start();
    assert!(second.aof.needs_rewrite());
    assert!(second.request(client, "SET k v").starts_with("-MISCONF"));
}

#[test]
fn a_shutdown_during_the_start_does_not_confirm_a_run_that_a_sibling_lacks() {
    let folder = TestFolder::new();
    let mut cores = Core::siblings_for_test(2, |config| {
        (config.general.dir, config.persistence.appendonly) = (folder.0.display().to_string(), true);
    });
    let home = rdb_file(&cores[0].env).with_file_name("appendonlydir");
    fs::create_dir_all(&home).unwrap();
    open_aof(&mut cores[0]).unwrap();
    close_aof(&mut cores[0]);
    let log = fs::read_to_string(home.join("appendonly.aof.1.incr.aof")).unwrap();
    assert!(
        log.starts_with("#RUN") && log.lines().filter(|line| !line.starts_with("#=")).count() == 1,
        "{log}"
    );
}

#[test]
fn a_source_that_has_not_heard_of_the_end_of_a_move_does_not_save_the_slot_as_its_own() {
    let (folder, slot) = (TestFolder::new(), key_slot(b"b"));
    let mut cores = Core::siblings_for_test(2, |config| config.general.dir = folder.0.display().to_string());
    let [source, target] = &mut cores[..] else { unreachable!("there are two") };
    let [from, to] = [&source, &target].map(|core| core.cluster.my_id());
    let set_slot = |core: &mut Core, state: String| {
        fs::create_dir_all(core.env.folder()).unwrap();
        let admin = core.connect();
        core.request(admin, &format!("CLUSTER SETSLOT {slot} {state}"));
    };
    let holders = |cores: [&Core; 2]| {
        let mut claims = cores.map(claim_of);
        resolve_claims(&mut claims);
        claims.map(|claim| (claim.slots.contains(slot), claim.parts.contains(slot)))
    };
    set_slot(target, format!("IMPORTING {from}"));
    set_slot(source, format!("MIGRATING {to}"));
    assert_eq!(holders([target, source]), [(false, true), (true, false)]);
    set_slot(target, format!("NODE {to}"));
    assert_eq!(holders([target, source]), [(true, false), (false, false)]);
}

#[test]
fn a_core_that_cannot_follow_appendonly_yes_keeps_trying() {
    let folder = TestFolder::new();
    let (mut core, client) = folder.core(|_| ());
    fs::write(folder.0.join("appendonlydir"), "a file in the way").unwrap();
    let mut config = core.env.config().clone();
    config.persistence.appendonly = true;
    core.adopt_config(core.env.config_version() + 1, config);
    let info = core.request(client, "INFO persistence");
    assert!(
        info.contains("aof_rewrite_scheduled:1") && info.contains("aof_last_bgrewrite_status:err"),
        "{info}"
    );
}

#[test]
fn relative_times_of_fields_in_an_aof_count_from_its_load() {
    let folder = TestFolder::new();
    folder.write_aof(&[
        "HSET h a 1 b 1",
        "HEXPIRE h 900 FIELDS 1 a",
        "HGETEX h EX 900 FIELDS 1 b",
        "HSETEX h EX 900 FIELDS 1 c 1",
    ]);
    let (mut core, client) = folder.core(|_| ());
    reload_aof(&mut core).unwrap();
    assert_eq!(core.request(client, "HPERSIST h FIELDS 3 a b c"), "*3 :1 :1 :1");
}

#[test]
fn debug_reload_does_not_save_over_the_file_that_is_being_loaded() {
    let mut core = Core::for_test_with(|config| config.security.enable_debug_command = config::Allowed::Yes);
    let client = core.connect();
    core.loading.begin(0, 0);
    assert!(core.request(client, "DEBUG RELOAD").starts_with("-LOADING"));
}
