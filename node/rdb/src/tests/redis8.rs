//! Payloads and files of Redis 7.4 to 8.8.
//!
//! Redis 8.8.0 wrote the payloads, unless a test says otherwise. Each one ends with its version and checksum.

use base::Random;
use store::Entry;
use store::types::{Limits, Stream};

use super::entry_of;
use super::hostile::{spoil, try_restore};
use super::values::{hex, look};
use crate::crc64;
use crate::dump::{Checks, DumpError, dump, finish, restore, restore_with};
use crate::format::Versions;
use crate::load::{Event, LoadError, Loader};

/// A stream with the entries 1-0 (deleted) and 1798035377385-0. The group `g` delivered the first one to `c`. The
/// producer `p` sent the second one with the idempotent ID `one`.
const STREAM: &str = "1b 01 10 00000000000000010000000000000000 \
    2f 2f0000000f00010101010101816602000103010001000181760204010201f4e88c42a3a201000009000105010401ff \
    01 81000001a2a3428ce900 81000001a2a3428ce900 0100 02 \
    01 0167 0100 01 01 00000000000000010000000000000000 e98c42a3a2010000 01 \
    01 0163 e98c42a3a2010000 e98c42a3a2010000 01 00000000000000010000000000000000 00 \
    4064 4064 01 0170 01 036f6e65 81000001a2a3428ce900 01 00 0e00 b067fa260ac5513e";

/// A stream with the entries 1-0 to 4-0. Consumer `c` read three of them and gave back 1-0 and 3-0.
const STREAM_GIVEN_BACK: &str = "1b 01 10 00000000000000010000000000000000 \
    3a 3a000000190004010001010181660200010201000100010101040102010101000102010401020102010001030104010201030100 \
    0104010401ff 04 0400 0100 0000 04 01 0167 0300 03 \
    03 00000000000000010000000000000000 0000000000000000 01 \
    00000000000000020000000000000000 e18c42a3a2010000 01 \
    00000000000000030000000000000000 0000000000000000 01 \
    01 0163 e18c42a3a2010000 e18c42a3a2010000 01 00000000000000020000000000000000 \
    02 00000000000000010000000000000000 00000000000000030000000000000000 \
    4064 4064 00 00 00 0e00 9b3297726e5a8c8e";

fn read(payload: &str) -> Entry {
    entry_of(restore(&hex(payload), &Limits::default()).unwrap())
}

/// The pending entries of a group: ID, name of the owner, number of deliveries.
fn pending(entry: &Entry, group: &[u8]) -> Vec<(String, String, u64)> {
    let group = &entry.get::<Stream>().unwrap().groups[group];
    let name = |id| String::from_utf8(group.consumer(id).name().to_vec()).unwrap();
    group.pending().iter().map(|(id, p)| (id.to_string(), name(p.owner), p.deliveries)).collect()
}

#[test]
fn hashes_with_fields_that_expire() {
    let fields =
        ["[97][49]Some(4000000000000)", "[98][120]Some(4000000000005)", "[99][121]None", "listpackex"];
    let packed =
        "2e 2e00000009008161020101f400409452a303000009816202817802f405409452a3030000098163028179020001ff";
    let small = format!("19 00409452a3030000 {packed} 0e00 03da2ab2427d0a9d");
    assert_eq!(look(&read(&small)), fields);
    let large = "18 00409452a3030000 03 0001630179 0601620178 010161c001 0e00 07c21b0cdda59e56";
    assert_eq!(look(&read(large)), fields);
    // The types of release candidates of Redis 7.4. Redis 8.8 reads these payloads the same way.
    assert_eq!(look(&read(&format!("17 {packed} 0c00 89fc2753dd9d599c"))), fields);
    let large = read("16 02 81000003a352944000 01610162 00 01630164 0c00 62aaa25800066bed");
    assert_eq!(look(&large), ["[97][98]Some(4000000000000)", "[99][100]None", "listpackex"]);
}

#[test]
fn streams_with_idempotent_producers() {
    // Redis 8.6 writes no list of entries that were given back. Redis 8.8 reads this payload the same way.
    let old = STREAM.replace("1b 01 10", "1a 01 10").replace("0000 00 4064", "0000 4064");
    let old = old.replace("0e00 b067fa260ac5513e", "0d00 cfee21fb6230a0d0");
    assert_ne!(old.len(), STREAM.len());
    for payload in [STREAM, &old] {
        let entry = read(payload);
        let again = entry_of(restore(&dump(entry.view(), true), &Limits::default()).unwrap());
        let producers = again.get::<Stream>().unwrap().producers.as_ref().unwrap();
        assert_eq!(producers.records().map(|(.., id)| id.ms).collect::<Vec<_>>(), [1_798_035_377_385]);
        let log = &entry.get::<Stream>().unwrap().log;
        let counters = log.counters();
        assert_eq!((log.len(), counters.entries_added), (1, 2));
        assert_eq!(counters.last_id.to_string(), "1798035377385-0");
        assert_eq!(pending(&entry, b"g"), [("1-0".to_owned(), "c".to_owned(), 1)]);
    }
}

#[test]
fn streams_with_entries_that_were_given_back() {
    let entry = read(STREAM_GIVEN_BACK);
    let expected = [("1-0", "", 1), ("2-0", "c", 1), ("3-0", "", 1)];
    assert_eq!(pending(&entry, b"g"), expected.map(|(id, owner, n)| (id.to_owned(), owner.to_owned(), n)));
    let group = &entry.get::<Stream>().unwrap().groups[&b"g"[..]];
    assert_eq!(group.pending().iter().map(|(_, p)| p.delivered_at_ms).max(), Some(1_798_035_377_377));
}

#[test]
fn spoilt_streams() {
    let mut random = Random::new(32);
    for round in 0..20_000 {
        let payload = hex([STREAM, STREAM_GIVEN_BACK][round % 2]);
        let mut body = payload[..payload.len() - 10].to_vec();
        spoil(&mut random, &mut body);
        try_restore(&body, 14);
    }
}

#[test]
fn types_that_do_not_exist_here() {
    let refusal = |payload: &str| match restore(&hex(payload), &Limits::default()) {
        Err(DumpError::Foreign(what)) => what.to_string(),
        other => panic!("{:?}", other.map(|value| look(&entry_of(value)))),
    };
    assert_eq!(refusal("1c 010001030161 0e00 64bbfc542caf261b"), "an array of Redis 8.8");
    let vectors = "07 81bde72da2bb1eb400 0202 0201 0250 0102 00 0502656c 05023f7f 0206 0201 0280 0100 000002 \
                   0002 2002 0002 813f64f92e400f1bbd 00 0e00 23e644bf3d5102a0";
    assert_eq!(refusal(vectors), "a value of the module 'vectorset'");
}

/// These bytes follow the description of the format; no server has written them.
#[test]
fn compact_hashes() {
    let (names, values) = ("0d 0d000000 0200 816102 816202 ff", "0e 0e000000 0300 0701 817802 0501 ff");
    let value =
        |body: &str| restore(&finish(hex(body), 15), &Limits::default()).map(|value| look(&entry_of(value)));
    let plain = value("04 02 0161 0178 0162 0135").unwrap();
    assert_eq!(value(&format!("1d 00 {names} {values}")).unwrap(), plain);
    assert_eq!(value("1f 01 02 0161 0162 0178 c005").unwrap(), plain);
    for bad in ["1f 01 02 0161 0161 0178 0178", "1f 01 00", "20 07 0178", &format!("1d 01 01 0161 {values}")]
    {
        assert_eq!(value(bad), Err(DumpError::Value), "{bad}");
    }
    let file =
        |rest: &str| events(&[b"REDIS0017", &hex(rest)[..], &[0xFF], &[0; 8]].concat(), Versions::Known);
    let keys = format!("1e 016b {values} f1 20 016c 07 0178 0179");
    assert_eq!(file(&format!("f2 07 02 0161 0162 {keys}")).unwrap(), ["k", "l", "end"]);
    assert!(file(&keys).unwrap_err().to_string().ends_with("a hash without its template"));
    assert!(file("21 016b 00").unwrap_err().to_string().contains("'k' holds a Roaring bitmap"));
}

#[test]
fn newer_versions() {
    let payload = finish(b"\x00\x05value".to_vec(), 18);
    let relaxed = Checks { versions: Versions::Any, skip_checksum: false };
    assert_eq!(restore(&payload, &Limits::default()).err(), Some(DumpError::Footer));
    assert!(restore_with(&payload, relaxed, &Limits::default()).is_ok());
    let file = |magic: &[u8], rest: &[u8]| [magic, b"\xfe\x00\x00\x03key\x05value", rest].concat();
    let end = [&[0xFF][..], &[0; 8]].concat();
    for (magic, newest) in [(b"REDIS0018", 17), (b"VALKEY082", 81)] {
        let refused = events(&file(magic, &end), Versions::Known).unwrap_err().to_string();
        assert!(refused.ends_with(&format!("the newest known one is {newest}")), "{refused}");
        assert_eq!(events(&file(magic, &end), Versions::Any).unwrap(), ["database 0", "key", "end"]);
    }
    // What is not known ends the file.
    let unknown = file(b"REDIS0018", b"\x64\x01k\x01v");
    assert!(matches!(events(&unknown, Versions::Any), Err(LoadError::Corrupt(..))));
}

/// The names of the items of a file, which is read in small pieces.
fn events(file: &[u8], versions: Versions) -> Result<Vec<String>, LoadError> {
    let (mut loader, mut names, mut random) = (Loader::new(true, versions), Vec::new(), Random::new(31));
    let mut rest = file;
    while !rest.is_empty() {
        let (piece, later) = rest.split_at(1 + random.below(rest.len().min(20) as u64) as usize);
        loader.feed(piece);
        rest = later;
        while let Some(event) = loader.next(&Limits::default())? {
            names.push(match event {
                Event::Aux(name, _) => String::from_utf8(name).unwrap(),
                Event::Database(number) => format!("database {number}"),
                Event::Sizes(keys, expiring) => format!("{keys} keys, {expiring} expire"),
                Event::Function(code) => format!("{} bytes of code", code.len()),
                Event::ModuleData(module) => format!("data of {module}"),
                Event::Indexes(found) => format!("{} definitions", found.commands.len()),
                Event::Key(key) => String::from_utf8(key.key).unwrap() + &expiry(key.expire_ms),
                Event::End => "end".to_owned(),
            });
        }
    }
    Ok(names)
}

fn expiry(at_ms: Option<u64>) -> String {
    at_ms.map_or(String::new(), |at_ms| format!(" until {at_ms}"))
}

/// The file of a cluster node: each slot begins with its size.
#[test]
fn a_file_with_data_of_modules() {
    let module = b"\x81\x45\xe2\x52\x38\xdf\x91\x2c\x01";
    let mut file = b"REDIS0014\xfa\x09redis-ver\x058.8.0\xf7".to_vec();
    file.extend_from_slice(module);
    // Data of a module before the keys: one part of each kind.
    file.extend_from_slice(b"\x02\x02\x02\x07\x01\x09\x03abcd\x04abcdefgh\x05\x03abc\x00");
    file.extend_from_slice(b"\xfe\x00\xfb\x02\x01\xf4\x70\x31\x02\x01");
    // A key with an expiry and the data of two modules, and a key without.
    file.extend_from_slice(
        b"\xfc\x00\x40\x94\x52\xa3\x03\x00\x00\xf3\x02abcd\x02\x05\x00efgh\x05\x01x\x00\x00\x01a\x01b",
    );
    file.extend_from_slice(b"\xf3\x00\x00\x01c\x01d\xff");
    file.extend_from_slice(&crc64::update(0, &file).to_le_bytes());
    let expected = [
        "redis-ver",
        "data of ReJSON-RL",
        "database 0",
        "2 keys, 1 expire",
        "a until 4000000000000",
        "c",
        "end",
    ];
    assert_eq!(events(&file, Versions::Known).unwrap(), expected);
    // The value of a module ends the load with the name of the key and that of the module.
    let value = [b"REDIS0014\x07\x01k".as_slice(), module, b"\x00"].concat();
    let refused = events(&value, Versions::Known).unwrap_err().to_string();
    assert!(refused.contains("'k'") && refused.contains("'ReJSON-RL'"), "{refused}");
}
