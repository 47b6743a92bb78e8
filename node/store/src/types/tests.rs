//! Tests of [`ValueType`] that run over all types. A new type is included through its `example`.

use super::{Limits, ValueType, with_collections};
use crate::serialize::decode::{Decoded, Decoder};
use crate::serialize::digest::Digest;
use crate::serialize::encode::{Encoder, kind_of};
use crate::serialize::format::{Family, RdbType, VERSION_REDIS_MAX, VERSION_VALKEY_MAX, kind};
use crate::serialize::reader::{ReadError, Reader};
use crate::serialize::rewrite::Rewriter;
use crate::serialize::writer::Writer;
use crate::slab::Mover;
use crate::{Entry, Frozen, LazyFreeQueue, Type, Value};

const KEY: &[u8] = b"the key";
const SIZES: [usize; 4] = [1, 20, 65, 4000];
const FAMILIES: [Family; 2] = [Family::Redis, Family::Valkey];

macro_rules! define_helpers {
    ($($name:ident),*) => {
        fn example(kind: Type, size: usize) -> Entry {
            let value = match kind {
                Type::String => Value::Blob(vec![b'x'; size].into()),
                $(Type::$name => super::$name::example(size).into(),)*
            };
            Entry::new(KEY, value, None)
        }

        /// Whether a command would delete the key.
        fn must_delete(entry: &Entry) -> bool {
            [$(entry.get().is_some_and(super::$name::must_delete)),*].contains(&true)
        }

        /// The types that offer to load values of `rdb_type`.
        fn loaders(rdb_type: RdbType, version: u16) -> Vec<Type> {
            let string = (rdb_type == RdbType::Builtin(kind::STRING)).then_some(Type::String);
            [string, $(super::$name::begin_load(rdb_type, version).map(|_| Type::$name)),*].into_iter().flatten().collect()
        }
    };
}

with_collections!(define_helpers);

/// An entry of every type in every size, with a description for failed assertions.
fn examples() -> impl Iterator<Item = (Entry, String)> {
    Type::ALL.iter().flat_map(|kind| SIZES.map(|size| (example(*kind, size), format!("{kind:?} of {size}"))))
}

fn digest(entry: &Entry) -> Digest {
    Digest::of_value(entry.view())
}

fn save(entry: &Entry, family: Family, limit: usize) -> Vec<u8> {
    let (mut encoder, mut out) = (Encoder::new(family), Writer::new(false));
    while !encoder.step(entry.view(), limit, &mut out) {}
    out.into_vec()
}

fn decoder_for(entry: &Entry, family: Family) -> Decoder {
    Decoder::new(kind_of(entry.view(), family), family.version(true)).unwrap()
}

/// Loads `bytes`, of which the decoder gets only as many at a time as it asks for.
fn load(mut decoder: Decoder, bytes: &[u8]) -> Entry {
    let (mut from, mut to) = (0, 0);
    loop {
        let mut reader = Reader::new(&bytes[from..to]);
        let result = decoder.read(&mut reader, &Limits::default());
        from += reader.position();
        match result {
            Ok(Decoded::Value(value)) if from == bytes.len() => return Entry::new(KEY, value, None),
            Ok(_) => panic!("the value is empty, or {} bytes were not read", bytes.len() - from),
            Err(ReadError::Incomplete(needed)) => {
                assert!(from + needed > to, "the decoder asks for bytes that it has");
                to = from + needed;
            }
            Err(error) => panic!("{error:?}"),
        }
    }
}

fn rewrite(entry: &Entry, limit: usize) -> Vec<u8> {
    let (mut rewriter, mut out) = (Rewriter::default(), Writer::new(false));
    while !rewriter.step(entry.view(), limit, &mut out) {}
    out.into_vec()
}

#[test]
fn a_name_belongs_to_one_type() {
    for (index, &kind) in Type::ALL.iter().enumerate() {
        assert_eq!(kind as usize, index);
        assert_eq!(example(kind, 1).value_type(), kind);
        assert_eq!(Type::from_name(kind.name().to_uppercase().as_bytes()), Some(kind));
        let same_histogram = Type::ALL.iter().filter(|other| other.keysizes_name() == kind.keysizes_name());
        assert!(kind.keysizes_name().is_none() || same_histogram.count() == 1, "{kind:?}");
    }
    assert_eq!(Type::from_name(b"none"), None);
}

#[test]
fn an_rdb_type_belongs_to_one_type() {
    for version in (1..=VERSION_REDIS_MAX).chain([VERSION_VALKEY_MAX]) {
        for kind in 0..=u8::MAX {
            assert!(loaders(RdbType::Builtin(kind), version).len() <= 1, "type {kind} in version {version}");
        }
    }
    for (entry, what) in examples() {
        for family in FAMILIES {
            let rdb_type = entry.view().value().rdb_type(family);
            assert_eq!(loaders(rdb_type, family.version(true)), [entry.value_type()], "{what}");
        }
    }
}

#[test]
fn different_values_have_different_digests() {
    let mut seen = std::collections::BTreeSet::new();
    for (entry, what) in examples() {
        assert!(seen.insert(digest(&entry).hex()), "{what}");
    }
}

#[test]
fn a_copy_is_equal_and_outlives_the_original() {
    for (mut entry, what) in examples() {
        let copy = Entry::new(b"copy", entry.view().value().copy(), None);
        let expected = (digest(&entry), entry.encoding_name());
        while !entry.drain(10) {}
        drop(entry);
        assert_eq!((digest(&copy), copy.encoding_name()), expected, "{what}");
    }
}

#[test]
fn frozen_copies_outlive_the_original_and_one_another() {
    for (mut entry, what) in examples() {
        let (mut copies, mut garbage) = (Vec::new(), LazyFreeQueue::new());
        for round in 0..3 {
            copies.push((Frozen::of(entry.view()), digest(&entry)));
            if let Some(hash) = entry.get_mut::<super::Hash>() {
                hash.expire_fields(u64::MAX, 100, |_| ());
            } else if let Some(zset) = entry.get_mut::<super::Zset>() {
                zset.insert(b"member:7", f64::from(round), &Limits::default());
                zset.remove_range(10..300);
            }
            entry.defragment(0, &mut Mover::of_all());
        }
        garbage.push(entry);
        for at in [1, 1, 0] {
            while !garbage.free_some(100) {}
            let (copy, expected) = copies.remove(at);
            assert!(Digest::of_value(copy.view()) == expected, "{what}");
            copy.release(&mut garbage);
        }
        while !garbage.free_some(100) {}
    }
}

#[test]
fn sizes_do_not_shrink_as_a_value_grows() {
    for &kind in Type::ALL {
        let entries = SIZES.map(|size| example(kind, size));
        assert!(entries.iter().map(Entry::memory_usage).is_sorted(), "{kind:?}");
        assert!(entries.iter().map(|entry| entry.view().value().element_count()).is_sorted(), "{kind:?}");
        assert!(entries.iter().map(|entry| entry.view().value().free_effort()).is_sorted(), "{kind:?}");
        assert!(!entries.iter().any(must_delete), "{kind:?}");
    }
}

#[test]
fn a_value_with_many_allocations_is_freed_in_steps() {
    for (mut entry, what) in examples() {
        let effort = entry.view().value().free_effort();
        let steps = (1..=2 * effort + 2).find(|_| entry.drain(1));
        assert!(
            steps.is_some_and(|steps| effort < 1000 || steps > 1),
            "{what}: {steps:?} steps for {effort}"
        );
    }
}

#[test]
fn a_value_is_loaded_as_it_was_saved_in_steps_of_any_size() {
    for (entry, what) in examples() {
        for family in FAMILIES {
            let bytes = save(&entry, family, usize::MAX);
            assert!(save(&entry, family, 1) == bytes, "{what}");
            let loaded = load(decoder_for(&entry, family), &bytes);
            assert_eq!(
                (digest(&loaded), loaded.encoding_name()),
                (digest(&entry), entry.encoding_name()),
                "{what}"
            );
        }
    }
}

#[test]
fn a_truncated_value_is_incomplete() {
    for &kind in Type::ALL {
        let entry = example(kind, 20);
        let bytes = save(&entry, Family::Redis, usize::MAX);
        for len in 0..bytes.len() {
            let result =
                decoder_for(&entry, Family::Redis).read(&mut Reader::new(&bytes[..len]), &Limits::default());
            assert!(matches!(result, Err(ReadError::Incomplete(_))), "{kind:?} cut at {len}");
        }
    }
}

#[test]
fn a_rewrite_names_the_key_and_ends_with_its_expiry() {
    for (mut entry, what) in examples() {
        let commands = rewrite(&entry, usize::MAX);
        assert!(commands.starts_with(b"*") && commands.windows(KEY.len()).any(|word| word == KEY), "{what}");
        entry.set_expire(Some(77));
        let expiry = b"*3\r\n$9\r\nPEXPIREAT\r\n$7\r\nthe key\r\n$2\r\n77\r\n";
        assert!(rewrite(&entry, 1) == [&commands[..], expiry].concat(), "{what}");
    }
}

#[test]
fn a_step_of_a_rewrite_does_not_check_all_pending_entries() {
    use super::stream::{Pending, Stream, StreamId};

    let mut stream = Stream::example(2000);
    let group = stream.groups.values_mut().next().unwrap();
    let delivery = Pending { delivered_at_ms: 1, deliveries: 1, owner: group.nobody() };
    (1..=2000).for_each(|ms| group.assign(StreamId::new(ms, 0), delivery));
    let (entry, mut out) = (Entry::new(KEY, stream.into(), None), Writer::new(false));
    assert!(!Rewriter::default().step(entry.view(), 1 << 30, &mut out));
    assert!(Rewriter::default().step(entry.view(), usize::MAX, &mut out));
}

#[test]
fn moving_every_allocation_changes_no_value_and_no_save_in_progress() {
    for (mut entry, what) in examples() {
        let (before, saved, address) =
            (digest(&entry), save(&entry, Family::Valkey, 100), entry.key().as_ptr());
        let (mut encoder, mut out, mut is_saved) = (Encoder::new(Family::Valkey), Writer::new(false), false);
        let (mut mover, mut cursor) = (Mover::of_all(), 0);
        for step in 0.. {
            is_saved = is_saved || encoder.step(entry.view(), 100, &mut out);
            cursor = entry.defragment(cursor, &mut mover);
            assert!(step > 0 || entry.key().as_ptr() != address, "{what}");
            if cursor == 0 {
                break;
            }
        }
        while !is_saved {
            is_saved = encoder.step(entry.view(), 100, &mut out);
        }
        assert!(digest(&entry) == before && out.into_vec() == saved, "{what}");
        let is_table = matches!(entry.encoding_name(), "hashtable" | "skiplist");
        let least = if is_table {
            entry.view().value().element_count()
        } else {
            usize::from(entry.string().is_none())
        };
        assert!(mover.hits > least as u64, "{what}: {} moves", mover.hits);
        assert_eq!(entry.defragment(u128::MAX, &mut mover), 0, "{what}: any cursor is accepted");
    }
}

#[test]
fn the_indexes_of_moved_elements_follow_them() {
    let (mut hash, mut zset) = (super::Hash::example(4000), super::Zset::example(4000));
    fn move_all(value: &mut impl ValueType) {
        let step =
            |cursor: &u128| Some(value.defragment(*cursor, &mut Mover::of_all())).filter(|next| *next != 0);
        assert!(std::iter::successors(Some(0), step).count() > 100);
    }
    let (mut copies, mut expired) = ((hash.clone(), zset.clone()), [Vec::new(), Vec::new()]);
    move_all(&mut hash);
    move_all(&mut zset);
    // These take the blocks that have become free.
    let _others = (super::Set::example(20_000), super::Hash::example(9000), super::Zset::example(9000));
    for (hash, names) in [&mut hash, &mut copies.0].into_iter().zip(&mut expired) {
        hash.expire_fields(u64::MAX, usize::MAX, |name| names.push(name.to_vec()));
        names.sort();
    }
    assert!(expired[0].len() == 400 && expired[0] == expired[1]);
    let saved = [zset, copies.1].map(|zset| save(&Entry::new(KEY, zset.into(), None), Family::Valkey, 100));
    assert!(saved[0] == saved[1]);
}
