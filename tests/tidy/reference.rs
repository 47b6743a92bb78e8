//! Generates the reference pages from the tables of commands and directives, and checks that they are up to date.

use std::{env, fs};

use commands::table::{self, Command, CrossCore};
use config::{Kind, Row, Unit};

use crate::root;

const REGENERATE: &str = "UPDATE_PAGES=1 cargo test -p tests --test tidy reference";

const COMMANDS_INTRO: &str = "\
This page lists every command that Ringmaster supports. [compatibility.md](compatibility.md) describes the differences
from Redis and Valkey, and [ingress.md](ingress.md) describes commands with keys on several cores.

| Column | Meaning |
|---|---|
| Command | The name and the arguments. `[...]` is optional, `\\|` separates alternatives, and `...` repeats what precedes it. |
| Summary | The summary in COMMAND DOCS. |
| Arity | The number of words, including the command and subcommand names. `3+` means at least 3. |
| Flags | The flags in COMMAND INFO. |
| ACL categories | The categories that ACL rules such as `+@read` refer to. |
| Since | The version of Redis or Valkey that introduced the command. |
| Ingress | Where the command runs when it is sent to the ingress. The next table explains the values. |

| Ingress | Meaning |
|---|---|
| key's core | It runs on the core that owns its key. |
| client's core | It runs on the core that accepted the connection. |
| split | If its keys are on several cores, each core runs it on its own keys, in one cross-core transaction. |
| any keys | It can use the keys of several cores atomically. |
| all cores | It runs on every core, and the results are merged. |
| whole process | It runs once and applies to all cores. |
| slot's core | It runs on the core that owns the first slot in its arguments. |
| each slot | It runs once for each slot of its keys, on the core of that slot. |
| by subcommand | It depends on the subcommand. |
| own port | It acts on one node. Send it to that core's own port. |
";

const CONFIGURATION_INTRO: &str = "\
This page lists every directive that Ringmaster accepts. You can set a directive in a configuration file (`port 7000`)
or on the command line (`--port 7000`). The command line overrides the file. Sizes accept the units `k`, `m` and `g`
(powers of 1000) and `kb`, `mb` and `gb` (powers of 1024).

A configuration file can also contain these lines:

| Line | Effect |
|---|---|
| `include <path>` | Reads another configuration file at this point. The path may contain wildcards. |
| `user <name> <rule> ...` | Defines an ACL user, with the rules of ACL SETUSER. |
| `rename-command <name> <new-name>` | Renames a command. An empty new name disables it. |

The column CONFIG SET says whether you can change a directive while the server is running. \"Protected\" means that this
requires `enable-protected-configs`. CONFIG GET returns a directive marked \"hidden\" only if you give its exact name.

Directives without an effect are accepted so that existing configuration files keep working. For those in the last two
sections of this page, the server logs a warning at startup if they are set.
";

/// A heading, and the rows of its table.
type Section = (String, Vec<Vec<String>>);

fn code(text: &str) -> String {
    format!("`{}`", text.replace('|', "\\|"))
}

fn table_line(cells: &[impl AsRef<str>]) -> String {
    cells.iter().map(|cell| format!("| {} ", cell.as_ref())).collect::<String>() + "|\n"
}

fn page(title: &str, intro: &str, columns: &[&str], sections: &[Section]) -> String {
    let mut page =
        format!("# {title}\n\n<!-- This page is generated. To update it, run: {REGENERATE} -->\n\n{intro}\n");
    page.extend(
        sections.iter().map(|(heading, _)| format!("- [{heading}](#{})\n", crate::pages::anchor(heading))),
    );
    for (heading, rows) in sections {
        page += &format!("\n## {heading}\n\n{}|{}\n", table_line(columns), "---|".repeat(columns.len()));
        page.extend(rows.iter().map(|cells| table_line(cells)));
    }
    page
}

fn check(name: &str, generated: &str) {
    let path = root().join("node/docs").join(name);
    if env::var_os("UPDATE_PAGES").is_some() {
        fs::write(&path, generated).expect("the page can be written");
    }
    let is_current = fs::read_to_string(&path).is_ok_and(|page| page == generated);
    assert!(is_current, "node/docs/{name} is out of date. To update it, run: {REGENERATE}");
}

fn on_ingress(cross_core: CrossCore) -> &'static str {
    match cross_core {
        CrossCore::Owner => "key's core",
        CrossCore::Local | CrossCore::ExclusiveWith(_) => "client's core",
        CrossCore::Split(_) => "split",
        CrossCore::Lend(_) | CrossCore::Script | CrossCore::Exec | CrossCore::Watch => "any keys",
        CrossCore::Database(_)
        | CrossCore::AllCores(..)
        | CrossCore::Report(_)
        | CrossCore::Search
        | CrossCore::ReportOrReset => "all cores",
        CrossCore::Scan => "cursor's core",
        CrossCore::Exclusive => "whole process",
        CrossCore::SlotOwner(_) => "slot's core",
        CrossCore::BySubcommand => "by subcommand",
        CrossCore::EachSlot => "each slot",
        CrossCore::OwnPort => "own port",
    }
}

fn command_cells(name: &str, command: &Command) -> Vec<String> {
    let arguments: String = command.arguments().iter().map(|argument| format!(" {argument}")).collect();
    let categories: Vec<&str> = table::category_names(table::categories(command)).collect();
    vec![
        code(&(name.to_uppercase() + &arguments)),
        command.summary.replace('|', "\\|").replace('<', "\\<").replace('*', "\\*"),
        format!("{}{}", command.arity.abs(), if command.arity < 0 { "+" } else { "" }),
        table::flag_names(command).join(", "),
        categories.join(", "),
        command.since.to_owned(),
        on_ingress(command.cross_core).to_owned(),
    ]
}

#[test]
fn the_command_reference_is_up_to_date() {
    let mut commands = Vec::new();
    for command in table::all() {
        let group = format!("{:?}", command.group).replace("SortedSet", "Sorted set");
        // Most containers cannot run without a subcommand. COMMAND can.
        if !matches!(command.run, table::Run::Container) {
            commands.push((group.clone(), command.name.to_owned(), command));
        }
        let subcommands = command.subcommands.iter();
        commands
            .extend(subcommands.map(|sub| (group.clone(), format!("{} {}", command.name, sub.name), sub)));
    }
    commands.sort_by_key(|(group, name, _)| (group.clone(), name.clone()));
    let sections: Vec<Section> = commands
        .chunk_by(|one, next| one.0 == next.0)
        .map(|group| {
            (group[0].0.clone(), group.iter().map(|(_, name, row)| command_cells(name, row)).collect())
        })
        .collect();
    let columns = ["Command", "Summary", "Arity", "Flags", "ACL categories", "Since", "Ingress"];
    check("commands.md", &page("Command reference", COMMANDS_INTRO, &columns, &sections));
}

/// The values that a directive accepts. Limits that come only from the width of an integer are left out.
fn values(kind: Kind) -> String {
    let is_narrow = |limit: i128| limit.abs() < i128::from(i32::MAX);
    match kind {
        Kind::Bool => "`yes`, `no`".to_owned(),
        Kind::Choice(words) => words.iter().map(|word| code(word)).collect::<Vec<_>>().join(", "),
        Kind::Flags(words) => format!("Any of {}", values(Kind::Choice(words))),
        Kind::Text { .. } => "String".to_owned(),
        Kind::Int { min, max, unit: Unit::Octal } => format!("{min:o} to {max:o}"),
        Kind::Int { unit: Unit::MemoryOrPercent, .. } => "Size or percentage".to_owned(),
        Kind::Int { min: 0, unit: Unit::Memory, .. } => "Size".to_owned(),
        Kind::Int { min, unit: Unit::Memory, .. } => format!("Size, at least {min}"),
        Kind::Int { min, max, .. } if is_narrow(max) => format!("{min} to {max}"),
        Kind::Int { min, .. } if is_narrow(min) => format!("{min} or more"),
        Kind::Int { .. } => "Integer".to_owned(),
        _ => code(&kind.placeholder()),
    }
}

fn directive_cells(row: &Row) -> Vec<String> {
    let alias = row.alias.map(|alias| format!(", alias {}", code(alias))).unwrap_or_default();
    let config_set = match (row.startup_only, row.protected, row.not_while_loading) {
        (true, ..) => "No",
        (false, false, false) => "Yes",
        (false, false, true) => "Yes, except while loading",
        (false, true, false) => "Protected",
        (false, true, true) => "Protected, and not while loading",
    };
    vec![
        format!("{}{alias}{}", code(row.name), if row.hidden { " (hidden)" } else { "" }),
        code(if row.default.is_empty() { "\"\"" } else { row.default }),
        values(row.kind),
        config_set.to_owned(),
        row.description(),
    ]
}

#[test]
fn the_configuration_reference_is_up_to_date() {
    let section = |(heading, rows): &(&str, &[Row])| {
        ((*heading).to_owned(), rows.iter().map(directive_cells).collect())
    };
    let sections: Vec<Section> = config::GROUPS.iter().map(section).collect();
    let columns = ["Directive", "Default", "Values", "CONFIG SET", "Description"];
    check("configuration.md", &page("Configuration reference", CONFIGURATION_INTRO, &columns, &sections));
}
