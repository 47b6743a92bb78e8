//! RDB files: saving and loading them. Each core has its own, and those of a process are all of one moment.
//!
//! - `saves`, `saver`, `save_state`: SAVE, BGSAVE and automatic saves.
//! - `ownership`: which slots each file holds, while slots change cores.
//! - `files`: writes a snapshot to a file.
//! - `commit`: gives the new files of all cores their names, as one change.
//! - `load`: reads a file.
//! - `gather`, `search`: at a start, each core takes its slots from the files that hold them.

pub mod commit;
pub mod files;
pub mod gather;
pub(super) mod load;
pub(super) mod ownership;
pub(super) mod save_state;
pub(super) mod saver;
pub(super) mod saves;
mod search;
