//! Where the files of each core are. `storage::folders` creates, locks and moves these folders.

use std::fs;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

use config::{Config, reason};

use crate::process::CoreLocation;

/// Name of the cluster state file of a core that has its own folder.
pub const OWN_FOLDER_CONFIG: &str = "nodes.conf";

/// The folder of the core at `location`.
pub fn folder(config: &Config, location: &CoreLocation) -> PathBuf {
    let dir = PathBuf::from(&config.general.dir);
    location.folder.as_ref().map_or(dir.clone(), |name| dir.join(name))
}

/// The cluster state file of the core at `location`.
pub fn cluster_file(config: &Config, location: &CoreLocation) -> PathBuf {
    let name =
        if location.folder.is_none() { config.cluster.config_file.as_str() } else { OWN_FOLDER_CONFIG };
    folder(config, location).join(name)
}

/// The state file of the member of a group.
pub fn group_file(config: &Config) -> PathBuf {
    Path::new(&config.general.dir).join("group.conf")
}

/// Opens the folder `dir` and locks it until it is closed: several processes may share it, and start together.
///
/// # Errors
/// A message: it cannot be opened.
pub fn lock_briefly(dir: &Path) -> Result<fs::File, String> {
    let folder =
        fs::File::open(dir).map_err(|e| format!("{} cannot be opened: {}", dir.display(), reason(&e)))?;
    // SAFETY: the descriptor is open, and the call takes no pointers. A file system that cannot lock folders is no
    // reason not to start.
    unsafe { libc::flock(folder.as_raw_fd(), libc::LOCK_EX) };
    Ok(folder)
}
