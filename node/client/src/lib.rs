//! The blocking client of the tools and the tests. Only the load of `ringmaster-bench` has its own I/O.

#![forbid(unsafe_code)]

mod admin;
mod password;
mod tls;
mod value;

pub use admin::{Admin, Login, resolve, resolve_all};
pub use password::find_passwords;
pub use tls::{Tls, TlsOptions};
pub use value::{Limits, Value};

/// A command as it is sent.
pub fn encode_command(words: &[impl AsRef<[u8]>]) -> Vec<u8> {
    let mut out = Vec::new();
    resp::write_command(&mut out, words.iter());
    out
}
