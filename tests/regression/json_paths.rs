//! A JSON path is understood as in RFC 9535 or refused, but never misread.

use std::io::Write;

use kit::{Client, Value, encode, ringmaster};

/// A document, a path, and what JSON.DEL leaves, or `None` for a refusal.
const CASES: &[(&str, &str, Option<&str>)] = &[
    (r#"["Zoë","Al"]"#, r#"$[?@!="Zo\u00EB"]"#, Some(r#"["Zoë"]"#)),
    (r#"{"😀":1,"b":2}"#, r"$['\ud83d\ude00']", Some(r#"{"b":2}"#)),
    (r#"{"\b\f\n\r\t/\\'\"":1}"#, r#"$['\b\f\n\r\t\/\\\'"']"#, Some("{}")),
    (r#"{"\\n":1,"\n":2}"#, r"$['\\n']", Some(r#"{"\n":2}"#)),
    (r#"["a 1","a1"]"#, r"$[?@=~'\b\d']", Some(r#"["a1"]"#)),
    (r#"[{"n":1},{"n":2}]"#, "$[?@.n\t!=1]", Some(r#"[{"n":1}]"#)),
    (r#"{"a":[1,2,3]}"#, "$ .a\r\n[\t1\n:\n]", Some(r#"{"a":[1]}"#)),
    ("[[],[1],[1,2]]", "$[?!@.*]", Some("[[1],[1,2]]")),
    (r#"[{},{"a":1}]"#, "$[?@.a!=@.b]", Some("[{}]")),
    ("[true,false]", "$[?@>=false]", Some("[true]")),
    ("[[1],[1.0],[2]]", "$[?@!=$[0]]", Some("[[1],[1.0]]")),
    ("[100,0,1]", "$[?@==1e2||@==-0]", Some("[1]")),
    (r#"[7,[{"n":2}]]"#, "$[*][?@.n!=1]", Some("[7,[]]")),
    ("[7,[7]]", "$[?@[?@>1]]", Some("[7]")),
    ("[1]", r"$[?@!='\xe9']", None),
    ("[1]", r"$[?@!='\ud83d']", None),
    ("[1]", r"$[?@!='\u+0e9']", None),
    ("[1]", r"$[?@.Zo\u00eb!=1]", None),
    ("[1]", "$[?false]", None),
    ("[[1,1]]", "$[?@[*]!=1]", None),
    ("[1]", " $[0]", None),
    ("[[1]]", "$[?@[*]==1]", None),
    ("[1,2]", "$[01]", None),
    ("[1]", "$[:9007199254740992]", None),
    (r#"{"a":1}"#, "$. a", None),
    (r#"{"\t":1}"#, "$['\t']", None),
    (r#"{"'":1}"#, r#"$["\'"]"#, None),
    (r#"{"7":1}"#, "$.7", Some("{}")),
    ("[1]", "$[::-1]", None),
    ("[1]", "$[99999999999999999999:]", None),
    ("[1]", "$[?length(@)!=1]", None),
];

#[test]
fn a_write_changes_what_the_path_means_also_in_the_log() {
    let mut server =
        ringmaster(1, &["--bootstrap", "yes", "--appendonly", "yes", "--enable-debug-command", "yes"]);
    let (mut client, mut wrong) = (server.connect_when_ok(), Vec::new());
    for (number, &(document, path, left)) in CASES.iter().enumerate() {
        let [a, b, c, d, e] = &[0, 1, 2, 3, 4].map(|at| format!("{{{number}}}{at}"));
        for key in [a, b, c, d] {
            assert_eq!(client.call(&["JSON.SET", key, "$", document]), Value::ok());
            client.call(&["EXPIRE", key, "1000"]);
        }
        let is_refused = matches!(client.call(&["JSON.DEL", a, path]), Value::Error(_));
        let found = client.call(&["JSON.GET", a]).text();
        if is_refused != left.is_none() || found != left.unwrap_or(document) {
            wrong.push((path, is_refused, found));
        }
        client.call(&["JSON.SET", b, path, "9"]);
        client.call(&["JSON.CLEAR", c, path]);
        client.call(&["JSON.MSET", e, "$", "8", d, path, "9"]);
    }
    assert!(wrong.is_empty(), "{} paths: {wrong:?}", wrong.len());
    let digest = |mut client: Client| client.line("DEBUG DIGEST");
    let before = digest(client);
    server.kill();
    server.restart(&[]).expect("it starts");
    assert_eq!(digest(server.connect_when_ok()), before);
}

#[test]
fn a_logged_path_that_is_now_refused_keeps_its_meaning() {
    let mut server = ringmaster(1, &["--bootstrap", "yes", "--appendonly", "yes", "--appendfsync", "always"]);
    server.connect_when_ok().line(r#"JSON.SET d $ {"a":[1,2,3,4],"\t":1,"b":[[1],[1,1]]}"#);
    server.kill();
    let mut files = std::fs::read_dir(server.aof_folder()).unwrap().flatten().map(|file| file.path());
    let log = files.find(|path| path.to_string_lossy().ends_with("incr.aof")).unwrap();
    let commands = ["$. a[01]", "$.a[2:9007199254740992]", "$['\t']", "$.b[?@[*]==1]"]
        .map(|path| encode(&["JSON.DEL", "d", path]));
    std::fs::File::options().append(true).open(log).unwrap().write_all(&commands.concat()).unwrap();
    server.restart(&[]).unwrap();
    assert_eq!(server.connect_when_ok().line("JSON.GET d").text(), r#"{"a":[1,3],"b":[[1,1]]}"#);
}
