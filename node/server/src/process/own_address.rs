//! The IP address of this process's nodes before a link has told it.

use std::io;
use std::net::{IpAddr, UdpSocket};

use base::NodeId;
use cluster::Cluster;
use config::Config;

/// `cluster-announce-ip`, else the first address in `bind` that is no wildcard, else the loopback address.
pub fn configured(config: &Config) -> &str {
    let announced = Some(config.cluster.announce_ip.as_str()).filter(|ip| !ip.is_empty());
    announced.or_else(|| bound(config).find(|address| !is_wildcard(address))).unwrap_or("127.0.0.1")
}

/// The address after `cluster-announce-ip` was cleared. The `former` one stays if the process can be reached at it.
pub fn after_clearing<'a>(config: &'a Config, former: &'a str) -> &'a str {
    if is_listened_on(config, former) { former } else { configured(config) }
}

/// Takes from `cores` the addresses of the last run at which they can no longer be reached.
pub fn forget_old(config: &Config, cores: &mut [Cluster]) {
    let ids: Vec<NodeId> = cores.iter().map(Cluster::my_id).collect();
    let announced = &config.cluster.announce_ip;
    let is_gone = |ip: &str| !announced.is_empty() || !is_listened_on(config, ip);
    cores.iter_mut().for_each(|core| core.replace_own_address(&ids, is_gone, announced));
}

fn is_listened_on(config: &Config, address: &str) -> bool {
    if bound(config).any(|bound| bound == address) {
        return true;
    }
    let Ok(ip) = address.parse::<IpAddr>() else { return false };
    // A host name in `bind` may stand for any address of this machine, too.
    let may_cover =
        |bound: &str| is_wildcard(bound) || bound.parse().ok().is_none_or(|bound: IpAddr| bound == ip);
    bound(config).any(may_cover)
        && !UdpSocket::bind((ip, 0)).is_err_and(|e| e.kind() == io::ErrorKind::AddrNotAvailable)
}

fn bound(config: &Config) -> impl Iterator<Item = &str> {
    config.network.bind.iter().map(|address| address.trim_start_matches('-'))
}

fn is_wildcard(address: &str) -> bool {
    matches!(address, "*" | "::*" | "0.0.0.0" | "::")
}
