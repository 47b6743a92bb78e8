//! CLUSTER: passes subcommands to the cluster state machine and writes its results as RESP.
//!
//! Replies to commands that change the cluster wait until `nodes.conf` is saved. Some changes also have effects on this
//! core's clients, slots and siblings: see [`Core::cluster_changed`].

use base::{NodeId, Slot, key_slot};
use cluster::{Keys, Owner, SetSlot};
use commands::table::{CrossCore, Run, ServerCommand};
use commands::{CommandResult, Error, error};
use resp::{Reply, parse_integer};
use store::{Databases, Keyspace};

use crate::client::call::Call;
use crate::core::Core;
use crate::keyspace::Data;
use crate::migration::{
    await_emptied, await_other_holder, claim_if_emptied, note_listed_keys, unsynced_before,
};
use crate::process::session::SessionId;
use crate::replication::{SYNC_PATIENCE, Wait, WaitKind};
use crate::telemetry::Fields;
use crate::{migration, replication, route, writes};

/// Default time that SETSLOT waits for replicas, in milliseconds.
const SET_SLOT_TIMEOUT_MS: u64 = 2000;

/// The reply of the ingress to a command for one node.
pub const NOT_ON_INGRESS: Error = Error::new(
    "ERR this command is for one node, and the ingress port is all cores': send it to the core's own port",
);

const BAD_SLOT: Error = Error::new("ERR Invalid or out of range slot");

/// Key counts of this core, for the cluster state machine.
struct CoreKeys<'a>(&'a Data);

impl Keys for CoreKeys<'_> {
    fn total(&self) -> u64 {
        // Keys that a sibling returns must not find this core reset, or a replica.
        self.0.keys().sum(Keyspace::len) as u64 + u64::from(self.0.may_get_slots_back())
    }

    fn in_slot(&self, slot: Slot) -> u64 {
        self.0.keys().total_in_slot(slot) as u64
    }
}

/// The subcommands that change the cluster, and COUNT-FAILURE-REPORTS. The cluster state machine parses their
/// arguments. The reply waits until the changes are saved in `nodes.conf`, so a confirmed change survives a crash.
pub fn change(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    const REFUSED: Error =
        Error::new("MISCONF Errors writing the cluster config file. Nothing was changed. Check server logs.");
    const NOT_SAVED: Error = Error::new(
        "MISCONF Errors writing the cluster config file. The change is made, but not saved yet. Check server logs.",
    );
    if matches!(call.kind, ServerCommand::ClusterCountFailureReports) {
        return run_change(core, call);
    }
    if core.env.config().is_replicated()
        && !matches!(
            call.kind,
            ServerCommand::ClusterSetslot
                | ServerCommand::ClusterSaveconfig
                | ServerCommand::ClusterBumpepoch
        )
    {
        return Err(crate::group::handlers::IN_GROUP);
    }
    // What the master sends must be applied.
    let may_fail = !call.client.is_master();
    if may_fail && core.node.cannot_save() {
        return Err(REFUSED);
    }
    core.node.nodes_file.set_resharding(call.kind == ServerCommand::ClusterSetslot);
    let mark = call.client.reply_mut().mark();
    let outcome = run_change(core, call);
    if outcome.is_ok()
        && matches!(call.kind, ServerCommand::ClusterReplicate)
        && core.replication.is_stopped()
    {
        replication::reconnect(core);
    }
    if may_fail && core.node.cannot_save() && outcome.is_ok() && !call.client.is_blocked() {
        call.client.reply_mut().truncate(mark);
        return Err(NOT_SAVED);
    }
    call.client.await_save(core.node.nodes_file.save_to_await());
    outcome
}

/// CLUSTER FAILOVER [FORCE | TAKEOVER]. On the ingress each core runs a part, and those take over that stand for a
/// master in another process.
pub fn failover(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let Core { env, mesh, cluster, .. } = core;
    match call.part {
        // A script that runs on one core cannot reach the others.
        None if call.client.is_ingress() && mesh.cores() > 1 => Err(NOT_ON_INGRESS),
        // Only the first part may ask. For a later one, the replicas may have taken over already.
        Some((session, _)) if session.core == env.index() && !cluster.replicates_other_process() => {
            Err(Error::text(cluster::CommandError::FailoverOnMaster.to_string()))
        }
        Some(_) if !cluster.stands_for_master() => {
            call.client.reply_mut().ok();
            Ok(())
        }
        _ => change(core, call),
    }
}

fn run_change(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    // On the ingress port any core may have accepted the connection. A command such as RESET or FORGET must not hit a
    // random core, so only commands that may run on any core are allowed.
    let is_for_one_node = call.command.cross_core == CrossCore::OwnPort;
    if call.client.is_ingress() && core.mesh.cores() > 1 && is_for_one_node {
        return Err(NOT_ON_INGRESS);
    }
    let words: Vec<_> = call.args[1..].iter().map(|word| String::from_utf8_lossy(word)).collect();
    let words: Vec<&str> = words.iter().map(|word| &**word).collect();
    let description = call.client.peer().to_string();
    let is_master = call.client.is_master();
    let client = cluster::Client { description: &description, is_master };
    let mut split = None;
    if matches!(call.kind, ServerCommand::ClusterSetslot)
        && let Ok(slot) = slot_argument(call, 2)
    {
        core.migration.check_not_migrating(slot)?;
        // A command of the master on several keys of that slot could not run.
        if core.data.is_imported() && (call.args.is(3, "migrating") || call.args.is(3, "importing")) {
            return Err(Error::new(
                "ERR MIGRATE cannot move keys while the process is a replica. Use CLUSTER MIGRATESLOTS",
            ));
        }
        if call.args.is(3, "migrating") && !is_master {
            check_reachable(core.data.keys(), slot, core.env.config().general.cluster_databases)?;
        }
        // `redis-cli --cluster` moves only database 0, and the source would delete the rest.
        if core.env.config().general.cluster_databases > 1
            && call.may_block
            && core.cluster.read_set_slot(&words[1..], false)
                == Ok((slot, SetSlot::Node(core.cluster.my_id())))
            && core.cluster.ask_source_for_keys(slot, core.env.bus_now())
        {
            core.apply_cluster_effects();
            claim_if_emptied(core, call, slot, words.iter().map(|word| (*word).to_owned()).collect());
            return Ok(());
        }
        if call.args.is(3, "stable") && !is_master {
            if core.migration.holds_writes_in(slot) {
                return Err(route::slot_migrating(slot));
            }
            split =
                core.cluster.other_holder(slot, core.data.keys().total_in_slot(slot) as u64).map(|_| slot);
        }
    }
    if let Some((slot, to)) = handover_target(core, call) {
        migration::hand_over(core, &[slot], to)?;
        call.client.reply_mut().ok();
        return Ok(());
    }
    if matches!(call.command.run, Run::Server(ServerCommand::ClusterSetslot))
        && split.is_none()
        && replicate_set_slot(core, &words, call.may_block.then(|| call.client.session()))?
    {
        call.client.block();
        return Ok(());
    }
    let slots = core.cluster.myself().slots.len();
    let answer = run_on_cluster(core, &words, client);
    // After DELSLOTS the keys stay here, even if another core takes their slots.
    if core.cluster.myself().slots.len() < slots && call.kind != ServerCommand::ClusterSetslot {
        core.replication.break_process_history();
    }
    core.cluster_changed();
    if let (Some(slot), Some(Ok(_)), true) = (split, &answer, call.may_block) {
        await_other_holder(core, call, slot);
        return Ok(());
    }
    let reply = call.client.reply_mut();
    match answer {
        Some(Ok(cluster::Reply::Ok)) => reply.ok(),
        Some(Ok(cluster::Reply::Simple(text))) => reply.simple(&text),
        Some(Ok(cluster::Reply::Integer(number))) => reply.integer(number),
        Some(Err(error)) => return Err(Error::text(error.to_string())),
        None => return Err(error::wrong_arity(&call.command.full_name())),
    }
    Ok(())
}

/// Refuses to move a slot key by key if it has keys in a database that only the ingress can select. MIGRATE would not
/// reach them, and they would be deleted when the target claims the slot.
fn check_reachable(keys: &Databases, slot: Slot, cluster_databases: u32) -> CommandResult {
    match keys.each().find(|(db, keys)| u32::from(*db) >= cluster_databases && keys.slot_len(slot) > 0) {
        None => Ok(()),
        Some((db, _)) => Err(Error::text(format!(
            "ERR Slot {slot} has keys in database {db}, which MIGRATE cannot move. Send CLUSTER SETSLOT {slot} STABLE \
             to the target, then use CLUSTER MIGRATESLOTS"
        ))),
    }
}

/// Has the state machine run a subcommand; `None` if it does not know these words.
fn run_on_cluster(
    core: &mut Core,
    words: &[&str],
    client: cluster::Client<'_>,
) -> Option<Result<cluster::Reply, cluster::CommandError>> {
    let is_set_slot = core.env.process().has_ingress() && words[0].eq_ignore_ascii_case("setslot");
    if is_set_slot
        && let Ok((slot, SetSlot::Migrating(_) | SetSlot::Stable)) =
            core.cluster.read_set_slot(&words[1..], false)
    {
        writes::invalidate_missing_keys(core, slot);
    }
    core.node.note_imports(&core.cluster);
    core.cluster.command(words, &CoreKeys(&core.data), client, core.env.bus_now())
}

/// Sends SETSLOT to the replicas first, so that the change is not lost if this master fails right after it. Returns
/// whether the `waiter` now waits for them, or for the AOF. A transaction has none, because it cannot wait.
pub fn replicate_set_slot(core: &mut Core, words: &[&str], waiter: Option<SessionId>) -> Result<bool, Error> {
    let is_streamed = core.replication.streams_set_slot();
    let is_unconnected = core.cluster.has_replicas() && core.replication.replicas().len() == 0;
    if core.cluster.myself().is_replica() || core.data.is_replaying() {
        return Ok(false);
    }
    let refused = |e: cluster::CommandError| Error::text(e.to_string());
    let (slot, action) = core.cluster.read_set_slot(&words[1..], false).map_err(refused)?;
    let keys = core.data.keys().total_in_slot(slot) as u64;
    core.cluster.check_set_slot(slot, action, keys, false).map_err(refused)?;
    // The copies would count as moved keys, and take the place of those that the source has deleted since.
    let has_copies =
        keys > 0 && core.node.may_have_inherited_copies(slot) && core.cluster.has_only_copies(slot);
    if has_copies && matches!(action, SetSlot::Importing(_)) {
        return Err(Error::text(format!("TRYAGAIN Hash slot {slot} still has keys of a failed import")));
    }
    let unsynced = unsynced_before(core, slot, action);
    core.replication.stream_set_slot(slot, action);
    let replicas = core.replication.replicas().applying_set_slot();
    let is_party = core.cluster.serves(slot)
        || core.cluster.importing_from(slot).is_some()
        || matches!(action, SetSlot::Importing(_));
    // Replicas of Redis get no SETSLOT, but need the writes that have emptied the slot.
    let is_party = is_party && (is_streamed || is_unconnected) || unsynced.is_some();
    let is_online = !is_party || core.replication.electable_replicas_have(&core.env, &core.cluster, 0);
    let Some(session) = waiter.filter(|_| replicas > 0 || !is_online || unsynced.is_some()) else {
        return Ok(false);
    };
    let position = unsynced.unwrap_or(0);
    // A replica that must synchronize first needs longer.
    let usual_ms = match () {
        () if !is_online => u64::from(core.env.config().replication.repl_timeout) * 1000,
        () if core.aof.is_syncing_up_to(position) => SYNC_PATIENCE.as_millis() as u64,
        () => SET_SLOT_TIMEOUT_MS,
    };
    let timeout = words.iter().position(|word| word.eq_ignore_ascii_case("timeout"));
    let timeout_ms = timeout.and_then(|at| words.get(at + 1)?.parse().ok()).unwrap_or(usual_ms);
    let words = words.iter().map(|word| (*word).to_owned()).collect();
    let kind = WaitKind::SetSlot { words, slot, action, is_party, position };
    let wait = Wait::of_move(&core.env, session, core.replication.offset(), timeout_ms, kind);
    core.replication.begin_wait(Wait { replicas, ..wait });
    Ok(true)
}

/// The slot and the sibling, if this is SETSLOT NODE for a slot that this core serves and has keys in. The slot is then
/// handed over with its keys, so no MIGRATE is needed before.
fn handover_target(core: &Core, call: &Call<'_>) -> Option<(Slot, u16)> {
    let words = call.args;
    if words.len() != 5 || !words.is(1, "setslot") || !words.is(3, "node") {
        return None;
    }
    let slot = slot_argument(call, 2).ok()?;
    let to = NodeId::from_bytes(words[4]).ok()?;
    let sibling = core.mesh.core_of(to)?;
    let cluster = &core.cluster;
    let mine = sibling != core.env.index() && cluster.owner(slot) == Owner::Me;
    (mine && core.data.keys().total_in_slot(slot) > 0 && cluster.check_handover(&[slot], to).is_ok())
        .then_some((slot, sibling))
}

/// Executes SETSLOT for `session` after the replicas have acknowledged it.
///
/// # Errors
/// The cluster has changed meanwhile and does not allow it any more.
pub fn finish_set_slot(
    core: &mut Core,
    slot: Slot,
    words: &[String],
    session: SessionId,
) -> Result<(), Error> {
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    core.migration.check_not_migrating(slot)?;
    core.close_gate();
    let client = cluster::Client { description: "", is_master: false };
    let answer = run_on_cluster(core, &words, client);
    core.cluster_changed();
    let Core { clients, node, .. } = core;
    if let Some(client) = clients.of_mut(session) {
        client.await_save(node.nodes_file.save_to_await());
    }
    match answer {
        Some(Err(error)) => Err(Error::text(error.to_string())),
        _ => Ok(()),
    }
}

/// CLUSTER INFO
pub fn info(core: &Core, call: &mut Call<'_>) -> CommandResult {
    let (mut text, mut fields) = (core.cluster.info_text(), Fields::default());
    core.migration.add_tasks(&mut fields);
    fields.write(&mut text);
    call.client.reply_mut().verbatim("txt", &text);
    Ok(())
}

/// CLUSTER NODES
pub fn nodes(core: &Core, call: &mut Call<'_>) -> CommandResult {
    let text = core.cluster.nodes_text(call.client.transport());
    call.client.reply_mut().verbatim("txt", &text);
    Ok(())
}

/// CLUSTER MYID
pub fn myid(core: &Core, call: &mut Call<'_>) -> CommandResult {
    call.client.reply_mut().bulk(core.cluster.my_id().as_bytes());
    Ok(())
}

/// CLUSTER MYSHARDID
pub fn myshardid(core: &Core, call: &mut Call<'_>) -> CommandResult {
    call.client.reply_mut().bulk(core.cluster.my_shard_id().as_bytes());
    Ok(())
}

/// CLUSTER REPLICAS | SLAVES node
pub fn replicas(core: &Core, call: &mut Call<'_>) -> CommandResult {
    let id = String::from_utf8_lossy(call.args[2]);
    let lines = core.cluster.replicas_of(&id, call.client.transport());
    let lines = lines.map_err(|e| Error::text(e.to_string()))?;
    call.client.reply_mut().array(lines.len());
    lines.iter().for_each(|line| call.client.reply_mut().bulk(line.as_bytes()));
    Ok(())
}

/// CLUSTER KEYSLOT key
pub fn keyslot(call: &mut Call<'_>) -> CommandResult {
    call.client.reply_mut().integer(i64::from(key_slot(call.args[2]).number()));
    Ok(())
}

/// Argument `index` as a slot.
pub fn slot_argument(call: &Call<'_>, index: usize) -> Result<Slot, Error> {
    let number = parse_integer(call.args[index]).ok_or(BAD_SLOT)?;
    u16::try_from(number).ok().and_then(Slot::new).ok_or(BAD_SLOT)
}

/// The number of keys of `slot` that the client may see. As in Valkey, a node's own port shows how far an import has
/// got. For the ingress these keys are still at the source.
fn visible_keys(keys: &Databases, call: &Call<'_>, slot: Slot) -> usize {
    let for_ingress = call.part.is_some() || call.client.is_ingress();
    if for_ingress && keys.is_hidden(slot) { 0 } else { keys.slot_len(slot) }
}

/// CLUSTER COUNTKEYSINSLOT slot
pub fn countkeysinslot(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let slot = slot_argument(call, 2).map_err(|_| Error::new("ERR Invalid slot"))?;
    if await_emptied(core, call, slot, b":0\r\n") {
        return Ok(());
    }
    let count = visible_keys(core.data.keys(), call, slot);
    call.client.reply_mut().integer(count as i64);
    Ok(())
}

/// CLUSTER GETKEYSINSLOT slot count
pub fn getkeysinslot(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let invalid = Error::new("ERR Invalid slot or number of keys");
    let slot = slot_argument(call, 2).map_err(|_| invalid.clone())?;
    let count = parse_integer(call.args[3]).and_then(|n| usize::try_from(n).ok()).ok_or(invalid)?;
    if core.cluster.is_replaced_as_source(slot) {
        return Err(Error::text(cluster::CommandError::NotTheOwner(slot).to_string()));
    }
    if await_emptied(core, call, slot, b"*0\r\n") {
        return Ok(());
    }
    let listed = count.min(visible_keys(core.data.keys(), call, slot));
    call.client.reply_mut().array(listed);
    let reply = call.client.reply_mut();
    core.data.keys().keys_in_slot(slot, listed, |entry| reply.bulk(entry.key()));
    let session = call.part.map_or(call.client.session(), |(session, _)| session);
    note_listed_keys(core, session, slot, count);
    Ok(())
}

/// CLUSTER SLOTS
pub fn slots(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let shards = core.cluster.slots_view(call.client.transport());
    core.node.slots_reply.write(shards, call.client.reply_mut());
    Ok(())
}

/// CLUSTER SHARDS
pub fn shards(core: &Core, call: &mut Call<'_>) -> CommandResult {
    let shards = core.cluster.shards_view(call.client.transport());
    let reply = call.client.reply_mut();
    reply.array(shards.len());
    for shard in &shards {
        reply.map(3);
        reply.bulk(b"slots");
        reply.array(2 * shard.slots.len());
        for (first, last) in &shard.slots {
            reply.integer(i64::from(first.number()));
            reply.integer(i64::from(last.number()));
        }
        reply.bulk(b"nodes");
        reply.array(shard.nodes.len());
        shard.nodes.iter().for_each(|node| shard_node(reply, node));
        reply.bulk(b"id");
        reply.bulk(shard.id.as_bytes());
    }
    Ok(())
}

fn shard_node(reply: &mut Reply, node: &cluster::ShardNode) {
    let optional =
        [node.port.is_some(), node.tls_port.is_some(), node.hostname.is_some(), node.zone.is_some()];
    reply.map(6 + optional.into_iter().filter(|is_there| *is_there).count());
    let text = |reply: &mut Reply, name: &str, value: &str| {
        reply.bulk(name.as_bytes());
        reply.bulk(value.as_bytes());
    };
    text(reply, "id", node.id.as_str());
    for (name, port) in [("port", node.port), ("tls-port", node.tls_port)] {
        if let Some(port) = port {
            reply.bulk(name.as_bytes());
            reply.integer(i64::from(port));
        }
    }
    text(reply, "ip", &node.ip);
    text(reply, "endpoint", &node.endpoint);
    if let Some(hostname) = &node.hostname {
        text(reply, "hostname", hostname);
    }
    text(reply, "role", node.role);
    reply.bulk(b"replication-offset");
    reply.integer(node.replication_offset);
    text(reply, "health", node.health);
    if let Some(zone) = &node.zone {
        text(reply, "availability-zone", zone);
    }
}

/// CLUSTER LINKS
pub fn links(core: &Core, call: &mut Call<'_>) -> CommandResult {
    let links = core.cluster.links_view();
    let reply = call.client.reply_mut();
    reply.array(links.len());
    for link in &links {
        reply.map(6);
        for (name, value) in [("direction", link.direction), ("node", link.node.as_str())] {
            reply.bulk(name.as_bytes());
            reply.bulk(value.as_bytes());
        }
        reply.bulk(b"create-time");
        reply.integer(link.create_time as i64);
        reply.bulk(b"events");
        reply.bulk(link.events.as_bytes());
        for name in ["send-buffer-allocated", "send-buffer-used"] {
            reply.bulk(name.as_bytes());
            reply.integer(link.send_buffer as i64);
        }
    }
    Ok(())
}
