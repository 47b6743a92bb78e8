//! The definitions of indexes and aliases with their versions, in a form that processes can merge in any order.
//!
//! Each name has one entry, and of two entries the greater one stays. A drop is an entry too, a *tombstone*.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use crate::Command;

/// What the tombstones may take, with 256 bytes for each besides its name. The oldest go first.
const TOMBSTONE_BYTES: usize = 8 << 20;
const SIGNATURE: &[u8] = b"RMix0001";

/// Indexes and aliases have separate names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Index,
    Alias,
}

type Name = (Kind, Vec<u8>);

fn name_of(command: &Command) -> Name {
    (if command[0].starts_with(b"FT.ALIAS") { Kind::Alias } else { Kind::Index }, command[1].clone())
}

/// The command that undoes an FT.CREATE or an FT.ALIASADD.
pub fn removal_of(command: &Command) -> Command {
    let (kind, name) = name_of(command);
    vec![if kind == Kind::Alias { "FT.ALIASDEL" } else { "FT.DROPINDEX" }.into(), name]
}

/// The last change of a name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry {
    version: u64,
    /// When it was made, or 0.
    time_ms: u64,
    /// FT.CREATE or FT.ALIASADD, or the [`removal_of`] one.
    command: Command,
}

impl Entry {
    /// A definition of unknown age. Every change replaces it, and so does one that comes `with_slots` if it does not.
    pub fn undated(command: &Command, with_slots: bool) -> Entry {
        Entry { version: with_slots.into(), time_ms: 0, command: command.clone() }
    }

    fn is_live(&self) -> bool {
        self.command.len() > 2
    }

    fn tombstone_bytes(&self) -> usize {
        if self.is_live() { 0 } else { 256 + self.command[1].len() }
    }

    fn write(&self, out: &mut Vec<u8>) {
        out.extend(
            [self.version, self.time_ms, self.command.len() as u64].map(u64::to_le_bytes).as_flattened(),
        );
        for word in &self.command {
            out.extend((word.len() as u64).to_le_bytes());
            out.extend(word);
        }
    }

    fn read(bytes: &mut &[u8]) -> Option<Entry> {
        let (version, time_ms, count) = (number(bytes)?, number(bytes)?, number(bytes)?);
        let word = |_| number(bytes).and_then(|len| bytes.split_off(..len as usize)).map(<[u8]>::to_vec);
        let command: Command = (0..count).map(word).collect::<Option<_>>()?;
        let is_known = matches!(
            (&command.first()?[..], count),
            (b"FT.CREATE", 3..) | (b"FT.ALIASADD", 3) | (b"FT.DROPINDEX" | b"FT.ALIASDEL", 2)
        );
        (is_known && version < u64::MAX / 2).then_some(Entry { version, time_ms, command })
    }

    fn digest(&self) -> u64 {
        let mut bytes = Vec::new();
        self.write(&mut bytes);
        hash(&bytes)
    }
}

fn number(bytes: &mut &[u8]) -> Option<u64> {
    Some(u64::from_le_bytes(bytes.split_off(..8)?.try_into().ok()?))
}

/// It is the same in all processes and versions.
fn hash(bytes: &[u8]) -> u64 {
    bytes
        .iter()
        .fold(1, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29))
}

/// Some entries of a ledger.
pub struct Extract {
    /// That of the whole ledger.
    pub digest: u64,
    /// For [`Ledger::merge`].
    pub entries: Vec<Entry>,
}

impl Extract {
    /// Reads what [`Ledger::extract`] has written; `None` if it is damaged.
    pub fn read(bytes: &[u8]) -> Option<Extract> {
        let (body, sum) = bytes.split_last_chunk()?;
        let rest = &mut body.strip_prefix(SIGNATURE).filter(|_| hash(body).to_le_bytes() == *sum)?;
        let mut extract = Extract { digest: number(rest)?, entries: Vec::new() };
        while !rest.is_empty() {
            extract.entries.push(Entry::read(rest)?);
        }
        Some(extract)
    }
}

/// The entries of one process. It counts its changes, so that its readers can ask for those since a *position*.
#[derive(Default)]
pub struct Ledger {
    /// Each with the position after it.
    entries: BTreeMap<Name, (Entry, u64)>,
    position: u64,
    /// Tombstones up to this position may be gone.
    forgotten: u64,
    tombstone_bytes: usize,
    digest: u64,
}

impl Ledger {
    /// The position after the last change.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// Equal for ledgers with the same entries, and 0 for an empty one.
    pub fn digest(&self) -> u64 {
        self.digest
    }

    /// The entries after a position, for a file or another process.
    pub fn extract(&self, since: u64) -> Vec<u8> {
        let mut out = [SIGNATURE, &self.digest.to_le_bytes()].concat();
        self.entries.values().filter(|(_, at)| *at > since).for_each(|(entry, _)| entry.write(&mut out));
        out.extend(hash(&out).to_le_bytes());
        out
    }

    /// The entry of the index, if this is an alias.
    fn target_of(&self, entry: &Entry) -> Option<&(Entry, u64)> {
        crate::is_alias(&entry.command).then(|| self.entries.get(&(Kind::Index, entry.command[2].clone())))?
    }

    /// An alias may have been added while another process dropped its index.
    fn is_in_force(&self, entry: &Entry) -> bool {
        let has_target = || self.target_of(entry).is_some_and(|(index, _)| index.is_live());
        entry.is_live() && (!crate::is_alias(&entry.command) || has_target())
    }

    /// The commands that make all indexes, and then all aliases.
    pub fn commands(&self) -> Vec<Command> {
        let entries = self.entries.values().filter(|(entry, _)| self.is_in_force(entry));
        entries.map(|(entry, _)| entry.command.clone()).collect()
    }

    /// For each name that has changed after a position, the command that makes or removes it. `None` if that is too old.
    pub fn changes(&self, since: u64) -> Option<Vec<Command>> {
        let is_new =
            |(entry, at): &&(Entry, u64)| *at > since || self.target_of(entry).is_some_and(|it| it.1 > since);
        let command = |(entry, _): &(Entry, u64)| match self.is_in_force(entry) {
            true => entry.command.clone(),
            false => removal_of(&entry.command),
        };
        (since >= self.forgotten).then(|| self.entries.values().filter(is_new).map(command).collect())
    }

    /// Whether the name that this command makes is in use.
    pub fn has(&self, command: &Command) -> bool {
        self.entries.get(&name_of(command)).is_some_and(|(entry, _)| self.is_in_force(entry))
    }

    /// Takes the entries that are greater than its own.
    pub fn merge(&mut self, entries: impl IntoIterator<Item = Entry>) {
        for entry in entries {
            let name = name_of(&entry.command);
            if self.entries.get(&name).is_none_or(|(own, _)| entry > *own) {
                self.remove(&name);
                self.position += 1;
                self.digest ^= entry.digest();
                self.tombstone_bytes += entry.tombstone_bytes();
                self.entries.insert(name, (entry, self.position));
            }
        }
        if self.tombstone_bytes > TOMBSTONE_BYTES {
            self.forget_oldest_tombstones();
        }
    }

    fn remove(&mut self, name: &Name) -> Option<u64> {
        let (entry, position) = self.entries.remove(name)?;
        self.digest ^= entry.digest();
        self.tombstone_bytes -= entry.tombstone_bytes();
        Some(position)
    }

    /// All processes choose the same ones, so that their digests agree.
    fn forget_oldest_tombstones(&mut self) {
        let tombstones = self.entries.iter().filter(|(_, (entry, _))| !entry.is_live());
        let mut oldest = BinaryHeap::from_iter(
            tombstones.map(|(name, (entry, _))| Reverse((entry.time_ms, name, entry.tombstone_bytes()))),
        );
        let (mut left, mut names) = (self.tombstone_bytes, Vec::new());
        while left > TOMBSTONE_BYTES
            && let Some(Reverse((_, name, bytes))) = oldest.pop()
        {
            left -= bytes;
            names.push(name.clone());
        }
        for name in names {
            self.forgotten = self.forgotten.max(self.remove(&name).unwrap_or(0));
        }
    }

    /// Records a command that makes or removes a name. It replaces what this process knows, whatever the clocks say.
    pub fn record(&mut self, command: &Command, now_ms: u64) {
        let name = name_of(command);
        let old = self.entries.get(&name).map(|(entry, _)| entry);
        if old.is_some_and(|old| old.command == *command) {
            return;
        }
        let version = old.map_or(0, |old| old.version + 1).max(now_ms);
        let is_alteration = old.is_some_and(Entry::is_live) && command.len() > 2;
        if name.0 == Kind::Index && !is_alteration {
            let aliases = self.entries.range((Kind::Alias, Vec::new())..).map(|(_, (entry, _))| entry);
            self.merge(tombstones(aliases.filter(|alias| alias.command.get(2) == Some(&name.1)), now_ms));
        }
        self.merge([Entry { version, time_ms: now_ms, command: command.clone() }]);
    }

    /// Removes all names but those that these commands make.
    pub fn keep_only(&mut self, commands: &[Command], now_ms: u64) {
        let kept = BTreeSet::from_iter(commands.iter().map(name_of));
        let others = self.entries.iter().filter(|(name, _)| !kept.contains(*name));
        self.merge(tombstones(others.map(|(_, (entry, _))| entry), now_ms));
    }

    /// Drops the tombstones, and makes the rest [`Entry::undated`].
    pub fn forget_history(&mut self, with_slots: bool) {
        if !self.entries.is_empty() {
            let (commands, position) = (self.commands(), self.position + 1);
            *self = Ledger { position, forgotten: position, ..Ledger::default() };
            self.merge(commands.iter().map(|command| Entry::undated(command, with_slots)));
        }
    }
}

/// They remove just these versions. A client that flushes all masters may create the next one before they have spread.
fn tombstones<'a>(entries: impl Iterator<Item = &'a Entry>, time_ms: u64) -> Vec<Entry> {
    let tombstone =
        |old: &Entry| Entry { version: old.version + 1, time_ms, command: removal_of(&old.command) };
    entries.filter(|entry| entry.is_live()).map(tombstone).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Command {
        line.split(' ').map(Vec::from).collect()
    }

    fn entries(ledger: &Ledger) -> Vec<Entry> {
        Extract::read(&ledger.extract(0)).unwrap().entries
    }

    #[test]
    fn ledgers_agree_after_any_changes_and_exchanges_with_any_clocks() {
        let lines = [
            "FT.CREATE i a",
            "FT.CREATE i b",
            "FT.CREATE j a",
            "FT.DROPINDEX i",
            "FT.ALIASADD x i",
            "FT.ALIASDEL x",
        ];
        for seed in 0..100 {
            let (random, mut all) = (&mut base::Random::new(seed), <[Ledger; 3]>::default());
            for _ in 0..30 {
                let [one, other, step, now] = [3, 3, 9, 20].map(|limit| random.below(limit) as usize);
                let news = entries(&all[other]);
                match lines.get(step) {
                    Some(line) => all[one].record(&words(line), now as u64),
                    None if step == 6 => all[one].keep_only(&[], now as u64),
                    None => all[one].merge(news),
                }
                assert!(step > 2 || all[one].commands().contains(&words(lines[step])), "seed {seed}");
            }
            let news = Vec::from_iter(all.iter().flat_map(entries));
            all.iter_mut().for_each(|ledger| ledger.merge(news.clone()));
            assert!(all.iter().all(|ledger| ledger.extract(0) == all[0].extract(0)), "seed {seed}");
        }
    }

    #[test]
    fn a_late_flush_spares_the_next_index_of_that_name() {
        let ([mut one, mut other], create) = (<[Ledger; 2]>::default(), words("FT.CREATE i a"));
        one.record(&create, 10);
        other.merge(entries(&one));
        other.keep_only(&[], 99);
        one.keep_only(&[], 20);
        one.record(&create, 20);
        one.merge(entries(&other));
        assert_eq!(one.commands(), [create]);
    }

    #[test]
    fn only_the_newest_tombstones_are_kept() {
        let (mut ledger, create) = (Ledger::default(), |n| words(&format!("FT.CREATE {n:060000} a")));
        (10..160).for_each(|n| ledger.record(&removal_of(&create(n)), n));
        assert!(ledger.changes(0).is_none() && ledger.tombstone_bytes <= TOMBSTONE_BYTES);
        ledger.merge([10, 159].map(|n| Entry::undated(&create(n), true)));
        assert!(ledger.commands() == [create(10)]);
    }
}
