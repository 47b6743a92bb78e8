//! Each command of the table against each kind of ACL rule.

use commands::table::{self, CommandRef, Group, Reach};
use kit::Client;

use super::{Server, expect};

const SETUP: &str = "FLUSHALL;FT.CREATE staff PREFIX 1 s: SCHEMA g TAG \
                     v VECTOR FLAT 6 TYPE INT8 DIM 1 DISTANCE_METRIC L2;FT.ALIASADD all staff;HSET s:1 g secret;\
                     FT.CREATE own PREFIX 1 o: SCHEMA g TAG";

/// Calls that reach the index `staff` or its keys, each with what its reply has if it is allowed.
const SEARCH_CALLS: &[(&str, &str)] = &[
    ("ft._list", "staff"),
    ("ft.aggregate all * LOAD *", "secret"),
    ("ft.aliasadd new staff", "OK"),
    ("ft.aliasdel all", "OK"),
    ("ft.aliasupdate all own", "OK"),
    ("ft.alter all SCHEMA ADD n NUMERIC", "OK"),
    ("ft.create all PREFIX 1 o: SCHEMA g TAG", "OK"),
    ("ft.create new PREFIX 2 o: s: SCHEMA g TAG", "OK"),
    ("ft.dropindex all", "OK"),
    ("ft.dropindex staff DD", "OK"),
    ("ft.hybrid all SEARCH * VSIM @v x LOAD *", "secret"),
    ("ft.info all", "num_docs, :1"),
    ("ft.search staff *", "secret"),
    ("ft.tagvals staff g", "secret"),
];

/// Rules after `+@all ~o:*`, and whether they allow reading and changing that index.
const RULES: &[(&str, bool, bool)] = &[
    ("~s:* db=0,1", true, true),
    ("~[st]*", true, true),
    ("%R~s:*", true, false),
    ("%W~s:*", false, true),
    ("~s:1", true, false),
    ("~s:2*", false, false),
    ("", false, false),
    ("~* db=1", false, false),
    ("~* -@search", false, false),
    ("(~* +@all db=1)", false, false),
    ("(~* +get)", false, false),
    ("db=1 (~* +@search db=0)", true, true),
];

fn ask(client: &mut Client, line: &str) -> String {
    client.line(line).to_string().replace('"', "")
}

fn rows() -> impl Iterator<Item = CommandRef> {
    (0..table::row_count() as u16).filter_map(CommandRef::by_id)
}

#[test]
fn each_search_command_obeys_each_kind_of_rule() {
    let server = Server::start(2, &["--save", ""]);
    let admin = &mut server.client();
    expect(admin, SETUP, "+OK");
    let mut users = [
        ("toplevel", server.client()),
        ("toplevel", server.core(1)),
        ("multi", server.client()),
        ("lua", server.client()),
    ];
    // A cursor belongs to one user: see `aggregation`.
    for row in rows().filter(|row| row.group == Group::Search && row.name != "ft.cursor") {
        let calls =
            Vec::from_iter(SEARCH_CALLS.iter().filter(|(line, _)| line.split(' ').next() == Some(row.name)));
        assert!(!calls.is_empty(), "{} needs a call in this test", row.name);
        for ((line, sign), (rules, reads, changes)) in
            calls.iter().flat_map(|call| RULES.iter().map(move |rules| (call, rules)))
        {
            let is_allowed = *if row.has(table::WRITE) { changes } else { reads }
                || (row.name, *rules) == ("ft._list", "~s:2*");
            // An index takes time to build, so a change that succeeds is tried in only one of the contexts.
            let is_change = is_allowed && row.has(table::WRITE);
            users.rotate_left(1);
            for (context, user) in &mut users[..if is_change { 1 } else { 4 }] {
                expect(
                    admin,
                    &format!(
                        "ACL LOG RESET;ACL SETUSER u reset on nopass +@all ~o:* (+eval +select) {rules}"
                    ),
                    "+OK",
                );
                expect(user, "AUTH u x", "+OK");
                user.line(if row.name == "ft.create" { "SELECT 0" } else { "SELECT 1" });
                let foreseen = ask(admin, &format!("ACL DRYRUN u {line}"));
                let reply = match *context {
                    "multi" => ["MULTI", line, "EXEC"].map(|line| ask(user, line))[1..].concat(),
                    "lua" => ask(user, &format!("EVAL return(redis.call(unpack(ARGV))) 0 {line}")),
                    _ => ask(user, line),
                };
                let (log, is_refused) = (ask(admin, "ACL LOG"), reply.contains("o permissions"));
                let case = format!("{line} with {rules} in {context}: {reply}; {foreseen}; {log}");
                assert_eq!(reply.contains(sign), is_allowed, "{case}");
                assert_eq!(
                    (foreseen != "+OK", log.contains(&format!("context, {context}"))),
                    (is_refused, is_refused),
                    "{case}"
                );
                if is_change {
                    expect(admin, SETUP, "+OK");
                } else {
                    expect(admin, "FT.SEARCH all * NOCONTENT", "*[:1, s:1]");
                }
            }
        }
    }
}

#[test]
fn each_command_on_data_needs_its_database_and_its_keys() {
    let server = Server::start(1, &[]);
    let admin = &mut server.client();
    expect(admin, "ACL SETUSER elsewhere ~* &* +@all db=9;ACL SETUSER keyless &* +@all", "+OK");
    for row in
        rows().filter(|row| row.flags & (table::READONLY | table::WRITE) != 0 || row.reach != Reach::Implied)
    {
        let name = row.full_name().replace('|', " ");
        // Functions belong to no database.
        if name == "lolwut" || name.starts_with("function ") {
            continue;
        }
        let line = name.clone() + &" 1".repeat(row.arity.unsigned_abs() as usize - name.split(' ').count());
        let line = match () {
            () if name.starts_with("xread") => line + " STREAMS 1 1",
            () if row.has(table::NO_MANDATORY_KEYS) => line + " 1",
            () => line,
        };
        expect(
            admin,
            &format!("ACL DRYRUN elsewhere {line}"),
            "User elsewhere has no permissions to access database",
        );
        if !row.keys.is_empty() {
            expect(
                admin,
                &format!("ACL DRYRUN keyless {line}"),
                "User keyless has no permissions to access the",
            );
        }
    }
}

#[test]
fn scores_do_not_tell_the_words_of_other_users() {
    let server = Server::start(1, &[]);
    let client = &mut server.client();
    expect(
        client,
        "FT.CREATE i SCHEMA t TEXT;HSET o:1 t cat,dog;HSET s:1 t dog;ACL SETUSER u on nopass ~o:* +@all;AUTH u x",
        "+OK",
    );
    assert_eq!(ask(client, "FT.SEARCH i cat WITHSCORES"), ask(client, "FT.SEARCH i dog WITHSCORES"));
}

#[test]
fn an_exec_without_permission_ends_its_transaction() {
    let server = Server::start(2, &[]);
    let mut client = server.client();
    expect(&mut client, "ACL SETUSER app on nopass ~* +@all -exec;AUTH app any", "+OK");
    expect(&mut client, "MULTI;SET a 1;EXEC", "-EXECABORT Transaction discarded because of: NOPERM");
    expect(&mut client, "EXISTS a", ":0");
}

#[test]
fn a_transaction_does_not_change_the_rules_for_an_earlier_script() {
    let server = Server::start(2, &["--ingress-move-clients", "no"]);
    let client = &mut server.client_on(0);
    for count in 1..=20 {
        expect(client, "ACL SETUSER default +incr", "+OK");
        let script = "EVAL return(redis.call('incr',KEYS[1])) 1 a";
        let lines = [script, "MULTI", "ACL SETUSER default -incr", "EXEC"];
        client.send(&lines.map(|line| kit::encode(&Vec::from_iter(line.split(' ')))).concat());
        assert_eq!(lines.map(|_| super::next(client))[0], format!(":{count}"));
    }
}

#[test]
fn the_log_describes_a_client_of_another_core_in_the_usual_form() {
    let server = Server::start(2, &[]);
    let mut client = server.client_on(0);
    expect(&mut client, "ACL SETUSER u on nopass ~* +@all -get;AUTH u x", "+OK");
    expect(&mut client, "EVAL \"redis.call('GET', KEYS[1])\" 1 a", "-ERR ACL");
    assert!(ask(&mut client, "ACL LOG").contains("core=0"));
}
