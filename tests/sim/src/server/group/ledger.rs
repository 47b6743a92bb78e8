//! The transactions of a run with a group, and the check that their history is strictly serializable.
//!
//! A transaction appends its number to some lists, and reads the last element of others. So the lists at the end show the
//! order of all writes to a key, and which of them each read has followed. That order, and the order in real time, must
//! together have no cycle (Kingsbury and Alvaro, "Elle", 2020).

use std::time::Duration;

use crate::server::books::Stamp;
use crate::server::checks::{CURRENT, ONCE, STRICT, WHOLE, WRITES_STAY, require, require_or};
use crate::server::connection::{Command, Value};
use crate::server::dice::Dice;
use crate::server::tally::Exception;

pub const KEYS: usize = 8;

/// It declares no keys, and computes for `ARGV[1]` microseconds after the first command.
const SCRIPT: &str = "local replies = {} for i = 2, #ARGV, 3 do \
    replies[#replies + 1] = redis.call(ARGV[i], ARGV[i + 1], ARGV[i + 2]) \
    local last = os.clock() + ARGV[1] / 1e6 while i == 2 and os.clock() < last do end end return replies";

pub struct Transaction {
    /// Distinct keys, each with whether it is written.
    uses: Vec<(usize, bool)>,
    pub sent: Stamp,
    /// It has written, and WAIT has then counted all replicas.
    pub is_on_all_members: bool,
    /// The tick and the content of the reply.
    pub reply: Option<(u64, Value)>,
}

impl Transaction {
    pub fn draw(dice: &mut Dice, write_percent: usize, sent: Stamp) -> Transaction {
        let mut keys = Vec::from_iter(0..KEYS);
        let uses = (0..dice.between(1, 4))
            .map(|_| (keys.swap_remove(dice.below(keys.len())), dice.chance(write_percent)));
        Transaction { uses: uses.collect(), sent, is_on_all_members: false, reply: None }
    }

    /// Its commands, of which the last has the reply. With a time to `compute`, it is a script.
    pub fn commands(&self, number: usize, compute: Option<Duration>) -> Vec<Command> {
        let lines = Vec::from_iter(self.uses.iter().map(|(key, writes)| match writes {
            true => format!("RPUSH list{key} {number}"),
            false => format!("LINDEX list{key} -1"),
        }));
        match (compute, &lines[..]) {
            (Some(time), _) => {
                let words = format!("0 {} {}", time.as_micros(), lines.join(" "));
                vec![words.split(' ').fold(Command::from("EVAL").with(SCRIPT), Command::with)]
            }
            (None, [line]) => vec![line.into()],
            (None, _) => ["MULTI"]
                .into_iter()
                .chain(lines.iter().map(String::as_str))
                .chain(["EXEC"])
                .map(Command::from)
                .collect(),
        }
    }

    pub fn writes(&self) -> bool {
        self.uses.iter().any(|(_, writes)| *writes)
    }

    /// The result of each use, if it was acknowledged.
    fn results(&self) -> &[Value] {
        match &self.reply {
            None | Some((_, Value::Error(_))) => &[],
            Some((_, Value::Array(results))) => results,
            Some((_, result)) => std::slice::from_ref(result),
        }
    }
}

/// Checks `all` transactions against the final `lists`. `loss` tells why one may be gone.
pub fn check(all: &[Transaction], lists: &[Vec<usize>], loss: impl Fn(&Transaction) -> Option<Exception>) {
    let place = |key: usize, number: usize| lists[key].iter().position(|other| *other == number);
    let mut edges =
        Vec::from_iter(lists.iter().flat_map(|list| list.windows(2).map(|pair| (pair[0], pair[1]))));
    for (number, one) in all.iter().enumerate() {
        let exception = loss(one);
        let written = one.uses.iter().filter(|(_, writes)| *writes);
        let counts =
            Vec::from_iter(written.map(|(key, _)| lists[*key].iter().filter(|it| **it == number).count()));
        let most = usize::from(!matches!(one.reply, Some((_, Value::Error(_)))));
        let tell = || {
            format!(
                "transaction {number} on {:?} got {:?}, and is there {counts:?} times",
                one.uses, one.reply
            )
        };
        require(WHOLE, counts.windows(2).all(|pair| pair[0] == pair[1]), tell);
        require(ONCE, counts.iter().all(|count| *count <= most), tell);
        for (&(key, writes), result) in one.uses.iter().zip(one.results()) {
            require(WHOLE, result.error().is_none(), tell);
            if writes {
                let length = place(key, number).map(|at| Value::Integer(at as i64 + 1));
                require_or(WRITES_STAY, length.as_ref() == Some(result), exception, tell);
            } else if exception.is_none() {
                let seen = result.text().parse::<usize>().ok();
                let next = seen.map_or(Some(0), |seen| Some(place(key, seen)? + 1));
                require(CURRENT, next.is_some(), || format!("{}, but what it has read is gone", tell()));
                edges.extend(seen.map(|seen| (seen, number)));
                edges.extend(next.and_then(|next| lists[key].get(next)).map(|next| (number, *next)));
            }
        }
    }
    find_order(all, &edges);
}

/// Takes away transactions that need not follow any of the rest, until none is left.
fn find_order(all: &[Transaction], edges: &[(usize, usize)]) {
    let mut earlier = vec![Vec::new(); all.len()];
    edges.iter().for_each(|(first, second)| earlier[*second].push(*first));
    let mut rest = Vec::from_iter(0..all.len());
    while !rest.is_empty() {
        let first_end =
            rest.iter().filter_map(|number| Some((all[*number].reply.as_ref()?.0, *number))).min();
        let is_free = |number: &usize| {
            first_end.is_none_or(|(end, _)| all[*number].sent.tick < end)
                && earlier[*number].iter().all(|other| rest.binary_search(other).is_err())
        };
        let free = rest.iter().position(is_free);
        require(STRICT, free.is_some(), || {
            let number = first_end.map_or(rest[0], |(_, number)| number);
            format!("transaction {number} must follow {:?}, and cannot", earlier[number])
        });
        rest.remove(free.unwrap_or_default());
    }
}
