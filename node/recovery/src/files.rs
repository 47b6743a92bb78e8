//! The names of the files in the folder of a core, and the two small files that say something about the others.

use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::{fs, io};

use config::{Config, durable};

/// How the names of temporary data files begin.
pub const TEMPORARY: &str = "temp-";

/// Where a core or a single server has its data.
#[derive(Debug, Clone, Default)]
pub struct DataFiles {
    /// The RDB file.
    pub dump: PathBuf,
    /// The folder of the append-only file.
    pub aof_folder: PathBuf,
    /// The manifest in it.
    pub manifest: PathBuf,
    /// The append-only file of servers before version 7.
    pub old_aof: PathBuf,
}

/// A change to the files of all cores. Until it is complete, the file `unfinished` of the first core has its name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    /// The cores take over the files of a single server. A start begins that again.
    Import,
    /// The cores begin new AOFs. A start goes back to the [previous](DataFiles::previous_aof) ones.
    NewAofs,
}

impl Operation {
    fn text(self) -> &'static [u8] {
        if self == Operation::Import { b"import\n" } else { b"new-aofs\n" }
    }
}

impl DataFiles {
    /// The paths in `home`.
    pub fn of(config: &Config, home: &Path) -> DataFiles {
        let names = &config.persistence;
        let aof_folder = home.join(&names.appenddirname);
        DataFiles {
            dump: home.join(&names.dbfilename),
            manifest: aof_folder.join(format!("{}.manifest", names.appendfilename)),
            aof_folder,
            old_aof: home.join(&names.appendfilename),
        }
    }

    /// The RDB file, and both forms of the AOF.
    pub fn all(&self) -> [&PathBuf; 3] {
        [&self.dump, &self.aof_folder, &self.old_aof]
    }

    /// Those that exist.
    pub fn present(&self) -> impl Iterator<Item = &PathBuf> {
        self.all().into_iter().filter(|path| path.exists())
    }

    /// Where the folder of the AOF waits during [`Operation::NewAofs`]. It is empty if there was no AOF.
    pub fn previous_aof(&self) -> PathBuf {
        self.aof_folder.with_added_extension("before-sync")
    }

    /// Exists in the first core while a promoted replica has no complete AOF.
    pub fn promotion_mark(&self) -> PathBuf {
        self.aof_folder.with_added_extension("promoted")
    }

    /// The file that names an [`Operation`], and the empty files that version 0.2 had for each.
    fn marks(&self) -> [(PathBuf, Option<Operation>); 3] {
        [
            (self.dump.with_file_name("unfinished"), None),
            (self.dump.with_file_name("import-unfinished"), Some(Operation::Import)),
            (self.aof_folder.with_added_extension("sync-unfinished"), Some(Operation::NewAofs)),
        ]
    }

    /// The operation that has begun and not finished.
    pub fn unfinished(&self) -> io::Result<Option<Operation>> {
        for (path, implied) in self.marks() {
            if path.try_exists()? {
                let text = fs::read(path)?;
                let named = [Operation::Import, Operation::NewAofs].into_iter().find(|it| it.text() == text);
                return implied
                    .or(named)
                    .map(Some)
                    .ok_or_else(|| io::Error::other("it names an unknown operation"));
            }
        }
        Ok(None)
    }

    /// Notes on disk that an operation begins, or that none is unfinished any more.
    pub fn set_unfinished(&self, operation: Option<Operation>) -> io::Result<()> {
        let paths = self.marks().map(|(path, _)| path);
        match operation {
            Some(operation) => durable::write_atomically(&paths[0], operation.text()),
            None => {
                paths.iter().filter(|path| path.exists()).try_for_each(fs::remove_file)?;
                durable::sync_folder_of(&paths[0])
            }
        }
    }

    /// Notes that the RDB file need not be kept: the AOF has all its data, or it has a second name. Without the note, a
    /// start could not tell a core's own snapshot from one that was copied there or saved with `appendonly no`.
    pub fn note_replaceable(&self) {
        // A note that is lost only costs a kept file.
        let _ = self.fingerprint().and_then(|text| fs::write(self.note(), text));
    }

    pub(crate) fn is_replaceable(&self) -> bool {
        fs::read_to_string(self.note()).is_ok_and(|noted| self.fingerprint().is_ok_and(|text| noted == text))
    }

    /// The file of [`DataFiles::note_replaceable`].
    pub fn note(&self) -> PathBuf {
        self.dump.with_file_name(format!(".{}.replaceable", name_of(&self.dump)))
    }

    /// The length of the RDB file and its checksum. With `rdbchecksum no`, the time of its last change stands in for that.
    fn fingerprint(&self) -> io::Result<String> {
        let (file, mut checksum) = (fs::File::open(&self.dump)?, [0; 8]);
        let meta = file.metadata()?;
        file.read_exact_at(&mut checksum, meta.len().saturating_sub(8))?;
        Ok(match u64::from_le_bytes(checksum) {
            0 => format!("{} {}.{}\n", meta.len(), meta.mtime(), meta.mtime_nsec()),
            checksum => format!("{} {checksum:016x}\n", meta.len()),
        })
    }
}

/// The last part of `path`.
pub fn name_of(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

/// What `folder` has, ordered by name; nothing if it cannot be read.
pub fn entries(folder: &Path) -> std::vec::IntoIter<PathBuf> {
    let mut paths = Vec::from_iter(fs::read_dir(folder).into_iter().flatten().flatten().map(|it| it.path()));
    paths.sort();
    paths.into_iter()
}
