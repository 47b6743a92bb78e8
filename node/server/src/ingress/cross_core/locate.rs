//! Which keys a command may touch on the ingress: those of any core of the process, in any slots. This file finds the
//! cores that own them, and asks these whether the command may run.
//!
//! What this core knows of its siblings' slots may be out of date, so the owner confirms. It is held from then on, and
//! its answer stays true until the transaction ends.

use base::probe::{self, Mark};
use base::{Slot, key_slot};
use cluster::{ClientTransport, Cluster, Owner};
use commands::table::ServerCommand::{Failover, Replicaof, Slaveof, Spublish};
use commands::table::{CommandRef, Run};
use commands::{Args, Error, table};
use smallvec::SmallVec;

use crate::client::exec_context::ExecContext;
use crate::client::pause::MAY_WRITE;
use crate::command::{Demand, Obstacle};
use crate::coordinator::{Cores, distinct};
use crate::core::Core;
use crate::exec::admission;
use crate::ingress::cross_core::keys::{keys_of, slot_of};
use crate::ingress::cross_core::scan;
use crate::ingress::fan_out::plan_of;
use crate::ingress::follow::admit_promotion;
use crate::mesh::sized_message::{Parcel, first_error};
use crate::migration;
use crate::process::CoreState;
use crate::process::env::Env;
use crate::route::{self, KeysPresent, OnReplicas, Route, RouteFlags};
use crate::scripts::outlive_master;
use crate::storage::LOADING;

/// How many cores are asked for one key. The limit breaks a loop of cores that each take the other for the owner.
const HOPS_MAX: usize = 64;

const SWAP_DURING_MIGRATE: Error =
    Error::new("TRYAGAIN SWAPDB is not possible while a slot is being moved with MIGRATE");

/// What a core is asked about.
#[derive(Clone, Copy)]
struct Question {
    coordinator: u16,
    demand: Demand,
    context: ExecContext,
    /// See [`Coordinator::note_unmoved`](crate::coordinator::Coordinator::note_unmoved).
    is_unmoved: bool,
}

/// The core that this one takes for the owner of `slot`.
#[inline]
pub fn owner_of(core: &Core, slot: Slot) -> Option<u16> {
    route::serving_core(&core.cluster, core.env.index(), slot)
}

/// Whether this core serves `slot`, and no keys of it are on their way out.
pub fn serves_settled(cluster: &Cluster, slot: Slot) -> bool {
    cluster.serves(slot) && cluster.migrating_to(slot).is_none()
}

/// Whether the cluster is up, and no pause or migration holds commands back.
pub fn holds_nothing_back(core: &Core) -> bool {
    !core.pause.is_on() && serves_unless_paused(core)
}

/// The same apart from pauses.
pub fn serves_unless_paused(core: &Core) -> bool {
    core.cluster.is_ok() && !core.migration.holds_writes()
}

/// Whether a command for all cores must wait. Keys that are granted, or that MIGRATE is sending, would be seen twice.
fn has_keys_in_transit(core: &Core, writes: bool) -> bool {
    (writes || core.cluster.has_open_slots()) && core.migration.holds_writes()
        || core.cluster.has_granted_to_sibling()
}

/// The sibling to ask for `key`, and whether with ASKING. `None` if it is here.
fn route_key(
    core: &Core,
    question: Question,
    key: &[u8],
    asking: bool,
) -> Result<Option<(u16, bool)>, Obstacle> {
    let route_flags = RouteFlags {
        asking,
        must_finish: !question.demand.may_refuse,
        on_replicas: OnReplicas::of(&core.env, &core.cluster, true, || question.demand.flags),
        ..RouteFlags::default()
    };
    let slot = key_slot(key);
    let route = route::route(&core.cluster, &question.demand.command, slot, route_flags, || {
        let mut presence = KeysPresent::default();
        presence.add(key, question.is_unmoved || core.may_have_key(question.context.db, slot, key));
        presence
    });
    // It waits here until the replicas know that its key has left.
    if matches!(route, Route::Ask(_)) && core.migration.holds_key(key) {
        return Ok(None);
    }
    let is_split = matches!(route, Route::Ask(_)) && core.data.keys().total_in_slot(slot) > 0;
    let (is_synchronous, writes) =
        (core.cluster.config().synchronous, question.demand.flags & MAY_WRITE != 0);
    // Each core fails over by itself, so a write to one slot on two of them could be applied in part.
    if is_split && is_synchronous && writes && question.demand.may_refuse {
        return Err(Obstacle::Route(route::TRY_AGAIN));
    }
    if let Some(hop) = route::sibling_of(&core.cluster, &route) {
        return Ok(Some(hop));
    }
    let minds_copies = is_split && (writes || is_synchronous) || core.cluster.is_move_interrupted(slot);
    match route {
        Route::Here => Ok(None),
        // The client would take all keys of its request to the target, which may have only a copy of the others.
        Route::Ask(_) if minds_copies => {
            probe::mark(Mark::IngressWithholdsAsk);
            Err(Obstacle::Route(route::TRY_AGAIN))
        }
        _ => Err(Obstacle::Route(route::refusal(route, &core.cluster, slot, route_flags.transport))),
    }
}

/// Whether a server command counts the keys of all cores while some may be on their way from one to another. It must then
/// see all cores at one moment.
pub fn counts_moving_keys(env: &Env, command: CommandRef) -> bool {
    command.has_rule(table::COUNTS_KEYS) && env.process().any_core(CoreState::HoldsWrites)
}

/// Asks the cores that a command needs whether it may run.
pub fn admit_across_cores(
    core: &mut Core,
    demand: Demand,
    args: &Args<'_>,
    context: ExecContext,
) -> Result<(), Obstacle> {
    let (command, question) =
        (demand.command, Question { coordinator: core.env.index(), demand, context, is_unmoved: false });
    if confirmed_slot(core, command, args).is_some() {
        return Ok(());
    }
    // It could write here, and then come to a core that refuses it.
    if command.is_script() && demand.may_refuse && core.env.process().is_starting() {
        probe::mark(Mark::ScriptMeetsLoadingCore);
        return Err(Obstacle::State(LOADING));
    }
    if command.cross_core == table::CrossCore::Scan && !may_roam(core) {
        return scan::hold_owners(core, args, context.db, |core| ask(core, question));
    }
    // The ingress of a process of replicas refuses it like any write.
    if command.is_definition()
        && !(context.origin == commands::Origin::Ingress && core.cluster.is_process_of_replicas())
    {
        return ask_cores(core, &core.all_cores(), question, ask_for_definition);
    }
    if matches!(command.run, Run::Server(Spublish)) {
        check_shard(&core.cluster, key_slot(args[1]))?;
    }
    // A message touches no data, and scripts send many.
    let spans = plan_of(&core.env, command, args).is_some() && !command.has(table::PUBSUB)
        || matches!(command.run, Run::Server(Replicaof | Slaveof | Failover));
    if spans
        || command.is_on_all_keys()
        || command.is_search()
        || command.is_definition()
        || counts_moving_keys(&core.env, command)
    {
        ask_cores(core, &core.all_cores(), question, ask)?;
        let promotes =
            matches!(command.run, Run::Server(Replicaof | Slaveof)) && args.is(1, "no") && args.is(2, "one");
        return if promotes && demand.may_wait { admit_promotion(core) } else { Ok(()) };
    }
    if may_roam(core)
        && (command.is_script() || command.has_patterns(args) && demand.may_wait)
        && (core.env.process().any_core(CoreState::HoldsWrites) || core.shared.shutdown.is_requested())
    {
        // Any other core waits for the lock before it holds writes back; see `Core::announce_obstacle`.
        let (mut cores, states) = (core.all_cores(), core.env.process().core_states());
        cores.retain(|one| core.shared.shutdown.is_requested() || states.is(*one, CoreState::HoldsWrites));
        ask_cores(core, &cores, question, ask)?;
    }
    match &keys_of(command, args)[..] {
        // The role of the client's core must not matter. The owners of the keys that it uses check each call.
        [] if command.is_script()
            && core.cluster.myself().is_replica()
            && !core.cluster.is_process_of_replicas() =>
        {
            let may_write = if demand.flags & table::WRITE != 0 { table::MAY_REPLICATE } else { 0 };
            let flags = demand.flags & !table::WRITE | may_write | table::STALE;
            admission::check_owner(core, Demand { flags, ..demand }, false)
        }
        [] => admission::check_owner(core, demand, false),
        keys => locate(core, demand, keys, context).map(drop),
    }
}

/// Redirects a message for a shard channel in `slot` if no core could send it to that shard.
fn check_shard(cluster: &Cluster, slot: Slot) -> Result<(), Obstacle> {
    match cluster.owner(slot) {
        Owner::Node(node)
            if route::core_of_node(cluster, node).is_none() && cluster.replica_in_process(node).is_none() =>
        {
            Err(Obstacle::Route(route::moved(cluster, slot, node, ClientTransport::default())))
        }
        _ => Ok(()),
    }
}

/// Whether the open transaction may use any core.
pub(super) fn may_roam(core: &Core) -> bool {
    core.coordinator.has_all() || core.env.process().core_count() == 1
}

type Answer = Parcel<Result<(), Obstacle>>;

fn ask_cores(
    core: &mut Core,
    cores: &[u16],
    question: Question,
    ask: fn(&mut Core, Question) -> Answer,
) -> Result<(), Obstacle> {
    first_error(core.visit_cores(cores, |core| ask(core, question)))
}

/// Whether this core can take part in a change of the libraries or indexes of the process.
fn ask_for_definition(core: &mut Core, question: Question) -> Answer {
    let myself = core.cluster.myself();
    let flags = match () {
        // It stores nothing, so only a script can be in the way.
        () if myself.is_replica() => table::LOADING | table::STALE,
        // It has no keys for `min-replicas-to-write` to protect.
        () if !myself.is_voter() && core.cluster.process_votes() > 0 => table::MAY_REPLICATE,
        () => question.demand.flags,
    };
    ask(core, Question { demand: Demand { flags, ..question.demand }, ..question })
}

/// Whether a command may use any keys of this core.
fn ask(core: &mut Core, question: Question) -> Answer {
    // A script or SORT can come to any key, and cannot wait then, not even to read.
    let roams = question.demand.command.is_script() || question.demand.command.reads_unnamed_keys();
    let writes = question.demand.command.flags & MAY_WRITE != 0 || roams;
    // A script that has left its slot waits for the lock. No pause or change of role may come before its end.
    let is_mid_script = question.demand.may_wait
        && !core.scripting.is_running()
        && core.mesh.gates().is_reserved(core.env.index());
    let is_migrating = is_mid_script || has_keys_in_transit(core, writes);
    // A write that is on its way after its key would arrive in the other database, beside a key of the same name.
    if question.demand.command.name == "swapdb" && core.cluster.has_open_slots() {
        return Parcel::new(|| Err(Obstacle::Route(SWAP_DURING_MIGRATE)));
    }
    Parcel::copy_of(match obstacle(core, question, is_migrating) {
        // It may never come to this core. If it does, only the state is excused, so a pause would stop it halfway.
        Err(Obstacle::State(_)) if roams => {
            let waits = question.demand.may_wait && (is_migrating || core.pause.holds(question.demand.flags));
            if waits {
                core.coordinator.postpone(question.coordinator);
            }
            if waits { Err(Obstacle::Later) } else { Ok(()) }
        }
        answer => answer,
    })
}

/// The core of each of `keys`, if all of them admit the command.
pub(super) fn locate(
    core: &mut Core,
    demand: Demand,
    keys: &[&[u8]],
    context: ExecContext,
) -> Result<Cores, Obstacle> {
    let slots: SmallVec<Slot, 12> = keys.iter().map(|key| key_slot(key)).collect();
    let question = Question { coordinator: core.env.index(), demand, context, is_unmoved: false };
    if let Some(cores) = ask_replicas(core, question, keys, &slots) {
        return Ok(cores);
    }
    confirm_owners(core, &slots);
    let owner = |(key, slot): (&&[u8], Slot)| match confirmed_owner(core, slot) {
        Some(core_index) => Ok(core_index),
        None => follow_key(core, question, key)
            .or_else(|obstacle| demoted_owner(core, question, slot).ok_or(obstacle)),
    };
    keys.iter().zip(slots).map(owner).collect()
}

/// The core that had `slot` until it became a replica, under a script that has written.
fn demoted_owner(core: &mut Core, question: Question, slot: Slot) -> Option<u16> {
    if question.demand.may_refuse {
        return None;
    }
    let cores = core.claimed_cores();
    let answers =
        core.on_cores(&cores, |core| core.cluster.is_mine_or_my_masters(slot) && outlive_master(core));
    cores.into_iter().zip(answers).find_map(|(core, is_owner)| is_owner.then_some(core))
}

/// The usual case in a process of replicas, in one job for all: the cores that replicate `keys` admit this command.
fn ask_replicas(core: &mut Core, question: Question, keys: &[&[u8]], slots: &[Slot]) -> Option<Cores> {
    let cluster = Some(&core.cluster).filter(|cluster| cluster.is_process_of_replicas())?;
    let guess = |slot: &Slot| route::replicating_core(cluster, question.coordinator, *slot);
    let guesses: Cores = slots.iter().map(guess).collect::<Option<_>>()?;
    let cores = Some(distinct(guesses.iter().copied())).filter(|cores| core.hold(cores))?;
    let admitted = core.on_cores(&cores, |core| {
        let index = core.env.index();
        let mut own = keys.iter().zip(&guesses).filter(|(_, guess)| **guess == index);
        own.all(|(key, _)| matches!(next_hop(core, question, key, false), Ok(None)))
    });
    admitted.iter().all(|admitted| *admitted).then_some(guesses)
}

/// The core that has confirmed, in the open transaction, that any command may use `slot`.
#[inline]
pub(super) fn confirmed_owner(core: &Core, slot: Slot) -> Option<u16> {
    let guess = owner_of(core, slot).filter(|core_index| core.coordinator.trusts(*core_index));
    guess.or_else(|| core.coordinator.confirmed_owner(slot))
}

/// The slot of a data command and its confirmed owner, if it uses one slot only. That is the usual call of a script.
#[inline]
pub(super) fn confirmed_slot(core: &Core, command: CommandRef, args: &Args<'_>) -> Option<(Slot, u16)> {
    let slot = slot_of(command, args).filter(|_| matches!(command.run, Run::Data(_)))?;
    Some((slot, confirmed_owner(core, slot)?))
}

/// The usual case, in one job for all: the cores that this one takes for the owners are, and admit any command. A core that
/// has just the slots that this one thinks is not asked again for the next key of a script.
pub fn confirm_owners(core: &mut Core, slots: &[Slot]) {
    let new = slots.iter().filter(|slot| confirmed_owner(core, **slot).is_none());
    let guesses: SmallVec<(Slot, u16), 12> =
        new.map(|slot| (*slot, core.cluster.serving_sibling(*slot).unwrap_or(core.env.index()))).collect();

    if !guesses.is_empty() {
        hold_and_confirm(core, &distinct(guesses.iter().map(|(_, core)| *core)), &guesses);
    }
}

/// Holds `cores`, and asks each whether it has all slots that this one thinks, or at least those in `guesses`. Returns false
/// if it has missed a core.
pub(super) fn hold_and_confirm(core: &mut Core, cores: &[u16], guesses: &[(Slot, u16)]) -> bool {
    let own = core.env.index();
    let slots_of = |core_index: &u16| {
        let node = core.cluster.find_node(core.mesh.node_id(*core_index)).filter(|_| *core_index != own)?;
        Some((*core_index, node.slots.clone()))
    };
    let expected: SmallVec<_, 4> = cores.iter().filter_map(slots_of).collect();
    let answers = core.reach(cores, |core| {
        let index = core.env.index();
        let is_confirmed = holds_nothing_back(core)
            && !admission::refuses_commands(core)
            && guesses.iter().all(|(slot, owner)| *owner != index || serves_settled(&core.cluster, *slot));
        let is_as_expected = index == own
            || expected.iter().any(|(other, slots)| *other == index && *slots == core.cluster.myself().slots);
        (is_confirmed, is_as_expected && !core.cluster.has_open_slots())
    });
    let Some(answers) = answers else { return false };
    for (core_index, (is_confirmed, is_trusted)) in cores.iter().copied().zip(answers) {
        match (is_confirmed, is_trusted) {
            (true, true) => core.coordinator.trust(core_index),
            (true, false) => {
                core.coordinator.confirm_owners(guesses.iter().copied().filter(|guess| guess.1 == core_index))
            }
            (false, _) => {}
        }
    }
    true
}

/// Asks one core after another for `key`, as a cluster client follows MOVED and ASK.
fn follow_key(core: &mut Core, question: Question, key: &[u8]) -> Result<u16, Obstacle> {
    let (mut at, mut asking, mut has_asked) = (core.env.index(), false, false);
    let question = Question { is_unmoved: core.coordinator.is_unmoved(question.context.db, key), ..question };
    for _ in 0..HOPS_MAX {
        if !core.hold(&[at]) {
            return Err(Obstacle::Later);
        }
        let (answer, is_source) = core.on_core(at, |core| {
            (
                Parcel::copy_of(next_hop(core, question, key, asking)),
                core.cluster.migrating_to(key_slot(key)).is_some(),
            )
        });
        let Some(next) = answer.open()? else {
            if is_source {
                core.coordinator.note_unmoved(question.context.db, key);
            }
            return Ok(at);
        };
        probe::mark(Mark::TransactionFollowsKey);
        (at, asking) = next;
        has_asked |= asking;
    }
    // The slot is migrating to a core that is not importing it. That lasts until an operator repairs it.
    Err(if has_asked { Obstacle::Route(route::TRY_AGAIN) } else { Obstacle::Later })
}

/// Routes `key` on this core, and checks the command if the key is here.
fn next_hop(
    core: &mut Core,
    question: Question,
    key: &[u8],
    asking: bool,
) -> Result<Option<(u16, bool)>, Obstacle> {
    migration::take_arrived_slots(core);
    core.mesh.send_early();
    let next = route_key(core, question, key, asking)?;
    if next.is_none() {
        // Reads wait too: the new owner may already take writes.
        obstacle(core, question, core.migration.holds_writes_in(key_slot(key)))?;
    }
    Ok(next)
}

/// Checks a command on this core. If it has to wait, its coordinator is told when to try again.
fn obstacle(core: &mut Core, question: Question, is_migrating: bool) -> Result<(), Obstacle> {
    let is_migrating = is_migrating
        && (question.demand.may_wait
            || core.migration.stops_scripts()
            || core.cluster.has_granted_to_sibling());
    let admitted = admission::check_owner(core, question.demand, is_migrating);
    if let Err(Obstacle::Later) = admitted {
        probe::mark(Mark::TransactionIsPostponed);
        core.coordinator.postpone(question.coordinator);
    }
    admitted
}
