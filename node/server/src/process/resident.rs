//! The resident memory of the process, as the kernel reports it.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::OnceLock;

/// Resident memory in bytes.
#[derive(Clone, Copy)]
pub struct Resident {
    pub total: u64,
    /// Without the program and other mapped files.
    pub anonymous: u64,
}

impl Resident {
    /// `None` without `/proc`.
    pub fn read() -> Option<Resident> {
        // The file stays open, because opening it costs several times as much as reading it.
        static STATM: OnceLock<File> = OnceLock::new();
        if STATM.get().is_none() {
            _ = STATM.set(File::open("/proc/self/statm").ok()?);
        }
        let mut text = [0; 96];
        STATM.get()?.read_at(&mut text, 0).ok()?;
        // SAFETY: takes a number only.
        let page = unsafe { libc::sysconf(libc::_SC_PAGESIZE) };
        let mut fields = text.split(|byte| *byte == b' ').skip(1);
        let mut next = || Some((resp::parse_integer(fields.next()?)? * page) as u64);
        let (total, of_files) = (next()?, next()?);
        Some(Resident { total, anonymous: total.saturating_sub(of_files) })
    }
}
