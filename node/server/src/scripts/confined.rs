//! Scripts of the ingress that need nothing but the core of their key, and so take no lock.
//!
//! A script that has written cannot be undone, so it must be known beforehand that it will not ask for another core. Its
//! text proves that if every key of every command that it calls is an element of KEYS (`scripting::outline`). Such a
//! *confined* script also ends soon. It is never suspended, so no cross-core transaction can find it half done.

use std::rc::Rc;

use commands::Args;
use commands::table::{CommandRef, Run, ServerCommand};
use scripting::Script;

use crate::scripts::Scripting;
use crate::scripts::summary::Summary;

impl Scripting {
    /// The script that this call runs, if this core knows it, it is confined, and the call has one key. With more, MIGRATE
    /// could have left them on two cores.
    pub fn confined_script(&self, command: CommandRef, args: &Args<'_>) -> Option<Rc<Script>> {
        let script = match command.run {
            _ if args.get(2).is_none_or(|keys| *keys != b"1") => None,
            Run::Server(ServerCommand::Eval | ServerCommand::EvalRo) => self.engine.script_of_body(args[1]),
            Run::Server(ServerCommand::Evalsha | ServerCommand::EvalshaRo) => {
                self.engine.script_of_sha(args[1])
            }
            _ => None,
        };
        script.filter(|script| Summary::of(&script.text).is_confined)
    }

    /// Loads a script that a sibling has sent along with its SHA-1, unless this core has it.
    pub fn adopt_script(&mut self, sha: &[u8], body: &[u8]) {
        if !body.is_empty() && self.engine.script_of_sha(sha).is_none() {
            // It has compiled there. If memory is short here, the call fails with NOSCRIPT.
            let _ = self.engine.load_script(body, false);
        }
    }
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
            ("'GET', 'other'", false),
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
            let body = format!("return redis.call({arguments})");
            core.scripting.engine.load_script(body.as_bytes(), false).unwrap();
            let is_confined = |keys: &[u8]| {
                let words: [&[u8]; 5] = [b"EVAL", body.as_bytes(), keys, b"a", b"b"];
                let args = &Args::new(&words);
                core.scripting.confined_script(CommandRef::resolve(args).unwrap(), args).is_some()
            };
            assert_eq!((is_confined(b"1"), is_confined(b"2")), (expected, false), "{body}");
        }
    }
}
