//! Standard output and standard error. `print!` panics when the reader has gone, as with `| head`. Here the command goes
//! on, so that `apply` does not stop halfway and the exit code still describes the machine.

use std::io::{ErrorKind, Write, stderr, stdout};

/// Writes to standard output. Exits if that fails although it is read, so that half a script is not taken for a whole.
pub fn show(text: &str) {
    if let Err(e) = stdout().write_all(text.as_bytes())
        && e.kind() != ErrorKind::BrokenPipe
    {
        note(&format!("ringmaster-tune: cannot write to standard output: {e}\n"));
        std::process::exit(crate::USAGE.into());
    }
}

/// Writes to standard error.
pub fn note(text: &str) {
    let _ = stderr().write_all(text.as_bytes());
}
