//! RDB files: saving and loading them.
//!
//! - `saves`, `save_state`: SAVE, BGSAVE and automatic saves.
//! - `files`: writes a snapshot to a file.
//! - `load`: reads a file.
//! - `dumps`: the files of all cores taken together, and which of them may be deleted.
//! - `ownership`: which slots a file holds, while slots change cores.
//! - `gather`, `search`: at a start, each core takes its slots from the newest files that hold them.

pub mod dumps;
pub mod files;
pub(super) mod gather;
pub(super) mod load;
pub(super) mod ownership;
pub(super) mod save_state;
pub(super) mod saves;
mod search;
