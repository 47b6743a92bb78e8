//! Tests of the ingress. Of two cores, the first owns the keys `b` and `c`, and the second `a` and `d`.

use std::mem;

use commands::Args;
use commands::table::CommandRef;
use config::Config;

use crate::client::gather::ReplyMerge;
use crate::core::Core;
use crate::ingress::fan_out::{Plan, plan_of};
use crate::ingress::request::path_of;
use crate::ingress::{Path, submit_pipelines, take_replies};
use crate::process::listeners::ListenerKind;
use crate::scripts::{LibraryChange, LibraryScope, RestorePolicy};
use crate::{blocking, route};

/// Two cores on one thread, and a client on the ingress of the first.
struct Pair {
    cores: Vec<Core>,
    client: u32,
}

impl Pair {
    fn new(change: impl FnOnce(&mut Config)) -> Pair {
        let mut cores = Core::siblings_for_test(2, change);
        let client = cores[0].connect_to(ListenerKind::Ingress);
        Pair { cores, client }
    }

    /// Sends a request, and returns what the client can read before the sibling has run anything.
    fn send(&mut self, line: &str) -> String {
        self.cores[0].request(self.client, line)
    }

    /// Lets the sibling run what it was sent, and returns what the client can read then.
    fn exchange(&mut self) -> String {
        let [first, second] = &mut self.cores[..] else { unreachable!("there are two") };
        submit_pipelines(first);
        first.mesh.send_early();
        second.handle_messages();
        second.mesh.send_early();
        first.handle_messages();
        take_replies(first, &mem::take(second.mesh.replies(0).expect("core 0 is a sibling")));
        first.resume_clients();
        first.output(self.client)
    }

    /// Sends requests in one piece.
    fn send_pipeline(&mut self, lines: &[&str]) {
        let mut bytes = Vec::new();
        lines.iter().for_each(|line| resp::write_command(&mut bytes, Vec::from_iter(line.split(' ')).iter()));
        let mut client = self.cores[0].clients.take_at(self.client).unwrap();
        self.cores[0].receive(&mut client, &bytes);
        self.cores[0].clients.put(client);
    }

    fn request(&mut self, line: &str) -> String {
        self.send(line) + &self.exchange()
    }

    fn key_counts(&mut self) -> Vec<String> {
        let count = |core: &mut Core| {
            let client = core.connect();
            core.request(client, "DBSIZE")
        };
        self.cores.iter_mut().map(count).collect()
    }
}

fn with_command<R>(line: &str, work: impl FnOnce(CommandRef, &Args<'_>) -> R) -> R {
    let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
    let args = &Args::new(&words);
    work(CommandRef::resolve(args).expect("the command exists"), args)
}

#[test]
fn a_local_reply_waits_for_an_earlier_forwarded_one() {
    let mut pair = Pair::new(|_| ());
    assert_eq!(pair.send("INCRBY a 1"), "");
    assert_eq!(pair.send("INCRBY b 2"), "");
    assert_eq!(pair.exchange(), ":1 :2");
    assert_eq!(pair.key_counts(), [":1", ":1"]);
}

#[test]
fn a_confirmation_waits_for_an_earlier_forwarded_reply_even_if_replies_are_off() {
    for (mode, command, confirmation) in [
        ("OFF", "SUBSCRIBE c", "*3 $9 subscribe $1 c :1"),
        ("SKIP", "PUNSUBSCRIBE c", "*3 $12 punsubscribe $1 c :0"),
    ] {
        let mut pair = Pair::new(|_| ());
        for line in ["INCR a", &format!("CLIENT REPLY {mode}"), command] {
            assert_eq!(pair.send(line), "", "{line}");
        }
        assert_eq!(pair.exchange(), format!(":1 {confirmation}"));
    }
}

#[test]
fn only_the_commands_on_its_slot_travel_with_a_watch() {
    for (lines, at_once, later) in [
        (["WATCH a {a}2", "INCR a"], "+OK :1", ""),
        (["WATCH a", "INCR d"], "+OK", ":1"),
        (["WATCH d a", "INCR a"], "+OK", ":1"),
    ] {
        let mut pair = Pair::with_open_gates();
        pair.send_pipeline(&lines);
        assert_eq!([pair.exchange(), pair.exchange()], [at_once, later], "{lines:?}");
    }
}

#[test]
fn no_script_overtakes_a_watch() {
    let mut pair =
        Pair::new(|config| config.ringmaster.ingress_parallel_scripts = config::ParallelScripts::Yes);
    pair.send_pipeline(&["WATCH a", "EVAL return(redis.call('INCR',KEYS[1])) 1 b"]);
    assert_eq!(pair.key_counts(), [":0", ":0"]);
    assert_eq!(pair.exchange(), "+OK :1");
}

#[test]
fn a_transaction_on_one_slot_runs_on_its_owner_and_sees_its_watches() {
    let mut pair = Pair::with_open_gates();
    let mut transaction = |is_disturbed: bool| {
        assert_eq!(pair.request("WATCH a"), "+OK");
        if is_disturbed {
            let other = pair.cores[1].connect();
            pair.cores[1].request(other, "SET a 7");
        }
        pair.request("MULTI");
        pair.request("INCR a");
        pair.request("EXEC")
    };
    assert_eq!(transaction(false), "*1 :1");
    assert_eq!(transaction(true), "*-1");
}

#[test]
fn the_owner_refuses_a_transaction_on_one_slot_as_a_whole_and_ends_its_watches() {
    let mut pair = Pair::with_open_gates();
    for line in ["WATCH a", "MULTI", "GET a", "INCR a"] {
        pair.request(line);
    }
    pair.ask_sibling("CONFIG SET min-replicas-to-write 1");
    pair.cores[1].mesh.gates_mut().end_closure();
    pair.cores[1].update_gate();
    assert!(pair.request("EXEC").starts_with("-EXECABORT Transaction discarded because of: NOREPLICAS"));
    assert!(pair.cores[1].watch.is_empty());
}

#[test]
fn a_pipeline_goes_on_behind_a_transaction_that_watches_its_slot() {
    let mut pair = Pair::with_open_gates();
    pair.request("WATCH a");
    pair.send_pipeline(&["MULTI", "INCR a", "EXEC", "MULTI", "INCR a", "EXEC", "INCR a"]);
    assert_eq!(pair.exchange(), "+OK +QUEUED *1 :1 +OK +QUEUED *1 :2 :3");
}

#[test]
fn a_split_command_replies_in_the_order_of_its_keys() {
    let mut pair = Pair::with_open_gates();
    assert_eq!(pair.request("MSET a 1 b 2 d 4"), "+OK");
    assert_eq!(pair.key_counts(), [":1", ":2"]);
    assert_eq!(pair.request("MGET a b c d").replace(' ', ""), "*4$11$12$-1$14");
    assert_eq!(pair.request("DEL a b c"), ":2");
}

#[test]
fn a_subcommand_is_not_split_like_the_command_of_its_name() {
    let mut pair = Pair::new(|config| config.ringmaster.ingress_split_commands = true);
    assert_eq!(pair.request("SCRIPT EXISTS 0 1"), "*2 :0 :0");
}

#[test]
fn the_replies_of_all_cores_are_merged() {
    let mut pair = Pair::new(|_| ());
    for core in &mut pair.cores {
        let subscriber = core.connect();
        core.request(subscriber, "SUBSCRIBE news");
    }
    assert_eq!(pair.request("PUBSUB NUMSUB news"), "*2 $4 news :2");
    assert_eq!(pair.request("PUBSUB CHANNELS"), "*1 $4 news");
}

#[test]
fn a_message_goes_only_to_cores_that_may_have_subscribers() {
    let mut pair = Pair::new(|_| ());
    let subscriber = pair.cores[1].connect();
    let other = pair.cores[1].connect();
    for number in 0..5000 {
        pair.cores[1].request(other, &format!("SUBSCRIBE user:{number} {{news}}{number} n"));
        pair.cores[1].request(other, &format!("PSUBSCRIBE {number}*"));
    }
    for (subscribe, unsubscribe) in [("SUBSCRIBE news", "UNSUBSCRIBE"), ("PSUBSCRIBE n*", "RESET")] {
        assert_eq!(pair.send("PUBLISH news early"), ":0", "the sibling is not asked");
        assert_eq!(pair.send("PUBSUB NUMSUB news"), "*2 $4 news :0");
        pair.cores[1].request(subscriber, subscribe);
        assert_eq!((pair.send("PUBLISH news text"), pair.exchange()), (String::new(), ":1".into()));
        assert!(pair.cores[1].output(subscriber).ends_with("$4 news $4 text"));
        pair.cores[1].request(subscriber, unsubscribe);
    }
    assert_eq!(pair.send("PUBLISH news late"), ":0");
}

#[test]
fn a_read_of_a_stream_holds_up_its_pipeline_only_if_it_may_block() {
    for (read, replies) in [("XREAD STREAMS a 0", "*-1 :1"), ("XREAD BLOCK 0 STREAMS a 0", "")] {
        let mut pair = Pair::with_open_gates();
        pair.send_pipeline(&[read, "INCR d"]);
        assert_eq!(pair.exchange(), replies, "{read}");
    }
}

#[test]
fn a_key_in_argv_takes_no_lock_if_cores_have_replicas() {
    let mut pair = Pair::new(|_| ());
    pair.cores[0].env.process().core_states().set(1, crate::process::CoreState::HasReplicas, true);
    assert_eq!(pair.send("EVAL redis.call('TIME')return(redis.call('INCR',ARGV[1])) 0 b"), ":1");
    let operator = pair.cores[0].connect();
    assert!(pair.cores[0].request(operator, "INFO stats").contains("lock_acquisitions:0"));
}

#[test]
fn evalsha_needs_no_answer_from_a_sibling_and_brings_no_flushed_script_back() {
    let mut pair = Pair::new(|_| ());
    let loader = pair.cores[1].connect();
    let sha = pair.cores[1].request_words(loader, &["SCRIPT", "LOAD", "return 7"]).replace("$40 ", "");
    assert_eq!(pair.send(&format!("EVALSHA {sha} 1 b")), ":7");
    assert_eq!(pair.send("SCRIPT FLUSH"), "");
    assert!(pair.cores[0].shared.scripts[1].text_of(sha.as_bytes()).is_none());
    assert_eq!(pair.exchange(), "+OK");
    assert!(pair.send(&format!("EVALSHA {sha} 1 b")).starts_with("-NOSCRIPT"));
}

#[test]
fn a_script_that_uses_only_its_key_runs_on_the_core_of_that_key_without_the_lock() {
    const LIMITER: &str = "#!lua flags=no-cluster\nreturn redis.call('INCRBY', KEYS[1], #ARGV)";
    let mut pair = Pair::new(|_| ());
    let loader = pair.cores[0].connect();
    let sha = pair.cores[0].request_words(loader, &["SCRIPT", "LOAD", LIMITER]).replace("$40 ", "");
    // A cross-core transaction would wait for the second core, which has no thread.
    assert_eq!(pair.send(&format!("EVALSHA {sha} 1 b x")), ":1");
    assert_eq!(pair.request(&format!("EVALSHA {sha} 1 a x y")), ":2", "the sibling gets the text");
    assert_eq!(pair.cores[0].request_words(pair.client, &["EVAL", LIMITER, "1", "a", "x"]), "");
    assert_eq!((pair.exchange(), pair.key_counts()), (":3".into(), vec![":1".into(), ":1".into()]));
    let stats = pair.cores[0].request(loader, "INFO stats");
    for field in ["requests_local:1", "requests_forwarded:2", "requests_locked:0", "lock_acquisitions:0"] {
        assert!(stats.contains(field), "{field}");
    }
}

#[test]
fn a_busy_sibling_does_not_refuse_what_has_already_taken_effect() {
    let mut pair = Pair::new(|config| config.limits.busy_reply_threshold = 1);
    let runner = pair.cores[1].connect();
    pair.cores[1].request_words(runner, &["EVAL", "while true do end", "1", "a"]);
    assert!(pair.request("GET a").starts_with("-BUSY"));
    assert_eq!(pair.request("CONFIG SET maxmemory-samples 7"), "+OK");
    assert_eq!(pair.request("PUBLISH channel text"), ":0");
}

#[test]
fn the_arguments_can_decide_how_a_command_reaches_the_cores() {
    let (pair, single) = (Pair::new(|_| ()), Core::for_test());
    let plan = |core: &Core, line| with_command(line, |command, args| plan_of(&core.env, command, args));
    for (line, expected) in [
        ("ACL LOG", Some(Plan::Report)),
        ("ACL LOG RESET", Some(Plan::Parts(ReplyMerge::Ok))),
        ("CLIENT KILL 127.0.0.1:1", Some(Plan::Parts(ReplyMerge::FirstSuccess))),
        ("CLIENT KILL TYPE normal", Some(Plan::Parts(ReplyMerge::Sum))),
        ("CLUSTER GETKEYSINSLOT 0 5", Some(Plan::Parts(ReplyMerge::Join(5)))),
        ("DEBUG DIGEST", Some(Plan::Report)),
        ("PING", None),
    ] {
        assert_eq!(plan(&pair.cores[0], line), expected, "{line}");
        assert_eq!(plan(&single, line), None, "{line}");
    }
}

#[test]
fn only_some_commands_leave_the_core_of_their_slot() {
    let leaves = |core: &mut Core, line| {
        let client = core.connect_to(ListenerKind::Ingress);
        let client = core.clients.take_at(client).unwrap();
        with_command(line, |command, args| {
            path_of(core, &client, command, args, route::keys_of(&command, args)) == Path::AnyCore
        })
    };
    let mut core = Core::for_test();
    for line in [
        "MGET a b",
        "SORT a BY w*",
        "DBSIZE",
        "WATCH a",
        "EVAL script 0",
        "EVAL script 1 a",
        "MIGRATE host 1 a 0 0",
    ] {
        assert!(leaves(&mut core, line), "{line}");
    }
    for line in ["GET a", "MGET {a}1 {a}2", "SORT a BY nosort", "PING"] {
        assert!(!leaves(&mut core, line), "{line}");
    }
    let mut parallel = Core::for_test_with(|config| {
        config.ringmaster.ingress_parallel_scripts = config::ParallelScripts::Yes
    });
    assert!(!leaves(&mut parallel, "EVAL script 1 a") && leaves(&mut parallel, "EVAL script 2 a b"));
}

#[test]
fn a_client_that_waits_for_keys_of_several_slots_is_served_once() {
    let mut core = Core::for_test();
    let (waiter, writer) = (core.connect_to(ListenerKind::Ingress), core.connect_to(ListenerKind::Ingress));
    assert_eq!(core.request(waiter, "BLPOP a b 0"), "");
    assert_eq!(core.request(writer, "RPUSH b x"), ":1");
    assert_eq!(core.output(waiter), "*2 $1 b $1 x");
    assert_eq!(core.request(writer, "RPUSH a y"), ":1");
    assert_eq!(core.request(writer, "LLEN a"), ":1");
}

impl Pair {
    fn with_open_gates() -> Pair {
        let mut pair = Pair::new(|config| config.ringmaster.ingress_port = 6000);
        pair.cores.iter_mut().for_each(|core| assert!(core.update_gate()));
        pair
    }

    /// Sends a request to the port of the sibling.
    fn ask_sibling(&mut self, line: &str) -> String {
        let client = self.cores[1].connect();
        self.cores[1].request(client, line)
    }
}

#[test]
fn a_pipeline_of_transactions_does_not_wait_for_the_sibling() {
    let mut pair = Pair::with_open_gates();
    for line in
        ["MSET a 1 b 2", "INCR b", "MULTI", "INCR a", "MGET b a c", "LPOP a", "DEL b d", "EXEC", "EXISTS a b"]
    {
        assert_eq!(pair.send(line), "", "{line}");
    }
    let replies = pair.exchange().replace("+QUEUED ", "");
    let wrong_type = "-WRONGTYPE Operation against a key holding the wrong kind of value";
    assert_eq!(replies, format!("+OK :3 +OK *4 :2 *3 $1 3 $1 2 $-1 {wrong_type} :1 :1"));
}

#[test]
fn a_core_runs_its_pieces_before_anything_that_could_refuse_them() {
    for line in ["CLIENT PAUSE 1000 WRITE", "CONFIG SET maxmemory-samples 6", "EVAL return 0"] {
        let mut pair = Pair::with_open_gates();
        pair.send("MSET a 1 b 2");
        assert_eq!(pair.key_counts(), [":1", ":0"]);
        pair.ask_sibling(line);
        assert_eq!(pair.key_counts(), [":1", ":1"], "{line}");
        assert!(!pair.cores[1].update_gate(), "{line} leaves the gate closed");
    }
}

#[test]
fn a_pop_on_two_cores_takes_one_element_of_two_that_come_at_once() {
    let mut pair = Pair::with_open_gates();
    assert_eq!(pair.request("BLPOP b a 0"), "");
    assert_eq!(pair.ask_sibling("RPUSH a first"), ":1");
    let pusher = pair.cores[0].connect();
    assert_eq!(pair.cores[0].request(pusher, "RPUSH b second"), ":1");
    assert_eq!(pair.exchange(), "*2 $1 a $5 first");
    assert_eq!(pair.key_counts(), [":1", ":0"]);
}

#[test]
fn a_pop_comes_before_the_next_command_that_was_queued_for_a_held_core() {
    let mut pair = Pair::with_open_gates();
    assert_eq!(pair.request("BLPOP b a 0"), "");
    let worker = mem::replace(&mut pair.client, pair.cores[0].connect_to(ListenerKind::Ingress));
    pair.send_pipeline(&["RPUSH a job", "LLEN a"]);
    submit_pipelines(&mut pair.cores[0]);
    pair.cores[1].coordinator.hold_for_test(true);
    pair.cores[1].run_queued_pieces();
    pair.cores[1].coordinator.hold_for_test(false);
    assert_eq!(pair.exchange(), ":1 :0");
    assert_eq!(pair.cores[0].output(worker), "*2 $1 a $3 job");
}

#[test]
fn a_pop_leaves_its_later_key_alone_while_it_stands_behind_a_wait_that_needs_the_lock() {
    let mut pair = Pair::with_open_gates();
    for pop in ["BLPOP a b 0", "BLPOP b d 0"] {
        assert_eq!(pair.request(pop), "");
        pair.client = pair.cores[0].connect_to(ListenerKind::Ingress);
    }
    pair.send_pipeline(&["RPUSH a 1", "RPUSH b 2", "RPUSH d 3"]);
    submit_pipelines(&mut pair.cores[0]);
    pair.cores.iter_mut().for_each(Core::run_queued_pieces);
    let count = |core: usize, key: &[u8]| pair.cores[core].data.keys().total_in_slot(base::key_slot(key));
    assert_eq!([count(1, b"a"), count(0, b"b"), count(1, b"d")], [0, 1, 1]);
}

#[test]
fn a_pop_that_a_sibling_has_served_cannot_be_unblocked() {
    let mut pair = Pair::with_open_gates();
    pair.request("BLPOP b a 0");
    pair.ask_sibling("RPUSH a job");
    let other = pair.cores[0].connect();
    assert_eq!(pair.cores[0].request(other, "CLIENT UNBLOCK 1"), ":0");
    assert_eq!(pair.exchange(), "*2 $1 a $3 job");
}

#[test]
fn a_pop_does_not_time_out_before_it_has_seen_all_its_keys() {
    let mut pair = Pair::with_open_gates();
    pair.ask_sibling("RPUSH a job");
    pair.send("BLPOP b a 0.001");
    pair.cores[0].env.set_clock(u64::MAX / 2);
    blocking::time_out_blocked(&mut pair.cores[0]);
    assert_eq!(pair.exchange(), "*2 $1 a $3 job");
}

#[test]
fn a_forwarded_read_does_not_use_the_clock_of_an_earlier_moment() {
    let mut pair = Pair::new(|_| ());
    let client = pair.cores[1].connect();
    pair.cores[1].env.set_clock(1000);
    assert_eq!(pair.cores[1].request(client, "SET a 1 PXAT 2000"), "+OK");
    assert_eq!(pair.cores[1].request(client, "EXISTS a"), ":1");
    assert_eq!(pair.request("EXISTS a"), ":0");
}

#[test]
fn a_pipeline_takes_effect_on_all_its_cores_at_one_moment() {
    let mut pair = Pair::with_open_gates();
    pair.send_pipeline(&["INCR a", "INCR b", "INCR a"]);
    assert_eq!(pair.key_counts(), [":0", ":0"]);
    submit_pipelines(&mut pair.cores[0]);
    assert!(pair.cores.iter().all(|core| core.mesh.gates().queued() == 1));
    assert_eq!(pair.exchange(), ":1 :1 :2");
}

impl Pair {
    /// Gives one core the function `count`, which begins with `preamble`.
    fn load_counter(&mut self, core: usize, preamble: &str) {
        let function = format!("function(keys) {preamble} return redis.call('INCR', keys[1]) end");
        let code = [format!("#!lua name=l\nredis.register_function('count', {function})").into_bytes()];
        let (core, scope) = (&mut self.cores[core], LibraryScope { runs: true, stores_at: None });
        core.scripting.change_libraries(LibraryChange::Load(&code, RestorePolicy::Replace), scope).unwrap();
        core.update_gate();
    }
}

#[test]
fn a_pipeline_of_short_functions_passes_the_gates() {
    let mut pair = Pair::with_open_gates();
    (0..2).for_each(|core| pair.load_counter(core, ""));
    pair.send_pipeline(&["FCALL count 1 a", "FCALL COUNT 1 b", "FCALL count 1 a"]);
    submit_pipelines(&mut pair.cores[0]);
    assert!(pair.cores.iter().all(|core| core.mesh.gates().queued() == 1));
    assert_eq!(pair.exchange(), ":1 :1 :2");
}

#[test]
fn a_function_that_is_replaced_on_its_way_can_be_suspended_and_keeps_its_place() {
    let mut pair = Pair::with_open_gates();
    pair.ask_sibling("CONFIG SET busy-reply-threshold 1");
    pair.cores[1].mesh.gates_mut().end_closure();
    (0..2).for_each(|core| pair.load_counter(core, ""));
    pair.send_pipeline(&["FCALL count 1 a", "INCR b"]);
    pair.load_counter(1, "while true do end");
    assert_eq!(pair.exchange(), "");
    assert!(pair.cores[1].scripting.is_suspended());
    assert_eq!(pair.cores[0].data.keys().total_in_slot(base::key_slot(b"b")), 0);
}

#[test]
fn a_pipeline_stops_at_a_command_that_is_paused() {
    let mut pair = Pair::with_open_gates();
    pair.ask_sibling("CLIENT PAUSE 100000 WRITE");
    pair.send_pipeline(&["INCR a", "INCR b", "MGET b c"]);
    assert_eq!(pair.exchange() + &pair.exchange(), "");
    assert_eq!(pair.key_counts(), [":0", ":0"]);
    pair.ask_sibling("CLIENT UNPAUSE");
    pair.cores[1].run_postponed();
    assert_eq!([pair.exchange(), pair.exchange()], [":1", ":1 *2 $1 1 $-1"]);
}

#[test]
fn a_jump_of_the_system_clock_ends_no_pause() {
    let mut pair = Pair::with_open_gates();
    pair.ask_sibling("CLIENT PAUSE 100000 WRITE");
    pair.cores[1].env.set_clock(u64::MAX / 2);
    pair.cores[1].mesh.gates_mut().end_closure();
    assert!(!pair.cores[1].update_gate(), "the gate stays closed");
    assert_eq!(pair.ask_sibling("SET a 1"), "");
}

#[test]
fn a_core_serves_other_clients_while_a_move_waits_for_a_busy_sibling() {
    let mut pair = Pair::with_open_gates();
    assert_eq!(pair.send("LMOVE b a LEFT LEFT"), "");
    let other = pair.cores[0].connect_to(ListenerKind::Ingress);
    assert_eq!(pair.cores[0].request(other, "RPUSH b x"), ":1");
    assert!(!pair.cores[0].coordinator.has_lock());
}

#[test]
fn no_pipeline_waits_at_the_gate_of_a_suspended_script() {
    let mut pair = Pair::with_open_gates();
    pair.ask_sibling("CONFIG SET busy-reply-threshold 1");
    let runner = pair.cores[1].connect();
    pair.cores[1].request_words(runner, &["EVAL", "while true do end", "1", "a"]);
    pair.cores[1].mesh.gates_mut().end_closure();
    pair.cores[1].update_gate();
    pair.send_pipeline(&["GET a", "GET d"]);
    assert!(pair.exchange().starts_with("-BUSY"));
    assert_eq!(pair.cores[1].mesh.gates().queued(), 0);
}

#[test]
fn only_writes_that_change_cores_tie_the_logs_and_none_waits_for_them() {
    for (pipeline, tickets, own_keys) in [
        (&["INCR a", "GET b", "INCR d"][..], 0, ":0"),
        (&["INCR b", "GET a", "INCR c"], 0, ":2"),
        (&["INCR a", "INCR b", "INCR d"], 1, ":1"),
        (&["INCR b", "INCR a"], 1, ":1"),
        (&["INCR a", "MSETNX b 1 c 1"], 1, ":2"),
    ] {
        let mut pair = Pair::with_open_gates();
        for core in &mut pair.cores {
            let mut config = core.env.config().clone();
            config.persistence.appendonly = true;
            core.apply_config(core.env.config_version(), config);
            core.update_gate();
            core.mesh.pulses().beat(core.env.bus_now(), std::time::Duration::from_secs(1), true);
        }
        pair.send_pipeline(pipeline);
        submit_pipelines(&mut pair.cores[0]);
        pair.cores[0].run_queued_pieces();
        assert_eq!(pair.cores[0].mesh.gates().next_ticket() - 1, tickets, "{pipeline:?}");
        assert_eq!(pair.key_counts()[0], own_keys, "{pipeline:?}");
    }
}

#[test]
fn a_pipeline_does_not_run_as_part_of_the_file_that_a_core_is_loading() {
    let mut pair = Pair::with_open_gates();
    pair.cores[1].loading.begin(1, 0);
    pair.cores[1].update_gate();
    pair.send_pipeline(&["SET a 1", "GET d"]);
    submit_pipelines(&mut pair.cores[0]);
    crate::writes::with_expired_keys(&mut pair.cores[1], commands::ExpiredKeys::Keep, |core| {
        core.close_gate();
        assert!(core.data.is_replaying() && core.mesh.gates().begun() == 1);
    });
    assert_eq!(pair.exchange().matches("-LOADING").count(), 2);
}

#[test]
fn script_exists_asks_no_sibling_for_scripts_that_this_core_has() {
    let mut pair = Pair::new(|_| ());
    let sha = pair.request("SCRIPT LOAD return(1)").replace("$40 ", "");
    assert_eq!(pair.send(&format!("SCRIPT EXISTS {sha}")), "*1 :1");
    assert_eq!(pair.send(&format!("SCRIPT EXISTS {sha} 0")), "");
    assert_eq!(pair.exchange(), "*2 :1 :0");
}

#[test]
fn a_script_on_a_sibling_has_the_rules_that_hold_at_its_place_in_the_pipeline() {
    let script = "EVAL return(redis.call('incr',KEYS[1])) 1 a";
    let mut pair = Pair::with_open_gates();
    pair.send_pipeline(&["ACL SETUSER default -incr", script, "PING"]);
    assert!(pair.exchange().starts_with("+OK -ERR ACL failure in script"));
    assert_eq!(pair.send("ACL SETUSER default +incr"), "+OK");
    assert_eq!(pair.request(script), ":1");
}

#[test]
fn a_burst_of_notifications_fits_into_the_queue_to_a_sibling() {
    let mut pair = Pair::new(|config| {
        config.ringmaster.ingress_port = 6000;
        config.keyspace.notify_keyspace_events = config::notify::KEYEVENT | config::notify::STRING;
    });
    pair.request("SUBSCRIBE __keyevent@0__:set");
    pair.cores[1].update_event_recording();
    let keys = (1000..2000).map(|n| format!("{{a}}{n}"));
    pair.ask_sibling(&keys.clone().fold("MSET".to_owned(), |line, key| format!("{line} {key} 1")));
    let events = keys.map(|key| format!("*3 $7 message $18 __keyevent@0__:set $7 {key}"));
    assert!(pair.exchange() == Vec::from_iter(events).join(" "));
}

#[test]
fn tracking_waits_for_a_moving_connection_only_if_it_names_another_client() {
    let mut pair = Pair::new(|_| ());
    pair.cores[0].env.process().client_moves().begin(1, 0);
    assert_eq!(pair.send("CLIENT TRACKING ON"), "+OK");
    assert_eq!(pair.send("CLIENT TRACKING ON REDIRECT 2"), "");
}
