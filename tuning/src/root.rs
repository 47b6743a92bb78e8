//! Access to the machine for checks: files of /proc and /sys, and the output of read-only tools.
//!
//! The machine may be this one, a folder that contains another machine's /proc and /sys, or a recording. Checks work
//! the same way for all of them. A recording is a single text file, so that it is easy to read and to send.
//! `ringmaster-tune record` writes it from the data that the checks have read. Its format:
//!
//! ```text
//! # a comment
//! == /proc/sys/net/core/somaxconn
//! 4096
//! == /sys/class/net/eth0/device/driver -> virtio_net
//! == /sys/class/net/eth0/queues/rx-{0..7}/rps_cpus
//! 0
//! == $ ethtool -l eth0
//! Channel parameters for eth0: ...
//! == /proc/1/environ (forbidden)
//! ```

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The reason why something could not be read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReadError {
    /// The machine does not have it. Contains the reason.
    Absent(String),
    /// It may exist, but cannot be read. Contains what is missing.
    Unseen(String),
}

/// An entry of a recording.
#[derive(Debug, Clone, PartialEq)]
enum Entry {
    Text(String),
    Link(String),
    Forbidden,
}

type Entries = BTreeMap<String, Entry>;

#[derive(Debug)]
enum Source {
    /// A folder. "/" is this machine.
    Folder(PathBuf),
    Recording(RefCell<Entries>),
}

/// A machine to check.
#[derive(Debug)]
pub struct MachineFiles {
    source: Source,
    /// Everything that was read so far.
    seen: RefCell<Entries>,
}

impl MachineFiles {
    /// Opens the machine at `path`, which is a folder or a recording.
    ///
    /// # Errors
    /// A message for the user.
    pub fn open(path: &Path) -> Result<MachineFiles, String> {
        if path.is_dir() {
            return Ok(MachineFiles::new(Source::Folder(path.to_owned())));
        }
        let text = fs::read_to_string(path).map_err(|e| format!("cannot read {}: {e}", path.display()))?;
        MachineFiles::recorded(&text).map_err(|e| format!("{}: {e}", path.display()))
    }

    /// Opens a recording, given its text.
    ///
    /// # Errors
    /// The first invalid line.
    pub fn recorded(text: &str) -> Result<MachineFiles, String> {
        Ok(MachineFiles::new(Source::Recording(RefCell::new(parse(text)?))))
    }

    fn new(source: Source) -> MachineFiles {
        MachineFiles { source, seen: RefCell::default() }
    }

    /// Whether this is the machine on which the program runs.
    pub fn is_here(&self) -> bool {
        matches!(&self.source, Source::Folder(folder) if folder == Path::new("/"))
    }

    /// Reads a file and trims its text.
    ///
    /// # Errors
    /// Why it cannot be read.
    pub fn read(&self, path: &str) -> Result<String, ReadError> {
        let entry = match &self.source {
            Source::Folder(folder) => match fs::read_to_string(below(folder, path)) {
                Ok(text) => Some(Entry::Text(text.trim().to_owned())),
                Err(e) if e.kind() == ErrorKind::PermissionDenied => Some(Entry::Forbidden),
                Err(_) => None,
            },
            Source::Recording(entries) => entries.borrow().get(path).cloned(),
        };
        self.note(path, entry.as_ref());
        match entry {
            Some(Entry::Text(text)) => Ok(text),
            Some(Entry::Forbidden) => Err(ReadError::Unseen(format!("{path} requires root"))),
            Some(Entry::Link(_)) | None => Err(ReadError::Absent(format!("no {path}"))),
        }
    }

    /// Reads a number from a file.
    ///
    /// # Errors
    /// Why it cannot be read. A file that does not contain a number counts as absent.
    pub fn number(&self, path: &str) -> Result<u64, ReadError> {
        self.read(path)?.parse().map_err(|_| ReadError::Absent(format!("{path} does not contain a number")))
    }

    /// The last path component of a symbolic link's target.
    pub fn link(&self, path: &str) -> Option<String> {
        let target = match &self.source {
            Source::Folder(folder) => {
                let target = fs::read_link(below(folder, path)).ok()?;
                target.file_name()?.to_string_lossy().into_owned()
            }
            Source::Recording(entries) => match entries.borrow().get(path) {
                Some(Entry::Link(target)) => target.clone(),
                _ => return None,
            },
        };
        self.note(path, Some(&Entry::Link(target.clone())));
        Some(target)
    }

    /// The names in a folder, sorted. Empty if the folder does not exist.
    pub fn list(&self, folder: &str) -> Vec<String> {
        let names: BTreeSet<String> = match &self.source {
            Source::Folder(root) => fs::read_dir(below(root, folder)).map_or(BTreeSet::new(), |entries| {
                entries.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned()).collect()
            }),
            Source::Recording(entries) => {
                let entries = entries.borrow();
                let inside = entries.keys().filter_map(|key| key.strip_prefix(folder)?.strip_prefix('/'));
                inside.filter_map(|rest| rest.split('/').next()).map(str::to_owned).collect()
            }
        };
        for name in &names {
            // The trailing slash marks a folder whose contents may be unknown.
            self.note(&format!("{folder}/{name}/"), Some(&Entry::Text(String::new())));
        }
        names.into_iter().collect()
    }

    /// Runs a read-only tool such as `ethtool -g eth0` and returns its output.
    ///
    /// # Errors
    /// Why there is no output.
    pub fn tool(&self, command: &str) -> Result<String, ReadError> {
        let key = format!("$ {command}");
        let program = command.split(' ').next().unwrap_or_default();
        let missing = ReadError::Unseen(format!("{program} is not installed"));
        let recording = match &self.source {
            Source::Folder(_) if self.is_here() => return self.run(command, &key, missing),
            Source::Folder(_) => {
                return Err(ReadError::Unseen(format!("{program} cannot be run with --root")));
            }
            Source::Recording(entries) => entries.borrow(),
        };
        match recording.get(&key) {
            Some(Entry::Text(text)) => Ok(text.clone()),
            Some(_) => Err(ReadError::Unseen(format!("{command} requires root"))),
            None if recording.keys().any(|key| key.starts_with(&format!("$ {program} "))) => {
                Err(ReadError::Absent(format!("{command} is not supported")))
            }
            None => Err(missing),
        }
    }

    /// The result of an `experiment` that works only on this machine. A recording has it under `name`.
    pub fn tried(&self, name: &str, experiment: impl FnOnce() -> String) -> Option<String> {
        let key = format!("$ {name}");
        if !self.is_here() {
            return self.read(&key).ok();
        }
        let result = experiment();
        self.note(&key, Some(&Entry::Text(result.clone())));
        Some(result)
    }

    fn run(&self, command: &str, key: &str, missing: ReadError) -> Result<String, ReadError> {
        let mut words = command.split(' ');
        let path = std::env::var("PATH").unwrap_or_default() + ":/usr/sbin:/sbin";
        let mut process = Command::new(find(words.next().unwrap_or_default(), &path).ok_or(missing)?);
        let output = process.args(words).output();
        let output = output.map_err(|e| ReadError::Unseen(format!("{command}: {e}")))?;
        let errors = String::from_utf8_lossy(&output.stderr);
        if output.status.success() {
            let text = String::from_utf8_lossy(&output.stdout).trim_end().to_owned();
            self.note(key, Some(&Entry::Text(text.clone())));
            Ok(text)
        } else if errors.contains("not permitted") {
            self.note(key, Some(&Entry::Forbidden));
            Err(ReadError::Unseen(format!("{command} requires root")))
        } else {
            Err(ReadError::Absent(format!("{command}: {}", errors.lines().last().unwrap_or("it fails"))))
        }
    }

    /// Runs `look` and keeps what it reads out of the recording.
    pub fn unrecorded<T>(&self, look: impl FnOnce() -> T) -> T {
        let seen = self.seen.take();
        let found = look();
        self.seen.replace(seen);
        found
    }

    /// The IDs of the processes with this name. They are not recorded.
    pub fn processes(&self, name: &str) -> Vec<u32> {
        let is_named = |pid: &u32| self.read(&format!("/proc/{pid}/comm")).is_ok_and(|comm| comm == name);
        self.unrecorded(|| {
            self.list("/proc").iter().filter_map(|pid| pid.parse().ok()).filter(is_named).collect()
        })
    }

    /// The lowest process ID of the processes with this name.
    pub fn process(&self, name: &str) -> Option<u32> {
        let pid = self.processes(name).into_iter().min()?;
        self.note(&format!("/proc/{pid}/comm"), Some(&Entry::Text(name.to_owned())));
        Some(pid)
    }

    /// Creates a folder of the machine, unless it exists.
    ///
    /// # Errors
    /// The system's error.
    pub fn make_folder(&self, path: &str) -> io::Result<()> {
        match &self.source {
            Source::Folder(folder) => fs::create_dir_all(below(folder, path)),
            Source::Recording(_) => Ok(()),
        }
    }

    /// Writes a file of the machine.
    ///
    /// # Errors
    /// The system's error.
    pub fn write(&self, path: &str, value: &str) -> io::Result<()> {
        match &self.source {
            Source::Folder(folder) => fs::write(below(folder, path), format!("{value}\n")),
            Source::Recording(entries) => {
                entries.borrow_mut().insert(path.to_owned(), Entry::Text(value.to_owned()));
                Ok(())
            }
        }
    }

    /// Everything that was read so far, in the format of a recording.
    pub fn recording(&self) -> String {
        let mut text = String::new();
        for (path, entry) in &*self.seen.borrow() {
            text += &match entry {
                Entry::Text(content) if content.is_empty() => format!("== {path}\n"),
                Entry::Text(content) => format!("== {path}\n{content}\n"),
                Entry::Link(target) => format!("== {path} -> {target}\n"),
                Entry::Forbidden => format!("== {path} (forbidden)\n"),
            };
        }
        text
    }

    fn note(&self, path: &str, entry: Option<&Entry>) {
        if let Some(entry) = entry {
            self.seen.borrow_mut().insert(path.to_owned(), entry.clone());
        }
    }
}

fn below(folder: &Path, path: &str) -> PathBuf {
    folder.join(path.trim_start_matches('/'))
}

/// Searches for `program` in `path`. The PATH of an ordinary user often lacks the folders of administrative tools.
fn find(program: &str, path: &str) -> Option<PathBuf> {
    std::env::split_paths(path).map(|folder| folder.join(program)).find(|file| file.is_file())
}

fn parse(text: &str) -> Result<Entries, String> {
    let mut entries = Entries::new();
    let mut open: Vec<String> = Vec::new();
    for (number, line) in text.lines().enumerate() {
        let Some(header) = line.strip_prefix("== ") else {
            if open.is_empty() && !line.is_empty() && !line.starts_with('#') {
                return Err(format!("line {}: expected '== PATH' or a comment", number + 1));
            }
            for path in &open {
                if let Some(Entry::Text(content)) = entries.get_mut(path) {
                    *content += if content.is_empty() { "" } else { "\n" };
                    *content += line;
                }
            }
            continue;
        };
        let (path, entry) = if let Some((path, target)) = header.split_once(" -> ") {
            (path, Entry::Link(target.to_owned()))
        } else if let Some(path) = header.strip_suffix(" (forbidden)") {
            (path, Entry::Forbidden)
        } else {
            (header, Entry::Text(String::new()))
        };
        open = expand(path);
        entries.extend(open.iter().map(|path| (path.clone(), entry.clone())));
    }
    Ok(entries)
}

/// Expands `cpu{0..2}` to `cpu0`, `cpu1`, `cpu2`.
fn expand(path: &str) -> Vec<String> {
    let range = || {
        let (before, rest) = path.split_once('{')?;
        let (range, after) = rest.split_once('}')?;
        let (first, last) = range.split_once("..")?;
        Some((before, first.parse::<u32>().ok()?..=last.parse::<u32>().ok()?, after))
    };
    range().map_or(vec![path.to_owned()], |(before, numbers, after)| {
        numbers.flat_map(|n| expand(&format!("{before}{n}{after}"))).collect()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recording_reads_back_what_was_read() {
        let text = "# here\n== /a/{0..1}/b\n1\n2\n== /a/driver -> mlx5\n== /secret (forbidden)\n== $ tc x\nout\n== /proc/7/comm\nd\n";
        let root = MachineFiles::recorded(text).unwrap();
        assert_eq!(root.list("/a"), ["0", "1", "driver"]);
        assert_eq!(root.read("/a/1/b").unwrap(), "1\n2");
        assert_eq!(root.link("/a/driver").unwrap(), "mlx5");
        assert_eq!(root.read("/secret"), Err(ReadError::Unseen("/secret requires root".into())));
        assert_eq!(root.tool("tc x").unwrap(), "out");
        assert_eq!(root.tool("tc y"), Err(ReadError::Absent("tc y is not supported".into())));
        assert_eq!(root.tool("ethtool x"), Err(ReadError::Unseen("ethtool is not installed".into())));
        assert_eq!(root.process("d"), Some(7));
        let again = MachineFiles::recorded(&root.recording()).unwrap();
        assert_eq!(again.read("/a/1/b").unwrap(), "1\n2");
        assert_eq!(again.list("/a"), ["0", "1", "driver"]);
        assert!(MachineFiles::recorded("what\n").is_err());
    }

    #[test]
    fn a_folder_is_a_machine_too() {
        let folder = std::env::temp_dir().join(format!("ringmaster-tune-{}", std::process::id()));
        fs::create_dir_all(folder.join("proc/5")).unwrap();
        fs::write(folder.join("proc/5/comm"), "irqbalance\n").unwrap();
        let root = MachineFiles::open(&folder).unwrap();
        assert_eq!(root.process("irqbalance"), Some(5));
        assert_eq!(root.process("other"), None);
        root.write("/proc/5/comm", "other").unwrap();
        assert_eq!(root.read("/proc/5/comm").unwrap(), "other");
        assert_eq!(root.read("/proc/6/comm"), Err(ReadError::Absent("no /proc/6/comm".into())));
        assert!(matches!(root.tool("ls /"), Err(ReadError::Unseen(_))));
        fs::remove_dir_all(folder).unwrap();
    }
}
