//! A JSON path is understood as in RFC 9535 or refused, but never misread.

use std::fs;

use kit::{Value, encode, ringmaster};

#[test]
fn a_deletion_takes_what_the_path_means() {
    let server = ringmaster(1, &["--bootstrap", "yes"]);
    let (mut client, mut wrong) = (server.connect_when_ok(), Vec::new());
    // What is left of the document, or `None` for a refusal.
    for (document, path, left) in [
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
        ("[1]", "$[::-1]", None),
        ("[1]", "$[99999999999999999999:]", None),
        ("[1]", "$[?length(@)!=1]", None),
    ] {
        assert_eq!(client.call(&["JSON.SET", "k", "$", document]), Value::ok());
        let is_refused = matches!(client.call(&["JSON.DEL", "k", path]), Value::Error(_));
        let found = client.line("JSON.GET k").text();
        if is_refused != left.is_none() || found != left.unwrap_or(document) {
            wrong.push((path, is_refused, found));
        }
    }
    assert!(wrong.is_empty(), "{} paths: {wrong:?}", wrong.len());
}

/// Version 0.2.0 accepted unknown escapes.
#[test]
fn a_log_with_a_path_that_is_now_refused_loses_nothing() {
    let mut server = ringmaster(1, &["--bootstrap", "yes", "--appendonly", "yes"]);
    server.connect_when_ok().line("JSON.SET k $ {}");
    server.kill();
    let (log, path) = (server.aof_folder().join("appendonly.aof.1.incr.aof"), r"$['c:\dos']");
    let index = encode(&["FT.CREATE", "i", "ON", "JSON", "SCHEMA", path, "AS", "n", "NUMERIC"]);
    let bytes = [fs::read(&log).expect("the log"), index, encode(&["JSON.SET", "k", path, "1"])];
    fs::write(&log, bytes.concat()).expect("the folder is the test's own");
    server.restart(&[]).expect("it starts");
    let mut client = server.connect_when_ok();
    assert_eq!(client.line("JSON.GET k").text(), r#"{"c:\\dos":1}"#);
    assert_eq!(client.line("FT._LIST").items().len(), 1);
}
