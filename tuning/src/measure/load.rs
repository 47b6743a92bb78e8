//! Loads data into a server.

use std::time::Duration;

use client::{Admin, Login, Value, encode_command};

use crate::size::constants::{DataSet, Kind};

const REPLY_LIMIT: Duration = Duration::from_secs(60);
/// Number of bytes to send before reading the replies.
const BATCH_BYTES: usize = 256 << 10;
/// Maximum number of elements added by one request.
const ELEMENTS_MAX: u64 = 200;

/// Connects to `port` on this machine.
pub fn connect(port: u16) -> Result<Admin, String> {
    Admin::connect(([127, 0, 0, 1], port).into(), &Login::default(), REPLY_LIMIT)
}

/// Loads a data set.
///
/// # Errors
/// The error reply of the server.
pub fn fill(connection: &mut Admin, set: &DataSet) -> Result<(), String> {
    let mut batch = Vec::new();
    let mut pending = 0;
    for key in 0..set.keys {
        let mut first = 0;
        while first < set.elements {
            let last = set.elements.min(first + ELEMENTS_MAX);
            batch.extend(encode_command(&add(set, key, first..last)));
            pending += 1;
            first = last;
        }
        if batch.len() >= BATCH_BYTES || key + 1 == set.keys {
            connection.send(&batch)?;
            batch.clear();
            for _ in 0..std::mem::take(&mut pending) {
                if let Value::Error(text) = connection.receive()? {
                    return Err(format!("the server replied {text:?}"));
                }
            }
        }
    }
    Ok(())
}

/// The command that adds a range of elements to a key.
fn add(set: &DataSet, key: u64, elements: std::ops::Range<u64>) -> Vec<Vec<u8>> {
    let command: &[u8] = match set.kind {
        Kind::String => b"SET",
        Kind::Hash => b"HSET",
        Kind::Set => b"SADD",
        Kind::Zset => b"ZADD",
        Kind::List => b"RPUSH",
    };
    let mut words = vec![command.to_vec(), text(key, set.key)];
    for element in elements {
        match set.kind {
            Kind::String => words.push(text(key, set.element)),
            Kind::Set => words.push(text(element, set.element)),
            // The server compresses long lists if it can.
            Kind::List => {
                let mut random = base::Random::new(element);
                words.push((0..set.element).map(|_| random.below(256) as u8).collect());
            }
            Kind::Hash => {
                // The names differ from key to key, so that the server cannot share them.
                words.push(text(key + element, set.element / 2));
                words.push(text(key + element, set.element - set.element / 2));
            }
            Kind::Zset => {
                // Realistic scores: neither all small nor all integers.
                words.push(format!("{}.5", (key + 1) * 1000 + element).into_bytes());
                words.push(text(element, set.element));
            }
        }
    }
    words
}

/// A text of `length` bytes that is unique for `number`. It is not a number itself, because the server stores numbers
/// more compactly.
fn text(number: u64, length: u64) -> Vec<u8> {
    let mut text = format!("{number:x}").into_bytes();
    text.insert(0, b'k');
    text.resize(text.len().max(length as usize), b'.');
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_have_their_length_and_differ() {
        assert_eq!(text(255, 8), b"kff.....");
        assert_eq!(text(0, 2), b"k0");
        let set = DataSet { kind: Kind::Hash, key: 4, elements: 2, element: 8, keys: 1, resident: 0 };
        let words = add(&set, 0, 0..2);
        assert_eq!(words, [&b"HSET"[..], b"k0..", b"k0..", b"k0..", b"k1..", b"k1.."]);
    }
}
