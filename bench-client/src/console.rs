//! Standard output and standard error. `print!` panics when the reader has gone, as with `| head`. Here the program goes
//! on, so that it still writes its files and its exit status still describes the run.

use std::io::{ErrorKind, Write, stderr, stdout};

/// Writes to standard output. Exits if that fails although it is read, so that half a result is not taken for a whole.
pub fn show(text: impl AsRef<[u8]>) {
    let mut out = stdout().lock();
    if let Err(e) = out.write_all(text.as_ref()).and_then(|()| out.flush())
        && e.kind() != ErrorKind::BrokenPipe
    {
        note(&format!("ringmaster-bench: cannot write to standard output: {e}\n"));
        std::process::exit(1);
    }
}

/// Writes to standard error.
pub fn note(text: &str) {
    let _ = stderr().write_all(text.as_bytes());
}
