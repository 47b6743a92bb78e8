//! Puts the logs of the cores of a process into one order.
//!
//! Each core adds its records in the order of its own log. A transaction has a record on each of its cores, and leaves the
//! merge when all of these have come and nothing is left before them. Later records of those cores wait behind it. The
//! numbers of transactions rise in every log, so two of them never wait for each other.

use std::collections::VecDeque;

use smallvec::SmallVec;

/// What the records of one transaction have in common. It is known before any of them is written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ticket {
    /// Its number in the process, from 1.
    pub number: u64,
    /// The cores that log a record for it, even an empty one, in ascending order.
    pub cores: SmallVec<u16, 8>,
}

/// What a record waits for in other logs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Tie {
    /// Nothing.
    None,
    /// The other records of its transaction.
    With(Ticket),
    /// All records that have come and wait for a transaction up to this number. Its own core has logged these transactions.
    After(u64),
}

struct Record<T> {
    tie: Tie,
    /// Its place among all records that have come.
    arrival: u64,
    content: T,
}

impl<T> Record<T> {
    /// Of the first records of all logs, that with the lowest rank waits for none of the others.
    fn rank(&self) -> (u64, u64) {
        match &self.tie {
            Tie::None => (0, 0),
            Tie::With(ticket) => (ticket.number, 0),
            Tie::After(number) => (*number, self.arrival),
        }
    }
}

/// The records that wait.
pub struct Merge<T> {
    logs: Box<[VecDeque<Record<T>>]>,
    arrivals: u64,
    /// The number of records with [`Tie::After`].
    fences: usize,
}

impl<T> Merge<T> {
    /// For so many cores.
    pub fn new(cores: usize) -> Merge<T> {
        Merge { logs: (0..cores).map(|_| VecDeque::new()).collect(), arrivals: 0, fences: 0 }
    }

    /// Adds the next record of `core`. Calls `emit` for each transaction or single record that can leave now, with the
    /// content from each of its cores.
    pub fn push(&mut self, core: u16, tie: Tie, content: T, mut emit: impl FnMut(&mut [(u16, T)])) {
        self.arrivals += 1;
        self.fences += usize::from(matches!(tie, Tie::After(_)));
        self.logs[usize::from(core)].push_back(Record { tie, arrival: self.arrivals, content });
        let mut changed = SmallVec::<u16, 16>::from([core]);
        while let Some(cores) = self.next_ready(&mut changed) {
            let take = |core: &u16| Some((*core, self.logs[usize::from(*core)].pop_front()?.content));
            emit(&mut cores.iter().filter_map(take).collect::<SmallVec<_, 4>>());
            changed.extend(cores);
        }
    }

    /// The cores whose first records leave next. Only the logs that have `changed` can have become ready, or a fence.
    fn next_ready(&mut self, changed: &mut SmallVec<u16, 16>) -> Option<SmallVec<u16, 8>> {
        let first = |core: u16| self.logs[usize::from(core)].front();
        while let Some(core) = changed.pop() {
            let Some(record) = first(core) else { continue };
            let has_come = |other: &u16| first(*other).is_some_and(|other| other.rank() == record.rank());
            match &record.tie {
                Tie::None => return Some(SmallVec::from([core])),
                // Cores are woken in ascending order, so a missing one is most likely at the end.
                Tie::With(ticket) if ticket.cores.iter().rev().all(has_come) => {
                    return Some(ticket.cores.clone());
                }
                Tie::With(_) | Tie::After(_) => {}
            }
        }
        let cores = 0..if self.fences > 0 { self.logs.len() as u16 } else { 0 };
        let lowest = cores.filter_map(|core| Some((core, first(core)?))).min_by_key(|(_, one)| one.rank());
        let (core, _) = lowest.filter(|(_, record)| matches!(record.tie, Tie::After(_)))?;
        self.fences -= 1;
        Some(SmallVec::from([core]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(number: u64, cores: &[u16]) -> Tie {
        Tie::With(Ticket { number, cores: cores.into() })
    }

    /// What leaves after a record has come.
    fn push(merge: &mut Merge<char>, core: u16, tie: Tie, name: char) -> String {
        let mut left = Vec::new();
        merge.push(core, tie, name, |parts| left.push(String::from_iter(parts.iter().map(|part| part.1))));
        left.join(" ")
    }

    #[test]
    fn a_transaction_holds_back_only_what_follows_it_on_its_cores() {
        let merge = &mut Merge::new(4);
        assert_eq!(push(merge, 0, with(1, &[0, 1]), 'a'), "");
        assert_eq!(push(merge, 0, with(2, &[0, 2]), 'b'), "");
        assert_eq!(push(merge, 2, with(2, &[0, 2]), 'B'), "");
        assert_eq!(push(merge, 2, Tie::None, 'c'), "");
        assert_eq!(push(merge, 3, Tie::None, 'x'), "x");
        assert_eq!(push(merge, 1, Tie::None, 'y'), "y");
        assert_eq!(push(merge, 1, with(1, &[0, 1]), 'A'), "aA bB c");
        assert!(merge.logs.iter().all(VecDeque::is_empty));
    }

    #[test]
    fn the_writes_to_a_key_that_moves_twice_keep_their_order() {
        let merge = &mut Merge::new(4);
        push(merge, 2, with(1, &[2, 3]), 'a');
        push(merge, 2, Tie::None, '1');
        push(merge, 2, with(2, &[1, 2]), 'b');
        assert_eq!(push(merge, 1, Tie::After(1), '2'), "");
        assert_eq!(push(merge, 0, Tie::After(1), '3'), "");
        assert_eq!(push(merge, 3, with(1, &[2, 3]), 'A'), "aA 1 2 3");
        assert_eq!(push(merge, 1, with(2, &[1, 2]), 'B'), "Bb");
    }
}
