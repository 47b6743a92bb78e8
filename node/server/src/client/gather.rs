//! Merges the replies of several cores into one.

use std::collections::BTreeSet;

use resp::{ParsedReply, Proto, Reply, ReplyHeader, parse_header};

/// The error of a core that runs no script, in reply to SCRIPT KILL.
const NOT_BUSY: &[u8] = b"-NOTBUSY ";

/// The first byte of a [`confirmation`]. No reply begins with it.
const CONFIRMATION: u8 = 0;

/// The answer of each of so many `cores` for which a reply must wait. One of them sends that reply afterwards.
pub fn confirmation(cores: u16) -> Reply {
    Reply::from_encoded([&[CONFIRMATION][..], &cores.to_le_bytes()].concat(), Proto::default())
}

/// The number of cores, if `answer` is a [`confirmation`].
#[inline]
pub(super) fn confirming_cores(answer: &[u8]) -> Option<u16> {
    let &[CONFIRMATION, low, high] = answer else { return None };
    Some(u16::from_le_bytes([low, high]))
}

/// How the parts become one reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplyMerge {
    /// The sum of integers.
    Sum,
    /// `+OK` if all parts succeed.
    Ok,
    /// `+OK` if any part is, else the status of the others.
    AnyOk,
    /// Arrays are concatenated in any order, up to this number of elements.
    Join(usize),
    /// One of the parts that are not null, chosen by this random number.
    RandomNonNull(u64),
    /// The first part that is not an error. If all are errors, one other than `NOTBUSY` is preferred.
    FirstSuccess,
    /// The union of arrays of strings, without duplicates.
    Union,
    /// The number of elements of the union.
    CountUnion,
    /// Arrays of names and integers, with the same names in the same order. The integers are added.
    SumPairs,
    /// The minimum of integers, or of each element of integer arrays. A null is no part of it.
    Min,
    /// The same for the maximum.
    Max,
}

/// A reply that still waits for some of its parts.
pub struct PartialReply {
    merge: ReplyMerge,
    missing: usize,
    sum: i64,
    /// The concatenated elements, as RESP.
    joined: Vec<u8>,
    elements: usize,
    error: Option<Vec<u8>>,
    candidates: Vec<Vec<u8>>,
    names: BTreeSet<Vec<u8>>,
    pairs: Vec<(Vec<u8>, i64)>,
    /// The minimum or maximum so far, and whether the reply is an array.
    extreme: Vec<i64>,
    is_array: bool,
}

impl PartialReply {
    /// A reply that consists of `parts` parts.
    pub fn new(merge: ReplyMerge, parts: usize) -> PartialReply {
        PartialReply {
            merge,
            missing: parts,
            sum: 0,
            joined: Vec::new(),
            elements: 0,
            error: None,
            candidates: Vec::new(),
            names: BTreeSet::new(),
            pairs: Vec::new(),
            extreme: Vec::new(),
            is_array: false,
        }
    }

    /// Adds a part. Returns the merged reply after the last one.
    pub fn add(&mut self, part: &[u8], proto: Proto) -> Option<Reply> {
        self.missing -= 1;
        match part.first() {
            Some(b'-') => {
                if self.error.as_ref().is_none_or(|error| error.starts_with(NOT_BUSY)) {
                    self.error = Some(part.to_vec());
                }
            }
            Some(&CONFIRMATION) => {}
            _ => self.add_success(part),
        }
        (self.missing == 0).then(|| self.merged(proto))
    }

    fn add_success(&mut self, part: &[u8]) {
        let parsed = || ParsedReply::of(part).into_iter();
        let elements = || parsed().flat_map(ParsedReply::elements);
        match self.merge {
            ReplyMerge::Sum => self.sum += parsed().map(integer).sum::<i64>(),
            ReplyMerge::Ok => {}
            ReplyMerge::AnyOk if self.joined == b"+OK\r\n" => {}
            ReplyMerge::AnyOk => self.joined = part.to_vec(),
            ReplyMerge::Join(most) => self.join(part, most),
            ReplyMerge::Min | ReplyMerge::Max => {
                parsed().filter(|part| !part.is_null()).for_each(|part| self.add_extreme(part))
            }
            ReplyMerge::RandomNonNull(_) if parsed().any(ParsedReply::is_null) => {}
            ReplyMerge::RandomNonNull(_) | ReplyMerge::FirstSuccess => self.candidates.push(part.to_vec()),
            ReplyMerge::Union | ReplyMerge::CountUnion => {
                self.names.extend(elements().filter_map(ParsedReply::string).map(<[u8]>::to_vec))
            }
            ReplyMerge::SumPairs => self.add_pairs(&elements().collect::<Vec<_>>()),
        }
    }

    fn join(&mut self, part: &[u8], most: usize) {
        // The part may be a list of all keys. Its elements are parsed only if some must be left out.
        let Ok(Some((header, header_len))) = parse_header(part) else { return };
        let (count, room) = (header.value_count(), most - self.elements);
        if count <= room {
            self.joined.extend_from_slice(&part[header_len..]);
        } else {
            let elements = ParsedReply::of(part).into_iter().flat_map(ParsedReply::elements);
            elements.take(room).for_each(|element| self.joined.extend_from_slice(element.raw()));
        }
        self.elements += count.min(room);
    }

    fn add_extreme(&mut self, part: ParsedReply<'_>) {
        self.is_array = matches!(part.header(), ReplyHeader::Array(_));
        let numbers =
            if self.is_array { part.elements().map(integer).collect() } else { vec![integer(part)] };
        let pick = if self.merge == ReplyMerge::Min { i64::min } else { i64::max };
        if self.extreme.is_empty() {
            self.extreme = numbers;
        } else {
            self.extreme
                .iter_mut()
                .zip(numbers)
                .for_each(|(extreme, number)| *extreme = pick(number, *extreme));
        }
    }

    fn add_pairs(&mut self, elements: &[ParsedReply<'_>]) {
        for (i, pair) in elements.as_chunks::<2>().0.iter().enumerate() {
            match self.pairs.get_mut(i) {
                Some((_, sum)) => *sum += integer(pair[1]),
                None => self.pairs.push((pair[0].string().unwrap_or_default().to_vec(), integer(pair[1]))),
            }
        }
    }

    fn merged(&mut self, proto: Proto) -> Reply {
        let mut reply = Reply::new(proto);
        let error = self
            .error
            .as_ref()
            .filter(|_| self.merge != ReplyMerge::FirstSuccess || self.candidates.is_empty());
        if let Some(error) = error {
            reply.raw(error);
            return reply;
        }
        match self.merge {
            ReplyMerge::Sum => reply.integer(self.sum),
            ReplyMerge::Ok => reply.ok(),
            ReplyMerge::AnyOk => reply.raw(&self.joined),
            ReplyMerge::Join(_) => {
                reply.array(self.elements);
                reply.raw(&self.joined);
            }
            ReplyMerge::Min | ReplyMerge::Max if self.extreme.is_empty() && !self.is_array => {
                reply.integer(0)
            }
            ReplyMerge::Min | ReplyMerge::Max => {
                if self.is_array {
                    reply.array(self.extreme.len());
                }
                self.extreme.iter().for_each(|number| reply.integer(*number));
            }
            ReplyMerge::FirstSuccess => reply.raw(&self.candidates[0]),
            ReplyMerge::RandomNonNull(pick) => match self.candidates.len() {
                0 => reply.null(),
                count => reply.raw(&self.candidates[(pick % count as u64) as usize]),
            },
            ReplyMerge::Union => {
                reply.array(self.names.len());
                self.names.iter().for_each(|name| reply.bulk(name));
            }
            ReplyMerge::CountUnion => reply.integer(self.names.len() as i64),
            ReplyMerge::SumPairs => {
                reply.array(2 * self.pairs.len());
                for (name, sum) in &self.pairs {
                    reply.bulk(name);
                    reply.integer(*sum);
                }
            }
        }
        reply
    }
}

fn integer(value: ParsedReply<'_>) -> i64 {
    value.integer().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn whole(merge: ReplyMerge, parts: &[&[u8]]) -> String {
        let mut gather = PartialReply::new(merge, parts.len());
        let reply = parts.iter().filter_map(|part| gather.add(part, Proto::Resp2)).last().unwrap();
        String::from_utf8(reply.as_plain().unwrap().to_vec()).unwrap()
    }

    #[test]
    fn one_of_those_with_something_to_say() {
        let parts: [&[u8]; 3] = [b"$1\r\na\r\n", b"$-1\r\n", b"$1\r\nb\r\n"];
        assert_eq!(whole(ReplyMerge::RandomNonNull(6), &parts), "$1\r\na\r\n");
        assert_eq!(whole(ReplyMerge::RandomNonNull(7), &parts), "$1\r\nb\r\n");
        assert_eq!(whole(ReplyMerge::RandomNonNull(7), &parts[1..2]), "$-1\r\n");
        let parts: [&[u8]; 2] = [b"-ERR no\r\n", b":2\r\n"];
        assert_eq!(whole(ReplyMerge::FirstSuccess, &parts), ":2\r\n");
        assert_eq!(whole(ReplyMerge::FirstSuccess, &parts[..1]), "-ERR no\r\n");
        let parts: [&[u8]; 3] = [b"-NOTBUSY no\r\n", b"-UNKILLABLE\r\n", b"-NOTBUSY no\r\n"];
        assert_eq!(whole(ReplyMerge::FirstSuccess, &parts), "-UNKILLABLE\r\n");
        assert_eq!(whole(ReplyMerge::Min, &[b":7\r\n", b":5\r\n", b":6\r\n"]), ":5\r\n");
        let parts: [&[u8]; 2] = [b"*2\r\n:1\r\n:0\r\n", b"*2\r\n:1\r\n:3\r\n"];
        assert_eq!(whole(ReplyMerge::Min, &parts), "*2\r\n:1\r\n:0\r\n");
    }

    #[test]
    fn no_more_than_was_asked_for() {
        let parts: [&[u8]; 3] = [b"*1\r\n$1\r\na\r\n", b"*2\r\n$1\r\nb\r\n$1\r\nc\r\n", b"*0\r\n"];
        assert_eq!(whole(ReplyMerge::Join(2), &parts), "*2\r\n$1\r\na\r\n$1\r\nb\r\n");
        assert_eq!(whole(ReplyMerge::Join(0), &parts), "*0\r\n");
        assert_eq!(whole(ReplyMerge::Join(3), &parts), "*3\r\n$1\r\na\r\n$1\r\nb\r\n$1\r\nc\r\n");
    }

    #[test]
    fn lists_of_names() {
        let parts: [&[u8]; 3] =
            [b"*2\r\n$1\r\nb\r\n$2\r\n\r\n\r\n", b"*0\r\n", b"*2\r\n$1\r\nb\r\n$1\r\na\r\n"];
        assert_eq!(whole(ReplyMerge::Union, &parts), "*3\r\n$2\r\n\r\n\r\n$1\r\na\r\n$1\r\nb\r\n");
        assert_eq!(whole(ReplyMerge::CountUnion, &parts), ":3\r\n");
        let parts: [&[u8]; 2] =
            [b"*4\r\n$1\r\na\r\n:1\r\n$0\r\n\r\n:0\r\n", b"*4\r\n$1\r\na\r\n:20\r\n$0\r\n\r\n:0\r\n"];
        assert_eq!(whole(ReplyMerge::SumPairs, &parts), "*4\r\n$1\r\na\r\n:21\r\n$0\r\n\r\n:0\r\n");
    }
}
