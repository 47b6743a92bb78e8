//! Applies the master's stream on a replica.
//!
//! The master's commands always run: without password, redirects, limits or pauses, and without replies. A key exists
//! until the master deletes it, even if it has expired. The bytes of commands that ran are appended to this node's own
//! stream unchanged. So its replicas, and this node itself after a promotion, continue the same stream.
//!
//! The replication offset is the end of the last command that ran. A transaction counts as one command: if the link
//! breaks before EXEC, none of it ran, and the stream resumes before its MULTI.

use commands::table::{CommandRef, Run, ServerCommand, WRITE};
use commands::{Args, ExpiredKeys};
use config::PropagationError;
use resp::Limits;
use runtime::log::{notice, warning};
use smallvec::SmallVec;

use crate::client::connection::{Client, Closing};
use crate::client::exec_context::ExecContext;
use crate::client::input::{Input, Next};
use crate::client::transaction::Queued;
use crate::cluster_node::route;
use crate::cluster_node::route::KeySlots;
use crate::core::Core;
use crate::process::fatal;
use crate::propagation::batch::is_empty_hdel;
use crate::replication::upstream::Link;
use resp::Reply;

/// The master's own limits have already been applied, so this node sets none.
const LIMITS: Limits = Limits { bulk_max: i64::MAX, authenticated: true };

/// The part of the master's stream that is not applied yet.
#[derive(Default)]
pub struct Inbound {
    /// What is not parsed yet.
    pub input: Input,
    /// The commands of a transaction whose EXEC has not arrived.
    pub queue: Option<Vec<Queued>>,
    /// That transaction as it was sent.
    pub queued_bytes: Reply,
    /// The master asked for an acknowledgement.
    pub ack_asked: bool,
}

impl Inbound {
    /// The number of bytes received and not applied.
    pub fn len(&self) -> usize {
        self.queued_bytes.len() + self.input.len()
    }
}

/// Whether a command failed for an option, a type or a database that this server lacks, and not for the state of a key.
fn is_not_understood(command: CommandRef, error: &commands::Error) -> bool {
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

impl Core {
    /// Applies the bytes that `client`, the master, sent. While a script is suspended they are only kept: neither its
    /// keys nor its code may change under it.
    #[deprecated = "cluster: use crate::replication::receive_stream(core, client, data), from core/, exec/ or an up-call in your core/hosts file"]
    pub fn receive_stream(&mut self, client: &mut Client, data: &[u8]) {
        client.active_ms = self.env.now_ms();
        client.bytes_in += data.len() as u64;
        self.telemetry.stats.net_input_bytes += data.len() as u64;
        self.telemetry.stats.net_repl_input_bytes += data.len() as u64;
        let now = self.env.bus_now();
        if let Some(upstream) = &mut self.replication.upstream {
            upstream.heard_ms = now;
        }
        let mut inbound = std::mem::take(&mut self.replication.inbound);
        let mut input = std::mem::take(&mut inbound.input);
        input.append(data);
        self.run_stream(client, &mut inbound, &mut input);
        if !input.is_empty() {
            inbound.input = input;
        }
        let ack_asked = std::mem::take(&mut inbound.ack_asked);
        if client.closing == Closing::No {
            self.replication.inbound = inbound;
        }
        if ack_asked || client.closing == Closing::AfterReply {
            self.send_ack(client);
        }
        self.serve_blocked();
        if self.cluster.is_failing_over() {
            // The master's clients wait until this replica has caught up.
            self.cluster.stream_processed(self.replication_facts(), now);
            self.scheduler.has_background_work |= self.cluster.has_effects();
        }
    }

    /// Applies what the master sent while a script was suspended.
    #[deprecated = "cluster: use crate::replication::apply_kept_stream(core, ), from core/, exec/ or an up-call in your core/hosts file"]
    pub fn apply_kept_stream(&mut self) {
        let link = self.replication.upstream.as_ref().map(|upstream| upstream.link);
        if let Some(Link::Streaming(index, generation)) = link
            && !self.replication.inbound.input.is_empty()
            && let Some(mut client) = self.clients.table.take(index, generation)
        {
            // It counts even if the master has disconnected since.
            let closing = std::mem::take(&mut client.closing);
            self.receive_stream(&mut client, &[]);
            client.closing = client.closing.max(closing);
            self.clients.table.put(client);
            self.queue_flush(index);
        }
    }

    /// Applies the kept stream before the link ends, since the master may be gone for good. That kills the script.
    #[deprecated = "cluster: use crate::replication::finish_kept_stream(core, ), from core/, exec/ or an up-call in your core/hosts file"]
    pub fn finish_kept_stream(&mut self) {
        while !self.replication.inbound.input.is_empty() && self.scripting.abort() {
            warning!(
                "The link with the primary ends: killing the script that keeps its last writes from being applied."
            );
            self.end_killed_script();
            self.apply_kept_stream();
        }
    }

    /// Runs the complete commands in `input`.
    fn run_stream(&mut self, client: &mut Client, inbound: &mut Inbound, input: &mut Input) {
        let mut prefetched = 0;
        while client.closing == Closing::No && !self.scripting.is_suspended() {
            if prefetched == 0 {
                prefetched = self.prefetch_stream(input.unparsed().unwrap_or_default(), &LIMITS);
            }
            prefetched -= 1;
            match input.next(&LIMITS) {
                Ok(Next::Request) => {
                    let (bytes, parser) = input.request();
                    let words: SmallVec<[&[u8]; 6]> = parser.args(bytes).collect();
                    self.telemetry.slot_stats.begin(inbound.queued_bytes.len() + input.request_len());
                    self.apply_command(client, inbound, &Args::from_parser(&words, parser));
                    if self.is_replication_stopped() {
                        // The offset stays before this command, so WAIT on the master does not count this replica.
                        return client.shut();
                    }
                    self.leave_old_master(client);
                    if inbound.queue.is_none() {
                        self.telemetry.slot_stats.finish_request(0);
                    }
                }
                // An empty line is a keep-alive. It counts as part of the stream.
                Ok(Next::Empty) => {}
                Ok(Next::Incomplete) => return,
                Err(error) => {
                    warning!("Protocol error ({error}) from the master: the link is closed");
                    return client.shut();
                }
            }
            self.continue_stream(inbound, input);
            input.advance();
        }
    }

    /// Appends the request of `input` to this node's own stream; a transaction only when it is complete.
    fn continue_stream(&mut self, inbound: &mut Inbound, input: &Input) {
        if inbound.queue.is_some() {
            return input.each_part(|part| inbound.queued_bytes.append_segment(part));
        }
        let replication = &mut self.replication;
        if !inbound.queued_bytes.is_empty() {
            std::mem::take(&mut inbound.queued_bytes)
                .segments()
                .for_each(|part| replication.feed_stream(part));
        }
        input.each_part(|part| replication.feed_stream(part));
    }

    /// Closes this link if a command made this node follow another master: a SETSLOT that took its master's last slot.
    /// The old master waits for the acknowledgement, so that is still sent.
    fn leave_old_master(&self, client: &mut Client) {
        if self.replication.upstream.as_ref().is_none_or(|upstream| !upstream.is_client(client)) {
            client.closing = Closing::AfterReply;
        }
    }

    fn apply_command(&mut self, client: &mut Client, inbound: &mut Inbound, args: &Args<'_>) {
        let command = match CommandRef::resolve_trusted(args) {
            Ok(command) => command,
            Err(_) if is_empty_hdel(args) => return,
            Err(error) => {
                self.log_apply_error(args, &error);
                return self.stop_replication(args[0]);
            }
        };
        match (command.run, &mut inbound.queue) {
            (Run::Server(ServerCommand::Multi), _) => inbound.queue = Some(Vec::new()),
            (Run::Server(ServerCommand::Exec), queue) => {
                let queue = queue.take().unwrap_or_default();
                self.begin_batch();
                for queued in &queue {
                    self.apply_one(
                        client,
                        queued.command,
                        &Args::from_buffers(&queued.words(), &queued.args),
                    );
                }
                self.end_batch();
            }
            // A master tells its replicas how its imports go on. Their keys come, and go again, by other commands.
            (Run::Server(ServerCommand::ClusterSyncslots), _) => {}
            (_, Some(queue)) => queue.push(Queued::new(command, command.flags, args)),
            (Run::Server(ServerCommand::Replconf), None) => inbound.ack_asked |= args.is(1, "getack"),
            (Run::Server(ServerCommand::Ping), None) => {}
            (_, None) => self.apply_one(client, command, args),
        }
    }

    fn apply_one(&mut self, client: &mut Client, command: CommandRef, args: &Args<'_>) {
        let slot = match route::keys_of(&command, args) {
            KeySlots::None | KeySlots::Across => None,
            KeySlots::In(slot) => Some(slot),
        };
        if command.has(WRITE) {
            self.check_disk();
        }
        client.last_row = Some(command.id);
        client.commands += 1;
        let mark = client.reply.mark();
        client.db = self.replication.master_db;
        let context = ExecContext { may_block: false, ..self.exec_context(client) };
        self.data.settings.expired_keys = ExpiredKeys::Keep;
        let outcome = self.call_once(client, command, args, slot, context);
        self.data.settings.expired_keys = ExpiredKeys::Hide;
        self.replication.master_db = client.db;
        client.reply.truncate(mark);
        if let Err(error) = outcome {
            self.log_apply_error(args, &error);
            if is_not_understood(command, &error) {
                self.stop_replication(args[0]);
            }
        }
    }

    /// Logs a command that ran on the master and fails here: the data of the two may now differ. Ends the process
    /// unless `propagation-error-behavior` is `ignore`.
    fn log_apply_error(&self, args: &Args<'_>, error: &commands::Error) {
        let command = String::from_utf8_lossy(args[0]);
        warning!(
            "== CRITICAL == This replica is sending an error to its primary: '{error}' after processing the command \
             '{command}'"
        );
        if self.env.config().replication.propagation_error_behavior != PropagationError::Ignore {
            fatal(&format!(
                "This replica panicked sending an error to its primary after processing the command '{command}'"
            ));
        }
    }

    /// Ends the process if it cannot write to disk, unless configured otherwise: a replica must not acknowledge data
    /// that it does not store.
    fn check_disk(&mut self) {
        if self.aof_error().is_none() && !self.save_error_blocks_writes() {
            return;
        }
        if !self.env.config().replication.replica_ignore_disk_write_errors {
            fatal("Replica was unable to write command to disk.");
        }
        if self.replication.is_disk_warning_due(self.env.now_ms()) {
            warning!("Replica is applying a command even though it is unable to write to disk.");
        }
    }

    /// Sends the master this node's offset, and the offset up to which its append-only file is fsynced.
    pub fn send_ack(&mut self, client: &mut Client) {
        let offset = self.replication.offset().to_string();
        let synced = self.aof_synced_offset().map(|offset| offset.to_string());
        let mut words = vec!["REPLCONF", "ACK", &offset];
        words.extend(synced.iter().flat_map(|synced| ["FACK", synced]));
        client.reply.array(words.len());
        words.iter().for_each(|word| client.reply.bulk(word.as_bytes()));
    }

    /// Handles the loss of the master's connection. Commands received in part are discarded.
    pub fn master_lost(&mut self, client: &Client) {
        self.replication.inbound = Inbound::default();
        let current = self.replication.upstream.as_ref().is_some_and(|upstream| upstream.is_client(client));
        if current {
            notice!("Connection with primary lost.");
            self.reconnect();
        }
    }
}
