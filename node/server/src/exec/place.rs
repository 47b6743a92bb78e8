//! Decides where a request or a transaction runs, and whether that core may take it now.

use base::Slot;
use commands::table::{CommandRef, Run, ServerCommand};
use commands::{Args, Error, table};
use store::DbIndex;

use crate::client::connection::Client;
use crate::client::transaction::{Queued, Transaction};
use crate::command::{Demand, Obstacle};
use crate::core::Core;
use crate::exec::admission::{check_owner, check_sender};
use crate::keyspace::presence_of;
use crate::route;
use crate::route::{CROSS_SLOT, KeySlots, KeysPresent, OnReplicas, Route, RouteFlags};

/// Where a request runs.
#[derive(Clone, Copy)]
pub enum Place {
    /// On this core, with its keys in this slot.
    Here(Option<Slot>),
    /// On the sibling that owns its slot, or with `asking` on the one that imports it.
    Sibling { core: u16, slot: Slot, asking: bool },
    /// On whichever cores have its keys.
    AnyCore,
}

impl Place {
    pub fn slot(self) -> Option<Slot> {
        match self {
            Place::Here(slot) => slot,
            Place::Sibling { slot, .. } => Some(slot),
            Place::AnyCore => None,
        }
    }
}

/// Decides where a request runs. The error is a redirection, or says why no node can run it.
#[inline(always)]
pub fn place_request(
    core: &Core,
    client: &Client,
    command: CommandRef,
    args: &Args<'_>,
    keys: KeySlots,
    asking: bool,
) -> Result<Place, Error> {
    let is_ingress = client.is_ingress();
    let slot = match keys {
        KeySlots::None => return Ok(Place::Here(None)),
        KeySlots::Across => return Err(CROSS_SLOT),
        KeySlots::In(slot) if route::is_plainly_here(&core.cluster, slot) => {
            return Ok(Place::Here(Some(slot)));
        }
        KeySlots::In(slot) => slot,
    };
    // Subscriptions stay on the core that accepted the connection.
    let stays = command.has(table::PUBSUB);
    // Fast path: a slot that is not served here nearly always belongs to a sibling core.
    if is_ingress
        && !core.cluster.serves(slot)
        && !stays
        && !client.is_readonly()
        && let Some(core_index) = core.cluster.serving_sibling(slot)
    {
        return Ok(Place::Sibling { core: core_index, slot, asking: false });
    }
    // READONLY does not let a replica run a script that may write: it goes to the master.
    let flags = || core.scripting.flags_of(command, args);
    let route_flags = RouteFlags {
        asking,
        readonly: client.is_readonly() && flags() & table::WRITE == 0,
        transport: client.transport(),
        must_finish: false,
        on_replicas: OnReplicas::of(&core.env, &core.cluster, is_ingress, flags),
    };
    match core.route(command, args, client.next_db(), slot, route_flags) {
        Route::Here => {}
        // It waits here until the replicas know that its key has left.
        Route::Ask(_) if core.migration.holds_command(Some(slot), command, args, flags) => {}
        // EXEC decides. The client would take all keys to the target, which may have only a copy of the others.
        Route::Ask(_) if client.in_multi() => {}
        elsewhere => match route::sibling_of(&core.cluster, &elsewhere).filter(|_| is_ingress) {
            Some(_) if stays => {}
            Some((core, asking)) => return Ok(Place::Sibling { core, slot, asking }),
            None => {
                return Err(route::refusal(elsewhere, &core.cluster, slot, route_flags.transport));
            }
        },
    }
    Ok(Place::Here(Some(slot)))
}

/// Whether earlier commands of the client may still be following `slot` to its new core.
#[inline(always)]
fn may_follow_slot(core: &Core, client: &Client, slot: Slot) -> bool {
    core.migration.waits_for_barrier(slot) && client.has_reply_queue()
}

/// Whether this core may run a request now, or pass it on.
#[inline(always)]
pub fn check_place(
    core: &Core,
    client: &Client,
    demand: Demand,
    args: &Args<'_>,
    place: Place,
) -> Result<(), Obstacle> {
    let is_moving = |slot| may_follow_slot(core, client, slot);
    match place {
        Place::Here(slot) => check_owner(
            core,
            demand,
            slot.is_some_and(is_moving)
                || core.migration.holds_command(slot, demand.command, args, || {
                    core.scripting.flags_of(demand.command, args)
                }),
        ),
        _ => {
            check_sender(core, demand.flags)?;
            if place.slot().is_some_and(is_moving) { Err(Obstacle::Later) } else { Ok(()) }
        }
    }
}

/// Whether the client's transaction may run here. It passes if EXEC has an error of its own to reply.
pub fn check_transaction(core: &Core, client: &Client, exec: CommandRef) -> Result<(), Obstacle> {
    let Some(transaction) = client.transaction().filter(|t| t.is_queueing() && !t.has_errors()) else {
        return Ok(());
    };
    if transaction.is_cross_slot() {
        return Err(Obstacle::Route(CROSS_SLOT));
    }
    let mut is_migrating = false;
    if let Some(slot) = transaction.slot() {
        route_transaction(core, client, transaction, exec, slot)?;
        if may_follow_slot(core, client, slot) {
            return Err(Obstacle::Later);
        }
        is_migrating = transaction.has_writes() && core.migration.holds_writes_in(slot)
            || core.migration.holds_reads_in(slot);
    }
    let check = |queued: &Queued| {
        let is_migrating =
            is_migrating || core.migration.holds_unnamed_writes(queued.command, queued.command.flags);
        check_owner(core, Demand::request(queued.command, queued.flags), is_migrating)
    };
    transaction.queue().iter().try_for_each(check)
}

/// Whether the keys of a transaction are on this core.
fn route_transaction(
    core: &Core,
    client: &Client,
    transaction: &Transaction,
    exec: CommandRef,
    slot: Slot,
) -> Result<(), Obstacle> {
    let commands = || transaction.queue().iter().map(|queued| queued.command);
    // Messages and MIGRATE run here whether or not the keys have left, so they cannot stand for other commands.
    let others = || {
        commands()
            .filter(|row| !row.has(table::PUBSUB) && !matches!(row.run, Run::Server(ServerCommand::Migrate)))
    };
    let writes = others().find(|row| row.has(table::WRITE));
    let sample = writes.or_else(|| others().find(|row| !row.keys.is_empty()));
    let sample =
        sample.or_else(|| commands().find(|row| row.has(table::WRITE))).or(commands().next()).unwrap_or(exec);
    let route_flags = RouteFlags {
        asking: client.is_asking(),
        readonly: client.is_readonly(),
        transport: client.transport(),
        ..RouteFlags::default()
    };
    let presence = || present_keys(core, transaction, slot);
    match route::route(&core.cluster, &sample, slot, route_flags, presence) {
        Route::Here => Ok(()),
        Route::Ask(_) if transaction.has_writes() && core.migration.holds_writes_in(slot) => {
            Err(Obstacle::Later)
        }
        elsewhere => {
            Err(Obstacle::Route(route::refusal(elsewhere, &core.cluster, slot, route_flags.transport)))
        }
    }
}

/// Which keys of the queued commands exist on this core.
fn present_keys<'a>(core: &Core, transaction: &'a Transaction, slot: Slot) -> KeysPresent<'a> {
    let mut presence = KeysPresent::default();
    for queued in transaction.queue() {
        let words = queued.words();
        // A command with malformed key arguments is refused when it runs.
        let _ = queued.command.each_key(&Args::new(&words), &mut |i| {
            let exists = core.data.keys().get_in(queued.db, slot, words[i]).is_some();
            presence.add(words[i], exists || core.loading.is_loading());
        });
    }
    presence
}

impl Core {
    /// Decides where a command on keys of `slot` runs.
    #[inline(always)]
    pub fn route(
        &self,

        command: CommandRef,
        args: &Args<'_>,
        db: DbIndex,
        slot: Slot,
        route_flags: RouteFlags,
    ) -> Route {
        route::route(&self.cluster, &command, slot, route_flags, || {
            presence_of(command, args, |key| self.may_have_key(db, slot, key))
        })
    }

    /// Whether a key of a migrating slot counts as being here. It may be in the files that are still loading, and a client that
    /// got ASK would create it anew on the target.
    pub fn may_have_key(&self, db: DbIndex, slot: Slot, key: &[u8]) -> bool {
        self.loading.is_loading() || self.data.has_key(&self.env, &self.cluster, db, slot, key)
    }
}
