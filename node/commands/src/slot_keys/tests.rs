//! Checks that the keys declared by a row of the command table are those that its handler uses. Permissions, slots,
//! COMMAND GETKEYS and the ingress rely on the table.
//!
//! Random requests of each command run on keys of each type. The keys are named like options, and options are repeated.
//! If the table and the handler parse a request differently, one of them then finds a key that the other does not.

use std::collections::BTreeSet;

use base::{Random, Slot, key_slot};
use resp::{Proto, Reply};
use store::{Databases, LazyFreeQueue};

use crate::table::{self, Command, CommandRef, KeyFlags, Run};
use crate::{Args, Ctx, Db, Effects, Settings};

const NOW: u64 = 1_700_000_000_000;
/// Number of requests per command.
const REQUESTS: usize = 60;

/// Keys named like options and like numbers.
const KEYS: &[&str] =
    &["a", "1", "2", "by", "count", "get", "group", "limit", "store", "storedist", "streams"];

/// The syntax of commands that need more than keys and numbers. `k` is a key, `n` a count followed by that many keys,
/// and each `/` starts an option.
const SYNTAX: &[&str] = &[
    "bitfield k / get u4 1 / set u4 1 1 / overflow fail / incrby u4 1 1",
    "bitfield_ro k / get u4 1",
    "bitop and k k / k",
    "bitop not k k",
    "copy k k / replace / db 0",
    "del k / k",
    "msetex 2 k 1 k 1 / keepttl",
    "xackdel k g ids 1 1 / acked",
    "xcfgset k idmp-maxsize 1",
    "xdelex k ids 1 1 / delref",
    "xidmprecord k 1 1 1-1",
    "xnack k g fail ids 1 1 / force",
    "exists k / k",
    "touch k / k",
    "unlink k / k",
    "expire k 1 / nx / xx / gt / lt",
    "geoadd k 1 1 1 / 1 1 2",
    "geodist k 1 2 / km",
    "georadius k 1 1 9 km / store k / storedist k / count 1 / any / asc / desc / withdist",
    "georadius_ro k 1 1 9 km / count 1 / asc / withdist / store k",
    "georadiusbymember k 1 9 km / store k / storedist k / count 1 / any / asc / desc / withdist",
    "georadiusbymember_ro k 1 9 km / count 1 / asc / withdist / store k",
    "geosearch k frommember 1 byradius 9 km / count 1 / asc / withdist / fromlonlat 1 1",
    "geosearchstore k k frommember 1 byradius 9 km / count 1 / asc / storedist",
    "hexpire k 100 fields 1 1",
    "hexpireat k 1900000000 fields 1 1",
    "hpexpire k 100 fields 1 1",
    "hpexpireat k 1900000000000 fields 1 1",
    "hexpiretime k fields 1 1",
    "hpexpiretime k fields 1 1",
    "httl k fields 1 1",
    "hpttl k fields 1 1",
    "hpersist k fields 1 1",
    "hgetdel k fields 1 1",
    "hgetex k fields 1 1",
    "hgetex k persist fields 1 1",
    "hsetex k fields 1 1 1",
    "hsetex k fnx fields 1 1 1",
    "hscan k 0 / count 1 / match k",
    "sscan k 0 / count 1 / match k",
    "zscan k 0 / count 1 / match k",
    "pfcount k / k",
    "pfmerge k k / k",
    "pfdebug getreg k",
    "blmove k k left right 1",
    "lmove k k left right",
    "linsert k before 1 1",
    "blmpop 1 n left / count 1",
    "lmpop n right / count 1",
    "blpop k 1",
    "blpop k k 1",
    "brpop k k 1",
    "bzpopmin k k 1",
    "bzpopmax k k 1",
    "bzmpop 1 n min / count 1",
    "zmpop n max / count 1",
    "restore k 0 payload / replace / idletime 1",
    "restore-asking k 0 payload / replace / idletime 1",
    "sort k store k store k",
    "sort k / store k / by k / get # / limit 0 1 / asc / desc / alpha",
    "sort_ro k / store k / by k / get # / limit 0 1 / asc / desc / alpha",
    "sdiff k / k",
    "sdiffstore k k / k",
    "sinter k / k",
    "sinterstore k k / k",
    "sunion k / k",
    "sunionstore k k / k",
    "sintercard n / limit 1",
    "zdiff n / withscores",
    "zdiffstore k n",
    "zinter n / withscores / aggregate max / weights 1 1",
    "zinterstore k n / aggregate max / weights 1 1",
    "zunion n / withscores / aggregate max / weights 1 1",
    "zunionstore k n / aggregate max / weights 1 1",
    "zintercard n / limit 1",
    "zadd k 1 1 / 1 2",
    "zlexcount k - +",
    "zrange k 0 -1 / rev / withscores",
    "zrange k 0 1 byscore / limit 0 1",
    "zrangestore k k 0 -1 / rev",
    "zrangebylex k - + / limit 0 1",
    "zrevrangebylex k + - / limit 0 1",
    "zremrangebylex k - +",
    "xadd k * 1 1",
    "xadd k nomkstream maxlen 1 * 1 1",
    "xautoclaim k g 1 0 0 / count 1 / justid",
    "xclaim k g 1 0 1-1 / force / justid",
    "xpending k g",
    "xrange k - + / count 1",
    "xrevrange k + - / count 1",
    "xread streams k 0",
    "xread streams k k 0 0",
    "xread count 1 streams k k 0 0",
    "xread block 1 count 1 streams k 9",
    "xreadgroup group g k streams k >",
    "xreadgroup count 1 group g k noack streams k k > >",
    "xreadgroup block 1 group g k count 1 streams k 0",
    "xsetid k 9-9",
    "xtrim k maxlen 1",
    "xgroup create k 1 0 / mkstream",
    "xgroup create k k 0 / mkstream",
    "xgroup createconsumer k g 1",
    "xgroup delconsumer k g 1",
    "xgroup setid k g 0",
    "xinfo stream k / full",
    "xinfo consumers k g",
    "xack k g 1-1",
    "mget k / k",
    "mset k 1 / k 1",
    "msetnx k 1 / k 1",
    "lcs k k / len / idx",
    "set k 1 / get / nx / xx / ex 1 / keepttl",
    "getex k / ex 1 / persist",
    "incrbyfloat k 1",
    "json.arrappend k $ 1",
    "json.arrindex k $ 1",
    "json.arrinsert k $ 0 1",
    "json.arrtrim k $ 0 0",
    "json.merge k $ 1",
    "json.mget k k $",
    "json.mset k $ 1 / k $ 2",
    "json.numincrby k $[0] 1",
    "json.nummultby k $[0] 2",
    "json.numpowby k $[0] 2",
    "json.set k $ 1 / nx",
    "json.strappend k $[1] \"x\"",
    "json.toggle k $[2]",
];

/// Commands that always fail in a cluster.
const NEVER_SUCCEED: &[&str] = &["move"];
/// Commands that may change the encoding of a HyperLogLog, but not its contents.
const KEEP_OTHERWISE: &[&str] = &["pfcount", "pfdebug"];

/// For each type, the requests that create a key of that type.
const TYPES: &[(&str, &[&str])] = &[
    ("none", &[]),
    ("string", &["set k 1"]),
    ("hyperloglog", &["pfadd k 1"]),
    ("list", &["rpush k 1 2"]),
    ("set", &["sadd k 1 2"]),
    ("sorted set", &["geoadd k 1 1 1 1.01 1 2"]),
    ("hash", &["hset k 1 1 2 2"]),
    ("document", &[r#"json.set k $ [2,"s",true]"#]),
    ("stream", &["xadd k 1-1 1 1", "xgroup create k g 0", "xgroup create k streams 0"]),
];

type Words = Vec<Vec<u8>>;
type Names = BTreeSet<Vec<u8>>;

/// What a request did.
#[derive(Default)]
struct Seen {
    /// The keys that the handler looked up or stored.
    used: Names,
    /// The keys that it reported as changed.
    changed: Names,
    succeeded: bool,
    reply: Vec<u8>,
}

/// One slot for all keys, as if they had the same hash tag.
fn slot() -> Slot {
    key_slot(b"tag")
}

/// Runs a request on `keyspace`.
fn run(keyspace: &mut Databases, words: &Words, reads_every_key: bool) -> Seen {
    let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
    let args = Args::new(&words);
    let Ok(found) = CommandRef::resolve(&args) else { return Seen::default() };
    let Run::Data(handler) = found.command.run else { panic!("{} is no data command", found.full_name()) };
    let (mut reply, mut garbage, settings) =
        (Reply::new(Proto::Resp2), LazyFreeQueue::new(), Settings::default());
    let mut effects = Effects { listening: true, recording: true, ..Effects::default() };
    let db = Db::new(keyspace, Some(slot()), NOW, &mut effects, &mut garbage, &settings);
    let mut ctx = Ctx {
        db,
        reply: &mut reply,
        settings: &settings,
        random: &mut Random::new(1),
        may_block: true,
        origin: crate::Origin::Node,
        reads_every_key,
        may_offload_decode: false,
        decoded: &mut None,
    };
    let succeeded = handler(&mut ctx, &args).is_ok();
    let mut used = Names::from_iter(ctx.db.keys.used());
    used.extend(effects.block.into_iter().flat_map(|block| block.keys).map(|key| key.to_vec()));
    let changed =
        effects.touched.iter().filter(|touch| touch.modified).map(|touch| touch.key.to_vec()).collect();
    Seen { used, changed, succeeded, reply: reply.as_plain().unwrap_or_default().to_vec() }
}

fn a_key(random: &mut Random) -> Vec<u8> {
    KEYS[random.below(KEYS.len() as u64) as usize].as_bytes().to_vec()
}

/// Expands a piece of the syntax into arguments.
fn expand(text: &str, payload: &[u8], random: &mut Random) -> Words {
    let mut words = Words::new();
    for word in text.split_whitespace() {
        match word {
            "k" => words.push(a_key(random)),
            "n" => {
                let count = 1 + random.below(3);
                words.push(count.to_string().into_bytes());
                (0..count).for_each(|_| words.push(a_key(random)));
            }
            "payload" => words.push(payload.to_vec()),
            word => words.push(word.as_bytes().to_vec()),
        }
    }
    words
}

/// A random request of `syntax`, with any of its options, in any order and number.
fn request(syntax: &str, payload: &[u8], random: &mut Random) -> Words {
    let mut parts = syntax.split('/');
    let mut words = expand(parts.next().unwrap_or_default(), payload, random);
    let options: Vec<&str> = parts.collect();
    if !options.is_empty() {
        for _ in 0..random.below(5) {
            words.extend(expand(options[random.below(options.len() as u64) as usize], payload, random));
        }
    }
    words
}

/// The syntax of a command that is not in [`SYNTAX`]: keys where the table declares them, otherwise numbers.
fn plain_syntax(found: CommandRef) -> String {
    let count = found.command.arity.unsigned_abs() as usize;
    let name = found.full_name().replace('|', " ");
    let named = name.split(' ').count();
    let words: Vec<&str> = (0..count).map(|_| "1").collect();
    let mut syntax: Vec<String> = vec![name];
    let args: Vec<&[u8]> = words.iter().map(|word| word.as_bytes()).collect();
    let mut keys = BTreeSet::new();
    let _ = found.command.each_key(&Args::new(&args), &mut |index| {
        keys.insert(index);
    });
    syntax.extend((named..count).map(|index| if keys.contains(&index) { "k" } else { "1" }.to_owned()));
    syntax.join(" ")
}

/// The keys that the table declares for a request, and those of them that it may change.
fn declared(command: &Command, words: &Words) -> (Names, Names) {
    let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
    let (mut all, mut changed) = (Names::new(), Names::new());
    let known = command.each_key_use(&Args::new(&words), &mut |index, flags: KeyFlags| {
        all.insert(words[index].to_vec());
        if flags & (table::INSERT | table::UPDATE | table::DELETE) != 0 {
            changed.insert(words[index].to_vec());
        }
    });
    // If the number of keys is invalid, the declared keys are not used.
    if known.is_ok() { (all, changed) } else { Default::default() }
}

/// Creates all keys that occur in `words`, with values of one type, and deletes all others.
fn fill(keyspace: &mut Databases, setup: &[&str], words: &Words) {
    drop(keyspace.take_slot(slot()));
    let keys = KEYS.iter().filter(|key| words.iter().any(|word| word == key.as_bytes()));
    for (key, line) in keys.flat_map(|key| setup.iter().map(move |line| (key, line))) {
        let word = |word: &str| if word == "k" { key.as_bytes().to_vec() } else { word.as_bytes().to_vec() };
        assert!(run(keyspace, &line.split(' ').map(word).collect(), true).succeeded, "{line}");
    }
}

/// Runs random requests of `found`. Returns whether any succeeded, or an error that describes a difference to the
/// table.
fn check(
    found: CommandRef,
    syntax: &str,
    payload: &[u8],
    keyspace: &mut Databases,
    random: &mut Random,
) -> Result<bool, String> {
    let mut succeeded = false;
    for _ in 0..REQUESTS {
        let words = request(syntax, payload, random);
        let text = words.iter().map(|word| word.escape_ascii().to_string()).collect::<Vec<_>>().join(" ");
        let (all, may_change) = declared(found.command, &words);
        let reads_every_key = random.below(2) == 0;
        let reads_unnamed = reads_every_key && found.command.reads_unnamed_keys();
        let (mut used, mut any) = (Names::new(), false);
        for (name, setup) in TYPES {
            fill(keyspace, setup, &words);
            let seen = run(keyspace, &words, reads_every_key);
            let unknown = |keys: &Names, known: &Names| {
                keys.difference(known).next().map(|key| key.escape_ascii().to_string())
            };
            if let Some(key) = unknown(&seen.used, &all).filter(|_| !reads_unnamed) {
                return Err(format!("{text}: uses {key:?}, which is not declared (on keys of type {name})"));
            }
            let is_change = !KEEP_OTHERWISE.contains(&found.command.name);
            if let Some(key) = unknown(&seen.changed, &may_change).filter(|_| is_change) {
                return Err(format!(
                    "{text}: changes {key:?}, which is not declared so (on keys of type {name})"
                ));
            }
            any |= seen.succeeded;
            used.extend(seen.used);
        }
        if let Some(key) = all.difference(&used).next().filter(|_| any) {
            return Err(format!("{text}: declares {:?} and never uses it", key.escape_ascii().to_string()));
        }
        succeeded |= any;
    }
    Ok(succeeded)
}

#[test]
fn handlers_use_the_keys_that_their_rows_declare() {
    let (mut random, mut keyspace) = (Random::new(1), Databases::new());
    let words = vec![b"dump".to_vec(), b"a".to_vec()];
    fill(&mut keyspace, &["set k 1"], &words);
    let dump = run(&mut keyspace, &words, true).reply;
    let start = dump.iter().position(|byte| *byte == b'\n').unwrap() + 1;
    let payload = &dump[start..dump.len() - 2];
    let mut wrong = Vec::new();
    for id in 0..table::row_count() {
        let found = CommandRef::by_id(id as u16).unwrap();
        let name = found.full_name().replace('|', " ");
        if !matches!(found.command.run, Run::Data(_)) || found.command.keys.is_empty() {
            continue;
        }
        let is_own = |line: &&str| line.strip_prefix(&name).is_some_and(|rest| rest.starts_with(' '));
        let mut lines: Vec<String> = SYNTAX.iter().copied().filter(is_own).map(str::to_owned).collect();
        if lines.is_empty() {
            lines.push(plain_syntax(found));
        }
        for line in lines {
            match check(found, &line, payload, &mut keyspace, &mut random) {
                Ok(true) => {}
                Ok(false) if NEVER_SUCCEED.contains(&found.command.name) => {}
                Ok(false) => wrong.push(format!("{line}: no request of this syntax succeeds")),
                Err(text) => wrong.push(text),
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
