//! `group.conf`, which has the format of `nodes.conf`. As there, packets wait until what they announce is on disk.

use std::io;

use bytes::Bytes;
use cluster::{Cluster, LinkId, Save, Write};
use config::{Config, Layout, read_text, reason};
use runtime::clock;
use runtime::log::{notice, warning};

use crate::cluster_node;
use crate::core::Core;
use crate::group::drive::member;
use crate::group::member::cluster_config;
use crate::process::CoreLocation;
use crate::process::folders::group_file;
use crate::process::own_address;
use crate::storage::folders;
use crate::storage::folders::cluster_state::cluster_random;

/// At a start: a member stays one without the directive. It would otherwise take writes beside the master.
pub fn adopt_layout(config: &mut Config) {
    if !config.is_replicated() && group_file(config).exists() {
        notice!("Using cluster-layout replicated, because {} exists.", group_file(config).display());
        config.ringmaster.cluster_layout = Layout::Replicated;
    }
}

/// Checks that the process can be a member. `first` is the state of its first core.
pub(super) fn check(config: &Config, first: &Cluster, cores: usize) -> Result<(), String> {
    let (port, tls_port) = config.ingress_ports();
    let lack = match () {
        () if config.tls.replication && tls_port == 0 => "ingress-tls-port, because of tls-replication",
        () if !config.tls.replication && port == 0 => {
            "ingress-port, or ingress-tls-port with tls-replication"
        }
        () if config.main_port() == 0 => "port or tls-port for the cluster bus",
        () if first.nodes().count() > cores => "a process that is not part of a sharded cluster",
        () if !has_all_slots(first) => "a process whose cores are masters and serve all slots",
        () => return folders::lock(&group_file(config)),
    };
    Err(format!("cluster-layout replicated needs {lack}"))
}

fn has_all_slots(core: &Cluster) -> bool {
    core.nodes().all(|node| node.is_master())
        && core.nodes().map(|node| node.slots.len()).sum::<usize>() == base::SLOT_COUNT
}

/// A state machine that knows no group.
pub(super) fn new_cluster(config: &Config, first: &CoreLocation, now: u64) -> Cluster {
    let mut cluster = Cluster::new(cluster_config(config, first, false), cluster_random(), now);
    cluster.assume_own_ip(own_address::configured(config), now);
    cluster
}

/// At a start: the state machine of the group, if the layout has one.
pub fn load(config: &Config, first: &CoreLocation, cores: &[Cluster]) -> Result<Option<Cluster>, String> {
    let (is_witness, path, now) = (config.ringmaster.cluster_witness, group_file(config), clock::unix_ms());
    if !config.is_replicated() {
        return if is_witness {
            Err("cluster-witness needs cluster-layout replicated".into())
        } else {
            Ok(None)
        };
    }
    check(config, &cores[0], cores.len())?;
    if !path.exists() {
        return Ok(Some(new_cluster(config, first, now)));
    }
    let text = read_text(&path).map_err(|e| format!("{} cannot be read: {e}", path.display()))?;
    let mut cluster = Cluster::load(&text, cluster_config(config, first, false), cluster_random(), now)
        .map_err(|e| format!("Unrecoverable error: corrupted cluster config file {}: {e}", path.display()))?;
    if is_witness && cluster.myself().serves_slots() {
        return Err("This process is the master of its group, so it cannot be a witness".into());
    }
    if config.master_address().is_some() && config.master_address() != cluster.roster().source {
        warning!(
            "replicaof is ignored, because it applies only to a new group. Send REPLICAOF to the primary."
        );
    }
    own_address::forget_old(config, std::slice::from_mut(&mut cluster));
    Ok(Some(cluster))
}

/// A process that is in no group yet has promised nothing, and may start with another layout.
pub(super) fn save(core: &mut Core, save: Save) {
    if member(core).cluster.is_formed() {
        let write = member(core).saves.save(save);
        begin(core, write);
    }
}

/// Saves the changes that nothing waits for, and repeats a save that has failed.
pub(super) fn sync(core: &mut Core) {
    let write = member(core).saves.sync();
    begin(core, write);
}

fn begin(core: &mut Core, write: Write) {
    if write == Write::Synced {
        let (path, text) = (group_file(core.env.config()), member(core).cluster.nodes_conf());
        core.spawn(async move |core| {
            let outcome = folders::replace_file(&path, text.as_bytes()).await;
            end(&mut core.borrow_mut(), outcome);
        });
    }
}

fn end(core: &mut Core, outcome: io::Result<()>) {
    let has_failed_before = std::mem::replace(&mut member(core).cannot_save, outcome.is_err());
    if let Err(e) = outcome {
        if !has_failed_before {
            warning!(
                "Could not write group.conf: {}. This member stops announcing changes and keeps retrying.",
                reason(&e)
            );
        }
        return member(core).saves.failed();
    }
    let write = member(core).saves.saved();
    member(core).has_news = true;
    while let Some((link, bytes)) = member(core).saves.take() {
        cluster_node::send_packet(core, link, bytes);
    }
    begin(core, write);
    if has_failed_before {
        warning!("group.conf can be written again.");
        let now = core.env.bus_now();
        member(core).cluster.resume_after_loss(now);
    }
}

pub(super) fn send_when_saved(core: &mut Core, link: LinkId, bytes: Bytes) {
    let member = member(core);
    // Packets would pile up while writing fails, and the others tolerate their loss.
    if (!member.cannot_save || member.is_saved())
        && let Some((link, bytes)) = member.saves.pass_or_hold((link, bytes))
    {
        cluster_node::send_packet(core, link, bytes);
    }
}
