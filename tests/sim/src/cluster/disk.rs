//! Files that are saved asynchronously. Saving takes time, and messages that depend on it wait for fsync, like in the
//! server's `core::nodes_file`. A crash in the meantime leaves the old file, and no other node has learned of the new
//! one.

use base::NodeId;
use bytes::Bytes;
use cluster::trunk::Order;
use cluster::{FsyncBarrier, LinkId, Save, SiblingMessage, Write};

use crate::checks::Claim;
use crate::network::Socket;
use crate::world::{Event, World};

/// A message that may have to wait for fsync.
#[derive(Debug)]
pub enum PendingMessage {
    /// Data for another node.
    Packet(LinkId, Bytes),
    /// An order for the switch.
    Order(Order),
    /// A message for another core of the same process.
    Message(NodeId, SiblingMessage),
}

/// The disk of a node.
#[derive(Debug, Default)]
pub struct Disk {
    promises: FsyncBarrier<PendingMessage>,
    /// The file content being saved, and the claim that it contains.
    saving: Option<(String, Claim)>,
}

impl Disk {
    /// Whether data that other nodes rely on is not on the disk yet.
    pub fn has_unsaved_commitments(&self) -> bool {
        !self.promises.has_saved(self.promises.asked())
    }
}

impl World {
    /// Saves the file of node `i`, with the guarantee that `save` requires.
    pub(crate) fn save(&mut self, i: usize, save: Save) {
        let write = self.nodes[i].disk.promises.save(save);
        self.write(i, write);
        if self.options.disk_ms == 0 {
            self.sync(i);
            self.finish_saves(i);
        }
    }

    /// Syncs the file of node `i`, without any message waiting for it.
    pub(crate) fn sync(&mut self, i: usize) {
        let write = self.nodes[i].disk.promises.sync();
        self.write(i, write);
    }

    fn write(&mut self, i: usize, write: Write) {
        let (now, node) = (self.nodes[i].clock(self.now), &mut self.nodes[i]);
        node.cluster.iter_mut().for_each(|brain| brain.note_saves(&node.disk.promises, now));
        let Some(brain) = node.cluster.as_ref().filter(|_| write != Write::Nothing) else { return };
        self.outcome.writes += 1;
        self.outcome.written_lines += brain.nodes().size_hint().0 as u64;
        // Without faults nodes never restart, so the file is never read.
        let text = if self.options.fault_ms == 0 { String::new() } else { brain.nodes_conf() };
        if write == Write::Soon {
            node.conf = text;
            return;
        }
        node.disk.saving = Some((text, Claim::of(brain)));
        if self.options.disk_ms > 0 {
            let (number, life) = (node.disk.promises.saving().unwrap_or_default(), node.life);
            let at = self.now + 1 + self.disk.below(self.options.disk_ms);
            self.push(at, Event::Saved { node: i, life, number });
        }
    }

    /// Completes a save of node `i`. Returns the node, or `None` if the event is outdated or the node is stopped.
    pub(crate) fn disk_answers(&mut self, i: usize, life: u32, number: u64) -> Option<usize> {
        let node = &self.nodes[i];
        if node.life != life || node.disk.promises.saving() != Some(number) {
            return None;
        }
        if node.stopped {
            self.push(self.now + 50, Event::Saved { node: i, life, number });
            return None;
        }
        self.finish_save(i);
        Some(i)
    }

    fn finish_save(&mut self, i: usize) {
        let node = &mut self.nodes[i];
        let Some((text, claim)) = node.disk.saving.take() else { return };
        node.synced_conf.clone_from(&text);
        if !node.disk.promises.has_newer_write() {
            node.conf = text;
        }
        self.checks.claims(claim);
        let write = self.nodes[i].disk.promises.saved();
        while let Some(saying) = self.nodes[i].disk.promises.take() {
            self.say(i, saying);
        }
        self.write(i, write);
    }

    /// Waits until node `i` has finished saving, for callers that must not continue before.
    pub(crate) fn finish_saves(&mut self, i: usize) {
        while self.nodes[i].disk.saving.is_some() {
            self.finish_save(i);
        }
    }

    /// Sends a message of node `i` when the data it depends on is on the disk.
    pub(crate) fn send_when_saved(&mut self, i: usize, saying: PendingMessage) {
        if let Some(saying) = self.nodes[i].disk.promises.pass_or_hold(saying) {
            self.say(i, saying);
        }
    }

    fn say(&mut self, i: usize, saying: PendingMessage) {
        match saying {
            PendingMessage::Packet(link, bytes) => {
                self.checks.sent(&bytes);
                self.send(i, Socket::Link(link), bytes);
            }
            PendingMessage::Order(order) => self.order(i, order),
            PendingMessage::Message(to, message) => {
                if let SiblingMessage::Packet(bytes) = &message {
                    self.checks.sent(bytes);
                }
                let (to, from) = (self.by_id[&to], self.nodes[i].id);
                let life = self.nodes[to].life;
                self.push(self.now, Event::Sibling { to, life, from, message });
            }
        }
    }
}
