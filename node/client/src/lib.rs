//! A simple blocking client, for `ringmaster-ctl` and for all that `ringmaster-bench` does besides its load.

#![forbid(unsafe_code)]

mod admin;
mod password;
mod tls;

pub use admin::{Admin, Login, Value, resolve, resolve_all};
pub use password::find_passwords;
pub use tls::{Tls, TlsOptions};

/// A command as it is sent.
pub fn encode_command(words: &[impl AsRef<[u8]>]) -> Vec<u8> {
    let mut out = Vec::new();
    resp::write_command(&mut out, words.iter());
    out
}
