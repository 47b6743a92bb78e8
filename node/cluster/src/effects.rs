//! Effects: the only output of the cluster state machine.
//!
//! The driver must apply effects in order. One rule makes votes safe: after an [`Effect::SaveConfig`] with
//! [`Save::is_awaited`], no later [`Effect::Send`], [`Effect::Sibling`] or reply to a client may leave before the file
//! is on disk. A later packet may contain a promise that the file must not lose (a vote, an epoch). The driver may
//! serve clients meanwhile.

use base::{NodeId, Slot};
use bytes::Bytes;

use crate::links::LinkId;
use crate::move_notes::MoveNote;
use crate::position::Position;
use crate::siblings::SiblingMessage;
use crate::slot_set::SlotSet;
use crate::trunk::Order;

/// Log levels, as in Redis's `loglevel`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Level {
    /// `LL_VERBOSE`.
    Verbose,
    /// `LL_NOTICE`, for a line that many cores have for one event.
    Routine,
    /// `LL_NOTICE`.
    Notice,
    /// `LL_WARNING`, for a line that many cores have for one event.
    RoutineWarning,
    /// `LL_WARNING`.
    Warning,
}

/// How durably `nodes.conf` must be saved, in ascending order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Save {
    /// Synced within a second. Nothing waits for that.
    Batched,
    /// Written at once, so that it survives a crash of the process, and synced within a second. Nothing waits for that.
    Soon,
    /// Synced to disk before any later packet leaves. For a change that matters only once it is told, such as a vote.
    Promise,
    /// Both `Soon` and `Promise`.
    Durable,
}

impl Save {
    /// Whether the state must be written at once, without waiting for a save in progress.
    pub fn is_immediate(self) -> bool {
        matches!(self, Save::Soon | Save::Durable)
    }

    /// Whether later packets wait for it.
    pub fn is_awaited(self) -> bool {
        self >= Save::Promise
    }

    /// The save that does for both.
    pub fn and(self, other: Save) -> Save {
        match self.max(other) {
            Save::Promise if self.min(other).is_immediate() => Save::Durable,
            save => save,
        }
    }
}

/// An action for the driver.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Open a connection, then call [`crate::Cluster::link_connected`] or [`crate::Cluster::link_failed`].
    Connect {
        /// The ID of the link.
        link: LinkId,
        /// IP address to connect to.
        ip: String,
        /// Bus port.
        port: u16,
    },
    /// Send bytes on a link. Bytes for a link that is gone are dropped.
    Send {
        /// The ID of the link.
        link: LinkId,
        /// Whole packets.
        bytes: Bytes,
    },
    /// Close a link. No event follows for it.
    Close {
        /// The ID of the link.
        link: LinkId,
    },
    /// Pass an order to the switch. See [`Order::awaits_save`].
    Switch(Order),
    /// Pass a message to a sibling in memory.
    Sibling {
        /// The sibling's node ID.
        to: NodeId,
        /// The message.
        message: SiblingMessage,
    },
    /// Write [`crate::Cluster::nodes_conf`] to disk, atomically.
    SaveConfig {
        /// How durably it must be saved.
        save: Save,
    },
    /// Write a log line.
    Log {
        /// The log level.
        level: Level,
        /// The line.
        text: String,
    },
    /// Delete all keys of these slots, because another master owns them now.
    DeleteKeys(Vec<Slot>),
    /// Put this note into the replication stream.
    TellReplicas(MoveNote, SlotSet),
    /// Call [`crate::Cluster::report_keys`], unless the keys are still being loaded.
    ReportKeys {
        /// The node that asks.
        to: NodeId,
        /// The slot that it asks about.
        slot: Slot,
    },
    /// Send this SETSLOT to the replicas.
    ReplicateSetSlot(Slot, crate::SetSlot),
    /// These slots left this node or its master. Drop their shard channels.
    SlotsReleased(Vec<Slot>),
    /// These slots moved between two cores of this process, possibly including this one. Commands already sent to the
    /// previous owner may still be in transit.
    SlotsMoved {
        /// The previous owner.
        from: NodeId,
        /// The new owner.
        to: NodeId,
        /// The slots.
        slots: Vec<Slot>,
    },
    /// Replicate this master from now on. Sent again when its address changes.
    BecomeReplicaOf {
        /// The master's node ID.
        id: NodeId,
        /// The master's IP address.
        ip: String,
        /// The client port replication uses.
        port: u16,
        /// Whether the master has a different replication history, so that only a full synchronisation is safe.
        full_sync: bool,
    },
    /// Stop replicating: this node is a master now.
    BecomeMaster,
    /// No replica replaces this master after its restart. It goes on with the data that it has loaded.
    ContinueAsMaster,
    /// This master goes on from data at this position, although other nodes of its shard may have much more. `None` after a
    /// promotion with the recent data of a running master, or a restart with an AOF. [`crate::Cluster::overruled`] applies either way.
    Overrule(Option<Position>),
    /// Keep a copy of the data if a full synchronization replaces them: the new master lacks the writes of this node.
    KeepCopy,
    /// Reply to no client until the save of this event is on disk.
    HoldRepliesUntilSaved,
    /// Delete the whole data set (CLUSTER RESET of a replica).
    FlushData,
    /// Pause writes by clients, then call [`crate::Cluster::clients_paused`].
    PauseClients {
        /// When the pause ends at the latest, ms since 1970. With `None`, only [`Effect::ResumeClients`] ends it.
        until: Option<u64>,
    },
    /// End the pause.
    ResumeClients,
    /// Deliver a message from the bus to the local subscribers.
    Publish {
        /// Channel name.
        channel: Vec<u8>,
        /// Message.
        message: Vec<u8>,
        /// Whether it is a shard channel.
        sharded: bool,
        /// Whether to forward it to the siblings as well.
        forward: bool,
    },
    /// Deliver a module message from the bus to its module.
    Module {
        /// The sender's node ID.
        from: NodeId,
        /// The module's ID, as received.
        module: u64,
        /// The module's own message type.
        kind: u8,
        /// The message's payload.
        payload: Vec<u8>,
    },
}
