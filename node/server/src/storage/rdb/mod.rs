//! RDB files: saving and loading them.

pub mod dumps;
pub mod files;
pub mod half_moved;
pub mod load;
pub mod moved_slots;
pub mod save_state;
pub mod saves;
