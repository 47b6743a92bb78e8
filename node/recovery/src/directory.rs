//! The description of a data directory. Reading it changes no file.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use cluster::{Cluster, SlotSet};
use config::{Config, reason};

use crate::dumps::{Dump, Holding};
use crate::log::{self, Log};
use crate::manifest::{self, Entry};
use crate::{DataFiles, Operation, TEMPORARY, entries, name_of};

/// The files of a process.
pub struct Directory {
    /// The folder of each core.
    pub homes: Vec<Home>,
    /// What the last process has not finished.
    pub unfinished: Option<Operation>,
    /// There is a [`DataFiles::promotion_mark`].
    pub was_promoted: bool,
    /// The AOF that an unfinished import reads.
    pub imported: Option<Log>,
    /// The manifest of the RDB files, or what is wrong with it.
    pub last_save: Result<Vec<Entry>, String>,
    /// See [`boot_id`]. It tells a kill from a power failure.
    pub boot: u64,
}

/// What the cluster state says about a core.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// A master with slots.
    #[default]
    Owner,
    /// A replica, which gets its data from its master, or a master without slots.
    Spare,
    /// It is in no cluster. If all cores are, the files may have been restored without `nodes.conf`.
    Unknown,
}

/// The folder of one core.
#[derive(Default)]
pub struct Home {
    /// The names of its files.
    pub files: DataFiles,
    /// Whether the core needs its data.
    pub role: Role,
    /// This start removes the core.
    pub is_leaving: bool,
    pub(crate) node: String,
    pub(crate) slots: SlotSet,
    /// What the RDB file holds, if there is one.
    pub dump: Option<Holding>,
    pub(crate) is_dump_replaceable: bool,
    /// The stamps of the files that are kept for their slots.
    pub(crate) moved: Vec<u64>,
    /// Each with what it holds.
    pub(crate) temporary: Vec<Dump>,
    /// Whether there is a [`DataFiles::previous_aof`]. During [`Operation::NewAofs`], the further fields are about that.
    pub(crate) has_previous_aof: bool,
    pub(crate) has_manifest: bool,
    pub(crate) has_old_aof: bool,
    /// The manifest and all files with content have second names. A rewrite or a cut replaces some, so it is kept already.
    pub is_aof_kept: bool,
    /// The base and incremental files in the folder, whether or not a manifest names them.
    pub(crate) parts: Vec<String>,
    /// The incremental files among them that have content, and that the manifest does not name.
    pub(crate) unlisted: Vec<String>,
    /// When the last of them was changed. A copy may seem newer than it is, which never makes a start pass over it.
    pub(crate) aof_written_us: u64,
    /// It is empty unless `appendonly` is on.
    pub log: Log,
}

/// The first digits of the kernel's boot ID; 0 if it is unknown.
pub fn boot_id() -> u64 {
    let id = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default().replace('-', "");
    id.get(..16).and_then(|digits| u64::from_str_radix(digits, 16).ok()).unwrap_or(0)
}

impl Directory {
    /// Reads the `folders` of the cores with these `states`. Commands after the second `to` count as missing.
    ///
    /// # Errors
    /// It is unknown which files are valid. Any other fault is in the description.
    pub fn read(
        config: &Config,
        folders: &[PathBuf],
        states: &[Cluster],
        to: Option<u64>,
    ) -> Result<Directory, String> {
        let (first, is_alone) = (DataFiles::of(config, &folders[0]), folders.len() == 1);
        let unfinished = if is_alone { Ok(None) } else { first.unfinished() }.map_err(|e| {
            format!("The file 'unfinished' in {} cannot be used: {}", folders[0].display(), reason(&e))
        })?;
        let cores = folders.iter().zip(states);
        let mut homes = Vec::from_iter(
            cores.map(|(folder, state)| Home::read(config, folder, state, unfinished, is_alone)),
        );
        if config.persistence.appendonly {
            log::read_all(config, &mut homes, to);
        }
        let root = DataFiles::of(config, Path::new(&config.general.dir));
        let imports_aof =
            unfinished == Some(Operation::Import) && (config.persistence.appendonly || !root.dump.exists());
        let imported = imports_aof.then(|| Log::read_alone(config, root.manifest, None));
        Ok(Directory {
            homes,
            unfinished,
            was_promoted: first.promotion_mark().exists(),
            imported,
            last_save: manifest::read_beside(&first.dump),
            boot: boot_id(),
        })
    }
}

/// What follows the number in the `name` of a base or an incremental file. The prefix of another AOF may begin with this one.
fn part_kind<'a>(name: &'a str, prefix: &str) -> Option<&'a str> {
    let (number, kind) = name.strip_prefix(prefix)?.strip_prefix('.')?.split_once('.')?;
    (number.parse::<u64>().is_ok() && matches!(kind, "base.rdb" | "base.aof" | "incr.aof")).then_some(kind)
}

/// See [`Home::unlisted`].
fn unlisted(config: &Config, path: &Path, parts: &[String]) -> Vec<String> {
    let Ok(manifest) = log::read_manifest(path) else { return Vec::new() };
    // One bit may have made a file history. If a start loads the AOF all the same, the next rewrite would delete that file.
    let is_doubtful = config.persistence.appendonly && manifest.retired_alone().is_some();
    let history = if is_doubtful { &[] } else { manifest.history() };
    let is_unlisted = |name: &&String| {
        part_kind(name, &config.persistence.appendfilename) == Some("incr.aof")
            && manifest.files().chain(history).all(|entry| entry.name != **name)
            && fs::symlink_metadata(path.with_file_name(name))
                .is_ok_and(|file| file.is_file() && file.len() > 0)
    };
    parts.iter().filter(is_unlisted).cloned().collect()
}

impl Home {
    fn read(
        config: &Config,
        folder: &Path,
        state: &Cluster,
        unfinished: Option<Operation>,
        is_alone: bool,
    ) -> Home {
        let (files, slots, node) =
            (DataFiles::of(config, folder), state.slots_with_doubts(), state.my_id().to_string());
        let (prefix, has_previous_aof) =
            (&config.persistence.appendfilename, !is_alone && files.previous_aof().exists());
        let goes_back = has_previous_aof && unfinished == Some(Operation::NewAofs);
        let aof_folder = if goes_back { files.previous_aof() } else { files.aof_folder.clone() };
        let manifest = aof_folder.join(name_of(&files.manifest));
        let replaced =
            [name_of(&manifest), name_of(&manifest::path_beside(&files.dump)), "unfinished".to_owned()];
        let is_temporary = |path: &PathBuf| match (name_of(path), path.extension().and_then(|it| it.to_str()))
        {
            // Other processes may share the folder of a single core.
            (name, Some("rdb" | "aof")) => {
                name.starts_with(TEMPORARY)
                    && !path.starts_with(&aof_folder)
                    && *path != files.dump
                    && (!is_alone || name.contains(&node))
            }
            (name, Some("tmp")) => {
                name.rsplitn(3, '.').nth(2).is_some_and(|file| part_kind(file, prefix).is_some())
                    || replaced.iter().any(|file| name.starts_with(&format!("{file}.")))
            }
            (name, _) => name == format!("{TEMPORARY}{prefix}.incr"),
        };
        let temporary = entries(folder).chain(entries(&aof_folder)).filter(is_temporary);
        let is_part = |name: &String| name == prefix || part_kind(name, prefix).is_some();
        let holding = |path: &Path| Holding::of_file(path).unwrap_or_default();
        let parts = Vec::from_iter(entries(&aof_folder).map(|path| name_of(&path)).filter(is_part));
        let paths = parts.iter().map(|name| aof_folder.join(name)).chain([files.old_aof.clone()]);
        let listed = parts.iter().map(|name| aof_folder.join(name)).chain([manifest.clone()]);
        // An archive may have dropped the times.
        let changed_us = |file: fs::Metadata| match file.mtime() {
            ..=0 => u64::MAX,
            second => {
                (second as u64).saturating_mul(1_000_000).saturating_add(file.mtime_nsec() as u64 / 1000)
            }
        };
        Home {
            is_leaving: false,
            role: match state.myself().is_master() && (!slots.is_empty() || state.has_open_slots()) {
                true => Role::Owner,
                false if state.nodes().count() > 1 => Role::Spare,
                false => Role::Unknown,
            },
            slots,
            dump: files.dump.exists().then(|| holding(&files.dump)),
            is_dump_replaceable: files.is_replaceable(),
            moved: Dump::kept_beside(&files.dump).iter().map(|dump| dump.holding.stamp).collect(),
            temporary: temporary.map(|path| Dump { holding: holding(&path), path }).collect(),
            has_previous_aof,
            has_manifest: manifest.exists(),
            has_old_aof: files.old_aof.is_file(),
            is_aof_kept: manifest.exists()
                && listed.flat_map(fs::metadata).all(|file| file.nlink() > 1 || file.len() == 0),
            unlisted: unlisted(config, &manifest, &parts),
            aof_written_us: paths.flat_map(fs::metadata).map(changed_us).max().unwrap_or(0),
            parts,
            log: Log::at(manifest),
            node,
            files,
        }
    }

    /// Where its AOF is, if it has one.
    pub fn aof(&self) -> Option<&Path> {
        if self.has_manifest {
            Some(&self.files.aof_folder)
        } else {
            self.has_old_aof.then_some(&self.files.old_aof)
        }
    }
}
