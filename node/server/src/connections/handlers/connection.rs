//! AUTH, HELLO and SELECT.

use acl::Password;
use base::NodeId;
use cluster::REDIS_NODE;
use commands::{CommandResult, Error, Origin, error};
use resp::{Proto, Reply, parse_integer};

use crate::client::call::Call;
use crate::client::handlers::check_name;
use crate::connections::permissions;
use crate::core::Core;
use crate::process::REDIS_VERSION;
use crate::replication::process::first_replica_core;

const WRONG_PASSWORD: Error = Error::new("WRONGPASS invalid username-password pair or user is disabled.");

const NO_PASSWORD_SET: Error = Error::new(
    "ERR AUTH <password> called without any password configured for the default user. Are you sure your \
     configuration is correct?",
);

const NO_PROTO: Error = Error::new("NOPROTO unsupported protocol version");

const HELLO_NEEDS_AUTH: Error = Error::new(
    "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> \
     <pass> option can be used to authenticate the client and select the RESP protocol version at the same time",
);

const NO_SUCH_DB: Error = Error::new("ERR SELECT is not allowed in cluster mode");

/// AUTH password | user password
pub fn auth(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let args = call.args;
    let (user, password) = match args.len() {
        2 if core.access.users().default_user().needs_no_password() => {
            return Err(NO_PASSWORD_SET);
        }
        2 => (acl::DEFAULT, args[1]),
        3 => (args[1], args[2]),
        _ => return Err(error::SYNTAX),
    };
    let is_secret = |secret: &NodeId| Password::of(secret.as_bytes()).matches(&Password::of(password));
    let secrets = || core.cluster.redis_secrets();
    match user == REDIS_NODE.as_bytes() && secrets().any(is_secret) {
        true => permissions::log_in_node(core, call.client, user),
        false => log_in(core, call, user, password)?,
    }
    call.client.reply_mut().ok();
    Ok(())
}

fn log_in(core: &mut Core, call: &mut Call<'_>, user: &[u8], password: &[u8]) -> CommandResult {
    let right = permissions::log_in(core, call.client, call.args, user, password);
    if right { Ok(()) } else { Err(WRONG_PASSWORD) }
}

/// The options of HELLO. `name` is an argument index.
#[derive(Default)]
struct Hello<'a> {
    user: Option<(&'a [u8], &'a [u8])>,
    name: Option<usize>,
}

/// HELLO [version [AUTH user password] [SETNAME name]]
pub fn hello(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let args = call.args;
    let proto = match args.get(1).map(|text| parse_integer(text)) {
        None => call.client.proto(),
        Some(Some(2)) => Proto::Resp2,
        Some(Some(3)) => Proto::Resp3,
        Some(Some(_)) => return Err(NO_PROTO),
        Some(None) => return Err(Error::new("ERR Protocol version is not an integer or out of range")),
    };
    let mut options = Hello::default();
    let mut at = 2;
    while at < args.len() {
        if args.is(at, "auth") && at + 2 < args.len() {
            options.user = Some((args[at + 1], args[at + 2]));
            at += 3;
        } else if args.is(at, "setname") && at + 1 < args.len() {
            check_name(args[at + 1])?;
            options.name = Some(at + 1);
            at += 2;
        } else {
            let option = String::from_utf8_lossy(args[at]);
            return Err(Error::text(format!("ERR Syntax error in HELLO option '{option}'")));
        }
    }
    if let Some((user, password)) = options.user {
        log_in(core, call, user, password)?;
    }
    if !call.client.is_logged_in() {
        return Err(HELLO_NEEDS_AUTH);
    }
    if let Some(index) = options.name {
        call.client.set_name(args.to_bytes(index));
    }
    call.client.reply_mut().proto = proto;
    let Core { env, cluster, .. } = &*core;
    let is_replica = match call.client.is_ingress() {
        true => first_replica_core(cluster).is_some() || core.data.is_imported(),
        false => cluster.myself().is_replica(),
    };
    let (id, role) = (call.client.id(), if is_replica { "replica" } else { "master" });
    let mode = if call.client.origin() == Origin::Ingress { "standalone" } else { "cluster" };
    describe_server(call.client.reply_mut(), id, mode, role, &env.config().general.availability_zone);
    Ok(())
}

fn describe_server(reply: &mut Reply, id: u64, mode: &str, role: &str, zone: &str) {
    reply.map(7 + usize::from(!zone.is_empty()));
    for (name, value) in [("server", "redis"), ("version", REDIS_VERSION)] {
        reply.bulk(name.as_bytes());
        reply.bulk(value.as_bytes());
    }
    reply.bulk(b"proto");
    reply.integer(if reply.proto == Proto::Resp3 { 3 } else { 2 });
    reply.bulk(b"id");
    reply.integer(id as i64);
    for (name, value) in [("mode", mode), ("role", role)] {
        reply.bulk(name.as_bytes());
        reply.bulk(value.as_bytes());
    }
    reply.bulk(b"modules");
    reply.array(0);
    if !zone.is_empty() {
        reply.bulk(b"availability_zone");
        reply.bulk(zone.as_bytes());
    }
}

/// SELECT index
pub fn select(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let (settings, number) = (core.data.settings(), call.args.integer(1)?);
    // A node that sends slots may fill every database that clients of this process can reach.
    let fills_ingress = call.client.is_importing()
        && core.env.process().has_ingress()
        && settings.databases > settings.cluster_databases;
    let origin = if fills_ingress { Origin::Ingress } else { call.client.origin() };
    if settings.lacks_databases(origin) && (1..16).contains(&number) {
        return Err(NO_SUCH_DB);
    }
    call.client.select(settings.database(origin, number)?);
    call.client.reply_mut().ok();
    Ok(())
}
