//! Waits until the cluster is at rest, and gathers what the checks need then.

use std::time::Duration;

use kernel::Link;

use super::books::{Outcome, Sent, Source};
use super::checks::{self, FILES_EQUAL, HEALS, MEMORY, ONE_OWNER, PATIENCE, REPLICAS_EQUAL, Unmet};
use super::clients::Client;
use super::connection::{Command, Connection, Node, Value};
use super::dice::Dice;
use super::moves::is_migrating;
use super::requests::{Request, judge, parse_reading, reading};
use super::tally::{LATE_REWRITE, OLD_IMPORT};
use super::topology::{View, survey};
use super::world::World;
use super::{availability, followers, synchronous};

/// Tries until there is no unmet promise, less and less often. Ends the run if that takes too long.
pub async fn eventually<T>(mut attempt: impl AsyncFnMut() -> Result<T, Unmet>) -> T {
    let began = kernel::now();
    loop {
        let (promise, why) = match attempt().await {
            Ok(result) => return result,
            Err(unmet) => unmet,
        };
        let waited = kernel::now() - began;
        if waited > PATIENCE {
            kernel::fail(promise, format_args!("after {waited:?}, {why}"));
        }
        kernel::detail(format_args!("waiting: {why}"));
        kernel::sleep(Duration::from_millis(10) + waited / 3).await;
    }
}

/// The reply of a node, which must be no error.
pub async fn answer(world: &'static World, node: Node, command: impl Into<Command>) -> Result<Value, Unmet> {
    let command = command.into();
    match world.ask(node, command.clone()).await {
        Some(Value::Error(error)) => Err((HEALS, format!("{node} refuses {command}: {error}"))),
        reply => reply.ok_or_else(|| (HEALS, format!("{node} does not answer"))),
    }
}

/// The views of all cores, if they agree and have no work left. The same goes for followers, whose views are left out.
pub async fn healed(world: &'static World) -> Result<Vec<View>, Unmet> {
    for machine in world.followers() {
        count_keys(world, &healed_cluster(world, machine).await?).await?;
    }
    let views = healed_cluster(world, world.master.get()).await?;
    if world.setup.is_synchronous {
        synchronous::all_are_in_sync(world, &views).await?;
    }
    for slot in world.books.borrow().records.iter().flat_map(|record| record.slots) {
        let owner = views.iter().find(|view| view.owns(slot)).expect("each slot has an owner");
        world.routes.borrow_mut().insert(slot, owner.node);
    }
    Ok(views)
}

/// A node that could not write `nodes.conf` before its end starts with an older one, in which it may be importing a slot. If
/// it has no keys of that slot, the operator cancels the import, as `redis-cli --cluster fix` would.
async fn cancel_old_imports(world: &'static World, views: &[View]) {
    for View { node, myself, .. } in views {
        let could_not_save = world
            .history
            .borrow()
            .ends
            .iter()
            .any(|end| end.machine == node.machine && end.files.failing_since.is_some());
        for slot in myself.importing.iter().filter(|_| could_not_save) {
            if world.ask(*node, format!("CLUSTER COUNTKEYSINSLOT {slot}")).await == Some(Value::Integer(0)) {
                OLD_IMPORT.count();
                world.order(*node, format!("CLUSTER SETSLOT {slot} STABLE")).await;
            }
        }
    }
}

/// As in Redis, a rewrite that has failed three times is put off. The operator does not wait for the one of CONFIG SET dir.
async fn hasten_move_of_aof(world: &'static World, node: Node, info: &Value) {
    let has_moved = world.machines[node.machine].dir.get() != "/data";
    let is_put_off =
        info.field("aof_rewrite_scheduled") == "1" && info.number("aof_rewrites_consecutive_failures") >= 3;
    if has_moved && is_put_off && info.field("aof_last_write_status") == "ok" {
        LATE_REWRITE.count();
        world.order(node, "BGREWRITEAOF").await;
    }
}

async fn healed_cluster(world: &'static World, machine: usize) -> Result<Vec<View>, Unmet> {
    let views = survey(world, machine).await;
    if let Some(node) =
        world.cluster_of(machine).iter().find(|node| views.iter().all(|view| view.node != **node))
    {
        return Err((HEALS, format!("{node} does not answer")));
    }
    cancel_old_imports(world, &views).await;
    checks::nodes_agree(&views)?;
    for View { node, .. } in &views {
        let info = answer(world, *node, "INFO persistence replication").await?;
        hasten_move_of_aof(world, *node, &info).await;
        checks::core_is_at_rest(*node, &info, &answer(world, *node, "CLUSTER INFO").await?)?;
        if is_migrating(world, *node).await {
            return Err((HEALS, format!("{node} is still migrating slots")));
        }
    }
    Ok(views)
}

/// Makes all checks of a cluster whose steps have ended.
pub async fn check(world: &'static World) {
    let dice = &mut Dice::new(world.setup.seed);
    kernel::note("all steps have ended");
    check_data(world).await;
    judge(world, |judge| judge.count_writes());
    let machine = dice.below(world.setup.machines);
    compare_files(world, machine).await;
    flush_and_measure(world, machine).await;
    if world.setup.machines == 1 {
        availability::time_out(world, machine, dice).await;
    }
    if world.setup.has_replicas() && world.setup.ends_with_failover {
        availability::survive(world, machine, usize::MAX, dice).await;
    }
}

/// Waits until the cluster is at rest, and checks its data. Returns the views of its cores.
async fn check_data(world: &'static World) -> Vec<View> {
    judge(world, |judge| judge.note_covered());
    // A failover or a failure report that is still under way can disturb any of these once more.
    let views = eventually(async || {
        // A full sync gives a follower new work, so this comes first.
        followers::compare(world).await?;
        let views = healed(world).await?;
        read_all_records(world).await?;
        definitions_agree(world, &views).await?;
        compare_replicas(world, &views).await?;
        compare_libraries(world, &views).await?;
        count_keys(world, &views).await.map(|()| views)
    })
    .await;
    kernel::count(ONE_OWNER);
    kernel::count(HEALS);
    judge(world, |judge| judge.pipelines_are_in_order());
    judge(world, |judge| judge.logs_keep_pipelines_in_order());
    views
}

/// The cores of a process run the same functions, whatever their roles and their histories.
async fn compare_libraries(world: &'static World, views: &[View]) -> Result<(), Unmet> {
    let mut firsts = std::collections::BTreeMap::new();
    for View { node, .. } in views {
        let libraries = answer(world, *node, "FUNCTION DUMP").await?;
        if *firsts.entry(node.machine).or_insert_with(|| libraries.clone()) != libraries {
            return Err((HEALS, format!("{node} has other functions than its siblings")));
        }
    }
    Ok(())
}

/// Checks a cluster with replicas between two operations. The next fault then counts as the first.
pub async fn settle(world: &'static World) {
    // No node shows a forced failover whose votes are on their way, and it would end among the next steps.
    let outages_end = {
        let history = world.history.borrow();
        history.outages.iter().map(|span| span.until).max().filter(|_| history.has_forced_failovers)
    };
    if let Some(left) = outages_end.and_then(|end| end.checked_sub(kernel::now())) {
        kernel::sleep(left.min(world.setup.node_timeout)).await;
    }
    let began = kernel::now();
    let views = check_data(world).await;
    kernel::note("the cluster is at rest");
    let (verdicts, library_loss) = judge(world, |judge| {
        let verdicts =
            judge.books.writes.iter().map(|write| match write.confirmed >= began && !write.clears() {
                true => (None, None),
                false => (judge.loss(write).or(judge.loss_of_key(write)), judge.in_one_key(write, None)),
            });
        (Vec::from_iter(verdicts), judge.library_loss())
    });
    for (write, verdict) in world.books.borrow_mut().writes.iter_mut().zip(verdicts) {
        ((write.old_loss, write.old_tear), write.last_missed, write.logged_after) = (verdict, None, None);
        if write.outcome == Outcome::Applied {
            (write.replicated, write.replicas) = (Some(world.stamp()), usize::MAX);
        } else {
            // The end of a master, which is forgotten now, may have undone it on the followers.
            write.reached.fill(None);
        }
    }
    let history = &mut *world.history.borrow_mut();
    history.forget_faults();
    history.library_loss = library_loss;
    let has_slots =
        |machine| views.iter().any(|view| view.node.machine == machine && !view.myself.slots.is_empty());
    history.without_slots = (0..world.setup.machines).filter(|machine| !has_slots(*machine)).collect();
    let is_lone = |view: &&View| view.is_master() && !views.iter().any(|other| other.follows(view));
    history.lone_masters = views.iter().filter(is_lone).map(|view| view.node.machine).collect();
}

/// Reads each key of a record from its owner. At rest, that is as good as a transaction.
async fn read_apart(world: &'static World, record: usize, database: usize) -> Option<()> {
    let (sent, slots) =
        (Sent { connection: 0, at: world.stamp() }, world.books.borrow().records[record].slots);
    let (owners, mut replies) = (slots.map(|slot| world.routes.borrow().get(&slot).copied()), Vec::new());
    for (side, owner) in owners.into_iter().enumerate() {
        let line = reading(&world.books.borrow().records[record], side);
        replies.push(Connection::open(world, owner?, database).await?.call(line).await?);
    }
    let found = judge(world, |judge| {
        parse_reading(judge, owners[0]?, record, None, sent, Source::MasterAtRest, &replies)
            .inspect(|found| judge.reading(found))
    })?;
    world.books.borrow_mut().confirm(&found, world.stamp());
    Some(())
}

async fn read_all_records(world: &'static World) -> Result<(), Unmet> {
    for database in 0..world.setup.databases {
        let mut clients = [false, true].map(|uses_ingress| Client::new(world, 0, uses_ingress, database));
        let records = world.books.borrow().select(|record| record.database == database);
        for record in records {
            let request = Request::read_all(&world.books.borrow(), record, Source::MasterAtRest);
            let crosses_slots = world.books.borrow().records[record].crosses_slots();
            let is_read = match crosses_slots && !world.setup.is_standalone() {
                true => read_apart(world, record, database).await.is_some(),
                false => clients[usize::from(crosses_slots)].send(&[request]).await,
            };
            if !is_read {
                return Err((HEALS, format!("{} cannot be read", world.books.borrow().records[record])));
            }
        }
    }
    Ok(())
}

/// A hash of the keys behind a port, with the number of its function libraries.
pub async fn digest(world: &'static World, node: Node) -> Result<String, Unmet> {
    let running = answer(world, node, "FUNCTION LIST").await?.items().len();
    // A replica stores those of its master, but may run those of its siblings.
    let libraries = match node.is_ingress() {
        true => running.to_string(),
        false => answer(world, node, "INFO memory").await?.number("ringmaster_stored_libraries").to_string(),
    };
    let digest = answer(world, node, "DEBUG DIGEST").await?;
    // The spare machine reaches no replica, so with synchronous replication it refuses DBSIZE.
    let keys = if world.setup.is_synchronous { Value::Null } else { answer(world, node, "DBSIZE").await? };
    Ok(format!("{libraries} libraries, and {keys} keys in database 0, with the digest {digest}"))
}

/// Checks that all nodes of the cluster have the same indexes and aliases.
async fn definitions_agree(world: &'static World, views: &[View]) -> Result<(), Unmet> {
    let first = answer(world, views[0].node, "FT._LIST DEFINITIONS").await?;
    for View { node, .. } in views {
        let own = answer(world, *node, "FT._LIST DEFINITIONS").await?;
        if own != first {
            return Err((HEALS, format!("{node} has the indexes {own}, but {} has {first}", views[0].node)));
        }
    }
    Ok(())
}

/// The names of the search indexes of a process that has all slots.
async fn indexes(world: &'static World, machine: usize) -> Result<String, Unmet> {
    Ok(format!("the indexes {}", answer(world, Node::ingress(machine), "FT._LIST").await?))
}

/// The names of the consumers of all streams in such a process. DEBUG DIGEST leaves them out.
pub async fn consumers(world: &'static World, machine: usize) -> Result<String, Unmet> {
    let (node, keys) = (Node::ingress(machine), world.history.borrow().other_keys.clone());
    let mut names = Vec::new();
    for key in keys.iter().filter(|key| key.contains(":stream:")) {
        if answer(world, node, format!("EXISTS {key}")).await? == Value::Integer(1) {
            // After a flush, the stream has no group.
            let found =
                answer(world, node, format!("XINFO CONSUMERS {key} group")).await.unwrap_or(Value::Null);
            names.extend(found.items().iter().map(|consumer| consumer.items()[1].text().to_owned()));
        }
    }
    Ok(format!("the consumers {names:?}"))
}

/// Checks, by its reply to INFO, that a master hears from its replicas how far they are. WAIT depends on that.
async fn replicas_acknowledge(world: &'static World, node: Node) -> Result<(), Unmet> {
    /// The pings since the last acknowledgement.
    const SLACK: i64 = 50;
    let mut info = answer(world, node, "INFO replication").await?;
    let wanted = info.number("master_repl_offset");
    let is_behind = |line: &&str| {
        let offset = line.split(',').find_map(|field| field.strip_prefix("offset=")?.parse::<i64>().ok());
        offset.is_some_and(|offset| offset + SLACK < wanted)
    };
    if info.text().lines().any(|line| is_behind(&line)) && !world.setup.link_delay.is_zero() {
        // The reads of these checks renew the lease of a synchronous master, and the answer may be on its way.
        kernel::sleep(2 * world.setup.link_delay).await;
        info = answer(world, node, "INFO replication").await?;
    }
    match info.text().lines().find(is_behind) {
        Some(line) => Err((HEALS, format!("{node} gets no acknowledgement from {line}"))),
        None => Ok(()),
    }
}

async fn compare_replicas(world: &'static World, views: &[View]) -> Result<(), Unmet> {
    for replica in views.iter().filter(|view| !view.is_master()) {
        let is_its_master = |view: &&View| Some(&view.myself.id) == replica.myself.master.as_ref();
        let master =
            views.iter().find(is_its_master).ok_or((HEALS, format!("{} has no master", replica.node)))?;
        // This can take a second, and only a new link can fail it.
        if world.history.borrow().disturbances() > 0 {
            replicas_acknowledge(world, master.node).await?;
        }
        let (wanted, found) = (digest(world, master.node).await?, digest(world, replica.node).await?);
        if wanted != found {
            return Err((
                REPLICAS_EQUAL,
                format!("{} has {wanted}; {} has {found}", master.node, replica.node),
            ));
        }
        kernel::count(REPLICAS_EQUAL);
    }
    Ok(())
}

/// Checks that the masters count the keys that they list, and have only keys of their own slots.
async fn count_keys(world: &'static World, views: &[View]) -> Result<(), Unmet> {
    for view in views.iter().filter(|view| view.is_master()) {
        for database in 0..world.setup.databases {
            let silent = || (HEALS, format!("{} does not list its keys", view.node));
            let mut connection = Connection::open(world, view.node, database).await.ok_or_else(silent)?;
            let reply = connection.transaction(&["DBSIZE", "KEYS *"]).await.ok_or_else(silent)?;
            let [Value::Integer(size), Value::Array(keys)] = reply.items() else { return Err(silent()) };
            checks::keys_are_own_and_counted(view, keys, *size)?;
        }
    }
    Ok(())
}

async fn digests(world: &'static World, machine: usize) -> Result<Vec<String>, Unmet> {
    let mut digests = Vec::new();
    for node in world.cores_of(machine) {
        digests.push(digest(world, node).await?);
    }
    if world.setup.is_standalone() {
        digests.push(indexes(world, machine).await?);
        digests.push(consumers(world, machine).await?);
    }
    Ok(digests)
}

/// Starts the spare machine from a copy of the files of another, and compares their data.
async fn compare_files(world: &'static World, index: usize) {
    let (machine, spare) = (&world.machines[index], &world.machines[world.setup.machines]);
    if !world.history.borrow().other_keys.is_empty() {
        // Keys that expire during the comparison would spoil it. A clock step can have given them more time.
        let ms = if world.history.borrow().has_clock_steps { 16_000 } else { 500 };
        kernel::sleep(Duration::from_millis(ms)).await;
    }
    if world.history.borrow().has_disk_errors {
        // Until its nodes.conf is written again, a slot may start on the core that had it before.
        kernel::sleep(Duration::from_millis(200) + 4 * world.setup.fsync_delay).await;
    }
    let wanted = eventually(async || {
        if !machine.appendonly.get() {
            // With many keys, the delay would stall the process until it is replaced.
            answer(world, Node::ingress(index), "CONFIG SET rdb-key-save-delay 0").await?;
            answer(world, Node::ingress(index), "SAVE").await?;
        }
        digests(world, index).await
    })
    .await;
    kernel::note(format_args!("the spare machine gets the files of machine {index}"));
    machine.host.copy_disk_to(spare.host);
    for other in &world.machines[..world.setup.machines] {
        spare.host.set_link(other.host, Link::Cut);
        other.host.set_link(spare.host, Link::Cut);
    }
    spare.dir.set(machine.dir.get());
    spare.cores.set(machine.cores.get());
    spare.appendonly.set(machine.appendonly.get());
    let process = spare.start(&world.setup);
    let found = eventually(async || {
        checks::require(FILES_EQUAL, process.exit().is_none(), || "the server does not start from the copy");
        digests(world, world.setup.machines).await
    })
    .await;
    for (core, (wanted, found)) in wanted.iter().zip(&found).enumerate() {
        checks::require(FILES_EQUAL, wanted == found, || {
            format!("core {core} has {wanted}; its files have {found}")
        });
    }
    process.signal(kernel::Signal::Kill);
}

async fn flush_and_measure(world: &'static World, machine: usize) {
    eventually(async || {
        for view in survey(world, world.master.get()).await.iter().filter(|view| view.is_master()) {
            // After a failed save, the server takes no writes until one has succeeded.
            answer(world, view.node, "CONFIG SET stop-writes-on-bgsave-error no").await?;
            answer(world, view.node, "FLUSHALL SYNC").await?;
        }
        Ok(())
    })
    .await;
    eventually(async || followers::compare(world).await).await;
    eventually(async || {
        let mut infos = Vec::new();
        for node in world.cores_of(machine) {
            infos.push((node, answer(world, node, "INFO memory").await?));
        }
        checks::memory_has_returned(&infos, &answer(world, Node::ingress(machine), "INFO memory").await?)
    })
    .await;
    kernel::count(MEMORY);
}
