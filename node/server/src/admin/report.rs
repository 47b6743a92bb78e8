//! Reports: commands that show the state of one core, or of all cores of the process together.
//!
//! Such a command has three steps. Each core collects its data ([`CoreReport::collect`]), the data of several cores is
//! merged ([`CoreReport::merge`]), and the result is written as a reply ([`CoreReport::write`]). On a core's own port
//! only that core reports. On the ingress port all cores do; their reports cross the mesh as Rust values, not as text
//! (`ingress::fan_out`).

use commands::table::ServerCommand;
use commands::{Args, CommandResult, Error};
use resp::Reply;
use store::DbIndex;

use crate::admin::info::Info;
use crate::admin::info::memory::Memory;
use crate::admin::slot_stats::hot_keys;
use crate::admin::{memory, slot_stats};
use crate::client::call::Call;
use crate::client::connection::Client;
use crate::connections::handlers::acl::{log_entries, write_log};
use crate::connections::handlers::client;
use crate::core::Core;
use crate::keyspace::digest::{self, Digests};
use crate::replication::count_traffic;
use crate::scripts::handlers::function::Functions;
use crate::telemetry::commandlog::Entry;
use crate::telemetry::hotkeys::report::Report;
use crate::telemetry::latency::Latency;
use crate::telemetry::stats::{ByCommand, merge_commands};
use crate::telemetry::{Fields, commandlog, latency};

/// What one core reports for a command.
pub enum CoreReport {
    /// For INFO.
    Info(Info),
    /// For MEMORY STATS and DOCTOR.
    Memory(Fields),
    /// For CLIENT LIST: client IDs and lines.
    Clients(Vec<(u64, String)>),
    /// For CLUSTER SLOT-STATS.
    Slots(Vec<slot_stats::Row>),
    /// For COMMANDLOG GET and SLOWLOG GET.
    CommandLog(Vec<Entry>),
    /// For ACL LOG.
    AclLog(Vec<::acl::Entry>),
    /// For LATENCY LATEST, HISTORY, GRAPH and DOCTOR.
    Latency(Latency),
    /// For LATENCY HISTOGRAM.
    RunTimes(ByCommand),
    /// For FUNCTION STATS.
    Functions(Functions),
    /// For COMMANDLOG LEN and SLOWLOG LEN.
    CommandLogLen(usize),
    /// For HOTKEYS GET.
    HotKeys(Option<Report>),
    /// For HOTKEYS START on all cores. It has no data: siblings are told to start before they are asked for a report.
    Started,
    /// For DEBUG DIGEST and DIGEST-VALUE.
    Digests(Digests),
}

/// A request for a core's report.
#[derive(Clone, Copy)]
pub struct ReportRequest<'a> {
    /// The command.
    pub command: ServerCommand,
    /// Its arguments.
    pub args: &'a Args<'a>,
    /// The client's database.
    pub db: DbIndex,
    /// The calling client, if it is connected to this core. While its command runs it is not in the core's list of
    /// clients.
    pub client: Option<&'a Client>,
    /// Whether the report will be merged with those of the other cores.
    pub of_process: bool,
}

/// Replies with this core's report.
pub fn show(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let (command, args) = (call.kind, call.args);
    count_traffic(core);
    let report = CoreReport::collect(
        core,
        ReportRequest { command, args, db: call.client.db(), client: Some(call.client), of_process: false },
    )?;
    report.write(core, command, args, call.client.reply_mut())
}

impl CoreReport {
    /// Collects the report of this core. The command must be one that shows a report.
    ///
    /// # Errors
    /// The arguments are invalid.
    pub fn collect(core: &Core, request: ReportRequest<'_>) -> Result<CoreReport, Error> {
        let ReportRequest { command, args, db, client, of_process } = request;
        let (telemetry, memory) = (&core.telemetry, || Memory::measure(core, client, of_process));
        Ok(match command {
            ServerCommand::AclLog => CoreReport::AclLog(log_entries(core, args)?),
            ServerCommand::ClientList => CoreReport::Clients(client::lines(core, client, args)?),
            ServerCommand::ClusterSlotStats => CoreReport::Slots(slot_stats::collect(core, args)?),
            ServerCommand::Debug => CoreReport::Digests(digest::digests(&core.data, db, args)),
            ServerCommand::FunctionStats => CoreReport::Functions(Functions::collect(core)?),
            ServerCommand::HotkeysGet => CoreReport::HotKeys(hot_keys(core)),
            ServerCommand::HotkeysStart => CoreReport::Started,
            ServerCommand::Info => CoreReport::Info(Info::collect(core, args, client, of_process)),
            ServerCommand::LatencyHistogram => {
                CoreReport::RunTimes(latency::handlers::run_times(telemetry, args))
            }
            ServerCommand::MemoryDoctor => CoreReport::Memory(memory().symptoms()),
            ServerCommand::MemoryStats => CoreReport::Memory(memory().stats(core.data.key_count())),
            ServerCommand::CommandlogGet | ServerCommand::SlowlogGet => {
                CoreReport::CommandLog(commandlog::handlers::entries(telemetry, command, args)?)
            }
            ServerCommand::CommandlogLen | ServerCommand::SlowlogLen => {
                CoreReport::CommandLogLen(commandlog::handlers::len(telemetry, command, args)?)
            }
            _ => CoreReport::Latency(latency::handlers::events(telemetry)),
        })
    }

    /// Merges the report of another core for the same command.
    pub fn merge(&mut self, other: CoreReport) {
        match (self, other) {
            (CoreReport::Info(own), CoreReport::Info(other)) => own.merge(other),
            (CoreReport::Memory(own), CoreReport::Memory(other)) => own.merge(other),
            (CoreReport::Clients(own), CoreReport::Clients(other)) => own.extend(other),
            (CoreReport::Slots(own), CoreReport::Slots(other)) => slot_stats::merge(own, other),
            (CoreReport::CommandLog(own), CoreReport::CommandLog(other)) => own.extend(other),
            (CoreReport::AclLog(own), CoreReport::AclLog(other)) => own.extend(other),
            (CoreReport::Latency(own), CoreReport::Latency(other)) => own.merge(other),
            (CoreReport::RunTimes(own), CoreReport::RunTimes(other)) => merge_commands(own, other),
            (CoreReport::Functions(own), CoreReport::Functions(other)) => own.merge(other),
            (CoreReport::CommandLogLen(own), CoreReport::CommandLogLen(other)) => *own += other,
            (CoreReport::Started, CoreReport::Started) => {}
            (CoreReport::HotKeys(Some(own)), CoreReport::HotKeys(Some(other))) => own.merge(other),
            (CoreReport::HotKeys(_), CoreReport::HotKeys(None)) => {}
            (own @ CoreReport::HotKeys(None), other @ CoreReport::HotKeys(_)) => *own = other,
            (CoreReport::Digests(own), CoreReport::Digests(other)) => digest::merge(own, &other),
            _ => unreachable!("all cores look for the same command"),
        }
    }

    /// Writes the reply. `core` is the core of the calling client.
    pub fn write(
        &self,
        core: &Core,
        command: ServerCommand,
        args: &Args<'_>,
        reply: &mut Reply,
    ) -> CommandResult {
        let insight = &core.env.config().insight;
        match self {
            CoreReport::Info(info) => info.write(&insight.latency_tracking_info_percentiles, reply),
            CoreReport::Memory(fields) if command == ServerCommand::MemoryStats => {
                memory::write_stats(fields, reply)
            }
            CoreReport::Memory(fields) => reply.verbatim("txt", &memory::doctor_report(fields)),
            CoreReport::Clients(lines) => client::write_list(lines, reply),
            CoreReport::Slots(rows) => slot_stats::write(rows, &core.env, args, reply)?,
            CoreReport::CommandLog(entries) => commandlog::handlers::write(
                entries,
                commandlog::handlers::max(&core.telemetry, command, args)?,
                args,
                reply,
            )?,
            CoreReport::CommandLogLen(len) => {
                reply.integer(commandlog::handlers::max(&core.telemetry, command, args)?.min(*len) as i64)
            }
            CoreReport::Started => reply.ok(),
            CoreReport::AclLog(entries) => write_log(entries, core, args, reply)?,
            CoreReport::RunTimes(commands) => latency::handlers::histogram(commands, reply),
            CoreReport::Functions(functions) => functions.write(reply),
            CoreReport::HotKeys(Some(report)) => report.write(reply),
            CoreReport::HotKeys(None) => reply.null(),
            CoreReport::Digests(digests) => digest::write(digests, args, reply),
            CoreReport::Latency(latency) => match command {
                ServerCommand::LatencyDoctor => {
                    reply.verbatim("txt", &latency::handlers::doctor_report(latency, insight))
                }
                ServerCommand::LatencyGraph => {
                    latency::handlers::graph(latency, args, core.env.now_ms(), reply)?
                }
                ServerCommand::LatencyHistory => latency::handlers::history(latency, args, reply),
                _ => latency::handlers::latest(latency, reply),
            },
        }
        Ok(())
    }
}
