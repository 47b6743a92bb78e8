//! Describes the changes of followed keys (`outbox`) as commands for the target.
//!
//! These are the commands that a replica gets. But of all other keys the target may have an old value or none, so a
//! command must depend on nothing but the followed key. A change that cannot be described like that has the key sent
//! again. Such commands replace the whole value anyway, as SET and SUNIONSTORE do.

use base::key_slot;
use bytes::Bytes;
use commands::table::{CommandRef, Group};
use commands::{Args, Effects};
use smallvec::SmallVec;
use store::types::list::Side;
use store::types::{List, Stream};
use store::{Databases, DbIndex};

use crate::migration::atomic::outbox::{Key, Outbox, Peer};

/// Describes what the command `args` has just done in the selected database.
pub fn describe_command(outbox: &mut Outbox, keys: &Databases, args: &Args<'_>, effects: &Effects) {
    let mut changes = Changes { outbox, keys, db: keys.selected(), described: SmallVec::new() };
    match &effects.propagate {
        Some(commands) => {
            commands.iter().for_each(|words| changes.add(&Vec::from_iter(words.iter().map(|word| &word[..]))))
        }
        None if effects.dirty > 0 => changes.add(args),
        None => {}
    }
    for touch in effects.touched.iter().filter(|touch| touch.modified) {
        changes.check((touch.db.unwrap_or(changes.db), touch.key.clone()));
    }
}

/// Describes the expiry or the eviction of a key or of fields in the selected database. Replicas get `words` for it.
pub fn describe_deletion(outbox: &mut Outbox, keys: &Databases, words: &[&[u8]]) {
    Changes { outbox, keys, db: keys.selected(), described: SmallVec::new() }.add(words);
}

/// The changes of one command.
struct Changes<'a> {
    outbox: &'a mut Outbox,
    keys: &'a Databases,
    db: DbIndex,
    /// The followed keys for which a command was queued.
    described: SmallVec<[Key; 2]>,
}

impl Changes<'_> {
    fn key(&self, name: &[u8]) -> Key {
        (self.db, Bytes::copy_from_slice(name))
    }

    /// Takes a command for replicas.
    fn add(&mut self, words: &[&[u8]]) {
        let args = Args::new(words);
        let Ok(command) = CommandRef::resolve_trusted(&args) else { return };
        let side = |at: usize| if args.is(at, "left") { Side::Front } else { Side::Back };
        let mut places = SmallVec::<[usize; 2]>::new();
        let _ = command.each_key(&args, &mut |at| places.push(at));
        match (command.name, words, &places[..]) {
            ("lmove", [_, from, to, ..], _) => self.move_element((from, side(3)), (to, side(4))),
            ("rpoplpush", [_, from, to], _) => self.move_element((from, Side::Back), (to, Side::Front)),
            ("smove", [_, from, to, member], _) => {
                self.queue(from, &[b"SREM", from, member]);
                self.queue(to, &[b"SADD", to, member]);
            }
            ("rename" | "renamenx", [_, from, to], _) if self.can_rename(from, to) => {
                self.outbox.rename(self.key(from), self.key(to));
                self.described.push(self.key(to));
            }
            // Valkey and Redis 8.4 have no idempotent producers. Redis skips a command that it does not know.
            ("xadd", [_, key, b"IDMP", producer, name, rest @ ..], _)
                if self.outbox.peer() != Peer::Ringmaster =>
            {
                self.add(&[&[b"XADD", *key], rest].concat());
                let stream = self.keys.get(key_slot(key), key).and_then(|entry| entry.get::<Stream>());
                if let Some(stream) = stream.filter(|_| self.outbox.peer() == Peer::Redis) {
                    let id = stream.log.counters().last_id.to_string();
                    self.queue(key, &[b"XIDMPRECORD", key, producer, name, id.as_bytes()]);
                }
            }
            (_, _, [at]) if edits_value(command) && !may_refuse(self.outbox.peer(), command, &args) => {
                self.queue(words[*at], words)
            }
            _ => _ = command.each_written_key(&args, &mut |at| self.send_again(self.key(words[at]))),
        }
    }

    fn can_rename(&self, from: &[u8], to: &[u8]) -> bool {
        from != to && key_slot(from) == key_slot(to) && self.outbox.follows(&self.key(from))
    }

    /// The push comes first, so that a list which is rotated does not vanish with its time to live.
    fn move_element(&mut self, (from, popped): (&[u8], Side), (to, pushed): (&[u8], Side)) {
        let keys = self.keys;
        if let Some(list) = keys.get(key_slot(to), to).and_then(|entry| entry.get::<List>()) {
            let push = if pushed == Side::Front { b"LPUSH" } else { b"RPUSH" };
            list.for_each(pushed, 0, 1, |element| self.queue(to, &[push, to, &element.to_vec()]));
        }
        self.queue(from, &[if popped == Side::Front { b"LPOP" } else { b"RPOP" }, from]);
    }

    /// Queues `words` if their key is followed.
    fn queue(&mut self, key: &[u8], words: &[&[u8]]) {
        let key = self.key(key);
        if self.outbox.follows(&key) {
            self.outbox.add_change(self.db, words);
            self.described.push(key);
        }
    }

    /// Makes sure that the target learns of the change of `key`.
    fn check(&mut self, key: Key) {
        if !self.described.contains(&key) {
            self.send_again(key);
        }
    }

    fn send_again(&mut self, key: Key) {
        if self.outbox.follows(&key) {
            self.outbox.send_again(key);
        }
    }
}

/// Whether a command on a single key changes only a part of it.
fn edits_value(command: CommandRef) -> bool {
    use Group::{Bitmap, Geo, Hash, Json, List, Set, SortedSet, Stream};
    matches!(command.group, Bitmap | Geo | Hash | Json | List | Set | SortedSet | Stream)
        || matches!(command.name, "append" | "setrange" | "pexpireat" | "persist")
}

/// Whether `peer` may refuse such a command. A field that is named like an option only costs time.
fn may_refuse(peer: Peer, command: CommandRef, args: &Args<'_>) -> bool {
    /// The last expiry time of a hash field in Redis, unix ms.
    const REDIS_FIELD_TIME_MAX: i64 = (1 << 46) - 1;
    match (peer, command.name) {
        (Peer::Ringmaster, _) => false,
        (Peer::Valkey, "xadd" | "xtrim") => {
            (2..args.len()).any(|at| args.is(at, "delref") || args.is(at, "acked"))
        }
        (Peer::Redis, "hsetex") => {
            args.is(2, "pxat") && args.integer(3).is_ok_and(|at| at > REDIS_FIELD_TIME_MAX)
        }
        // Its paths may differ from ours.
        _ if command.group == Group::Json => true,
        (_, name) => matches!(name, "xnack" | "xcfgset" | "xidmprecord"),
    }
}
