//! HELP of a container command (CONFIG HELP, CLIENT HELP, ...).
//!
//! The text is generated from the command table, so it always lists the subcommands that exist.

use commands::table::{Argument, Command};
use commands::{CommandResult, error};
use resp::Reply;

use crate::client::call::Call;

/// Replies with the help of the called container.
pub fn help(call: &mut Call<'_>) -> CommandResult {
    let container = call.command.container.ok_or(error::SYNTAX)?;
    let others = container.subcommands.iter().filter(|sub| sub.name != "help");
    let lines = others.flat_map(|sub| usages(sub).into_iter().map(|usage| (usage, sub.summary)));
    write(call.client.reply_mut(), container.name, lines);
    Ok(())
}

/// A subcommand with its arguments; once for each of its forms, if it has several that are more than a token.
fn usages(sub: &Command) -> Vec<String> {
    let usage = |all: &[Argument]| {
        all.iter().fold(sub.name.to_ascii_uppercase(), |text, next| format!("{text} {next}"))
    };
    match &sub.arguments()[..] {
        [Argument { kind: "oneof", is_optional: false, token: None, parts, .. }] if sub.arity < 0 => {
            parts.chunks(1).map(usage).collect()
        }
        all => vec![usage(all)],
    }
}

/// Writes the help of `name` as an array of status replies: for each subcommand its usage and its summary.
pub fn write<'a>(reply: &mut Reply, name: &str, lines: impl Iterator<Item = (String, &'a str)>) {
    let lines: Vec<(String, &str)> = lines.chain([("HELP".to_owned(), "Print this help.")]).collect();
    reply.array(1 + 2 * lines.len());
    let name = name.to_ascii_uppercase();
    reply.simple(&format!("{name} <subcommand> [<arg> [value] [opt] ...]. Subcommands are:"));
    for (usage, summary) in &lines {
        reply.simple(usage);
        reply.simple(&format!("    {summary}"));
    }
}

#[cfg(test)]
mod tests {
    use resp::Proto;

    use super::*;

    #[test]
    fn a_header_and_two_lines_each() {
        let mut reply = Reply::new(Proto::Resp2);
        write(&mut reply, "config", [("GET".to_owned(), "Returns directives.")].into_iter());
        let expect = "*5\r\n+CONFIG <subcommand> [<arg> [value] [opt] ...]. Subcommands are:\r\n+GET\r\n\
                      +    Returns directives.\r\n+HELP\r\n+    Print this help.\r\n";
        assert_eq!(std::str::from_utf8(reply.as_plain().unwrap()).unwrap(), expect);
    }
}
