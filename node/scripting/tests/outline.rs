//! Runs random scripts and functions, and checks that the outline of each has foreseen every call.
//!
//! `OUTLINE_SEEDS` sets the number of programs, for a long run.

use base::Random;
use resp::Proto;
use scripting::{Answer, Argument, Engine, Outline, Settings, Step, Text, Version};

/// What each capital after a `$` can become. The first choice leads to an end. `@` is a new command name.
const GRAMMAR: [(char, &str); 8] = [
    ('B', "$S;|$S; $S;|$S; $S; $S;"),
    (
        'S',
        "redis.pcall(@, $K)|redis.pcall(@, $K)|redis.pcall(@, $K, $K)|redis.pcall(@, unpack($T))|k = $K|local k = $K|g = g or $K|local t = new() t.k = $K|\
         t = $T|local t = $T|local u = $T|t.k = $K|u.k = $K|m.k = $K|t.t = $T|m.t = $T|t.k, u.k = $K, $K|u[1] = $K|\
         t['k'] = $K|u[#u + 1] = $K|table.insert($T, $K)|table.remove($T)|pcall(table.sort, $T)|f = $F|local f = $F|t.f = $F|m.f = $F|\
         pcall($F, $T, $K)|f($T, $K)|m.f($T, $K)|m:f($K)|local _, k = pcall($F, $T, $K)|local k, t = f($T, $K)|\
         function t:f(k) local u = self $B end t:f($K)|if $C then $B end|if $C then $B else $B end|\
         for _ = 1, #ARGV do $B end|for _, k in pairs($T) do $B end|setmetatable($T, {__index = $T})|if $C then return $R end|\
         local u = {} for i, k in ipairs(KEYS) do table.insert(u, k) table.insert(u, ARGV[i]) end $B redis.pcall(@, unpack(u))|\
         local t = {} for i = 1, #KEYS do t[#t + 1] = KEYS[i] t[#t + 1] = ARGV[2] end $B redis.pcall(@, unpack($T))",
    ),
    (
        'K',
        "k|k|g|g|KEYS[1]|KEYS[2]|KEYS[3]|ARGV[1]|'x'|nil|t.k|t.k|u.k|m.k|($T).k|($T)[1]|$K or $K|$C and $K|tostring($K)|\
         f($T, $K)|m:f($K)|unpack($T)|next($T)|t['k']|$K .. $K|'y' .. KEYS[1]|ARGV[1] .. $K",
    ),
    (
        'T',
        "t|t|new()|u|m|KEYS|{}|{$K}|{$K, $K}|{k = $K}|{k = $K, t = $T}|{k = $K, f = $F}|m.t|(t.t or $T)|select(2, f($T, $K))",
    ),
    (
        'F',
        "f|t.f|m.f|function(t, k) $B end|function(u) $B return $R end|function(t, k) return $R end|function(...) local t, k = ... $B end",
    ),
    ('R', "k|$K|$K, $T|$T"),
    ('L', "nil|new().k|m.k|f(m)|f(m, new().k)"),
    ('C', "flip()|KEYS[2]|not t.k"),
];

/// In a library, these variables outlive a call.
const SHARED: &str = "local m, on = {t = {}} local function flip() on = not on return on end
    local function f(t, k) return k, t end function m.f(t, k) redis.pcall(@, k) return t.k end
    local function new() return {n = 1} end local g = $L";
const BODY: &str =
    "local k, t, u = KEYS[1], {k = KEYS[1], n = 1}, {} $B for _ = 1, #ARGV do $B redis.pcall(@, $K) end";

fn expand(text: &str, depth: u32, random: &mut Random, code: &mut String) {
    let mut letters = text.chars();
    while let Some(letter) = letters.next() {
        match letter {
            '@' => *code += &format!("'c{}'", code.len()),
            '$' => {
                let name = letters.next();
                let (_, choices) = GRAMMAR.iter().find(|(rule, _)| Some(*rule) == name).unwrap();
                let choices = Vec::from_iter(choices.split('|'));
                let choice = if depth > 6 { 0 } else { random.below(choices.len() as u64) };
                expand(choices[choice as usize], depth + 1, random, code);
            }
            _ => code.push(letter),
        }
    }
}

type Words<'a> = &'a [&'a [u8]];
type Lists<'a> = Vec<Vec<Argument<'a>>>;

fn fits(
    call: &[Argument<'_>],
    words: Words<'_>,
    keys: Words<'_>,
    argv: Words<'_>,
    joined: &Lists<'_>,
) -> bool {
    let (argument, word) = match (call, words) {
        // `unpack` leaves out a nil at the end.
        ([Argument::Unknowns], _) | (_, []) => return true,
        ([Argument::Keys], _) => return words.iter().all(|word| keys.contains(word)),
        ([Argument::Pairs], _) => return words.iter().step_by(2).all(|word| keys.contains(word)),
        ([argument, ..], [word, ..]) => (*argument, word),
        _ => return false,
    };
    let is_right = match argument {
        Argument::Literal(text) => text == *word,
        Argument::Integer(number) => number.to_string().as_bytes() == *word,
        Argument::Key(None) => keys.contains(word),
        Argument::Key(Some(number)) => keys.get(number as usize - 1) == Some(word),
        Argument::KeyOrUnknown(number) => keys.get(number as usize - 1).is_none_or(|key| key == word),
        Argument::Element(number) => argv.get(number as usize - 1) == Some(word),
        Argument::Joined(index) => {
            let rest = joined[index].iter().try_fold(*word, |rest, part| match *part {
                Argument::Literal(text) => rest.strip_prefix(text),
                Argument::Key(number) => rest.strip_prefix(*keys.get(number? as usize - 1)?),
                Argument::Element(number) => rest.strip_prefix(*argv.get(number as usize - 1)?),
                _ => None,
            });
            rest.is_some_and(<[u8]>::is_empty)
        }
        Argument::Unknown => true,
        Argument::Keys | Argument::Pairs | Argument::Unknowns => false,
    };
    is_right && fits(&call[1..], &words[1..], keys, argv, joined)
}

/// The calls or the joined strings, each with the texts of its literals beside it, because a summary cannot borrow from the code.
type Calls = Vec<Vec<Result<Argument<'static>, Vec<u8>>>>;

fn keep(outline: Option<Outline<'_>>) -> Option<[Calls; 2]> {
    let keep = |argument: &Argument<'_>| match *argument {
        Argument::Literal(text) => Err(text.to_vec()),
        Argument::Integer(number) => Ok(Argument::Integer(number)),
        Argument::Key(number) => Ok(Argument::Key(number)),
        Argument::KeyOrUnknown(number) => Ok(Argument::KeyOrUnknown(number)),
        Argument::Element(number) => Ok(Argument::Element(number)),
        Argument::Joined(index) => Ok(Argument::Joined(index)),
        Argument::Keys => Ok(Argument::Keys),
        Argument::Pairs => Ok(Argument::Pairs),
        Argument::Unknown => Ok(Argument::Unknown),
        Argument::Unknowns => Ok(Argument::Unknowns),
    };
    let Outline { calls, joined, .. } = outline?;
    Some([calls, joined].map(|lists| lists.iter().map(|list| list.iter().map(keep).collect()).collect()))
}

/// Runs a program three times with other keys. Returns how many of its calls were proved to have one of them.
fn check(
    engine: &mut Engine,
    code: &str,
    text: &Text,
    start: impl Fn(&mut Engine, Words<'_>, Words<'_>) -> Step,
) -> usize {
    let Some(kept) = text.summary(keep) else { return 0 };
    let [calls, joined] = kept.each_ref().map(|calls| {
        Vec::from_iter(calls.iter().map(|call| {
            Vec::from_iter(
                call.iter().map(|word| word.as_ref().map_or_else(|text| Argument::Literal(text), |it| *it)),
            )
        }))
    });
    let requests: [[Words<'_>; 2]; 3] =
        [[&[b"k1", b"k2"], &[b"a1", b"a2"]], [&[b"k3"], &[b"a3", b"a4", b"a5"]], [&[b"k5", b"k4"], &[b"a6"]]];
    let mut proved = 0;
    for [keys, argv] in requests {
        let mut step = start(engine, keys, argv);
        loop {
            step = engine.resume(match step {
                Step::Done(_) => break,
                Step::Call(mut call) => {
                    let found = calls.iter().find(|it| fits(it, &call.words(), keys, argv, &joined));
                    let line = || call.words().join(&b' ').escape_ascii().to_string();
                    let found = found.unwrap_or_else(|| panic!("{} is not foreseen in:\n{code}", line()));
                    proved += usize::from(matches!(found[..], [_, Argument::Key(_)]));
                    call.reply.ok();
                    Answer::Replied(call)
                }
                _ => Answer::Kill("ERR It does not end"),
            });
        }
    }
    proved
}

#[test]
fn no_random_program_makes_a_call_that_its_outline_lacks() {
    let seeds = std::env::var("OUTLINE_SEEDS").map_or(4000, |number| number.parse().unwrap());
    let version = Version { redis: "7.2.4", redis_number: 0x0007_0204, server: "test" };
    let (engine, mut proved) = (&mut Engine::new(Settings { version, memory_limit: 256 << 20, seed: 1 }), 0);
    for seed in 0..seeds {
        let program = |text: String| {
            let mut code = String::new();
            expand(&text, 0, &mut Random::new(seed as u64), &mut code);
            code
        };
        let code = program(format!("{SHARED} {BODY}"));
        let script = engine.load_script(code.as_bytes(), false).expect(&code);
        proved += check(engine, &code, &script.text, |engine, keys, argv| {
            engine.start_script(&script, keys, argv, Proto::Resp2)
        });

        let code = program(format!(
            "#!lua name=l\n{SHARED} redis.register_function('f', function(KEYS, ARGV) {BODY} end)"
        ));
        let library = engine.load_library(code.as_bytes(), &mut |_| Answer::Continue).expect(&code);
        engine.add_libraries(vec![library], true).unwrap();
        let function = engine.find_function(b"f").unwrap();
        proved += check(engine, &code, &function.text, |engine, keys, argv| {
            engine.start_function(&function, keys, argv, Proto::Resp2)
        });
    }
    assert!(proved > seeds, "only {proved} calls had a known key");
}
