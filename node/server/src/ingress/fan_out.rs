//! Commands about the whole process, which run on all cores when a client sends them to the ingress.
//!
//! [`merge_of`] decides how the replies of the cores are merged into one. Reports such as INFO are not sent as replies:
//! each core sends its data as a [`CoreReport`], and the merged data is written as one reply.

use base::Slot;
use commands::table::{CommandRef, Run, ServerCommand};
use commands::{Args, CommandResult};
use config::Config;
use resp::{Reply, parse_integer};
use runtime::clock::TscInstant;

use crate::admin::debug;
use crate::admin::report::{CoreReport, ReportRequest, is_report};
use crate::client::connection::Client;
use crate::client::exec_context::ExecContext;
use crate::client::gather::{PartialReply, ReplyMerge};
use crate::client::pending_report::{PendingReport, ReportPart};
use crate::client::reply_queue::ReplyEntry;
use crate::core::Core;
use crate::exec::server_commands;
use crate::ingress::to_bytes;
use crate::mesh::frame::{Kind, Words};
use crate::process::session::SessionId;
use crate::pubsub;
use crate::telemetry::hotkeys;

fn merge_reports(report: &mut ReportPart, part: ReportPart) {
    if let (Some(report), Ok(part)) = (report.downcast_mut::<CoreReport>(), part.downcast::<CoreReport>()) {
        report.merge(*part);
    }
}

/// How to merge the replies of all cores; `None` if the command does not run on all cores.
pub fn merge_of(config: &Config, command: ServerCommand, args: &Args<'_>) -> Option<ReplyMerge> {
    Some(match command {
        ServerCommand::AclLog
        | ServerCommand::ClientPause
        | ServerCommand::ClientUnpause
        | ServerCommand::ClusterFlushslot
        | ServerCommand::CommandlogReset
        | ServerCommand::ConfigResetstat
        | ServerCommand::ConfigSet
        | ServerCommand::FunctionDelete
        | ServerCommand::FunctionFlush
        | ServerCommand::FunctionRestore
        | ServerCommand::HotkeysReset
        | ServerCommand::MemoryPurge
        | ServerCommand::Save
        | ServerCommand::ScriptFlush
        | ServerCommand::SlowlogReset => ReplyMerge::Ok,
        ServerCommand::Bgrewriteaof
        | ServerCommand::Bgsave
        | ServerCommand::FunctionLoad
        | ServerCommand::HotkeysStop
        | ServerCommand::ScriptLoad => ReplyMerge::RandomNonNull(0),
        ServerCommand::ClusterCancelslotmigrations
        | ServerCommand::FunctionKill
        | ServerCommand::ScriptKill
        | ServerCommand::ScriptShow => ReplyMerge::FirstSuccess,
        ServerCommand::ClusterGetkeysinslot => {
            // While a slot is moving between cores, both can have keys of it.
            let most = args.integer(3).ok().and_then(|most| usize::try_from(most).ok());
            ReplyMerge::Join(most.unwrap_or(0))
        }
        ServerCommand::ClusterGetslotmigrations => ReplyMerge::Join(usize::MAX),
        // With an address, killing no client is an error. With filters, the reply is the number of killed clients.
        ServerCommand::ClientKill if args.len() == 3 => ReplyMerge::FirstSuccess,
        ServerCommand::ClientKill
        | ServerCommand::ClientUnblock
        | ServerCommand::ClusterCountkeysinslot
        | ServerCommand::Publish
        | ServerCommand::Spublish => ReplyMerge::Sum,
        // The process is as far as its slowest core: the oldest save, and the fewest replicas that have the writes.
        ServerCommand::Lastsave | ServerCommand::Wait | ServerCommand::Waitaof => ReplyMerge::Min,
        ServerCommand::LatencyReset | ServerCommand::PubsubNumpat => ReplyMerge::CountUnion,
        ServerCommand::PubsubChannels | ServerCommand::PubsubShardchannels => ReplyMerge::Union,
        ServerCommand::PubsubNumsub | ServerCommand::PubsubShardnumsub => ReplyMerge::SumPairs,
        // A unit fetches its script from any core that has it.
        ServerCommand::ScriptExists if config.ringmaster.ingress_parallel_scripts => ReplyMerge::Min,
        ServerCommand::ScriptExists => ReplyMerge::Max,
        ServerCommand::Debug => return debug::merge_of(args),
        _ => return None,
    })
}

impl Core {
    /// Whether a server command sent to the ingress runs on all cores.
    #[inline]
    pub fn spans_process(&self, command: CommandRef, args: &Args<'_>) -> bool {
        let Run::Server(kind) = command.run else { return false };
        self.mesh.cores() > 1
            && (is_report(kind, args)
                || kind == ServerCommand::ClusterMigrateslots
                || merge_of(self.env.config(), kind, args).is_some())
    }

    /// Runs a command on all cores of the process.
    pub fn run_on_process(
        &mut self,
        client: &mut Client,
        command: CommandRef,
        args: &Args<'_>,
    ) -> CommandResult {
        let (start, noted) = (TscInstant::now(), self.telemetry.commandlog.mark());
        self.notify_monitors(client, command, args, self.env.index());
        let outcome = match command.run {
            Run::Server(kind) if is_report(kind, args) => self.collect_reports(client, kind, command, args),
            Run::Server(ServerCommand::ClusterMigrateslots) => {
                self.run_at_slot_owner(args.get(3), client, command, args)
            }
            _ => {
                self.gather_parts(client, command, args);
                Ok(())
            }
        };
        self.count(command, args, start, outcome.is_err(), false);
        if self.telemetry.commandlog.mark() != noted {
            self.telemetry.commandlog.set_client(noted, &client.peer, &client.name);
        }
        client.awaits_sibling |= matches!(
            command.run,
            Run::Server(
                ServerCommand::Wait
                    | ServerCommand::Waitaof
                    | ServerCommand::ClientKill
                    | ServerCommand::ClientUnblock
            )
        );
        client.commands += u64::from(!client.awaits_sibling);
        self.serve_blocked();
        outcome
    }

    /// Runs a command on all cores, and merges the replies.
    fn gather_parts(&mut self, client: &mut Client, command: CommandRef, args: &Args<'_>) {
        let Run::Server(kind) = command.run else { return };
        let Some(merge) = merge_of(self.env.config(), kind, args) else { return };
        let gather = PartialReply::new(merge, self.mesh.cores());
        let reply_seq =
            client.reserve_reply(ReplyEntry::Gather(Box::new(gather)), &mut self.clients.spare_queues);
        for core in self.mesh.siblings() {
            self.send_frame(client, Kind::Part, command, args, Slot::ZERO, core, reply_seq);
        }
        self.run_part(client, command, args, None, reply_seq, true);
        if matches!(command.run, Run::Server(ServerCommand::Publish)) {
            // Each core has delivered the message to its own subscribers. Other processes must receive it only once.
            self.publish_to_peers(pubsub::Kind::Channel, args[1], args[2]);
        }
    }

    /// Runs this core's part of a command and stores the reply. `counts` tells whether to count it in the statistics.
    pub fn run_part(
        &mut self,
        client: &mut Client,
        command: CommandRef,
        args: &Args<'_>,
        slot: Option<Slot>,
        reply_seq: u32,
        counts: bool,
    ) {
        let mut part = Reply::new(client.proto());
        let mark = part.mark();
        let context = ExecContext { counts, ..self.exec_context(client) };
        let outcome = match command.run {
            Run::Server(kind) => {
                std::mem::swap(&mut client.reply, &mut part);
                let place = (self.session(client), reply_seq);
                let outcome = server_commands::run_part(self, client, kind, command, args, place);
                std::mem::swap(&mut client.reply, &mut part);
                outcome
            }
            _ => self.run_data(&mut part, command, args, slot, context),
        };
        if let Err(error) = outcome {
            self.fail(&mut part, mark, &error);
        }
        if let Some(pending) = client.reply_queue.as_mut().filter(|_| !part.is_empty()) {
            pending.fill(reply_seq, &to_bytes(&part), part.proto);
        }
    }

    /// Runs a command on the core that owns the slot with this number. If there is none, the command runs here and
    /// replies with the error.
    fn run_at_slot_owner(
        &mut self,
        number: Option<&&[u8]>,
        client: &mut Client,
        command: CommandRef,
        args: &Args<'_>,
    ) -> CommandResult {
        let number =
            number.and_then(|word| parse_integer(word)).and_then(|number| u16::try_from(number).ok());
        let slot = number.and_then(Slot::new);
        let core = slot.and_then(|slot| self.core_of_slot(client, slot).ok().flatten());
        let reply_seq = client.reserve_reply(ReplyEntry::Pending, &mut self.clients.spare_queues);
        match core {
            Some(core) => self.send_frame(client, Kind::Part, command, args, Slot::ZERO, core, reply_seq),
            None => self.run_part(client, command, args, None, reply_seq, true),
        }
        Ok(())
    }

    /// Collects this core's part of a report and requests the parts of the siblings.
    fn collect_reports(
        &mut self,
        client: &mut Client,
        kind: ServerCommand,
        command: CommandRef,
        args: &Args<'_>,
    ) -> CommandResult {
        if kind == ServerCommand::HotkeysStart {
            hotkeys::handlers::start_tracking(self, args, true)?;
        }
        let report = CoreReport::collect(
            self,
            ReportRequest { command: kind, args, db: client.db, client: Some(client), of_process: true },
        )?;
        let words = (0..args.len()).map(|i| args.to_bytes(i)).collect();
        let missing = self.mesh.cores() - 1;
        let pending_report = PendingReport::new(Box::new(report), merge_reports, missing, kind, words);
        let reply_seq = client
            .reserve_reply(ReplyEntry::Report(Box::new(pending_report)), &mut self.clients.spare_queues);
        for core in self.mesh.siblings() {
            self.send_frame(client, Kind::Report, command, args, Slot::ZERO, core, reply_seq);
        }
        Ok(())
    }

    /// Adds a sibling's part to a report, and replies to the client after the last one.
    pub fn on_report(&mut self, session: SessionId, reply_seq: u32, part: ReportPart) {
        let client =
            self.clients.table.get(session.index).filter(|client| client.generation == session.generation);
        let Some(client) = client else { return };
        let mut reply = Reply::new(client.proto());
        let seen = client.reply_queue.as_mut().and_then(|pending| pending.add_report_part(reply_seq, part));
        let Some(PendingReport { report, command, words, .. }) = seen else { return };
        let Ok(report) = report.downcast::<CoreReport>() else { return };
        let words: Words<'_> = words.iter().map(|word| &word[..]).collect();
        let mark = reply.mark();
        if let Err(error) = report.write(self, command, &Args::new(&words), &mut reply) {
            self.fail(&mut reply, mark, &error);
        }
        self.answer(session, reply_seq, &reply);
    }
}
