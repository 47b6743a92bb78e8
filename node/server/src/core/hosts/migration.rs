//! What the core does for the subjects around `migration`.
