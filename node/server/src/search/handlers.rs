//! The search commands that end at once: those that define indexes, FT.INFO, FT._LIST and FT.TAGVALS.

use std::collections::BTreeSet;

use ::acl::Need;
use ::search::{Definition, KeyFilter, Summary, shown};
use commands::table::{self, CommandRef};
use commands::{Args, CommandResult, Error};
use resp::Reply;

use crate::client::call::Call;
use crate::client::exec_context::ExecContext;
use crate::command::{Demand, Obstacle};
use crate::coordinator::distinct;
use crate::core::Core;
use crate::ingress::admit_across_cores;
use crate::mesh::sized_message::Parcel;
use crate::search::upkeep::{Progress, complete};
use crate::search::{
    INDEX_DOES_NOT_FIT, NEEDS_INGRESS, agreed_definition, answering_cores, defining_cores, refusal,
};

const UNKNOWN_INDEX: Error = Error::new("Unknown index name");

/// FT.DROPINDEX spells it so, and some clients compare the text.
const UNKNOWN_INDEX_TO_DROP: Error = Error::new("Unknown Index name");

/// Changes the definitions of this core, and propagates that.
pub fn define_here(core: &mut Core, words: &[&[u8]]) -> Result<(), ::search::Error> {
    core.data.indexes_mut().define(words)?;
    core.propagate_definition(words);
    if core.cluster.myself().is_replica() {
        core.alignment.note_change();
    }
    Ok(())
}

/// Changes the definitions on each core where that is possible. Fails if that is none.
fn define_on(core: &mut Core, cores: &[u16], words: &[&[u8]]) -> CommandResult {
    let outcomes = core.on_cores(cores, |core| {
        let outcome = define_here(core, words);
        Parcel::new(|| outcome.clone())
    });
    let outcomes = Vec::from_iter(outcomes.into_iter().map(Parcel::open));
    outcomes.into_iter().reduce(Result::or).unwrap_or(Ok(())).map_err(refusal)
}

/// Whether the command comes from the master or the file of this core alone.
fn is_replayed_here(core: &Core) -> bool {
    core.data.is_replaying() && !core.coordinator.is_open()
}

/// FT.CREATE, FT.ALTER, FT.ALIASADD, FT.ALIASUPDATE, FT.ALIASDEL
pub fn define(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let (args, name) = (call.args, call.command.name);
    if is_replayed_here(core) {
        return define_here(core, args).map_err(refusal).map(|()| call.client.reply_mut().ok());
    }
    if name == "ft.create" && call.client.db() != 0 && !core.data.is_replaying() {
        return Err(Error::new("Cannot create index on db != 0"));
    }
    let cores = defining_cores(core)?;
    if name == "ft.alter" {
        let old = agreed_definition(core, &cores, args[1]).ok_or(UNKNOWN_INDEX)?;
        if !core.data.is_replaying() {
            old.check_alteration(args).map_err(refusal)?;
        }
    }
    let replaces_remains = name == "ft.create" && agreed_definition(core, &cores, args[1]).is_none();
    if replaces_remains {
        let parsed =
            if core.data.is_replaying() { Definition::parse(args) } else { Definition::parse_new(args) };
        parsed.map_err(refusal)?;
    }
    core.begin_batch();
    if replaces_remains {
        // It fails unless some cores still have the index.
        let _ = define_on(core, &cores, &[b"FT.DROPINDEX", args[1]]);
    }
    let outcome = define_on(core, &cores, args);
    core.end_batch();
    outcome.map(|()| call.client.reply_mut().ok())
}

/// FT.DROPINDEX index [DD]
pub fn drop_index(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let args = call.args;
    let deletes_documents = match args.len() {
        2 => false,
        3 if args.is(2, "dd") || args[2].is_empty() => args.is(2, "dd"),
        _ => return Err(Error::text(format!("Unknown argument `{}`", shown(args[args.len() - 1])))),
    };
    let cores = if is_replayed_here(core) { distinct([core.env.index()]) } else { defining_cores(core)? };
    core.begin_batch();
    let deleted = if deletes_documents { delete_documents(core, &cores, call) } else { Ok(()) };
    let outcome = deleted.and_then(|()| define_on(core, &cores, &args[..2]));
    core.end_batch();
    outcome.map(|()| call.client.reply_mut().ok())
}

/// Makes an index agree with the keys of `cores`, however long that takes.
fn complete_now(core: &mut Core, cores: &[u16], name: &[u8]) -> CommandResult {
    agreed_definition(core, cores, name).ok_or(UNKNOWN_INDEX_TO_DROP)?;
    let now_ms = core.env.now_ms();
    let progress = core.on_cores(cores, |core| complete(core, name, now_ms, || true));
    if progress.contains(&Progress::OutOfMemory) { Err(INDEX_DOES_NOT_FIT) } else { Ok(()) }
}

/// Deletes the documents of the index.
fn delete_documents(core: &mut Core, cores: &[u16], call: &Call<'_>) -> CommandResult {
    let unlink: CommandRef = table::find(b"unlink").expect("the table has UNLINK");
    let context = ExecContext { db: 0, may_block: false, counts: false, ..core.exec_context(call.client) };
    // A slot that is about to move takes no writes.
    admit_across_cores(core, Demand::step(call.command), call.args, context).map_err(Obstacle::into_error)?;
    complete_now(core, cores, call.args[1])?;
    let words: &[&[u8]] = call.args;
    core.on_cores(cores, |core| {
        let mut reply = Reply::default();
        let keys = core
            .data
            .indexes()
            .get(words[1])
            .map(|index| Vec::from_iter(index.keys().map(|(slot, key)| (slot, key.to_vec()))));
        for (slot, key) in keys.unwrap_or_default() {
            // It cannot fail.
            let _ = core.run_data(&mut reply, unlink, &Args::new(&[b"UNLINK", &key]), Some(slot), context);
            reply.clear();
        }
    });
    Ok(())
}

/// FT.INFO index
pub fn info(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let (name, cores) = (call.args[1], answering_cores(core)?);
    let definition = agreed_definition(core, &cores, name).ok_or(UNKNOWN_INDEX)?;
    let (user, command, words): (_, _, &[&[u8]]) = (&**call.client.user(), call.command, call.args);
    let is_restricted = !user.may_use_prefixes(&command, call.args, &definition.prefixes, Need::ReadAll);
    let parts = core.visit_cores(&cores, |core| {
        // A small index is complete at once, and keys that have just expired are not counted.
        let (now_ms, mut steps) = (core.env.now_ms(), 1..INFO_STEPS);
        complete(core, name, now_ms, || steps.next().is_some());
        let may_read = |key: &[u8]| user.may_use_unnamed_key(&command, &Args::new(words), key);
        let may_read = is_restricted.then_some::<KeyFilter<'_>>(&may_read);
        let summary = core
            .data
            .update_indexes(now_ms, |indexes, keys| Some(Summary::of(indexes.get(name)?, keys, may_read)));
        Parcel::new(|| summary.clone())
    });
    let mut whole = Summary::default();
    parts.into_iter().filter_map(Parcel::open).for_each(|part| whole.add(part));
    whole.write(&definition, call.client.reply_mut());
    Ok(())
}

/// The steps of reading keys that FT.INFO does on each core.
const INFO_STEPS: usize = 128;

/// FT._LIST DEFINITIONS: the commands that make the indexes and their aliases. It needs no slots.
fn list_definitions(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let mut commands = crate::definitions::index_commands(core).ok_or(NEEDS_INGRESS)?;
    let may_see = |command: &&::search::Command| {
        Definition::parse(command).is_ok_and(|index| {
            call.client.user().may_use_prefixes(&call.command, call.args, &index.prefixes, Need::ReadSome)
        })
    };
    let visible = BTreeSet::from_iter(commands.iter().filter(may_see).map(|command| command[1].clone()));
    commands.retain(|command| visible.contains(&command[if ::search::is_alias(command) { 2 } else { 1 }]));
    let reply = call.client.reply_mut();
    reply.array(commands.len());
    for command in commands {
        reply.array(command.len());
        command.iter().for_each(|word| reply.bulk(word));
    }
    Ok(())
}

/// FT._LIST [DEFINITIONS]
pub fn list(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    match call.args.len() {
        1 => {}
        2 if call.args.is(1, "definitions") => return list_definitions(core, call),
        _ => return Err(commands::error::wrong_arity("ft._list")),
    }
    let cores = answering_cores(core)?;
    let names = core.visit_core(cores[0], |core| {
        Parcel::new(|| Vec::from_iter(core.data.indexes().names().map(<[u8]>::to_vec)))
    });
    let mut names = names.open();
    let may_see = |prefixes: &[Vec<u8>]| {
        call.client.user().may_use_prefixes(&call.command, call.args, prefixes, Need::ReadSome)
    };
    names.retain(|name| agreed_definition(core, &cores, name).is_some_and(|index| may_see(&index.prefixes)));
    write_set(names.into_iter().collect(), call.client.reply_mut());
    Ok(())
}

/// FT.TAGVALS index field
pub fn tag_values(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let cores = answering_cores(core)?;
    complete_now(core, &cores, call.args[1])?;
    let (user, command, words): (_, _, &[&[u8]]) = (&**call.client.user(), call.command, call.args);
    let parts = core.on_cores(&cores, |core| {
        let may_read = |key: &[u8]| user.may_use_unnamed_key(&command, &Args::new(words), key);
        let index = core.data.indexes().get(words[1]);
        Parcel::new(|| index.map(|index| index.tags(words[2], &may_read)))
    });
    let parts = Vec::from_iter(parts.into_iter().filter_map(Parcel::open));
    let parts = parts.into_iter().collect::<Result<Vec<_>, _>>().map_err(refusal)?;
    write_set(parts.into_iter().flatten().collect(), call.client.reply_mut());
    Ok(())
}

fn write_set(texts: BTreeSet<Vec<u8>>, reply: &mut Reply) {
    reply.set(texts.len());
    texts.iter().for_each(|text| reply.bulk(text));
}
