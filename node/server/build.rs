//! Has the linker put the functions that most requests run next to each other.
//!
//! A core that wakes up finds its TLB cold, and pays for each page of code that it enters.

use std::env;

fn main() {
    println!("cargo::rerun-if-changed=hot_code.ld");
    let variable = |name| env::var(name).unwrap_or_default();
    // GNU ld and LLD, the defaults, know INSERT. gold and mold do not.
    let flags = variable("CARGO_ENCODED_RUSTFLAGS");
    let has_other_linker = ["fuse-ld", "ld-path", "linker"].iter().any(|flag| flags.contains(flag))
        || env::var_os("RUSTC_LINKER").is_some();
    if variable("PROFILE") == "release" && !has_other_linker {
        println!("cargo::rustc-link-arg-bins=-T{}/hot_code.ld", variable("CARGO_MANIFEST_DIR"));
    }
}
