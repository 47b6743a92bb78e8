//! ACL: the users of the process and their permissions.
//!
//! All cores share one set of users (`process::users`), so a change on one core applies to all. The ACL log is kept by
//! each core, like the slow log; on the ingress port the logs are merged.

use acl::{Defaults, Entry, Selector, User, Users, merge};
use commands::table::CommandRef;
use commands::{Args, CommandResult, Error, error, table};
use config::durable::write_atomically;
use config::{AclPubsubDefault, Disk, Files, reason};
use resp::{Reply, parse_integer};
use runtime::log::warning;

use crate::client::call::Call;
use crate::connections::permissions::adopt_users;
use crate::core::Core;
use crate::process::env::Env;
use crate::process::random_u64;
use crate::search;

const BAD_USER_NAME: Error = Error::new("ERR Usernames can't contain spaces or null characters");

const DEFAULT_STAYS: Error = Error::new("ERR The 'default' user cannot be removed");

const NO_FILE: Error = Error::new(
    "ERR This Redis instance is not configured to use an ACL file. You may want to specify users via the ACL SETUSER \
     command and then issue a CONFIG REWRITE (assuming you have a Redis configuration file set) in order to store \
     users in the Redis configuration.",
);

const NOT_SAVED: Error = Error::new(
    "ERR There was an error trying to save the ACLs. Please check the server logs for more information",
);

const BAD_BITS: Error = Error::new(
    "ERR ACL GENPASS argument must be the number of bits for the output password, a positive number up to 4096",
);

/// Length of a generated password in bits: the default and the maximum.
const PASSWORD_BITS: i64 = 256;

const PASSWORD_BITS_MAX: i64 = 4096;

/// Number of entries that ACL LOG returns by default.
const LOG_COUNT: i64 = 10;

/// ACL SETUSER name [rule ...]
pub fn setuser(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let (name, rules) = (call.args[2], &call.args[3..]);
    if !acl::check_name(name) {
        return Err(BAD_USER_NAME);
    }
    change(core, call, |users, defaults| {
        users.set(name, rules, defaults).map_err(|e| Error::text(format!("ERR {e}")))
    })?;
    call.client.reply_mut().ok();
    Ok(())
}

/// Changes the users of the process. Once the client has its reply, every core applies the change to all later
/// requests.
fn change<T>(
    core: &mut Core,
    call: &mut Call<'_>,
    change: impl FnOnce(&mut Users, Defaults) -> Result<T, Error>,
) -> Result<T, Error> {
    let defaults = Defaults {
        all_channels: core.env.config().security.acl_pubsub_default == AclPubsubDefault::AllChannels,
    };
    let done = core.env.process().users().change(|users| change(users, defaults))?;
    adopt_users(core, Some(call.client));
    // Wake up sleeping cores: they may have clients to disconnect.
    core.env.process().wake_cores();
    Ok(done)
}

/// For CONFIG SET requirepass: makes its value the only password of the default user.
pub fn set_default_password(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let password = core.env.config().security.requirepass.clone();
    change(core, call, |users, _| {
        users.set_default_password(password.as_bytes());
        Ok(())
    })
}

/// ACL DELUSER name [name ...]
pub fn deluser(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let names = &call.args[2..];
    if names.contains(&acl::DEFAULT) {
        return Err(DEFAULT_STAYS);
    }
    let removed = change(core, call, |users, _| Ok(names.iter().filter(|name| users.remove(name)).count()))?;
    call.client.reply_mut().integer(removed as i64);
    Ok(())
}

/// ACL GETUSER name
pub fn getuser(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let reply = call.client.reply_mut();
    let Some(user) = core.access.users().get(call.args[2]) else {
        reply.null();
        return Ok(());
    };
    let fields = |selector: &Selector| 3 + usize::from(selector.describe_databases().is_some());
    reply.map(3 + fields(user.own_selector()));
    reply.bulk(b"flags");
    reply.set(user.flags().count());
    user.flags().for_each(|flag| reply.bulk(flag.as_bytes()));
    reply.bulk(b"passwords");
    let hashes = user.password_hashes();
    reply.array(hashes.len());
    hashes.for_each(|hash| reply.bulk(hash.as_bytes()));
    write_selector(reply, user.own_selector());
    reply.bulk(b"selectors");
    reply.array(user.further_selectors().len());
    for selector in user.further_selectors() {
        reply.map(fields(selector));
        write_selector(reply, selector);
    }
    Ok(())
}

fn write_selector(reply: &mut Reply, selector: &Selector) {
    reply.bulk(b"commands");
    reply.bulk(selector.describe_commands().as_bytes());
    reply.bulk(b"keys");
    reply.bulk(&selector.describe_keys());
    reply.bulk(b"channels");
    reply.bulk(&selector.describe_channels());
    if let Some(rule) = selector.describe_databases() {
        reply.bulk(b"databases");
        reply.bulk(rule.as_bytes());
    }
}

/// ACL LIST
pub fn list(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    write_users(core, call, User::describe)
}

/// ACL USERS
pub fn users(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    write_users(core, call, |user| user.name().to_vec())
}

fn write_users(core: &mut Core, call: &mut Call<'_>, text: impl Fn(&User) -> Vec<u8>) -> CommandResult {
    let (reply, users) = (call.client.reply_mut(), core.access.users().iter());
    reply.array(users.len());
    users.for_each(|user| reply.bulk(&text(user)));
    Ok(())
}

/// ACL WHOAMI
pub fn whoami(call: &mut Call<'_>) -> CommandResult {
    let user = call.client.user().clone();
    call.client.reply_mut().bulk(user.name());
    Ok(())
}

/// ACL LOAD
pub fn load(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let file = file(&core.env)?;
    let content = Disk
        .read(&file)
        .map_err(|e| Error::text(format!("ERR Error loading ACLs, opening file '{file}': {}", reason(&e))))?;
    change(core, call, |users, defaults| {
        *users = users.load(&content, &file, defaults).map_err(|e| Error::text(format!("ERR {e}")))?;
        Ok(())
    })?;
    call.client.reply_mut().ok();
    Ok(())
}

/// ACL SAVE
pub fn save(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let file = file(&core.env)?;
    let process = core.env.process();
    let saved = process
        .shared_config()
        .save_in_turn(|_| write_atomically(file.as_ref(), &process.users().read(|users| users.save())));
    saved.map_err(|e| {
        warning!("Writing ACL file for ACL SAVE: {e}");
        NOT_SAVED
    })?;
    call.client.reply_mut().ok();
    Ok(())
}

fn file(env: &Env) -> Result<String, Error> {
    let file = &env.config().security.aclfile;
    if file.is_empty() { Err(NO_FILE) } else { Ok(file.clone()) }
}

/// ACL CAT [category]
pub fn cat(call: &mut Call<'_>) -> CommandResult {
    let reply = call.client.reply_mut();
    let Some(name) = call.args.get(2).filter(|_| call.args.len() == 3) else {
        if call.args.len() > 3 {
            return Err(wrong_words(call.args));
        }
        reply.array(table::CATEGORIES.len());
        table::CATEGORIES.iter().for_each(|name| reply.bulk(name.as_bytes()));
        return Ok(());
    };
    let category = table::category(name).ok_or_else(|| {
        let name = String::from_utf8_lossy(&name[..name.len().min(128)]);
        Error::text(format!("ERR Unknown category '{name}'"))
    })?;
    let rows = (0..table::row_count()).filter_map(|id| CommandRef::by_id(id as u16));
    let commands: Vec<CommandRef> =
        rows.filter(|command| table::categories(command) & category != 0).collect();
    reply.array(commands.len());
    commands.iter().for_each(|command| reply.bulk(command.full_name().as_bytes()));
    Ok(())
}

/// The error for a subcommand with too many arguments.
fn wrong_words(args: &Args<'_>) -> Error {
    let name = String::from_utf8_lossy(args[1]);
    Error::text(format!("ERR unknown subcommand or wrong number of arguments for '{name}'. Try ACL HELP."))
}

/// ACL GENPASS [bits]
pub fn genpass(call: &mut Call<'_>) -> CommandResult {
    let bits = match call.args.len() {
        2 => PASSWORD_BITS,
        3 => call.args.integer(2)?,
        _ => return Err(wrong_words(call.args)),
    };
    if !(1..=PASSWORD_BITS_MAX).contains(&bits) {
        return Err(BAD_BITS);
    }
    let digits = (bits as usize).div_ceil(4);
    let mut password = String::with_capacity(digits + 16);
    while password.len() < digits {
        password += &format!("{:016x}", random_u64());
    }
    call.client.reply_mut().bulk(&password.as_bytes()[..digits]);
    Ok(())
}

/// Whether this is ACL LOG RESET.
pub fn is_log_reset(args: &Args<'_>) -> bool {
    args.len() == 3 && args.is(2, "reset")
}

/// ACL LOG RESET
pub fn reset_log(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    core.access.log_mut().clear();
    call.client.reply_mut().ok();
    Ok(())
}

/// All entries of this core's log, for ACL LOG [count].
pub fn log_entries(core: &Core, args: &Args<'_>) -> Result<Vec<Entry>, Error> {
    log_count(args)?;
    Ok(core.access.log().entries().cloned().collect())
}

fn log_count(args: &Args<'_>) -> Result<usize, Error> {
    let count = match args.len() {
        2 => LOG_COUNT,
        3 => parse_integer(args[2]).ok_or(error::NOT_INTEGER)?,
        _ => return Err(wrong_words(args)),
    };
    Ok(usize::try_from(count).unwrap_or(0))
}

/// Writes the newest entries, as many as ACL LOG asks for. `entries` may come from several cores.
pub fn write_log(entries: &[Entry], core: &Core, args: &Args<'_>, reply: &mut Reply) -> CommandResult {
    let mut entries = merge(entries);
    // With a limit of 0, the entries stay until the next denial.
    let max = Some(core.env.config().security.acllog_max_len as usize).filter(|max| *max > 0);
    entries.truncate(log_count(args)?.min(max.unwrap_or(usize::MAX)));
    reply.array(entries.len());
    entries.iter().for_each(|entry| write_entry(reply, entry, core.env.now_ms()));
    Ok(())
}

fn write_entry(reply: &mut Reply, entry: &Entry, now_ms: u64) {
    let event = &entry.event;
    reply.map(10);
    reply.bulk(b"count");
    reply.integer(entry.count as i64);
    for (name, value) in [
        ("reason", event.reason.name().as_bytes()),
        ("context", event.context.name().as_bytes()),
        ("object", &event.object),
        ("username", &event.username),
    ] {
        reply.bulk(name.as_bytes());
        reply.bulk(value);
    }
    reply.bulk(b"age-seconds");
    reply.double(now_ms.saturating_sub(entry.updated_ms) as f64 / 1000.0);
    reply.bulk(b"client-info");
    reply.bulk(event.client.as_bytes());
    let numbers = [
        ("entry-id", entry.id),
        ("timestamp-created", entry.created_ms),
        ("timestamp-last-updated", entry.updated_ms),
    ];
    for (name, number) in numbers {
        reply.bulk(name.as_bytes());
        reply.integer(number as i64);
    }
}

/// ACL DRYRUN user command [argument ...]. A missing permission is reported as a bulk string, not as an error.
pub fn dryrun(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let (name, args) = (call.args[2], Args::new(&call.args[3..]));
    let shown = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let user = core.access.users().get(name).cloned();
    let user = &user.ok_or_else(|| Error::text(format!("ERR User '{}' not found", shown(name))))?;
    let unknown = || Error::text(format!("ERR Command '{}' not found", shown(args[0])));
    let mut command = table::find(args[0]).ok_or_else(unknown)?;
    if let (Some(sub), false) = (args.get(1), command.subcommands.is_empty()) {
        command = command.sub(sub).ok_or_else(unknown)?;
    }
    if !command.arity_fits(args.len()) {
        return Err(error::wrong_arity(&command.full_name()));
    }
    match user
        .check(&command, &args)
        .and_then(|()| search::access::check(core.data.indexes(), user, command, &args))
    {
        Ok(()) => call.client.reply_mut().ok(),
        Err(denial) => call.client.reply_mut().bulk(denial.full_message(user, &command, &args).as_bytes()),
    }
    Ok(())
}
