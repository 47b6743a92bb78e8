//! CLUSTER: passes subcommands to the cluster state machine and writes its results as RESP.
//!
//! Replies to commands that change the cluster wait until `nodes.conf` is saved. Some changes also have effects on this
//! core's clients, slots and siblings: see [`Core::cluster_changed`].

use base::{NodeId, Slot, key_slot};
use cluster::{Keys, Owner};
use commands::table::{Run, ServerCommand};
use commands::{CommandResult, Error, error, table};
use resp::{Reply, parse_integer};
use store::{Databases, Keyspace};

use crate::client::call::Call;
use crate::client::connection::Role;
use crate::cluster_node::route;
use crate::core::Core;
use crate::migration::Migration;
use crate::process::listeners::ListenerKind;
use crate::process::session::SessionId;
use crate::propagation::batch::DatabaseSpan;
use crate::replication::waits::{Wait, WaitKind};

/// Default time that SETSLOT waits for replicas, in milliseconds.
const SET_SLOT_TIMEOUT_MS: u64 = 2000;

/// The reply of the ingress to a command for one node.
pub const NOT_ON_INGRESS: Error = Error::new(
    "ERR this command is for one node, and the ingress port is all cores': send it to the core's own port",
);

const BAD_SLOT: Error = Error::new("ERR Invalid or out of range slot");

/// Key counts of this core, for the cluster state machine.
struct CoreKeys<'a>(&'a Databases);

impl Keys for CoreKeys<'_> {
    fn total(&self) -> u64 {
        self.0.sum(Keyspace::len) as u64
    }

    fn in_slot(&self, slot: Slot) -> u64 {
        self.0.total_in_slot(slot) as u64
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
    // What the master sends must be applied.
    let may_fail = call.client.role != Role::Master;
    if may_fail && core.node.nodes_file.is_failing() {
        return Err(REFUSED);
    }
    let mark = call.client.reply.mark();
    let outcome = run_change(core, call);
    if outcome.is_ok()
        && matches!(call.kind, ServerCommand::ClusterReplicate)
        && core.is_replication_stopped()
    {
        core.reconnect();
    }
    if may_fail && core.node.nodes_file.is_failing() && outcome.is_ok() && !call.client.blocked {
        call.client.reply.truncate(mark);
        return Err(NOT_SAVED);
    }
    call.client.awaited_save = core.node.nodes_file.save_to_await();
    outcome
}

fn run_change(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    // On the ingress port any core may have accepted the connection. A command such as RESET or FORGET must not hit a
    // random core, so only commands that may run on any core are allowed.
    let of_any = matches!(
        call.kind,
        ServerCommand::ClusterCountFailureReports
            | ServerCommand::ClusterMeet
            | ServerCommand::ClusterSaveconfig
    );
    if call.client.listener == ListenerKind::Ingress && core.mesh.cores() > 1 && !of_any {
        return Err(NOT_ON_INGRESS);
    }
    let words: Vec<_> = call.args[1..].iter().map(|word| String::from_utf8_lossy(word)).collect();
    let words: Vec<&str> = words.iter().map(|word| &**word).collect();
    let description = call.client.peer.to_string();
    let is_master = call.client.role == Role::Master;
    let client = cluster::Client { description: &description, is_master };
    if matches!(call.kind, ServerCommand::ClusterSetslot)
        && let Ok(slot) = slot_argument(call, 2)
    {
        check_not_migrating(&core.migration, slot)?;
        if call.args.is(3, "migrating") && !is_master {
            check_reachable(&core.data.keys, slot, core.env.config().general.cluster_databases)?;
        }
    }
    if let Some((slot, to)) = handover_target(core, call) {
        core.hand_over(&[slot], to)?;
        call.client.reply.ok();
        return Ok(());
    }
    if matches!(call.command.run, Run::Server(ServerCommand::ClusterSetslot))
        && replicate_set_slot(core, call, &words)?
    {
        return Ok(());
    }
    let answer =
        core.cluster.command(&words, &CoreKeys(&core.data.keys), client, core.env.process().clock.now_ms());
    core.cluster_changed();
    let reply = &mut call.client.reply;
    match answer {
        Some(Ok(cluster::Reply::Ok)) => reply.ok(),
        Some(Ok(cluster::Reply::Simple(text))) => reply.simple(&text),
        Some(Ok(cluster::Reply::Integer(number))) => reply.integer(number),
        Some(Err(error)) => return Err(Error::text(error.to_string())),
        None => return Err(error::wrong_arity(&call.command.full_name())),
    }
    Ok(())
}

/// Refuses SETSLOT for a slot that is being migrated as a whole. The target would serve a part of its keys, or delete
/// those that MIGRATE has brought.
fn check_not_migrating(migration: &Migration, slot: Slot) -> CommandResult {
    if migration.imports.contains(slot) {
        return Err(Error::new("ERR Slot import in progress."));
    }
    if migration.exports.holds_slot(slot) { Err(Error::new("ERR Slot export in progress.")) } else { Ok(()) }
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

/// Sends SETSLOT to the replicas first, so that the change is not lost if this master fails right after it. Returns
/// whether the client now waits for their acknowledgements.
fn replicate_set_slot(core: &mut Core, call: &mut Call<'_>, words: &[&str]) -> Result<bool, Error> {
    let replicas = core.replication.replicas.applying_set_slot();
    if core.cluster.myself().is_replica() || replicas == 0 {
        return Ok(false);
    }
    let refused = |e: cluster::CommandError| Error::text(e.to_string());
    let (slot, action) = core.cluster.read_set_slot(&words[1..], false).map_err(refused)?;
    let keys = core.data.keys.total_in_slot(slot) as u64;
    core.cluster.check_set_slot(slot, action, keys, false).map_err(refused)?;
    let mut command = Vec::new();
    resp::write_command(&mut command, call.args.iter().copied());
    core.replication.feed(&[resp::Segment::Bytes(&command)], DatabaseSpan::default());
    if !call.may_block {
        // A transaction cannot wait.
        return Ok(false);
    }
    let timeout = words.iter().position(|word| word.eq_ignore_ascii_case("timeout"));
    let timeout_ms = timeout.and_then(|at| words.get(at + 1)?.parse().ok()).unwrap_or(SET_SLOT_TIMEOUT_MS);
    let wait = Wait {
        session: core.session(call.client),
        reply_seq: None,
        offset: core.replication.offset(),
        replicas,
        deadline_ms: Some(core.env.now_ms().saturating_add(timeout_ms)),
        kind: WaitKind::SetSlot(words.iter().map(|word| (*word).to_owned()).collect()),
    };
    core.begin_wait(wait);
    call.client.blocked = true;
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
    let sibling = core.mesh.node_ids.iter().position(|id| *id == to)?;
    let cluster = &core.cluster;
    let mine = sibling != usize::from(core.env.index()) && cluster.owner(slot) == Owner::Me;
    (mine && core.data.keys.total_in_slot(slot) > 0 && cluster.check_handover(&[slot], to).is_ok())
        .then_some((slot, sibling as u16))
}

/// CLUSTER INFO
pub fn info(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    call.client.reply.verbatim("txt", &core.cluster.info_text());
    Ok(())
}

/// CLUSTER NODES
pub fn nodes(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    call.client.reply.verbatim("txt", &core.cluster.nodes_text(call.client.transport()));
    Ok(())
}

/// CLUSTER MYID
pub fn myid(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    call.client.reply.bulk(core.cluster.my_id().as_bytes());
    Ok(())
}

/// CLUSTER MYSHARDID
pub fn myshardid(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    call.client.reply.bulk(core.cluster.my_shard_id().as_bytes());
    Ok(())
}

/// CLUSTER REPLICAS | SLAVES node
pub fn replicas(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let id = String::from_utf8_lossy(call.args[2]);
    let lines = core.cluster.replicas_of(&id, call.client.transport());
    let lines = lines.map_err(|e| Error::text(e.to_string()))?;
    call.client.reply.array(lines.len());
    lines.iter().for_each(|line| call.client.reply.bulk(line.as_bytes()));
    Ok(())
}

/// CLUSTER KEYSLOT key
pub fn keyslot(call: &mut Call<'_>) -> CommandResult {
    call.client.reply.integer(i64::from(key_slot(call.args[2]).number()));
    Ok(())
}

/// Argument `index` as a slot.
pub fn slot_argument(call: &Call<'_>, index: usize) -> Result<Slot, Error> {
    let number = parse_integer(call.args[index]).ok_or(BAD_SLOT)?;
    u16::try_from(number).ok().and_then(Slot::new).ok_or(BAD_SLOT)
}

/// The number of keys of `slot` that the client may see. As in Valkey, a node's own port shows how far an import has
/// got. For the ingress these keys are still at the source.
fn visible_keys(core: &Core, call: &Call<'_>, slot: Slot) -> usize {
    let (keys, for_ingress) =
        (&core.data.keys, call.part.is_some() || call.client.listener == ListenerKind::Ingress);
    if for_ingress && keys.is_hidden(slot) { 0 } else { keys.slot_len(slot) }
}

/// CLUSTER COUNTKEYSINSLOT slot
pub fn countkeysinslot(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let slot = slot_argument(call, 2).map_err(|_| Error::new("ERR Invalid slot"))?;
    let count = visible_keys(core, call, slot);
    call.client.reply.integer(count as i64);
    Ok(())
}

/// CLUSTER GETKEYSINSLOT slot count
pub fn getkeysinslot(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let invalid = Error::new("ERR Invalid slot or number of keys");
    let slot = slot_argument(call, 2).map_err(|_| invalid.clone())?;
    let count = parse_integer(call.args[3]).and_then(|n| usize::try_from(n).ok()).ok_or(invalid)?;
    let listed = count.min(visible_keys(core, call, slot));
    call.client.reply.array(listed);
    let reply = &mut call.client.reply;
    core.data.keys.keys_in_slot(slot, listed, |entry| reply.bulk(entry.key()));
    let session = call.part.map_or_else(|| core.session(call.client), |(session, _)| session);
    core.note_listed_keys(session, slot, count);
    Ok(())
}

/// CLUSTER SLOTS
pub fn slots(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let shards = core.cluster.slots_view(call.client.transport());
    core.node.slots_reply.write(shards, &mut call.client.reply);
    Ok(())
}

/// CLUSTER SHARDS
pub fn shards(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let shards = core.cluster.shards_view(call.client.transport());
    let reply = &mut call.client.reply;
    reply.array(shards.len());
    for shard in &shards {
        reply.map(2);
        reply.bulk(b"slots");
        reply.array(2 * shard.slots.len());
        for (first, last) in &shard.slots {
            reply.integer(i64::from(first.number()));
            reply.integer(i64::from(last.number()));
        }
        reply.bulk(b"nodes");
        reply.array(shard.nodes.len());
        shard.nodes.iter().for_each(|node| shard_node(reply, node));
    }
    Ok(())
}

fn shard_node(reply: &mut Reply, node: &cluster::ShardNode) {
    let at = reply.defer();
    let mut fields = 0;
    let mut text = |reply: &mut Reply, name: &str, value: &str| {
        reply.bulk(name.as_bytes());
        reply.bulk(value.as_bytes());
        fields += 1;
    };
    text(reply, "id", node.id.as_str());
    let mut ports = 0;
    for (name, port) in [("port", node.port), ("tls-port", node.tls_port)] {
        if let Some(port) = port {
            reply.bulk(name.as_bytes());
            reply.integer(i64::from(port));
            ports += 1;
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
    reply.set_map(at, fields + ports + 1);
}

/// CLUSTER LINKS
pub fn links(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let links = core.cluster.links_view();
    let reply = &mut call.client.reply;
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

impl Core {
    /// Executes SETSLOT for `session` after the replicas have acknowledged it.
    ///
    /// # Errors
    /// The cluster has changed meanwhile and does not allow it any more.
    pub fn set_slot(&mut self, words: &[String], session: SessionId) -> Result<(), Error> {
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        if let Some(slot) = words.get(1).and_then(|word| word.parse().ok()).and_then(Slot::new) {
            check_not_migrating(&self.migration, slot)?;
        }
        let client = cluster::Client { description: "", is_master: false };
        let now = self.env.process().clock.now_ms();
        let answer = self.cluster.command(&words, &CoreKeys(&self.data.keys), client, now);
        self.cluster_changed();
        let promised = self.node.nodes_file.save_to_await();
        let client = self.clients.table.get(session.index).filter(|c| c.generation == session.generation);
        if let Some(client) = client {
            client.awaited_save = promised;
        }
        match answer {
            Some(Err(error)) => Err(Error::text(error.to_string())),
            _ => Ok(()),
        }
    }

    /// Ends blocked clients whose wait can never succeed, because the cluster is down or this core no longer serves the
    /// slot.
    #[deprecated = "cluster: moves to blocking/ (keys), with route::blocked_client_error"]
    pub fn end_hopeless_waits(&mut self) {
        let cluster = &self.cluster;
        let doubtful = |slot| !cluster.is_ok() || cluster.owner(slot) != Owner::Me;
        for (session, slot) in self.blocked.in_slots(doubtful) {
            self.end_wait_if_hopeless(session, slot);
        }
    }

    /// The same for one wait, unless it can go on at a sibling.
    #[deprecated = "cluster: moves to blocking/ (keys), with route::blocked_client_error"]
    pub fn end_wait_if_hopeless(&mut self, session: SessionId, slot: Slot) {
        let Some(error) = self.hopeless_wait_error(session, slot) else { return };
        match self.cluster.owner(slot) {
            Owner::Node(node) if self.cluster.is_ok() && self.pass_wait(session, node) => {}
            _ => self.cancel_blocked(session, Some(&error)),
        }
    }

    fn hopeless_wait_error(&self, session: SessionId, slot: Slot) -> Option<Error> {
        let (cluster, waiting) = (&self.cluster, &self.blocked);
        let is_master = cluster.myself().is_master();
        if is_master && self.migration.imports.contains(slot) {
            // Only the client that sends the slot can wait here, and it must finish.
            return None;
        }
        if !cluster.is_ok() {
            return Some(route::DOWN);
        }
        let client = self.client_of(session);
        let reads = client.is_some_and(|client| client.readonly)
            && waiting.get(session).is_some_and(|blocked| !blocked.command.has(table::WRITE));
        let imports = is_master && cluster.importing_from(slot).is_some();
        let stays = imports || reads && cluster.is_mine_or_my_masters(slot);
        let transport = client.map(|client| client.transport()).unwrap_or_default();
        match cluster.owner(slot) {
            _ if stays => None,
            Owner::Me => None,
            Owner::Node(node) => Some(route::redirection("MOVED", cluster, slot, node, transport)),
            Owner::None => Some(route::NOT_SERVED),
        }
    }
}
