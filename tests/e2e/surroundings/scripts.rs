//! No script ends the server or changes what other scripts see. `node/docs/security.md` has the list.

use kit::{Client, Value, encode, wait_until};

use crate::dataset::server;
use crate::nodes::{Implementation, ask, attach, same_data};

/// Runs each script and checks that its reply contains the text beside it.
fn check(cases: &[(&str, &str)]) {
    let server = server(&["--lua-memory-limit", "4mb", "--busy-reply-threshold", "600000"]);
    let mut client = server.connect_when_ok();
    for (script, expected) in cases {
        let reply = client.call(&["EVAL", script, "0"]).to_string();
        assert!(reply.contains(expected), "{script}: {reply}");
        assert_eq!(client.line("PING").text(), "PONG", "after {script}");
    }
    assert!(!client.line("INFO errorstats").text().contains("\n+"), "an error's code stays in its line");
}

#[test]
fn sizes_out_of_range_are_errors() {
    check(&[
        ("return {unpack({}, 0, 2^31 - 1)}", "too many results to unpack"),
        ("return {unpack({}, -2^31, 2^31 - 1)}", "too many results to unpack"),
        ("return {unpack({7}, -2^31)}", "too many results to unpack"),
        ("return {unpack({}, 2^31, '5')}", "too many results to unpack"),
        ("return select('#', unpack({}, -2^31, 1 - 2^31))", ":2"),
        ("return {unpack({4, 5, 6}, 2)}", "*[:5, :6]"),
        ("return ('a'):rep(2e5):gfind(('a?'):rep(2e5))()", "pattern too complex"),
        ("return struct.unpack('c4294967297', 'a')", "integral size overflow"),
        ("return struct.unpack('b', 'a', 2^63)", "data string too short"),
        ("return struct.unpack('bc0', '\\255a')", "data string too short"),
        ("return bit.tohex(10, -2^31)", "0000000A"),
        ("return cmsgpack.unpack('\\219\\255\\255\\255\\255')", "Missing bytes"),
        ("return cmsgpack.unpack(('\\145'):rep(1e5))", "stack overflow"),
        ("local j = cjson.new() j.decode_max_depth(1e9) return j.decode(('['):rep(1e5))", "too many nested"),
        ("local t = {('x'):rep(1e4)} t[2] = t t[3] = t return t", "lua-memory-limit"),
    ]);
}

#[test]
fn functions_take_any_number_of_arguments() {
    let with = |call: &str| {
        format!(
            "local t = {{}} for i = 1, 7999 do t[i] = 1 end \
             local function f(...) {call} end return f(1, 1, 1, unpack(t))"
        )
    };
    let every = "for _, library in ipairs{bit, cjson.new(), cmsgpack, struct, math, redis} do \
                 for _, call in pairs(library) do pcall(call, ...) end end return 'done'";
    check(&[
        (&with("return bit.bor(2, ...)"), ":3"),
        (&with(every), "done"),
        ("return select('#', xpcall(function() return unpack({}, 1, 100) end, type))", ":101"),
        ("return {xpcall(function() error{} end, type)}", "*[null, \"table\"]"),
    ]);
}

#[test]
fn the_name_of_a_chunk_outlives_a_collection() {
    let script = |name: &str| {
        format!(
            "local calls, kept = 0, {{}} \
             return select(2, load(function() \
               calls = calls + 1 collectgarbage() \
               for i = 1, 2000 do kept[i] = 'x' .. 100000 + i end \
               if calls == 2 then return '+' end \
             end, {name}))"
        )
    };
    check(&[
        (&script("nil"), "\"(load):1: unexpected"),
        (&script("'=sample\\0rest'"), "\"sample:1: unexpected"),
    ]);
}

#[test]
fn scripts_reach_nothing_of_others() {
    check(&[
        ("getmetatable('').__index = {}", "readonly table"),
        ("setmetatable(1, {})", "table expected"),
        ("getfenv(0).type = 1", "readonly table"),
        ("getfenv(redis.call).type = 1", "readonly table"),
        ("setfenv(redis.call, {})", "cannot change environment"),
        ("return newproxy", "nonexistent global"),
        ("return package", "nonexistent global"),
        ("return debug", "nonexistent global"),
        ("return redis.error_reply('A\\r\\n+B c')", "-A  +B c"),
        ("error{err = 'A\\r\\n+B c'}", "-A  +B c"),
        ("return redis.status_reply('A\\r\\n+B')", "+A  +B"),
    ]);
}

/// The stream and a full sync both replace the function that is running.
#[test]
fn what_the_master_sends_waits_for_a_script_on_the_replica() {
    const LIBRARY: &str = "#!lua name=slow\nredis.register_function{function_name='spin', flags={'no-writes'}, \
                           callback=function() while true do end end}";
    let (master, replica) = (Implementation::Ours.master(), Implementation::Ours.empty());
    ask(&master, "CONFIG SET repl-diskless-sync-delay 0 repl-ping-replica-period 3600");
    ask(&replica, "CONFIG SET busy-reply-threshold 1");
    attach(&replica, &master);
    let (mut writer, mut caller) = (master.connect_when_ok(), replica.connect_when_ok());
    for full_sync in [false, true] {
        assert_eq!(writer.call(&["FUNCTION", "LOAD", LIBRARY]).text(), "slow");
        same_data(&master, &replica);
        caller.send(&encode(&["FCALL_RO", "spin", "0"]));
        wait_until("the function runs", || ask(&replica, "DBSIZE").starts_with("BUSY"));
        if full_sync {
            writer.line("DEBUG CHANGE-REPL-ID");
            writer.line("CLIENT KILL TYPE replica");
            wait_until("a snapshot arrives", || replica.log().contains("Waiting for the running script"));
        } else {
            writer.line("FUNCTION FLUSH");
        }
        writer.line("INCR n");
        assert_eq!(writer.line("WAIT 1 100"), Value::Integer(0));
        assert_eq!(Client::connect(replica.port).line("FUNCTION KILL").text(), "OK");
        assert!(caller.read().unwrap().text().contains("killed"));
        same_data(&master, &replica);
    }
    assert_eq!(master.info("sync_full"), "2");
}
