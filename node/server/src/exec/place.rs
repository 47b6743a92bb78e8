//! Decides where a request or a transaction runs, and whether that core may take it now.

use base::Slot;
use cluster::Cluster;
use commands::table::CommandRef;
use commands::{Args, Error, table};

use crate::client::connection::Client;
use crate::client::transaction::{Queued, Transaction};
use crate::cluster_node::route;
use crate::cluster_node::route::{CROSS_SLOT, KeySlots, KeysPresent, OnReplicas, Route, RouteFlags};
use crate::command::{Demand, Obstacle};
use crate::exec::admission::Admission;
use crate::keyspace::{Data, KeyReader};
use crate::migration::Migration;
use crate::process::env::Env;
use crate::scripts::Scripting;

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

view! {
    /// Finds the core for a request.
    pub struct Router<'a> {
        env: &'a Env,
        cluster: &'a Cluster,
        data: &'a Data,
        scripting: &'a Scripting,
        migration: &'a Migration,
    }
    pub fn router(&self);
}

impl Router<'_> {
    /// Decides where a request runs. The error is a redirection, or says why no node can run it.
    #[inline(always)]
    pub fn place(
        &self,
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
            KeySlots::In(slot) => slot,
        };
        // Subscriptions stay on the core that accepted the connection.
        let stays = command.has(table::PUBSUB);
        // Fast path: a slot that is not served here nearly always belongs to a sibling core.
        if is_ingress
            && !self.cluster.serves(slot)
            && !stays
            && let Some(core) = self.cluster.serving_sibling(slot)
        {
            return Ok(Place::Sibling { core, slot, asking: false });
        }
        // READONLY does not let a replica run a script that may write: it goes to the master.
        let flags = || self.scripting.flags_of(command, args);
        let route_flags = RouteFlags {
            asking,
            readonly: client.is_readonly() && flags() & table::WRITE == 0,
            transport: client.transport(),
            must_finish: false,
            on_replicas: OnReplicas::of(self.env, self.cluster, is_ingress, flags),
        };
        match KeyReader::new(self.env, self.cluster, self.data).route(
            command,
            args,
            client.next_db(),
            slot,
            route_flags,
        ) {
            Route::Here => {}
            // It waits here until the replicas know that its key has left.
            Route::Ask(_) if self.migration.holds_command(Some(slot), command, args, flags) => {}
            // EXEC decides. The client would take all keys to the target, which may have only a copy of the others.
            Route::Ask(_)
                if client.in_multi()
                    && (self.cluster.config().synchronous || self.cluster.is_move_interrupted(slot)) => {}
            elsewhere => match self.sibling_of(client, &elsewhere) {
                Some(_) if stays => {}
                Some(core) => {
                    return Ok(Place::Sibling { core, slot, asking: matches!(elsewhere, Route::Ask(_)) });
                }
                None => {
                    return Err(route::refusal(elsewhere, self.cluster, slot, route_flags.transport));
                }
            },
        }
        Ok(Place::Here(Some(slot)))
    }

    /// Whether this core may run a request now, or pass it on.
    #[inline(always)]
    pub fn check_place(
        &self,
        client: &Client,
        demand: Demand,
        args: &Args<'_>,
        place: Place,
        admission: &Admission<'_>,
    ) -> Result<(), Obstacle> {
        // Earlier commands of the client may still be following the slot.
        let is_moving = |slot| self.migration.waits_for_barrier(slot) && client.has_reply_queue();
        match place {
            Place::Here(slot) => admission.check_owner(
                demand,
                slot.is_some_and(is_moving)
                    || self.migration.holds_command(slot, demand.command, args, || {
                        self.scripting.flags_of(demand.command, args)
                    }),
            ),
            _ => {
                admission.check_sender(demand.flags)?;
                if place.slot().is_some_and(is_moving) { Err(Obstacle::Later) } else { Ok(()) }
            }
        }
    }

    /// The sibling core to which a command of an ingress client is forwarded, if any.
    fn sibling_of(&self, client: &Client, route: &Route) -> Option<u16> {
        match route {
            Route::Node(node) | Route::Ask(node) if client.is_ingress() => {
                route::core_of_node(self.cluster, *node)
            }
            _ => None,
        }
    }

    /// The sibling that gets the client's transaction, and its slot. `None` if it may run here, or if EXEC has an error
    /// of its own to reply.
    pub fn place_transaction(
        &self,
        client: &Client,
        exec: CommandRef,
        admission: &Admission<'_>,
    ) -> Result<Option<(u16, Slot)>, Obstacle> {
        let Some(transaction) = client.transaction().filter(|t| t.is_queueing() && !t.has_errors()) else {
            return Ok(None);
        };
        if transaction.is_cross_slot() {
            return Err(Obstacle::Route(CROSS_SLOT));
        }
        let mut is_migrating = false;
        if let Some(slot) = transaction.slot() {
            let sibling = self.route_transaction(client, transaction, exec, slot)?;
            if client.is_ingress() && self.migration.waits_for_barrier(slot) {
                return Err(Obstacle::Later);
            }
            if let Some(core) = sibling {
                return Ok(Some((core, slot)));
            }
            is_migrating = transaction.has_writes() && self.migration.holds_writes_in(slot)
                || self.migration.holds_reads_in(slot);
        }
        let check = |queued: &Queued| {
            let is_migrating =
                is_migrating || self.migration.holds_unnamed_writes(queued.command, queued.command.flags);
            admission.check_owner(Demand::request(queued.command, queued.flags), is_migrating)
        };
        transaction.queue().iter().try_for_each(check).map(|()| None)
    }

    /// The sibling that serves the slot of a transaction; `None` for this core.
    fn route_transaction(
        &self,
        client: &Client,
        transaction: &Transaction,
        exec: CommandRef,
        slot: Slot,
    ) -> Result<Option<u16>, Obstacle> {
        let writes = transaction.queue().iter().find(|q| q.command.has(commands::table::WRITE));
        let sample = writes.or(transaction.queue().first()).map_or(exec, |queued| queued.command);
        let route_flags = RouteFlags {
            asking: client.is_asking(),
            readonly: client.is_readonly(),
            transport: client.transport(),
            ..RouteFlags::default()
        };
        let presence = || self.present_keys(transaction, slot);
        match route::route(self.cluster, sample.command, slot, route_flags, presence) {
            Route::Here => Ok(None),
            Route::Ask(_) if transaction.has_writes() && self.migration.holds_writes_in(slot) => {
                Err(Obstacle::Later)
            }
            elsewhere => self.sibling_of(client, &elsewhere).map(Some).ok_or_else(|| {
                Obstacle::Route(route::refusal(elsewhere, self.cluster, slot, route_flags.transport))
            }),
        }
    }

    /// Which keys of the queued commands exist on this core.
    fn present_keys<'a>(&self, transaction: &'a Transaction, slot: Slot) -> KeysPresent<'a> {
        let mut presence = KeysPresent::default();
        for queued in transaction.queue() {
            let words = queued.words();
            // A command with malformed key arguments is refused when it runs.
            let _ = queued.command.each_key(&Args::new(&words), &mut |i| {
                presence.add(words[i], self.data.keys().get_in(queued.db, slot, words[i]).is_some());
            });
        }
        presence
    }
}
