//! Recorded traffic and several generators: which connection sends what, and in which order.

use std::collections::BTreeMap;
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use crate::{bench, counts, info, listen, number, report, serve_by, text};

type Seen = Arc<Mutex<BTreeMap<usize, Vec<(Instant, String)>>>>;

/// A server that records the commands of each connection.
fn remembering() -> (String, Seen) {
    let seen = Seen::default();
    let memory = seen.clone();
    let port = serve_by(move |connection, words| {
        if words[0] == "INFO" {
            return info();
        }
        memory.lock().unwrap().entry(connection).or_default().push((Instant::now(), words.join(" ")));
        "+OK\r\n".into()
    });
    (port, seen)
}

/// 300 commands of three clients within 600 ms, in the format of MONITOR.
fn recording() -> (std::path::PathBuf, Vec<Vec<String>>) {
    let (mut text, mut asked) = (String::from("OK\n"), vec![Vec::new(); 3]);
    for number in 0..300usize {
        let client = number * 7 % 3;
        let at = 2000 * number;
        text += &format!("1700000000.{at:06} [0 10.0.0.9:{client}] \"set\" \"key {client}\" \"{number}\"\n");
        asked[client].push(format!("set key {client} {number}"));
    }
    let path =
        std::env::temp_dir().join(format!("ringmaster-bench-{}-{:?}", std::process::id(), Instant::now()));
    std::fs::write(&path, text).unwrap();
    (path, asked)
}

#[test]
fn a_replay_asks_the_same_in_the_same_order() {
    let (path, asked) = recording();
    let file = path.display().to_string();
    for options in
        [&["--speed", "2"][..], &["--speed", "max", "--threads", "2", "-P", "4"], &["--rate", "1000"]]
    {
        let (port, seen) = remembering();
        let output = bench(&port, &[&["--replay", &file, "--json", "-"], options].concat());
        assert!(output.status.success(), "{}", text(&output));
        assert_eq!(number(&report(&output), "/counts/answered"), 300.0);
        let seen = seen.lock().unwrap();
        let mut heard: Vec<Vec<String>> =
            seen.values().map(|lines| lines.iter().map(|(_, line)| line.clone()).collect()).collect();
        heard.sort();
        let mut asked = asked.clone();
        asked.sort();
        assert_eq!(heard, asked, "{options:?}");
        let times = || seen.values().flatten().map(|(at, _)| *at);
        let span = times().max().unwrap() - times().min().unwrap();
        if options[0] == "--speed" && options[1] == "2" {
            assert!((280..450).contains(&span.as_millis()), "600 ms at twice the speed: {span:?}");
        }
    }
    std::fs::remove_file(path).unwrap();
}

#[test]
fn several_generators_ask_what_one_would() {
    let (listener, meeting) = listen();
    drop(listener);
    let meeting = format!("127.0.0.1:{meeting}");
    let (port, seen) = remembering();
    let load = ["--command", "SET __key__ __number__", "--rate", "600", "-D", "1s", "-c", "9", "--json", "-"];
    let start = |options: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_ringmaster-bench"));
        command.args(["-p", &port, "-q"]).args(load).args(options);
        command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
    };
    let joined = [start(&["--join", &meeting]), start(&["--join", &meeting, "--threads", "2"])];
    let first = start(&["--others", "2", "--listen", &meeting]).wait_with_output().unwrap();
    for other in joined {
        let output = other.wait_with_output().unwrap();
        assert!(output.status.success() && output.stdout.is_empty(), "{}", text(&output));
    }
    let report = report(&first);
    assert_eq!((&report["load"]["threads"], &report["load"]["connections"]), (&4.into(), &9.into()));
    assert_eq!(number(&report, "/counts/answered"), 600.0, "{}", counts(&report));
    assert_eq!(number(&report, "/latency/count"), 600.0);
    let seen = seen.lock().unwrap();
    let last = |(_, line): &(Instant, String)| line.rsplit(' ').next().unwrap().parse::<usize>().unwrap();
    let mut numbers: Vec<usize> = seen.values().flatten().map(last).collect();
    numbers.sort_unstable();
    assert_eq!(numbers, (0..600).collect::<Vec<_>>(), "each request once");
}

#[test]
fn generators_of_different_loads_do_not_mix() {
    let (listener, meeting) = listen();
    drop(listener);
    let meeting = format!("127.0.0.1:{meeting}");
    let (port, _) = remembering();
    let mut other = Command::new(env!("CARGO_BIN_EXE_ringmaster-bench"))
        .args(["-p", &port, "-P", "2", "--join", &meeting])
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let output = bench(&port, &["--others", "1", "--listen", &meeting]);
    assert!(text(&output).contains("has a different --pipeline"), "{}", text(&output));
    assert_eq!((output.status.code(), other.wait().unwrap().code()), (Some(1), Some(1)));
}
