//! Writes.

mod observers;
mod propagate;
