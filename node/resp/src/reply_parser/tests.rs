//! Tests of the reply parser: examples, and random replies from the writer.

use base::Random;

use super::*;
use crate::{Proto, Reply};

#[test]
fn headers_of_every_type() {
    let cases = [
        ("+OK", ReplyHeader::Simple(b"OK")),
        ("-ERR no", ReplyHeader::Error(b"ERR no")),
        (":-9223372036854775808", ReplyHeader::Integer(i64::MIN)),
        (":+5", ReplyHeader::Integer(5)),
        (",1.5", ReplyHeader::Double(b"1.5")),
        ("(12", ReplyHeader::BigNumber(b"12")),
        ("#f", ReplyHeader::Boolean(false)),
        ("_", ReplyHeader::Null),
        ("$-1", ReplyHeader::Resp2Null),
        ("*-1", ReplyHeader::Resp2Null),
        ("$0", ReplyHeader::Bulk(0)),
        ("=7", ReplyHeader::Verbatim(7)),
        ("!3", ReplyHeader::BulkError(3)),
        ("*2", ReplyHeader::Array(2)),
        ("~2", ReplyHeader::Set(2)),
        (">2", ReplyHeader::Push(2)),
        ("%2", ReplyHeader::Map(2)),
        ("|2", ReplyHeader::Attribute(2)),
    ];
    for (line, header) in cases {
        assert_eq!(
            parse_header(format!("{line}\r\n+next\r\n").as_bytes()),
            Ok(Some((header, line.len() + 2)))
        );
    }
}

#[test]
fn the_parts_of_a_reply() {
    let reply =
        ParsedReply::of(b"*5\r\n:7\r\n$4\r\na\r\nb\r\n!5\r\nERR x\r\n_\r\n%1\r\n+k\r\n-E\r\n+next\r\n")
            .unwrap();
    let [integer, string, error, null, map] = reply.elements().collect::<Vec<_>>()[..] else { panic!() };
    assert_eq!((integer.integer(), integer.string()), (Some(7), None));
    assert_eq!((string.string(), string.elements().count()), (Some(&b"a\r\nb"[..]), 0));
    assert_eq!((error.error(), error.string()), (Some(&b"ERR x"[..]), None));
    assert!(null.is_null() && !map.is_null());
    assert_eq!(map.body(), b"+k\r\n-E\r\n");
    assert_eq!(ParsedReply::of(b"$4\r\n:1\r\n\r\n").unwrap().elements().count(), 0);
}

#[test]
fn invalid_replies_are_refused() {
    let lines = ["HTTP/1.1 400", "", "$x", "$-2", "%-1", ":", ":1.5", ":9223372036854775808", "#x", "_x"];
    for text in
        lines.map(|line| format!("{line}\r\n")).into_iter().chain(["+OK\n".into(), "$1\r\nabc".into()])
    {
        assert_eq!(parse_reply(text.as_bytes()), Err(NotResp), "{text:?}");
        assert_eq!(parse_reply(format!("*2\r\n:1\r\n{text}").as_bytes()), Err(NotResp), "{text:?}");
    }
}

#[test]
fn huge_lengths_and_deep_nesting_cost_nothing() {
    for kind in ['$', '*', '%', '|'] {
        assert_eq!(parse_reply(format!("{kind}{}\r\n", i64::MAX).repeat(3).as_bytes()), Ok(None));
    }
    let deep = "*1\r\n".repeat(200_000) + ":1\r\n";
    assert_eq!(ParsedReply::of(deep.as_bytes()).unwrap().raw().len(), deep.len());
}

/// Writes a random value, and appends the strings and integers in it to `leaves`.
fn write_random(random: &mut Random, depth: u32, reply: &mut Reply, leaves: &mut Vec<Vec<u8>>) {
    let len = random.below(4) as usize;
    let mut values = 0;
    match random.below(if depth == 0 { 4 } else { 8 }) {
        0 => reply.null(),
        1 => reply.error("ERR no"),
        2 => {
            let value = random.next_u64() as i64 >> random.below(64);
            reply.integer(value);
            leaves.push(value.to_string().into_bytes());
        }
        3 => {
            let bytes: Vec<u8> = (0..len * 5).map(|_| b"\r\n$*1"[random.below(5) as usize]).collect();
            reply.bulk(&bytes);
            leaves.push(bytes);
        }
        kind => {
            values = [len, len, 2 * len, 2 * len + 1][kind as usize - 4];
            match kind {
                4 => reply.array(len),
                5 => reply.set(len),
                6 => reply.map(len),
                _ => reply.raw(format!("|{len}\r\n").as_bytes()),
            }
        }
    }
    (0..values).for_each(|_| write_random(random, depth - 1, reply, leaves));
}

fn random_reply(random: &mut Random) -> (Vec<u8>, Vec<Vec<u8>>) {
    let (mut reply, mut leaves) =
        (Reply::new([Proto::Resp2, Proto::Resp3][random.below(2) as usize]), Vec::new());
    write_random(random, 3, &mut reply, &mut leaves);
    (reply.into_buffer(), leaves)
}

fn leaves_of(reply: ParsedReply<'_>) -> Vec<Vec<u8>> {
    assert_eq!(reply.elements().count(), reply.header().value_count());
    let own =
        reply.string().map(<[u8]>::to_vec).or(reply.integer().map(|value| value.to_string().into_bytes()));
    own.into_iter().chain(reply.elements().flat_map(leaves_of)).collect()
}

#[test]
fn what_is_written_is_read_and_no_prefix_is_complete() {
    for seed in 0..2_000 {
        let (bytes, leaves) = random_reply(&mut Random::new(seed));
        let followed = [&bytes[..], b"+next\r\n"].concat();
        let reply = ParsedReply::of(&followed).unwrap();
        assert_eq!((reply.raw(), leaves_of(reply)), (&bytes[..], leaves), "seed {seed}");
        assert!((0..bytes.len()).all(|len| parse_reply(&bytes[..len]) == Ok(None)), "seed {seed}");
    }
}

#[test]
fn a_damaged_reply_is_refused_or_consistent() {
    let mut refused = 0;
    for seed in 0..20_000 {
        let mut random = Random::new(seed);
        let (mut bytes, _) = random_reply(&mut random);
        let at = random.below(bytes.len() as u64) as usize;
        bytes[at] = b"\r\n$*%|-09"[random.below(9) as usize];
        match parse_reply(&bytes) {
            Ok(Some(reply)) => {
                assert_eq!(ParsedReply::of(reply.raw()).map(leaves_of), Some(leaves_of(reply)))
            }
            Ok(None) => {}
            Err(NotResp) => refused += 1,
        }
    }
    assert!(refused > 5_000, "{refused}");
}
