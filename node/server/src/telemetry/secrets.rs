//! Hides passwords in command lines that are shown to others.
//!
//! COMMANDLOG, SLOWLOG and MONITOR show the commands of all clients, and some of them contain passwords. They all use
//! [`without_secrets`], so only this file decides which arguments are secret.

use commands::Args;
use commands::table::CommandRef;
use config::is_secret;

/// Shown in the place of a secret.
const REDACTED: &[u8] = b"(redacted)";

/// The arguments of a command with passwords replaced.
pub fn without_secrets<'a>(command: CommandRef, args: &Args<'a>) -> Vec<&'a [u8]> {
    let mut words = args.to_vec();
    for index in secrets(command, args) {
        if let Some(word) = words.get_mut(index) {
            *word = REDACTED;
        }
    }
    words
}

/// Indices of the secret arguments. They may exceed the number of arguments.
fn secrets(command: CommandRef, args: &Args<'_>) -> Vec<usize> {
    let container = command.container.map_or("", |container| container.name);
    match (container, command.name) {
        ("", "auth") => (1..args.len()).collect(),
        ("", "replconf") if args.is(1, "relay") => (2..args.len()).collect(),
        ("", "hello") => credentials(args, 2, &[("auth", 2), ("setname", 0)]),
        ("", "migrate") => credentials(args, 6, &[("auth", 1), ("auth2", 2)]),
        ("config", "set") => settings(args),
        ("acl", "dryrun") if args.len() > 4 => of_inner_command(args, 3),
        ("command", "getkeys" | "getkeysandflags") if args.len() > 3 => of_inner_command(args, 2),
        ("", "eval" | "eval_ro") if args.len() > 1 && passes_secrets(args[1]) => (1..args.len()).collect(),
        ("script" | "function", "load") => (2..args.len()).filter(|i| passes_secrets(args[*i])).collect(),
        ("acl", "setuser" | "getuser" | "deluser") => (2..args.len()).collect(),
        _ => Vec::new(),
    }
}

/// The secrets of a command that stands in the arguments from index `at` on. All of an unknown one, or of one that holds a
/// command in turn.
fn of_inner_command(args: &Args<'_>, at: usize) -> Vec<usize> {
    let tried = Args::new(&args[at..]);
    match CommandRef::resolve(&tried) {
        Ok(inner) if !matches!(inner.command.name, "dryrun" | "getkeys" | "getkeysandflags") => {
            secrets(inner, &tried).iter().map(|i| i + at).collect()
        }
        _ => (at + 1..args.len()).collect(),
    }
}

/// Indices of the secrets of CONFIG SET. From a word on that is no directive, nothing tells what is one: a name may be
/// mistyped or missing, or a password may have a space.
fn settings(args: &Args<'_>) -> Vec<usize> {
    let unknown = (2..args.len()).step_by(2).find(|i| is_secret(args[*i]).is_none()).unwrap_or(args.len());
    (3..unknown)
        .step_by(2)
        .filter(|i| is_secret(args[i - 1]) == Some(true))
        .chain(unknown..args.len())
        .collect()
}

/// Whether Lua code calls a command that takes passwords, as in `redis.call('AUTH', ...)`. Scripts may run none of them,
/// but their authors find that out by trying.
fn passes_secrets(code: &[u8]) -> bool {
    const COMMANDS: [&[u8]; 5] = [b"auth", b"hello", b"migrate", b"config", b"acl"];
    let mut before: &[u8] = b"";
    let mut words =
        code.split(|byte| !byte.is_ascii_alphanumeric() && *byte != b'_').filter(|word| !word.is_empty());
    words.any(|word| {
        matches!(std::mem::replace(&mut before, word), b"call" | b"pcall" | b"acl_check_cmd")
            && COMMANDS.iter().any(|name| word.eq_ignore_ascii_case(name))
    })
}

/// Indices of the arguments after each option in `options`, as many as it gives, starting at argument `from`. The KEYS
/// option of MIGRATE ends the search.
fn credentials(args: &Args<'_>, from: usize, options: &[(&str, usize)]) -> Vec<usize> {
    let mut secrets = Vec::new();
    let mut at = from;
    while at < args.len() && !args.is(at, "keys") {
        let option = options.iter().find(|(name, _)| args.is(at, name));
        let count = option.map_or(0, |(_, count)| *count);
        secrets.extend(at + 1..=at + count);
        // Skip the name, because a client may be called `auth`.
        at += 1 + if args.is(at, "setname") { 1 } else { count };
    }
    secrets
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(line: &str) -> String {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let args = Args::new(&words);
        let command = CommandRef::resolve(&args).unwrap();
        String::from_utf8(without_secrets(command, &args).join(&b' ')).unwrap()
    }

    #[test]
    fn passwords_are_not_shown() {
        assert_eq!(shown("GET auth"), "GET auth");
        assert_eq!(
            shown("command getkeys migrate h 1 k 0 9 auth pw"),
            "command getkeys migrate h 1 k 0 9 auth (redacted)"
        );
        assert_eq!(shown("auth user pw"), "auth (redacted) (redacted)");
        assert_eq!(shown("hello 3 setname auth"), "hello 3 setname auth");
        assert_eq!(shown("hello 3 AUTH u p setname x"), "hello 3 AUTH (redacted) (redacted) setname x");
        assert_eq!(shown("config set requirepass pw"), "config set requirepass (redacted)");
        assert_eq!(
            shown("CONFIG SET timeout 1 primaryauth pw hz 10"),
            "CONFIG SET timeout 1 primaryauth (redacted) hz 10"
        );
    }
}
