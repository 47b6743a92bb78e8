//! FT.DROPINDEX with DD. The parts first delete the documents, and then the index is dropped as without DD. So the command
//! can be repeated if it is interrupted.

use std::sync::Arc;

use ::search::Definition;
use base::Slot;
use commands::table::{self, CommandRef, ServerCommand};
use commands::{Args, CommandResult, Error, Origin};
use resp::Reply;

use crate::client::call::Call;
use crate::client::connection::Client;
use crate::client::exec_context::ExecContext;
use crate::command::{Demand, Obstacle};
use crate::core::Core;
use crate::definitions::indexes;
use crate::ingress;
use crate::route::READ_ONLY;
use crate::scripts::with_internal_client;
use crate::search::query::{Finish, gather};

pub(super) const REPLACED: Error =
    Error::new("ERR the index was changed meanwhile, and is not dropped. Its documents may be deleted.");
const DEMOTED: Error =
    Error::new("ERR a master became a replica, and the index is not dropped. Its documents may be deleted.");

/// The reply to a deletion that has begun. Clients take READONLY to mean that nothing was written.
pub(super) fn late_error(error: Error) -> Error {
    if error == READ_ONLY { DEMOTED } else { error }
}

/// FT.DROPINDEX index [DD]
pub fn drop_index(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let (args, command) = (call.args, call.command);
    let deletes = args.len() == 3 && args.is(2, "dd") && !core.data.is_replaying();
    if deletes {
        indexes::conform(core);
    }
    if let Some(index) = core.data.indexes().get(args[1]).filter(|_| deletes) {
        let definition = Arc::clone(index.definition());
        indexes::check(core, call)?;
        let commands = vec![vec![command.name.into(), definition.name().to_vec(), b"DD".to_vec()]];
        if call.may_block {
            return gather(core, call, commands, Finish::DropIndex(definition));
        }
        gather(core, call, commands, Finish::Nothing)?;
    }
    indexes::define(core, call)
}

fn drop_definition(
    core: &mut Core,
    client: &mut Client,
    command: CommandRef,
    name: &[u8],
    may_block: bool,
) -> CommandResult {
    let words = [b"FT.DROPINDEX", name];
    let (kind, args) = (ServerCommand::FtDropindex, &Args::new(&words));
    indexes::define(core, &mut Call { client, kind, command, args, may_block, part: None })
}

fn admit(
    core: &mut Core,
    command: CommandRef,
    definition: &Definition,
    context: ExecContext,
) -> Result<(), Obstacle> {
    // The masters have deleted the documents, so it does not matter if this process has only replicas by now.
    let (context, name) = (ExecContext { origin: Origin::Node, ..context }, definition.name());
    let demand = Demand::request(command, command.flags);
    ingress::admit_across_cores(core, demand, &Args::new(&[b"FT.DROPINDEX", name]), context)?;
    indexes::conform(core);
    let is_replaced =
        core.data.indexes().get(name).is_some_and(|it| it.definition().command != definition.command);
    if is_replaced { Err(Obstacle::State(REPLACED)) } else { Ok(()) }
}

/// Drops the index as a new request of the blocked client would, and answers it. Returns false if that must wait.
pub(super) fn drop_later(
    core: &mut Core,
    command: CommandRef,
    definition: &Definition,
    context: ExecContext,
) -> Result<bool, Error> {
    if core.begin_cross_core().is_err() {
        return Ok(false);
    }
    if let Err(obstacle) = admit(core, command, definition, context) {
        core.end_cross_core(true);
        return if let Obstacle::Later = obstacle { Ok(false) } else { Err(obstacle.into_error()) };
    }
    let name = definition.name();
    let Some(mut client) = core.clients.take(context.session) else {
        let run = |core: &mut Core, client: &mut Client| drop_definition(core, client, command, name, false);
        let outcome = with_internal_client(core, &mut Reply::default(), context, run);
        core.end_cross_core(true);
        return outcome.map(|()| true);
    };
    let (request, mut reply) = (ingress::open_request(core, &mut client), Reply::new(client.proto()));
    std::mem::swap(client.reply_mut(), &mut reply);
    let outcome = drop_definition(core, &mut client, command, name, true);
    std::mem::swap(client.reply_mut(), &mut reply);
    ingress::finish_cross_core(core, &mut client, request);
    core.clients.put(client);
    // Otherwise the client now waits until the other processes know.
    if !reply.is_empty() {
        core.send_blocked_reply(context, &reply, false);
    }
    outcome.map(|()| true)
}

/// Deletes keys of this core.
pub(super) fn unlink(core: &mut Core, keys: Vec<(Slot, Vec<u8>)>) {
    let command = table::find(b"unlink").expect("the table has UNLINK");
    let (context, mut reply) =
        (ExecContext { counts: false, ..ExecContext::replay(core.env.index(), 0) }, Reply::default());
    for (slot, key) in keys {
        // It cannot fail.
        let _ = core.run_data(&mut reply, command, &Args::new(&[b"UNLINK", &key]), Some(slot), context);
        reply.clear();
    }
}
