//! EVAL, FCALL, SCRIPT and FUNCTION.
//!
//! On the ingress port, commands that load or delete scripts run on every core, so that a script can run on whichever core
//! has its keys. Those for functions do so on any port.

pub mod function;
pub mod script;

use commands::table::ServerCommand;
use commands::{CommandResult, Origin};

use crate::client::call::Call;
use crate::connections::handlers::describe;
use crate::core::Core;
use crate::pubsub::monitor;
use crate::route::RouteFlags;
use crate::scripts::{Caller, run_script};

/// EVAL, EVALSHA, FCALL and their read-only forms.
pub fn eval(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let route_flags = RouteFlags {
        asking: call.client.is_asking(),
        readonly: call.client.is_readonly(),
        transport: call.client.transport(),
        ..RouteFlags::default()
    };
    let caller = Caller { context: core.exec_context(call.client), route_flags, is_confined: false };
    monitor::notify_monitors_of_script(core, call.client, call.command, call.args, core.env.index());
    let outcome = run_script(core, caller, call.command, call.args, call.client.reply_mut());
    if core.access.log_mut().lacks_client() {
        let line = describe::describe(core, call.client);
        core.access.log_mut().set_client(&line);
    }
    outcome?;
    if core.scripting.is_suspended() {
        call.client.block();
    }
    Ok(())
}

/// SCRIPT and FUNCTION subcommands.
pub fn manage(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let is_first_of_all = call.client.origin() == Origin::Ingress && !call.client.is_internal();
    let (args, reply) = (call.args, call.client.reply_mut());
    match call.kind {
        ServerCommand::FunctionDelete => function::delete(core, call),
        ServerCommand::FunctionDump => function::dump(core, reply),
        ServerCommand::FunctionFlush => function::flush(core, call),
        ServerCommand::FunctionKill => script::kill(&mut core.scripting, true, reply),
        ServerCommand::FunctionList => function::list(core, args, reply),
        ServerCommand::FunctionLoad => function::load(core, call),
        ServerCommand::FunctionRestore => function::restore(core, call),
        ServerCommand::ScriptDebug => script::debug(args, reply),
        ServerCommand::ScriptExists => script::exists(&mut core.scripting, args, reply),
        ServerCommand::ScriptFlush => script::flush(&mut core.scripting, args, is_first_of_all, reply),
        ServerCommand::ScriptKill => script::kill(&mut core.scripting, false, reply),
        ServerCommand::ScriptLoad => script::load(&mut core.scripting, args, reply),
        ServerCommand::ScriptShow => script::show(&mut core.scripting, args, reply),
        _ => Ok(()),
    }
}
