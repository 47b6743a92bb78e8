//! Tests of what is read from scripts. `K` is a key, `?` any value, and `*` after one of them any number of those.

use super::{Argument, read};

fn outline(code: &str) -> Option<String> {
    outline_of(code, None)
}

fn outline_of(code: &str, function: Option<&str>) -> Option<String> {
    let word = |argument: &Argument<'_>| match argument {
        Argument::Literal(text) => String::from_utf8_lossy(text).into_owned(),
        Argument::Key(_) => "K".into(),
        Argument::Keys => "K*".into(),
        Argument::Element(at) => format!("ARGV{at}"),
        Argument::Unknown => "?".into(),
        Argument::Unknowns => "?*".into(),
    };
    let line = |call: &Vec<Argument<'_>>| Vec::from_iter(call.iter().map(word)).join(" ");
    Some(Vec::from_iter(read(code.as_bytes(), function)?.calls.iter().map(line)).join("; "))
}

#[test]
fn the_keys_of_calls_are_followed_through_variables_and_loops() {
    for (code, expected) in [
        ("return 1", ""),
        ("redis.call('set', ARGV[2], ARGV[1 + 1])", "set ARGV2 ?"),
        ("local k = KEYS[1] local function f(n) while n do redis.call('set', k, n) end end f(1)", "set K ?"),
        (
            "if redis.call('get', KEYS[1]) == ARGV[1] then return server.pcall(\"del\", KEYS[1]) end",
            "get K; del K",
        ),
        ("local key, n = KEYS[1], tonumber(ARGV[1]) n = n + 1e-3 redis.call('set', key, n)", "set K ?"),
        ("local call = redis.call call('rpush', (KEYS[1]), unpack(ARGV, 2))", "rpush K ?*"),
        ("redis.call('del', unpack(KEYS)) redis.call('set', unpack(KEYS), tostring(1))", "del K*; set K ?*"),
        ("for _, key in ipairs(KEYS) do redis.call('incr', key) end", "incr K"),
        (
            "local n = #ARGV for i = 1, n, 2 do redis.call('hset', KEYS[1], ARGV[i], {a = 1, [2] = 3}) end",
            "hset K ? ?",
        ),
        ("local t = {} t.a, t[1] = 1, 2 return redis.call('ttl', KEYS[#KEYS]), ('x'):upper()", "ttl K"),
        (
            "--[==[ ]] redis.call('a') ]==] local s = 'it\\'s --' -- redis.call('b')\rredis.call('c', [[x]])",
            "c ?",
        ),
    ] {
        assert_eq!(outline(code).as_deref(), Some(expected), "{code}");
    }
}

#[test]
fn what_only_looks_like_a_key_is_none() {
    for code in [
        "redis.call('get', KEYS[1] .. ':x')",
        "redis.call('get', KEYS[2] or 'x')",
        "redis.call('get', (KEYS[1]:sub(2)))",
        "local key = KEYS[1] local function f(key) redis.call('get', key) end f('x')",
        "local function f(key) redis.call('get', key) end pcall(f, KEYS[1])",
        "local arg = KEYS local f = function(...) redis.call('get', arg[1]) end f()",
        "local key = KEYS[1] repeat local key = 'x' until redis.call('get', key)",
        "local KEYS = {'x'} redis.call('get', KEYS[1])",
        "local key = KEYS[1] do local key = 'x' redis.call('get', key) end",
        "do local key = KEYS[1] end redis.call('get', key)",
        "local key = 'x' if ARGV[1] then key = KEYS[1] end redis.call('get', key)",
        "local a, key = KEYS[1] local b = 1, KEYS[1] redis.call('get', key)",
        "for key in ipairs(KEYS) do redis.call('get', key) end",
        "for _, key in ipairs(ARGV) do redis.call('get', key) end",
    ] {
        assert_eq!(outline(code).as_deref(), Some("get ?"), "{code}");
    }
}

#[test]
fn the_reader_gives_up_where_it_could_be_wrong() {
    for code in [
        "KEYS[1] = 'x'",
        "local k = KEYS k[1] = 'x'",
        "local t = {} t[1], KEYS[1] = 1, 'x'",
        "(KEYS)[1] = 'x'",
        "table.insert(KEYS, 1, 'x')",
        "local t = {KEYS}",
        "local t t = KEYS",
        "local _, t = ipairs(KEYS)",
        "local t = select(2, ipairs(KEYS))",
        "local t = KEYS or 1",
        "local key = KEYS[1] key = key .. 'x'",
        "local unpack = rawset unpack(KEYS, 1, 'x')",
        "local unpack = unpack unpack = rawset",
        "pcall(redis.call, 'get', 'x')",
        "redis['call']('get', 'x')",
        "redis:call('get', 'x')",
        "local r = rawget(redis, 'call')",
        "_G.redis.call('get', 'x')",
        "getfenv().redis.call('get', 'x')",
        "loadstring(ARGV[1])()",
        "local function f() return KEYS end f()",
        "local key = KEYS[1] local function f() key = 'x' end f()",
        "local function f() f() f() end f()",
        "local function f() end f = rawset",
        "local function f(...) rawset(...) end f(KEYS, 1, 'x')",
        "local call = redis.call function call() end",
        "for _ in rawset, KEYS, 1 do end",
        "for _ in ipairs(ARGV) do ARGV[#ARGV + 1] = 1 end",
    ] {
        assert_eq!(outline(code), None, "{code}");
    }
}

#[test]
fn each_function_of_a_library_has_its_own_outline() {
    let library = "local function get(key) return redis.call('get', key) end
        local second = function(keys) if keys[1] then return get(keys[1]) end end
        redis.register_function('first', function(k, a) redis.call('rename', k[1], a[1]) end)
        redis.register_function{function_name = 'second', callback = second, flags = {'no-writes'}}
        local name = 'third' redis.register_function(name, second)";
    let outlines = ["first", "second", "third"].map(|name| outline_of(library, Some(name)));
    assert_eq!(outlines, [Some("rename K ARGV1".into()), Some("get K".into()), None]);
}

#[test]
fn only_one_level_of_loops_over_the_arguments_ends_soon() {
    assert!(read(b"for i = 1, #ARGV do end for _ in ipairs(KEYS) do end", None).unwrap().ends_soon);
    for code in [
        "while true do end",
        "repeat until false",
        "local function f() return f() end",
        "local f = function() end",
        "for i = 1, 1e15 do end",
        "for i = 1, #ARGV, 0 do end",
        "for i = 1, #ARGV do for j = 1, #ARGV do end end",
        "for _ in pairs({}) do end",
    ] {
        assert!(!read(code.as_bytes(), None).unwrap().ends_soon, "{code}");
    }
}
