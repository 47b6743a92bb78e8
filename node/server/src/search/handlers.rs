//! The search commands that end at once: those that define indexes, FT.INFO, FT._LIST and FT.TAGVALS.

use std::collections::BTreeSet;

use ::acl::Need;
use ::search::{KeyFilter, Summary};
use commands::table::{self, CommandRef};
use commands::{Args, CommandResult, Error};
use resp::Reply;

use crate::client::call::Call;
use crate::client::exec_context::ExecContext;
use crate::command::{Demand, Obstacle};
use crate::core::Core;
use crate::ingress::admit_across_cores;
use crate::mesh::sized_message::Parcel;
use crate::search::upkeep::{Progress, complete};
use crate::search::{INDEX_DOES_NOT_FIT, agreed_definition, answering_cores, refusal};

const UNKNOWN_INDEX: Error = Error::new("Unknown index name");

/// FT.DROPINDEX spells it so, and some clients compare the text.
const UNKNOWN_INDEX_TO_DROP: Error = Error::new("Unknown Index name");

/// FT.DROPINDEX index [DD]
pub fn drop_index(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    core.begin_batch();
    let deleted = match call.args.len() == 3 && call.args.is(2, "dd") && !core.data.is_replaying() {
        true => answering_cores(core).and_then(|cores| delete_documents(core, &cores, call)),
        false => Ok(()),
    };
    let outcome = deleted.and_then(|()| crate::definitions::indexes::define(core, call));
    core.end_batch();
    outcome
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
        let summary =
            core.data.update_indexes(now_ms, |indexes, keys| Summary::of(indexes, name, keys, may_read));
        Parcel::new(|| summary.clone())
    });
    let mut whole = Summary::default();
    parts.into_iter().filter_map(Parcel::open).for_each(|part| whole.add(part));
    whole.write(&definition, call.client.reply_mut());
    Ok(())
}

/// The steps of reading keys that FT.INFO does on each core.
const INFO_STEPS: usize = 128;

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
