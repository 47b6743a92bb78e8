//! Applies the master's stream on a replica.
//!
//! The master's commands always run: without password, redirects, limits or pauses, and without replies. A key exists
//! until the master deletes it, even if it has expired. The bytes of commands that ran are appended to this node's own
//! stream unchanged. So its replicas, and this node itself after a promotion, continue the same stream.
//!
//! The replication offset is the end of the last command that ran. A transaction counts as one command: if the link
//! breaks before EXEC, none of it ran, and the stream resumes before its MULTI.

use std::mem;

use base::probe::{self, Mark};
use commands::table::{CommandRef, Run, ServerCommand, WRITE};
use commands::{Args, ExpiredKeys};
use config::PropagationError;
use resp::{Limits, Reply};
use runtime::log::warning;
use smallvec::SmallVec;

use crate::client::connection::{Client, Closing};
use crate::client::exec_context::ExecContext;
use crate::client::input::{Input, Next};
use crate::client::transaction::Queued;
use crate::core::Core;
use crate::migration::handlers::read_establish;
use crate::process::env::Env;
use crate::process::fatal;
use crate::propagation::batch::is_empty_hdel;
use crate::replication::Replication;
use crate::replication::moves::move_note;
use crate::replication::replicas::Readiness;
use crate::replication::upstream::Link;
use crate::route::KeySlots;
use crate::storage::Aof;
use crate::{prefetch, route, scripts};

/// The master's own limits have already been applied, so this node sets none.
const LIMITS: Limits = Limits { bulk_max: i64::MAX, authenticated: true };

/// Minimum interval between warnings about a failing disk, in ms.
const DISK_WARNING_MS: u64 = 10_000;

/// The part of the master's stream that is not applied yet.
#[derive(Default)]
pub struct Inbound {
    /// What is not parsed yet.
    input: Input,
    /// The commands of a transaction whose EXEC has not arrived.
    queue: Option<Vec<Queued>>,
    /// That transaction as it was sent.
    queued_bytes: Reply,
    /// The master asked for an acknowledgement.
    ack_asked: bool,
    /// The link is about to end, so nothing may wait.
    is_ending: bool,
}

impl Inbound {
    /// The number of bytes received and not applied.
    pub fn len(&self) -> usize {
        self.queued_bytes.len() + self.input.len()
    }
}

/// Whether a command failed for an option, a type or a database that this server lacks, and not for the state of a key.
pub fn is_not_understood(command: CommandRef, error: &commands::Error) -> bool {
    const SIGNS: [&str; 9] = [
        "ERR syntax error",
        "ERR wrong number",
        "ERR Unrecognized",
        "ERR Unsupported",
        "ERR Invalid stream ID",
        "ERR numfields",
        "ERR DUMP payload",
        "ERR Bad data format",
        "ERR DB index",
    ];
    matches!(command.run, Run::Server(ServerCommand::Select))
        || SIGNS.iter().any(|sign| error.as_str().starts_with(sign))
}

/// Applies the bytes that `client`, the master, sent. While a script is suspended they are only kept: neither its keys
/// nor its code may change under it. They are also kept while `nodes.conf` is being saved, and from the final save
/// of a shutdown on.
pub fn receive_stream(core: &mut Core, client: &mut Client, data: &[u8]) {
    // That of a former master stays open until its last acknowledgement has left.
    if !core.replication.is_link(client) {
        return;
    }
    client.count_input(data.len(), core.env.steady_ms());
    let now = core.env.bus_now();
    if let Some(upstream) = core.replication.upstream.as_mut().filter(|_| !data.is_empty()) {
        upstream.source.master.heard_ms = now;
    }
    let mut inbound = mem::take(&mut core.replication.inbound);
    let mut input = mem::take(&mut inbound.input);
    input.append(data);
    run_stream(core, client, &mut inbound, &mut input);
    if !input.is_empty() {
        inbound.input = input;
    }
    end_read(core, client, inbound);
    core.serve_blocked();
    report_progress(core);
}

/// Applies what the master sent while a script was suspended, `nodes.conf` was being saved, or a shutdown was tried.
pub fn apply_kept_stream(core: &mut Core) {
    let Core { clients, replication, .. } = core;
    if let Some(Link::Streaming(session)) = replication.upstream.as_ref().map(|upstream| upstream.link())
        && !replication.inbound.input.is_empty()
        && let Some(mut client) = clients.take(session)
    {
        // It counts even if the master has disconnected since.
        let closing = client.reopen();
        receive_stream(core, &mut client, &[]);
        client.close(closing);
        let clients = &mut core.clients;
        clients.put(client);
        clients.queue_flush(session.index);
    }
}

/// Whether the stream waits for a script that cannot be killed, because its request writes on a sibling.
pub fn is_stream_stuck(core: &Core) -> bool {
    !core.replication.inbound.input.is_empty() && core.scripting.is_unkillable()
}

/// Applies the kept stream before the link ends, since the master may be gone for good. That kills the script.
pub fn finish_kept_stream(core: &mut Core) {
    core.replication.inbound.is_ending = true;
    apply_kept_stream(core);
    let reason = "The link with the primary is closing, and its last writes must be applied";
    if !core.replication.inbound.input.is_empty() && scripts::abort_request(core, reason) {
        apply_kept_stream(core);
    }
}

/// Runs the complete commands in `input`.
fn run_stream(core: &mut Core, client: &mut Client, inbound: &mut Inbound, input: &mut Input) {
    if !inbound.is_ending && core.shared.shutdown.delays_stream() {
        return;
    }
    let mut prefetched = 0;
    while client.is_open() && !core.scripting.is_suspended() {
        // The AOF must not get ahead of what `nodes.conf` says about the slots, or a restart could take an emptied one.
        if !core.node.has_saved(client.awaited_save())
            && core.cluster.config().syncs_set_slot
            && !inbound.is_ending
        {
            return;
        }
        if prefetched == 0 {
            prefetched = prefetch::prefetch_stream(
                &core.cluster,
                &core.data,
                input.unparsed().unwrap_or_default(),
                &LIMITS,
            );
        }
        prefetched -= 1;
        match input.next(&LIMITS) {
            Ok(Next::Request) => {
                let (bytes, parser) = input.request();
                let words: SmallVec<&[u8], 6> = parser.args(bytes).collect();
                core.telemetry.begin_request(inbound.queued_bytes.len() + input.request_len());
                apply_command(core, client, inbound, &Args::from_parser(&words, parser));
                if core.replication.is_stopped() {
                    // The offset stays before this command, so WAIT on the master does not count this replica.
                    return client.shut();
                }
                core.replication.leave_old_master(client);
                if inbound.queue.is_none() {
                    core.telemetry.finish_request(0);
                }
            }
            // An empty line is a keep-alive. It counts as part of the stream.
            Ok(Next::Empty) => {}
            Ok(Next::Incomplete) => return,
            Err(error) => {
                warning!("Protocol error from the primary: {error}. Closing the link.");
                return client.shut();
            }
        }
        core.replication.relay(inbound, input);
        input.advance();
    }
    if client.is_open() {
        probe::mark(Mark::ScriptDelaysStream);
    }
}

fn apply_command(core: &mut Core, client: &mut Client, inbound: &mut Inbound, args: &Args<'_>) {
    let command = match CommandRef::resolve_trusted(args) {
        Ok(command) => command,
        Err(_) if is_empty_hdel(args) => return,
        Err(error) => return fail_command(core, args, &error, true),
    };
    match (command.run, &mut inbound.queue) {
        (Run::Server(ServerCommand::Multi), _) => inbound.queue = Some(Vec::new()),
        (Run::Server(ServerCommand::Exec), queue) => {
            let queue = queue.take().unwrap_or_default();
            core.begin_batch();
            for queued in &queue {
                apply_one(core, client, queued.command, &Args::from_buffers(&queued.words(), &queued.args));
            }
            core.end_batch();
        }
        // A master tells its replicas how its imports go on. Their keys come, and go again, by other commands.
        (Run::Server(ServerCommand::ClusterSyncslots), _) => {
            if args.len() == 5 && args.is(2, "conf") && args.is(3, "asm-task") {
                core.cluster.copies_mut().note_task(&String::from_utf8_lossy(args[4]));
            } else if args.is(2, "establish")
                && let Ok((_, _, slots)) = read_establish(args)
            {
                core.cluster.copies_mut().note_import(&slots);
            }
        }
        (_, Some(queue)) => queue.push(Queued::new(command, command.flags, args)),
        (Run::Server(ServerCommand::Replconf), None) => {
            inbound.ack_asked |= args.is(1, "getack");
            if let Some(note) = move_note(args) {
                core.cluster.set_replication(core.replication_facts());
                core.cluster.apply_move_note(&note, core.env.bus_now());
                // This replica may soon have the only copy of the keys.
                core.aof.hurry();
                let before = core.node.last_save();
                core.apply_cluster_effects();
                if core.node.last_save() > before {
                    client.await_save(core.node.last_save());
                }
            }
        }
        (Run::Server(ServerCommand::Ping), None) => {}
        (_, None) => apply_one(core, client, command, args),
    }
}

fn apply_one(core: &mut Core, client: &mut Client, command: CommandRef, args: &Args<'_>) {
    let slot = match route::keys_of(&command, args) {
        KeySlots::None | KeySlots::Across => None,
        KeySlots::In(slot) => Some(slot),
    };
    if let Some(slot) = slot {
        core.cluster.copies_mut().note_command(slot, || core.data.keys().total_in_slot(slot) == 0);
    }
    if command.has(WRITE) {
        check_disk(core);
    }
    client.set_last_command(Some(command));
    client.count_commands(1);
    let mark = client.reply_mut().mark();
    client.select(core.replication.stream.db);
    let context = ExecContext { may_block: false, ..core.exec_context(client) };
    core.data.set_expired_keys(ExpiredKeys::Keep);
    let outcome = core.call_once(client, command, args, slot, context);
    core.data.set_expired_keys(ExpiredKeys::Hide);
    core.replication.stream.db = client.db();
    client.reply_mut().truncate(mark);
    if let Err(error) = outcome {
        fail_command(core, args, &error, is_not_understood(command, &error));
    }
}

/// Keeps what could not be applied yet, and acknowledges the rest if the master waits for that.
fn end_read(core: &mut Core, client: &mut Client, mut inbound: Inbound) {
    let ack_asked = mem::take(&mut inbound.ack_asked);
    if client.is_open() {
        core.replication.inbound = inbound;
    }
    if ack_asked || client.closing() == Closing::AfterReply {
        core.replication.send_ack(&core.env, &core.aof, client);
    }
}

/// Reports the offset during a manual failover: the master's clients wait until this replica has caught up.
pub fn report_progress(core: &mut Core) {
    if core.cluster.is_failing_over() && core.cluster.myself().is_replica() {
        core.cluster.stream_processed(core.replication_facts(), core.env.bus_now());
        if core.cluster.has_effects() {
            core.scheduler.keep_awake();
        }
    }
}

/// Logs a command that ran on the master and fails here: the data of the two may now differ. Replication stops if
/// the command, or its form, `is_unknown`.
fn fail_command(core: &mut Core, args: &Args<'_>, error: &commands::Error, is_unknown: bool) {
    let command = String::from_utf8_lossy(args[0]);
    warning!(
        "== CRITICAL == This replica is sending an error to its primary: '{error}' after processing the command \
         '{command}'"
    );
    panic_if_configured(&core.env, &format!("after processing the command '{command}'"));
    // An in-sync replica must not acknowledge a write that it lacks. SETSLOT is none, and can fail when a role has
    // changed since the master checked it.
    let is_set_slot = args.len() > 1 && args.is(0, "cluster") && args.is(1, "setslot");
    if is_unknown || core.env.config().ringmaster.synchronous_replication && !is_set_slot {
        core.replication.stop(&mut core.clients, args[0]);
        core.cluster.set_replication(core.replication.facts());
    }
}

/// Ends the process unless `propagation-error-behavior` is `ignore`. `cause` says which command of its master has failed.
pub fn panic_if_configured(env: &Env, cause: &str) {
    if env.config().replication.propagation_error_behavior != PropagationError::Ignore {
        fatal(&format!("This replica panicked sending an error to its primary {cause}"));
    }
}

/// Ends the process if it cannot write to disk, unless configured otherwise: a replica must not acknowledge data
/// that it does not store.
fn check_disk(core: &mut Core) {
    if !core.aof.has_error() && !core.saves.blocks_writes(core.env.config()) {
        return;
    }
    if !core.env.config().replication.replica_ignore_disk_write_errors {
        fatal("Replica was unable to write command to disk.");
    }
    if core.env.steady_ms().saturating_sub(core.replication.disk_warned_ms) > DISK_WARNING_MS {
        core.replication.disk_warned_ms = core.env.steady_ms();
        warning!("Replica is applying a command even though it is unable to write to disk.");
    }
}

impl Replication {
    /// Appends the request of `input` to this node's own stream; a transaction only when it is complete.
    fn relay(&mut self, inbound: &mut Inbound, input: &Input) {
        if inbound.queue.is_some() {
            return input.each_part(|part| inbound.queued_bytes.append_segment(part));
        }
        if !inbound.queued_bytes.is_empty() {
            mem::take(&mut inbound.queued_bytes).segments().for_each(|part| self.feed_stream(part));
        }
        input.each_part(|part| self.feed_stream(part));
    }

    /// Closes this link if a command made this node follow another master: a SETSLOT that took its master's last slot.
    /// The old master waits for the acknowledgement, so that is still sent.
    fn leave_old_master(&self, client: &mut Client) {
        if !self.is_link(client) {
            client.close_after_reply();
        }
    }

    /// Sends the master this node's offset, and the offset up to which its append-only file is fsynced.
    pub(super) fn send_ack(&self, env: &Env, aof: &Aof, client: &mut Client) {
        let synced = aof.synced_offset(self.offset());
        let is_synchronous = env.config().ringmaster.synchronous_replication;
        client.reply_mut().raw(&ack_command(env, self.offset(), synced, is_synchronous));
    }
}

/// Tells a master that its stream is applied up to `offset`, and fsynced up to `synced`.
pub fn ack_command(env: &Env, offset: u64, synced: Option<u64>, is_synchronous: bool) -> Vec<u8> {
    let readiness = match synced {
        None if env.config().persistence.appendonly => Readiness::AwaitsAof,
        _ if is_synchronous => Readiness::Synchronous,
        _ => Readiness::Asynchronous,
    };
    let (offset, synced) = (offset.to_string(), synced.map(|synced| synced.to_string()));
    let (mut words, mut bytes) = (vec!["REPLCONF", "ACK", &offset], Vec::with_capacity(128));
    words.extend(synced.iter().flat_map(|synced| ["FACK", synced]));
    words.extend(readiness.option().into_iter().flat_map(|option| [option, "1"]));
    resp::write_command(&mut bytes, words.iter());
    bytes
}
