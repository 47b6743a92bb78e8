//! The commands that change and list the definitions.

use std::collections::BTreeSet;

use ::acl::Need;
use ::search::{Command, Definition, is_alias, shown};
use cluster::Cluster;
use commands::table::CommandRef;
use commands::{CommandResult, Error};
use resp::Reply;

use super::{conform, exchange, majority, replay};
use crate::client::call::Call;
use crate::core::Core;
use crate::route::READ_ONLY;
use crate::search::NEEDS_INGRESS;
use crate::storage::LOADING;

const CANNOT_SAVE: Error = Error::new("MISCONF indexes.ledger cannot be written. See the log.");

/// FT.CREATE, FT.ALTER, FT.DROPINDEX once its documents are gone, FT.ALIASADD, FT.ALIASUPDATE, FT.ALIASDEL
pub fn define(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let verb = call.command.name.to_ascii_uppercase();
    let mut words = Vec::from_iter(call.args.iter().copied());
    // The command may have been renamed.
    words[0] = commands::table::replicated_search(words[0]).unwrap_or(&verb).as_bytes();
    if core.data.is_replaying() {
        replay::command(core, &words);
        call.client.reply_mut().ok();
        return Ok(());
    }
    check(core, call)?;
    words.truncate(if verb == "FT.DROPINDEX" { 2 } else { words.len() });
    let before = core.shared.indexes.position();
    conform::change(core, &words).map_err(|why| Error::text(why.0))?;
    let is_alone = core.shared.indexes.lock().is_alone();
    if is_alone || !call.may_block {
        if !is_alone {
            exchange::hurry(core);
        }
        call.client.reply_mut().ok();
        return Ok(());
    }
    let (context, mut reply) = (core.exec_context(call.client), Reply::new(call.client.proto()));
    reply.ok();
    call.client.block();
    core.spawn(async move |core| {
        exchange::publish(&core, before).await;
        core.borrow_mut().send_blocked_reply(context, &reply, false);
    });
    Ok(())
}

/// The rules that hold only for clients.
pub fn check(core: &Core, call: &Call<'_>) -> CommandResult {
    let args = call.args;
    let cost = match call.command.name {
        _ if core.env.process().core_count() > 1 && !core.coordinator.has_all() => return Err(NEEDS_INGRESS),
        _ if core.loading.is_loading() && !core.alignment.indexes.has_loaded => return Err(LOADING),
        _ if core.shared.indexes.lock().saves.has_failed() => return Err(CANNOT_SAVE),
        "ft.create" if call.client.db() != 0 => return Err(Error::new("Cannot create index on db != 0")),
        "ft.dropindex" if args.len() > 3 || args.len() == 3 && !args[2].is_empty() && !args.is(2, "dd") => {
            return Err(Error::text(format!("Unknown argument `{}`", shown(args[args.len() - 1]))));
        }
        "ft.create" if core.data.indexes().names().all(|name| name != args[1]) => {
            Definition::parse_new(args).map(drop)
        }
        "ft.alter" => {
            core.data.indexes().get(args[1]).map_or(Ok(()), |old| old.definition().check_alteration(args))
        }
        _ => Ok(()),
    };
    cost.map_err(|why| Error::text(why.0))?;
    majority::check_script(core)
}

/// Whether the masters beside a replica decide on a command that it would refuse. A change of an index has no key, so no
/// redirection would tell a cluster client that its master has become a replica.
#[cold]
pub fn is_left_to_masters(cluster: &Cluster, command: CommandRef, refusal: &Error) -> bool {
    command.is_search()
        && *refusal == READ_ONLY
        && cluster.myself().is_replica()
        && cluster.process_votes() > 0
}

/// FT._LIST [DEFINITIONS]
pub fn list(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let shows_commands = match call.args.len() {
        1 => false,
        2 if call.args.is(1, "definitions") => true,
        _ => return Err(commands::error::wrong_arity("ft._list")),
    };
    let (mut commands, user) = (core.shared.indexes.lock().ledger.commands(), call.client.user());
    let may_see = |command: &&Command| {
        let may_read = |index: Definition| {
            user.may_use_prefixes(&call.command, call.args, &index.prefixes, Need::ReadSome)
        };
        !is_alias(command) && (user.allows_everything() || Definition::parse(command).is_ok_and(may_read))
    };
    let names = BTreeSet::from_iter(commands.iter().filter(may_see).map(|command| command[1].clone()));
    let reply = call.client.reply_mut();
    if !shows_commands {
        reply.set(names.len());
        names.iter().for_each(|name| reply.bulk(name));
        return Ok(());
    }
    commands.retain(|command| names.contains(&command[if is_alias(command) { 2 } else { 1 }]));
    reply.array(commands.len());
    for command in commands {
        reply.array(command.len());
        command.iter().for_each(|word| reply.bulk(word));
    }
    Ok(())
}
