//! The requests with which a member introduces a client, and what the master checks before it serves that one.
//!
//! ```text
//! RELAY OFF
//! AUTH [masteruser] masterauth
//! REPLCONF RELAY group member proof address local-address has-replica state TCP|UNIX|TLS [certificate ...]
//! ```
//!
//! The member logs in as it does for replication. Applications often have that password too, so it must also prove that it
//! knows `cluster-secret`, or without one have the address of a member. The link then loses that login.

use std::net::SocketAddr;

use acl::Password;
use base::NodeId;
use commands::{CommandResult, Error, error};

use crate::client::call::Call;
use crate::client::connection::Client;
use crate::client::handlers::check_name;
use crate::core::Core;
use crate::group::Role;
use crate::process::session::SessionId;

pub(super) const NOT_MASTER: Error = Error::new("TRYAGAIN This process is not the master of that group");

const NO_MEMBER: Error = Error::new(
    "NOPERM Only a member of the group may relay clients. If its connections come from another address, set cluster-secret",
);

const PROTECTED: Error =
    Error::new("DENIED The master is in protected mode, and its default user has no password");

/// The proof for the client at `address`. It does not give the secret away.
fn proof(secret: &str, address: &[u8]) -> Password {
    Password::of(&[b"relay ", address, b" ", secret.as_bytes()].concat())
}

/// The requests for the client of `session`, and their number; `None` if it is gone.
pub(super) fn write(core: &Core, session: SessionId) -> Option<(Vec<u8>, usize)> {
    let (client, own) = (core.clients.of(session)?, core.replication.replica_info(&core.env));
    let mut out = Vec::new();
    resp::write_command(&mut out, ["RELAY", "OFF"].iter());
    if !own.password.is_empty() {
        let user = if own.user.is_empty() { "default" } else { &own.user };
        resp::write_command(&mut out, ["AUTH", user, &own.password].iter());
    }
    let certificates = client.certificates();
    let transport: &[u8] = match certificates {
        Some(_) => b"TLS",
        None if client.listener().is_unix() => b"UNIX",
        None => b"TCP",
    };
    // The path of a unix socket may have any characters.
    let [peer, local] =
        [client.peer(), client.local()].map(|text| text.replace(|it: char| !it.is_ascii_graphic(), "?"));
    let proof = proof(&core.env.config().cluster.secret, peer.as_bytes()).to_hex();
    let ([group, member], state) =
        (["group_id", "group_myid"].map(|name| core.shared.group.field(name)), client.state());
    let has_replica = if core.group.refuses_keys() { "0" } else { "1" };
    let mut words = ["REPLCONF", "RELAY", &group, &member, &proof, &peer, &local, has_replica]
        .map(str::as_bytes)
        .to_vec();
    words.extend([&state, transport].into_iter().chain(certificates.iter().flatten().map(Vec::as_slice)));
    resp::write_command(&mut out, words.iter());
    Some((out, 2 + usize::from(!own.password.is_empty())))
}

fn is_member(core: &Core, link: &Client, given: &[u8], address: &[u8]) -> bool {
    let config = &core.env.config().cluster;
    let proves = |secret: &String| {
        !secret.is_empty()
            && Password::from_hex(given).is_some_and(|given| given.matches(&proof(secret, address)))
    };
    let has_address = || {
        let Ok(own) = link.peer().parse::<SocketAddr>().map(|own| own.ip()) else { return false };
        core.shared.group.member_ips().iter().any(|ip| *ip == own || ip.is_loopback() && own.is_loopback())
    };
    proves(&config.secret) || proves(&config.secondary_secret) || config.secret.is_empty() && has_address()
}

/// REPLCONF RELAY ...
pub fn accept(core: &Core, call: &mut Call<'_>) -> CommandResult {
    let (words, config) = (call.args.to_vec(), core.env.config());
    let [_, _, group, member, proof, peer, local, has_replica, state, transport, ref certificates @ ..] =
        words[..]
    else {
        return Err(error::SYNTAX);
    };
    let link = &mut *call.client;
    if *core.group.role() != Role::Master || group != core.shared.group.field("group_id").as_bytes() {
        return Err(NOT_MASTER);
    }
    let is_new = call.may_block
        && link.is_ingress()
        && link.is_portable()
        && !link.is_relayed()
        && !link.has_used_keys();
    if !is_new || !is_member(core, link, proof, peer) {
        return Err(NO_MEMBER);
    }
    check_name(peer).and(check_name(local)).map_err(|_| error::SYNTAX)?;
    let [peer, local] = [peer, local].map(String::from_utf8_lossy);
    let is_remote = peer.parse::<SocketAddr>().is_ok_and(|peer| !peer.ip().is_loopback());
    if is_remote && config.network.protected_mode && core.access.users().default_user().needs_no_password() {
        return Err(PROTECTED);
    }
    match transport {
        b"TLS" => core.tls.check_client(certificates).map_err(|why| Error::text(format!("DENIED {why}")))?,
        b"TCP" if config.ingress_ports().0 == 0 => return Err(Error::new("DENIED The master requires TLS")),
        b"TCP" | b"UNIX" => {}
        _ => return Err(error::SYNTAX),
    }
    let member = NodeId::from_bytes(member).map_err(|_| error::SYNTAX)?;
    link.set_state(state, &core.access, core.data.settings())?;
    link.become_guest(member, &peer, &local, has_replica == b"1");
    link.reply_mut().ok();
    Ok(())
}
