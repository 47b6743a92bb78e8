//! Writes `nodes.conf` without blocking the core.
//!
//! Some changes are commitments to other nodes: a vote, an epoch, a claim of slots. Whatever announces them waits until
//! they are on disk: packets, messages to siblings, and the reply to the command that made the change.
//!
//! The file is replaced atomically: write a new file, fsync it, rename it, fsync the folder. Both fsyncs run on the
//! core's io_uring. One save runs at a time, and changes made meanwhile go into the next one. SETSLOT commits to
//! nothing, so its change is written at once to `quick_file`, and saved later together with others. The
//! saves that a resharding does wait for go there too.
//!
//! If a write fails, it is retried at every tick, and messages that wait for it keep waiting. Redis exits then,
//! because a node must not announce what it may forget. This node keeps serving clients but sends nothing on the bus,
//! so a replica eventually replaces it. Commands that change the cluster get an error meanwhile.

use std::io;
use std::path::PathBuf;

use base::probe::{self, Mark};
use bytes::Bytes;
use cluster::trunk::Order;
use cluster::{LinkId, Save, Write};
use config::durable::{Replacement, write_atomically};
use config::reason;
use runtime::log::warning;

use crate::client::Clients;
use crate::client::connection::{Client, Role};
pub use crate::cluster_node::nodes_file_state::Announcement;
use crate::cluster_node::nodes_file_state::{HeldMessage, Synced};
use crate::cluster_node::{ClusterNode, quick_file};
use crate::core::Core;
use crate::core::message::Message;
use crate::process::env::Env;
use crate::process::folders;

impl ClusterNode {
    fn failed_save(&mut self, clients: &mut Clients, e: &io::Error) {
        self.nodes_file.retry_save();
        self.failed_nodes_conf(clients, e);
    }

    fn failed_nodes_conf(&mut self, clients: &mut Clients, e: &io::Error) {
        if self.nodes_file.write_failed() {
            warning!(
                "Could not write the cluster configuration file: {}. This node stops announcing changes and \
                 keeps retrying.",
                reason(e)
            );
        }
        // Their replies are written already, and would confirm what is not saved.
        let waits = |client: &&Client| {
            client.role() == Role::Client && !self.nodes_file.has_saved(client.awaited_save())
        };
        let waiting: Vec<u32> = clients.iter().filter(waits).map(Client::index).collect();
        waiting.into_iter().for_each(|index| clients.close(index));
    }
}

/// Saves the state of the cluster state machine as durably as `save` says.
pub fn save_nodes_conf(core: &mut Core, save: Save) {
    // A change that waits for an fsync must outlive a kill meanwhile, like any other: the node acts on it already.
    let first = (save == Save::Durable).then(|| core.node.nodes_file.request(Save::Soon));
    let second = core.node.nodes_file.request(save);
    core.node.nodes_file.report_to(&mut core.cluster, core.env.bus_now());
    let mut content = None;
    first.into_iter().chain([second]).for_each(|write| write_nodes_conf(core, write, &mut content));
}

/// Syncs changes to disk that nothing waits for.
pub fn sync_nodes_conf(core: &mut Core) {
    let write = core.node.nodes_file.request_sync();
    write_nodes_conf(core, write, &mut None);
}

fn nodes_conf_path(env: &Env) -> PathBuf {
    folders::cluster_file(env.config(), env.location())
}

/// `content` keeps the text for another write of the same state.
fn write_nodes_conf(core: &mut Core, write: Write, content: &mut Option<String>) {
    if write == Write::Nothing {
        return;
    }
    let (file, content) =
        (nodes_conf_path(&core.env), content.get_or_insert_with(|| core.cluster.nodes_conf()));
    if write == Write::Soon {
        if let Err(e) = core.node.nodes_file.write_unsynced(&file, content) {
            core.node.failed_nodes_conf(&mut core.clients, &e);
        }
        return;
    }
    // The event loop owns the ring and must submit the fsync.
    core.scheduler.keep_awake();
    if core.node.nodes_file.begin_quick_save(&file, content) {
        return probe::mark(Mark::ClusterStateIsSavedQuickly);
    }
    match Replacement::write(&file, content.as_bytes()) {
        Ok(new) => core.node.nodes_file.begin_sync(new, recovery::quick::checksum(content.as_bytes())),
        Err(e) => core.node.failed_save(&mut core.clients, &e),
    }
}

/// Sends a message to a sibling as soon as the changes that it announces are on disk.
pub fn send_when_saved(core: &mut Core, sibling: u16, message: Announcement) {
    send_or_hold(core, HeldMessage::Message(sibling, message));
}

/// Like [`send_when_saved`], for a packet to another node.
pub fn send_packet_when_saved(core: &mut Core, link: LinkId, bytes: Bytes) {
    send_or_hold(core, HeldMessage::Packet(link, bytes));
}

/// Like [`send_when_saved`], for an order to the bus thread.
pub fn order_when_saved(core: &mut Core, order: Order) {
    let send = if order.awaits_save() { send_or_hold } else { send_held };
    send(core, HeldMessage::Order(order));
}

fn send_or_hold(core: &mut Core, held: HeldMessage) {
    if let Some(held) = core.node.nodes_file.pass_or_hold(held) {
        send_held(core, held);
    }
}

fn send_held(core: &mut Core, held: HeldMessage) {
    match held {
        HeldMessage::Message(sibling, message) => core.mesh.send(sibling, || match &message {
            Announcement::Cluster(message) => Message::Cluster(message.clone()),
            Announcement::Identity(id) => Message::Identity(*id),
            Announcement::HandoverTaken(id) => Message::HandoverTaken(*id),
        }),
        HeldMessage::Packet(link, bytes) => super::send_packet(core, link, bytes),
        HeldMessage::Order(order) => core.shared.bus_mail.order(core.env.index(), &order),
    }
}

/// Handles the result of an fsync.
pub fn synced_nodes_conf(core: &mut Core, result: i32) {
    match core.node.nodes_file.end_fsync(result) {
        Ok(Some(Synced::Saved)) => saved_nodes_conf(core),
        Ok(Some(Synced::Replaced(checksum))) => {
            let file = nodes_conf_path(&core.env);
            core.node.nodes_file.renew_side_files(&file, checksum);
        }
        Ok(None) => {}
        Err(e) => core.node.failed_save(&mut core.clients, &e),
    }
}

/// Completes a save: sends what waited for it, and saves the changes made meanwhile.
fn saved_nodes_conf(core: &mut Core) {
    let had_failed = core.node.nodes_file.write_succeeded();
    let write = core.node.nodes_file.complete_save();
    core.node.nodes_file.report_to(&mut core.cluster, core.env.bus_now());
    while let Some(held) = core.node.nodes_file.next_released() {
        send_held(core, held);
    }
    write_nodes_conf(core, write, &mut None);
    if had_failed {
        warning!("The cluster configuration file can be written again.");
        core.update_cluster_facts();
        core.cluster.resume_after_loss(core.env.bus_now());
        core.cluster_changed();
    }
}

/// Writes and syncs all changes, blocking. For the end of the process.
pub fn finish_nodes_conf(core: &mut Core) {
    if core.node.nodes_file.abandon_save() || core.cluster.has_unsaved_news() {
        match write_atomically(&nodes_conf_path(&core.env), core.cluster.nodes_conf().as_bytes()) {
            Ok(()) => {
                quick_file::remove(&nodes_conf_path(&core.env));
            }
            Err(e) => warning!("Could not write the cluster configuration file: {}", reason(&e)),
        }
    }
}
