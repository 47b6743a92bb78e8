//! Commands of a unit that run on all cores: those on whole databases, and those about the server.

use std::sync::atomic::Ordering;

use commands::table::{CommandRef, Run, ServerCommand};
use commands::{Args, CommandResult, Error};
use resp::Reply;

use crate::admin::report::{CoreReport, ReportRequest, is_report};
use crate::client::connection::Client;
use crate::client::exec_context::ExecContext;
use crate::client::gather::{PartialReply, ReplyMerge};
use crate::coordinator::Cores;
use crate::core::Core;
use crate::exec::server_commands;
use crate::ingress::cross_core::keys::{Outcome, Request};
use crate::ingress::fan_out::merge_of;
use crate::ingress::to_bytes;
use crate::mesh::sized_message::Parcel;
use crate::pubsub;

/// Whether a command is about all keys of a database.
pub fn is_on_all_keys(command: CommandRef) -> bool {
    command.keys.is_empty()
        && matches!(
            command.name,
            "dbsize" | "flushall" | "flushdb" | "keys" | "randomkey" | "scan" | "swapdb"
        )
}

impl Core {
    /// Runs a command for which [`is_on_all_keys`] holds.
    pub fn run_on_all_keys(&mut self, request: Request<'_>) -> Result<Outcome, Error> {
        let cores = self.all_cores();
        self.collect_moving_slots(&cores);
        let merge = match request.command.name {
            "scan" => return Ok(self.scan_cores(request)),
            "dbsize" => ReplyMerge::Sum,
            "keys" => ReplyMerge::Join(usize::MAX),
            "randomkey" => ReplyMerge::RandomNonNull(self.random.next_u64()),
            _ => ReplyMerge::Ok,
        };
        let parts = self.run_on_each_core(request);
        let mut whole = PartialReply::new(merge, cores.len());
        Ok(parts.into_iter().find_map(|part| whole.add(&part.resp, request.proto)).unwrap_or_default().into())
    }

    /// Runs a data command on all cores, as one call.
    pub fn run_on_each_core(&mut self, request: Request<'_>) -> Vec<Outcome> {
        let leader = self.env.index();
        let parts = self.on_cores(&self.all_cores(), |core| {
            let request = if core.env.index() == leader {
                request
            } else {
                request.step(request.command, request.words)
            };
            core.run_for_leader(request, &mut |_| ())
        });
        parts.into_iter().map(Parcel::open).collect()
    }

    /// Whether a server command counts the keys of all cores while some may be on their way from one to another. It must then
    /// see all cores at one moment.
    pub fn counts_moving_keys(&self, command: CommandRef) -> bool {
        use ServerCommand::{ClusterCountkeysinslot, ClusterGetkeysinslot, Info};
        matches!(command.run, Run::Server(Info | ClusterCountkeysinslot | ClusterGetkeysinslot))
            && self.env.process().cores_holding_writes.load(Ordering::Relaxed) > 0
    }

    /// Runs a server command. Within a unit, one about the whole server runs on all cores.
    pub fn run_server_command(
        &mut self,
        client: &mut Client,
        kind: ServerCommand,
        command: CommandRef,
        args: &Args<'_>,
        context: ExecContext,
    ) -> CommandResult {
        // These would wait for the event loops of the siblings, or reach them by a message of their own.
        let stays_here = matches!(
            kind,
            ServerCommand::Wait
                | ServerCommand::Waitaof
                | ServerCommand::ConfigSet
                | ServerCommand::HotkeysStart
        );
        if self.coordinator.is_open && self.coordinator.leads && !stays_here {
            if is_report(kind, args) {
                return self.report_of_all_cores(client, kind, args);
            }
            // Of an order to move slots, only the part of their owner succeeds.
            let merge = merge_of(self.env.config(), kind, args).unwrap_or(ReplyMerge::FirstSuccess);
            if self.spans_process(command, args) {
                let request = Request { command, words: args, proto: client.proto(), context };
                self.run_parts(client, request, merge);
                return Ok(());
            }
        }
        server_commands::run(self, client, kind, command, args, context.may_block)
    }

    fn report_of_all_cores(
        &mut self,
        client: &mut Client,
        command: ServerCommand,
        args: &Args<'_>,
    ) -> CommandResult {
        let (db, words, siblings): (_, &[&[u8]], Cores) = (client.db, args, self.mesh.siblings().collect());
        let collect = |core: &Core, client: Option<&Client>| {
            CoreReport::collect(
                core,
                ReportRequest { command, args: &Args::new(words), db, client, of_process: true },
            )
        };
        let mut report = collect(self, Some(client))?;
        let parts = self.on_cores(&siblings, |core| Parcel::new(|| collect(core, None)));
        parts.into_iter().flat_map(Parcel::open).for_each(|part| report.merge(part));
        report.write(self, command, args, &mut client.reply)
    }

    /// Runs a part of a server command on each core, and merges the replies.
    fn run_parts(&mut self, client: &mut Client, request: Request<'_>, merge: ReplyMerge) {
        let Request { command, words, proto, context } = request;
        let Run::Server(kind) = command.run else { return };
        let run = |core: &mut Core, client: &mut Client| {
            server_commands::run_part(core, client, kind, command, &Args::new(words), (context.session, 0))
        };
        let mut cores = self.all_cores();
        let mut whole = PartialReply::new(merge, cores.len());
        if matches!(kind, ServerCommand::Save | ServerCommand::Bgsave) {
            self.collect_moving_slots(&cores);
        } else {
            // This part may concern the client itself, as CLIENT KILL does.
            cores.retain(|core| *core != self.env.index());
            let earlier = std::mem::replace(&mut client.reply, Reply::new(proto));
            if let Err(error) = run(self, client) {
                self.fail(&mut client.reply, (0, 0), &error);
            }
            whole.add(&to_bytes(&std::mem::replace(&mut client.reply, earlier)), proto);
        }
        let parts = self.on_cores(&cores, |core| {
            let mut reply = Reply::new(proto);
            if let Err(error) = core.with_internal_client(&mut reply, context, run) {
                core.fail(&mut reply, (0, 0), &error);
            }
            Parcel::new(|| to_bytes(&reply))
        });
        client
            .reply
            .append(&parts.into_iter().find_map(|part| whole.add(&part.open(), proto)).unwrap_or_default());
        if kind == ServerCommand::Publish {
            self.publish_to_peers(pubsub::Kind::Channel, words[1], words[2]);
        }
    }
}
