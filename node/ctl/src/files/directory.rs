//! Examines a data directory with the rules of a start (`recovery::plan`).
//!
//! A fault is what a start with the default settings refuses, or finds torn. The repair is the plan of a start that may cut
//! anything off.

use std::path::{Path, PathBuf};
use std::time::Duration;

use config::{Config, MismatchedFiles};
use recovery::{Directory, Home, Log, NewRun, Plan, Refusal, Role, Source, Step, entries, name_of, plan};

use super::mend::Change;
use super::{Findings, beginning, homes, is_snapshot, is_state, lock, manifest_in, new_state};
use crate::Result;

/// The configuration of a server with the files in `folders`, as far as they show it.
fn guess_config(dir: &Path, folders: &[PathBuf]) -> Config {
    let mut config = Config::default();
    let is_used = |name: String| {
        !name.starts_with(recovery::TEMPORARY) && !name.contains(".kept-") && !name.contains(".moved-")
    };
    let paths = folders.iter().flat_map(|folder| entries(folder)).filter(|path| is_used(name_of(path)));
    let (paths, names) = (Vec::from_iter(paths), &mut config.persistence);
    // The usual names come first, because there may be copies beside them.
    let manifests =
        paths.iter().filter_map(|path| Some((name_of(path).replace(".before-sync", ""), manifest_in(path)?)));
    if let Some((folder, manifest)) = manifests.min_by_key(|(folder, _)| *folder != names.appenddirname) {
        (names.appendonly, names.appenddirname) = (true, folder);
        names.appendfilename = name_of(&manifest.with_extension(""));
    }
    let is_dump = |path: &&PathBuf| is_snapshot(path) || recovery::dumps::Holding::of_file(path).is_some();
    let rank =
        |path: &&PathBuf| (!path.with_added_extension("manifest").exists(), !path.ends_with("dump.rdb"));
    paths
        .iter()
        .filter(is_dump)
        .min_by_key(rank)
        .into_iter()
        .for_each(|dump| names.dbfilename = name_of(dump));
    config.general.dir = dir.display().to_string();
    config
}

fn for_repair(mut config: Config) -> Config {
    config.ringmaster.load_mismatched_files = MismatchedFiles::Rewind;
    config.persistence.aof_load_corrupt_tail_max_size = u64::MAX;
    config
}

/// Says so if the files tell of a core that has no folder in `dir`. A start knows that from `port` and `cores`.
fn missing_core(dir: &Path, directory: &Directory) -> Option<String> {
    let homes = &directory.homes;
    let time = |path: PathBuf| name_of(&path).split_once(".removed-")?.1.parse::<u64>().ok();
    let known_since =
        |us: u64| homes.len() + entries(dir).filter_map(time).filter(|ms| *ms >= us / 1000).count();
    let anchors = homes.iter().filter(|home| !home.log.is_outdated).flat_map(|home| &home.log.anchor);
    let anchor =
        anchors.max_by_key(|anchor| anchor.run).filter(|it| usize::from(it.cores) > known_since(it.run));
    let what = match (anchor, &homes[..]) {
        (Some(anchor), _) => format!("The AOF is that of {} cores", anchor.cores),
        // The plan compares the RDB files of several.
        (None, [home]) => {
            let saved = directory.last_save.iter().flatten().filter(|entry| !entry.slots.is_empty()).count();
            let (stamp, commit) = home.dump.as_ref().map_or((0, &[][..]), |dump| (dump.stamp, &dump.commit));
            let is_later_core =
                commit.iter().position(|it| *it == stamp).map_or(commit.first() > Some(&0), |core| core > 0);
            (is_later_core || saved > known_since(stamp))
                .then(|| format!("The RDB files are those of {} cores", saved.max(commit.len())))?
        }
        _ => return None,
    };
    Some(format!("{what}, but the directory of a core is missing."))
}

impl Findings {
    pub(super) fn add_directory(&mut self, dir: &Path, to: Option<u64>) -> Result<()> {
        let folders = homes(dir);
        let mut config = guess_config(dir, &folders);
        let (repairing, mut states) = (for_repair(config.clone()), Vec::new());
        for folder in &folders {
            let mut state = new_state();
            for path in entries(folder)
                .filter(|path| path.is_file() && !name_of(path).starts_with(recovery::TEMPORARY))
            {
                if is_state(&path) {
                    state = self.add_state(&path)?;
                } else if is_snapshot(&path)
                    || name_of(&path).ends_with(".aof")
                    || path.ends_with(&config.persistence.dbfilename)
                {
                    self.add_file(&path, true)?;
                }
            }
            states.push(state);
        }
        let read = |config: &Config| -> Result<Directory> {
            let mut directory = Directory::read(config, &folders, &states, to)?;
            // The logs of a running server are read at different moments, as if a power failure had cut them.
            directory.boot = if self.is_stopped || lock(dir).is_ok() { directory.boot } else { 0 };
            // A core that has lost its state gets it back from a sibling.
            if states.iter().any(|state| state.nodes().count() > 1) {
                let lost = directory
                    .homes
                    .iter_mut()
                    .zip(&folders)
                    .filter(|(_, it)| beginning(&it.join("nodes.conf")).is_empty());
                lost.for_each(|(home, _)| home.role = Role::Owner);
            }
            Ok(directory)
        };
        let mut directory = read(&repairing)?;
        // A start also reads the runs that a repair leaves out.
        let refusal = match directory.homes.iter().any(|home| home.log.has_later_run) {
            true => plan(&read(&config)?, &config).err(),
            false => plan(&directory, &config).err(),
        };
        config.persistence.appendonly = false;
        let without_aof = plan(&directory, &config).err().filter(|_| repairing.persistence.appendonly);
        if let Some(why) =
            without_aof.filter(|why| refusal.as_ref().is_none_or(|it| it.summary != why.summary))
        {
            let remark = format!("A start with appendonly no is refused. {}", why.summary);
            let may_be_off =
                |home: &Home| home.log.is_outdated || home.is_aof_kept || home.log.files.is_empty();
            match directory.homes.iter().any(may_be_off) {
                true => self.remarks.push(remark),
                false => say!("{remark}"),
            }
        }
        directory.homes.iter_mut().try_for_each(|home| self.add_log(&mut home.log, to))?;
        let repair = plan(&directory, &repairing);
        if let Ok(repair) = &repair {
            self.add_steps(&directory, repair)?;
            self.faults
                .extend(refusal.map(|why| why.summary).filter(|summary| !self.faults.contains(summary)));
            if let Some(tail) = directory.imported.as_ref().and_then(|log| log.tail.as_ref()) {
                self.add_file(&tail.path, true)?;
            }
        }
        let logs = Vec::from_iter(directory.homes.iter().map(|home| &home.log));
        self.losses.extend(missing_core(dir, &directory).filter(|_| folders != [dir]));
        self.add_cuts(&logs, repair, to)
    }

    /// Adds the files that a start renames, and the losses that do not keep it from starting empty.
    fn add_steps(&mut self, directory: &Directory, plan: &Plan) -> Result<()> {
        for (core, step) in &plan.steps {
            let home = &directory.homes[*core];
            let folder = &home.files.aof_folder;
            let is_log =
                |name: &String| name.ends_with(".incr.aof") && !beginning(&folder.join(name)).is_empty();
            match step {
                Step::CompleteSave(path) => _ = self.add_file(path, true)?,
                // A crash can leave these.
                Step::SetPartsAside(parts) if home.log.is_outdated || !home.log.files.is_empty() => {
                    say!(
                        "No manifest in {} names {}, which a start keeps aside.",
                        folder.display(),
                        parts.join(", ")
                    )
                }
                Step::SetPartsAside(parts) if parts.iter().any(is_log) => {
                    self.losses.push(format!(
                        "The manifest of the AOF in {} is missing or incomplete.",
                        folder.display()
                    ));
                }
                Step::EndGoingBack => {
                    say!("Not all cores have their new AOF. A start goes back to the files from before it.")
                }
                _ => {}
            }
        }
        let manifest = recovery::manifest::path_beside(&directory.homes[0].files.dump);
        if manifest.exists() && plan.sources.iter().all(|source| *source == Source::Nothing) {
            self.losses.push(format!("The RDB files that {} lists are missing.", manifest.display()));
        }
        Ok(())
    }

    /// Examines an AOF without its directory.
    pub(super) fn add_aof(&mut self, manifest: PathBuf, to: Option<u64>) -> Result<()> {
        let config = for_repair(Config::default());
        let mut log = Log::read_alone(&config, manifest, to);
        self.add_log(&mut log, to)?;
        self.add_cuts(&[&log], log.cut(&config).map(|cut| Plan { cuts: vec![cut], ..Plan::default() }), to)
    }

    fn add_log(&mut self, log: &mut Log, to: Option<u64>) -> Result<()> {
        self.files += log.files.len() + usize::from(log.base.is_some() || !log.files.is_empty());
        if let Some(tail) = &mut log.tail {
            self.faults.push(tail.summary());
            // Unlike a start, a repair may drop the later files too.
            tail.is_last = true;
        }
        let Some(base) = &log.base else { return Ok(()) };
        let time = self.add_file(base, false)?.aux.get("ctime").and_then(|time| time.parse::<u32>().ok());
        if let Some(time) = time.filter(|time| to.is_some_and(|to| to < u64::from(*time))) {
            let date = jiff::Timestamp::UNIX_EPOCH + Duration::from_secs(time.into());
            self.losses
                .push(format!("{} was written at {date}, and the AOF has no earlier state.", base.display()));
        }
        Ok(())
    }

    fn add_cuts(
        &mut self,
        logs: &[&Log],
        plan: std::result::Result<Plan, Refusal>,
        to: Option<u64>,
    ) -> Result<()> {
        let Plan { kept_dumps, cuts, .. } =
            plan.map_err(|why| self.losses.push(why.summary)).unwrap_or_default();
        if to.is_some() && self.losses.is_empty() && !logs.iter().any(|log| log.has_timestamps) {
            return Err(
                "There is no AOF with timestamps. They are written with 'aof-timestamp-enabled yes'."
                    .to_owned(),
            );
        }
        // A start cuts what a crash has left.
        if cuts.is_empty() || self.faults.is_empty() && !logs.iter().any(|log| log.has_later_commands) {
            return Ok(());
        }
        self.changes.extend(kept_dumps.into_iter().map(|path| Change::Keep { path }));
        let mut repairs = Vec::from_iter(logs.iter().zip(cuts).zip(NewRun::of(logs)));
        repairs.sort_by_key(|((log, _), _)| log.is_corrupt());
        for ((log, cut), run) in repairs {
            if logs.len() == 1 && log.anchor.is_some() && !cut.files.is_empty() {
                self.losses.push(
                    "This is the AOF of one of several cores. Name the data directory with all of them."
                        .to_owned(),
                );
            }
            self.changes.extend(cut.files.first().map(|(path, ..)| Change::Keep { path: path.clone() }));
            let cuts = cut.files.into_iter().map(|(path, length, size)| Change::Cut { path, length, size });
            self.changes.extend(cuts.chain(run.map(Change::BeginRun)));
        }
        Ok(())
    }
}
