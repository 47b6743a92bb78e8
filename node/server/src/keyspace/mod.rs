//! The keys of a core. Nothing here knows who observes them; `writes` passes the recorded effects on.
//!
//! - `data`: [`Data`], which holds the keys and the effects of the running command.
//! - `databases`, `deletion`, `expiry`: the changes that no data command makes.
//! - `indexes`: the search indexes on the keys.
//! - `route`: what routing must know about the keys.
//! - `snapshots`, `long_replies`: readers that must see the keys as they were at one moment.
//! - `watch`: the keys under WATCH.
//! - `digest`, `info`: DEBUG DIGEST and the INFO fields.

mod data;
mod databases;
mod deletion;
pub mod digest;
mod expiry;
mod indexes;
pub mod info;
pub mod long_replies;
mod route;
pub mod snapshots;
pub mod watch;

pub use data::Data;
pub use route::presence_of;

/// The command that propagates the deletion of a key, depending on one of the `lazyfree-lazy-*` directives.
#[inline]
pub fn delete_command(is_lazy: bool) -> &'static [u8] {
    if is_lazy { b"UNLINK" } else { b"DEL" }
}
