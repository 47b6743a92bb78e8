//! DEBUG subcommands for keys: show internals, create many keys.

use std::fmt::Write as _;

use base::{Slot, key_slot};
use cluster::Owner;
use commands::{Args, CommandResult, Error, error, idle_seconds};
use store::types::List;
use store::types::list::NodeRef;
use store::{DbIndex, EntryRef, Keyspace};

use crate::client::call::Call;
use crate::core::Core;
use crate::keyspace::Data;
use crate::writes::in_database;

const BAD_THRESHOLD: Error =
    Error::new("ERR argument must be a memory value bigger than 1 and smaller than 4gb");

const NO_SUCH_DB: Error = Error::new("ERR Out of range database");

/// The entry of `key`. The core need not serve its slot, and the key may be expired.
fn entry<'a>(data: &'a Data, db: DbIndex, key: &[u8]) -> Result<EntryRef<'a>, Error> {
    data.keys().get_in(db, key_slot(key), key).ok_or(error::NO_SUCH_KEY)
}

/// DEBUG OBJECT key [fast]
pub fn object(core: &Core, call: &mut Call<'_>) -> CommandResult {
    let entry = entry(&core.data, call.client.db(), call.args[2])?;
    let (clock, settings, fast) = (entry.clock(), core.data.settings(), call.args.is(3, "fast"));
    // A key is stored in the allocation of its value, so its address changes when the value moves.
    let mut text =
        format!("Value at:{:p} refcount:1 encoding:{}", entry.key().as_ptr(), entry.encoding_name(),);
    if !fast {
        let len = rdb::dump::encoded_len(settings.family, entry, settings.compress_dumps);
        let _ = write!(text, " serializedlength:{len}");
    }
    let _ = write!(text, " lru:{clock} lru_seconds_idle:{}", idle_seconds(clock, core.env.now_ms()));
    if let (Some(list), "quicklist") = (entry.get::<List>(), entry.encoding_name()) {
        describe_quicklist(&mut text, list, &core.data, fast);
    }
    call.client.reply_mut().simple(&text);
    Ok(())
}

fn describe_quicklist(text: &mut String, list: &List, data: &Data, fast: bool) {
    let nodes = list.nodes().len();
    let limits = &data.settings().limits;
    let _ = write!(
        text,
        " ql_nodes:{nodes} ql_avg_node:{:.2} ql_listpack_max:{} ql_compressed:{}",
        list.len() as f64 / nodes.max(1) as f64,
        limits.list_max_listpack_size,
        u8::from(limits.list_compress_depth != 0)
    );
    if !fast {
        let size = |node| match node {
            NodeRef::Packed(listpack) => listpack.byte_len(),
            NodeRef::Compressed(pressed) => pressed.uncompressed_len(),
            NodeRef::Plain(value) => value.len(),
        };
        let _ = write!(text, " ql_uncompressed_size:{}", list.nodes().map(size).sum::<usize>());
    }
}

/// DEBUG HTSTATS db [full]
pub fn table_stats(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let db =
        core.data.settings().database(call.client.origin(), call.args.integer(2)?).map_err(|_| NO_SUCH_DB)?;
    let text = in_database(core, db, |core| describe_tables(core.data.keys()));
    call.client.reply_mut().verbatim("txt", &text);
    Ok(())
}

fn describe_tables(keys: &Keyspace) -> String {
    let used = Slot::all().filter(|slot| keys.slot_len(*slot) > 0).count();
    format!(
        "[Dictionary HT]\n tables in use, one a slot: {used}\n number of elements: {}\n bytes of tables: {}\n\
         [Expires HT]\n number of elements: {}\n",
        keys.len(),
        keys.table_bytes(),
        keys.expires_len()
    )
}

/// DEBUG POPULATE count [prefix] [size]: creates keys with the values `value:0`, `value:1`, ... With `size`, values are
/// cut or padded with zero bytes.
///
/// Only WATCH notices the new keys: they are not propagated, and no notifications are sent. If the command runs on all
/// cores, each core creates the keys of its own slots.
pub fn populate(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let args = call.args;
    let count = not_negative(args, 2)?;
    let prefix = args.get(3).copied().unwrap_or(b"key");
    let size = if args.len() > 4 { not_negative(args, 4)? } else { 0 };
    if size > core.data.settings().string_max as u64 {
        return Err(error::STRING_TOO_LONG);
    }
    for number in 0..count {
        let key = [prefix, format!(":{number}").as_bytes()].concat();
        if call.part.is_some() && core.cluster.owner(key_slot(&key)) != Owner::Me {
            continue;
        }
        let mut value = format!("value:{number}").into_bytes();
        if size > 0 {
            value.resize(size as usize, 0);
        }
        in_database(core, call.client.db(), |core| {
            core.data.populate(&core.env, &mut core.watch, &key, &value)
        });
    }
    core.propagation.journal_mut().set_diverged(true);
    call.client.reply_mut().ok();
    Ok(())
}

fn not_negative(args: &Args<'_>, index: usize) -> Result<u64, Error> {
    args.integer(index).ok().and_then(|number| u64::try_from(number).ok()).ok_or(error::NOT_POSITIVE)
}

/// Parses a number of bytes with an optional unit: `1b`, `8kb`, `1g`.
fn parse_memory(text: &str) -> Option<u64> {
    let digits = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let unit: u64 = match text[digits.len()..].to_ascii_lowercase().as_str() {
        "" | "b" => 1,
        "k" => 1000,
        "kb" => 1 << 10,
        "m" => 1_000_000,
        "mb" => 1 << 20,
        "g" => 1_000_000_000,
        "gb" => 1 << 30,
        _ => return None,
    };
    digits.parse::<u64>().ok()?.checked_mul(unit)
}

/// Maximum for `quicklist-packed-threshold`: an element must fit into a listpack, which is limited to 4 GiB.
const THRESHOLD_MAX: u64 = (4 << 30) - (1 << 20);

/// DEBUG QUICKLIST-PACKED-THRESHOLD size
pub fn packed_threshold(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let bytes = std::str::from_utf8(call.args[2]).ok().and_then(parse_memory);
    let bytes = bytes.filter(|bytes| *bytes <= THRESHOLD_MAX).ok_or(BAD_THRESHOLD)?;
    core.data.set_packed_threshold(bytes as usize);
    call.client.reply_mut().ok();
    Ok(())
}
