//! Puts the replies of the pieces of a transaction (`mesh::gates`) together.
//!
//! A piece answers with the number of its core in two bytes, then the replies of its commands.

use commands::table::SplitReply;
use resp::{ParsedReply, Proto, Reply};
use smallvec::SmallVec;

/// A reply that waits for pieces.
pub struct Assembly {
    steps: Steps,
    /// The protocol version at the time of the request.
    proto: Proto,
    pieces: usize,
    /// The replies that have come, in the order of their cores.
    parts: SmallVec<[(u16, Vec<u8>); 2]>,
}

/// Which cores reply to each command of a transaction.
#[derive(Default)]
pub struct Steps {
    is_exec: bool,
    /// For each command: how its replies are merged, and how many of `owners` are its own.
    commands: SmallVec<[(SplitReply, usize); 2]>,
    owners: SmallVec<[u16; 12]>,
}

impl Steps {
    /// No commands yet. The reply is an array of theirs if it `is_exec`.
    pub fn new(is_exec: bool) -> Steps {
        Steps { is_exec, ..Steps::default() }
    }

    /// Adds a command whose keys have these `owners`.
    pub fn push(&mut self, merge: SplitReply, owners: &[u16]) {
        self.commands.push((merge, owners.len()));
        self.owners.extend_from_slice(owners);
    }

    fn write(&self, parts: &[(u16, Vec<u8>)], reply: &mut Reply) {
        let mut rests: SmallVec<[(u16, &[u8]); 8]> =
            parts.iter().map(|(core, resp)| (*core, &resp[..])).collect();
        if self.is_exec {
            reply.array(self.commands.len());
        }
        let mut later = &self.owners[..];
        for &(merge, count) in &self.commands {
            let owners = later.split_off(..count).expect("each command has its owners");
            let of_command = rests.iter_mut().filter(|(core, _)| owners.contains(core));
            let replies: SmallVec<[(u16, &[u8]); 8]> = match self.is_exec {
                true => of_command.map(|(core, rest)| (*core, take_reply(rest))).collect(),
                false => of_command.map(|part| *part).collect(),
            };
            merge_split(merge, owners, &replies, reply);
        }
    }
}

fn take_reply<'a>(rest: &mut &'a [u8]) -> &'a [u8] {
    let reply = ParsedReply::of(rest).expect("a piece replies to each of its commands").raw();
    *rest = &rest[reply.len()..];
    reply
}

/// Writes the reply of a command that has run on each core with the keys of that core. Its keys have these `owners`, and
/// `replies` are those of the cores in ascending order.
pub fn merge_split(merge: SplitReply, owners: &[u16], replies: &[(u16, &[u8])], reply: &mut Reply) {
    if let Some((_, error)) = replies.iter().find(|(_, resp)| resp.starts_with(b"-")) {
        return reply.raw(error);
    }
    match merge {
        SplitReply::Same => reply.raw(replies[0].1),
        SplitReply::Sum => {
            reply.integer(replies.iter().filter_map(|(_, resp)| ParsedReply::of(resp)?.integer()).sum())
        }
        SplitReply::Values => {
            let elements = |resp: &[u8]| resp.iter().position(|byte| *byte == b'\n').map_or(0, |end| end + 1);
            let mut rests: SmallVec<[&[u8]; 8]> =
                replies.iter().map(|(_, resp)| &resp[elements(resp)..]).collect();
            reply.array(owners.len());
            for owner in owners {
                let at = replies.binary_search_by_key(owner, |(core, _)| *core).expect("each owner replies");
                reply.raw(take_reply(&mut rests[at]));
            }
        }
    }
}

impl Assembly {
    /// The reply of a transaction with so many `pieces`.
    pub fn new(steps: Steps, pieces: usize, proto: Proto) -> Assembly {
        Assembly { steps, proto, pieces, parts: SmallVec::new() }
    }

    /// Adds the answer of a piece. Returns the whole reply after the last one.
    pub fn add(&mut self, answer: &[u8]) -> Option<Reply> {
        let (tag, resp) = answer.split_first_chunk().expect("a piece begins with its tag");
        let tag = u16::from_le_bytes(*tag);
        let at = self.parts.partition_point(|(other, _)| *other < tag);
        self.parts.insert(at, (tag, resp.to_vec()));
        if self.parts.len() < self.pieces {
            return None;
        }
        let len: usize = self.parts.iter().map(|(_, resp)| resp.len()).sum();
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
            assembly.add(&[&tag.to_le_bytes(), resp.replace(' ', "\r\n").as_bytes()].concat())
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
            whole(Assembly::new(steps, 2, Proto::Resp2), &answers),
            "*4 +OK *3 $1 a $1 b $-1 :3 -ERR "
        );
    }
}
