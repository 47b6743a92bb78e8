//! How failures are reported: first, and to users, scripts and files alike.

use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use crate::{bench, bulk, counts, info, number, report, serve_by, text};

/// Returns an error for every `nth` GET, and replies to the others after `delay_ms`.
fn failing(nth: usize, delay_ms: u64) -> String {
    let count = AtomicUsize::new(1);
    serve_by(move |_, words| match words[0].as_str() {
        "INFO" => info(),
        _ if count.fetch_add(1, Ordering::Relaxed).is_multiple_of(nth) => "-OOM no room\r\n".into(),
        _ => {
            thread::sleep(Duration::from_millis(delay_ms));
            bulk("x")
        }
    })
}

#[test]
fn a_run_with_many_failures_has_failed() {
    let port = failing(4, 0);
    let output = bench(&port, &["-n", "400", "-c", "4"]);
    assert_eq!(output.status.code(), Some(2));
    assert!(
        text(&output).starts_with("FAILED: 25.0% of the requests failed: 100 OOM\n"),
        "{}",
        text(&output)
    );
    let tolerant = bench(&port, &["-n", "400", "-c", "4", "--fail-if", "errors>30%"]);
    assert!(tolerant.status.success(), "{}", text(&tolerant));
    let all = text(&bench(&failing(1, 0), &["-n", "50"]));
    assert!(all.contains("GET: 0 requests/s") && !all.contains("0.000"), "{all}");
}

#[test]
fn limits_give_an_exit_status() {
    let port = failing(usize::MAX, 10);
    let run = |limit| bench(&port, &["-n", "40", "-c", "4", "--fail-if", limit]);
    let (broken, kept) = (run("p50>5ms"), run("p50>5s"));
    assert_eq!((broken.status.code(), kept.status.code()), (Some(2), Some(0)), "{}", text(&kept));
    assert!(text(&broken).starts_with("FAILED: p50>5ms: measured "), "{}", text(&broken));
    let wrong = run("p99>+5%");
    assert_eq!(wrong.status.code(), Some(1));
    assert!(text(&wrong).contains("compare"), "{}", text(&wrong));
}

#[test]
fn an_interrupted_run_is_marked_and_counts_what_is_known() {
    // The first five requests are answered, the others never.
    let asked = Arc::new(AtomicUsize::new(0));
    let count = asked.clone();
    let port = serve_by(move |_, words| {
        if words[0] == "GET" && count.fetch_add(1, Ordering::Relaxed) >= 5 {
            thread::sleep(Duration::from_secs(60));
        }
        if words[0] == "INFO" { info() } else { bulk("x") }
    });
    let child = Command::new(env!("CARGO_BIN_EXE_ringmaster-bench"))
        .args(["-p", &port, "-q", "-c", "1", "-D", "60s", "--timeout", "60s", "--json", "-"])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    while asked.load(Ordering::Relaxed) < 6 {
        thread::yield_now();
    }
    // SAFETY: the child has not been waited for, so its process ID is still valid.
    unsafe { libc::kill(child.id() as i32, libc::SIGINT) };
    let output = child.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(130), "{}", text(&output));
    let report = report(&output);
    assert_eq!((&report["interrupted"], &report["runs"][0]["interrupted"]), (&true.into(), &true.into()));
    let count = |name| number(&report, &format!("/counts/{name}"));
    assert_eq!(
        (count("offered"), count("answered"), count("unfinished")),
        (5.0, 5.0, 1.0),
        "{}",
        counts(&report)
    );
    assert!(crate::remarks(&output).starts_with("INTERRUPTED"), "{}", text(&output));
}

#[test]
fn too_few_connections_are_named_with_the_number_to_use() {
    let port = failing(usize::MAX, 20);
    let run = |connections: &str| {
        let load = ["--rate", "500", "-D", "1s", "--timeout", "500ms", "-c", connections, "--json", "-"];
        report(&bench(&port, &load))
    };
    let few = run("4");
    let needed = number(&few, "/generator/connections_needed");
    assert!((10.0..60.0).contains(&needed), "{needed} connections for 500/s of 20 ms");
    let enough = run(&needed.to_string());
    assert_eq!(number(&enough, "/generator/connections_needed"), 0.0, "{}", counts(&enough));
    assert_eq!(number(&enough, "/counts/dropped"), 0.0, "{}", counts(&enough));
}

#[test]
fn a_run_that_finds_nothing_says_how_to_write_the_keys() {
    let port = serve_by(|_, words| if words[0] == "INFO" { info() } else { "$-1\r\n".into() });
    let shown = text(&bench(&port, &["-n", "50"]));
    assert!(shown.contains("! every GET found nothing: write the keys first, with --preload"), "{shown}");
    let found = text(&bench(&failing(usize::MAX, 0), &["-n", "50"]));
    assert!(!found.contains("--preload"), "{found}");
}

#[test]
fn every_line_fits_a_terminal() {
    let port = failing(3, 1);
    for load in [&["--rate", "900", "-D", "500ms"][..], &["-t", "set,get", "-n", "100", "--repeat", "2"]] {
        let shown = text(&bench(&port, load));
        assert!(shown.lines().all(|line| line.chars().count() <= 80), "{shown}");
    }
}
