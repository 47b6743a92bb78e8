//! Puts the replies of the pieces of a transaction (`mesh::gates`) together.
//!
//! A piece answers with the number of its core in two bytes, then the replies of its commands.

use commands::table::SplitReply;
use resp::{Proto, Reply, ReplyHeader, ReplyReader};
use smallvec::SmallVec;

use crate::client::reply_queue::to_bytes;

/// A reply that waits for pieces.
pub struct Assembly {
    steps: Steps,
    /// The protocol version at the time of the request.
    proto: Proto,
    pieces: usize,
    is_tied: bool,
    /// The replies that have come, in the order of their cores.
    parts: SmallVec<(u16, Reply), 2>,
}

/// Which cores reply to each command of a transaction.
#[derive(Default, Clone)]
pub struct Steps {
    is_exec: bool,
    /// For each command: how its replies are merged, and how many of `owners` are its own.
    commands: SmallVec<(SplitReply, usize), 2>,
    owners: SmallVec<u16, 12>,
}

impl Steps {
    /// No commands yet. The reply is an array of theirs if it `is_exec`.
    pub fn new(is_exec: bool) -> Steps {
        Steps { is_exec, ..Steps::default() }
    }

    /// Adds a command whose keys have these `owners`.
    pub fn push(&mut self, merge: SplitReply, owners: &[u16]) {
        self.commands.push((merge, owners.len()));
        self.owners.extend_from_slice_copy(owners);
    }

    fn write(&self, parts: &[(u16, Reply)], reply: &mut Reply) {
        let mut readers: SmallVec<_, 8> =
            parts.iter().map(|(core, part)| (*core, ReplyReader::new(part, size_of_val(core)))).collect();
        if self.is_exec {
            reply.array(self.commands.len());
        }
        let mut later = &self.owners[..];
        for &(merge, count) in &self.commands {
            let owners = later.split_off(..count).expect("each command has its owners");
            merge_split(merge, owners, &mut readers, reply);
        }
    }
}

/// Writes the reply of a command that has run on each core with the keys of that core. Its keys have these `owners`, and
/// their next replies are taken from `readers`, which are in the order of the cores.
pub fn merge_split(
    merge: SplitReply,
    owners: &[u16],
    readers: &mut [(u16, ReplyReader<'_>)],
    reply: &mut Reply,
) {
    let mut own: SmallVec<_, 8> = readers.iter_mut().filter(|(core, _)| owners.contains(core)).collect();
    match (own.iter().position(|(_, reader)| reader.is_error()), merge) {
        (None, SplitReply::Sum) => {
            let count = |header| if let ReplyHeader::Integer(count) = header { count } else { 0 };
            reply.integer(own.iter_mut().map(|(_, reader)| count(reader.header())).sum());
        }
        (None, SplitReply::Values) => {
            own.iter_mut().for_each(|(_, reader)| _ = reader.header());
            reply.array(owners.len());
            for owner in owners {
                let at = own.binary_search_by_key(owner, |(core, _)| *core).expect("each owner replies");
                own[at].1.value(Some(reply));
            }
        }
        (failed, _) => {
            for (at, (_, reader)) in own.iter_mut().enumerate() {
                reader.value((at == failed.unwrap_or(0)).then_some(reply));
            }
        }
    }
}

impl Assembly {
    /// The reply of a transaction with so many `pieces`.
    pub fn new(steps: Steps, pieces: usize, is_tied: bool, proto: Proto) -> Assembly {
        Assembly { steps, proto, pieces, is_tied, parts: SmallVec::new() }
    }

    /// Whether all pieces log a share. Then the answer of a sibling has waited for the logs of all.
    pub(super) fn is_tied(&self) -> bool {
        self.is_tied
    }

    /// The number of pieces that have not answered.
    pub(super) fn missing(&self) -> usize {
        self.pieces - self.parts.len()
    }

    /// The bytes of those that have.
    pub(super) fn len(&self) -> usize {
        self.parts.iter().map(|(_, part)| part.len()).sum()
    }

    /// A copy that shares no memory with it.
    pub(super) fn copied(&self) -> Assembly {
        let copy = |(core, part): &(u16, Reply)| (*core, Reply::from_encoded(to_bytes(part), part.proto));
        Assembly { steps: self.steps.clone(), parts: self.parts.iter().map(copy).collect(), ..*self }
    }

    /// Adds the answer of a piece. Returns the whole reply after the last one.
    pub fn add(&mut self, answer: Reply) -> Option<Reply> {
        let tag = answer.segments().next().and_then(|first| first.bytes().first_chunk());
        let tag = u16::from_le_bytes(*tag.expect("a piece begins with its tag"));
        let at = self.parts.partition_point(|(other, _)| *other < tag);
        self.parts.insert(at, (tag, answer));
        if self.parts.len() < self.pieces {
            return None;
        }
        let len: usize = self.parts.iter().map(|(_, part)| part.mark().0).sum();
        let mut reply = Reply::with_buffer(Vec::with_capacity(len + 32), self.proto);
        self.steps.write(&self.parts, &mut reply);
        Some(reply)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn whole(mut assembly: Assembly, answers: &[(u16, &str)]) -> String {
        let mut add = |(tag, resp): &(u16, &str)| {
            let answer = [&tag.to_le_bytes(), resp.replace(' ', "\r\n").as_bytes()].concat();
            assembly.add(Reply::from_encoded(answer, Proto::Resp2))
        };
        let (last, earlier) = answers.split_last().unwrap();
        assert!(earlier.iter().all(|answer| add(answer).is_none()));
        String::from_utf8(add(last).unwrap().into_buffer()).unwrap().replace("\r\n", " ")
    }

    #[test]
    fn each_command_takes_the_next_reply_of_its_cores() {
        let mut steps = Steps::new(true);
        steps.push(SplitReply::Same, &[5]);
        steps.push(SplitReply::Values, &[5, 2, 5]);
        steps.push(SplitReply::Sum, &[2, 5]);
        steps.push(SplitReply::Same, &[2]);
        let answers = [(5, "+OK *2 $1 a $-1 :1 "), (2, "*1 $1 b :2 -ERR ")];
        assert_eq!(
            whole(Assembly::new(steps, 2, false, Proto::Resp2), &answers),
            "*4 +OK *3 $1 a $1 b $-1 :3 -ERR "
        );
    }
}
