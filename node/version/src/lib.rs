//! What tells one build from another.

#![forbid(unsafe_code)]

/// The first eight digits of the commit. A debug build keeps those of its first compilation.
pub const COMMIT: &str = env!("COMMIT");

/// The version with the commit.
pub const FULL: &str = concat!(env!("CARGO_PKG_VERSION"), " (", env!("COMMIT"), ")");
