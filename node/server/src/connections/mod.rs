//! Connects the clients with the ring, with the siblings, and with what other subjects keep for them. Their state is in
//! `client`.
//!
//! - `sockets`: their part of the event loop. `moves`: their moves to other cores.
//! - `permissions`: logins, and which commands a client may run.
//! - `limits`: closes clients that are idle, slow or large.
//! - `log_clients`: finds the client of an entry in the command log.
//! - `handlers`, `info`: CLIENT, ACL, AUTH, HELLO and SELECT, and the fields of INFO.

pub mod handlers;
pub mod info;
pub mod limits;
pub mod log_clients;
pub mod moves;
pub mod permissions;
pub mod sockets;
