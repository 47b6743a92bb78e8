//! Verify mode: checks whether acknowledged writes are still present.
//!
//! Each value contains its key, the number of the request that wrote it, and a checksum. Every thread has its own keys
//! and stores the newest acknowledged write of each. Request numbers increase, so no clock is needed to compare writes.
//! A key has at most one write in flight, because two could be applied in either order. Reads during the run are
//! compared with the writes that were acknowledged before they were sent (stale, corrupt). After the run, every written
//! key is read back (lost, corrupt).
//!
//! A write without a reply (lost connection, timeout) may or may not have been applied. Both are correct, and it is
//! counted as unknown. A key is lost if its newest acknowledged write is gone. That is at most one loss per key, so
//! every lost write is counted only if there are enough keys that none is written twice (`--keys`).

use serde::{Deserialize, Serialize};

use crate::encode::push_digits;
use crate::random::mix;
use crate::reply::Reply;
use client::Value;

/// The start of every verifiable value.
const MAGIC: &str = "rmb1";

/// The findings of verify mode.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Findings {
    /// Acknowledged writes.
    pub acknowledged: u64,
    /// Acknowledged writes that `WAIT` confirmed on enough replicas.
    pub waited: u64,
    /// Writes without a reply, whose outcome is unknown.
    pub unknown: u64,
    /// Reads during the run that were checked.
    pub reads: u64,
    /// Reads that returned an older value than was acknowledged before they were sent.
    pub stale: u64,
    /// Damaged values or values of another key, during the run or after it.
    pub corrupt: u64,
    /// Keys read back after the run.
    pub checked: u64,
    /// Keys whose newest acknowledged write is gone.
    pub lost: u64,
    /// Lost keys whose write had been confirmed by `WAIT`.
    pub lost_waited: u64,
    /// Keys that could not be read back.
    pub unreadable: u64,
    /// Whether reads also went to replicas, which may lag behind.
    #[serde(default)]
    pub replicas_read: bool,
}

/// The state of the keys of one thread.
#[derive(Debug)]
pub struct Ledger {
    threads: u64,
    thread: u64,
    keys: Vec<Entry>,
    findings: Findings,
}

/// The state of a key. Values are request numbers plus one, so that zero means none.
#[derive(Debug, Clone, Copy, Default)]
pub struct Entry {
    acknowledged: u64,
    waited: u64,
    under_way: u64,
    tried: bool,
}

/// Appends the value that request `number` writes to `key`: text of at least `size` bytes.
pub fn write_value(key: u64, number: u64, size: usize, out: &mut Vec<u8>) {
    let start = out.len();
    out.extend_from_slice(MAGIC.as_bytes());
    for field in [key, number, checksum(key, number, size as u64), size as u64] {
        out.push(b':');
        push_digits(field, 1, out);
    }
    out.push(b':');
    let used = out.len() - start;
    // The padding also depends on the number, so that damage to it is detected.
    out.extend((used..size).map(|at| padding(number, at)));
}

fn padding(number: u64, at: usize) -> u8 {
    b'a' + (number.wrapping_add(at as u64) % 26) as u8
}

fn checksum(key: u64, number: u64, size: u64) -> u64 {
    mix(mix(mix(key) ^ number) ^ size)
}

/// The number of the request that wrote `value`. `None` if the value is damaged or belongs to another key.
fn read_value(key: u64, value: &[u8]) -> Option<u64> {
    let text = std::str::from_utf8(value).ok()?;
    let mut fields = text.splitn(6, ':');
    let is_ours = fields.next()? == MAGIC;
    let mut number = || fields.next()?.parse::<u64>().ok();
    let (found_key, written_by, sum, size) = (number()?, number()?, number()?, number()?);
    let rest = fields.next()?;
    let header = value.len() - rest.len();
    let intact = rest.bytes().enumerate().all(|(i, byte)| byte == padding(written_by, header + i));
    let whole = value.len() == header.max(usize::try_from(size).ok()?);
    let right = found_key == key && sum == checksum(key, written_by, size);
    (is_ours && intact && whole && right).then_some(written_by)
}

impl Ledger {
    /// Creates the ledger of `thread` for its share of `keys` keys.
    pub fn new(thread: usize, threads: usize, keys: u64) -> Ledger {
        let own = usize::try_from(keys / threads as u64).unwrap_or(usize::MAX);
        Ledger {
            threads: threads as u64,
            thread: thread as u64,
            keys: vec![Entry::default(); own],
            findings: Findings::default(),
        }
    }

    fn entry(&mut self, key: u64) -> &mut Entry {
        &mut self.keys[(key / self.threads) as usize]
    }

    /// Records that a write is about to be sent. Returns `false` if another write to this key is in flight.
    pub fn begin_write(&mut self, key: u64, number: u64) -> bool {
        let entry = self.entry(key);
        if entry.under_way != 0 {
            return false;
        }
        (entry.under_way, entry.tried) = (number + 1, true);
        true
    }

    /// The newest acknowledged write of `key`. A read that is sent now must return at least this one.
    pub fn newest_acknowledged(&mut self, key: u64) -> u64 {
        self.entry(key).acknowledged
    }

    /// Records that the server acknowledged a write.
    pub fn acknowledge(&mut self, key: u64, number: u64) {
        let entry = self.entry(key);
        (entry.acknowledged, entry.under_way) = (number + 1, 0);
        self.findings.acknowledged += 1;
    }

    /// Records that `WAIT` confirmed a write. Ignored if the write itself was refused, because its WAIT is sent anyway.
    pub fn confirm(&mut self, key: u64, number: u64) {
        let entry = self.entry(key);
        if entry.acknowledged == number + 1 {
            entry.waited = number + 1;
            self.findings.waited += 1;
        }
    }

    /// Records that a write failed. `unknown` means that it may have been applied.
    pub fn fail(&mut self, key: u64, unknown: bool) {
        self.entry(key).under_way = 0;
        self.findings.unknown += u64::from(unknown);
    }

    /// Checks the reply of a read. `floor` is the newest write that was acknowledged when it was sent.
    pub fn check_read(&mut self, key: u64, floor: u64, reply: &Reply) {
        let found = match reply {
            Reply::Value(value) => read_value(key, value).map(|number| number + 1),
            Reply::Nil => Some(0),
            _ => None,
        };
        self.findings.reads += 1;
        match found {
            None => self.findings.corrupt += 1,
            Some(number) => self.findings.stale += u64::from(number < floor),
        }
    }

    /// What was found during the run.
    pub fn findings(&self) -> &Findings {
        &self.findings
    }

    /// All keys with at least one attempted write.
    pub fn written(&self) -> impl Iterator<Item = (u64, Entry)> {
        let of = |(position, entry): (usize, &Entry)| (position as u64 * self.threads + self.thread, *entry);
        self.keys.iter().enumerate().map(of).filter(|(_, entry)| entry.tried)
    }
}

/// Compares the value that `key` has after the run with its entry.
pub fn judge(key: u64, entry: Entry, value: &Value, findings: &mut Findings) {
    findings.checked += 1;
    let found = match value {
        Value::Null => 0,
        Value::Bulk(bytes) => match read_value(key, bytes) {
            Some(number) => number + 1,
            None => {
                findings.corrupt += 1;
                return;
            }
        },
        _ => {
            findings.corrupt += 1;
            return;
        }
    };
    findings.lost += u64::from(found < entry.acknowledged);
    findings.lost_waited += u64::from(found < entry.waited);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn value(key: u64, number: u64, size: usize) -> Vec<u8> {
        let mut out = Vec::new();
        write_value(key, number, size, &mut out);
        out
    }

    #[test]
    fn values_carry_their_writer() {
        for size in [0, 10, 64, 5000] {
            assert_eq!(read_value(7, &value(7, 123, size)), Some(123), "size {size}");
            assert!(value(7, 123, size).len() >= size);
        }
        assert_eq!(read_value(8, &value(7, 123, 64)), None, "another key's value");
    }

    #[test]
    fn any_damage_shows() {
        let intact = value(7, 123, 100);
        for at in 0..intact.len() {
            let mut damaged = intact.clone();
            damaged[at] ^= 1;
            assert_eq!(read_value(7, &damaged), None, "byte {at}");
        }
        assert_eq!(read_value(7, &intact[..99]), None, "cut off");
    }

    #[test]
    fn a_ledger_tells_stale_from_fresh() {
        let mut ledger = Ledger::new(1, 2, 10);
        assert!(ledger.begin_write(3, 11) && !ledger.begin_write(3, 13));
        ledger.confirm(3, 11);
        ledger.acknowledge(3, 11);
        ledger.confirm(3, 11);
        assert_eq!(ledger.findings.waited, 1, "only what was applied");
        let floor = ledger.newest_acknowledged(3);
        ledger.check_read(3, floor, &Reply::Value(value(3, 11, 64)));
        assert_eq!(ledger.findings.stale, 0);
        ledger.check_read(3, floor, &Reply::Value(value(3, 9, 64)));
        ledger.check_read(3, floor, &Reply::Nil);
        ledger.check_read(3, floor, &Reply::Value(b"x".to_vec()));
        assert_eq!((ledger.findings.stale, ledger.findings.corrupt, ledger.findings.reads), (2, 1, 4));
        assert_eq!(ledger.written().map(|(key, _)| key).collect::<Vec<_>>(), [3]);
    }

    #[test]
    fn judging_what_is_left() {
        let entry = Entry { acknowledged: 12, waited: 8, under_way: 0, tried: true };
        let judged = |value: Value| {
            let mut findings = Findings::default();
            judge(7, entry, &value, &mut findings);
            (findings.lost, findings.lost_waited, findings.corrupt)
        };
        assert_eq!(judged(Value::Bulk(value(7, 11, 64))), (0, 0, 0));
        assert_eq!(judged(Value::Bulk(value(7, 20, 64))), (0, 0, 0), "a later write without an answer");
        assert_eq!(judged(Value::Bulk(value(7, 9, 64))), (1, 0, 0));
        assert_eq!(judged(Value::Null), (1, 1, 0));
        assert_eq!(judged(Value::Bulk(b"junk".to_vec())), (0, 0, 1));
    }
}
