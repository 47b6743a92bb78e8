//! What an export makes of the commands in the log of its core (`propagation::batch`).
//!
//! A command that edits a followed key (`outbox`) goes to the target as it was logged. Any other makes its keys dirty. The
//! target may have an old value of a dirty key, so a move between two keys is sent as its two halves.

use base::key_slot;
use commands::Args;
use commands::table::{CommandRef, Group};
use resp::Reply;
use smallvec::SmallVec;
use store::types::list::Side;
use store::types::{List, Stream};
use store::{Databases, DbIndex};

use crate::migration::atomic::outbox::{Outbox, Peer};
use crate::propagation::batch::words_of;

/// Takes the `record` of the command that has just changed `keys` in `db`.
pub fn read_record(outbox: &mut Outbox, keys: &Databases, db: DbIndex, record: &Reply) {
    let (words, peer) = (words_of(record), outbox.peer());
    let args = &Args::new(&words);
    let Ok(command) = CommandRef::resolve_trusted(args) else { return };
    let mut named = SmallVec::<&[u8], 2>::new();
    let _ = command.each_key(args, &mut |at| named.push(words[at]));
    let value = |key| keys.get_in(db, key_slot(key), key);
    let mut send = |words: &[&[u8]]| outbox.add_change(db, words[1], &encode(words));
    match (command.name, &words[1..]) {
        ("lmove" | "rpoplpush", [from, to, sides @ ..]) => {
            let (side, push) = if sides.is_empty() || args.is(4, "left") {
                (Side::Front, b"LPUSH")
            } else {
                (Side::Back, b"RPUSH")
            };
            // The push comes first, so that a list which is rotated does not vanish with its time to live.
            if let Some(list) = value(to).and_then(|entry| entry.get::<List>()) {
                list.for_each(side, 0, 1, |element| send(&[push, to, &element.to_vec()]));
            }
            send(&[if !sides.is_empty() && args.is(3, "left") { b"LPOP" } else { b"RPOP" }, from]);
        }
        ("smove", [from, to, member]) => {
            send(&[b"SREM", from, member]);
            send(&[b"SADD", to, member]);
        }
        ("rename" | "renamenx", [from, to]) => outbox.rename(db, from, to, &encode(&[b"RENAME", from, to])),
        // Valkey and Redis 8.4 have no idempotent producers. Redis skips a command that it does not know.
        ("xadd", [key, b"IDMP", producer, name, rest @ ..])
            if peer != Peer::Ringmaster && !may_refuse(peer, command, args) =>
        {
            send(&[&[b"XADD", *key], rest].concat());
            if let Some(stream) =
                value(key).and_then(|entry| entry.get::<Stream>()).filter(|_| peer == Peer::Redis)
            {
                send(&[
                    b"XIDMPRECORD",
                    key,
                    producer,
                    name,
                    stream.log.counters().last_id.to_string().as_bytes(),
                ]);
            }
        }
        _ if named.len() == 1 && edits_value(command) && !may_refuse(peer, command, args) => {
            outbox.add_change(db, named[0], record)
        }
        _ => _ = command.each_written_key(args, &mut |at| outbox.send_again(db, words[at])),
    }
    if let Some((other, key)) = commands::other_database(&command, args) {
        outbox.send_again(other as DbIndex, key);
    }
}

fn encode(words: &[&[u8]]) -> Reply {
    let mut record = Reply::default();
    record.array(words.len());
    words.iter().for_each(|word| record.bulk(word));
    record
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
