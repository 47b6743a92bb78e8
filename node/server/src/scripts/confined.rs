//! Which cores a script of the ingress needs.
//!
//! A script that has written cannot be undone, so that must be known beforehand. Its text proves it if every key of every
//! command that it calls is an element of KEYS (`scripting::outline`).
//!
//! The core of the client has the proof, and the owner of the keys runs the call. A function may be replaced on the way. So
//! a confined call takes a *warrant* along: the digest of the libraries, which for a function the owner's gate must show.

use base::{hash_tag, key_slot};
use commands::Args;
use commands::glob::pattern_slot;
use commands::table::{CommandRef, Run, ServerCommand};
use config::{Config, ParallelScripts};
use scripting::Flags;

use crate::scripts::Scripting;
use crate::scripts::prepare::{Code, has_sha, is_function};
use crate::scripts::reach::common_tag;
use crate::scripts::summary::{Name, Receivers, Source, Summary};

/// What is known of the keys of a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ScriptKeys {
    /// It uses only those that it declares, and ends soon. It is never suspended, so it runs like a command.
    Confined,
    /// It uses only those that it declares.
    Declared,
    /// It would be confined, but it has [`KnownCall::counted_channels`].
    Counting,
    /// Those that it declares share a hash tag, and `ingress-parallel-scripts` expects the others to have it too. It `counts`
    /// if it has such channels.
    Tagged {
        counts: bool,
    },
    /// It also uses keys that it does not declare, but that its text and its arguments name; see [`KnownCall::named_keys`].
    /// Those of another database count as such keys.
    Named,
    Unknown,
}

/// A script or function with its KEYS and ARGV.
pub struct KnownCall<'a> {
    code: Code,
    tables: [&'a [&'a [u8]]; 2],
}

impl KnownCall<'_> {
    /// The keys that are literals, elements of ARGV, or joined from these and KEYS.
    pub fn named_keys(&self) -> impl Iterator<Item = Name<'_>> {
        Summary::of(self.code.text()).named_keys(self.tables)
    }

    /// The known channels whose receivers it may count. It holds the cores of their subscribers, as a transaction does.
    pub fn counted_channels(&self) -> impl Iterator<Item = Name<'_>> {
        let channels = Summary::of(self.code.text()).counted_channels(self.tables[1]);
        channels.filter_map(|channel| channel.names(self.tables)).flatten()
    }

    /// Whether it looks for no keys by a pattern.
    pub fn needs_only_keys(&self) -> bool {
        Summary::of(self.code.text()).patterns.is_empty()
    }
}

impl Scripting {
    fn known_code(&self, command: CommandRef, args: &Args<'_>) -> Option<Code> {
        match command.run {
            Run::Server(ServerCommand::Eval | ServerCommand::EvalRo) => {
                self.engine.script_of_body(args[1]).map(Code::Script)
            }
            Run::Server(ServerCommand::Evalsha | ServerCommand::EvalshaRo) => {
                self.engine.script_of_sha(args[1]).map(Code::Script)
            }
            _ => self.engine.find_function(args[1]).map(Code::Function),
        }
    }

    /// Compiles the body of an EVAL, so that its first call is known like any other. Returns whether it is new.
    pub fn learn(&mut self, command: CommandRef, args: &Args<'_>) -> bool {
        matches!(command.run, Run::Server(ServerCommand::Eval | ServerCommand::EvalRo))
            && args.integer(2).is_ok_and(|keys| (0..=args.len() as i64 - 3).contains(&keys))
            && !self.engine.is_running()
            && self.engine.script_of_body(args[1]).is_none()
            && self.engine.load_script(args[1], false).is_ok()
    }

    /// The same for an EVALSHA whose script only siblings have.
    pub fn fetch(&mut self, command: CommandRef, args: &Args<'_>) -> bool {
        let text = || self.catalogs.iter().find_map(|catalog| catalog.text_of(args[1]));
        self.lacks_script(command, args)
            && text().is_some_and(|text| self.engine.load_script(&text, false).is_ok())
    }

    /// Keeps the script of a call from being evicted by those that are learned next.
    pub fn keep(&mut self, command: CommandRef, args: &Args<'_>) {
        if let Some(Code::Script(script)) = self.known_code(command, args) {
            self.engine.keep_script(&script);
        }
    }

    /// Whether a call is an EVALSHA of a script that this core does not have.
    pub fn lacks_script(&self, command: CommandRef, args: &Args<'_>) -> bool {
        has_sha(command) && !self.engine.is_running() && !self.has_all(&args[1..2])
    }

    /// Whether this core has the scripts with these digests.
    pub fn has_all(&self, shas: &[&[u8]]) -> bool {
        shas.iter().all(|sha| self.engine.script_of_sha(sha).is_some())
    }

    /// What this core knows of the keys of a call.
    pub fn keys_of(&self, config: &Config, command: CommandRef, args: &Args<'_>) -> ScriptKeys {
        let Some(code) = self.known_code(command, args) else { return ScriptKeys::Unknown };
        let (summary, config) = (Summary::of(code.text()), &config.ringmaster);
        let expects_tag =
            config.ingress_parallel_scripts == ParallelScripts::Tagged && !code.has(Flags::ALLOW_CROSS_SLOT);
        let [keys, argv] = keys_and_argv(args).unwrap_or_default();
        let has_only = |is_allowed: &dyn Fn(&[u8]) -> bool| {
            let allows = |source: &Source| match source {
                Source::Declared(_) => true,
                _ => source
                    .names([keys, argv])
                    .map_or(source.is_message(argv), |all| all.iter().all(|name| is_allowed(name))),
            };
            summary.patterns.is_empty() && summary.keys.iter().all(|(source, _)| allows(source))
        };
        // Some clients declare the keys, but have the script read them from ARGV.
        let declares_all = || !summary.selects && has_only(&|key| keys.contains(&key));
        let gets_keys = !keys.is_empty()
            || summary
                .keys
                .iter()
                .any(|(source, _)| matches!(source, Source::Element(_) | Source::Joined(_)));
        let counts = summary.receivers(argv) == Receivers::Held;
        // A client that subscribes on another core meanwhile is not counted, so that time must be short.
        let may_count = !counts || summary.ends_soon;
        match () {
            // One without keys that runs for long keeps all cores busy, as it does a standalone server.
            _ if !summary.stays_with_keys || !gets_keys && !summary.ends_soon => ScriptKeys::Unknown,
            _ if summary.is_confined() => ScriptKeys::Confined,
            _ if counts && !summary.names_counted_channels([keys, argv]) => ScriptKeys::Unknown,
            _ if may_count && declares_all() => {
                if counts {
                    ScriptKeys::Counting
                } else {
                    ScriptKeys::Declared
                }
            }
            _ if expects_tag && !self.strays.contains(code.name()) && has_one_tag(summary, keys, argv) => {
                ScriptKeys::Tagged { counts }
            }
            _ if may_count && has_only(&|_| true) => ScriptKeys::Named,
            _ => ScriptKeys::Unknown,
        }
    }

    /// A call with its script, if this core has that and the number of keys is right.
    pub fn known_call<'a>(&self, command: CommandRef, args: &'a Args<'_>) -> Option<KnownCall<'a>> {
        Some(KnownCall { code: self.known_code(command, args)?, tables: keys_and_argv(args)? })
    }

    /// The warrant of a call that runs as a confined one. It is the digest of the libraries in which a function is confined.
    pub fn warrant(&self, config: &Config, command: CommandRef, args: &Args<'_>) -> Option<u32> {
        let is_proof_used = config.ringmaster.ingress_parallel_scripts != ParallelScripts::Yes;
        let is_confined = Summary::of(self.known_code(command, args)?.text()).is_confined();
        (is_proof_used && is_confined).then(|| self.libraries_digest())
    }

    /// Whether a call with a warrant is that of a function which is not confined here.
    pub fn is_replaced(&self, command: CommandRef, args: &Args<'_>) -> bool {
        is_function(command)
            && self
                .engine
                .find_function(args[1])
                .is_some_and(|function| !Summary::of(&function.text).is_confined())
    }

    /// What stands for the libraries that this core runs. It must close its gate before that changes.
    #[inline]
    pub fn libraries_digest(&self) -> u32 {
        self.engine.libraries_digest()
    }
}

/// KEYS and ARGV of a call; `None` if its number of keys is wrong.
#[inline]
fn keys_and_argv<'a>(args: &'a Args<'_>) -> Option<[&'a [&'a [u8]]; 2]> {
    args[3..].split_at_checked(resp::parse_integer(args[2])?.try_into().ok()?).map(Into::into)
}

/// Whether all keys that a call or the text of its script names have one hash tag.
fn has_one_tag(summary: &Summary, keys: &[&[u8]], argv: &[&[u8]]) -> bool {
    let mut patterns = summary.patterns.iter().filter_map(|pattern| pattern.names([keys, argv])).flatten();
    // An empty argument stands for a key that this call does not need.
    let mut named = summary.named_keys([keys, argv]).filter(|key| !key.is_empty());
    common_tag(keys).is_some_and(|tag| named.all(|key| hash_tag(&key) == tag))
        && patterns.all(|pattern| pattern_slot(&pattern) == Some(key_slot(keys[0])))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::Core;

    #[test]
    fn a_script_is_confined_if_the_rows_of_its_commands_find_only_declared_keys() {
        let mut core = Core::for_test();
        for (arguments, expected) in [
            ("'SET', KEYS[1], unpack(ARGV)", true),
            ("'DEL', unpack(KEYS)", true),
            ("'MSET', KEYS[1], 'a', KEYS[1], 'b'", true),
            ("'TIME'", true),
            ("'CL.THROTTLE', 'other', ARGV[1]", true),
            ("'ZUNIONSTORE', KEYS[1], 2, KEYS[1], KEYS[2], 'WEIGHTS', ARGV[1], 1", true),
            ("'LMPOP', '1', KEYS[1], 'LEFT'", true),
            ("'SINTERCARD', #KEYS, unpack(KEYS)", true),
            ("'XREADGROUP', 'group', ARGV[1], ARGV[2], 'streams', KEYS[1], KEYS[2], '>', ARGV[3]", true),
            ("'XGROUP', 'create', KEYS[1], ARGV[1], '$'", true),
            ("'MEMORY', 'USAGE', KEYS[1]", true),
            ("'SORT', KEYS[1], 'ALPHA', 'LIMIT', 1, 2", true),
            ("'SORT', KEYS[1], 'BY', 'nosort', 'LIMIT', 0, ARGV[1], 'STORE', KEYS[2]", true),
            ("'GEORADIUS', KEYS[1], ARGV[1], ARGV[2], 5, 'km', 'COUNT', ARGV[3]", true),
            ("'GEORADIUSBYMEMBER', KEYS[1], ARGV[1], 5, 'km', 'STOREDIST', KEYS[2]", true),
            ("'JSON.MGET', KEYS[1], KEYS[2], '$'", true),
            ("'MSETNX', unpack(pairs)", true),
            ("'MSET', KEYS[1], 'a', unpack(pairs)", true),
            ("'HSET', KEYS[1], unpack(pairs)", true),
            ("'MSET', KEYS[1], unpack(pairs)", false),
            ("'MSETEX', unpack(pairs)", false),
            ("'DEL', unpack(pairs)", false),
            ("'JSON.MGET', KEYS[1], 'other', '$'", false),
            ("'DEL', KEYS[1], 'other'", false),
            ("'XINFO', 'GROUPS', ARGV[1]", false),
            ("'MEMORY', 'STATS'", false),
            ("'MEMORY', ARGV[1], KEYS[1]", false),
            ("'SORT', KEYS[1], 'STORE', 'other'", false),
            ("'SORT', KEYS[1], 'BY', ARGV[1]", false),
            ("'SORT', KEYS[1], 'STORE', KEYS[2], 'STORE', 'other'", false),
            ("'SORT', KEYS[1], 'GET', '#', 'GET', 'a*'", false),
            ("'SORT', KEYS[1], 'STORE', unpack(KEYS)", false),
            ("'SORT', KEYS[1], 'LIMIT', unpack(ARGV)", false),
            ("'GEORADIUS', KEYS[1], unpack(ARGV)", false),
            ("'GEORADIUS', KEYS[1], 0, 0, 1, 'm', ARGV[1], 'other'", false),
            ("'SORT', unpack(KEYS)", false),
            ("'ZUNION', 2, KEYS[1], 'WITHSCORES'", false),
            ("'ZUNION', ARGV[1], KEYS[1], 'WITHSCORES'", false),
            ("'ZUNION', 2, KEYS[1], unpack(ARGV)", false),
            ("'XREAD', ARGV[1], 'STREAMS', KEYS[1], 0", false),
            ("'XREAD', 'STREAMS', KEYS[1], 'other', 0, 0", false),
            ("'XREAD', 'STREAMS', KEYS[1], unpack(ARGV)", false),
            ("'GET', 'other'", false),
            ("'GET', 1", false),
            ("'SET', unpack(ARGV)", false),
            ("'DEL', KEYS[1], unpack(ARGV)", false),
            ("'MSET', KEYS[1], 'a', 'other', 'b'", false),
            ("'RENAME', KEYS[1], ARGV[1]", false),
            ("'ZUNIONSTORE', KEYS[1], 1, 'other'", false),
            ("'GEORADIUS', KEYS[1], 0, 0, 1, 'm', unpack(ARGV)", false),
            ("'SORT_RO', KEYS[1], 'BY', '*'", false),
            ("'DBSIZE'", false),
            ("'PUBLISH', KEYS[1], 'text'", false),
            ("ARGV[1], KEYS[1]", false),
        ] {
            let pairs = "local pairs = {} for _, k in ipairs(KEYS) do table.insert(pairs, k) table.insert(pairs, ARGV[1]) end";
            let body = format!("{pairs} return redis.call({arguments})");
            core.scripting.engine.load_script(body.as_bytes(), false).unwrap();
            let is_confined = |keys: &[u8]| {
                let words: [&[u8]; 5] = [b"EVAL", body.as_bytes(), keys, b"a", b"b"];
                let args = &Args::new(&words);
                core.scripting.warrant(core.env.config(), CommandRef::resolve(args).unwrap(), args).is_some()
            };
            assert_eq!((is_confined(b"1"), is_confined(b"2")), (expected, expected), "{body}");
        }
    }

    #[test]
    fn a_call_decides_on_the_keys_in_argv_and_on_messages() {
        let mut core = Core::for_test();
        let many_names =
            |count| String::from_iter((0..count).map(|at| format!("redis.call('del', KEYS[1] .. '{at}') ")));
        for (body, name, expected) in [
            ("redis.call('publish', KEYS[1] .. ':news', 'text')", "", ScriptKeys::Declared),
            ("redis.call(ARGV[1], KEYS[1], 'text')", "Publish", ScriptKeys::Declared),
            ("return redis.call(ARGV[1], KEYS[1], 'other')", "RPUSH", ScriptKeys::Declared),
            ("return redis.call(ARGV[1], KEYS[1], 'other')", "RENAME", ScriptKeys::Unknown),
            ("return redis.call(ARGV[1], KEYS[1], 'other')", "DEL", ScriptKeys::Unknown),
            ("return redis.call(ARGV[1], KEYS[1], 'by', '*')", "SORT_RO", ScriptKeys::Unknown),
            ("return redis.call(ARGV[1], KEYS[1], 'text')", "SPUBLISH", ScriptKeys::Unknown),
            ("redis.call('get', tostring(KEYS[1]))", "", ScriptKeys::Declared),
            ("redis.call('get', tostring(KEYS[9]))", "", ScriptKeys::Unknown),
            ("return redis.call('publish', tostring(KEYS[9]), 1)", "", ScriptKeys::Unknown),
            ("redis.call(ARGV[1], 'other', 'text')", "SET", ScriptKeys::Unknown),
            ("redis.call(ARGV[2], KEYS[1], 'text')", "PUBLISH", ScriptKeys::Unknown),
            ("return redis.call(ARGV[1], KEYS[1], 'text')", "PUBLISH", ScriptKeys::Counting),
            ("return redis.call(ARGV[1], 'other', 'text')", "SET", ScriptKeys::Unknown),
            ("return redis.call('publish', KEYS[1], 'text')", "", ScriptKeys::Counting),
            ("return redis.call('publish', KEYS[1] .. ':news', 'text')", "", ScriptKeys::Counting),
            ("return redis.call('publish', KEYS[1]:upper(), 'text')", "", ScriptKeys::Unknown),
            ("redis.call('incr', KEYS[1] .. ARGV[1])", "", ScriptKeys::Declared),
            ("redis.call('incr', KEYS[1] .. ARGV[1])", "b", ScriptKeys::Named),
            ("redis.call('incr', ARGV[1] .. KEYS[1])", "b", ScriptKeys::Unknown),
            ("redis.call('incr', KEYS[1] .. ARGV[2])", "b", ScriptKeys::Declared),
            ("redis.call('incr', KEYS[1] .. ARGV[1])", &"b".repeat(4096), ScriptKeys::Unknown),
            ("return redis.call('publish', 'news', redis.call('get', 'b'))", "", ScriptKeys::Named),
            ("return redis.call('publish', ARGV[1] .. ':news', 'text')", "", ScriptKeys::Counting),
            (
                "while redis.call('publish', 'news', redis.call('get', 'b')) == 0 do end",
                "",
                ScriptKeys::Unknown,
            ),
            ("while redis.call('publish', KEYS[1], 'text') == 0 do end", "", ScriptKeys::Unknown),
            ("redis.call('spublish', KEYS[1], 'text')", "", ScriptKeys::Unknown),
            ("redis.call('incr', ARGV[1]) redis.call('incr', 'a')", "a", ScriptKeys::Declared),
            ("redis.call('incr', ARGV[1])", "b", ScriptKeys::Named),
            ("redis.call('incr', 'b')", "b", ScriptKeys::Named),
            ("redis.call('keys', KEYS[1])", "", ScriptKeys::Unknown),
            (
                "local _, k = unpack({ARGV[2], KEYS[1], ARGV[3]}) redis.call('incr', k or 'b')",
                "",
                ScriptKeys::Unknown,
            ),
            (
                "local _, k = unpack({ARGV[2], KEYS[1], ARGV[3]}) redis.call('incr', tostring(k))",
                "",
                ScriptKeys::Unknown,
            ),
            ("redis.call('set', KEYS[1], cmsgpack.pack(KEYS))", "", ScriptKeys::Confined),
            (&format!("redis.call('incr', '{}')", "b".repeat(4097)), "", ScriptKeys::Unknown),
            (&many_names(200), "", ScriptKeys::Named),
            (&many_names(300), "", ScriptKeys::Unknown),
            (&(many_names(256) + "redis.call(ARGV[1], KEYS[1])"), "GET", ScriptKeys::Unknown),
            ("ARGV[1] = 'b' redis.call('incr', ARGV[1])", "a", ScriptKeys::Unknown),
            ("table.insert(ARGV, 1, 'b') redis.call('incr', ARGV[1])", "a", ScriptKeys::Unknown),
        ] {
            core.scripting.engine.load_script(body.as_bytes(), false).unwrap();
            let words = ["EVAL", body, "1", "a", name].map(str::as_bytes);
            let args = &Args::new(&words);
            let keys = core.scripting.keys_of(core.env.config(), CommandRef::resolve(args).unwrap(), args);
            assert_eq!(keys, expected, "{body}");
        }
    }
}
