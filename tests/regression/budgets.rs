//! A small path, query or expression is refused before it takes much memory or time. Large data is not.

use std::io::Write;

use kit::{Client, Value, encode, ringmaster};

fn list(item: &str, count: usize) -> String {
    vec![item; count].join(",")
}

fn each(count: usize, part: impl Fn(usize) -> String) -> String {
    (0..count).map(part).collect()
}

#[track_caller]
fn succeeds(client: &mut Client, line: &str) {
    let reply = client.line(line);
    assert!(!matches!(reply, Value::Error(_)), "{line:.80}: {reply}");
}

#[test]
fn requests_that_multiply_their_input_are_refused() {
    let server = ringmaster(1, &["--bootstrap", "yes", "--enable-debug-command", "yes"]);
    let client = &mut server.connect_when_ok();
    let (long, zeros) = ("x".repeat(100_000), list("0", 300));
    for line in [
        format!("JSON.SET s $ [\"{long}\",{{\"{long}\":1}},\"(x{{400}}){{400}}\"]"),
        format!("JSON.SET n $ [[{zeros}],\"\"]"),
        format!("JSON.SET deep $ {}{}{}", "[".repeat(120), list("0", 3000), "]".repeat(120)),
        format!("HSET h t {long} w {}", each(2000, |n| format!("w{n},"))),
        "FT.CREATE i SCHEMA t TEXT NOINDEX w TAG".into(),
        "FT.CREATE j ON JSON PREFIX 1 s SCHEMA $.a TAG".into(),
    ] {
        succeeds(client, &line);
    }
    let before = client.line("DEBUG DIGEST");
    let patterns = |after: &str| each(30, |n| format!(" $[?@=~'{n}x{{3000}}']{after}"));
    let apply = |expression: &str| format!("FT.AGGREGATE i * APPLY {expression} AS a");
    let accepted = Vec::from_iter(
        [
            format!("JSON.GET n{}", patterns("")),
            format!("JSON.GET n $[?@=~'{}']", "(x)".repeat(400)),
            "JSON.GET s $[?@=~'y{5000}']".into(),
            "JSON.GET s $[?'y'=~$[2]]".into(),
            format!("JSON.GET s $[{zeros}]"),
            format!("JSON.RESP s $[{zeros}]"),
            format!("JSON.OBJKEYS s $[{}]", list("1", 300)),
            format!("JSON.GET n INDENT {long}"),
            format!("JSON.MGET{} $", " s".repeat(150)),
            "JSON.CLEAR deep $..*..*".into(),
            format!("JSON.STRAPPEND n $[{}] \"{long}\"", list("1", 300)),
            format!("JSON.ARRAPPEND n $[{zeros}] \"{long}\""),
            format!("JSON.SET n $[0][*] \"{long}\""),
            format!("JSON.MSET n $ [{zeros}] n $[*] \"{long}\""),
            format!("FT.CREATE k ON JSON SCHEMA{}", patterns(" TAG")),
            format!("FT.ALTER j SCHEMA ADD{}", patterns(" TAG")),
            format!("FT.SEARCH j * RETURN 30{}", patterns("")),
            format!("FT.SEARCH j * RETURN 1 $[{zeros}] DIALECT 3"),
            format!("FT.SEARCH i * RETURN 90{}", each(30, |n| format!(" t AS t{n}"))),
            format!(
                "FT.SEARCH i @n:[$p{}] PARAMS 2 p {} DIALECT 2",
                "]@n:[$p".repeat(40),
                long.replace('x', "0")
            ),
            format!(
                "FT.SEARCH i @w:{{x{}}} DIALECT 2",
                each(200, |n| format!("|w'{}w{}*'", "*".repeat(n / 15), "*".repeat(n % 15)))
            ),
            format!("FT.CREATE k FILTER 1{} SCHEMA t TAG", "+1".repeat(200_000)),
            format!("FT.HYBRID i SEARCH * VSIM @v x APPLY 1{}", "+1".repeat(200_000)),
            apply("@t") + &each(300, |n| format!(" APPLY @a AS a{n}")),
            apply("@t") + &" APPLY format('%s%s',@a,@a) AS a".repeat(9),
            apply("split(@w)") + " GROUPBY 3 @a @a @a",
            apply("split(@w)") + " GROUPBY 2 @a @t",
            apply("@t") + " GROUPBY 0" + &" REDUCE TOLIST 1 @a".repeat(300),
        ]
        .into_iter()
        .filter_map(|line| {
            let is_refused =
                matches!(client.line(&line), Value::Error(text) if text.contains("it exceeds its"));
            (!is_refused).then(|| format!("{line:.50}"))
        }),
    );
    assert!(accepted.is_empty(), "{accepted:#?}");
    assert_eq!(client.line("DEBUG DIGEST"), before);
    assert_eq!(client.line(r#"JSON.STRAPPEND n $[1,1] "ab""#).to_string(), "*[:2, :4]");
}

#[test]
fn the_rows_of_an_aggregation_share_its_time() {
    let server = ringmaster(1, &["--bootstrap", "yes"]);
    let client = &mut server.connect_when_ok();
    succeeds(client, "FT.CREATE i SCHEMA t TAG");
    client.lines((0..100).map(|n| format!("HSET {n} t {n:0100}")));
    let doubling =
        |times| format!("FT.AGGREGATE i *{} GROUPBY 0", " APPLY format('%s%s',@t,@t) AS t".repeat(times));
    succeeds(client, &doubling(8));
    assert!(client.line(&doubling(14)).to_string().contains("its time limit"));
}

#[test]
fn a_pattern_that_checks_a_length_is_cheap() {
    let server = ringmaster(1, &["--bootstrap", "yes"]);
    let client = &mut server.connect_when_ok();
    succeeds(client, &format!("JSON.SET d $ [{}]", list(&format!("\"{:0100}\"", 0), 1000)));
    assert_eq!(client.line("JSON.TYPE d $[?@=~'^.{0,1000}$']").items().len(), 1000);
}

#[test]
fn maxmemory_limits_a_search_that_cannot_pause() {
    let server = ringmaster(1, &["--bootstrap", "yes", "--maxmemory", "16mb"]);
    let client = &mut server.connect_when_ok();
    succeeds(client, "FT.CREATE i SCHEMA t TAG NOINDEX");
    client.lines((0..500).map(|n| format!("HSET {n} t {n:05000}")));
    let load = format!("FT.AGGREGATE i * LOAD 30{}", each(10, |n| format!(" t AS t{n}")));
    for (steps, start) in [("", "*[-OOM"), (" GROUPBY 0 REDUCE COUNT 0", "*[*[:1")] {
        let [.., reply] =
            ["MULTI", &(load.clone() + steps), "EXEC"].map(|line| client.line(line).to_string());
        assert!(reply.starts_with(start), "{reply:.80}");
    }
}

#[test]
fn a_logged_write_is_repeated_at_any_cost_and_its_large_document_is_usable() {
    let mut server = ringmaster(1, &["--bootstrap", "yes", "--appendonly", "yes", "--appendfsync", "always"]);
    succeeds(&mut server.connect_when_ok(), &format!("JSON.SET d $ [{}]", list("0", 200)));
    server.kill();
    let mut files = std::fs::read_dir(server.aof_folder()).unwrap().flatten().map(|file| file.path());
    let log = files.find(|path| path.to_string_lossy().ends_with("incr.aof")).unwrap();
    let (path, value) =
        (format!("$[?@==0||@=~'{}']", "(x)".repeat(400)), format!("\"{}\"", "x".repeat(100_000)));
    let commands = [
        encode(&["JSON.SET", "d", &path, &value]),
        encode(&["FT.CREATE", "i", "ON", "JSON", "PREFIX", "1", "p", "SCHEMA", &path, "TAG"]),
    ];
    std::fs::File::options().append(true).open(log).unwrap().write_all(&commands.concat()).unwrap();
    server.restart(&[]).unwrap();
    let client = &mut server.connect_when_ok();
    assert!(client.line("JSON.GET d INDENT _ $..*").text().len() > 20_000_000);
    for line in [
        "FT.INFO i",
        "FT.CREATE j ON JSON SCHEMA $.a TAG",
        "FT.AGGREGATE j * LOAD 3 $ AS a APPLY substr(@a,1,-1) AS a",
        &format!("JSON.SET d $[*] {value}"),
    ] {
        succeeds(client, line);
    }
}

#[test]
fn the_names_that_a_slow_snapshot_notes_do_not_fill_the_memory() {
    let server =
        kit::ringmaster(1, &["--bootstrap", "yes", "--maxmemory", "6mb", "--rdb-key-save-delay", "1000000"]);
    let mut client = server.connect_when_ok();
    client.lines((0..1000).map(|i| format!("SET {i} 1")));
    client.line("BGSAVE");
    for job in (0..8000).map(|i| format!("{{{}}}{i:01000}", i % 1000)) {
        assert_eq!(client.call(&["SET", &job, "1"]).text(), "OK");
        client.call(&["DEL", &job]);
    }
    assert_eq!(client.info("rdb_bgsave_in_progress"), "1");
}

#[test]
fn the_stream_for_a_slow_replica_does_not_fill_the_memory() {
    let limits = ["--maxmemory", "12mb", "--repl-backlog-size", "1mb", "--repl-diskless-sync-delay", "0"];
    let server = kit::ringmaster(1, &[&["--bootstrap", "yes"], &limits[..]].concat());
    let (mut client, mut replica) = (server.connect_when_ok(), server.connect_when_ok());
    replica.send(b"PSYNC ? -1\r\n");
    kit::wait_until("it gets the stream", || client.info("slave0").contains("state=online"));
    let value = "x".repeat(33_000);
    (0..3000).for_each(|_| assert_eq!(client.call(&["SET", "a", &value]).text(), "OK"));
    assert_eq!(client.info("connected_slaves"), "1");
}
