//! Rows of the scripting commands.

use crate::table::keys::*;
use crate::table::*;

/// Keys of a script, which may use them in any way.
const ANY: &[KeySpec] = &[counted(2, RW | ACCESS | UPDATE)];
/// Keys of a read-only script.
const READ: &[KeySpec] = &[counted(2, RO | ACCESS)];

/// Common flags of commands that run a script.
const RUNS: Flags = NOSCRIPT | SKIP_MONITOR | NO_MANDATORY_KEYS | STALE | MOVABLE_KEYS;

/// Sent to all masters; succeeds if all succeed.
const ALL_SHARDS: &[&str] = &["request_policy:all_shards", "response_policy:all_succeeded"];
const ALL_NODES: &[&str] = &["request_policy:all_nodes", "response_policy:all_succeeded"];
const ONE_SHARD: &[&str] = &["request_policy:all_shards", "response_policy:one_succeeded"];

pub(super) const ROWS: &[Command] = &[
    Command {
        name: "eval",
        arity: -3,
        syntax: "script #numkeys [@key...] [arg...]",
        flags: RUNS | MAY_REPLICATE,
        keys: ANY,
        acl: SCRIPTING,
        group: Group::Scripting,
        since: "2.6.0",
        summary: "Runs a script.",
        cross_core: CrossCore::Script,
        run: Run::Server(ServerCommand::Eval),
        ..ROW
    },
    Command {
        name: "eval_ro",
        arity: -3,
        syntax: "script #numkeys [@key...] [arg...]",
        flags: RUNS | READONLY,
        keys: READ,
        acl: SCRIPTING,
        group: Group::Scripting,
        since: "7.0.0",
        summary: "Runs a script that only reads.",
        cross_core: CrossCore::Script,
        run: Run::Server(ServerCommand::EvalRo),
        ..ROW
    },
    Command {
        name: "evalsha",
        arity: -3,
        syntax: "sha1 #numkeys [@key...] [arg...]",
        flags: RUNS | MAY_REPLICATE,
        keys: ANY,
        acl: SCRIPTING,
        group: Group::Scripting,
        since: "2.6.0",
        summary: "Runs a known script, named by its SHA-1.",
        cross_core: CrossCore::Script,
        run: Run::Server(ServerCommand::Evalsha),
        ..ROW
    },
    Command {
        name: "evalsha_ro",
        arity: -3,
        syntax: "sha1 #numkeys [@key...] [arg...]",
        flags: RUNS | READONLY,
        keys: READ,
        acl: SCRIPTING,
        group: Group::Scripting,
        since: "7.0.0",
        summary: "Runs a known script, named by its SHA-1 that only reads.",
        cross_core: CrossCore::Script,
        run: Run::Server(ServerCommand::EvalshaRo),
        ..ROW
    },
    Command {
        name: "fcall",
        arity: -3,
        syntax: "function #numkeys [@key...] [arg...]",
        flags: RUNS | MAY_REPLICATE,
        keys: ANY,
        acl: SCRIPTING,
        group: Group::Scripting,
        since: "7.0.0",
        summary: "Runs a function.",
        cross_core: CrossCore::Script,
        run: Run::Server(ServerCommand::Fcall),
        ..ROW
    },
    Command {
        name: "fcall_ro",
        arity: -3,
        syntax: "function #numkeys [@key...] [arg...]",
        flags: RUNS | READONLY,
        keys: READ,
        acl: SCRIPTING,
        group: Group::Scripting,
        since: "7.0.0",
        summary: "Runs a function that only reads.",
        cross_core: CrossCore::Script,
        run: Run::Server(ServerCommand::FcallRo),
        ..ROW
    },
    Command {
        name: "function",
        arity: -2,
        group: Group::Scripting,
        since: "7.0.0",
        summary: "Commands about functions.",
        run: Run::Container,
        subcommands: FUNCTION_SUBCOMMANDS,
        ..ROW
    },
    Command {
        name: "script",
        arity: -2,
        group: Group::Scripting,
        since: "2.6.0",
        summary: "Commands about scripts.",
        run: Run::Container,
        subcommands: SCRIPT_SUBCOMMANDS,
        ..ROW
    },
];

const FUNCTION_SUBCOMMANDS: &[Command] = &[
    Command {
        name: "delete",
        arity: 3,
        syntax: "library-name",
        flags: NOSCRIPT | WRITE,
        acl: SCRIPTING,
        group: Group::Scripting,
        since: "7.0.0",
        summary: "Deletes a library.",
        tips: ALL_SHARDS,
        cross_core: CrossCore::Exclusive,
        run: Run::Server(ServerCommand::FunctionDelete),
        ..ROW
    },
    Command {
        name: "dump",
        arity: 2,
        flags: NOSCRIPT,
        acl: SCRIPTING,
        group: Group::Scripting,
        since: "7.0.0",
        summary: "Returns all libraries as one payload.",
        cross_core: CrossCore::Local,
        run: Run::Server(ServerCommand::FunctionDump),
        ..ROW
    },
    Command {
        name: "flush",
        arity: -2,
        syntax: "[ASYNC|SYNC]",
        flags: NOSCRIPT | WRITE,
        acl: SCRIPTING,
        group: Group::Scripting,
        since: "7.0.0",
        summary: "Deletes all functions.",
        tips: ALL_SHARDS,
        cross_core: CrossCore::Exclusive,
        run: Run::Server(ServerCommand::FunctionFlush),
        ..ROW
    },
    Command {
        name: "help",
        arity: 2,
        flags: LOADING | STALE,
        acl: SCRIPTING,
        group: Group::Scripting,
        since: "7.0.0",
        summary: "Lists the subcommands.",
        cross_core: CrossCore::Local,
        run: Run::Server(ServerCommand::Help),
        ..ROW
    },
    Command {
        name: "kill",
        arity: 2,
        flags: NOSCRIPT | ALLOW_BUSY,
        acl: SCRIPTING,
        group: Group::Scripting,
        since: "7.0.0",
        summary: "Ends the function that takes too long.",
        tips: ONE_SHARD,
        cross_core: CrossCore::AllCores(Merge::FirstSuccess, 0),
        run: Run::Server(ServerCommand::FunctionKill),
        ..ROW
    },
    Command {
        name: "list",
        arity: -2,
        syntax: "[LIBRARYNAME library-name-pattern] [WITHCODE]",
        flags: NOSCRIPT,
        acl: SCRIPTING,
        group: Group::Scripting,
        since: "7.0.0",
        summary: "Returns the libraries and their functions.",
        tips: &["nondeterministic_output_order"],
        cross_core: CrossCore::Local,
        run: Run::Server(ServerCommand::FunctionList),
        ..ROW
    },
    Command {
        name: "load",
        arity: -3,
        syntax: "[REPLACE] function-code",
        flags: NOSCRIPT | WRITE | DENYOOM,
        acl: SCRIPTING,
        group: Group::Scripting,
        since: "7.0.0",
        summary: "Loads a library.",
        tips: ALL_SHARDS,
        cross_core: CrossCore::Exclusive,
        run: Run::Server(ServerCommand::FunctionLoad),
        ..ROW
    },
    Command {
        name: "restore",
        arity: -3,
        syntax: "serialized-value [FLUSH|APPEND|REPLACE]",
        flags: NOSCRIPT | WRITE | DENYOOM,
        acl: SCRIPTING,
        group: Group::Scripting,
        since: "7.0.0",
        summary: "Loads the libraries of a payload.",
        tips: ALL_SHARDS,
        cross_core: CrossCore::Exclusive,
        run: Run::Server(ServerCommand::FunctionRestore),
        ..ROW
    },
    Command {
        name: "stats",
        arity: 2,
        flags: NOSCRIPT | ALLOW_BUSY,
        acl: SCRIPTING,
        group: Group::Scripting,
        since: "7.0.0",
        summary: "Returns the running function and the number of all.",
        tips: &["nondeterministic_output", "request_policy:all_shards", "response_policy:special"],
        cross_core: CrossCore::Report(0),
        run: Run::Server(ServerCommand::FunctionStats),
        ..ROW
    },
];

const SCRIPT_SUBCOMMANDS: &[Command] = &[
    Command {
        name: "debug",
        arity: 3,
        syntax: "(YES|SYNC|NO)",
        flags: NOSCRIPT,
        acl: SCRIPTING,
        group: Group::Scripting,
        since: "3.2.0",
        summary: "Sets whether scripts run in the debugger; there is none.",
        cross_core: CrossCore::Local,
        run: Run::Server(ServerCommand::ScriptDebug),
        ..ROW
    },
    Command {
        name: "exists",
        arity: -3,
        syntax: "sha1...",
        flags: NOSCRIPT,
        acl: SCRIPTING,
        group: Group::Scripting,
        since: "2.6.0",
        summary: "Tells which scripts are known.",
        tips: &["request_policy:all_shards", "response_policy:agg_logical_and"],
        cross_core: CrossCore::AllCores(Merge::Loaded, 0),
        run: Run::Server(ServerCommand::ScriptExists),
        ..ROW
    },
    Command {
        name: "flush",
        arity: -2,
        syntax: "[ASYNC|SYNC]",
        flags: NOSCRIPT,
        acl: SCRIPTING,
        group: Group::Scripting,
        since: "2.6.0",
        summary: "Forgets all scripts.",
        tips: ALL_NODES,
        cross_core: CrossCore::AllCores(Merge::Ok, AFTER_SCRIPT),
        run: Run::Server(ServerCommand::ScriptFlush),
        ..ROW
    },
    Command {
        name: "help",
        arity: 2,
        flags: LOADING | STALE,
        acl: SCRIPTING,
        group: Group::Scripting,
        since: "5.0.0",
        summary: "Lists the subcommands.",
        cross_core: CrossCore::Local,
        run: Run::Server(ServerCommand::Help),
        ..ROW
    },
    Command {
        name: "kill",
        arity: 2,
        flags: NOSCRIPT | ALLOW_BUSY,
        acl: SCRIPTING,
        group: Group::Scripting,
        since: "2.6.0",
        summary: "Ends the script that takes too long.",
        tips: ONE_SHARD,
        cross_core: CrossCore::AllCores(Merge::FirstSuccess, 0),
        run: Run::Server(ServerCommand::ScriptKill),
        ..ROW
    },
    Command {
        name: "load",
        arity: 3,
        syntax: "script",
        flags: NOSCRIPT | STALE,
        acl: SCRIPTING,
        group: Group::Scripting,
        since: "2.6.0",
        summary: "Makes a script known without running it.",
        tips: ALL_NODES,
        cross_core: CrossCore::AllCores(Merge::Any, AFTER_SCRIPT),
        run: Run::Server(ServerCommand::ScriptLoad),
        ..ROW
    },
    Command {
        name: "show",
        arity: 3,
        syntax: "sha1",
        flags: NOSCRIPT,
        acl: SCRIPTING,
        group: Group::Scripting,
        since: "8.0.0",
        summary: "Returns the text of a script.",
        cross_core: CrossCore::AllCores(Merge::FirstSuccess, 0),
        run: Run::Server(ServerCommand::ScriptShow),
        ..ROW
    },
];
