//! Starts a blocking pop on keys of several slots. `blocking::claims` has the rest of its way.

use base::{Slot, key_slot};
use commands::Args;
use commands::table::CommandRef;

use crate::blocking;
use crate::blocking::{Blocked, first_existing};
use crate::client::connection::Client;
use crate::client::exec_context::ExecContext;
use crate::command::Demand;
use crate::core::Core;
use crate::exec::admission;
use crate::ingress::cross_core::{copies, keys_of};
use crate::ingress::forward::owner_of;
use crate::mesh::frame::Words;
use crate::pubsub::monitor::notify_monitors;
use crate::telemetry::Way;

/// A pop with more keys takes the lock, which asks all cores at once: each step of a search copies all its keys.
const KEYS_MAX: usize = 16;

/// Returns false if some core may refuse the command or hold it back, and then nothing has happened.
pub(super) fn start(core: &mut Core, client: &mut Client, command: CommandRef, args: &Args<'_>) -> bool {
    let (own, keys) = (core.env.index(), keys_of(command, args));
    let owners: Option<Vec<u16>> =
        keys.iter().map(|key| owner_of(&core.cluster, own, key_slot(key))).collect();
    let Some(owners) = owners.filter(|owners| (1..=KEYS_MAX).contains(&owners.len())) else { return false };
    let here = owners.iter().take_while(|core| **core == own).count();
    if admission::process_refuses_commands(core)
        || admission::refuses_commands(core)
        || core.cluster.config().synchronous
        || core.env.process().any_core_holds_writes()
        || admission::check_owner(core, Demand::request(command, command.flags), false).is_err()
        || here == 0 && core.data.keys().total_in_slot(key_slot(keys[0])) > 0
    {
        return false;
    }
    core.telemetry.count_way(if here == keys.len() { Way::Local } else { Way::Queued });
    notify_monitors(core, client, command, args, own);
    let (context, mut words, mut block) = (core.exec_context(client), Words::from_slice(args), None);
    let found = first_existing(core, context.db, &keys[..here]);
    if found.is_none() {
        // On a key that is not here, the handler checks the arguments and tells how to wait.
        let _ = command.each_key(args, &mut |at| words[at] = keys[0]);
    }
    found.inspect(|key| core.telemetry.bill_slot(key_slot(key)));
    let (mark, noted) = (client.reply().mark(), core.telemetry.log_mark());
    let ran = core.run_data_then(client.reply_mut(), command, &Args::new(&words), None, context, |core| {
        block = core.data.effects_mut().block.take();
    });
    if let Err(error) = ran {
        core.telemetry.fail(client.reply_mut(), mark, &error);
    }
    core.telemetry.set_log_client(noted, client.peer(), client.name());
    let Some(mut block) = block else {
        client.count_commands(1);
        core.serve_blocked();
        return true;
    };
    block.keys = copies(&keys[..here]);
    // The siblings cannot look at the client to find its user.
    let context = ExecContext { user: Some(client.user().id()), ..context };
    blocking::begin_search(
        core,
        Blocked::new(command, copies(args.iter()), Slot::ZERO, block, client.proto(), context),
        owners,
    );
    client.block();
    true
}
