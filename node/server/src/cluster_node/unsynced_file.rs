//! `nodes.conf.unsynced`: the newest cluster state, while `nodes.conf` waits for its next save.
//!
//! Resharding makes thousands of changes that must survive a crash of the process, and cannot wait for an fsync each.
//! But a file that is written without fsync may be torn or empty after a power failure, and `nodes.conf` has the node's
//! ID and votes. So these changes go into a file beside it, which a start uses only if it is intact.
//!
//! The first line has the checksum and the length of the rest. The second names the versions of `nodes.conf` that the
//! state is newer than: the present one by its identity, and one that is being saved by its checksum. With any other
//! version, the file is out of date or an operator has replaced `nodes.conf`.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use config::durable;
use runtime::log::notice;

/// The checksum of a version of `nodes.conf`.
pub(super) fn checksum(content: &[u8]) -> u64 {
    rdb::crc64::update(0, content)
}

/// The identity and the checksum of `nodes.conf`. The identity includes the time of its last change, because an operator
/// may restore a backup with the same content.
fn names_of(nodes_conf: &Path) -> Option<[u64; 2]> {
    let (content, file) =
        (fs::read(nodes_conf).ok().filter(|content| !content.is_empty())?, fs::metadata(nodes_conf).ok()?);
    let identity = format!("{} {} {}", checksum(&content), file.ctime(), file.ctime_nsec());
    Some([checksum(identity.as_bytes()), checksum(&content)])
}

fn path_beside(nodes_conf: &Path) -> PathBuf {
    let mut path = nodes_conf.as_os_str().to_owned();
    path.push(".unsynced");
    path.into()
}

/// Writes `state` beside `nodes_conf`. `coming` is the checksum of the version that a save in progress will put there.
pub(super) fn write(nodes_conf: &Path, coming: Option<u64>, state: &str) -> io::Result<()> {
    let [present, _] = names_of(nodes_conf).unwrap_or_default();
    let rest = format!("{present} {}\n{state}", coming.unwrap_or(present));
    let text = format!("{} {}\n{rest}", checksum(rest.as_bytes()), rest.len());
    // Overwriting costs a twentieth of truncating or replacing the file.
    let file = File::options().write(true).create(true).truncate(false).open(path_beside(nodes_conf))?;
    file.write_all_at(text.as_bytes(), 0)
}

/// Removes the file, now that `nodes_conf` has all changes.
pub(super) fn remove(nodes_conf: &Path) {
    // There may be none.
    let _ = fs::remove_file(path_beside(nodes_conf));
}

/// At a start: puts the changes into `nodes_conf` that a crashed process has left beside it.
///
/// # Errors
/// The system's error.
pub fn recover(nodes_conf: &Path) -> io::Result<()> {
    let path = path_beside(nodes_conf);
    let Ok(bytes) = fs::read(&path) else { return Ok(()) };
    let text = String::from_utf8_lossy(&bytes);
    if let Some(state) = names_of(nodes_conf).and_then(|names| newer_state(&text, names)) {
        durable::write_atomically(nodes_conf, state.as_bytes())?;
        notice!("Recovered the last changes of the cluster configuration from {}", path.display());
    }
    durable::remove(&path)
}

/// The state in `text`, if it is intact and newer than the `nodes.conf` that has these `names`.
fn newer_state(text: &str, names: [u64; 2]) -> Option<&str> {
    let (sum, rest) = text.split_once(' ')?;
    let (len, rest) = rest.split_once('\n')?;
    let rest = rest.get(..len.parse().ok()?).filter(|rest| sum.parse() == Ok(checksum(rest.as_bytes())))?;
    let (older, state) = rest.split_once('\n')?;
    older.split(' ').zip(names).any(|(word, name)| word.parse() == Ok(name)).then_some(state)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::testing::TestFolder;

    /// The content of `nodes.conf` after a start, if `crash` has changed it or the file beside it.
    fn after(crash: impl Fn(&Path, &Path) -> io::Result<()>) -> String {
        let folder = TestFolder::new();
        let file = folder.0.join("nodes.conf");
        fs::write(&file, "synced").unwrap();
        write(&file, None, "an earlier and longer state").unwrap();
        write(&file, Some(checksum(b"being saved")), "newest").unwrap();
        assert_eq!(fs::read(&file).unwrap(), b"synced");
        crash(&file, &path_beside(&file)).unwrap();
        recover(&file).unwrap();
        assert!(!path_beside(&file).exists());
        fs::read_to_string(&file).unwrap()
    }

    #[test]
    fn a_start_takes_the_newest_state_whether_or_not_the_last_save_was_complete() {
        assert_eq!(after(|_, _| Ok(())), "newest");
        assert_eq!(after(|file, _| fs::write(file, "being saved")), "newest");
    }

    #[test]
    fn a_restored_backup_is_not_overridden() {
        let restore = |file: &Path, _: &Path| {
            let before = names_of(file);
            // The clock of the file system is coarse.
            (0..1_000_000).find(|_| fs::write(file, "synced").is_ok() && names_of(file) != before);
            Ok(())
        };
        assert_eq!(after(restore), "synced");
    }

    /// A crashed process may be restarted with a later version.
    #[test]
    fn the_first_version_of_the_format_stays_readable() {
        let sample = "7943701592761120891 47\n8622105577007882615 14385068458180198555\nnewest";
        assert_eq!(newer_state(sample, [0, checksum(b"being saved")]), Some("newest"));
    }

    #[test]
    fn a_start_ignores_a_state_that_is_torn_or_belongs_to_another_version() {
        let tear =
            |_: &Path, beside: &Path| fs::write(beside, fs::read_to_string(beside)?.replace("est", "\0\0\0"));
        assert_eq!(after(tear), "synced");
        assert_eq!(after(|_, beside| fs::write(beside, "")), "synced");
        assert_eq!(after(|file, _| fs::write(file, "saved later")), "saved later");
    }
}
