//! Holds the table of commands in `compatibility.md` to what COMMAND DOCS of Ringmaster, Redis and Valkey say.

use std::collections::{BTreeMap, BTreeSet};

use kit::{Client, Process, Value, empty_peer, has_redis_8_8, ringmaster};

/// The beginnings of what Redis or Valkey have and Ringmaster has not, each with the reason.
const MISSING: &[(&str, &str)] = &[
    ("AR", "no: arrays are not implemented"),
    ("CLUSTER SYNCSLOTS", "yes, but COMMAND DOCS does not list them"),
    ("V", "no: vector sets are a module"),
];

/// The options of each command and subcommand.
type Commands = BTreeMap<String, BTreeSet<String>>;

fn items(value: &Value) -> &[Value] {
    if let Value::Array(items) = value { items } else { &[] }
}

fn field<'a>(map: &'a Value, name: &str) -> Option<&'a Value> {
    items(map).chunks(2).find(|pair| pair[0].text() == name).map(|pair| &pair[1])
}

fn tokens(of: &Value) -> BTreeSet<String> {
    let inner = field(of, "arguments").into_iter().flat_map(items).flat_map(tokens);
    inner.chain(field(of, "token").map(|token| token.text().to_uppercase())).collect()
}

fn commands(docs: &Value) -> Commands {
    let mut all = Commands::new();
    for pair in items(docs).chunks(2) {
        all.extend(field(&pair[1], "subcommands").into_iter().flat_map(commands));
        all.insert(pair[0].text().to_uppercase().replace('|', " "), tokens(&pair[1]));
    }
    all
}

/// One row for each set of servers that has something which the others lack. Commands that only Ringmaster has are left
/// out: the command reference lists them, and a new one should need no change here.
fn table(servers: &[Commands; 3]) -> String {
    let mut rows: BTreeMap<[&str; 3], Vec<String>> = BTreeMap::new();
    let mut add = |has: [bool; 3], what: String| {
        let mut cells = has.map(|has| if has { "yes" } else { "no" });
        if !has[2] {
            cells[2] =
                MISSING.iter().find(|(start, _)| what.starts_with(start)).map_or("NO REASON", |(_, why)| why);
        }
        rows.entry(cells).or_default().push(what);
    };
    for name in servers[..2].iter().flat_map(Commands::keys).collect::<BTreeSet<_>>() {
        let has_command = servers.each_ref().map(|server| server.contains_key(name));
        let mut options: BTreeMap<[bool; 3], Vec<&str>> = BTreeMap::new();
        for option in servers.iter().filter_map(|server| server.get(name)).flatten().collect::<BTreeSet<_>>()
        {
            let has =
                servers.each_ref().map(|server| server.get(name).is_some_and(|own| own.contains(option)));
            options.entry(has).or_default().push(option);
        }
        options.remove(&has_command);
        add(has_command, name.clone());
        options.into_iter().for_each(|(has, options)| add(has, format!("{name} ({})", options.join(", "))));
    }
    rows.insert(["yes"; 3], vec!["All commands and options not listed below".to_owned()]);
    rows.iter()
        .rev()
        .map(|(cells, names)| format!("| {} | {} |\n", names.join("; "), cells.join(" | ")))
        .collect()
}

#[test]
fn the_page_has_the_commands_of_both_families() {
    if !has_redis_8_8() {
        return;
    }
    let ask = |server: Process| commands(&Client::connect(server.port).line("COMMAND DOCS"));
    let table =
        table(&[empty_peer("REDIS8_SERVER"), empty_peer("VALKEY_SERVER"), ringmaster(1, &[])].map(ask));
    let page = include_str!("../../node/docs/compatibility.md");
    assert!(page.contains(&table) && !table.contains("NO REASON"), "compatibility.md should have:\n{table}");
}
