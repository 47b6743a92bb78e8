//! SYNC, PSYNC, REPLCONF, ROLE, WAIT and WAITAOF; also REPLICAOF and FAILOVER, which a cluster node refuses.

use base::probe::{self, Mark};
use cluster::Cluster;
use commands::{CommandResult, Error, Origin, error};
use replication::FullSyncReason;
use resp::{parse_integer, split_line};
use runtime::log::{notice, warning};

use crate::client::call::Call;
use crate::coordinator::HasCoordinator;
use crate::ingress::import::source::SourceLink;
use crate::mesh::Mesh;
use crate::process::env::{Env, HasEnv};
use crate::propagation::Propagate;
use crate::replication::replicas::{Filter, Replica, ReplicaState};
use crate::replication::waits::{HasWaiter, WaitHost, WaitKind, answer_waits};
use crate::replication::{HasReplication, Replication};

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

view! {
    /// Answers the handshake and the acknowledgements of replicas.
    pub struct SyncAcceptor<'a> {
        env: &'a Env,
        mesh: &'a Mesh,
        cluster: &'a Cluster,
        replication: &'a mut Replication,
    }
    pub trait HasSyncAcceptor { fn sync_acceptor(&mut self); }
}

/// What REPLICAOF needs from the ingress.
pub trait ReplicaofHost: HasEnv + HasCoordinator {
    /// Has the process follow the standalone server at `address`, or none.
    fn follow_standalone(&mut self, address: Option<(String, u16)>) -> CommandResult;
}

/// REPLICAOF host port | NO ONE: on the ingress only. A node of a cluster is told CLUSTER REPLICATE instead.
pub fn replicaof(host: &mut impl ReplicaofHost, call: &mut Call<'_>) -> CommandResult {
    if !host.coordinator().is_open() {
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
    let linked =
        host.env().process().import().source().clone().filter(|source| source.link != SourceLink::Down);
    if linked.is_some_and(|source| address == Some((source.host, source.port))) {
        call.client.reply_mut().simple("OK Already connected to specified master");
        return Ok(());
    }
    host.follow_standalone(address)?;
    call.client.reply_mut().ok();
    Ok(())
}

/// FAILOVER: refused. In a cluster, CLUSTER FAILOVER is sent to the replica instead.
pub fn failover(_call: &mut Call<'_>) -> CommandResult {
    Err(NO_FAILOVER)
}

/// SYNC
pub fn sync(host: &mut (impl HasSyncAcceptor + Propagate), call: &mut Call<'_>) -> CommandResult {
    if call.client.is_replica() {
        return Ok(());
    }
    host.sync_acceptor().check_sync(call)?;
    begin_full_sync(host, call, false);
    Ok(())
}

/// PSYNC id offset
pub fn psync(host: &mut (impl HasSyncAcceptor + Propagate), call: &mut Call<'_>) -> CommandResult {
    if call.client.is_replica() {
        return Ok(());
    }
    let mut acceptor = host.sync_acceptor();
    acceptor.check_sync(call)?;
    let (id, wanted) = (call.args[1], parse_integer(call.args[2]));
    let Some(wanted) = wanted else {
        warning!("Replica {} asks for synchronization but with a wrong offset", call.client.peer());
        return Err(error::NOT_INTEGER);
    };
    let replication = &acceptor.replication;
    match replication.history.resume_offset(replication.backlog.as_ref(), id, wanted) {
        Ok(cursor) => {
            probe::mark(Mark::PartialResyncSucceeds);
            acceptor.continue_stream(call, cursor);
            Ok(())
        }
        Err(refusal) => {
            probe::mark(Mark::PartialResyncFails);
            acceptor.log_refusal(call, &refusal, id, wanted);
            acceptor.replication.sync_counts.partial_err += u64::from(refusal != FullSyncReason::Requested);
            begin_full_sync(host, call, true);
            Ok(())
        }
    }
}

/// Lets the client wait for a snapshot. `acknowledges`: it sent PSYNC.
fn begin_full_sync(host: &mut (impl HasSyncAcceptor + Propagate), call: &mut Call<'_>, acknowledges: bool) {
    let SyncAcceptor { env, replication, .. } = host.sync_acceptor();
    replication.sync_counts.full += 1;
    let now_ms = env.now_ms();
    let replica = replication.replicas.entry_of(call.client, now_ms);
    replica.stage = ReplicaState::Waiting(now_ms);
    replica.acknowledges = acknowledges;
    let marks = replica.supports_eof_marker;
    call.client.become_replica();
    replication.ensure_backlog();
    if env.config().replication.repl_disable_tcp_nodelay {
        call.client.set_nodelay(false);
    }
    if replication.is_sending_snapshot() {
        notice!("Current BGSAVE has socket target. Waiting for next BGSAVE for SYNC");
    } else if env.config().replication.repl_diskless_sync
        && marks
        && env.config().replication.repl_diskless_sync_delay > 0
    {
        notice!("Delay next BGSAVE for diskless SYNC");
    } else {
        replication.full_sync.request_now();
    }
    // The backlog may be new, and must get every write from now on.
    host.update_recording();
}

impl SyncAcceptor<'_> {
    fn check_sync(&mut self, call: &mut Call<'_>) -> CommandResult {
        // Each core has all functions, but only its own keys.
        let known = self.replication.replicas.get(call.client.index());
        let wants_keys = !known.is_some_and(|replica| replica.filter.no_keys && replica.snapshot_only);
        if wants_keys && call.client.origin() == Origin::Ingress && self.mesh.cores() > 1 {
            return Err(ONE_CORE_ONLY);
        }
        if self.replication.upstream.as_ref().is_some_and(|upstream| !upstream.is_up()) {
            return Err(NO_MASTER_LINK);
        }
        if self.cluster.may_be_stale() {
            return Err(MAY_BE_STALE);
        }
        if call.client.unsent() > 0 {
            return Err(PENDING_OUTPUT);
        }
        let now_ms = self.env.now_ms();
        let replica = self.replication.replicas.entry_of(call.client, now_ms);
        if replica.filter != Filter::default() && !replica.supports_eof_marker {
            return Err(FILTER_NEEDS_EOF);
        }
        notice!("Replica {} asks for synchronization", replica.name());
        Ok(())
    }

    fn log_refusal(&self, call: &Call<'_>, refusal: &FullSyncReason, id: &[u8], wanted: i64) {
        let (history, offset) = (&self.replication.history, self.replication.offset());
        let second = self.replication.second_id();
        let peer = call.client.peer();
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
    fn continue_stream(&mut self, call: &mut Call<'_>, cursor: u64) {
        let (now_ms, id) = (self.env.now_ms(), self.replication.history.id);
        let behind = self.replication.offset() - cursor;
        let replica = self.replication.replicas.entry_of(call.client, now_ms);
        replica.stage = ReplicaState::Online;
        replica.acknowledges = true;
        replica.cursor = cursor;
        replica.note_seen(now_ms);
        let (name, from) = (replica.name(), cursor + 1);
        call.client.reply_mut().raw(
            if replica.supports_new_id { format!("+CONTINUE {id}\r\n") } else { "+CONTINUE\r\n".into() }
                .as_bytes(),
        );
        call.client.become_replica();
        self.replication.sync_counts.partial_ok += 1;
        notice!(
            "Partial resynchronization request from {name} accepted. Sending {behind} bytes of backlog starting from offset \
         {from}."
        );
    }

    /// REPLCONF ACK offset [FACK offset]. Returns whether it was a valid acknowledgement of a replica.
    fn acknowledge(&mut self, call: &Call<'_>, at: usize) -> bool {
        if !call.client.is_replica() {
            return false;
        }
        let args = call.args;
        let offset =
            |at: usize| args.get(at).and_then(|text| parse_integer(text)).and_then(|n| u64::try_from(n).ok());
        let Some(acked) = offset(at + 1) else { return false };
        let now_ms = self.env.now_ms();
        let Some(replica) = self.replication.replicas.get(call.client.index()) else { return false };
        let synced = if args.is(at + 2, "fack") { offset(at + 3).unwrap_or(0) } else { 0 };
        if replica.acknowledge(acked, synced, now_ms) {
            notice!("Synchronization with replica {} succeeded", replica.name());
            self.replication.count_good_replicas(self.env);
        }
        true
    }
}

/// REPLCONF option value [option value ...]
pub fn replconf(host: &mut (impl HasSyncAcceptor + WaitHost), call: &mut Call<'_>) -> CommandResult {
    let args = call.args;
    if args.len().is_multiple_of(2) {
        return Err(error::SYNTAX);
    }
    for at in (1..args.len()).step_by(2) {
        let (option, value) = (args[at].to_ascii_lowercase(), args[at + 1]);
        match &option[..] {
            b"ack" => {
                if host.sync_acceptor().acknowledge(call, at) {
                    answer_waits(host);
                }
                return Ok(());
            }
            // Only a master sends GETACK, and the stream of a master is executed in `replication::apply`, not
            // here.
            b"getack" => return Ok(()),
            option => {
                let SyncAcceptor { env, replication, .. } = host.sync_acceptor();
                configure(replication.replicas.entry_of(call.client, env.now_ms()), option, value)?;
            }
        }
    }
    call.client.reply_mut().ok();
    Ok(())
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
pub fn role(host: &(impl HasEnv + HasReplication), call: &mut Call<'_>) -> CommandResult {
    let replication = host.replication();
    let offset = replication.offset() as i64;
    let source =
        host.env().process().import().source().clone().filter(|_| call.client.origin() == Origin::Ingress);
    let source = source.map(|source| (source.host, source.port, source.link.name(), source.offset as i64));
    let upstream = replication
        .upstream
        .as_ref()
        .map(|upstream| (upstream.host.clone(), upstream.port, upstream.state(), offset));
    let reply = call.client.reply_mut();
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
pub fn wait(host: &mut (impl HasReplication + HasWaiter + Propagate), call: &mut Call<'_>) -> CommandResult {
    if host.replication().is_replica() {
        return Err(WAIT_ON_REPLICA);
    }
    let replicas = call.args.integer(1)?;
    let timeout_ms = timeout_ms(call, 2)?;
    wait_for(host, call, usize::try_from(replicas).unwrap_or(0), WaitKind::Acked, timeout_ms);
    Ok(())
}

/// WAITAOF local replicas timeout: replies whether the writes of this client are synced to the local append-only file,
/// and on how many replicas.
pub fn waitaof(
    host: &mut (impl HasEnv + HasReplication + HasWaiter + Propagate),
    call: &mut Call<'_>,
) -> CommandResult {
    let local = call.args.integer(1)?;
    if !(0..=1).contains(&local) {
        return Err(LOCAL_OUT_OF_RANGE);
    }
    let replicas = call.args.integer(2)?;
    let replicas = usize::try_from(replicas).map_err(|_| error::NOT_POSITIVE)?;
    let timeout_ms = timeout_ms(call, 3)?;
    if host.replication().is_replica() {
        return Err(WAITAOF_ON_REPLICA);
    }
    if local > 0 && !host.env().config().persistence.appendonly {
        return Err(WAITAOF_WITHOUT_LOG);
    }
    wait_for(host, call, replicas, WaitKind::Synced { local: local == 1 }, timeout_ms);
    Ok(())
}

/// Waits for replicas, except inside a transaction or a script, where nothing may block.
fn wait_for(
    host: &mut (impl HasWaiter + Propagate),
    call: &mut Call<'_>,
    replicas: usize,
    kind: WaitKind,
    timeout_ms: u64,
) {
    let may_block = !host.in_batch();
    host.replica_waiter().wait_for(call, replicas, kind, timeout_ms, may_block);
}

/// Parses argument `index` as a timeout in milliseconds; 0 means no limit.
fn timeout_ms(call: &Call<'_>, index: usize) -> Result<u64, Error> {
    let not_integer = Error::new("ERR timeout is not an integer or out of range");
    let timeout = parse_integer(call.args[index]).ok_or(not_integer)?;
    u64::try_from(timeout).map_err(|_| Error::new("ERR timeout is negative"))
}
