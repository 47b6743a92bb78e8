//! Snapshots of a large key of each type, in both formats, while commands change it.

use base::Random;

use super::CommandFormat;
use crate::core::Core;
use crate::keyspace::snapshots::{OnFlush, SnapshotId, SnapshotOptions};
use crate::storage::snapshots::begin_snapshot_as;
use crate::storage::{begin_snapshot, end_snapshot};

const SIZE: u64 = 3000;

/// For each kind of value: commands that create it, that add element `#`, and that change it. `@` is a long text.
const VALUES: [[&str; 3]; 8] = [
    ["PING", "HSET k # @", "HSET k # x; HSET k # @; HDEL k #; HSET k n# v; HEXPIRE k 9000 FIELDS 1 #"],
    [
        "PING",
        "HSETEX k EX 9000# FIELDS 1 # 1000",
        "HINCRBY k # 1; HPERSIST k FIELDS 1 #; HPEXPIREAT k 1 FIELDS 1 #",
    ],
    ["PING", "SADD k m#", "SREM k m#; SADD k m# n#; SPOP k 30"],
    [
        "PING",
        "ZADD k # m#",
        "ZINCRBY k 77 m#; ZREM k m#; ZADD k # n#; ZPOPMIN k 30; ZREMRANGEBYRANK k 500 520",
    ],
    [
        "PING",
        "RPUSH k #@",
        "LPUSH k @; RPOP k 30; LSET k # x; LINSERT k BEFORE #@ @; LREM k 1 #@; LTRIM k 9 -1",
    ],
    [
        "XGROUP CREATE k g 0 MKSTREAM",
        "XADD k #-1 f @; XREADGROUP GROUP g ann STREAMS k >",
        "XADD k * f v; XDEL k #-1; XACK k g #-1; XCLAIM k g bob 0 #-1; XTRIM k MINID ~ # LIMIT 100; \
         XREADGROUP GROUP g ann COUNT 3 STREAMS k #",
    ],
    [
        "PING",
        "APPEND k #@",
        "APPEND k @; SETRANGE k #00 @; SETBIT k #000 1; BITFIELD k INCRBY i64 #191 -7 SET u8 # 1",
    ],
    [
        r#"JSON.SET k $ {"list":[],"map":{},"text":""}"#,
        r#"JSON.ARRAPPEND k $.list [#]; JSON.SET k $.map.m# #; JSON.STRAPPEND k $.text "é€#""#,
        "JSON.NUMINCRBY k $.list[#][0] 1; JSON.ARRINSERT k $.list 500 [1]; JSON.ARRPOP k $.list #; \
         JSON.ARRTRIM k $.list 3 -3; JSON.DEL k $.map.m#; JSON.SET k $.map.n# 1; JSON.STRAPPEND k $.text \"x\"",
    ],
];

/// What happens to the key in the end.
const ENDS: [&str; 4] = ["UNLINK k", "SET k short", "RENAME k {k}other; DEL {k}other", "PEXPIREAT k 1"];

fn run(core: &mut Core, client: u32, lines: &str, number: u64) {
    for line in lines.replace('#', &number.to_string()).replace('@', &"text".repeat(25)).split("; ") {
        let reply = core.request(client, line);
        assert!(!reply.starts_with('-') || reply.contains("out of range"), "{line}: {reply}");
    }
}

fn begin(core: &mut Core, as_commands: bool) -> SnapshotId {
    let (functions, on_flush) = (Vec::new(), OnFlush::Truncate);
    match as_commands {
        true => begin_snapshot_as(
            core,
            CommandFormat { functions, indexes: Vec::new(), timestamp_s: None, core: None },
            None,
            on_flush,
        ),
        false => begin_snapshot(core, SnapshotOptions { slots: None, aux: Vec::new(), functions, on_flush }),
    }
}

/// Returns whether the snapshot is complete.
fn pull(core: &mut Core, id: SnapshotId, bytes: usize, out: &mut Vec<u8>) -> bool {
    let (snapshot, keys) = core.data.wanted_snapshot(id, 0).unwrap();
    snapshot.step(keys, bytes);
    snapshot.take(bytes, out);
    snapshot.is_done()
}

/// Returns the bytes after the header, which has the time.
fn finish(core: &mut Core, id: SnapshotId, header: usize, mut out: Vec<u8>) -> Vec<u8> {
    while !pull(core, id, 5000, &mut out) {}
    end_snapshot(core, id);
    out.split_off(header)
}

#[test]
fn overlapping_snapshots_each_have_a_large_value_as_it_was() {
    let mut random = Random::new(68);
    for ([create, add, changes], end) in VALUES.into_iter().zip(ENDS.iter().cycle()) {
        let core = &mut Core::for_test_with(|config| {
            (config.persistence.rdbchecksum, config.persistence.rdbcompression) = (false, false)
        });
        let (client, mut open) = (core.connect(), Vec::new());
        run(core, client, create, 0);
        (0..SIZE).for_each(|number| run(core, client, add, number));
        for round in 0..6 {
            let [undisturbed, disturbed] = [(); 2].map(|()| {
                let id = begin(core, round % 2 == 0);
                (id, core.data.wanted_snapshot(id, 0).unwrap().0.backlog())
            });
            let (expected, mut out) = (finish(core, undisturbed.0, undisturbed.1, Vec::new()), Vec::new());
            // Some have begun the record when the first write comes.
            pull(core, disturbed.0, round / 2 * 2000, &mut out);
            open.push((disturbed, out, expected));
            for change in changes.split("; ").cycle().take(40) {
                run(core, client, change, 1 + random.below(SIZE));
            }
            if round == 5 {
                run(core, client, end, 0);
            }
            while open.len() > if round == 5 { 0 } else { 2 } {
                while !core.data.garbage_mut().free_some(100) {}
                let ((id, header), out, expected) = open.remove(random.below(open.len() as u64) as usize);
                assert!(finish(core, id, header, out) == expected, "{add}: round {round}");
            }
        }
    }
}
