//! Which keys a command may touch on the ingress: those of any core of the process, in any slots. This file finds the
//! cores that own them, and asks these whether the command may run.
//!
//! What this core knows of its siblings' slots may be out of date, so the owner confirms. It is held from then on, and
//! its answer stays true until the unit ends.

use std::sync::atomic::Ordering;

use base::{Slot, key_slot};
use commands::{Args, table};
use smallvec::SmallVec;

use crate::client::exec_context::ExecContext;
use crate::client::pause::MAY_WRITE;
use crate::cluster_node::route;
use crate::cluster_node::route::{KeysPresent, Route, RouteFlags};
use crate::command::{Demand, Obstacle};
use crate::coordinator::{Cores, distinct};
use crate::core::Core;
use crate::ingress::cross_core::all_cores::is_on_all_keys;
use crate::ingress::cross_core::keys::keys_of;
use crate::ingress::forward::is_script;
use crate::mesh::sized_message::Parcel;

/// How many cores are asked for one key. The limit breaks a loop of cores that each take the other for the owner.
const HOPS_MAX: usize = 64;

/// What a core is asked about.
#[derive(Clone, Copy)]
struct Question {
    leader: u16,
    demand: Demand,
    context: ExecContext,
}

impl Core {
    /// Whether this core serves `slot`, and no keys of it are on their way out.
    pub fn serves_settled(&self, slot: Slot) -> bool {
        self.cluster.serves(slot) && self.cluster.migrating_to(slot).is_none()
    }

    /// Asks the cores that a command needs whether it may run.
    pub fn admit(&mut self, demand: Demand, args: &Args<'_>, context: ExecContext) -> Result<(), Obstacle> {
        let (command, question) = (demand.command, Question { leader: self.env.index(), demand, context });
        // A message touches no data, and scripts send many.
        let spans = self.spans_process(command, args) && !command.has(table::PUBSUB);
        if spans || is_on_all_keys(command) || self.counts_moving_keys(command) {
            return self.ask_all_cores(question);
        }
        if is_script(command)
            && (self.env.process().cores_holding_writes.load(Ordering::Relaxed) > 0
                || self.env.process().shutdown.is_asked())
        {
            self.ask_all_cores(question)?;
        }
        match &keys_of(command, args)[..] {
            [] => self.check_owner(demand, false),
            keys => self.locate(demand, keys, context).map(drop),
        }
    }

    fn ask_all_cores(&mut self, question: Question) -> Result<(), Obstacle> {
        let answers = self.on_cores(&self.all_cores(), |core| {
            let writes = question.demand.command.flags & MAY_WRITE != 0;
            // Keys that are granted, or that MIGRATE is sending, would be seen on two cores.
            let cluster = &core.cluster;
            let is_migrating = (writes || cluster.has_open_slots())
                && core.migration.migrate.migrating_keys.holds_any()
                || cluster.has_granted_to_sibling();
            let answer = match core.obstacle(question, is_migrating) {
                // The script may never come to this core.
                Err(Obstacle::State(_)) if is_script(question.demand.command) => Ok(()),
                answer => answer,
            };
            Parcel::new(|| answer.clone())
        });
        let answers: Vec<_> = answers.into_iter().map(Parcel::open).collect();
        answers.into_iter().collect()
    }

    /// The core of each of `keys`, if all of them admit the command.
    pub fn locate(
        &mut self,
        demand: Demand,
        keys: &[&[u8]],
        context: ExecContext,
    ) -> Result<Cores, Obstacle> {
        let slots: SmallVec<[Slot; 12]> = keys.iter().map(|key| key_slot(key)).collect();
        self.confirm_owners(&slots);
        let question = Question { leader: self.env.index(), demand, context };
        let owner = |(key, slot): (&&[u8], Slot)| match self.coordinator.confirmed_owner(slot) {
            Some(core) => Ok(core),
            None => self.follow_key(question, key),
        };
        keys.iter().zip(slots).map(owner).collect()
    }

    /// The usual case, in one job for all: the cores that this one takes for the owners are, and admit any command.
    pub fn confirm_owners(&mut self, slots: &[Slot]) {
        let new = slots.iter().filter(|slot| self.coordinator.confirmed_owner(**slot).is_none());
        let guesses: SmallVec<[(Slot, u16); 12]> = new
            .map(|slot| (*slot, self.cluster.serving_sibling(*slot).unwrap_or(self.env.index())))
            .collect();
        let cores = distinct(guesses.iter().map(|(_, core)| *core));
        let confirmed = self.on_cores(&cores, |core| {
            core.holds_nothing_back()
                && !core.refuses_commands()
                && guesses
                    .iter()
                    .all(|(slot, owner)| *owner != core.env.index() || core.serves_settled(*slot))
        });
        let is_confirmed =
            |(_, core): &(Slot, u16)| cores.binary_search(core).is_ok_and(|place| confirmed[place]);
        self.coordinator.confirm_owners(guesses.into_iter().filter(is_confirmed));
    }

    /// Whether the cluster is up, and no pause or migration holds commands back.
    pub fn holds_nothing_back(&self) -> bool {
        self.cluster.is_ok()
            && self.pause.until_ms(self.env.now_ms()).is_none()
            && !self.migration.migrate.migrating_keys.holds_any()
    }

    /// Asks one core after another for `key`, as a cluster client follows MOVED and ASK.
    fn follow_key(&mut self, question: Question, key: &[u8]) -> Result<u16, Obstacle> {
        let (mut at, mut asking) = (self.env.index(), false);
        for _ in 0..HOPS_MAX {
            let answer = self.on_core(at, |core| {
                let answer = core.next_hop(question, key, asking);
                Parcel::new(|| answer.clone())
            });
            let Some(next) = answer.open()? else { return Ok(at) };
            (at, asking) = next;
        }
        Err(Obstacle::Later)
    }

    /// The sibling to ask for `key`, and whether with ASKING. `None` if it is here.
    fn next_hop(
        &mut self,
        question: Question,
        key: &[u8],
        asking: bool,
    ) -> Result<Option<(u16, bool)>, Obstacle> {
        self.take_arrived_slots();
        self.mesh.send_early();
        let (slot, route_flags) = (key_slot(key), RouteFlags { asking, ..RouteFlags::default() });
        let route = route::route(&self.cluster, &question.demand.command, slot, route_flags, || {
            let (mut presence, entry) =
                (KeysPresent::default(), self.data.keys.get_in(question.context.db, slot, key));
            presence.add(key, entry.is_some_and(|entry| !entry.is_expired(self.env.now_ms())));
            presence
        });
        if let Route::Node(node) | Route::Ask(node) = route
            && let Some(core) = self.core_of_node(node)
        {
            return Ok(Some((core, matches!(route, Route::Ask(_)))));
        }
        if route != Route::Here {
            return Err(Obstacle::Route(route::refusal(route, &self.cluster, slot, route_flags.transport)));
        }
        // Reads wait too: the new owner may already take writes.
        self.obstacle(question, self.migration.migrate.migrating_keys.holds_slot(slot)).map(|()| None)
    }

    /// Checks a command on this core. If it has to wait, its leader is told when to try again.
    fn obstacle(&mut self, question: Question, is_migrating: bool) -> Result<(), Obstacle> {
        let admitted = self.check_owner(question.demand, is_migrating);
        if let Err(Obstacle::Later) = admitted {
            self.coordinator.postpone(question.leader);
        }
        admitted
    }
}
