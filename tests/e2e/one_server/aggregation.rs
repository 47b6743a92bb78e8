//! Cursors, FT.HYBRID, index filters, parameters and the functions of expressions.

use kit::{Client, Value, wait_until};

use super::{Server, expect};

fn flat(value: &Value) -> String {
    match value {
        Value::Array(items) => Vec::from_iter(items.iter().map(flat)).join(" "),
        Value::Integer(number) => number.to_string(),
        Value::Null => "nil".into(),
        _ => value.text(),
    }
}

/// The words of a reply.
fn ask(client: &mut Client, line: &str) -> String {
    flat(&client.line(line))
}

/// The rows of a page, and its cursor.
#[track_caller]
fn page(client: &mut Client, line: &str) -> (Vec<String>, String) {
    let reply = client.line(line);
    let Value::Array(parts) = &reply else { panic!("{line}: {reply}") };
    (parts[0].items()[1..].iter().map(flat).collect(), flat(&parts[1]))
}

fn numbered(padding: usize) -> (Server, Client) {
    let server = Server::start(2, &[]);
    let mut client = server.client();
    expect(&mut client, "FT.CREATE i SCHEMA n NUMERIC", "+OK");
    client.lines((0..100).map(|n| format!("HSET d:{n} n {n} pad {n:0padding$}")));
    (server, client)
}

const OPEN: &str = "FT.AGGREGATE i * LOAD * WITHCURSOR COUNT 1";

#[test]
fn a_cursor_gives_each_row_once_on_any_connection() {
    let (server, mut client) = numbered(1);
    let (mut rows, id) = page(&mut client, "FT.AGGREGATE i * SORTBY 1 @n MAX 100 WITHCURSOR COUNT 7");
    expect(&mut client, "DEL d:50", ":1");
    for (mut other, option, count) in
        [(server.core(0), "", 7), (server.core(1), " COUNT 43", 43), (server.client(), "", 43)]
    {
        let (more, next) = page(&mut other, &format!("FT.CURSOR READ i {id}{option}"));
        assert_eq!(more.len(), count);
        rows.extend(more);
        assert_eq!(next, if rows.len() == 100 { "0" } else { &id });
    }
    assert_eq!(rows, Vec::from_iter((0..100).map(|n| format!("n {n}"))));
    expect(&mut client, &format!("FT.CURSOR READ i {id}"), "-Cursor not found");
    expect(&mut client, "FT.AGGREGATE i @n:[-1] WITHCURSOR", "*[*[:0], :0]");
    for end in [
        "FT.CURSOR DEL i ID",
        "FT.DROPINDEX i;FT.CREATE i SCHEMA n NUMERIC",
        "FLUSHALL;FT.CREATE i SCHEMA n NUMERIC",
    ] {
        let (_, id) = page(&mut client, OPEN);
        expect(&mut client, &format!("MULTI;FT.CURSOR READ i {id};EXEC"), "*[*[*[:99, *[");
        expect(&mut client, &end.replace("ID", &id), "+OK");
        expect(&mut client, &format!("FT.CURSOR READ i {id}"), "-Cursor not found");
    }
}

#[test]
fn a_cursor_is_only_for_its_user_while_the_rows_are_readable() {
    let (server, mut admin) = numbered(1);
    let ann = &mut server.client();
    expect(ann, "ACL SETUSER ann on nopass +@all ~d:1* ~d:2*;AUTH ann x", "+OK");
    let (foreign, own) = (page(&mut admin, OPEN).1, page(ann, OPEN).1);
    expect(ann, &format!("FT.CURSOR READ i {foreign}"), "-Cursor not found");
    expect(ann, &format!("FT.CURSOR DEL i {foreign}"), "-Cursor does not exist");
    for (rules, reply) in [
        ("~x", "*[*[:22,"),
        ("resetkeys ~d:1*", "-Cursor not found"),
        ("(~* +get)", "-Cursor not found"),
        ("~*", "*[*[:22,"),
        ("db=1", "-NOPERM"),
    ] {
        expect(ann, &format!("ACL SETUSER ann {rules};FT.CURSOR READ i {own}"), reply);
    }
}

#[test]
fn abandoned_cursors_are_bounded_evict_nothing_and_expire() {
    let (_server, mut client) = numbered(5000);
    let client = &mut client;
    let used = |client: &mut Client| client.info("used_memory").parse::<u64>().unwrap();
    page(client, &format!("{OPEN} MAXIDLE 1"));
    wait_until("it has expired", || ask(client, "FT.INFO i").contains("global_total 0"));
    let limit = used(client) + (32 << 20);
    expect(client, &format!("CONFIG SET maxmemory {limit} maxmemory-policy allkeys-random"), "+OK");
    let opened = (0..128).take_while(|_| !ask(client, OPEN).starts_with("OOM")).count() as u64;
    assert!(opened >= 15 && opened * 500_000 <= limit / 4, "{opened}");
    let lower = used(client) - (2 << 20);
    expect(client, &format!("CONFIG SET maxmemory {lower};SET x y;CONFIG SET maxmemory 0;DBSIZE"), ":101");
    let small = "FT.AGGREGATE i @n:[1,2] WITHCURSOR COUNT 1";
    (opened..128).for_each(|_| drop(page(client, small)));
    expect(client, small, "-Too many cursors");
    expect(client, "FT.DROPINDEX i", "+OK");
    wait_until("the rows are freed", || used(client) < lower);
}

#[test]
fn a_hybrid_search_fuses_ranks_or_scores() {
    let server = Server::start(2, &[]);
    let client = &mut server.client();
    expect(
        client,
        "FT.CREATE i SCHEMA t TEXT n NUMERIC v-1 VECTOR FLAT 6 TYPE INT8 DIM 1 DISTANCE_METRIC L2",
        "+OK",
    );
    expect(client, "HSET a t dog,dog n 1 v-1 3;HSET b t dog,cat n 2 v-1 0;HSET c t cat,cat n 3 v-1 1", ":3");
    for (options, found) in [
        (
            "$q KNN 2 K 2 COMBINE RRF 2 CONSTANT 0",
            "3 results __key b __score 1.5 __key a __score 1 __key c __score 0.5 warnings",
        ),
        (
            "0 COMBINE RRF 6 WINDOW 1 CONSTANT 1 YIELD_SCORE_AS s",
            "2 results __key a s 0.5 __key b s 0.5 warnings",
        ),
        (
            "$q RANGE 2 RADIUS 1 YIELD_SCORE_AS v COMBINE LINEAR 4 ALPHA 0 BETA 4 LOAD 4 @n @__score AS s",
            "3 results n 2 v 1 s 4 n 3 v 0.5 s 2 n 1 s 0 warnings",
        ),
        ("$q FILTER @n:[1] LOAD 1 @n SORTBY 2 @n DESC LIMIT 0 1", "2 results n 2 warnings"),
        ("$q FILTER 3 cat POLICY ADHOC FILTER @n>1 GROUPBY 0 REDUCE SUM 1 @n AS s", "1 results s 5 warnings"),
        ("$q FILTER a)|(b", "Syntax error"),
        ("$q RANGE 0", "Missing required argument RADIUS"),
        ("$other", "No such parameter"),
    ] {
        let reply = ask(client, &format!("FT.HYBRID i SEARCH dog VSIM @v-1 {options} PARAMS 2 q 0"));
        assert!(reply.trim_start_matches("total_results ").starts_with(found), "{options}: {reply}");
    }
    assert!(ask(client, "COMMAND INFO ft.hybrid").contains(" 1 1 1 "), "redis-py can route it");
    // RedisVL makes its words optional.
    expect(client, "FT.SEARCH i ~cats NOCONTENT", "*[:3, c, b, a]");
}

#[test]
fn a_filter_decides_which_keys_an_index_has_and_deletes() {
    let mut server = Server::start(2, &[]);
    let client = &mut server.client();
    assert_eq!(
        ask(client, "FT.CREATE i FILTER @age!=7&&!exists(@gone)&&@__key!='e' SCHEMA n AS age NUMERIC"),
        "OK"
    );
    expect(
        client,
        "HSET a n 1;HSET b n 7;HSET c n 1;HSET d x 1;HSET e n 1;FT.SEARCH i * NOCONTENT",
        "*[:2, a, c]",
    );
    expect(client, "HSET b n 8;HSET c gone 1;SAVE;FT.SEARCH i * NOCONTENT", "*[:2, a, b]");
    server.crash_and_restart(&[]);
    let client = &mut server.client();
    wait_until("it has the index", || ask(client, "FT.SEARCH i * NOCONTENT") == "2 a b");
    expect(client, "FT.DROPINDEX i DD;DBSIZE", ":3");
    expect(client, "FT.CREATE i FILTER @n> SCHEMA n TAG", "-Syntax error");
}

#[test]
fn json_values_parameters_dates_and_places() {
    let server = Server::start(2, &[]);
    let client = &mut server.client();
    client.line(
        "FT.CREATE i ON JSON SCHEMA $.n AS n NUMERIC $.n AS s NUMERIC SORTABLE $.g[*] AS g TAG $.t AS t TEXT",
    );
    client.line(r#"JSON.SET a $ {"n":9,"g":["a@b","c\\d"],"t":"x\\-y"}"#);
    client.line(r#"JSON.SET b $ {"n":[100,1],"g":["e\u0020f"]}"#);
    for (steps, rows) in [
        ("LOAD 1 @n GROUPBY 0 REDUCE SUM 1 @n AS x", "1 x 109"),
        ("LOAD 2 @n @s SORTBY 1 @n", "2 n [9] s 9 n [[100,1]] s [[100,1]]"),
        ("FILTER @g=='a@b' APPLY upper(@g) AS x", r#"1 g ["a@b","c\\d"] x A@B"#),
    ] {
        assert_eq!(ask(client, &format!("FT.AGGREGATE i * {steps} DIALECT 3")), rows);
    }
    for (query, value, found) in [
        ("@g:{$p}", r"a\@b", "1 a"),
        ("@g:{$p*}", r"a\@", "1 a"),
        ("@g:{$p}", r"c\d", "1 a"),
        ("@g:{$p}", r"c\\d", "1 a"),
        ("@g:{e $p}", "f", "1 b"),
        ("@t:$p", r"x\-y", "1 a"),
    ] {
        let reply =
            client.call(&["FT.SEARCH", "i", query, "NOCONTENT", "PARAMS", "2", "p", value, "DIALECT", "2"]);
        assert_eq!(flat(&reply), found, "{query} {value}");
    }
    for (expression, value) in [
        ("timefmt(@x)", "2024-02-29T23:59:59Z"),
        ("timefmt(month(@x),'%d%b%y,%R')", "01Feb24,00:00"),
        ("format('%s,%s,%s,%s',year(@x),monthofyear(@x),dayofmonth(@x),dayofyear(@x))", "2024,1,29,59"),
        ("year(-1)", "1969"),
        ("year(1e18)", "nil"),
        ("timefmt(@x,'%Q')", "nil"),
        ("parsetime(timefmt(@x),'%FT%TZ')-@x", "0"),
        ("parsetime('1970-02','%Y-%m')/86400", "31"),
        ("parsetime('1970-02-30','%F')", "nil"),
        ("geodistance('10,45',11,46)", "135824.4"),
        ("geodistance(1,2)", "nil"),
    ] {
        let line = format!("FT.AGGREGATE i @n:[9] APPLY 1709251199 AS x APPLY {expression} AS x");
        assert_eq!(ask(client, &line), format!("1 x {value}"), "{expression}");
    }
}
