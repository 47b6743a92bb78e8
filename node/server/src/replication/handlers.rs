//! SYNC, PSYNC, REPLCONF, ROLE, WAIT and WAITAOF; also REPLICAOF and FAILOVER, which only the ingress takes.

use base::probe::{self, Mark};
use commands::{CommandResult, Error, Origin, error};
use resp::parse_integer;

use crate::client::call::Call;
use crate::core::Core;
use crate::group::{self, handlers::IN_GROUP};
use crate::ingress::follow;
use crate::replication::OTHER_MASTER;
use crate::replication::accept::{accept_replica, hear_replica, split_options};
use crate::replication::info::role_report;
use crate::replication::process::{Address, FailoverPlan, Shared, has_replica_core, has_slots};
use crate::replication::waits::{WAITAOF_WITHOUT_LOG, WaitKind, answer_waits, wait_for_replicas};

const NO_REPLICAOF: Error = Error::new("ERR REPLICAOF not allowed in cluster mode.");

const NO_FAILOVER: Error = Error::new("ERR FAILOVER not allowed in cluster mode.");

const WAIT_ON_REPLICA: Error = Error::new(
    "ERR WAIT cannot be used with replica instances. Please also note that if a replica is configured to be writable \
     (which is not the default) writes to replicas are just local and are not propagated.",
);

const WAITAOF_ON_REPLICA: Error = Error::new(
    "ERR WAITAOF cannot be used with replica instances. Please also note that writes to replicas are just local and are \
     not propagated.",
);

const LOCAL_OUT_OF_RANGE: Error = Error::new("ERR value is out of range, value must between 0 and 1");

/// The host and the port at argument `at`.
fn address(call: &Call<'_>, at: usize) -> Result<Address, Error> {
    let port = parse_integer(call.args[at + 1]).and_then(|port| u16::try_from(port).ok());
    Ok((call.args[at].escape_ascii().to_string(), port.ok_or(Error::new("ERR Invalid master port"))?))
}

/// REPLICAOF host port | NO ONE: on the ingress only. A node of a cluster is told CLUSTER REPLICATE instead.
pub fn replicaof(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    if !core.coordinator.is_open() {
        return Err(NO_REPLICAOF);
    }
    let is_no_one = call.args.is(1, "no") && call.args.is(2, "one");
    let address = if is_no_one { None } else { Some(address(call, 1)?) };
    // If this one is refused, the next promotion waits in full.
    core.shared.replication.with(Shared::forget_delays);
    if core.env.config().is_replicated() {
        return group::handlers::set_source(core, address).map(|()| call.client.reply_mut().ok());
    }
    let (is_failing_over, master) =
        core.shared.replication.with(|shared| (shared.failover().is_some(), shared.master()));
    if is_failing_over {
        return Err(Error::new("ERR REPLICAOF not allowed while failing over."));
    }
    if master.is_some_and(|master| master.stopped.is_none() && address == Some((master.host, master.port))) {
        call.client.reply_mut().simple("OK Already connected to specified master");
        return Ok(());
    }
    follow::set_master(core, address)?;
    call.client.reply_mut().ok();
    Ok(())
}

/// FAILOVER [TO host port [FORCE]] [ABORT] [TIMEOUT ms]: on the ingress only. In a cluster, CLUSTER FAILOVER is sent to
/// the replica instead.
pub fn failover(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    if !core.coordinator.is_open() {
        return Err(NO_FAILOVER);
    }
    if core.env.config().is_replicated() {
        return Err(IN_GROUP);
    }
    let is_abort = call.args.len() == 2 && call.args.is(1, "abort");
    follow::fail_over(core, if is_abort { None } else { Some(failover_plan(call)?) })?;
    call.client.reply_mut().ok();
    Ok(())
}

fn failover_plan(call: &Call<'_>) -> Result<FailoverPlan, Error> {
    let (args, mut plan, mut at) = (call.args, FailoverPlan::default(), 1);
    while at < args.len() {
        if args.is(at, "timeout") && at + 1 < args.len() && plan.timeout_ms.is_none() {
            let ms = u64::try_from(args.integer(at + 1)?).ok().filter(|ms| *ms > 0);
            plan.timeout_ms = Some(ms.ok_or(Error::new("ERR FAILOVER timeout must be greater than 0"))?);
            at += 2;
        } else if args.is(at, "to") && at + 2 < args.len() && plan.target.is_none() {
            args.integer(at + 2)?;
            plan.target = Some(address(call, at + 1)?);
            at += 3;
        } else if args.is(at, "force") && !std::mem::replace(&mut plan.is_forced, true) {
            at += 1;
        } else {
            return Err(error::SYNTAX);
        }
    }
    Ok(plan)
}

/// SYNC, and PSYNC id offset [FAILOVER]
pub fn sync(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let args = call.args;
    if call.client.is_replica() {
        return Ok(());
    }
    if args.is(3, "failover") && call.client.is_ingress() {
        if core.env.config().is_replicated() {
            return Err(IN_GROUP);
        }
        core.shared.replication.with(|shared| shared.check_takeover(args[1], args[2]))?;
        follow::take_over(core)?;
    }
    accept_replica(core, call.client, (args.len() > 1).then(|| (args[1], args[2])))?;
    // The backlog may be new, and must get every write from now on.
    core.update_recording();
    Ok(())
}

/// REPLCONF option value [option value ...]
pub fn replconf(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    if call.client.is_replica() {
        return hear_replica(core, call.client, call.args).map(|()| answer_waits(core));
    }
    let (options, end) = split_options(call.args)?;
    for pair in options.chunks(2) {
        core.replication.configure_replica(&core.env, call.client, &pair[0].to_ascii_lowercase(), pair[1])?;
    }
    if end.is_empty() {
        call.client.reply_mut().ok();
    }
    Ok(())
}

/// ROLE
pub fn role(core: &Core, call: &mut Call<'_>) -> CommandResult {
    role_report(core, call.client.origin() == Origin::Ingress).write_role(call.client.reply_mut());
    Ok(())
}

/// WAIT replicas timeout: replies how many replicas have processed all writes of this client.
pub fn wait(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    if is_replica(core, call) {
        return Err(WAIT_ON_REPLICA);
    }
    let replicas = call.args.integer(1)?;
    let timeout_ms = timeout_ms(core, call, 2)?;
    wait_for(core, call, usize::try_from(replicas).unwrap_or(0), WaitKind::Acked, timeout_ms)
}

/// WAITAOF local replicas timeout: replies whether the writes of this client are synced to the local append-only file,
/// and on how many replicas.
pub fn waitaof(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let local = call.args.integer(1)?;
    if !(0..=1).contains(&local) {
        return Err(LOCAL_OUT_OF_RANGE);
    }
    let replicas = call.args.integer(2)?;
    let replicas = usize::try_from(replicas).map_err(|_| error::NOT_POSITIVE)?;
    let timeout_ms = timeout_ms(core, call, 3)?;
    if is_replica(core, call) {
        return Err(WAITAOF_ON_REPLICA);
    }
    if local > 0 && !core.env.config().persistence.appendonly {
        return Err(WAITAOF_WITHOUT_LOG);
    }
    wait_for(core, call, replicas, WaitKind::Synced { local: local == 1 }, timeout_ms)
}

/// Whether this core runs a part of the command for the ingress, and has no writes to wait for because only its siblings
/// have slots.
fn is_bystander(core: &Core, call: &Call<'_>) -> bool {
    let (cluster, myself) = (&core.cluster, core.cluster.myself());
    let has_keys = myself.is_master() && (!myself.slots.is_empty() || cluster.has_open_slots());
    call.part.is_some() && !has_keys && has_slots(cluster)
}

fn is_replica(core: &Core, call: &Call<'_>) -> bool {
    let follows = core.data.is_imported();
    // A core that was a master while the client was connected may have lost its writes. The client's own core knows since
    // when that is. The others cover a demotion while the command is on its way.
    let since_ms = if call.client.is_internal() {
        core.env.steady_ms().saturating_sub(1000)
    } else {
        call.client.created_ms()
    };
    let has_lost_writes = call.part.is_some()
        && core.replication.process.demotions().has_any_since(since_ms)
        && has_replica_core(&core.cluster);
    follows || has_lost_writes || core.replication.is_replica() && !is_bystander(core, call)
}

/// Waits for replicas, except inside a transaction or a script, where nothing may block.
fn wait_for(
    core: &mut Core,
    call: &mut Call<'_>,
    replicas: usize,
    kind: WaitKind,
    timeout_ms: u64,
) -> CommandResult {
    let only_core = (!call.client.is_ingress()).then(|| core.env.index());
    let may_lose = !call.client.is_internal() && !core.env.config().ringmaster.synchronous_replication;
    if may_lose
        && call.client.take_writes_until(core.replication.process.demotions().lost_until_ms(only_core))
    {
        probe::mark(Mark::WaitReportsLoss);
        return Err(OTHER_MASTER);
    }
    if is_bystander(core, call) {
        call.client.reply_mut().null();
        return Ok(());
    }
    wait_for_replicas(core, call, replicas, kind, timeout_ms);
    Ok(())
}

/// Parses argument `index` as a timeout in milliseconds; 0 means no limit.
fn timeout_ms(core: &Core, call: &Call<'_>, index: usize) -> Result<u64, Error> {
    let not_integer = Error::new("ERR timeout is not an integer or out of range");
    let timeout = parse_integer(call.args[index]).ok_or(not_integer)?;
    if timeout.checked_add_unsigned(core.env.now_ms()).is_none() {
        return Err(Error::new("ERR timeout is out of range"));
    }
    u64::try_from(timeout).map_err(|_| Error::new("ERR timeout is negative"))
}
