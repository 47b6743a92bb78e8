//! The messages that the cores of one process send one another over the mesh.

use std::ops::Range;
use std::os::fd::OwnedFd;

use base::{NodeId, Slot};
use bytes::Bytes;
use cluster::SiblingMessage;
use config::Config;

use crate::blocking::{Blocked, Search};
use crate::client::affinity::MovingClient;
use crate::client::pending_report::ReportPart;
use crate::ingress::lent_replies::LentReply;
use crate::mesh::Payload;
use crate::mesh::frame::Header;
use crate::metrics::questions::{Answer, Question};
use crate::migration::{CoreLoad, Handover};
use crate::process::listeners::ListenerKind;
use crate::process::session::SessionId;
use crate::pubsub::Published;
use crate::search::Round;
use crate::telemetry::hotkeys::TrackingOptions;
use crate::tracking::broadcast::Broadcast;

/// A message to a sibling, sent as a [`SizedMessage`].
///
/// It must not share memory with the sender, as the clone of a `Bytes` or an `Arc` would. Memory is counted per core: the
/// core that drops the last reference would subtract bytes that were added on another core.
///
/// [`SizedMessage`]: crate::mesh::sized_message::SizedMessage
pub enum Message {
    /// Commands to run, in the format of `mesh::frame`.
    Requests(Vec<u8>),
    /// A command whose arguments are too large to be copied into a frame.
    LargeRequest(Box<(Header, Vec<Vec<u8>>)>),
    /// Replies to forwarded commands, in the same format.
    Replies(Vec<u8>),
    /// A large reply, with its position. The sender keeps the last reference.
    LentReply(SessionId, u32, LentReply),
    /// The replies to these clients of the receiver must not be sent, because no replica will confirm them.
    CloseClients(Vec<SessionId>),
    /// A connection that the receiver serves from now on.
    Client(Box<MovingClient>),
    /// A new connection of the ingress, and whether it must use TLS.
    Connection(OwnedFd, ListenerKind, bool),
    /// The configuration changed: its version and content.
    Config(u64, Box<Config>),
    /// A message from the sender's cluster state machine.
    Cluster(Box<SiblingMessage>),
    /// Slots with their keys. The receiver becomes their owner.
    Handover(Box<Handover>),
    /// The receiver's handover with this ID succeeded.
    HandoverTaken(NodeId),
    /// The barrier of a slot move: forwarded to core `to` after all commands, and from there back to `origin`. See
    /// `migration::barrier`.
    MoveBarrier {
        /// The core that holds commands until the barrier returns.
        origin: u16,
        /// The barrier's number at `origin`.
        id: u64,
        /// The new owner of the slots.
        to: u16,
    },
    /// The receiver's barrier with this number has returned.
    MoveBarrierReturned(u64),
    /// The sender's load for `slot-balance`; `None` if it cannot take part.
    Load(Option<CoreLoad>),
    /// The sender's node ID changed.
    Identity(NodeId),
    /// A published message for subscribers on the receiver.
    Published(Box<Published>),
    /// A command for MONITOR clients.
    Monitored {
        /// The line to show.
        line: Box<[u8]>,
        /// Whether the command ran on the receiver.
        here: bool,
    },
    /// A client of the sender uses CLIENT TRACKING with BCAST.
    Broadcast(Box<Broadcast>),
    /// That client's broadcasting mode ended.
    EndBroadcast(SessionId),
    /// An invalidation for a client of the sender, which has named a client of the receiver with REDIRECT.
    Redirected {
        session: SessionId,
        target: SessionId,
        /// Copies of the keys; `None` for all keys.
        keys: Option<Vec<Bytes>>,
    },
    /// The connection to which a client of the receiver redirects is gone.
    RedirectBroken(SessionId, SessionId),
    /// A question from the sender's metrics port, with its number.
    Ask(u64, Question),
    /// The answer to the receiver's question with this number.
    Answer(u64, Box<Answer>),
    /// The sender's part of a report for a client of the receiver; the number is the reply's position.
    Report(SessionId, u32, ReportPart),
    /// Asks for the address and name of the receiver's client that caused these entries of the sender's command log.
    AskSender(SessionId, Range<u64>),
    /// The answer to `AskSender`.
    SenderIs {
        /// The serial numbers of the log entries.
        serials: Range<u64>,
        /// The client's address.
        peer: Box<str>,
        /// The client's name.
        name: Box<[u8]>,
    },
    /// CLIENT UNBLOCK for a session that may be blocked on the receiver.
    Unblock {
        session: SessionId,
        /// Whether the blocked command fails instead of timing out.
        with_error: bool,
    },
    /// This client was killed, so its postponed commands must not run.
    Killed(SessionId),
    /// The sender has claimed the slots that the receiver exports, of which this is one. The claim follows when it is on disk.
    SlotsClaimed(base::Slot),
    /// The blocked command of an ingress client, whose slot was copied to the receiver.
    Wait(Box<Blocked>),
    /// A blocking pop whose next key the receiver should have.
    Search(Box<Search>),
    /// An order for the receiver's part of a search.
    SearchRound(Box<Round>),
    /// Asks whether a client of the receiver still waits. If not, the answer is `Unblock`.
    ConfirmWait(SessionId),
    /// The wait with this number of a client of the sender has ended, so its copy is not needed any more.
    EndWait(SessionId, u64),
    /// The receiver was too busy to be held. It answers with `RetryTransactions`.
    Missed { is_repeated: bool },
    /// What made a request of the receiver wait for the sender may be over.
    RetryTransactions,
    /// The sender has become a master while a suspended script of a sibling keeps it busy.
    BusyCoreIsPromoted,
    /// It is the receiver's turn at the coordinator lock.
    Turn,
    /// Only keeps the receiver from sleeping. Shares that its replies wait for are now in the AOFs or in the replication stream of
    /// the process, the parts of one of its searches have reported, or a reply that it has delegated was sent.
    Wake,
    /// HOTKEYS START for the whole process. The sender has already reserved the receiver for it.
    StartHotkeys(Box<TrackingOptions>),
    /// These slots left the process. Ingress clients are unsubscribed from their shard channels.
    SlotsGone(Vec<Slot>),
    /// The receiver must evict keys; see `eviction::shared`.
    Evict {
        /// The sender holds back its writes until it gets [`Message::Evicted`].
        waits: bool,
    },
    /// The sender has had its turn to evict.
    Evicted,
    /// The sender's defragmentation may have emptied pages of the receiver.
    FreePages,
    /// The answer to `FreePages`.
    PagesFreed,
}

impl Payload for Message {
    fn requests(frames: Vec<u8>) -> Message {
        Message::Requests(frames)
    }

    fn replies(frames: Vec<u8>) -> Message {
        Message::Replies(frames)
    }

    fn is_notice(&self) -> bool {
        matches!(self, Message::Published(_) | Message::Monitored { .. } | Message::Redirected { .. })
    }

    fn can_wait(&self) -> bool {
        matches!(self, Message::EndWait(..))
    }

    fn is_handover(&self) -> bool {
        matches!(self, Message::Handover(_))
    }
}
