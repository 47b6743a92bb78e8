//! Decides whether a command runs on this node or is redirected (MOVED, ASK) or refused.
//!
//! Source: cluster specification, "Redirection and resharding".

use base::probe::{self, Mark};
use base::{Slot, key_slot};
use cluster::{ClientTransport, Cluster, NodeIndex, Owner};
use commands::table::{Begin, Command, Find, Flags, Run, ServerCommand};
use commands::{Args, Error, table};

use crate::process::env::Env;

/// The command has keys in several slots.
pub const CROSS_SLOT: Error = Error::new("CROSSSLOT Keys in request don't hash to the same slot");

/// No node owns the slot.
pub const NOT_SERVED: Error = Error::new("CLUSTERDOWN Hash slot not served");

/// A client writes to a replica.
pub const READ_ONLY: Error = Error::new("READONLY You can't write against a read only replica.");

/// The cluster is down.
pub const DOWN: Error = Error::new("CLUSTERDOWN The cluster is down");

const DOWN_READ_ONLY: Error = Error::new("CLUSTERDOWN The cluster is down and only accepts read commands");

/// Some keys of a slot have moved, and others have not.
pub const TRY_AGAIN: Error = Error::new("TRYAGAIN Multiple keys request during rehashing of slot");

/// The target of a migrating slot may have a copy of the key.
pub const INTERRUPTED: Error = Error::new(
    "TRYAGAIN The migration of this slot was interrupted, and must be resumed before the key can change",
);

/// The owner of a slot lacks some of its keys.
pub const SPLIT: Error = Error::new(
    "TRYAGAIN The migration of this slot was cancelled, and some of its keys must still be moved to its owner",
);

/// The slot of a command's keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeySlots {
    /// The command has no keys.
    None,
    /// All keys are in this slot.
    In(Slot),
    /// The keys are in several slots.
    Across,
}

/// The routing decision for a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Route {
    /// Run it on this node.
    Here,
    /// Redirect with MOVED to the owner of the slot.
    Node(NodeIndex),
    /// Redirect with ASK: the slot is migrating to that node, and this one has none of the keys.
    Ask(NodeIndex),
    /// Reply with this error.
    Refuse(Error),
}

/// The client's state that matters for routing.
#[derive(Debug, Clone, Copy, Default)]
pub struct RouteFlags {
    /// The client sent ASKING before this command.
    pub asking: bool,
    /// The client sent READONLY.
    pub readonly: bool,
    /// How the client is connected. Redirections name an endpoint that it can reach in the same way.
    pub transport: ClientTransport,
    /// The command is the rest of a request that must not be left half done, even if the cluster is down by now.
    pub must_finish: bool,
    /// What the command gets as one of the ingress of a process of replicas.
    pub on_replicas: OnReplicas,
}

/// What the ingress of a process of replicas does with a command.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum OnReplicas {
    /// It is routed as on any other port or process.
    #[default]
    AsUsual,
    /// It runs on the core that replicates its slot.
    Read,
    /// It is refused, as by a standalone replica.
    Refuse,
}

/// Whether clients of the ingress read replica cores without READONLY. A synchronous replica has writes that are not confirmed
/// yet, and a client that is still here after a failover has not asked for those, or for stale data.
#[inline]
pub fn ingress_reads_replicas(env: &Env, cluster: &Cluster) -> bool {
    !cluster.config().synchronous || env.is_standalone_for(true)
}

impl OnReplicas {
    /// Decides for a command. `flags` returns its flags, which for a script are those that it declares.
    #[inline(always)]
    pub fn of(env: &Env, cluster: &Cluster, is_ingress: bool, flags: impl FnOnce() -> Flags) -> OnReplicas {
        if !is_ingress || !cluster.is_process_of_replicas() {
            return OnReplicas::AsUsual;
        }
        let (flags, is_standalone) = (flags(), env.is_standalone_for(is_ingress));
        if !ingress_reads_replicas(env, cluster) {
            return OnReplicas::AsUsual;
        }
        // A script that declares nothing may write. A client that knows redirections is better off at the master.
        let may_write = flags & (table::MAY_REPLICATE | table::READONLY) == table::MAY_REPLICATE;
        match () {
            () if flags & table::PUBSUB != 0 => OnReplicas::AsUsual,
            () if flags & table::WRITE != 0 && is_standalone => OnReplicas::Refuse,
            () if flags & table::WRITE != 0 || may_write && !is_standalone => OnReplicas::AsUsual,
            () => OnReplicas::Read,
        }
    }
}

/// Counts how many of a command's keys exist on this node. Needed only while the slot is migrating.
#[derive(Default)]
pub struct KeysPresent<'a> {
    first: Option<&'a [u8]>,
    named: usize,
    here: usize,
}

impl<'a> KeysPresent<'a> {
    /// Adds a key. A repetition of the first key is not counted.
    pub fn add(&mut self, key: &'a [u8], is_here: bool) {
        if self.first != Some(key) {
            self.first.get_or_insert(key);
            self.named += 1;
            self.here += usize::from(is_here);
        }
    }

    fn is_complete(&self) -> bool {
        self.here == self.named
    }
}

/// The slot of the keys in `args`.
#[inline(always)]
pub fn keys_of(command: &Command, args: &Args<'_>) -> KeySlots {
    match command.keys {
        [] => KeySlots::None,
        // Fast path: nearly every command has one key at a fixed position.
        [spec] => match (spec.begin, spec.find) {
            (Begin::Index(index), Find::Range { last: 0, .. }) => {
                args.get(index).map_or(KeySlots::None, |key| KeySlots::In(key_slot(key)))
            }
            _ => search_keys(command, args),
        },
        _ => search_keys(command, args),
    }
}

fn search_keys(command: &Command, args: &Args<'_>) -> KeySlots {
    let mut keys = KeySlots::None;
    // An invalid key count yields no keys; the handler then replies with the error.
    let _ = command.each_key(args, &mut |index| {
        keys = match keys {
            KeySlots::None => KeySlots::In(key_slot(args[index])),
            KeySlots::In(slot) if slot == key_slot(args[index]) => keys,
            _ => KeySlots::Across,
        };
    });
    keys
}

/// Whether every command on keys of `slot` runs on this core.
#[inline(always)]
pub fn is_plainly_here(cluster: &Cluster, slot: Slot) -> bool {
    cluster.serves(slot) && cluster.is_ok() && !is_moving(cluster, slot)
}

/// Routes a command whose keys are all in `slot`. `presence` is called only if the slot is migrating.
#[inline(always)]
pub fn route<'a>(
    cluster: &Cluster,
    command: &Command,
    slot: Slot,
    route_flags: RouteFlags,
    presence: impl FnOnce() -> KeysPresent<'a>,
) -> Route {
    if is_plainly_here(cluster, slot) {
        return Route::Here;
    }
    route_slow_path(cluster, command, slot, route_flags, presence)
}

/// The slow path of [`route`]: the slot is migrating or not on this node, or the cluster is down.
#[inline(never)]
fn route_slow_path<'a>(
    cluster: &Cluster,
    command: &Command,
    slot: Slot,
    route_flags: RouteFlags,
    presence: impl FnOnce() -> KeysPresent<'a>,
) -> Route {
    if route_flags.on_replicas == OnReplicas::Refuse {
        return Route::Refuse(READ_ONLY);
    }
    let owner = cluster.owner(slot);
    if owner == Owner::None {
        return Route::Refuse(NOT_SERVED);
    }
    let is_down = !cluster.is_ok() && !route_flags.must_finish;
    if !is_down && !cluster.is_ok() {
        probe::mark(Mark::RequestOutlastsCluster);
    }
    if is_down && command.has(table::PUBSUB) {
        if !cluster.config().allow_pubsubshard_when_down {
            return Route::Refuse(DOWN);
        }
    } else if is_down {
        if !cluster.config().allow_reads_when_down {
            return Route::Refuse(DOWN);
        }
        if command.has(table::WRITE) {
            return Route::Refuse(DOWN_READ_ONLY);
        }
    }
    // MIGRATE runs here: it sends the keys that exist, and replies NOKEY if there are none.
    if matches!(command.run, Run::Server(ServerCommand::Migrate))
        && is_moving(cluster, slot)
        && cluster.myself().is_master()
    {
        return Route::Here;
    }
    // In a process of replicas, each master has one core that stands for it.
    let reads_replicas = route_flags.on_replicas == OnReplicas::Read;
    let readonly = if reads_replicas { cluster.stands_for_master() } else { route_flags.readonly };
    let stand_in = |node| reads_replicas.then(|| cluster.replica_in_process(node)).flatten().unwrap_or(node);
    // A replica without READONLY redirects all clients to its master, which knows the migrating slots.
    let may_serve = cluster.myself().is_master() || readonly;
    let leaves_here = may_serve && cluster.is_mine_or_my_masters(slot);
    // Shard channels stay on this node until the slot's migration is complete.
    let leaves_to = cluster.migrating_to(slot).filter(|_| leaves_here && !command.has(table::PUBSUB));
    let is_asked = route_flags.asking || command.has(table::ASKING);
    if cluster.is_collected(slot) && (leaves_to.is_some() || is_asked) && !route_flags.must_finish {
        // RESTORE-ASKING brings the keys.
        let is_safe = command.has(table::ASKING) || !may_write(command) && presence().is_complete();
        if !is_safe {
            probe::mark(Mark::RequestMeetsSplitSlot);
        }
        return if is_safe { Route::Here } else { Route::Refuse(SPLIT) };
    } else if let Some(to) = leaves_to {
        let keys = presence();
        if !keys.is_complete() {
            // Only some keys have been moved. The other node can answer only once it has all of them.
            return if keys.here > 0 { Route::Refuse(TRY_AGAIN) } else { Route::Ask(stand_in(to)) };
        }
        if cluster.is_move_interrupted(slot) && may_write(command) && !route_flags.must_finish {
            return Route::Refuse(INTERRUPTED);
        }
    } else if cluster.importing_from(slot).is_some() && may_serve && is_asked {
        let keys = if command.has(table::PUBSUB) { KeysPresent::default() } else { presence() };
        let alone = keys.named < 2;
        return if alone || keys.is_complete() { Route::Here } else { Route::Refuse(TRY_AGAIN) };
    }
    match owner {
        Owner::Me => Route::Here,
        Owner::Node(node)
            if readonly
                && cluster.is_being_copied(slot)
                && cluster.is_mine_or_my_masters(slot)
                && !command.has(table::PUBSUB) =>
        {
            probe::mark(Mark::ReplicaIsBehindImport);
            Route::Node(node)
        }
        Owner::Node(_)
            if (readonly && reads(command) || command.has(table::PUBSUB))
                && cluster.is_mine_or_my_masters(slot) =>
        {
            Route::Here
        }
        Owner::Node(node) => Route::Node(stand_in(node)),
        Owner::None => Route::Refuse(NOT_SERVED),
    }
}

/// Whether `slot` is migrating from this node or being imported, key by key.
#[inline]
pub fn is_moving(cluster: &Cluster, slot: Slot) -> bool {
    cluster.has_open_slots()
        && (cluster.migrating_to(slot).is_some() || cluster.importing_from(slot).is_some())
}

/// Whether it writes keys, or is a script that may.
fn may_write(command: &Command) -> bool {
    command.has(table::WRITE) || command.has(table::NO_MANDATORY_KEYS) && !command.has(table::READONLY)
}

fn reads(command: &Command) -> bool {
    command.has(table::READONLY) || !command.has(table::WRITE)
}

/// The error reply for a command that does not run on this node.
pub fn refusal(route: Route, cluster: &Cluster, slot: Slot, transport: ClientTransport) -> Error {
    match route {
        Route::Node(node) => moved(cluster, slot, node, transport),
        Route::Ask(node) => redirection("ASK", cluster, slot, node, transport),
        Route::Refuse(error) => error,
        Route::Here => NOT_SERVED,
    }
}

/// A redirection to `node`; `kind` is `MOVED` or `ASK`.
fn redirection(
    kind: &str,
    cluster: &Cluster,
    slot: Slot,
    node: NodeIndex,
    transport: ClientTransport,
) -> Error {
    let Some(node) = cluster.node(node) else { return NOT_SERVED };
    let (host, port) = cluster.endpoint(node, transport);
    Error::text(format!("{kind} {slot} {host}:{port}"))
}

/// The redirection to `node`, which owns `slot`.
pub fn moved(cluster: &Cluster, slot: Slot, node: NodeIndex, transport: ClientTransport) -> Error {
    redirection("MOVED", cluster, slot, node, transport)
}

/// The refusal of a command for a whole slot while that slot is being migrated.
pub fn slot_migrating(slot: Slot) -> Error {
    Error::text(format!("TRYAGAIN Slot {slot} is being migrated"))
}

/// The core number of a cluster node, if it is in this process.
#[inline]
pub fn core_of_node(cluster: &Cluster, node: NodeIndex) -> Option<u16> {
    cluster.node(node)?.core
}

/// The core of this process that `route` names, and whether it takes ASKING.
pub fn sibling_of(cluster: &Cluster, route: &Route) -> Option<(u16, bool)> {
    let (Route::Node(node) | Route::Ask(node)) = route else { return None };
    Some((core_of_node(cluster, *node)?, matches!(route, Route::Ask(_))))
}

/// Whether MIGRATE is moving the keys of `slot` to another core of this process.
pub fn migrates_to_sibling(cluster: &Cluster, slot: Slot) -> bool {
    cluster.migrating_to(slot).is_some_and(|node| core_of_node(cluster, node).is_some())
}

/// Whether a command that runs here brings or removes a copy of a key that a sibling has: as a step of an atomic
/// migration of `slot`, or for MIGRATE.
#[inline]
pub fn moves_key_of_sibling(cluster: &Cluster, is_restore_asking: bool, slot: Slot) -> bool {
    let is_sibling = |node| core_of_node(cluster, node).is_some();
    !cluster.serves(slot)
        && match cluster.importing_from(slot) {
            Some(node) => is_restore_asking && is_sibling(node),
            None => matches!(cluster.owner(slot), Owner::Node(node) if is_sibling(node)),
        }
}

/// The core that has the keys of `slot`, if this is a process of replicas.
pub fn replicating_core(cluster: &Cluster, own: u16, slot: Slot) -> Option<u16> {
    let Owner::Node(owner) = cluster.owner(slot) else { return None };
    let replica = cluster.replica_in_process(owner).filter(|_| cluster.is_process_of_replicas())?;
    Some(core_of_node(cluster, replica).unwrap_or(own))
}

/// The error that ends the wait of a client that is blocked on keys of `slot`, if this node can no longer serve it.
/// `only_reads`: the client may read from a replica, and its command does not write.
pub fn blocked_client_error(
    cluster: &Cluster,
    slot: Slot,
    only_reads: bool,
    transport: ClientTransport,
) -> Option<Error> {
    if !cluster.is_ok() {
        return Some(DOWN);
    }
    let imports = cluster.myself().is_master() && cluster.importing_from(slot).is_some();
    if imports || only_reads && cluster.is_mine_or_my_masters(slot) {
        return None;
    }
    match cluster.owner(slot) {
        Owner::Me => None,
        Owner::Node(node) => Some(moved(cluster, slot, node, transport)),
        Owner::None => Some(NOT_SERVED),
    }
}

/// The core of the process that serves `slot`, as far as the core `own` knows.
#[inline]
pub fn serving_core(cluster: &Cluster, own: u16, slot: Slot) -> Option<u16> {
    if cluster.serves(slot) { Some(own) } else { cluster.serving_sibling(slot) }
}
