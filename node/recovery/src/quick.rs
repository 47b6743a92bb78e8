//! The format of `nodes.conf.quick`, which has states of the cluster that are newer than `nodes.conf`.
//!
//! Each record begins at a multiple of [`BLOCK`]. Its first line has the checksum and the length of the rest. The second
//! names the versions of `nodes.conf` that the state is newer than: one by its identity, and one by its checksum. With any
//! other version, the record is out of date or an operator has replaced `nodes.conf`. The number of the state follows.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// A power failure may tear all blocks that a write touches, so no two records share one.
pub const BLOCK: usize = 4096;

/// The file, and that in which version 0.2 had the record that is not synced.
pub fn paths(nodes_conf: &Path) -> [PathBuf; 2] {
    ["quick", "unsynced"].map(|extension| nodes_conf.with_added_extension(extension))
}

/// The checksum of a version of `nodes.conf`.
pub fn checksum(content: &[u8]) -> u64 {
    rdb::crc64::update(0, content)
}

/// The identity and the checksum of `nodes.conf`. The identity includes the time of its last change, because an operator
/// may restore a backup with the same content.
pub fn names_of(nodes_conf: &Path) -> Option<[u64; 2]> {
    let (content, file) =
        (fs::read(nodes_conf).ok().filter(|content| !content.is_empty())?, fs::metadata(nodes_conf).ok()?);
    let identity = format!("{} {} {}", checksum(&content), file.ctime(), file.ctime_nsec());
    Some([checksum(identity.as_bytes()), checksum(&content)])
}

/// The record for `state`. It applies to a `nodes.conf` that has this identity or this checksum.
pub fn encode([identity, sum]: [u64; 2], number: u64, state: &str) -> String {
    let rest = format!("{identity} {sum} {number}\n{state}");
    format!("{} {}\n{rest}", checksum(rest.as_bytes()), rest.len())
}

/// The last intact state that is newer than `nodes_conf`, and the file that has it.
///
/// # Errors
/// That of a read. The changes were confirmed, so no start may go on without them.
pub fn newest(nodes_conf: &Path) -> io::Result<Option<(String, PathBuf)>> {
    let mut states = Vec::new();
    for path in paths(nodes_conf).into_iter().filter(|path| path.is_file()) {
        let (bytes, names) = (fs::read(&path)?, names_of(nodes_conf));
        let records = (0..bytes.len()).step_by(BLOCK).filter_map(|start| decode(&bytes[start..], names?));
        states.extend(records.map(|(number, state)| (number, (state.to_owned(), path.clone()))));
    }
    Ok(states.into_iter().max().map(|(_, state)| state))
}

fn decode(bytes: &[u8], names: [u64; 2]) -> Option<(u64, &str)> {
    let mut lines = bytes.splitn(2, |byte| *byte == b'\n');
    let (sum, len) = str::from_utf8(lines.next()?).ok()?.split_once(' ')?;
    let rest = lines.next()?.get(..len.parse().ok()?).filter(|rest| sum.parse() == Ok(checksum(rest)))?;
    let (head, state) = str::from_utf8(rest).ok()?.split_once('\n')?;
    let number = head.split(' ').nth(2).and_then(|word| word.parse().ok()).unwrap_or(0);
    head.split(' ').zip(names).any(|(word, name)| word.parse() == Ok(name)).then_some((number, state))
}
