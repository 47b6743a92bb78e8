//! Tests that values are unchanged after writing and reading.

use base::Random;
use store::serialize::digest::Digest;
use store::types::Limits;
use store::types::hash::{ALL, Expiry};
use store::types::list::Side;
use store::types::listpack::Item;
use store::types::{Hash, Stream};
use store::{Entry, Type, ValueRef, ValueType};

use super::{any_value, entry_of};
use crate::decode::{Decoded, Decoder};
use crate::dump::{DumpError, dump, dump_for, finish, restore};
use crate::encode::{Encoder, kind_of};
use crate::format::{Family, VERSION, VERSION_VALKEY, kind};
use crate::reader::{ReadError, Reader};
use crate::writer::Writer;

/// Everything visible of a value, in a fixed order.
pub(super) fn look(entry: &Entry) -> Vec<String> {
    let show = |item: Item<'_>| format!("{:?}", item.to_vec());
    let mut parts: Vec<String> = match entry.view().value() {
        ValueRef::String(string) => vec![format!("{:?}", string.to_bytes())],
        ValueRef::List(list) => {
            let mut shown = Vec::new();
            list.for_each(Side::Front, 0, usize::MAX, |item| shown.push(show(item)));
            shown
        }
        ValueRef::Set(set) => set.iter().map(show).collect(),
        ValueRef::Zset(zset) => {
            zset.iter().map(|(member, score)| show(member) + &format!("{score:e}")).collect()
        }
        ValueRef::Hash(hash) => {
            hash.iter(ALL).map(|f| show(f.field) + &show(f.value) + &format!("{:?}", f.expiry)).collect()
        }
        // A type that only this server has is compared by its digest.
        _ => entry.get().map_or_else(|| vec![Digest::of_value(entry.view()).hex()], look_at_stream),
    };
    if matches!(entry.value_type(), Type::Set | Type::Hash) {
        parts.sort();
    }
    parts.push(entry.encoding_name().to_owned());
    parts
}

fn look_at_stream(stream: &Stream) -> Vec<String> {
    let mut parts = vec![format!("{:?}", stream.log.counters())];
    for (base, listpack) in stream.log.nodes() {
        parts.push(format!("{base} {:?}", listpack.as_bytes()));
    }
    for (name, group) in &stream.groups {
        parts.push(format!("{name:?} {:?} {:?}", group.last_id, group.entries_read));
        for consumer in group.consumers() {
            parts.push(format!(
                "{:?} {} {:?}",
                consumer.name(),
                consumer.seen_at_ms,
                Vec::from_iter(consumer.pending().iter())
            ));
        }
        for (id, pending) in group.pending().iter() {
            parts.push(format!("{id} {} {}", pending.delivered_at_ms, pending.deliveries));
        }
    }
    parts
}

#[test]
fn dumps_come_back_as_they_were() {
    let mut random = Random::new(11);
    let limits = Limits { list_max_listpack_size: 5, ..Limits::default() };
    for round in 0..800 {
        let before = entry_of(any_value(&mut random));
        let payload = dump_for(
            if round % 4 < 2 { Family::Redis } else { Family::Valkey },
            before.view(),
            round % 2 == 0,
        );
        let after = entry_of(restore(&payload, &limits).unwrap_or_else(|e| panic!("{e:?}: {payload:?}")));
        let (mut before, after) = (look(&before), look(&after));
        // A collection that has shrunk may get a smaller encoding when it is read.
        if before.last() != after.last() {
            assert!(after.last().is_some_and(|name| name != "hashtable"), "{before:?} {after:?}");
            *before.last_mut().unwrap() = after.last().unwrap().clone();
        }
        assert_eq!(before, after);
    }
}

#[test]
fn values_are_the_same_however_they_are_cut() {
    let mut random = Random::new(12);
    for _ in 0..400 {
        let before = entry_of(any_value(&mut random));
        let (mut whole, mut parts) = (Writer::new(false), Writer::new(false));
        assert!(Encoder::default().step(before.view(), usize::MAX, &mut whole));
        let mut encoder = Encoder::default();
        while !encoder.step(before.view(), random.below(200) as usize, &mut parts) {}
        let (whole, parts) = (whole.into_vec(), parts.into_vec());
        assert_eq!(whole, parts);
        let limits = Limits { list_max_listpack_size: 5, ..Limits::default() };
        let mut decoder = Decoder::new(kind_of(before.view(), Family::Valkey), VERSION_VALKEY).unwrap();
        let (mut from, mut to) = (0, 0);
        let value = loop {
            let mut reader = Reader::new(&parts[from..to]);
            match decoder.read(&mut reader, &limits) {
                Ok(Decoded::Value(value)) => break value,
                Ok(Decoded::Empty) => panic!("it had elements"),
                Err(ReadError::Incomplete(needed)) => {
                    from += reader.position();
                    assert!(from + needed > to, "asks for what it has");
                    to = (from + needed + random.below(50) as usize).min(parts.len());
                }
                Err(bad) => panic!("{bad:?}"),
            }
        };
        let after = entry_of(value);
        assert_eq!(look(&before)[..look(&before).len() - 1], look(&after)[..look(&after).len() - 1]);
    }
}

/// A small hash whose fields no longer have any expiry is still a listpack. Some older payloads contain such
/// a hash field by field under the type of a listpack. They must be readable, whatever their first field looks like.
#[test]
fn a_hash_whose_expiries_are_gone() {
    let limits = Limits::default();
    for fields in 1..300_u64 {
        let mut hash = Hash::new();
        // Names of 8 bytes: with 8 fields, the data starts like a listpack of 8 bytes.
        for i in 0..fields {
            hash.set(&i.to_be_bytes(), i.to_string().as_bytes(), Expiry::At(1 + i), ALL, &limits);
        }
        (0..fields).for_each(|i| assert!(hash.set_expiry(&i.to_be_bytes(), None, ALL)));
        assert_eq!(hash.encoding_name(), "listpackex");
        let entry = entry_of(hash.into());
        let mut mislabelled = Writer::new(false);
        mislabelled.byte(kind::HASH_LISTPACK);
        mislabelled.length(fields);
        for field in entry.get::<Hash>().unwrap().iter(ALL) {
            mislabelled.item(field.field);
            mislabelled.item(field.value);
        }
        let before = look(&entry);
        for payload in [dump(entry.view(), true), finish(mislabelled.into_vec(), VERSION)] {
            assert_eq!(payload[0], kind::HASH_LISTPACK);
            let after = look(&entry_of(restore(&payload, &limits).unwrap()));
            assert_eq!(before[..before.len() - 1], after[..after.len() - 1]);
        }
    }
}

/// The bytes of a text of hexadecimal digits.
pub(super) fn hex(text: &str) -> Vec<u8> {
    let text: String = text.split_whitespace().collect();
    (0..text.len()).step_by(2).map(|i| u8::from_str_radix(&text[i..i + 2], 16).unwrap()).collect()
}

#[test]
fn payloads_of_other_servers() {
    let see = |payload: &str| {
        let value = restore(&hex(payload), &Limits::default());
        value.map(|value| look(&entry_of(value)))
    };
    // Valkey 9.1.2: a hash with one field that expires, a packed set, and a number.
    let hash =
        see("16 02 0161 c001 2d53b703a2010000 0162 c002 ffffffffffffffff 5000 9fe7c5fab37bc08b").unwrap();
    assert_eq!(hash[0], "[97][49]Some(1795358675757)");
    assert_eq!((&hash[1][..], &hash[2][..]), ("[98][50]None", "listpackex"));
    let set = see("14 10 10000000 0300 816102 816202 816302 ff 5000 cbc02085a8c5174a").unwrap();
    assert_eq!(set, ["[97]", "[98]", "[99]", "listpack"]);
    assert_eq!(see("00 c2 40e20100 5000 8c0c8e65dd4b1577").unwrap()[1], "int");
    assert_eq!(see("00 c2 40e20101 5000 8c0c8e65dd4b1577"), Err(DumpError::Footer));
    assert_eq!(see("00 c2 40e20100 0f00 8c0c8e65dd4b1577"), Err(DumpError::Footer), "version 15");
    assert_eq!(see(""), Err(DumpError::Footer));
    // Redis: a stream with three entries whose counter says five, as old versions of XTRIM left some.
    let stream = "13 01 10 0000000000000001 0000000000000000 c3 2a 33 1133000000140003010001010181610200010220 \
                  0a05000181620204200a0001e0010a401740150101ff 05 0300 0100 0000 03 00";
    let stream = entry_of(restore(&finish(hex(stream), VERSION), &Limits::default()).unwrap());
    assert_eq!(stream.get::<Stream>().unwrap().log.len(), 3);
}
