//! RDB files: saving and loading them. Each core has its own, and those of a process are all of one moment.
//!
//! - `saves`, `saver`, `save_state`: SAVE, BGSAVE and automatic saves.
//! - `ownership`: which slots each file holds, while slots change cores.
//! - `files`: writes a snapshot to a file.
//! - `commit`, `manifest`: give the new files of all cores their names, as one change.
//! - `dumps`: what a file says about itself, and the files that are kept for their slots.
//! - `recovery`: at a start, completes an interrupted commit and checks that the files belong together.
//! - `load`: reads a file.
//! - `gather`, `search`: at a start, each core takes its slots from the files that hold them.

pub mod commit;
pub mod dumps;
pub mod files;
pub mod gather;
pub(super) mod load;
pub(super) mod manifest;
pub(super) mod ownership;
pub(super) mod recovery;
pub(super) mod save_state;
pub(super) mod saver;
pub(super) mod saves;
mod search;
