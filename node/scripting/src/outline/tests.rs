//! Tests of what is read from scripts. `K` is a key, `?` any value, and `*` after one of them any number of those.

use super::{Argument, Outline, read};

fn outline(code: &str) -> Option<String> {
    outline_of(code, None)
}

fn outline_of(code: &str, function: Option<&str>) -> Option<String> {
    let outline = read(code.as_bytes(), function)?;
    Some(Vec::from_iter(outline.calls.iter().map(|call| words(call, &outline).join(" "))).join("; "))
}

fn words(arguments: &[Argument<'_>], outline: &Outline<'_>) -> Vec<String> {
    let word = |argument: &Argument<'_>| match argument {
        Argument::Joined(index) => words(&outline.joined[*index], outline).join("+"),
        Argument::Literal(text) => String::from_utf8_lossy(text).into_owned(),
        Argument::Integer(number) => number.to_string(),
        Argument::Key(_) => "K".into(),
        Argument::KeyOrUnknown(number) => format!("K{number}?"),
        Argument::Keys => "K*".into(),
        Argument::Pairs => "(K ?)*".into(),
        Argument::Element(at) => format!("ARGV{at}"),
        Argument::Unknown => "?".into(),
        Argument::Unknowns => "?*".into(),
    };
    arguments.iter().map(word).collect()
}

#[test]
fn a_joined_string_is_known_if_all_its_parts_are() {
    for (before, name, expected) in [
        ("", "KEYS[1] .. ':x'", "K+:x"),
        ("local prefix = 'a' .. KEYS[1]", "ARGV[1] and prefix .. (':' .. ARGV[2])", "a+K+:+ARGV2"),
        ("local function name(id) return ARGV[1] .. id end", "name(ARGV[2])", "ARGV1+ARGV2"),
        ("local k if ARGV[1] then k = KEYS[1] .. 'x' end", "k", "K+x"),
        ("local k = KEYS[1] .. 'x' if ARGV[1] then k = KEYS[2] .. 'x' end", "k", "?"),
        ("ARGV[1] = 'y'", "'x' .. ARGV[1]", "?"),
        ("table.remove(KEYS, 1)", "'x' .. KEYS[1]", "?"),
        ("", &format!("KEYS[1] .. '{}'", "x".repeat(257)), "?"),
        ("", "'x' .. ARGV[1] + 1", "?"),
        ("", "1 + ARGV[1] .. 'x'", "?"),
        ("", "#ARGV[1] .. 'x'", "?"),
        ("", "ARGV[1] or 'x' .. ARGV[2]", "?"),
        ("", "'x' .. tostring(ARGV[1])", "?"),
    ] {
        let code = format!("{before} redis.call('get', {name})");
        assert_eq!(outline(&code), Some(format!("get {expected}")), "{code}");
    }
    let branching =
        "local function f(n) f(n .. 'a') f(n .. 'b') f(n .. 'c') end f('') redis.call('get', KEYS[1])";
    assert_eq!(outline(branching).as_deref(), Some("get K"));
}

#[test]
fn the_keys_of_calls_are_followed_through_variables_and_loops() {
    for (code, expected) in [
        ("return 1", ""),
        (
            "local function f() return {KEYS[1], 1} end local function g() g(f()) end g() redis.call('ttl', KEYS[1])",
            "ttl K",
        ),
        ("if next(KEYS) then redis['call']('ttl', KEYS[1] or '') end", "ttl K1?"),
        ("table.sort(KEYS) redis.call('ttl', KEYS[1])", "ttl K"),
        ("local a, b = assert(KEYS[1], 'no key'), assert(KEYS[2]) redis.call('del', a, b)", "del K K"),
        ("redis.call('del', assert(KEYS[1], 'no key'))", "del K no key"),
        ("for _, k in next, KEYS do redis.call('ttl', k) end", "ttl K"),
        ("local k = tostring(KEYS[2]) redis.call('set', k, tonumber(ARGV[1]))", "set K2? ?"),
        ("if not KEYS or KEYS == nil then error(cjson.encode(KEYS)) end redis.call('ttl', KEYS[1])", "ttl K"),
        (
            "local t = {} for i = 2, #KEYS do table.insert(t, KEYS[i]) end redis.call('del', unpack(t))",
            "del K*",
        ),
        ("local t = {} t[#t + 1] = KEYS[1] for _, k in ipairs(t) do redis.call('ttl', k) end", "ttl K"),
        ("local t = {unpack(KEYS, 2)} table.insert(t, KEYS[1]) redis.call('del', unpack(t))", "del K*"),
        ("local t = {a = KEYS[1]} t.b, t[1] = KEYS[2], KEYS[3] redis.call('ttl', t[ARGV[1]])", "ttl K"),
        ("local unpack = table.unpack or unpack redis.call('del', unpack(KEYS))", "del K*"),
        ("if type(KEYS) then redis.call('set', KEYS[1], table.concat(KEYS, ',')) end", "set K ?"),
        ("local one, n = 1, 2 redis.call('zunion', one, KEYS[1], n, 1 + 1) n = 3", "zunion 1 K ? ?"),
        ("redis.call('set', ARGV[2], ARGV[1 + 1])", "set ARGV2 ?"),
        ("local k = KEYS[1] local function f(n) while n do redis.call('set', k, n) end end f(1)", "set K 1"),
        ("local a, b = unpack(KEYS) for _, k in ipairs({a, b}) do redis.call('ttl', k) end", "ttl K"),
        ("local names = {due = KEYS[2]} redis.call('ttl', names.due)", "ttl K"),
        ("local k if ARGV[1] then k = KEYS[1] else k = KEYS[2] end redis.call('ttl', k)", "ttl K"),
        ("redis.call(ARGV[1] == 'l' and 'lpop' or 'rpop', KEYS[2] or KEYS[1])", "lpop K; rpop K"),
        ("local function f(name, _, k) redis.call(name, k) end f('ttl', unpack(KEYS))", "ttl K"),
        ("local function f(k) if redis.call('lpop', k) then f(k) end end f(KEYS[1])", "lpop K"),
        ("local function f(k) pcall(redis.call, 'ttl', k) end pcall(f, KEYS[1])", "ttl K"),
        ("local k = table.remove(KEYS, 1) redis.call('sunionstore', k, unpack(KEYS))", "sunionstore K K*"),
        ("table.remove(ARGV, 1) redis.call('set', KEYS[table.getn(KEYS)], ARGV[1])", "set K ?"),
        (
            "local f, t = nil, {} function f() t.g() end function t.g() redis.call('ttl', KEYS[1]) end f()",
            "ttl K",
        ),
        ("local f = function() end and redis.call f('get', 'x')", "get x"),
        (
            "if redis.call('get', KEYS[1]) == ARGV[1] then return server.pcall(\"del\", KEYS[1]) end",
            "get K; del K",
        ),
        ("local key, n = KEYS[1], tonumber(ARGV[1]) n = n + 1e-3 redis.call('set', key, n)", "set K ?"),
        ("local call = redis.call call('rpush', (KEYS[1]), unpack(ARGV, 2))", "rpush K ?*"),
        ("redis.call('del', unpack(KEYS)) redis.call('set', unpack(KEYS), tostring(1))", "del K*; set K ?"),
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
fn only_a_call_that_is_a_whole_statement_throws_its_reply_away() {
    for (code, expected) in [
        ("redis.call('a') local n = redis.call('b') redis.pcall('c') return redis.call('d')", &[0, 2][..]),
        ("redis.call('a', redis.call('b')) tostring(redis.call('c')) redis.call('d'):len()", &[1]),
        ("redis.call(ARGV[1] and 'a' or 'b') pcall(redis.call, 'c') n = redis.call('d')", &[0, 1, 2]),
        ("local function f() return redis.call('a') end f() if redis.call('b') then f() end", &[]),
        ("local function f(g) g('a') end f(redis.call) local n = redis.call('b') f(tostring)", &[0]),
    ] {
        assert_eq!(read(code.as_bytes(), None).unwrap().discarded, expected, "{code}");
    }
}

#[test]
fn what_only_looks_like_a_key_is_none() {
    for code in [
        "redis.call('get', ARGV[1] and KEYS[2] or 'x')",
        "local _, key = assert(KEYS[1], 'x') redis.call('get', key)",
        "redis.call('get', tostring(ARGV[1] and KEYS[1]))",
        "redis.call('get', tostring(KEYS[#ARGV]))",
        "redis.call('get', tostring(KEYS[ARGV[1] and 1]))",
        "local k if ARGV[1] then k = KEYS[1] end redis.call('get', tostring(k))",
        "local k = KEYS[1] k = ARGV[1] and k redis.call('get', tostring(k))",
        "local t = {n = 1} if ARGV[1] then t.k = KEYS[1] end redis.call('get', tostring(t.k))",
        "local function f() if ARGV[1] then return KEYS[1] end end redis.call('get', tostring((f())))",
        "table.remove(KEYS) redis.call('get', tostring(KEYS[1]))",
        "local t = {} while true do redis.call('get', t[1]) table.insert(t, 'x') end",
        "local t = {} table.insert(t, KEYS[1], 'x') redis.call('get', t[1])",
        "local t = {} table.insert(t, unpack(ARGV)) redis.call('get', t[1])",
        "local t = {} setmetatable(t, {__index = ARGV}) redis.call('get', t[1])",
        "local t = {} t.x = KEYS[1] for name in pairs(t) do redis.call('get', name) end",
        "local t, k = {}, KEYS[1] while true do t[1] = k k = 'x' redis.call('get', t[1]) end",
        "redis.call('get', (KEYS[1]:sub(2)))",
        "local key = KEYS[1] local function f(key) redis.call('get', key) end f('x')",
        "local function f(key) redis.call('get', key) end table.foreach(KEYS, f)",
        "local key = KEYS[1] while true do redis.call('get', key) key = key .. 'x' end",
        "local a, b = KEYS[1], KEYS[1] while true do redis.call('get', a) a = b b = 'x' end",
        "local key = KEYS[1] local function f() key = 'x' end f() redis.call('get', key)",
        "for _, key in ipairs(KEYS) do key = 'x' redis.call('get', key) end",
        "redis.call('get', ARGV[1] or ARGV[2] and KEYS[1])",
        "local t = {KEYS[1], 'x'} redis.call('get', t[2])",
        "local t = {KEYS[1]} local u = t u.a = 'x' redis.call('get', t.a)",
        "local function f() return 1, 'x' end local _, key = f() redis.call('get', key or KEYS[1])",
        "local self, t = KEYS, {'x'} function t:f() redis.call('get', self[1]) end t:f()",
        "local arg = KEYS local f = function(...) redis.call('get', arg[1]) end f()",
        "local key = KEYS[1] repeat local key = 'x' until redis.call('get', key)",
        "local KEYS = {'x'} redis.call('get', KEYS[1])",
        "local key = KEYS[1] do local key = 'x' redis.call('get', key) end",
        "do local key = KEYS[1] end redis.call('get', key)",
        "local key = 'x' if ARGV[1] then key = KEYS[1] end redis.call('get', key)",
        "local a, key = KEYS[1] local b = 1, KEYS[1] redis.call('get', key)",
        "for key in ipairs(KEYS) do redis.call('get', key) end",
        "for _, key in ipairs(ARGV) do redis.call('get', key) end",
        "local n = ARGV[9] and 2 or nil local _, k = unpack({n, KEYS[1], ARGV[9]}) redis.call('get', k or 'x')",
    ] {
        assert!(matches!(outline(code).as_deref(), Some("get ?" | "get x")), "{code}");
    }
}

#[test]
fn a_table_that_may_have_changed_has_no_keys() {
    for code in [
        "KEYS[1] = 'x'",
        "local k = KEYS k[1] = 'x'",
        "local t = {} t[1], KEYS[1] = 1, 'x'",
        "(KEYS)[1] = 'x'",
        "assert(KEYS)[1] = 'x'",
        "table.insert(KEYS, 1, 'x')",
        "table.remove(KEYS) KEYS[1] = 'x'",
        "KEYS[1] = 'x' table.remove(KEYS)",
        "pcall(rawset, KEYS, 1, 'x')",
        "local t = {KEYS}",
        "KEYS[#KEYS + 1] = 'x'",
        "table.remove(KEYS) table.insert(KEYS, 'x')",
        "local b = 1 == KEYS .. t",
        "local b = not KEYS ^ t",
        "local t = {[KEYS] = 1}",
        "local t t = KEYS",
        "local t = KEYS or 1",
        "local n = #KEYS ^ setmetatable({}, {__pow = function(t) t[1] = 'x' return t end})",
        "local unpack = rawset unpack(KEYS, 1, 'x')",
        "local unpack = unpack unpack = rawset unpack(KEYS, 1, 'x')",
        "local table = {getn = error} table.getn(KEYS)",
        "local function f() return KEYS end f()[1] = 'x'",
        "local function f(n) if n then f(n)[1] = 'x' end return KEYS end f(ARGV[1])",
        "local t = {function() return KEYS end} t[1]()[1] = 'x'",
        "local function f() end f = rawset f(KEYS, 1, 'x')",
        "local function f(...) rawset(...) end f(KEYS, 1, 'x')",
        "local function f(t) t[1] = 'x' f(KEYS) end f({})",
        "for _ in rawset, KEYS, 1 do end",
    ] {
        let code = format!("while true do redis.call('get', KEYS[1]); {code} end");
        assert_eq!(outline(&code).as_deref(), Some("get ?"), "{code}");
    }
}

#[test]
fn a_list_keeps_the_places_that_nothing_can_overwrite() {
    for (elements, change, expected) in [
        ("'set', KEYS[1], ARGV[1]", "", "set K ARGV1"),
        ("'del', unpack(KEYS)", "", "del K*"),
        ("'sadd', KEYS[1], ARGV[1]", "table.insert(t, tonumber(ARGV[2]))", "sadd K1? ? ?*"),
        ("KEYS[2]", "for i = 1, #ARGV do t[#t + 1] = ARGV[i] end", "K2? ?*"),
        ("ARGV[1] and 'sadd', ARGV[1] and KEYS[1], KEYS[#ARGV]", "table.insert(t, 'x')", "? ? ? ?*"),
        ("KEYS[1]", "table.insert(t, KEYS[2]) table.insert(t, 'x')", "K1? ?*"),
        ("KEYS[1]", "t[1] = KEYS[2] table.insert(t, 'x')", "?*"),
        ("'get', KEYS[1]", "table.insert(t, 2, 'x')", "?*"),
        ("'get', KEYS[1]", "table.insert(t, unpack(ARGV))", "?*"),
        ("'get', KEYS[1]", "local function f(...) table.insert(t, ...) end f(2, 'x')", "?*"),
        ("'get', KEYS[1]", "t[#ARGV + 1] = 'x'", "?*"),
        ("'get', KEYS[1]", "t[#t + 1 - 1] = 'x'", "?*"),
        ("'get', KEYS[1], 'x'", "table.remove(t, 2)", "?*"),
        ("KEYS[1]", "table.remove(t) table.insert(t, 'x')", "?*"),
        ("'get', KEYS[1]", "table.insert(t, 'x') table.sort(t)", "?*"),
        ("'get', a = KEYS[1], 'x'", "", "?*"),
        ("'get', KEYS[1], 'x'", "redis.call('get', unpack(t, 3))", "get ?*; get K x"),
        ("'get', KEYS[1]", "redis.call('del', unpack(t), KEYS[1])", "del get K; get K"),
    ] {
        let code = format!("local t = {{{elements}}} {change} redis.call(unpack(t))");
        assert_eq!(outline(&code).as_deref(), Some(expected), "{code}");
    }
}

#[test]
fn keys_and_functions_are_followed_through_fields_and_results() {
    for code in [
        "local job = {key = keys[1], ttl = 5} job.ttl = job.ttl + 1 redis.call('get', job.key)",
        "local job = {} job.key = keys[1] job.ttl = 5 redis.call('get', job.key)",
        "local job = {names = keys, more = {}} redis.call('get', job.names[1])",
        "local job = {key = keys[1], n = 1} function job:run() M.get(self.key) end job:run()",
        "M.get(keys[1])",
        "M:twice(keys)",
        "local function parse() return {key = keys[1], n = 1} end M.get(parse().key)",
        "local function parse() if keys[1] then return 1, keys[1] end end local _, key = parse() M.get(key)",
        "local function checked(f) return function(names) return f(names[1]) end end checked(M.get)(keys)",
        "M.inner.get(keys[1])",
        "M.count = (M.count or 0) + 1 M.twice(M, keys)",
    ] {
        let helpers = "local M = {} M.inner = {}
            function M:twice(keys) return self.get(keys[1]) end
            M.get = function(key) return redis.call('get', key) end
            function M.inner.get(key) return M.get(key) end";
        let library = format!("{helpers} redis.register_function('f', function(keys) {code} end)");
        assert_eq!(outline_of(&library, Some("f")).as_deref(), Some("get K"), "{code}");
        assert_eq!(
            outline(&format!("{helpers} local keys = KEYS {code}")).as_deref(),
            Some("get K"),
            "{code}"
        );
    }
}

#[test]
fn a_field_that_may_have_changed_is_no_key() {
    for code in [
        "t.key = 'x'",
        "t.key, t.n = 'x', 1",
        "t['key'] = 'x'",
        "rawset(t, 'key', 'x')",
        "t.key = nil setmetatable(t, {__index = {key = 'x'}})",
        "local u = {inner = t} u.inner.key = 'x'",
        "local u = {inner = t} for _, it in pairs(u) do it.key = 'x' end",
        "local u = ARGV[1] and t or {} u.key = 'x'",
        "t = {key = 'x'}",
        "function t:change() self.key = 'x' end t:change()",
        "t.set = rawset t:set('key', 'x')",
        "local function f(...) (...).key = 'x' end f(t)",
        "local function f() return t end f().key = 'x'",
        "local u = {f = function() t.key = 'x' end} u[ARGV[1]]()",
        "local u = {n = 1} while true do pcall(u.f) u.f = function() t.key = 'x' end end",
    ] {
        let code =
            format!("local t = {{key = KEYS[1], n = 1}} while true do redis.call('get', t.key); {code} end");
        assert_eq!(outline(&code).as_deref(), Some("get ?"), "{code}");
    }
}

#[test]
fn further_arguments_keep_their_places() {
    for (arguments, expected) in [
        ("1, KEYS[1], 'x'", "del K x"),
        ("1", "del"),
        ("unpack(KEYS)", "del K*"),
        ("unpack(ARGV)", "del ?*"),
        ("1, unpack(ARGV), KEYS[1]", "del ? K"),
    ] {
        let code = format!("local function f(_, ...) redis.call('del', ...) end f({arguments})");
        assert_eq!(outline(&code).as_deref(), Some(expected), "{code}");
    }
}

#[test]
fn keys_lose_their_numbers_if_one_is_removed() {
    let outline = read(b"while redis.call('get', KEYS[1]) do table.remove(KEYS, 1) end", None).unwrap();
    assert_eq!(outline.calls, [[Argument::Literal(b"get"), Argument::Key(None)]]);
}

#[test]
fn the_reader_gives_up_where_it_could_be_wrong() {
    for code in [
        "local _, t = ipairs(KEYS)",
        "local t = select(2, ipairs(KEYS))",
        "local _, _, t = pcall(ipairs, KEYS)",
        "local t = {redis.call}",
        "setfenv(1, {})",
        "redis[ARGV[1]]('get', 'x')",
        "redis:call('get', 'x')",
        "local r = rawget(redis, 'call')",
        "_G.redis.call('get', 'x')",
        "getfenv().redis.call('get', 'x')",
        "loadstring(ARGV[1])()",
        "local call = redis.call function call() end",
        "local function f() f(function() end) end f()",
        "local function a() local x = 1\0do end redis.call('get', 'x') local function b() local x = 1\0end end",
        &format!("return {}1", "0".repeat(300)),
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
    assert_eq!(outlines, [Some("rename K ARGV1".into()), Some("get K".into()), Some("get K".into())]);
    assert!(read(library.as_bytes(), Some("second")).unwrap().ends_soon);
}

#[test]
fn what_a_library_keeps_between_calls_is_no_key() {
    for (wanted, other) in [
        ("kept = kept or keys[1] redis.call('get', kept)", ""),
        ("kept = kept or keys redis.call('get', kept[1])", ""),
        ("kept = kept or function() redis.call('get', keys[1]) end kept()", ""),
        ("kept = kept or keys[1] .. 'x' redis.call('get', kept)", ""),
        ("kept = kept or function() redis.call('get', keys[1] .. 'x') end kept()", ""),
        ("table.insert(all, keys[1]) redis.call('get', all[1])", ""),
        ("local t = {} t[1] = keys[1] kept = kept or t redis.call('get', kept[1])", ""),
        ("if keys[2] then all.key = keys[1] end redis.call('get', all.key)", ""),
        ("if keys[2] then all.job = {key = keys[1], n = 1} end redis.call('get', all.job.key)", ""),
        ("if keys[2] then function all.f() redis.call('get', keys[1]) end end all.f()", ""),
        ("redis.call('get', all.key)", "all.key = keys[1]"),
        ("kept()", "kept = function() redis.call('get', keys[1]) end"),
        ("help(keys) redis.call('get', keys[1])", "help = function(t) t[1] = 'x' end"),
    ] {
        let library = format!(
            "local all, kept = {{}} local function help() end
            redis.register_function('wanted', function(keys) {wanted} end)
            redis.register_function('other', function(keys) {other} end)"
        );
        assert_eq!(outline_of(&library, Some("wanted")).as_deref(), Some("get ?"), "{library}");
    }
}

#[test]
fn code_that_runs_both_at_loading_and_in_a_call_makes_no_kept_value_a_key() {
    for (loading, call) in [("new().key", "local job = new()"), ("get({})", "local job = {n = 1} get(job)")] {
        let library = format!(
            "local function new() return {{n = 1}} end local function get(job) return job.key end local kept = {loading}
            redis.register_function('f', function(keys) {call} job.key = keys[1] kept = kept or keys[1] redis.call('get', kept) end)"
        );
        assert_eq!(outline_of(&library, Some("f")).as_deref(), Some("get ?"), "{library}");
    }
}

#[test]
fn every_registration_that_may_have_the_name_counts() {
    let library = "if false then redis.register_function('ab', function() end) end
        redis.register_function('a' .. 'b', function() redis.call('get', 'x') end)";
    assert_eq!(outline_of(library, Some("ab")).as_deref(), Some("get x"));
}

#[test]
fn only_one_level_of_loops_over_the_arguments_ends_soon() {
    assert!(read(b"for i = 1, #ARGV do end for _ in ipairs(KEYS) do end", None).unwrap().ends_soon);
    for code in [
        "while true do end",
        "repeat until false",
        "local function f() return f() end f()",
        "local function f(g) return g(g) end f(f)",
        "local t = {} t.f = function() return t.f() end t.f()",
        "local function f() for i = 1, #ARGV do end end for i = 1, #ARGV do f() end",
        "for _ in ipairs(ARGV) do ARGV[#ARGV + 1] = 1 end",
        "local step = 1 step = 0 for i = 1, #ARGV, step do end",
        "for i = 1, 1e15 do end",
        "for i = 1, #ARGV, 0 do end",
        "for i = 1, #ARGV do for j = 1, #ARGV do end end",
        "for _ in pairs({}) do end",
        "local t = {KEYS[1]} for _ in ipairs(t) do table.insert(t, 1) end",
        "local t = {KEYS[1]} for i, k in ipairs(t) do t[i + 1] = k end",
        "local t = {} t[1] = KEYS[1] for _, k in ipairs(t) do table.insert(t, k) end",
    ] {
        assert!(!read(code.as_bytes(), None).unwrap().ends_soon, "{code}");
    }
}

#[test]
fn keys_and_values_are_told_apart_only_if_no_value_can_get_to_the_place_of_a_key() {
    let (each, counted) = ("for i, k in ipairs(KEYS) do", "for i = 1, #KEYS do");
    for (before, header, [key, value], after, is_known) in [
        ("", each, ["k", "ARGV[1]"], "", true),
        ("", each, ["KEYS[i]", "ARGV[i + 2]"], "local n = #t", true),
        ("", counted, ["KEYS[i]", "ARGV[i]"], "", true),
        ("", counted, ["KEYS[i]", "'x'"], "", true),
        ("", counted, ["ARGV[i]", "KEYS[i]"], "", false),
        ("", counted, ["KEYS[i] .. 'x'", "1"], "", false),
        ("", counted, ["KEYS[i]", "ARGV[3 - i]"], "", false),
        ("", counted, ["KEYS[i]", "ARGV[i + 0.0000000000000004]"], "", false),
        ("", counted, ["KEYS[i]", "tonumber(ARGV[i])"], "", false),
        ("", each, ["k", "ARGV[k]"], "", false),
        ("", "for i = 1, #ARGV do", ["KEYS[i]", "1"], "", false),
        ("", "for i, k in ipairs(ARGV) do", ["k", "1"], "", false),
        ("", "for k, k in ipairs(KEYS) do", ["KEYS[k]", "1"], "", false),
        ("", "for i, ARGV in ipairs(KEYS) do", ["ARGV", "ARGV[i]"], "", false),
        ("local ipairs = cjson.decode", each, ["k", "1"], "", false),
        ("KEYS[1] = 'x'", each, ["k", "1"], "", false),
        ("ARGV[1] = nil", each, ["k", "ARGV[i]"], "", false),
        ("", each, ["k", "1"], "t[1] = 'x'", false),
        ("", each, ["k", "1"], "table.insert(t, KEYS[1])", false),
        ("", each, ["k", "1"], "table.remove(t, 1)", false),
        ("", each, ["k", "1"], "table.sort(t)", false),
        ("", each, ["k", "1"], "t = {unpack(t, 2)}", false),
    ] {
        for body in [
            format!("table.insert(t, {key}) table.insert(t, {value})"),
            format!("t[#t + 1] = {key}; t[#t + 1] = {value};"),
        ] {
            let code =
                format!("{before} local t = {{}} {header} {body} end {after} redis.call('mset', unpack(t))");
            assert_eq!(outline(&code).unwrap(), if is_known { "mset (K ?)*" } else { "mset ?*" }, "{code}");
        }
    }
    let filled = format!("local t = {{}} {each} t[#t + 1] = k t[#t + 1] = 1 end");
    for (used, expected) in [
        ("redis.call('del', unpack(t, 2))", "del ?*"),
        ("redis.call('del', t[2], unpack(t), 1)", "del ? ? 1"),
        ("local a, b = unpack(t) redis.call('del', b)", "del ?"),
        ("for _, v in ipairs(t) do redis.call('del', v) end", "del ?"),
        ("local u = {unpack(t)} redis.call('del', u[2])", "del ?"),
        ("local function f(a, ...) redis.call('mset', ...) end f(unpack(t))", "mset ?*"),
    ] {
        assert_eq!(outline(&format!("{filled} {used}")).unwrap(), expected, "{used}");
    }
}

#[test]
fn an_argument_keeps_its_number_only_if_it_is_removed_before_anything_else() {
    let (first, second) = ("local a = table.remove(ARGV, 1)", "local b = table.remove(ARGV, 1)");
    for (before, expected) in [
        (format!("{first}; {second}"), "ARGV1 ARGV2 ?"),
        (format!("local a = tonumber(table.remove(ARGV, 1)) {second}"), "? ARGV2 ?"),
        (format!("{first} or 'x' {second}"), "? ? ?"),
        (format!("{first} .. 'x' {second}"), "? ? ?"),
        (format!("{first} table.remove(ARGV, 1) {second}"), "ARGV1 ? ?"),
        (format!("{first} {second} a = b"), "? ARGV2 ?"),
        (format!("local ARGV = table.remove(ARGV, 1) {first} {second}"), "? ? ?"),
    ] {
        let code = format!("{before} redis.call(a, b, ARGV[1])");
        assert_eq!(outline(&code).as_deref(), Some(expected), "{code}");
    }
}

#[test]
fn a_list_can_grow_by_one_result_of_a_standard_function() {
    for (value, expected) in
        [("math.floor(n)", "zadd K1? ?*"), ("('%d'):format(n)", "?*"), ("math.modf(n)", "?*")]
    {
        let code =
            format!("local t, n = {{'zadd', KEYS[1]}}, 1 table.insert(t, {value}) redis.call(unpack(t))");
        assert_eq!(outline(&code).as_deref(), Some(expected), "{code}");
    }
}

#[test]
fn the_callbacks_of_xpcall_and_sort_belong_to_the_function_that_passes_them() {
    let code = "redis.register_function('get', function(k) return redis.call('get', k[1]) end) \
        redis.register_function('add', function(k, args) \
            table.sort(args, function(a, b) return redis.call('ttl', a) < 0 end) \
            xpcall(function() redis.call('incr', k[1]) end, function(why) redis.call('del', why) end) end)";
    assert_eq!(outline_of(code, Some("get")).as_deref(), Some("get K"));
    assert_eq!(outline_of(code, Some("add")).as_deref(), Some("ttl ?; incr K; del ?"));
    assert_eq!(
        ["get", "add"].map(|name| read(code.as_bytes(), Some(name)).unwrap().ends_soon),
        [true, false]
    );
}

#[test]
fn the_reader_gives_up_on_very_many_variables() {
    let nested = |depth| {
        let function = format!("local function f() local {} ", ["a"; 150].join(","));
        format!("{}redis.call('get', KEYS[1]) {}", function.repeat(depth), "end f() ".repeat(depth))
    };
    assert_eq!([2, 8].map(|depth| outline(&nested(depth))), [Some("get K".to_owned()), None]);
}
