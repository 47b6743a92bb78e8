//! File access for loading and rewriting the configuration.
//!
//! Loading uses the trait [`Files`], so that it can be tested and fuzzed without a disk.

use commands::glob::{self, Case};
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

/// The largest accepted configuration file in bytes.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// The source of configuration text.
pub trait Files {
    /// Reads a file.
    fn read(&mut self, path: &str) -> io::Result<Vec<u8>>;
    /// Reads standard input.
    fn read_stdin(&mut self) -> io::Result<Vec<u8>>;
    /// The paths that match a pattern, sorted.
    fn glob(&mut self, pattern: &str) -> Vec<String>;
    /// The same for a pattern that is relative to `dir`, which is no pattern itself.
    fn glob_in(&mut self, dir: &str, pattern: &str) -> Vec<String> {
        let escape =
            |letter: char| if "*?[".contains(letter) { format!("[{letter}]") } else { letter.to_string() };
        self.glob(&format!("{}/{pattern}", dir.chars().map(escape).collect::<String>()))
    }
    /// The absolute path of an existing directory.
    fn resolve_dir(&mut self, dir: &str) -> io::Result<String>;
}

/// The real file system.
#[derive(Debug)]
pub struct Disk;

impl Files for Disk {
    fn read(&mut self, path: &str) -> io::Result<Vec<u8>> {
        read_bounded(File::open(path)?)
    }

    fn read_stdin(&mut self) -> io::Result<Vec<u8>> {
        read_bounded(io::stdin().lock())
    }

    fn glob(&mut self, pattern: &str) -> Vec<String> {
        let start = if pattern.starts_with('/') { PathBuf::from("/") } else { PathBuf::new() };
        let mut paths = vec![start];
        for part in pattern.split('/').filter(|part| !part.is_empty()) {
            paths = paths.iter().flat_map(|path| expand(path, part)).collect();
        }
        let mut found: Vec<String> =
            paths.into_iter().filter_map(|p| p.into_os_string().into_string().ok()).collect();
        found.sort();
        found
    }

    fn resolve_dir(&mut self, dir: &str) -> io::Result<String> {
        let path = fs::canonicalize(dir)?;
        if !path.is_dir() {
            return Err(io::ErrorKind::NotADirectory.into());
        }
        path.into_os_string().into_string().map_err(|_| io::Error::other("the path is not valid UTF-8"))
    }
}

fn read_bounded(source: impl Read) -> io::Result<Vec<u8>> {
    let mut content = Vec::new();
    source.take(FILE_BYTES_MAX + 1).read_to_end(&mut content)?;
    if content.len() as u64 > FILE_BYTES_MAX {
        return Err(io::Error::other(format!("it is larger than {FILE_BYTES_MAX} bytes")));
    }
    normalize_text(content)
}

/// Removes a byte-order mark, and rejects encodings and line endings that would be misread.
fn normalize_text(mut content: Vec<u8>) -> io::Result<Vec<u8>> {
    match content.as_slice() {
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => Err(io::Error::other("it is UTF-16: save it as UTF-8")),
        // The whole file would be a single line, possibly a comment.
        _ if content.contains(&b'\r') && !content.contains(&b'\n') => {
            Err(io::Error::other("its lines end with CR alone: save it with LF or CRLF"))
        }
        [0xef, 0xbb, 0xbf, ..] => Ok(content.split_off(3)),
        _ => Ok(content),
    }
}

/// Reads a text file. Invalid UTF-8 is replaced by U+FFFD.
///
/// # Errors
/// An I/O error, or the file is too large, is UTF-16 or has CR line endings.
pub fn read_text(path: &Path) -> io::Result<String> {
    Ok(String::from_utf8_lossy(&read_bounded(File::open(path)?)?).into_owned())
}

/// Expands one component of a pattern below `path`. Without wildcards, the result is the path itself if it exists.
fn expand(path: &Path, part: &str) -> Vec<PathBuf> {
    if !part.contains(['*', '?', '[']) {
        let next = path.join(part);
        return if next.exists() { vec![next] } else { Vec::new() };
    }
    let folder = if path.as_os_str().is_empty() { Path::new(".") } else { path };
    let Ok(entries) = fs::read_dir(folder) else { return Vec::new() };
    let names = entries.flatten().filter_map(|entry| entry.file_name().into_string().ok());
    // As in a shell, a pattern matches a leading dot only if it starts with a dot.
    let wanted = |name: &String| {
        name.starts_with('.') == part.starts_with('.')
            && glob::matches(part.as_bytes(), name.as_bytes(), Case::Sensitive)
    };
    names.filter(wanted).map(|name| path.join(name)).collect()
}

/// The text of an I/O error without the error number, as Redis shows it.
pub fn reason(error: &io::Error) -> String {
    let text = error.to_string();
    match text.find(" (os error") {
        Some(end) => text[..end].to_owned(),
        None => text,
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;
    use crate::durable::write_atomically;

    #[test]
    fn write_read_and_glob() {
        let folder = std::env::temp_dir().join(format!("ringmaster-config-{}", std::process::id()));
        fs::create_dir_all(folder.join("sub")).unwrap();
        let path = folder.join("sub/a.conf");
        write_atomically(&path, b"old").unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
        write_atomically(&path, b"new").unwrap();
        write_atomically(&folder.join("sub/.b.conf"), b"hidden").unwrap();
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(Disk.read(path.to_str().unwrap()).unwrap(), b"new");
        write_atomically(&path, b"\xef\xbb\xbfnew").unwrap();
        assert_eq!(read_text(&path).unwrap(), "new");
        write_atomically(&path, b"\xff\xfen\0").unwrap();
        assert_eq!(reason(&read_text(&path).unwrap_err()), "it is UTF-16: save it as UTF-8");
        let pattern = folder.join("s*/*.conf");
        assert_eq!(Disk.glob(pattern.to_str().unwrap()), [path.to_str().unwrap()]);
        let missing = write_atomically(&folder.join("none/a"), b"").unwrap_err();
        assert_eq!(reason(&missing), "No such file or directory");
        assert!(Disk.resolve_dir(path.to_str().unwrap()).is_err());
        fs::remove_dir_all(&folder).unwrap();
    }
}
