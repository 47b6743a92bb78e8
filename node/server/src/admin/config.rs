//! CONFIG GET, SET, REWRITE, RESETSTAT.
//!
//! All cores share one configuration (`config::SharedConfig`). The core that gets CONFIG SET checks and applies the
//! change, then sends the new configuration to its siblings.
//!
//! Each core has its own `port`, `tls-port` and announced ports, counted from those of the first core. The
//! configuration holds the values of the first core; GET and SET convert them. A list of ports is the same on all cores.

use commands::{CommandResult, Error, Origin, error};
use config::durable::write_atomically;
use config::{self, Change, Config, Disk, Files, SetContext, SetError, is_per_core_port};
use resp::parse_integer;
use runtime::log::{notice, warning};

use crate::client::call::Call;
use crate::connections::handlers::acl::set_default_password;
use crate::core::Core;
use crate::core::message::Message;
use crate::process::Process;
use crate::process::env::Env;
use crate::process::settings::nth_port;
use crate::storage::folders::new_dir;
use crate::{process, storage};

const AOF_NOT_MOVED: Error = Error::new(
    "ERR dir has changed, but the AOF cannot be moved there yet. Check server logs, and repeat the command before you restart in the new directory",
);

/// CONFIG GET pattern [pattern ...]
pub fn get(core: &Core, call: &mut Call<'_>) -> CommandResult {
    let mut directives = core.env.config().get(&call.args[2..]);
    let addressed = addressed_core(&core.env, call);
    for (_, value) in directives.iter_mut().filter(|(name, _)| is_per_core_port(name.as_bytes())) {
        if let Ok(first) = value.parse() {
            *value = nth_port(first, usize::from(addressed)).to_string();
        }
    }
    // Tools list the databases by this number, so it is that of the port.
    for (_, value) in directives.iter_mut().filter(|(name, _)| *name == "databases") {
        if call.client.origin() != Origin::Ingress {
            *value = core.env.config().general.cluster_databases.to_string();
        }
    }
    let master = core.cluster.myself().master.and_then(|master| core.cluster.node(master));
    if let Some(master) = master.filter(|_| !call.client.is_ingress()) {
        let port = master.main_port(core.cluster.config().tls_cluster);
        for (_, value) in directives.iter_mut().filter(|(name, _)| name == "replicaof" || name == "slaveof") {
            *value = format!("{} {port}", master.address.ip);
        }
    }
    if core.env.is_standalone_for(call.client.is_ingress()) {
        directives.iter_mut().for_each(|(name, value)| show_as_standalone(core.env.config(), name, value));
    }
    call.client.reply_mut().map(directives.len());
    for (name, value) in &directives {
        call.client.reply_mut().bulk(name.as_bytes());
        call.client.reply_mut().bulk(value.as_bytes());
    }
    Ok(())
}

/// Replaces a value by that of a standalone server that listens where the ingress does.
fn show_as_standalone(config: &Config, name: &str, value: &mut String) {
    let (plain, tls) = config.ingress_ports();
    match name {
        "cluster-enabled" => *value = "no".to_owned(),
        "port" => *value = plain.to_string(),
        "tls-port" => *value = tls.to_string(),
        _ => {}
    }
}

/// CONFIG SET name value [name value ...]. On the ingress port every core runs a part of this command, but the siblings
/// only confirm: the new configuration reaches them before the request does.
pub fn set(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    if call.part.is_some() && call.client.is_internal() {
        return confirm(core, call);
    }
    let words = &call.args[2..];
    if !words.len().is_multiple_of(2) {
        return Err(error::wrong_arity("config|set"));
    }
    // The client means the ports of the ingress, which are fixed. It must not move those of the cores.
    let names_port =
        |port: &&str| words.iter().step_by(2).any(|name| name.eq_ignore_ascii_case(port.as_bytes()));
    if core.env.is_standalone_for(call.client.is_ingress())
        && let Some(port) = ["port", "tls-port"].into_iter().find(names_port)
    {
        return Err(refused(SetError::Failed(port.to_owned(), "can't set immutable config".to_owned())));
    }
    let addressed = addressed_core(&core.env, call);
    let firsts: Vec<Option<Vec<u8>>> =
        words.as_chunks::<2>().0.iter().map(|pair| to_first_core_port(pair[0], pair[1], addressed)).collect();
    let pairs = words.as_chunks::<2>().0.iter().zip(&firsts);
    let settings: Vec<(&[u8], &[u8])> =
        pairs.map(|(pair, first)| (pair[0], first.as_deref().unwrap_or(pair[1]))).collect();
    let protected = core.env.config().security.enable_protected_configs;
    let protected_allowed = call.client.is_allowed(protected);
    let context = SetContext {
        protected_allowed,
        loading: core.loading.is_loading() || core.env.process().is_starting(),
    };
    let process = core.env.process().clone();
    let mut new_password = false;
    let (version, config) = process.shared_config().change(|newest| -> Result<Config, Error> {
        let change = newest.set(&settings, context).map_err(refused)?;
        check_files_can_change(core, &change).map_err(refused)?;
        new_password = change.changed.contains(&"requirepass");
        apply(core, newest, change).map_err(refused)
    })?;
    core.mesh.send_to_all(|| Message::Config(version, Box::new(config.clone())));
    core.adopt_config(version, config);
    if new_password {
        set_default_password(core, call)?;
    }
    confirm(core, call)
}

/// Replies OK, unless a start in a `dir` that was set would not find the AOF of this core. That change cannot be taken back,
/// because other cores may have moved theirs.
fn confirm(core: &Core, call: &mut Call<'_>) -> CommandResult {
    let sets_dir = (2..call.args.len()).step_by(2).any(|at| call.args.is(at, "dir"));
    if sets_dir && core.aof.is_missing_in(&core.env.folder()) {
        return Err(AOF_NOT_MOVED);
    }
    call.client.reply_mut().ok();
    Ok(())
}

/// Refuses to begin new files during a shutdown. The process may end before they are complete.
fn check_files_can_change(core: &Core, change: &Change) -> Result<(), SetError> {
    let begins_files =
        |name: &&&str| **name == "dir" || **name == "appendonly" && change.config.persistence.appendonly;
    match change.changed.iter().find(begins_files).filter(|_| core.shared.shutdown.is_requested()) {
        Some(name) => Err(SetError::Failed((*name).to_owned(), "The server is shutting down".to_owned())),
        None => Ok(()),
    }
}

/// The core whose ports CONFIG GET and SET refer to: the client's core, or the first one on the ingress port.
fn addressed_core(env: &Env, call: &Call<'_>) -> u16 {
    if call.client.is_ingress() { 0 } else { env.index() }
}

/// Converts the port of `core` to that of the first core. Returns `None` for other directives and for ports that are
/// not possible.
fn to_first_core_port(name: &[u8], value: &[u8], core: u16) -> Option<Vec<u8>> {
    let first = parse_integer(value).filter(|_| is_per_core_port(name))? - i64::from(core);
    (first > 0).then(|| first.to_string().into_bytes())
}

fn refused(error: SetError) -> Error {
    match error {
        SetError::Loading => Error::text(error.to_string()),
        _ => Error::text(format!("ERR {error}")),
    }
}

/// Applies the changed directives that concern the whole process: TLS, working directory, logging, listeners and the AOF.
fn apply(core: &mut Core, old: &Config, change: Change) -> Result<Config, SetError> {
    let process = &core.env.process().clone();
    let Change { mut config, changed, named } = change;
    if changed.iter().any(|name| is_per_core_port(name.as_bytes())) {
        config
            .check_announced_ports(process.core_count())
            .map_err(|(name, why)| SetError::Failed(name.to_owned(), why))?;
    }
    // Naming a TLS directive reloads the certificate files even if its value is the same: that is how certificates are
    // renewed. `port` is checked too, because without it all clients need TLS.
    if let Some(name) = named.iter().find(|name| name.starts_with("tls-") || **name == "port") {
        tls::settings(&config).map_err(|e| {
            warning!("{e}");
            let reason = "Unable to update TLS configuration. Check server logs.";
            SetError::Failed((*name).to_owned(), reason.to_owned())
        })?;
    }
    for name in &changed {
        let failed = |reason: String| SetError::Failed((*name).to_owned(), reason);
        match *name {
            "maxclients" => {
                let bus = core.cluster.sockets_needed(process.core_count());
                process::descriptors::make_room(config.limits.maxclients, process.core_count(), bus);
            }
            "dir" => {
                config.general.dir =
                    Disk.resolve_dir(&config.general.dir).map_err(|e| failed(e.to_string()))?;
                new_dir::prepare(process, &core.shared.locks, old, &config).map_err(failed)?;
            }
            _ => {}
        }
    }
    update_listeners(process, &changed, old, &config)?;
    if changed.contains(&"appendonly") {
        switch_aof(core, old, &config).map_err(|why| {
            _ = update_listeners(process, &changed, &config, old);
            SetError::Failed("appendonly".to_owned(), why.to_owned())
        })?;
    }
    // These come last, because a command that fails must leave them as they were.
    if changed.iter().any(|name| matches!(*name, "loglevel" | "log-format" | "log-timestamp-format")) {
        process::configure_log(&config);
    }
    if changed.contains(&"dir")
        && let Err(error) = std::env::set_current_dir(&config.general.dir)
    {
        warning!("Can't chdir to '{}': {error}", config.general.dir);
    }
    Ok(config)
}

/// Reopens the listeners if a directive about them has changed.
fn update_listeners(
    process: &Process,
    changed: &[&'static str],
    old: &Config,
    config: &Config,
) -> Result<(), SetError> {
    let Some(name) = changed.iter().find(|name| matches!(**name, "port" | "tls-port" | "bind")) else {
        return Ok(());
    };
    let why = match *name {
        "bind" => "Failed to bind to specified addresses.",
        _ => "Unable to listen on this port. Check server logs.",
    };
    process.listeners().change(changed, old, config).map_err(|e| {
        warning!("{e}");
        SetError::Failed((*name).to_owned(), why.to_owned())
    })?;
    process.wake_cores();
    if changed.contains(&"port") && process.core_count() > 1 {
        warning!(
            "The directories of the cores are still named after the old ports. Rename them before you restart the server with the new ports."
        );
    }
    Ok(())
}

/// CONFIG REWRITE
pub fn rewrite(core: &Core, call: &mut Call<'_>) -> CommandResult {
    rewrite_file(core.env.process(), call, false)
}

/// DEBUG CONFIG-REWRITE-FORCE-ALL: writes every directive, including those at their default.
pub fn rewrite_all(core: &Core, call: &mut Call<'_>) -> CommandResult {
    rewrite_file(core.env.process(), call, true)
}

fn rewrite_file(process: &Process, call: &mut Call<'_>, force_all: bool) -> CommandResult {
    let Some(path) = process.config_file() else {
        return Err(Error::new("ERR The server is running without a config file"));
    };
    let saved = process.shared_config().save_in_turn(|newest| {
        let old = match Disk.read(&path.to_string_lossy()) {
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => Vec::new(),
            old => old?,
        };
        let users: Vec<Vec<u8>> = match newest.security.aclfile.is_empty() {
            true => process.users().read(|users| users.iter().map(|user| user.describe()).collect()),
            false => Vec::new(),
        };
        write_atomically(path, &config::rewrite(&old, newest, &users, force_all))
    });
    saved.map_err(|e| Error::text(format!("ERR Rewriting config file: {e}")))?;
    notice!("CONFIG REWRITE executed with success.");
    call.client.reply_mut().ok();
    Ok(())
}

/// CONFIG RESETSTAT
pub fn resetstat(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    crate::replication::count_traffic(core);
    let Core { telemetry, cluster, data, scripting, .. } = core;
    telemetry.reset_statistics();
    data.garbage_mut().reset_freed();
    cluster.reset_stats();
    scripting.reset_statistics();
    core.replication.reset_statistics(&core.env);
    call.client.reply_mut().ok();
    Ok(())
}

/// Turns the append-only file of this core on or off. This can fail, so it comes before the change is committed.
fn switch_aof(core: &mut Core, old: &Config, new: &Config) -> Result<(), &'static str> {
    let on = new.persistence.appendonly;
    if on {
        core.shared.aof_progress.begin_run();
    }
    // In another directory, it begins when the core has the new configuration.
    if on && new.general.dir != old.general.dir { Ok(()) } else { storage::set_aof_enabled(core, on) }
}
