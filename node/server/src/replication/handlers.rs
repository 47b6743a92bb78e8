//! SYNC, PSYNC, REPLCONF, ROLE, WAIT and WAITAOF; also REPLICAOF and FAILOVER, which a cluster node refuses.

use commands::{CommandResult, Error, Origin, error};
use replication::FullSyncReason;
use resp::{parse_integer, split_line};
use runtime::log::{notice, warning};

use crate::client::call::Call;
use crate::client::connection::Role;
use crate::core::Core;
use crate::process::import::SourceLink;
use crate::replication::replicas::{Filter, Replica, ReplicaState};
use crate::replication::waits::{Wait, WaitKind};

/// Replicas up to this version do not execute a SETSLOT that their master sends.
const LAST_WITHOUT_SET_SLOT: [u8; 3] = [7, 2, u8::MAX];

const NO_REPLICAOF: Error = Error::new("ERR REPLICAOF not allowed in cluster mode.");

const NO_FAILOVER: Error = Error::new("ERR FAILOVER not allowed in cluster mode.");

/// Replicas of all kinds try again after an error that begins like this.
const MAY_BE_STALE: Error = Error::new("LOADING Can't SYNC while a replica may have newer data");

const NO_MASTER_LINK: Error = Error::new("NOMASTERLINK Can't SYNC while not connected with my master");

const ONE_CORE_ONLY: Error = Error::new(
    "ERR SYNC and PSYNC are not supported on the ingress port of several cores. For a backup, send BGSAVE here and \
     copy the data directory, or run redis-cli --rdb on the port of each core. For a replica, use CLUSTER REPLICATE \
     for each core",
);

const PENDING_OUTPUT: Error = Error::new("ERR SYNC and PSYNC are invalid with pending output");

const FILTER_NEEDS_EOF: Error = Error::new("ERR Filtered replica requires EOF capability");

const WAIT_ON_REPLICA: Error = Error::new(
    "ERR WAIT cannot be used with replica instances. Please also note that if a replica is configured to be writable \
     (which is not the default) writes to replicas are just local and are not propagated.",
);

const WAITAOF_ON_REPLICA: Error = Error::new(
    "ERR WAITAOF cannot be used with replica instances. Please also note that writes to replicas are just local and are \
     not propagated.",
);

const WAITAOF_WITHOUT_LOG: Error =
    Error::new("ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled.");

const LOCAL_OUT_OF_RANGE: Error = Error::new("ERR value is out of range, value must between 0 and 1");

/// Maximum length of the address that a replica announces, in bytes.
const ADDRESS_MAX: usize = 256;

/// REPLICAOF host port | NO ONE: on the ingress only. A node of a cluster is told CLUSTER REPLICATE instead.
pub fn replicaof(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    if !core.coordinator.is_open {
        return Err(NO_REPLICAOF);
    }
    let mut address = None;
    if !(call.args.is(1, "no") && call.args.is(2, "one")) {
        let port = parse_integer(call.args[2]).and_then(|port| u16::try_from(port).ok());
        address = Some((
            call.args[1].escape_ascii().to_string(),
            port.ok_or(Error::new("ERR Invalid master port"))?,
        ));
    }
    let linked = core.env.process().import.source().clone().filter(|source| source.link != SourceLink::Down);
    if linked.is_some_and(|source| address == Some((source.host, source.port))) {
        call.client.reply.simple("OK Already connected to specified master");
        return Ok(());
    }
    core.set_source(address)?;
    call.client.reply.ok();
    Ok(())
}

/// FAILOVER: refused. In a cluster, CLUSTER FAILOVER is sent to the replica instead.
pub fn failover(_call: &mut Call<'_>) -> CommandResult {
    Err(NO_FAILOVER)
}

/// SYNC
pub fn sync(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    if call.client.role == Role::Replica {
        return Ok(());
    }
    check_sync(core, call)?;
    begin_full_sync(core, call, false);
    Ok(())
}

/// PSYNC id offset
pub fn psync(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    if call.client.role == Role::Replica {
        return Ok(());
    }
    check_sync(core, call)?;
    let (id, wanted) = (call.args[1], parse_integer(call.args[2]));
    let Some(wanted) = wanted else {
        warning!("Replica {} asks for synchronization but with a wrong offset", call.client.peer);
        return Err(error::NOT_INTEGER);
    };
    let replication = &core.replication;
    match replication.history.resume_offset(replication.backlog.as_ref(), id, wanted) {
        Ok(cursor) => {
            continue_stream(core, call, cursor);
            Ok(())
        }
        Err(refusal) => {
            log_refusal(core, call, &refusal, id, wanted);
            core.replication.refused_syncs += u64::from(refusal != FullSyncReason::Requested);
            begin_full_sync(core, call, true);
            Ok(())
        }
    }
}

fn check_sync(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    // Each core has all functions, but only its own keys.
    let known = core.replication.replicas.get(call.client.index);
    let wants_keys = !known.is_some_and(|replica| replica.filter.no_keys && replica.snapshot_only);
    if wants_keys && call.client.origin() == Origin::Ingress && core.mesh.cores() > 1 {
        return Err(ONE_CORE_ONLY);
    }
    if core.replication.upstream.as_ref().is_some_and(|upstream| !upstream.is_up()) {
        return Err(NO_MASTER_LINK);
    }
    if core.cluster.may_be_stale() {
        return Err(MAY_BE_STALE);
    }
    if call.client.unsent() > 0 {
        return Err(PENDING_OUTPUT);
    }
    let now_ms = core.env.now_ms();
    let replica = core.replication.replicas.entry_of(call.client, now_ms);
    if replica.filter != Filter::default() && !replica.supports_eof_marker {
        return Err(FILTER_NEEDS_EOF);
    }
    notice!("Replica {} asks for synchronization", replica.name());
    Ok(())
}

fn log_refusal(core: &mut Core, call: &mut Call<'_>, refusal: &FullSyncReason, id: &[u8], wanted: i64) {
    let (history, offset) = (&core.replication.history, core.replication.offset());
    let second = core.replication.second_id();
    let peer = &call.client.peer;
    let asked = String::from_utf8_lossy(id);
    match refusal {
        FullSyncReason::Requested => notice!("Full resync requested by replica {peer}"),
        FullSyncReason::OtherStream => notice!(
            "Partial resynchronization not accepted: Replication ID mismatch (Replica asked for '{asked}', my \
             replication IDs are '{}' and '{second}')",
            history.id
        ),
        FullSyncReason::Diverged { last } => notice!(
            "Partial resynchronization not accepted: Requested offset for second ID was {wanted}, but I can reply up \
             to {last}"
        ),
        FullSyncReason::NotInBacklog => {
            notice!(
                "Unable to partial resync with replica {peer} for lack of backlog (Replica request was: {wanted})."
            );
            if u64::try_from(wanted).is_ok_and(|wanted| wanted > offset) {
                warning!(
                    "Warning: replica {peer} tried to PSYNC with an offset that is greater than the primary replication \
                     offset."
                );
            }
        }
    }
}

/// Partial resync: the replica has the stream up to `cursor` and continues from there.
fn continue_stream(core: &mut Core, call: &mut Call<'_>, cursor: u64) {
    let (now_ms, id) = (core.env.now_ms(), core.replication.history.id);
    let behind = core.replication.offset() - cursor;
    let replica = core.replication.replicas.entry_of(call.client, now_ms);
    replica.stage = ReplicaState::Online;
    replica.acknowledges = true;
    replica.cursor = cursor;
    replica.note_seen(now_ms);
    let (name, from) = (replica.name(), cursor + 1);
    call.client.reply.raw(
        if replica.supports_new_id { format!("+CONTINUE {id}\r\n") } else { "+CONTINUE\r\n".into() }
            .as_bytes(),
    );
    call.client.role = Role::Replica;
    core.replication.partial_syncs += 1;
    notice!(
        "Partial resynchronization request from {name} accepted. Sending {behind} bytes of backlog starting from offset \
         {from}."
    );
}

fn begin_full_sync(core: &mut Core, call: &mut Call<'_>, acknowledges: bool) {
    core.replication.full_sync_count += 1;
    let now_ms = core.env.now_ms();
    let replica = core.replication.replicas.entry_of(call.client, now_ms);
    replica.stage = ReplicaState::Waiting(now_ms);
    replica.acknowledges = acknowledges;
    let marks = replica.supports_eof_marker;
    call.client.role = Role::Replica;
    core.start_stream();
    if core.env.config().replication.repl_disable_tcp_nodelay {
        call.client.set_nodelay(false);
    }
    if core.replication.is_sending_snapshot() {
        notice!("Current BGSAVE has socket target. Waiting for next BGSAVE for SYNC");
    } else if core.env.config().replication.repl_diskless_sync
        && marks
        && core.env.config().replication.repl_diskless_sync_delay > 0
    {
        notice!("Delay next BGSAVE for diskless SYNC");
    } else {
        core.replication.request_full_sync();
    }
}

/// REPLCONF option value [option value ...]
pub fn replconf(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let args = call.args;
    if args.len().is_multiple_of(2) {
        return Err(error::SYNTAX);
    }
    let now_ms = core.env.now_ms();
    for at in (1..args.len()).step_by(2) {
        let (option, value) = (args[at].to_ascii_lowercase(), args[at + 1]);
        match &option[..] {
            b"ack" => {
                acknowledge(core, call, at);
                return Ok(());
            }
            // Only a master sends GETACK, and the stream of a master is executed in `replication::apply`, not
            // here.
            b"getack" => return Ok(()),
            option => {
                let replica = core.replication.replicas.entry_of(call.client, now_ms);
                configure(replica, option, value)?;
            }
        }
    }
    call.client.reply.ok();
    Ok(())
}

/// REPLCONF ACK offset [FACK offset]
fn acknowledge(core: &mut Core, call: &mut Call<'_>, at: usize) {
    if call.client.role != Role::Replica {
        return;
    }
    let args = call.args;
    let offset =
        |at: usize| args.get(at).and_then(|text| parse_integer(text)).and_then(|n| u64::try_from(n).ok());
    let Some(acked) = offset(at + 1) else { return };
    let now_ms = core.env.now_ms();
    let Some(replica) = core.replication.replicas.get(call.client.index) else { return };
    let synced = if args.is(at + 2, "fack") { offset(at + 3).unwrap_or(0) } else { 0 };
    if replica.acknowledge(acked, synced, now_ms) {
        notice!("Synchronization with replica {} succeeded", replica.name());
        core.count_good_replicas();
    }
    core.answer_waits();
}

fn flag(value: &[u8]) -> Result<bool, Error> {
    match parse_integer(value) {
        Some(0) => Ok(false),
        Some(1) => Ok(true),
        Some(_) => Err(Error::new("ERR value is out of range, must be between 0 and 1")),
        None => Err(error::NOT_INTEGER),
    }
}

fn configure(replica: &mut Replica, option: &[u8], value: &[u8]) -> Result<(), Error> {
    match option {
        b"listening-port" => {
            replica.port = parse_integer(value).ok_or(error::NOT_INTEGER)? as u16;
        }
        b"ip-address" if value.len() >= ADDRESS_MAX => {
            let len = value.len();
            return Err(Error::text(format!(
                "ERR REPLCONF ip-address provided by replica instance is too long: {len} bytes"
            )));
        }
        b"ip-address" => replica.ip = String::from_utf8_lossy(value).into_owned(),
        b"capa" if value.eq_ignore_ascii_case(b"eof") => replica.supports_eof_marker = true,
        b"capa" if value.eq_ignore_ascii_case(b"psync2") => replica.supports_new_id = true,
        // This master does not use other capabilities.
        b"capa" => {}
        b"rdb-only" => replica.snapshot_only = flag(value)?,
        b"rdb-filter-only" => replica.filter = filter(value)?,
        b"version" => replica.applies_set_slot = read_version(value)? > LAST_WITHOUT_SET_SLOT,
        _ => {
            let option = String::from_utf8_lossy(option);
            return Err(Error::text(format!("ERR Unrecognized REPLCONF option: {option}")));
        }
    }
    Ok(())
}

fn filter(value: &[u8]) -> Result<Filter, Error> {
    let words = split_line(value).ok_or(Error::new("ERR Missing rdb-filter-only values"))?;
    let mut filter = Filter { no_keys: true, no_functions: true };
    for word in words {
        if !word.eq_ignore_ascii_case(b"functions") {
            let word = String::from_utf8_lossy(&word);
            return Err(Error::text(format!("ERR Unsupported rdb-filter-only option: {word}")));
        }
        filter.no_functions = false;
    }
    Ok(filter)
}

/// `major.minor.patch`
fn read_version(value: &[u8]) -> Result<[u8; 3], Error> {
    let text = String::from_utf8_lossy(value);
    let numbers: Result<Vec<u8>, _> = text.split('.').map(str::parse).collect();
    let version = numbers.ok().and_then(|numbers| numbers.try_into().ok());
    version.ok_or_else(|| Error::text(format!("ERR Unrecognized version format: {text}")))
}

/// ROLE
pub fn role(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let replication = &core.replication;
    let offset = replication.offset() as i64;
    let source =
        core.env.process().import.source().clone().filter(|_| call.client.origin() == Origin::Ingress);
    let source = source.map(|source| (source.host, source.port, source.link.name(), source.offset as i64));
    let upstream = replication
        .upstream
        .as_ref()
        .map(|upstream| (upstream.host.clone(), upstream.port, upstream.state(), offset));
    let reply = &mut call.client.reply;
    if let Some((host, port, state, offset)) = source.or(upstream) {
        reply.array(5);
        reply.bulk(b"slave");
        reply.bulk(host.as_bytes());
        reply.integer(i64::from(port));
        reply.bulk(state.as_bytes());
        reply.integer(if state == "connected" { offset } else { -1 });
        return Ok(());
    }
    let online: Vec<&Replica> = replication.replicas.iter().filter(|replica| replica.is_online()).collect();
    reply.array(3);
    reply.bulk(b"master");
    reply.integer(offset);
    reply.array(online.len());
    for replica in online {
        reply.array(3);
        reply.bulk(replica.ip.as_bytes());
        reply.bulk_integer(i64::from(replica.port));
        reply.bulk_integer(replica.acked() as i64);
    }
    Ok(())
}

/// WAIT replicas timeout: replies how many replicas have processed all writes of this client.
pub fn wait(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    if core.replication.is_replica() {
        return Err(WAIT_ON_REPLICA);
    }
    let replicas = call.args.integer(1)?;
    let timeout_ms = timeout_ms(call, 2)?;
    wait_for(core, call, usize::try_from(replicas).unwrap_or(0), WaitKind::Acked, timeout_ms);
    Ok(())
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
    let timeout_ms = timeout_ms(call, 3)?;
    if core.replication.is_replica() {
        return Err(WAITAOF_ON_REPLICA);
    }
    if local > 0 && !core.env.config().persistence.appendonly {
        return Err(WAITAOF_WITHOUT_LOG);
    }
    wait_for(core, call, replicas, WaitKind::Synced { local: local == 1 }, timeout_ms);
    Ok(())
}

/// Replies at once if enough replicas have the client's writes, otherwise blocks the client. A write of an ingress
/// client may have come to this core through any other, or with its slot, so it waits for all writes of this core so far.
fn wait_for(core: &mut Core, call: &mut Call<'_>, replicas: usize, then: WaitKind, timeout_ms: u64) {
    let own = (core.session(call.client), None);
    let (session, reply_seq) = call.part.map_or(own, |(session, reply_seq)| (session, Some(reply_seq)));
    let offset = match call.client.is_internal() || call.client.origin() == Origin::Ingress {
        true => core.replication.offset(),
        false => call.client.write_offset,
    };
    let deadline_ms = (timeout_ms > 0).then(|| core.env.now_ms().saturating_add(timeout_ms));
    let wait = Wait { session, reply_seq, offset, replicas, deadline_ms, kind: then };
    let reached = core.reached(&wait);
    // Nothing may block inside a transaction or a script.
    if reached.satisfies(&wait) || core.in_batch() {
        return reached.write(&wait.kind, &mut call.client.reply);
    }
    core.begin_wait(wait);
    call.client.blocked = call.part.is_none();
}

/// Parses argument `index` as a timeout in milliseconds; 0 means no limit.
fn timeout_ms(call: &Call<'_>, index: usize) -> Result<u64, Error> {
    let not_integer = Error::new("ERR timeout is not an integer or out of range");
    let timeout = parse_integer(call.args[index]).ok_or(not_integer)?;
    u64::try_from(timeout).map_err(|_| Error::new("ERR timeout is negative"))
}
