//! The text of `--help`, generated from the table of directives.

use super::directives::GROUPS;
use super::row::Row;

const USAGE: &str = "\
Usage: ringmaster [CONFIG_FILE] [-] [--directive value ...]

A Redis-compatible server that runs one Redis Cluster node on each CPU core.

  CONFIG_FILE      Read this configuration file, in redis.conf syntax.
  -                Read configuration from standard input.
  -v, --version    Print the version.
  -h, --help       Print this help.

Every configuration directive is also a command-line option. Options override the file.
Sizes accept the units k, m and g (powers of 1000) and kb, mb and gb (powers of 1024).
";

/// The most characters in a line of a description.
const WIDTH: usize = 100;

/// The help text: every directive with its values, default and purpose.
pub fn help() -> String {
    let mut out = USAGE.to_owned();
    for (heading, rows) in GROUPS {
        out.push_str(&format!("\n{heading}:\n"));
        out.extend(rows.iter().map(describe));
    }
    out
}

fn describe(row: &Row) -> String {
    let alias = row.alias.map(|alias| format!(" (or --{alias})")).unwrap_or_default();
    let default = if row.default.is_empty() { "\"\"" } else { row.default };
    let fixed = if row.startup_only { "; startup only" } else { "" };
    let text = row.description().replace('`', "'");
    let mut lines = vec![String::new()];
    for word in text.split(' ').chain([format!("[default: {default}{fixed}]").as_str()]) {
        match lines.last_mut() {
            Some(line) if line.len() + word.len() < WIDTH => line.extend([" ", word]),
            _ => lines.push(format!(" {word}")),
        }
    }
    format!("  --{} {}{alias}\n     {}\n", row.name, row.kind.placeholder(), lines.join("\n     "))
}
