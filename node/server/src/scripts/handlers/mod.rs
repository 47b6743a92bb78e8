//! EVAL, FCALL, SCRIPT and FUNCTION.
//!
//! On the ingress port, commands that load or delete scripts and functions run on every core, so that a script can run
//! on whichever core has its keys.

pub mod function;
pub mod script;

use commands::CommandResult;
use commands::table::ServerCommand;

use crate::client::call::Call;
use crate::cluster_node::route::RouteFlags;
use crate::command::Execute;
use crate::keyspace::HasData;
use crate::process::env::HasEnv;
use crate::propagation::Propagate;
use crate::pubsub::monitor;
use crate::scripts::{Caller, HasScripts, RunScripts, run_script};

/// What it takes to change the loaded scripts and functions.
pub trait ManageScripts: HasEnv + HasScripts + HasData + Propagate {}

impl<H: HasEnv + HasScripts + HasData + Propagate> ManageScripts for H {}

/// EVAL, EVALSHA, FCALL and their read-only forms.
pub fn eval(host: &mut (impl RunScripts + Execute), call: &mut Call<'_>) -> CommandResult {
    let route_flags = RouteFlags {
        asking: call.client.is_asking(),
        readonly: call.client.is_readonly(),
        transport: call.client.transport(),
        ..RouteFlags::default()
    };
    let caller = Caller { context: host.exec_context(call.client), route_flags, is_confined: false };
    monitor::notify_monitors_of_script(host, call.client, call.command, call.args, host.env().index());
    let outcome = run_script(host, caller, call.command, call.args, call.client.reply_mut());
    if host.access_mut().log_mut().lacks_client() {
        let line = host.describe_client(call.client);
        host.access_mut().log_mut().set_client(&line);
    }
    outcome?;
    if host.scripting().is_suspended() {
        call.client.block();
    }
    Ok(())
}

/// SCRIPT and FUNCTION subcommands.
pub fn manage(host: &mut impl ManageScripts, call: &mut Call<'_>) -> CommandResult {
    let (args, reply) = (call.args, call.client.reply_mut());
    match call.kind {
        ServerCommand::FunctionDelete => function::delete(host, args, reply),
        ServerCommand::FunctionDump => function::dump(host, reply),
        ServerCommand::FunctionFlush => function::flush(host, args, reply),
        ServerCommand::FunctionKill => script::kill(host.scripting_mut(), true, reply),
        ServerCommand::FunctionList => function::list(host, args, reply),
        ServerCommand::FunctionLoad => function::load(host, args, reply),
        ServerCommand::FunctionRestore => function::restore(host, args, reply),
        ServerCommand::ScriptDebug => script::debug(args, reply),
        ServerCommand::ScriptExists => script::exists(host.scripting_mut(), args, reply),
        ServerCommand::ScriptFlush => script::flush(host.scripting_mut(), args, reply),
        ServerCommand::ScriptKill => script::kill(host.scripting_mut(), false, reply),
        ServerCommand::ScriptLoad => script::load(host.scripting_mut(), args, reply),
        ServerCommand::ScriptShow => script::show(host.scripting_mut(), args, reply),
        _ => Ok(()),
    }
}
