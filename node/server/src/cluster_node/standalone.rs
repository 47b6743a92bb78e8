//! `ingress-standalone`: the ingress does not tell its clients that there is a cluster.
//!
//! Some clients and tools ask INFO or try CLUSTER SLOTS to find out what a server is. If they find a cluster, they
//! leave the ingress for the ports of the cores, which have neither its databases nor its commands on several slots.

use commands::table::{CommandRef, Group, Run, ServerCommand};
use commands::{Error, Origin};

use crate::process::env::Env;

/// The reply of a standalone server to a cluster command.
pub const NO_CLUSTER: Error = Error::new("ERR This instance has cluster support disabled");

/// Whether a command gets [`NO_CLUSTER`]. As in Valkey, READONLY and READWRITE are accepted.
#[inline]
pub fn refuses(env: &Env, origin: Origin, command: CommandRef) -> bool {
    env.is_standalone_for(origin == Origin::Ingress)
        && match command.run {
            Run::Server(ServerCommand::Readonly | ServerCommand::Readwrite) => false,
            Run::Server(ServerCommand::Trimslots) => true,
            _ => command.group == Group::Cluster,
        }
}
