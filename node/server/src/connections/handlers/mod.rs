//! The commands about connections and users: CLIENT, ACL, AUTH, HELLO and others.

pub mod acl;
pub mod client;
pub mod connection;
pub mod describe;
mod filter;
