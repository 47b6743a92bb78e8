//! Opens the data files of a core on the storage threads (`runtime::storage`), as the configuration says.

use std::fs::File;
use std::io;
use std::path::Path;

use config::StorageIo;
use runtime::ring::Api;
use runtime::storage::{Access, Reader, Writer};

use crate::process::env::Env;

fn access(env: &Env) -> Access {
    match env.config().ringmaster.storage_io {
        // The threads for direct I/O need io_uring.
        StorageIo::Direct if env.process().api() == Api::IoUring => Access::Direct,
        StorageIo::Direct | StorageIo::Buffered => Access::Buffered,
    }
}

/// Creates the file of a snapshot.
pub fn create_snapshot(env: &Env, path: &Path, syncs_in_steps: bool) -> io::Result<Writer> {
    env.process().storage().create(path, access(env), syncs_in_steps)
}

/// Begins to read a whole file. Returns its size, too.
pub fn read_whole(env: &Env, path: &Path) -> io::Result<(Reader, u64)> {
    let file = File::open(path)?;
    let metadata = file.metadata()?;
    // A pipe has no size.
    let len = if metadata.is_file() { metadata.len() } else { u64::MAX };
    Ok((env.process().storage().read(path, file, len, access(env))?, metadata.len()))
}

/// Begins to read the first `len` bytes of an incremental AOF file. It was written through the page cache, and may
/// still be there.
pub fn read_log(env: &Env, path: &Path, len: u64) -> io::Result<Reader> {
    env.process().storage().read(path, File::open(path)?, len, Access::Buffered)
}
