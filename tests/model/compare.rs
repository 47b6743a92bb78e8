//! Comparison of replies.

use kit::Value;

/// How to compare two replies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Compare {
    /// Ignore the reply.
    Ignored,
    /// They must be equal.
    Exact,
    /// The same elements in any order and at any depth. With `pairs`, alternating keys and values are compared as
    /// pairs.
    AnyOrder { pairs: bool },
    /// The same type and number of elements.
    Shape,
    /// Numbers that depend on a clock may differ slightly.
    Near,
    /// Equal, except for the text of errors: Redis 7.2 does not name the missing member in a search.
    Failure,
    /// The name of an encoding. Valkey has no compact encoding for hashes with field expiries, and Ringmaster uses that
    /// of Redis 7.4. Valkey also embeds longer strings than Redis.
    Encoding,
    /// The same where scripts write: Valkey keeps a number from a script as text.
    EncodingAfterScripts,
    /// Entries of XPENDING, except for the time since delivery.
    Pending,
}

/// Maximum difference of numbers that depend on the servers' clocks, in ms or seconds.
const NEAR: i64 = 30_000;
/// Numbers below this do not depend on a clock.
const CLOCKLESS: i64 = 4_000;

/// Whether two replies are equivalent.
pub fn same(how: Compare, theirs: &Value, ours: &Value) -> bool {
    let (theirs, ours) = (&without_lag(theirs), &without_lag(ours));
    match how {
        Compare::Ignored => true,
        Compare::Near => near(theirs, ours),
        Compare::Failure => theirs == ours || matches!((theirs, ours), (Value::Error(_), Value::Error(_))),
        Compare::Encoding => {
            let pair = (theirs.text(), ours.text());
            let named = (pair.0.as_str(), pair.1.as_str());
            theirs == ours || matches!(named, ("hashtable", "listpackex") | ("embstr", "raw"))
        }
        Compare::EncodingAfterScripts => {
            same(Compare::Encoding, theirs, ours) || theirs.text() == "embstr" && ours.text() == "int"
        }
        how => reduce(how, theirs) == reduce(how, ours),
    }
}

/// The lag of a consumer group is that of Redis, which `e2e/cluster/newer_commands.rs` compares.
fn without_lag(reply: &Value) -> Value {
    let (Value::Array(items) | Value::Typed(_, items)) = reply else { return reply.clone() };
    let is_lag = |at: usize| at > 0 && matches!(&items[at - 1], Value::Bulk(name) if name == b"lag");
    let items =
        items.iter().enumerate().map(|(at, item)| if is_lag(at) { Value::Null } else { without_lag(item) });
    match reply {
        Value::Typed(kind, _) => Value::Typed(*kind, items.collect()),
        _ => Value::Array(items.collect()),
    }
}

/// Removes the part of a reply that is not compared.
fn reduce(how: Compare, reply: &Value) -> Value {
    match (how, reply) {
        (Compare::AnyOrder { pairs }, Value::Array(items) | Value::Typed(_, items)) => sorted(items, pairs),
        (Compare::Shape, Value::Array(items) | Value::Typed(_, items)) => Value::Integer(items.len() as i64),
        (Compare::Shape, Value::Bulk(_)) => Value::Simple("bulk".to_owned()),
        (Compare::Pending, Value::Array(items)) => Value::Array(items.iter().map(without_idle).collect()),
        (_, reply) => reply.clone(),
    }
}

fn without_idle(entry: &Value) -> Value {
    match entry {
        Value::Array(fields) if fields.len() == 4 => Value::Array([&fields[..2], &fields[3..]].concat()),
        other => other.clone(),
    }
}

/// Sorts elements into a fixed order. In the reply of a scan, the elements are nested one level deeper.
fn sorted(items: &[Value], pairs: bool) -> Value {
    let mut items: Vec<Value> = match items {
        [cursor @ Value::Bulk(_), Value::Array(found) | Value::Typed(_, found)] => {
            return Value::Array(vec![cursor.clone(), sorted(found, pairs)]);
        }
        items if pairs && items.iter().all(|item| !matches!(item, Value::Array(_))) => {
            items.chunks(2).map(|pair| Value::Array(pair.to_vec())).collect()
        }
        items => items.to_vec(),
    };
    items.sort_by_key(Value::to_string);
    Value::Array(items)
}

fn near(theirs: &Value, ours: &Value) -> bool {
    match (theirs, ours) {
        (Value::Integer(a), Value::Integer(b)) if *a.min(b) > CLOCKLESS => a.abs_diff(*b) <= NEAR as u64,
        (Value::Array(a), Value::Array(b)) | (Value::Typed(_, a), Value::Typed(_, b)) => {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| near(a, b))
        }
        (theirs, ours) => theirs == ours,
    }
}

#[test]
fn what_is_not_compared_may_differ() {
    let text = |text: &str| Value::Bulk(text.as_bytes().to_vec());
    let list = |items: &[&str]| Value::Array(items.iter().map(|item| text(item)).collect());
    let pairs = Compare::AnyOrder { pairs: true };
    assert!(same(pairs, &list(&["a", "1", "b", "2"]), &list(&["b", "2", "a", "1"])));
    assert!(!same(pairs, &list(&["a", "1", "b", "2"]), &list(&["a", "2", "b", "1"])));
    assert!(!same(Compare::Exact, &list(&["a", "b"]), &list(&["b", "a"])));
    assert!(same(Compare::Near, &Value::Integer(5_000_000), &Value::Integer(5_000_100)));
    assert!(!same(Compare::Near, &Value::Integer(-1), &Value::Integer(-2)));
}
