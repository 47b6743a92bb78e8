//! The files of all cores are of one state: after a crash, in a backup, and when some are damaged or exchanged.

mod claims;
mod logs;
mod recovery;
mod snapshots;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use kit::{Client, Process, binary, free_ports, ringmaster, run, wait_until};

/// A process of two cores with an ingress. The first core has the keys `b` and `c`, the second `a` and `d`.
struct Pair {
    process: Process,
    ingress: u16,
}

impl Pair {
    fn start(more: &[&str]) -> Pair {
        let ingress = free_ports(1);
        let own = ["--bootstrap", "yes", "--save", "", "--ingress-port", &ingress.to_string()];
        let pair = Pair { process: ringmaster(2, &[&own, more].concat()), ingress };
        pair.wait_until_up();
        pair
    }

    fn wait_until_up(&self) {
        // After a slot migration, one core may have both keys.
        let has_loaded = |core| self.core(core).info("loading") == "0";
        wait_until("both cores serve", || self.ask("EXISTS a b").starts_with(':') && (0..2).all(has_loaded));
    }

    /// The reply of the ingress, without quotes.
    fn ask(&self, line: &str) -> String {
        Client::connect(self.ingress).line(line).to_string().replace('"', "")
    }

    fn core(&self, core: u16) -> Client {
        Client::connect(self.process.port + core)
    }

    /// Begins to move the slot of the key `a` to the first core.
    fn move_slot_of_a(&self) {
        let target = self.core(0).line("CLUSTER MYID").text();
        let line = format!("CLUSTER MIGRATESLOTS SLOTSRANGE 15495 15495 NODE {target}");
        assert_eq!(self.core(1).line(&line).text(), "OK");
    }

    fn restart(&mut self, more: &[&str]) {
        self.process.restart(more).unwrap_or_else(|log| panic!("it does not start: {log}"));
        self.wait_until_up();
    }

    /// The output of `ringmaster-ctl` for the data directory, as an error if it fails.
    fn ctl(&self, words: &[&str]) -> Result<String, String> {
        let output = run(
            binary("ringmaster-ctl").to_str().unwrap(),
            &[words, &[self.process.folder.to_str().unwrap()]].concat(),
        );
        if output.status.success() { Ok(format!("{output:?}")) } else { Err(format!("{output:?}")) }
    }

    /// The message of a start that must be refused, and must change no data file. With the usual options, a check fails too.
    fn refusal(&mut self, more: &[&str]) -> String {
        let before = data_files(&self.process.folder);
        assert!(!more.is_empty() || self.ctl(&["check"]).is_err());
        // It may answer PING before a core has come to the damage.
        if self.process.restart(more).is_ok() {
            assert!(!self.process.wait_for_end() && !kit::answers(self.process.port), "it has started");
        }
        assert!(before == data_files(&self.process.folder), "{}", self.process.log());
        // Another core may still log its progress while this one ends the process.
        self.process.log().lines().rfind(|line| !line.contains(" * ")).unwrap_or_default().to_owned()
    }

    fn path(&self, core: u16, name: &str) -> PathBuf {
        self.process.folder.join((self.process.port + core).to_string()).join(name)
    }

    /// The files in the folder of a core whose names contain `part`.
    fn files(&self, core: u16, part: &str) -> Vec<PathBuf> {
        let paths = fs::read_dir(self.path(core, "")).unwrap().flatten().map(|entry| entry.path());
        paths.filter(|path| path.file_name().unwrap().to_string_lossy().contains(part)).collect()
    }
}

/// The contents of all RDB and AOF files under `folder`.
fn data_files(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let of_entry = |path: PathBuf| match path.extension().and_then(|extension| extension.to_str()) {
        _ if path.is_dir() => data_files(&path),
        _ if path.is_symlink() && !path.exists() => BTreeMap::new(),
        Some("rdb" | "aof" | "manifest") => BTreeMap::from([(path.clone(), fs::read(&path).unwrap())]),
        _ => BTreeMap::new(),
    };
    fs::read_dir(folder).unwrap().flatten().flat_map(|entry| of_entry(entry.path())).collect()
}

fn assert_names(message: &str, parts: &[&str]) {
    assert!(parts.iter().all(|part| message.contains(part)), "not all of {parts:?} are in: {message}");
}
