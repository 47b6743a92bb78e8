//! Answers the handshake of a replica, chooses its stream, and takes its acknowledgements.

use base::NodeId;
use base::probe::{self, Mark};
use commands::{Args, CommandResult, Error, error};
use replication::FullSyncReason;
use resp::{parse_integer, split_line};
use runtime::log::{notice, routine, warning};

use crate::client::connection::Client;
use crate::client::subscriber_rules::STREAM_AND_KEYS;
use crate::coordinator::Cores;
use crate::core::Core;
use crate::process::env::Env;
use crate::replication::limits::replica_output_limit;
use crate::replication::process::is_whole;
use crate::replication::replicas::{
    Filter, KEEPS_FILES, MEMBER_CAPABILITY, NODE_CAPABILITY, PROCESS_CAPABILITY, Readiness, Replica,
    ReplicaState,
};
use crate::replication::{Replication, Scope, Stream};

/// Replicas up to this version do not execute a SETSLOT that their master sends.
const LAST_WITHOUT_SET_SLOT: [u8; 3] = [7, 2, u8::MAX];

/// Replicas of all kinds try again after an error that begins like this.
const MAY_BE_STALE: Error = Error::new("LOADING Can't SYNC while a replica may have newer data");

const NO_MASTER_LINK: Error = Error::new("NOMASTERLINK Can't SYNC while not connected with my master");

const NOT_LEADING: Error = Error::new("NOMASTERLINK Can't SYNC while not the master of the group");
const REMOVED: Error = Error::new("NOMASTERLINK Can't SYNC with a member that was removed from the group");
const PENDING_OUTPUT: Error = Error::new("ERR SYNC and PSYNC are invalid with pending output");

const FILTER_NEEDS_EOF: Error = Error::new("ERR Filtered replica requires EOF capability");

/// Maximum length of the address that a replica announces, in bytes.
const ADDRESS_MAX: usize = 256;

const FAILING_OVER: Error = Error::new("NOMASTERLINK Can't SYNC while failing over");

/// The keys of one core would replace those of all.
const OWN_PROCESS: Error = Error::new("NOMASTERLINK Can't SYNC with a port of the same process");

/// The member would take the keys of one core for all.
const NOT_INGRESS: Error = Error::new("NOMASTERLINK A member of the group must SYNC with the ingress");

const NOT_WHOLE: Error = Error::new(
    "ERR SYNC and PSYNC on the ingress need a process whose cores are masters and serve all slots. In a cluster, use \
     the port of each core",
);

impl Replication {
    /// An option of REPLCONF, from a client that has not asked for data yet.
    pub(super) fn configure_replica(
        &mut self,
        env: &Env,
        client: &Client,
        option: &[u8],
        value: &[u8],
    ) -> CommandResult {
        let replica = self.stream.replicas.entry_of(client, env.steady_ms());
        replica.is_own_process |= option == b"capa" && value == env.process().run_id().as_bytes();
        configure(replica, option, value)
    }

    fn prepare_full_sync(&mut self, env: &Env, scope: Scope, client: &Client, can_wait: bool) {
        let config = &env.config().replication;
        // That of the process begins with the snapshot, when all cores are held.
        if scope == Scope::Core {
            self.stream.ensure_backlog();
        }
        if config.repl_disable_tcp_nodelay {
            client.set_nodelay(false);
        }
        if self.is_sending_snapshot() {
            routine!("Current BGSAVE has socket target. Waiting for next BGSAVE for SYNC");
        } else if config.repl_diskless_sync && can_wait && config.repl_diskless_sync_delay > 0 {
            routine!("Delay next BGSAVE for diskless SYNC");
        } else {
            self.full_sync.is_requested = true;
        }
    }
}

/// SYNC, or PSYNC with the replication ID and the offset that the client `resumes` from.
pub(super) fn accept_replica(
    core: &mut Core,
    client: &mut Client,
    resumes: Option<(&[u8], &[u8])>,
) -> CommandResult {
    let now_ms = core.env.steady_ms();
    let mut replica = core.replication.stream.replicas.entry_of(client, now_ms).clone();
    let scope = choose_stream(core, client, &replica)?;
    if client.unsent() > 0 {
        return Err(PENDING_OUTPUT);
    }
    if replica.filter != Filter::default() && !replica.supports_eof_marker {
        return Err(FILTER_NEEDS_EOF);
    }
    routine!("Replica {} asks for synchronization", replica.name());
    let resumes = resumes.map(|(id, wanted)| Some((id, parse_integer(wanted)?)));
    if resumes == Some(None) {
        warning!("Replica {} asks for synchronization but with a wrong offset", client.peer());
        return Err(error::NOT_INTEGER);
    }
    core.replication.stream.replicas.take(replica.core, replica.index);
    (replica.stage, replica.acknowledges) = (ReplicaState::Waiting(now_ms), resumes.is_some());
    replica.note_seen(now_ms);
    let can_wait = replica.supports_eof_marker && !replica.snapshot_only;
    client.become_replica();
    let limit = replica_output_limit(core.env.config()).hard_bytes;
    if !core.replication.change(scope, |stream| stream.add_replica(client, replica, resumes.flatten(), limit))
    {
        core.replication.prepare_full_sync(&core.env, scope, client, can_wait);
    }
    core.replication.count_good_replicas(&core.env);
    Ok(())
}

/// The stream for `client`, if that takes replicas now.
fn choose_stream(core: &Core, client: &Client, replica: &Replica) -> Result<Scope, Error> {
    if replica.is_own_process {
        return Err(OWN_PROCESS);
    }
    if !core.group.may_feed(replica.is_member) {
        return Err(NOT_LEADING);
    }
    if replica.node.is_some_and(|node| core.group.has_removed(node)) {
        return Err(REMOVED);
    }
    if replica.is_member && !client.is_ingress() {
        return Err(NOT_INGRESS);
    }
    // Each core has all functions, but only its own keys.
    let wants_all = client.is_ingress() && !(replica.filter.no_keys && replica.snapshot_only);
    if wants_all && is_whole(&core.cluster) {
        let refusal = core.replication.process.with(|shared| match &shared.source {
            // The handover of a group waits for its successor to connect.
            _ if shared.failover.is_some() && !replica.is_member => Some(FAILING_OVER),
            Some(source) if !source.master.link.is_up() => Some(NO_MASTER_LINK),
            _ => None,
        });
        return refusal
            .or(core.cluster.may_be_stale().then_some(MAY_BE_STALE))
            .map_or(Ok(Scope::Process), Err);
    }
    // The cores of a process that follows a master are masters themselves, but their keys are only as good as its link.
    let is_cut_off =
        || core.replication.process.with(|shared| shared.master()).is_some_and(|it| !it.link.is_up());
    match &core.replication.upstream {
        _ if wants_all && core.mesh.cores() > 1 => Err(NOT_WHOLE),
        Some(upstream) if !upstream.is_up() => Err(NO_MASTER_LINK),
        _ if replica.snapshot_only && is_cut_off() => Err(NO_MASTER_LINK),
        _ if core.cluster.may_be_stale() => Err(MAY_BE_STALE),
        _ => Ok(Scope::Core),
    }
}

/// REPLCONF from a `client` that has asked for data.
pub(super) fn hear_replica(core: &mut Core, client: &Client, args: &Args<'_>) -> CommandResult {
    let (scope, now_ms) = (core.replication.scope_of(client.index()), core.env.steady_ms());
    if core.replication.change(scope, |stream| stream.run_request(client.id(), args, now_ms))? {
        core.replication.count_good_replicas(&core.env);
    }
    core.replication.report_synchronized(Scope::Core, &mut core.cluster, core.env.bus_now());
    if scope == Scope::Process {
        let process = &core.replication.process;
        let waiting = process.with(|shared| Cores::from_iter(shared.take_waiting_cores(core.env.bus_now())));
        let others = waiting.into_iter().filter(|other| *other != core.env.index());
        others.for_each(|other| process.tell(core.env.process(), other));
    }
    Ok(())
}

impl Stream {
    /// Runs a request of the replica whose client has this `id`. Returns whether that has loaded its snapshot just now.
    ///
    /// # Errors
    /// The request has a reply, which would become part of the stream.
    pub(super) fn run_request(&mut self, id: u64, args: &Args<'_>, now_ms: u64) -> Result<bool, Error> {
        let is_repeated = args.is(0, "sync") || args.is(0, "psync");
        let Some(replica) = self.replicas.with_id(id).filter(|_| !is_repeated) else { return Ok(false) };
        if !args.is(0, "replconf") {
            return Err(STREAM_AND_KEYS);
        }
        let (options, end) = split_options(args)?;
        options.chunks(2).try_for_each(|pair| configure(replica, &pair[0].to_ascii_lowercase(), pair[1]))?;
        // ACK offset [FACK offset] [SYNCHRONOUS 1 | AWAITS-AOF 1]
        let offset = |at: usize, name| {
            let text = end.get(at + 1).filter(|_| end.is(at, name))?;
            u64::try_from(parse_integer(text)?).ok()
        };
        let Some(acked) = offset(0, "ack") else { return Ok(false) };
        if !replica.has_acknowledged() {
            self.overruled.exempt(replica);
        }
        replica.readiness = Readiness::of_option(end[end.len() - 2]);
        let has_loaded = replica.acknowledge(acked, offset(2, "fack"), now_ms);
        if has_loaded {
            notice!("Synchronization with replica {} succeeded", replica.name());
        }
        Ok(has_loaded)
    }

    /// Adds a replica that waits for a snapshot, unless the stream continues where it `resumes`. Returns whether it does.
    fn add_replica(
        &mut self,
        client: &mut Client,
        mut replica: Replica,
        resumes: Option<(&[u8], i64)>,
        output_limit: u64,
    ) -> bool {
        let cursor = resumes.and_then(|(id, wanted)| {
            // The backlog can be a block longer than the limit, for which the replica would be dropped again and again.
            let fits = |cursor: u64| output_limit == 0 || self.offset() - cursor < output_limit;
            let cursor = self.history.resume_offset(self.backlog.as_ref(), id, wanted);
            let cursor =
                cursor.and_then(|cursor| fits(cursor).then_some(cursor).ok_or(FullSyncReason::NotInBacklog));
            let refuse = |refusal| {
                probe::mark(Mark::PartialResyncFails);
                self.log_refusal(client.peer(), &refusal, id, wanted);
                self.sync_counts.partial_err += u64::from(refusal != FullSyncReason::Requested);
            };
            cursor.map_err(refuse).ok()
        });
        if let Some(cursor) = cursor {
            probe::mark(Mark::PartialResyncSucceeds);
            (replica.stage, replica.cursor) = (ReplicaState::Online, cursor);
            let id = if replica.supports_new_id { format!(" {}", self.history.id) } else { String::new() };
            client.reply_mut().raw(format!("+CONTINUE{id}\r\n").as_bytes());
            self.sync_counts.partial_ok += 1;
            let (name, behind, from) = (replica.name(), self.offset() - cursor, cursor + 1);
            notice!(
                "Partial resynchronization request from {name} accepted. Sending {behind} bytes of backlog starting from \
                 offset {from}."
            );
        }
        self.sync_counts.full += u64::from(cursor.is_none());
        self.replicas.add(replica);
        cursor.is_some()
    }

    fn log_refusal(&self, peer: &str, refusal: &FullSyncReason, id: &[u8], wanted: i64) {
        let (history, offset) = (&self.history, self.offset());
        let second = self.second_id();
        let asked = String::from_utf8_lossy(id);
        match refusal {
            FullSyncReason::Requested => routine!("Full resync requested by replica {peer}"),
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
}

/// The arguments of REPLCONF up to ACK or GETACK, and those from there on. Only a master sends GETACK, and its stream runs in
/// `replication::apply`.
pub(super) fn split_options<'a>(args: &'a Args<'a>) -> Result<(&'a [&'a [u8]], Args<'a>), Error> {
    if args.len().is_multiple_of(2) {
        return Err(error::SYNTAX);
    }
    let end = (1..args.len()).step_by(2).find(|at| args.is(*at, "ack") || args.is(*at, "getack"));
    let (options, rest) = args.split_at(end.unwrap_or(args.len()));
    Ok((&options[1..], Args::new(rest)))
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
        b"capa" if value == KEEPS_FILES.as_bytes() => replica.keeps_files = true,
        b"capa" if let Some(id) = value.strip_prefix(PROCESS_CAPABILITY.as_bytes()) => {
            replica.process = NodeId::from_bytes(id).ok();
        }
        b"capa" if let Some(id) = value.strip_prefix(NODE_CAPABILITY.as_bytes()) => {
            replica.node = NodeId::from_bytes(id).ok();
        }
        b"capa" if let Some(id) = value.strip_prefix(MEMBER_CAPABILITY.as_bytes()) => {
            (replica.node, replica.is_member) = (NodeId::from_bytes(id).ok(), true);
        }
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
