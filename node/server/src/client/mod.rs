//! A core's client connections: state, permissions, input and output.
//!
//! - `client`, `clients`: one connection, and the table of all.
//! - `input`: received bytes of incomplete or waiting requests.
//! - `output`, `replies`, `pushes`: replies on their way to the socket, replies that wait for other cores, and messages
//!   that answer no request.
//! - `access`, `subscriber_rules`, `pause`, `held`: which commands a client may run, and when.
//! - `exec_context`: on whose behalf a data command runs.
//! - `slot_import`: a connection on which another node sends slots.

pub mod accept;
pub mod access;
pub mod buffers;
pub mod call;
pub mod connection;
pub mod describe;
pub mod exec_context;
pub mod gather;
pub mod handlers;
pub mod held_replies;
pub mod input;
pub mod limits;
pub mod memory_limit;
pub mod output;
pub mod pause;
pub mod pending_report;
pub mod permissions;
pub mod postponed;
pub mod push;
pub mod pushes;
pub mod replies;
pub mod reply_queue;
pub mod scheduling;
pub mod slot_import;
pub mod subscriber_rules;
pub mod table;
pub mod transaction;

use crate::client::pushes::{DeferredPushes, ResumedPushes};
use crate::client::reply_queue::SpareQueues;
use crate::client::table::ClientTable;

/// The connections of a core, and what they share.
pub struct Clients {
    /// All connections.
    pub table: ClientTable,
    /// Empty reply buffers for reuse.
    pub spare_buffers: Vec<Vec<u8>>,
    /// Empty reply queues for reuse.
    pub spare_queues: SpareQueues,
    /// ClientTable, by index, for which the event loop must start to receive: the core made the connection itself,
    /// receiving was paused, or others came first because this client had used up the receive buffers.
    pub recv_rearm: Vec<u32>,
    /// ClientTable, by index, that have replies to send or are closing.
    pub flush_queue: Vec<u32>,
    /// ClientTable, by index, whose further requests run in the next event loop iteration.
    pub yielded: Vec<u32>,
    /// Push messages for the client whose command is running.
    pub deferred_pushes: DeferredPushes,
    /// Push messages for a blocked client whose command runs again.
    pub resumed_pushes: ResumedPushes,
    /// Memory of all connections in bytes; counted only if `maxmemory-clients` limits it.
    pub client_bytes: u64,
}

impl Clients {
    /// No connections yet, on core `index` of `cores`.
    pub fn new(index: u16, cores: usize) -> Clients {
        Clients {
            table: ClientTable::numbered(u64::from(index), cores as u64),
            spare_buffers: Vec::new(),
            spare_queues: SpareQueues::default(),
            recv_rearm: Vec::new(),
            flush_queue: Vec::new(),
            yielded: Vec::new(),
            deferred_pushes: DeferredPushes::default(),
            resumed_pushes: ResumedPushes::default(),
            client_bytes: 0,
        }
    }
}
