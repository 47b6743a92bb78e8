//! Calculates the memory needed: from keys and values to the RAM of a host.
//!
//! The sizes of keys are based on measurements with a real server, which are in `data/memory.toml` together with their date
//! and command ([`constants`]). [`model`] estimates the size of a key from the nearest measurements, `overhead` lists
//! what else counts toward `maxmemory`, and [`plan`] adds up the memory of a host and shows the calculation.

pub mod constants;
pub mod model;
mod overhead;
pub mod plan;
