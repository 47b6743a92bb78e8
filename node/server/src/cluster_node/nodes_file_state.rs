//! The state of `nodes.conf` writes: which save is in progress, and which messages and replies wait for it.
//!
//! The writing itself, and its rules, are in `cluster_node::nodes_file`.
//!
//! Ordinary client replies do not wait for `nodes.conf`, with one exception: after this core has become the owner of
//! slots, replies wait until the claim is on disk. Otherwise a crash could lose the claim, and with it writes that were
//! already acknowledged.

use std::fs::{self, File};
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::{io, mem};

use base::NodeId;
use bytes::Bytes;
use cluster::trunk::Order;
use cluster::{Cluster, Found, FsyncBarrier, LinkId, Save, SiblingMessage, Write};
use config::durable::{Replacement, write_atomically};
use config::{Config, reason};
use recovery::quick;
use runtime::log::warning;
use runtime::ring::{ClientRing, Op, Token};

use crate::client::held_replies::{HeldReplies, Source};
use crate::cluster_node::ClusterNode;
use crate::cluster_node::quick_file::{QuickFile, QuickSaves};
use crate::process::{CoreLocation, folders};

/// What a sibling may learn only when `nodes.conf` has it.
pub enum Announcement {
    /// A message of the cluster state machine.
    Cluster(Box<SiblingMessage>),
    /// The new ID of this node.
    Identity(NodeId),
    /// The handover with this ID has succeeded.
    HandoverTaken(NodeId),
}

/// A message that may have to wait until `nodes.conf` is on disk.
pub(super) enum HeldMessage {
    /// Bytes for another node.
    Packet(LinkId, Bytes),
    /// An order for the bus thread.
    Order(Order),
    /// A message for the sibling with this core number.
    Message(u16, Announcement),
}

/// Progress of writing `nodes.conf`.
#[derive(Default)]
pub struct NodesFile {
    /// Numbers the saves and holds messages until their save is on disk.
    barrier: FsyncBarrier<HeldMessage>,
    /// The fsync that the save in progress needs next.
    step: Option<FsyncStep>,
    /// Whether the fsync of `step` has been submitted.
    fsync_submitted: bool,
    /// Client replies wait until this save is on disk.
    replies_after: u64,
    /// The number of the last save that is on disk.
    saved: u64,
    /// Whether the last write failed.
    failing: bool,
    /// The path and the identity of `nodes.conf`, if that was needed since the file was replaced.
    identity: Option<(PathBuf, u64)>,
    /// The number of the last state that was written beside `nodes.conf`.
    last_number: u64,
    /// Whether the last command that changed the cluster is SETSLOT, and `nodes.conf` was not replaced since.
    is_resharding: bool,
    quick_file: QuickFile,
    /// The part of it that takes the saves during a resharding, unless it is being synced.
    quick: Option<QuickSaves>,
}

/// What to fsync next: the new file, then its folder.
enum FsyncStep {
    /// The new file, and its checksum. After its fsync, it replaces the old one.
    Content(Replacement, u64),
    /// The folder, which makes the replacement durable.
    Folder(File),
    /// The only step of a save that leaves `nodes.conf` as it is.
    Quick(QuickSaves),
}

/// What an fsync has achieved.
pub(super) enum Synced {
    /// `nodes.conf` is replaced by a version with this checksum, and its folder is synced next.
    Replaced(u64),
    /// The save is complete.
    Saved,
}

impl ClusterNode {
    /// Submits the fsync that the save in progress needs next, and tells the replies which save they must wait for.
    #[inline]
    pub fn commit_nodes_conf(&mut self, ring: &mut ClientRing, held: &mut HeldReplies) {
        let file = &mut self.nodes_file;
        let token = Token::of(Op::SyncNodes, 0);
        match file.next_fsync() {
            Some(FsyncStep::Content(new, _)) => ring.sync_all(token, new.file().as_raw_fd()),
            Some(FsyncStep::Folder(folder)) => ring.sync_all(token, folder.as_raw_fd()),
            Some(FsyncStep::Quick(quick)) => ring.sync(token, quick.file().as_raw_fd()),
            None => {}
        }
        held.require(Source::NodesConf, file.replies_after);
        held.pass(Source::NodesConf, file.saved);
    }

    /// Holds all client replies until the saves of `nodes.conf` that were requested so far are on disk.
    pub fn hold_replies_until_saved(&mut self) {
        self.nodes_file.replies_after = self.nodes_file.barrier.asked();
    }

    /// Whether replies are held for a claim that is not on disk yet.
    pub fn has_unsaved_claim(&self) -> bool {
        self.nodes_file.saved < self.nodes_file.replies_after
    }

    /// Whether the last write of `nodes.conf` failed.
    pub fn cannot_save(&self) -> bool {
        self.nodes_file.failing
    }
}

impl NodesFile {
    /// Starts to sync `new`, which replaces the old file after its fsync.
    pub(super) fn begin_sync(&mut self, new: Replacement, checksum: u64) {
        self.next_step(FsyncStep::Content(new, checksum));
    }

    /// Notes whether a command that changes the cluster is SETSLOT.
    pub(super) fn set_resharding(&mut self, is_resharding: bool) {
        self.is_resharding = is_resharding;
    }

    /// Writes `state` beside `nodes_conf`, without fsync.
    pub(super) fn write_unsynced(&mut self, nodes_conf: &Path, state: &str) -> io::Result<()> {
        self.identity.take_if(|(path, _)| path != nodes_conf);
        let identify = || (nodes_conf.to_owned(), quick::names_of(nodes_conf).unwrap_or_default()[0]);
        let present = self.identity.get_or_insert_with(identify).1;
        let coming = if let Some(FsyncStep::Content(_, checksum)) = self.step { checksum } else { present };
        self.last_number += 1;
        self.quick_file.write(nodes_conf, quick::encode([present, coming], self.last_number, state))
    }

    /// During a resharding, starts to save `state` beside `nodes_conf`. Returns false if that file must be replaced.
    pub(super) fn begin_quick_save(&mut self, nodes_conf: &Path, state: &str) -> bool {
        self.last_number += 1;
        let quick = self.quick.take().filter(|_| self.is_resharding);
        let Some(quick) = quick.and_then(|quick| quick.write(nodes_conf, self.last_number, state)) else {
            return false;
        };
        self.next_step(FsyncStep::Quick(quick));
        self.replace_soon();
        true
    }

    /// Has `nodes.conf` replaced at the next tick.
    fn replace_soon(&mut self) {
        self.barrier.save(Save::Soon);
    }

    /// Renews the file beside `nodes_conf`, which now has this `checksum`. The fsync of the folder, which comes next,
    /// covers that too.
    pub(super) fn renew_side_files(&mut self, nodes_conf: &Path, checksum: u64) {
        let checksum = mem::take(&mut self.is_resharding).then_some(checksum);
        // If that fails, saves only take longer.
        self.quick = self.quick_file.renew(nodes_conf, self.barrier.has_newer_write(), checksum);
        if checksum.is_some() {
            self.replace_soon();
        }
    }

    fn next_step(&mut self, step: FsyncStep) {
        (self.step, self.fsync_submitted) = (Some(step), false);
    }

    /// The fsync that must be submitted now. Each is returned once.
    #[inline]
    fn next_fsync(&mut self) -> Option<&FsyncStep> {
        self.step.as_ref().filter(|_| !mem::replace(&mut self.fsync_submitted, true))
    }

    /// Handles the result of an fsync. `None` if its save was abandoned.
    ///
    /// # Errors
    /// The fsync or the replacement of the old file failed.
    pub(super) fn end_fsync(&mut self, result: i32) -> io::Result<Option<Synced>> {
        let Some(step) = self.step.take() else { return Ok(None) };
        if result < 0 {
            return Err(io::Error::from_raw_os_error(-result));
        }
        Ok(Some(match step {
            FsyncStep::Content(new, checksum) => {
                self.identity = None;
                self.next_step(FsyncStep::Folder(new.put()?));
                Synced::Replaced(checksum)
            }
            FsyncStep::Folder(_) => Synced::Saved,
            FsyncStep::Quick(quick) => {
                self.quick = Some(quick);
                Synced::Saved
            }
        }))
    }

    /// Requests a save that is as durable as `save` says. Returns what to write now.
    pub(super) fn request(&mut self, save: Save) -> Write {
        self.barrier.save(save)
    }

    /// Returns what to write, so that changes for which nothing waits reach the disk.
    pub(super) fn request_sync(&mut self) -> Write {
        let write = self.barrier.sync();
        // This save must reach `nodes.conf` itself.
        self.quick.take_if(|_| write == Write::Synced);
        write
    }

    /// The save in progress is on disk. Returns what to write for the changes made meanwhile.
    pub(super) fn complete_save(&mut self) -> Write {
        self.saved = self.barrier.saving().unwrap_or(self.saved);
        self.barrier.saved()
    }

    /// The next held message whose save is on disk.
    pub(super) fn next_released(&mut self) -> Option<HeldMessage> {
        self.barrier.take()
    }

    /// Abandons the save in progress. Returns whether a change still has to reach the disk.
    pub(super) fn abandon_save(&mut self) -> bool {
        self.step = None;
        self.barrier.has_unsynced()
    }

    /// The save in progress has failed. It is tried again at the next tick.
    pub(super) fn retry_save(&mut self) {
        self.barrier.failed();
    }

    /// Notes that a write failed. Returns whether it is the first failure since the last success.
    pub(super) fn write_failed(&mut self) -> bool {
        !mem::replace(&mut self.failing, true)
    }

    /// Notes that a save succeeded. Returns whether a write before it had failed.
    pub(super) fn write_succeeded(&mut self) -> bool {
        mem::take(&mut self.failing)
    }

    /// Returns `held` if it may leave now. Otherwise holds it until the changes that it announces are on disk, or drops
    /// it if it is a packet and writing fails.
    pub(super) fn pass_or_hold(&mut self, held: HeldMessage) -> Option<HeldMessage> {
        let is_packet = !matches!(held, HeldMessage::Message(..) | HeldMessage::Order(Order::Rename(_)));
        if self.failing && !self.has_saved(self.save_to_await()) && is_packet {
            return None; // Packets would pile up while writing fails, and other nodes tolerate their loss.
        }
        self.barrier.pass_or_hold(held)
    }

    /// Tells the state machine which saves its messages wait for.
    pub(super) fn report_to(&self, cluster: &mut Cluster, now: u64) {
        cluster.note_saves(&self.barrier, now);
    }

    /// The number of the save that a message sent now must wait for.
    pub(super) fn save_to_await(&self) -> u64 {
        self.barrier.asked()
    }

    /// Whether save `number` is on disk.
    #[inline]
    pub(super) fn has_saved(&self, number: u64) -> bool {
        self.barrier.has_saved(number)
    }
}

/// At a start: `cores` whose `nodes.conf` was lost or replaced get their state back from a sibling. A file that is given
/// up is kept under another name.
///
/// # Errors
/// That file cannot be kept. The message names it.
pub fn restore_lost(
    config: &Config,
    locations: &[CoreLocation],
    cores: &mut [Cluster],
    now: u64,
) -> Result<(), String> {
    let files = &config.persistence;
    let data = if files.appendonly { &files.appenddirname } else { &files.dbfilename };
    let has_data = |location: &CoreLocation| folders::folder(config, location).join(data).exists();
    let is_stored = locations.iter().any(has_data);
    let look = |location| Found {
        state: fs::metadata(folders::cluster_file(config, location))
            .is_ok_and(|m| m.is_file() && m.len() > 0),
        data: has_data(location) || !is_stored,
    };
    let found: Vec<Found> = locations.iter().map(look).collect();
    for i in cluster::restore_identities(cores, &found, now).into_iter().filter(|i| found[*i].state) {
        let file = folders::cluster_file(config, &locations[i]);
        let kept = file.with_extension(format!("conf.kept-{now}"));
        fs::read(&file)
            .and_then(|content| write_atomically(&kept, &content))
            .map_err(|e| format!("{} cannot be written: {}", kept.display(), reason(&e)))?;
        warning!(
            "The node ID in {} is not the one that the other cores have for core {i}. The file is kept as {}",
            file.display(),
            kept.display()
        );
    }
    Ok(())
}
