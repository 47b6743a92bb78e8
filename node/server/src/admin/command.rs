//! COMMAND: shows the command table to clients.

use std::sync::OnceLock;

use bytes::Bytes;
use commands::glob::Case;
use commands::table::{Argument, Begin, CommandRef, Find, KeyFlags, KeySpec, Keyword};
use commands::{Args, CommandResult, Error, error, glob, table};
use resp::Reply;

use crate::client::call::Call;

const NO_SUCH_COMMAND: Error = Error::new("ERR Invalid command specified");

const NO_KEYS: Error = Error::new("ERR The command has no key arguments");

const BAD_COUNT: Error = Error::new("ERR Invalid number of arguments specified for command");

const BAD_ARGUMENTS: Error = Error::new("ERR Invalid arguments specified for command");

/// COMMAND: all commands.
pub fn all(call: &mut Call<'_>) -> CommandResult {
    write_all(call.client.reply_mut());
    Ok(())
}

/// Many clients ask for this on each new connection, so it is made once for each protocol.
fn write_all(reply: &mut Reply) {
    static MADE: [OnceLock<Box<[u8]>>; 2] = [const { OnceLock::new() }; 2];
    let made = MADE[reply.proto as usize].get_or_init(|| {
        let mut all = Reply::new(reply.proto);
        all.array(table::all().count());
        table::all()
            .filter_map(|row| table::find(row.name.as_bytes()))
            .for_each(|command| write_info(&mut all, command));
        all.into_buffer().into()
    });
    reply.shared(Bytes::from_static(made));
}

/// COMMAND COUNT
pub fn count(call: &mut Call<'_>) -> CommandResult {
    call.client.reply_mut().integer(table::all().count() as i64);
    Ok(())
}

/// COMMAND INFO [name ...]: null for an unknown name.
pub fn info(call: &mut Call<'_>) -> CommandResult {
    let (reply, names) = (call.client.reply_mut(), &call.args[2..]);
    if names.is_empty() {
        write_all(reply);
        return Ok(());
    }
    reply.array(names.len());
    for name in names {
        match CommandRef::by_full_name(name) {
            Some(command) => write_info(reply, command),
            None => reply.null(),
        }
    }
    Ok(())
}

/// The table rows of a command's subcommands.
fn subcommands(command: CommandRef) -> impl ExactSizeIterator<Item = CommandRef> {
    let names = command.subcommands.iter();
    names.map(move |sub| command.sub(sub.name.as_bytes()).expect("a row is found by its own name"))
}

fn write_info(reply: &mut Reply, command: CommandRef) {
    let row = &command;
    // redis-py's cluster client sends FT.HYBRID only if it finds a key. Any node will do, so the index can stand for one.
    let (first, last, step) = if row.name == "ft.hybrid" { (1, 1, 1) } else { row.key_range() };
    reply.array(10);
    reply.bulk(command.full_name().as_bytes());
    reply.integer(i64::from(row.arity));
    write_words(reply, &table::flag_names(row));
    reply.integer(first);
    reply.integer(last);
    reply.integer(step);
    let categories: Vec<String> =
        table::category_names(table::categories(row)).map(|name| ["@", name].concat()).collect();
    write_words(reply, &categories);
    reply.set(row.tips.len());
    row.tips.iter().for_each(|tip| reply.bulk(tip.as_bytes()));
    reply.set(row.keys.len());
    row.keys.iter().for_each(|spec| write_key_spec(reply, spec));
    reply.array(row.subcommands.len());
    subcommands(command).for_each(|sub| write_info(reply, sub));
}

/// Writes a set of status replies.
fn write_words(reply: &mut Reply, words: &[impl AsRef<str>]) {
    reply.set(words.len());
    words.iter().for_each(|word| reply.simple(word.as_ref()));
}

fn write_key_spec(reply: &mut Reply, spec: &KeySpec) {
    reply.map(3);
    reply.bulk(b"flags");
    write_words(reply, &key_flag_names(spec.flags));
    reply.bulk(b"begin_search");
    match spec.begin {
        Begin::Index(index) | Begin::IndexOrOption(index, _) => {
            write_rule(reply, "index", &[("index", index as i64)]);
        }
        Begin::Value(keyword, _) | Begin::Rest(keyword) => match keyword.shown_from {
            Some(from) => write_keyword(reply, keyword.word, from),
            None => write_rule(reply, "unknown", &[]),
        },
        Begin::Unknown => write_rule(reply, "unknown", &[]),
    }
    reply.bulk(b"find_keys");
    match spec.find {
        _ if matches!(spec.begin, Begin::Value(Keyword { shown_from: None, .. }, _)) => {
            write_rule(reply, "unknown", &[]);
        }
        Find::Range { last, step, limit } => {
            let fields = [("lastkey", i64::from(last)), ("keystep", step as i64), ("limit", limit as i64)];
            write_rule(reply, "range", &fields);
        }
        Find::Count { count, first, step } => {
            let fields = [("keynumidx", count as i64), ("firstkey", first as i64), ("keystep", step as i64)];
            write_rule(reply, "keynum", &fields);
        }
        Find::Unknown => write_rule(reply, "unknown", &[]),
    }
}

fn write_keyword(reply: &mut Reply, word: &str, from: i32) {
    write_rule_type(reply, "keyword");
    reply.map(2);
    reply.bulk(b"keyword");
    reply.bulk(word.as_bytes());
    write_number(reply, ("startfrom", i64::from(from)));
}

/// Writes one part of a key specification: its type and its numeric fields.
fn write_rule(reply: &mut Reply, kind: &str, numbers: &[(&str, i64)]) {
    write_rule_type(reply, kind);
    reply.map(numbers.len());
    numbers.iter().for_each(|number| write_number(reply, *number));
}

fn write_rule_type(reply: &mut Reply, kind: &str) {
    reply.map(2);
    reply.bulk(b"type");
    reply.bulk(kind.as_bytes());
    reply.bulk(b"spec");
}

fn write_number(reply: &mut Reply, (name, value): (&str, i64)) {
    reply.bulk(name.as_bytes());
    reply.integer(value);
}

fn key_flag_names(flags: KeyFlags) -> Vec<&'static str> {
    table::KEY_FLAG_NAMES.iter().filter(|(flag, _)| flags & flag != 0).map(|(_, name)| *name).collect()
}

/// COMMAND DOCS [name ...]: unknown names are left out.
pub fn docs(call: &mut Call<'_>) -> CommandResult {
    let names = &call.args[2..];
    let commands: Vec<CommandRef> = match names.is_empty() {
        true => table::all().filter_map(|command| table::find(command.name.as_bytes())).collect(),
        false => names.iter().filter_map(|name| CommandRef::by_full_name(name)).collect(),
    };
    write_docs(call.client.reply_mut(), commands.into_iter());
    Ok(())
}

fn write_docs(reply: &mut Reply, commands: impl ExactSizeIterator<Item = CommandRef>) {
    reply.map(commands.len());
    for command in commands {
        let row = &command;
        reply.bulk(command.full_name().as_bytes());
        let arguments = row.arguments();
        reply.map(3 + usize::from(!arguments.is_empty()) + usize::from(!row.subcommands.is_empty()));
        let texts = [("summary", row.summary), ("since", row.since), ("group", row.group.name())];
        for (name, text) in texts {
            reply.bulk(name.as_bytes());
            reply.bulk(text.as_bytes());
        }
        let mut key_specs = (0..).map(|nth: usize| nth.min(row.keys.len().saturating_sub(1)));
        write_arguments(reply, &arguments, &mut key_specs);
        if !row.subcommands.is_empty() {
            reply.bulk(b"subcommands");
            write_docs(reply, subcommands(command).collect::<Vec<_>>().into_iter());
        }
    }
}

/// Writes the field `arguments`, if there are any. `key_specs` gives the key specification of each key in turn.
fn write_arguments(reply: &mut Reply, arguments: &[Argument], key_specs: &mut dyn Iterator<Item = usize>) {
    if arguments.is_empty() {
        return;
    }
    reply.bulk(b"arguments");
    reply.array(arguments.len());
    for Argument { name, kind, token, is_optional, is_multiple, repeats_token, parts } in arguments {
        let flags = [("optional", is_optional), ("multiple", is_multiple), ("multiple_token", repeats_token)];
        let flags: Vec<&str> =
            flags.into_iter().filter_map(|(flag, is_set)| is_set.then_some(flag)).collect();
        let has = [token.is_some(), *kind == "key", !flags.is_empty(), !parts.is_empty()];
        reply.map(2 + has.into_iter().map(usize::from).sum::<usize>());
        let token = token.map(|token| ["token", token.trim_matches('"')]);
        ["name", name, "type", kind]
            .into_iter()
            .chain(token.into_iter().flatten())
            .for_each(|text| reply.bulk(text.as_bytes()));
        if *kind == "key" {
            write_number(reply, ("key_spec_index", key_specs.next().unwrap_or(0) as i64));
        }
        if !flags.is_empty() {
            reply.bulk(b"flags");
            write_words(reply, &flags);
        }
        write_arguments(reply, parts, key_specs);
    }
}

/// The filter of COMMAND LIST.
enum Filter<'a> {
    All,
    /// Commands of a module: matches nothing, as there are no modules.
    Module,
    Category(&'a [u8]),
    Pattern(&'a [u8]),
}

impl Filter<'_> {
    fn admits(&self, command: CommandRef) -> bool {
        match self {
            Filter::All => true,
            Filter::Module => false,
            Filter::Category(wanted) => {
                let wanted = table::category(wanted).unwrap_or(0);
                table::categories(&command) & wanted != 0
            }
            Filter::Pattern(pattern) => {
                glob::matches(pattern, command.full_name().as_bytes(), Case::Insensitive)
            }
        }
    }
}

/// COMMAND LIST [FILTERBY MODULE name | ACLCAT category | PATTERN pattern]
pub fn list(call: &mut Call<'_>) -> CommandResult {
    let args = call.args;
    let filter = match args.len() {
        2 => Filter::All,
        5 if args.is(2, "filterby") && args.is(3, "module") => Filter::Module,
        5 if args.is(2, "filterby") && args.is(3, "aclcat") => Filter::Category(args[4]),
        5 if args.is(2, "filterby") && args.is(3, "pattern") => Filter::Pattern(args[4]),
        _ => return Err(error::SYNTAX),
    };
    let commands: Vec<_> =
        (0..).map_while(CommandRef::by_id).filter(|command| filter.admits(*command)).collect();
    call.client.reply_mut().array(commands.len());
    commands.iter().for_each(|command| call.client.reply_mut().bulk(command.full_name().as_bytes()));
    Ok(())
}

/// COMMAND GETKEYS command [argument ...]
pub fn getkeys(call: &mut Call<'_>) -> CommandResult {
    let args = Args::new(&call.args[2..]);
    let keys = keys_in(&args)?;
    call.client.reply_mut().array(keys.len());
    keys.iter().for_each(|(index, _)| call.client.reply_mut().bulk(args[*index]));
    Ok(())
}

/// COMMAND GETKEYSANDFLAGS command [argument ...]
pub fn getkeysandflags(call: &mut Call<'_>) -> CommandResult {
    let args = Args::new(&call.args[2..]);
    let keys = keys_in(&args)?;
    let reply = call.client.reply_mut();
    reply.array(keys.len());
    for (index, flags) in keys {
        reply.array(2);
        reply.bulk(args[index]);
        write_words(reply, &key_flag_names(flags));
    }
    Ok(())
}

/// The keys of a command: argument indexes, and how each key is used.
type Keys = Vec<(usize, KeyFlags)>;

/// Finds the keys of the command in `args`.
fn keys_in(args: &Args<'_>) -> Result<Keys, Error> {
    let mut command = table::find(args[0]).ok_or(NO_SUCH_COMMAND)?;
    if let (Some(name), false) = (args.get(1), command.subcommands.is_empty()) {
        command = command.sub(name).ok_or(NO_SUCH_COMMAND)?;
    }
    let row = &command;
    if row.keys.iter().all(|spec| spec.flags & table::NOT_KEY != 0) {
        return Err(NO_KEYS);
    }
    if !row.arity_fits(args.len()) {
        return Err(BAD_COUNT);
    }
    let mut keys = Vec::new();
    if row.each_key_use(args, &mut |index, flags| keys.push((index, flags))).is_err() {
        keys.clear();
    }
    if keys.is_empty() && !row.has(table::NO_MANDATORY_KEYS) {
        return Err(BAD_ARGUMENTS);
    }
    Ok(keys)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(line: &str) -> Result<String, String> {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let args = Args::new(&words);
        let keys = keys_in(&args).map_err(|e| e.as_str().to_owned())?;
        let text = |(index, flags): (usize, KeyFlags)| {
            format!("{} {}", String::from_utf8_lossy(args[index]), key_flag_names(flags).join(" "))
        };
        Ok(keys.into_iter().map(text).collect::<Vec<_>>().join(", "))
    }

    #[test]
    fn keys_and_what_is_done_with_them() {
        assert_eq!(keys("set k v").as_deref(), Ok("k OW update"));
        assert_eq!(keys("set k v get").as_deref(), Ok("k RW access update"));
        assert_eq!(keys("mset a 1 b 2").as_deref(), Ok("a OW update, b OW update"));
        assert_eq!(keys("bitfield k get u8 0").as_deref(), Ok("k RO access"));
        assert_eq!(keys("memory usage k").as_deref(), Ok("k RO"));
        assert_eq!(keys("ping").unwrap_err(), NO_KEYS.as_str());
        assert_eq!(keys("ssubscribe channel").unwrap_err(), NO_KEYS.as_str());
        assert_eq!(keys("get").unwrap_err(), BAD_COUNT.as_str());
        assert_eq!(keys("nosuch k").unwrap_err(), NO_SUCH_COMMAND.as_str());
        assert_eq!(keys("memory nosuch k").unwrap_err(), NO_SUCH_COMMAND.as_str());
    }
}
