//! Workloads that are more than single commands: scripts, transactions, cursors, workers and subscribers.

use std::collections::BTreeMap;
use std::process::Command;
use std::sync::{Arc, Mutex};

use crate::{bench, bulk, info, number, report, serve_by, text};

/// Runs the generator against `answer`. Returns its report, and the commands of each connection that sent any.
fn run(arguments: &str, answer: fn(&[String]) -> String) -> (serde_json::Value, Vec<Vec<String>>) {
    let seen = Arc::new(Mutex::new(BTreeMap::<usize, Vec<String>>::new()));
    let memory = seen.clone();
    let port = serve_by(move |connection, words| {
        if words[0] == "INFO" {
            return info();
        }
        memory.lock().unwrap().entry(connection).or_default().push(words.join(" "));
        answer(words)
    });
    let arguments: Vec<&str> = arguments.split(' ').chain(["--json", "-"]).collect();
    let report = report(&bench(&port, &arguments));
    let seen = seen.lock().unwrap().values().cloned().collect();
    (report, seen)
}

fn names(commands: &[String]) -> Vec<&str> {
    commands.iter().filter_map(|command| command.split(' ').next()).collect()
}

#[test]
fn a_script_is_loaded_and_called_by_the_name_that_the_server_gave_it() {
    let answer = |words: &[String]| if words[0] == "SCRIPT" { bulk("f00d") } else { ":1\r\n".into() };
    let (_, seen) = run("-t limiter -n 3 -c 1", answer);
    assert!(seen[0][0].starts_with("SCRIPT LOAD local"), "{seen:?}");
    assert_eq!(
        seen[1].iter().filter(|line| line.starts_with("EVALSHA f00d 1 limit:")).count(),
        3,
        "{seen:?}"
    );
}

#[test]
fn a_transaction_is_one_request_and_fails_with_its_first_error() {
    let (report, seen) = run("-t multi -n 6 -c 1 -P 3 -r 2 --distribution sequential", |words| {
        let is_refused = words[0] == "DECRBY" && words[1].ends_with('1');
        if is_refused { "-NOPERM not this key\r\n".into() } else { "+OK\r\n".into() }
    });
    assert_eq!(names(&seen[0]), ["MULTI", "DECRBY", "INCRBY", "EXEC"].repeat(6));
    assert_eq!(["/counts/answered", "/errors/NOPERM"].map(|path| number(&report, path)), [6.0, 3.0]);
}

#[test]
fn each_call_of_scan_has_the_cursor_of_the_previous_reply() {
    let (_, seen) = run("-t scan -n 5 -c 1", |words| {
        let next = (words[1].parse::<u64>().unwrap() + 70) % 210;
        format!("*2\r\n{}*1\r\n{}", bulk(&next.to_string()), bulk("item:42"))
    });
    let cursors: Vec<&str> = seen[0].iter().filter_map(|line| line.split(' ').nth(1)).collect();
    assert_eq!(cursors, ["0", "70", "140", "0", "70"]);
}

#[test]
fn a_worker_adds_a_job_only_for_one_that_it_got() {
    let (report, seen) = run("-t workers3 -n 4 -c 1", |_| ":1\r\n".into());
    assert_eq!(names(&seen[0]), ["DEL", "LPUSH"]);
    assert_eq!(names(&seen[1]), ["BRPOP", "LPUSH"].repeat(4));
    assert_eq!(number(&report, "/counts/answered"), 4.0);

    let refusing = |words: &[String]| if words[0] == "BRPOP" { "-ERR no\r\n" } else { ":1\r\n" }.into();
    let (report, seen) = run("-t workers3 -n 4 -c 1", refusing);
    assert_eq!((names(&seen[1]), number(&report, "/counts/errors")), (vec!["BRPOP"; 4], 4.0));
}

#[test]
fn the_round_trips_of_a_job_use_one_queue() {
    let (report, seen) = run("-t script-jobs -n 5 -c 1", |_| bulk("f00d"));
    assert_eq!((seen[1].len(), number(&report, "/counts/answered")), (15, 5.0));
    for job in seen[1].chunks(3) {
        let queue = job[0].split([' ', ':']).nth(3).unwrap();
        for (line, step) in job.iter().zip(["add", "take", "finish"]) {
            assert!(line.contains(&format!("{queue}:busy {queue}:log {queue}: {step}")), "{job:?}");
        }
    }
}

#[test]
fn subscribers_only_listen_and_their_messages_are_no_replies() {
    let (report, seen) = run("-t publish100 -n 10 -c 2 --threads 2", |words| match &words[0][..] {
        "SUBSCRIBE" => {
            let (confirmed, message, channel) = (bulk("subscribe"), bulk("message"), bulk("events"));
            format!("*3\r\n{confirmed}{channel}:1\r\n*3\r\n{message}{channel}{}", bulk("text"))
        }
        _ => ":100\r\n".into(),
    });
    assert_eq!(seen.iter().filter(|commands| **commands == ["SUBSCRIBE events"]).count(), 100);
    assert_eq!(["/counts/answered", "/counts/lost"].map(|path| number(&report, path)), [10.0, 0.0]);
}

#[test]
fn a_subscriber_that_is_refused_or_dropped_is_a_failure() {
    let refusing =
        |words: &[String]| if words[0] == "SUBSCRIBE" { "-NOPERM no\r\n" } else { ":0\r\n" }.into();
    let dropping = |words: &[String]| if words[0] == "SUBSCRIBE" { "" } else { ":0\r\n" }.into();
    for answer in [refusing, dropping] {
        let (report, _) = run("-t publish1 -n 5 -c 1", answer);
        assert!(number(&report, "/counts/lost") >= 1.0 && report["problems"][0].is_string(), "{report}");
    }
}

#[test]
fn mistakes_are_found_before_a_server_is_needed() {
    for (arguments, expected) in [
        ("-p 1 -t workers1 -P 2", "--pipeline must be 1"),
        ("-p 1 -t scan -P 2", "--pipeline must be 1"),
        ("scale --server /nowhere -t ingress,limitter", "workload 'limitter'"),
        ("scale --server /nowhere -t classic", "in turn"),
        ("scale --server /nowhere -t scan --command PING", "cannot be used with"),
    ] {
        let output =
            Command::new(env!("CARGO_BIN_EXE_ringmaster-bench")).args(arguments.split(' ')).output().unwrap();
        assert!(output.status.code() == Some(1) && text(&output).contains(expected), "{}", text(&output));
    }
}
