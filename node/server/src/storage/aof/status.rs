//! The functions of the append-only file (AOF) that need the whole core. Its state is in `storage::aof`.
//!
//! - `load`, `replay`: run the commands in the files again at startup.
//! - `commit`: writes what was appended at the end of an event loop iteration, and decides which replies wait for an
//!   fsync.
//! - `rewrite`: replaces the files with a new base file, and turns the AOF on and off.

use std::io;

use runtime::log::notice;

use crate::core::Core;

impl Core {
    /// Opens the AOF that was loaded, or creates one.
    ///
    /// # Errors
    /// The system's error; it was logged.
    pub fn open_aof(&mut self) -> io::Result<()> {
        self.aof.folder.create()?;
        let mut manifest = self.aof.manifest().clone();
        if manifest.is_empty() {
            let format = self.base_format();
            let base = manifest.begin_base(self.aof.folder.prefix(), format).to_owned();
            let path = self.aof.folder.path(&base);
            self.write_first_base(format, &path)?;
            notice!("Creating AOF base file {base} on server start");
        }
        self.aof.open(manifest)
    }
}
