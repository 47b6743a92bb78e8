//! `ringmaster-bench` with real servers: a server that stalls, a cluster that loses a master, recorded traffic that is
//! replayed, servers that it starts itself, and the HTML page in a browser.

use std::fs;
use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

use kit::{Client, Process, binary, free_ports, ringmaster, run, standalone_peer, wait_until};
use serde_json::Value;

/// Starts `ringmaster-bench` against `server`. It writes its JSON report to the file `name` in the server's folder.
fn start(server: &Process, name: &str, arguments: &[&str]) -> Child {
    let json = server.folder.join(name);
    Command::new(binary("ringmaster-bench"))
        .args(["-q", "-p", &server.port.to_string(), "--json", &json.display().to_string()])
        .args(arguments)
        .stdout(Stdio::null())
        .spawn()
        .expect("it starts")
}

/// Waits until the benchmark ends with one of these exit codes. Returns the first run of its report.
fn finish_with(status: &[i32], mut bench: Child, server: &Process, name: &str) -> Value {
    let ended = bench.wait().expect("a child of ours").code();
    let text = fs::read_to_string(server.folder.join(name)).expect("it wrote its JSON");
    let mut report: Value = serde_json::from_str(&text).expect("JSON");
    assert!(ended.is_some_and(|code| status.contains(&code)), "{ended:?}: {}", report["problems"]);
    report["runs"][0].take()
}

fn finish(bench: Child, server: &Process, name: &str) -> Value {
    finish_with(&[0], bench, server, name)
}

fn number(run: &Value, path: &str) -> f64 {
    run.pointer(path).and_then(Value::as_f64).unwrap_or_else(|| panic!("no number {path} in {run}"))
}

fn signal(process: &Process, signal: i32) {
    // SAFETY: the child has not been waited for, so its process ID is still valid.
    unsafe { libc::kill(process.pid() as i32, signal) };
}

/// The server stops for 200 ms in each second. In an open loop, one request in five is due during that time, which
/// shows in the p99. A closed loop sends no requests in that time, so its p99 does not show it.
#[test]
fn an_open_loop_shows_what_a_closed_loop_hides() {
    let server = ringmaster(1, &["--bootstrap", "yes"]);
    let open = start(&server, "open", &["-D", "4s", "--rate", "2000", "-c", "4"]);
    let closed = start(&server, "closed", &["-D", "4s", "-c", "1"]);
    let [open, closed] = std::thread::scope(|scope| {
        let ((ended, wait), stalling) = (channel(), &server);
        scope.spawn(move || {
            let over =
                |limit| wait.recv_timeout(Duration::from_millis(limit)) != Err(RecvTimeoutError::Timeout);
            while !over(800) {
                signal(stalling, libc::SIGSTOP);
                let over = over(200);
                signal(stalling, libc::SIGCONT);
                if over {
                    break;
                }
            }
        });
        let runs = [finish(open, &server, "open"), finish(closed, &server, "closed")];
        ended.send(()).expect("somebody waits");
        runs
    });
    let [seen, hidden] = [&open, &closed].map(|run| number(run, "/latency/p99"));
    assert!(seen > 150.0, "p99 of the open loop: {seen} ms");
    assert!(hidden < seen / 2.0, "p99 of the closed loop: {hidden} ms, of the open loop: {seen} ms");
    assert!(number(&closed, "/latency/max") > 150.0, "the closed loop met the stall");
}

/// A cluster of three masters with one replica each.
fn three_and_three() -> Vec<Process> {
    let nodes: Vec<Process> = (0..6).map(|_| ringmaster(1, &["--cluster-node-timeout", "2000"])).collect();
    let addresses: Vec<String> = nodes.iter().map(|node| format!("127.0.0.1:{}", node.port)).collect();
    let words = ["--cluster", "create"].into_iter().chain(addresses.iter().map(String::as_str));
    let output =
        run("redis-cli", &words.chain(["--cluster-replicas", "1", "--cluster-yes"]).collect::<Vec<_>>());
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
    for node in &nodes {
        wait_until("every master has its replica", || {
            let mut client = Client::connect(node.port);
            let links = |text: String| text.contains("connected_slaves:1") || text.contains("link_status:up");
            let nodes = client.line("CLUSTER NODES").text();
            client.line("CLUSTER INFO").text().contains("cluster_state:ok")
                && links(client.line("INFO replication").text())
                && nodes.lines().filter(|line| line.contains("slave")).count() == 3
        });
    }
    nodes
}

/// Reads can go to the replicas, which accept them because of READONLY.
fn replicas_answer(nodes: &[Process]) {
    // A replica is shown to clients only once it has data.
    finish(
        start(&nodes[0], "filled", &["--command", "SET __key__ __data__", "-n", "1000"]),
        &nodes[0],
        "filled",
    );
    let mut client = Client::connect(nodes[0].port);
    wait_until("clients are told of all nodes", || {
        let slots = client.line("CLUSTER SLOTS").to_string();
        nodes.iter().all(|node| slots.contains(&node.port.to_string()))
    });
    let load = ["--command", "GET __key__", "-n", "2000", "--replica-share", "1", "--resp", "3"];
    let run = finish(start(&nodes[0], "replicas", &load), &nodes[0], "replicas");
    assert_eq!(number(&run, "/counts/answered"), 2000.0);
    assert_eq!((number(&run, "/counts/moved"), number(&run, "/counts/errors")), (0.0, 0.0));
    let rows = run["nodes"].as_array().expect("nodes").iter();
    let answered = |row: &&Value| number(row, "/counts/answered") > 0.0;
    let asked: Vec<&str> = rows.filter(answered).filter_map(|row| row["label"].as_str()).collect();
    let is_master =
        |node: &&str| nodes[..3].iter().any(|master| **node == format!("127.0.0.1:{}", master.port));
    assert!(asked.len() == 3 && !asked.iter().any(is_master), "{asked:?}");
}

/// Writes confirmed by WAIT survive the loss of a master, and the report shows how long its slots were unavailable.
#[test]
fn a_failover_is_measured_and_loses_nothing_that_wait_confirmed() {
    let mut nodes = three_and_three();
    replicas_answer(&nodes);
    let load =
        ["--verify", "--wait", "1", "--rate", "800", "-D", "10s", "-r", "100000", "-c", "24", "--html"];
    let page = nodes[1].folder.join("page.html").display().to_string();
    let bench = start(&nodes[1], "failover", &[&load[..], &[&page]].concat());
    let mut client = Client::connect(nodes[0].port);
    let written = |client: &mut Client| client.line("DBSIZE") != kit::Value::Integer(0);
    wait_until("the first writes are in", || written(&mut client));
    nodes[0].kill();
    // Writes that were acknowledged but not confirmed may be lost. The exit code is then 2.
    let run = finish_with(&[0, 2], bench, &nodes[1], "failover");
    assert!(number(&run, "/verify/waited") > 500.0, "{run}");
    assert_eq!(number(&run, "/verify/lost_waited"), 0.0);
    assert_eq!(number(&run, "/verify/corrupt"), 0.0);
    assert_eq!(number(&run, "/verify/unreadable"), 0.0, "the replica took over");
    let dead = format!("127.0.0.1:{}", nodes[0].port);
    let ranges = run["ranges"].as_array().expect("ranges");
    let away = |range: &&Value| number(range, "/unavailable_ms") > 0.0;
    let lost: Vec<&Value> = ranges.iter().filter(|range| range["node"] == dead[..]).collect();
    assert!(!lost.is_empty() && lost.iter().all(away), "{ranges:?}");
    let answered_again = |range: &&Value| number(range, "/unavailable_ms") < 8000.0;
    assert!(ranges.iter().all(|range| answered_again(&range)), "{ranges:?}");
    show(&page, &nodes[1]);
}

/// Opens a page in Chromium, where `bench_page.js` compares it with the report it contains.
fn show(page: &str, server: &Process) {
    let script = include_str!("bench_page.js");
    let html = fs::read_to_string(page).expect("the page was written");
    let copy = server.folder.join("checked.html");
    fs::write(&copy, html.replace("</body>", &format!("<script>{script}</script></body>")))
        .expect("a folder");
    let profile = format!("--user-data-dir={}", server.folder.join("chromium").display());
    let url = format!("file://{}", copy.display());
    let output =
        run("chromium", &["--headless", "--no-sandbox", "--disable-gpu", &profile, "--dump-dom", &url]);
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(text.contains("RIGHT in "), "{text}{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn the_page_shows_what_the_report_says() {
    let server = ringmaster(3, &["--bootstrap", "yes"]);
    let page = server.folder.join("page.html").display().to_string();
    let mix = ["--command", "3: GET __key__", "--command", "1: SET __key__ __data__", "-r", "1000"];
    let bench = start(&server, "mix", &[&mix[..], &["-D", "3s", "--html", &page]].concat());
    let run = finish(bench, &server, "mix");
    assert_eq!(run["nodes"].as_array().map(Vec::len), Some(3));
    show(&page, &server);
}

/// `scale` runs to its end, then in rounds with a replica, and then with the generator behind a shell until it is interrupted.
#[test]
fn scale_measures_and_ends_what_it_started() {
    let (port, program) = (free_ports(4), binary("ringmaster-bench"));
    let folder = std::env::temp_dir().join(format!("ringmaster-test-{}-{port}", std::process::id()));
    let start = |more: &[&str]| {
        fs::create_dir_all(&folder).expect("a temporary folder");
        Command::new(&program)
            .args(format!("scale --cores 1 -r 500 -c 4 -D 300ms --json - -p {port}").split(' '))
            .arg("--peer")
            .arg(kit::peer_binary("VALKEY_SERVER"))
            .args(more)
            .envs([("TMPDIR", folder.as_path()), ("PATH", program.parent().expect("a folder"))])
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("it starts")
    };
    let finish = |scale: Child, status: i32| -> Value {
        let output = scale.wait_with_output().expect("a child of ours");
        assert_eq!(output.status.code(), Some(status), "{}", String::from_utf8_lossy(&output.stderr));
        fs::remove_dir(&folder).expect("no file is left");
        wait_until("the servers are gone", || std::net::TcpStream::connect(("127.0.0.1", port)).is_err());
        serde_json::from_slice(&output.stdout).expect("JSON")
    };
    let table = finish(start(&[]), 0);
    for (index, way) in
        ["core_ports", "core_ports", "ingress", "ingress", "peer", "peer"].into_iter().enumerate()
    {
        let row = &table["rows"][index];
        assert!(row["way"] == way && row["pipeline"] == [1, 32][index % 2] && row["misses"] == 0, "{row}");
        assert_eq!(row["server"].to_string().contains("valkey"), way == "peer", "{row}");
        assert!(number(row, "/latency/p50") > 0.0 && number(row, "/server_us_per_request") > 0.0, "{row}");
    }

    let rounds = ["-t", "writes", "-P", "1", "--repeat", "2", "--replicas", "1", "--acl", "~key:* +@all"];
    let rows = finish(start(&rounds), 0)["rows"].as_array().expect("rows").clone();
    assert!(
        rows.len() == 2 && rows.iter().all(|row| number(row, "/replica_us_per_request") > 0.0),
        "{rows:?}"
    );

    let cpu = table["steps"][0]["generator_cpus"][0].to_string();
    let via = ["--via", "/bin/sh -c", "--bind", "127.0.0.1", "--generator-cpus", &cpu];
    let mut scale =
        start(&[&via[..], &["--command", "SET __key__ \"it's; $(text\"", "-P", "1,2,3,4,5,6,7,8"]].concat());
    let first = BufReader::new(scale.stderr.as_mut().expect("a pipe")).lines().next();
    // SAFETY: the child has not been waited for, so its process ID is still valid.
    unsafe { libc::kill(scale.id() as i32, libc::SIGINT) };
    let table = finish(scale, 130);
    assert!(table["interrupted"] == true && table["rows"][0]["way"] == "core_ports", "{first:?} {table}");
}

/// The data that a command reads or removes is written completely before it runs.
#[test]
fn classic_writes_what_it_reads() {
    let server = ringmaster(1, &["--bootstrap", "yes"]);
    for (test, bytes_min) in [("lrange_600", 5000.0), ("lpop", 7.0), ("spop", 7.0), ("get", 7.0)] {
        let run = finish(start(&server, test, &["-t", test, "-n", "500"]), &server, test);
        let (bytes, answered) = (number(&run, "/counts/bytes_in"), number(&run, "/counts/answered"));
        assert!(bytes / answered > bytes_min, "{test}: {bytes} bytes for {answered} answers");
        assert_eq!((answered, number(&run, "/counts/misses")), (500.0, 0.0), "{test}");
    }
}

/// Records the traffic of three clients of a Redis server and replays it on a cluster. The lists on both must be equal,
/// including their order. Also creates a workload from the Redis server's statistics.
#[test]
fn recorded_traffic_does_the_same_elsewhere() {
    let (redis, cluster) = (standalone_peer("REDIS_SERVER", &[]), ringmaster(2, &["--bootstrap", "yes"]));
    let file = |name| redis.folder.join(name).display().to_string();
    let mut recorder = start(&redis, "unused", &["-D", "60s", "--record", &file("traffic")]);
    let mut clients = [0; 3].map(|_| Client::connect(redis.port));
    wait_until("the recorder listens", || clients[0].line("CLIENT LIST").text().contains("cmd=monitor"));
    for turn in 0..100 {
        for (number, client) in clients.iter_mut().enumerate() {
            client.line(&format!("RPUSH list:{number} {turn}"));
            client.line("MULTI");
            client.line(&format!("APPEND text:{number} {turn},"));
            client.line("EXEC");
        }
    }
    let is_whole = || {
        fs::read_to_string(file("traffic")).is_ok_and(|text| text.contains("\"APPEND\" \"text:2\" \"99,\""))
    };
    wait_until("all is recorded", is_whole);
    // SAFETY: the child has not been waited for, so its process ID is still valid.
    unsafe { libc::kill(recorder.id() as i32, libc::SIGINT) };
    assert!(recorder.wait().expect("a child of ours").success());
    let replay =
        start(&cluster, "replay", &["--replay", &file("traffic"), "--speed", "max", "--threads", "2"]);
    let run = finish(replay, &cluster, "replay");
    assert_eq!(number(&run, "/counts/errors"), 0.0, "{run}");
    let port = cluster.port.to_string();
    for number in 0..3 {
        let ask = |words: &[&str]| {
            let output = run_cli(&[&["-c", "-p", &port], words].concat());
            output.split_whitespace().map(String::from).collect::<Vec<_>>()
        };
        let turns: Vec<String> = (0..100).map(|turn| turn.to_string()).collect();
        assert_eq!(ask(&["LRANGE", &format!("list:{number}"), "0", "-1"]), turns);
        assert_eq!(ask(&["GET", &format!("text:{number}")]), [turns.join(",") + ","]);
    }
    let mut draft = start(&redis, "unused", &["--draft", &file("draft.toml")]);
    assert!(draft.wait().expect("a child of ours").success());
    let run = finish(
        start(&cluster, "draft", &["-t", &file("draft.toml"), "--preload", "-n", "500"]),
        &cluster,
        "draft",
    );
    assert_eq!((number(&run, "/counts/answered"), number(&run, "/counts/errors")), (500.0, 0.0), "{run}");
}

fn run_cli(words: &[&str]) -> String {
    String::from_utf8_lossy(&run("redis-cli", words).stdout).into_owned()
}
