//! `nodes.conf.unsynced`: the newest cluster state, while `nodes.conf` waits for its next save.
//!
//! Resharding makes thousands of changes that must survive a crash of the process, and cannot wait for an fsync each.
//! But a file that is written without fsync may be torn or empty after a power failure, and `nodes.conf` has the node's
//! ID and votes. So these changes go into a file beside it, which a start uses only if it is intact.
//!
//! The first line has the checksum and the length of the rest. The second names the versions of `nodes.conf` that the
//! state is newer than: the present one by its identity, and one that is being saved by its checksum. With any other
//! version, the file is out of date or an operator has replaced `nodes.conf`. A number follows, which tells whether this
//! state or one in `quick_file` is the newest.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use base::probe::{self, Mark};
use config::durable;
use runtime::log::notice;

use crate::cluster_node::quick_file;

const SUFFIX: &str = ".unsynced";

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

/// The identity of `nodes.conf`.
pub(super) fn identity(nodes_conf: &Path) -> u64 {
    names_of(nodes_conf).unwrap_or_default()[0]
}

pub(super) fn path_beside(nodes_conf: &Path, suffix: &str) -> PathBuf {
    let mut path = nodes_conf.as_os_str().to_owned();
    path.push(suffix);
    path.into()
}

/// The text for `state`. It applies to a `nodes.conf` that has this identity or this checksum.
pub(super) fn encode([identity, sum]: [u64; 2], number: u64, state: &str) -> String {
    let rest = format!("{identity} {sum} {number}\n{state}");
    format!("{} {}\n{rest}", checksum(rest.as_bytes()), rest.len())
}

/// Writes `state` beside `nodes_conf`. `names` are its identity, and the checksum of the version that a save in progress
/// will put there.
pub(super) fn write(nodes_conf: &Path, names: [u64; 2], number: u64, state: &str) -> io::Result<()> {
    // Overwriting costs a twentieth of truncating or replacing the file.
    let file =
        File::options().write(true).create(true).truncate(false).open(path_beside(nodes_conf, SUFFIX))?;
    file.write_all_at(encode(names, number, state).as_bytes(), 0)
}

/// Removes the file, now that `nodes_conf` has all changes.
pub(super) fn remove(nodes_conf: &Path) {
    // There may be none.
    let _ = fs::remove_file(path_beside(nodes_conf, SUFFIX));
}

/// At a start: puts the changes into `nodes_conf` that a crashed process has left beside it.
///
/// # Errors
/// The system's error.
pub fn recover(nodes_conf: &Path) -> io::Result<()> {
    let (unsynced_path, quick_path) = (path_beside(nodes_conf, SUFFIX), quick_file::path_of(nodes_conf));
    let unsynced = fs::read(&unsynced_path).ok();
    let quick = match fs::read(&quick_path) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => None,
        // Its changes were confirmed, so no start may go on without them.
        read => Some(read?),
    };
    let halves = quick.iter().flat_map(|bytes| <[&[u8]; 2]>::from(bytes.split_at(bytes.len() / 2)));
    let texts = halves.map(|half| (half, &quick_path)).chain(unsynced.as_deref().zip(Some(&unsynced_path)));
    let states = texts.filter_map(|(text, path)| {
        let text = String::from_utf8_lossy(text);
        newer_state(&text, names_of(nodes_conf)?).map(|(number, state)| (number, state.to_owned(), path))
    });
    if let Some((_, state, path)) = states.max() {
        if *path == quick_path {
            probe::mark(Mark::StartUsesQuickSave);
        }
        durable::write_atomically(nodes_conf, state.as_bytes())?;
        notice!("Recovered the last changes of the cluster configuration from {}", path.display());
    }
    [quick.and(Some(&quick_path)), unsynced.and(Some(&unsynced_path))]
        .into_iter()
        .flatten()
        .try_for_each(|path| durable::remove(path))
}

/// The number and the state in `text`, if it is intact and newer than the `nodes.conf` that has these `names`.
fn newer_state(text: &str, names: [u64; 2]) -> Option<(u64, &str)> {
    let (sum, rest) = text.split_once(' ')?;
    let (len, rest) = rest.split_once('\n')?;
    let rest = rest.get(..len.parse().ok()?).filter(|rest| sum.parse() == Ok(checksum(rest.as_bytes())))?;
    let (head, state) = rest.split_once('\n')?;
    let number = head.split(' ').nth(2).and_then(|word| word.parse().ok()).unwrap_or(0);
    head.split(' ').zip(names).any(|(word, name)| word.parse() == Ok(name)).then_some((number, state))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster_node::quick_file::QuickFile;
    use crate::core::testing::TestFolder;

    /// The content of `nodes.conf` after a start, if `crash` has changed it or the file beside it.
    fn after(crash: impl Fn(&Path, &Path) -> io::Result<()>) -> String {
        let folder = TestFolder::new();
        let file = folder.0.join("nodes.conf");
        fs::write(&file, "synced").unwrap();
        write(&file, [identity(&file), 0], 1, "an earlier and longer state").unwrap();
        write(&file, [identity(&file), checksum(b"being saved")], 2, "newest").unwrap();
        assert_eq!(fs::read(&file).unwrap(), b"synced");
        crash(&file, &path_beside(&file, SUFFIX)).unwrap();
        recover(&file).unwrap();
        assert!(!path_beside(&file, SUFFIX).exists());
        fs::read_to_string(&file).unwrap()
    }

    #[test]
    fn a_start_takes_the_newest_state_whether_or_not_the_last_save_was_complete() {
        assert_eq!(after(|_, _| Ok(())), "newest");
        assert_eq!(after(|file, _| fs::write(file, "being saved")), "newest");
    }

    /// Saves these states in `nodes.conf.quick`, and numbers them from `first` on.
    fn save_quickly(file: &Path, first: u64, states: &[&str]) -> io::Result<()> {
        let quick = QuickFile::create(file, checksum(b"synced"))?;
        let write = |quick: QuickFile, (number, state): (u64, &&str)| quick.write(file, number, state);
        (first..).zip(states).try_fold(quick, write).map(drop).ok_or(io::ErrorKind::FileTooLarge.into())
    }

    #[test]
    fn a_start_takes_the_newest_intact_state_of_both_files() {
        assert_eq!(after(|file, _| save_quickly(file, 1, &["older"])), "newest");
        assert_eq!(after(|file, _| save_quickly(file, 3, &["first", "second", "third"])), "third");
        let tear_last = |file: &Path, _: &Path| {
            save_quickly(file, 3, &["first", "second", "third"])?;
            let path = quick_file::path_of(file);
            fs::write(&path, fs::read_to_string(&path)?.replace("third", "th\0\0\0"))
        };
        assert_eq!(after(tear_last), "second");
        let replace =
            |file: &Path, _: &Path| save_quickly(file, 3, &["first"]).and(fs::write(file, "saved later"));
        assert_eq!(after(replace), "saved later");
    }

    #[test]
    fn a_state_that_outgrows_its_half_leaves_the_other_intact() {
        let outgrow = |file: &Path, _: &Path| {
            assert!(save_quickly(file, 3, &["first", "second", &"x".repeat(5000)]).is_err());
            Ok(())
        };
        assert_eq!(after(outgrow), "second");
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
        assert_eq!(newer_state(sample, [0, checksum(b"being saved")]), Some((0, "newest")));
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
