//! Decides what a start loads, cuts, keeps aside or refuses. The cores get one state of the past, and no data is deleted
//! that may be nowhere else.
//!
//! | The process has ended during | What it has left | What a start does |
//! |---|---|---|
//! | A write to the AOFs | A torn end, or a transaction in only some logs | Cuts all logs to their last common state |
//! | An AOF rewrite | The old manifest, which also names the new incremental file | Loads it; deletes the temporary base file |
//! | The end of a rewrite | The new manifest. The siblings had synced all that its base file relies on. | Loads it; leaves the old files |
//! | A save | Temporary files that no manifest names | Deletes them |
//! | The end of a save | The new manifest, and files that lack their names | Renames them |
//! | Turning the AOF off | Logs of which only some are marked as outdated | Marks all, and cuts them to their last common state |
//! | A disk error, or a move from such a disk | Logs of which some are marked for that | Cuts the others to them, or refuses if these have gone on |
//! | Enabling the AOF, or a full sync | [`Operation::NewAofs`] | Goes back to the previous AOFs. If they are incomplete, to a later save. |
//! | The same, after REPLICAOF NO ONE | Also the mark of a promotion | Refuses to be a master with the older data |
//! | An import | [`Operation::Import`] | Imports again |

use std::path::PathBuf;

use aof::{Member, Mismatch, Place, Trust};
use base::probe::{self, Mark};
use config::{Config, MismatchedFiles};

use crate::dumps::{Dump, Holding};
use crate::manifest::{self, Entry};
use crate::refusal::{self, Refusal};
use crate::{Directory, Home, Log, Operation, Role};

/// What to do, in the order of the fields. After an interruption at any point, the next plan has the rest.
#[derive(Debug, Default)]
pub struct Plan {
    /// RDB files that get a second name, because the AOFs are about to lose data of theirs.
    pub kept_dumps: Vec<PathBuf>,
    /// For each core, what is cut off its AOF.
    pub cuts: Vec<Cut>,
    /// The same for the AOF that is imported.
    pub import_cut: Cut,
    /// Each with the core whose files it concerns.
    pub steps: Vec<(usize, Step)>,
    /// What each core loads.
    pub sources: Vec<Source>,
    /// The files in `dir` replace all that.
    pub imports: bool,
    /// An AOF is from before the last boot, or has been repaired.
    pub may_lack_writes: bool,
}

/// What is cut off one AOF. A copy of it is kept.
#[derive(Debug, Default)]
pub struct Cut {
    /// Files with their new and their present size. The last comes first, so that an interruption leaves no gap.
    pub files: Vec<(PathBuf, u64, u64)>,
    /// It drops commands that depend on what another AOF lacks.
    pub is_for_sibling: bool,
}

/// A change to the files of a core, or a line for the log.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// This temporary file becomes the RDB file.
    CompleteSave(PathBuf),
    /// Deletes a temporary file.
    Remove(PathBuf),
    /// Deletes the previous AOF, because all cores have their new one.
    RemovePreviousAof,
    /// Puts the previous AOF back, and keeps the new one aside.
    RestorePreviousAof,
    /// Notes that the AOF lacks later writes.
    MarkOutdated,
    /// Keeps the AOF aside, because the AOFs lack data.
    SetAofAside,
    /// Notes that [`Operation::NewAofs`] is undone.
    EndGoingBack,
    /// Keeps these files of an AOF aside, because no manifest names them. New ones would get the same names.
    SetPartsAside(Vec<String>),
    /// Gives the RDB file a second name, because the next save replaces it.
    KeepDump,
    /// Gives the AOF a second name, because a rewrite would replace it.
    KeepAof,
    /// A notice.
    Note(String),
    /// A warning.
    Warn(String),
}

/// What a core loads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Source {
    /// Its AOF.
    Aof,
    /// Its RDB file.
    Dump,
    /// It has no files.
    Nothing,
}

/// The plan for a start in `directory`.
///
/// # Errors
/// The files are damaged or do not belong together, and `config` does not allow what it takes to start anyway.
pub fn plan(directory: &Directory, config: &Config) -> Result<Plan, Refusal> {
    let (homes, appendonly) = (&directory.homes, config.persistence.appendonly);
    let mut plan = Plan { imports: directory.unfinished == Some(Operation::Import), ..Plan::default() };
    let mut anchors = homes.iter().flat_map(|home| &home.log.anchor);
    plan.may_lack_writes = anchors.any(|anchor| anchor.boot != directory.boot);
    let overwrites_replicas = config.master_address().is_none() && !config.is_replicated();
    let is_strict = config.ringmaster.load_mismatched_files == MismatchedFiles::No;
    if directory.was_promoted && appendonly && overwrites_replicas && is_strict {
        return Err(refusal::promoted_early(&homes[0].files));
    }
    if let Some(log) = &directory.imported {
        plan.import_cut = log.cut(config)?;
    }
    let dumps = plan.complete_save(directory);
    let has_no_state = homes.iter().all(|home| home.role == Role::Unknown);
    let needed =
        Vec::from_iter(homes.iter().map(|home| !plan.imports && (home.role == Role::Owner || has_no_state)));
    let goes_back = directory.unfinished == Some(Operation::NewAofs);
    let were_turned_off = homes.iter().any(|home| home.log.was_turned_off);
    let is_between_aofs = |home: &&Home| home.has_previous_aof && !home.has_manifest;
    if let Some(home) = homes.iter().find(is_between_aofs).filter(|_| !goes_back) {
        return Err(refusal::lost_note(&home.files, &homes[0].files));
    }
    let are_all_outdated = homes.iter().all(|home| home.log.is_outdated);
    let member = |core: usize| {
        let Home { log, node, .. } = &homes[core];
        // An RDB file that says nothing about itself was put there on purpose.
        let is_restored = homes[core].aof().is_none() && dumps[core].is_some_and(|dump| dump.stamp == 0);
        // Its core has gone on with the same data, so the logs that go on too are incomplete without it.
        let is_outdated = log.is_outdated && (!log.has_disk_error || are_all_outdated);
        Member {
            history: &log.history,
            node,
            is_needed: needed[core] && !is_restored,
            is_outdated: is_outdated || were_turned_off || goes_back && homes[core].has_previous_aof,
        }
    };
    let members = Vec::from_iter((0..homes.len()).map(member));
    let has_later_save = has_later_save(directory, &dumps);
    let drops_aofs = drops_aofs(directory, config, &members, has_later_save)?;
    if appendonly && drops_aofs {
        probe::mark(Mark::LaterSaveReplacesAofs);
    }
    let loads_aofs = appendonly && !drops_aofs;
    if loads_aofs {
        plan.cuts = cut_logs(directory, config, members)?;
    }
    for (core, home) in homes.iter().enumerate() {
        plan.sources.push(match (home.aof().filter(|_| loads_aofs), dumps[core]) {
            (Some(_), _) => Source::Aof,
            (None, Some(_)) => Source::Dump,
            (None, None) => Source::Nothing,
        });
        let previous = if goes_back { Step::RestorePreviousAof } else { Step::RemovePreviousAof };
        plan.add(core, home.has_previous_aof, previous);
        let is_outdated = goes_back || were_turned_off || loads_aofs && has_later_save;
        plan.add(core, is_outdated && home.has_manifest, Step::MarkOutdated);
        plan.add(core, drops_aofs && home.aof().is_some(), Step::SetAofAside);
    }
    plan.add(0, goes_back, Step::EndGoingBack);
    plan.add(0, directory.was_promoted, Step::Remove(homes[0].files.promotion_mark()));
    let needs_save =
        plan.sources.iter().zip(needed).any(|(source, is_needed)| is_needed && *source != Source::Aof);
    if homes.len() > 1 && needs_save && config.ringmaster.load_mismatched_files != MismatchedFiles::AsIs {
        plan.check_save(directory, &dumps)?;
    }
    if let ([home], [Some(dump)], true) = (&homes[..], &dumps[..], needs_save) {
        let is_missing = |stamp: &u64| ![0, dump.stamp].contains(stamp) && !home.moved.contains(stamp);
        let warning = format!("{} has the keys of only one of several cores", home.files.dump.display());
        plan.add(0, dump.commit.iter().any(is_missing), Step::Warn(warning));
    }
    // An AOF that goes back further than after a crash no longer has all data of its snapshot.
    let is_repair = (!is_strict || homes.iter().any(|home| home.log.is_corrupt()))
        && plan.cuts.iter().any(|cut| !cut.files.is_empty());
    for (core, home) in homes.iter().enumerate() {
        let is_replaceable = home.is_dump_replaceable && dumps[core] == home.dump.as_ref();
        plan.kept_dumps.extend((is_repair && is_replaceable).then(|| home.files.dump.clone()));
        plan.add(core, appendonly && dumps[core].is_some() && !is_replaceable, Step::KeepDump);
        if !drops_aofs || home.aof().is_none() {
            plan.keep_unread_aof(core, home, appendonly);
        }
    }
    Ok(plan)
}

/// Whether `dumps` were saved with the AOF off, after its last write.
fn has_later_save(directory: &Directory, dumps: &[Option<&Holding>]) -> bool {
    let homes = &directory.homes;
    let written = homes.iter().map(|home| home.aof_written_us).max().unwrap_or(0);
    let is_later = |home: &Home, dump: &Holding| {
        // The note of a core comes after the save and is not synced, so a crash can lose it.
        let is_noted = home.is_dump_replaceable && home.dump.as_ref() == Some(dump);
        let has_aof = directory.last_save.iter().flatten().any(|it| it.has_aof && it.stamp == dump.stamp);
        dump.stamp > written && !is_noted && !has_aof
    };
    homes.len() > 1 && homes.iter().zip(dumps).any(|(home, dump)| dump.is_some_and(|it| is_later(home, it)))
}

/// Whether the AOFs give way to the last save. While the AOF is off, slots can move to a core that has none, or from a core
/// that is then removed with its AOF.
fn drops_aofs(
    directory: &Directory,
    config: &Config,
    members: &[Member<'_>],
    has_later_save: bool,
) -> Result<bool, Refusal> {
    let (homes, appendonly) = (&directory.homes, config.persistence.appendonly);
    // Those of an interrupted import would hide the snapshots of this one, once the AOF is turned on.
    if directory.unfinished == Some(Operation::Import) && !appendonly {
        return Ok(true);
    }
    let goes_back = directory.unfinished == Some(Operation::NewAofs);
    let with_aof = || homes.iter().filter(|home| home.aof().is_some());
    let was_off =
        goes_back || homes.iter().zip(members).all(|(home, it)| it.is_outdated || home.aof().is_none());
    if let Some(home) = with_aof().find(|home| home.is_leaving).filter(|_| was_off || has_later_save) {
        let may_drop = !appendonly || was_off && has_later_save;
        return may_drop.then_some(true).ok_or_else(|| refusal::needed_aof(&home.files, homes.len()));
    }
    let needed = || homes.iter().zip(members).filter(|(_, member)| member.is_needed).map(|(home, _)| home);
    let is_damaged = needed().any(|home| home.log.flaw.is_some() || home.log.is_corrupt());
    if !appendonly || !goes_back || is_damaged || with_aof().count() == 0 {
        return Ok(false);
    }
    let mut lacking = needed().filter(|home| home.aof().is_none());
    if has_later_save {
        return Ok(lacking.count() > 0 || aof::recover(members, Trust::Rewind).is_err());
    }
    // A start that has made the other AOFs from the same save has kept this file.
    match lacking.find(|home| home.dump.is_some() && !home.is_dump_replaceable) {
        Some(home) if config.ringmaster.load_mismatched_files != MismatchedFiles::AsIs => {
            Err(refusal::no_previous_aof(&home.files))
        }
        _ => Ok(false),
    }
}

/// Takes the AOFs back to the last state that they have in common.
fn cut_logs(
    directory: &Directory,
    config: &Config,
    mut members: Vec<Member<'_>>,
) -> Result<Vec<Cut>, Refusal> {
    let logs = || directory.homes.iter().map(|home| &home.log).enumerate();
    if let [home] = &directory.homes[..] {
        return Ok(vec![home.log.cut(config)?]);
    }
    let own = logs().map(|(core, log)| log.cut(config).map_err(|why| why.of_core(core)));
    let mut cuts: Vec<Cut> = own.collect::<Result<_, _>>()?;
    let trust = match config.ringmaster.load_mismatched_files {
        MismatchedFiles::AsIs => return Ok(cuts),
        MismatchedFiles::No if !logs().any(|(_, log)| log.is_corrupt()) => Trust::Crash(directory.boot),
        MismatchedFiles::No | MismatchedFiles::Rewind => Trust::Rewind,
    };
    if let Some((core, base)) = logs().find_map(|(core, log)| Some((core, log.foreign_base()?))) {
        return Err(refusal::foreign_base(base).of_core(core));
    }
    let mut places = match logs().find(|(_, log)| log.is_pinned) {
        Some((core, _)) => Err(Mismatch::Fixed { core: core as u16 }),
        None => aof::recover(&members, trust),
    }
    .map_err(|mismatch| refusal::mismatch(&mismatch, &directory.homes))?;
    // An outdated log holds no other back. But if all are, the AOF was turned off, which has reached one core after another.
    if directory.unfinished == Some(Operation::NewAofs) || members.iter().all(|member| member.is_outdated) {
        members.iter_mut().for_each(|member| member.is_outdated = false);
        places = aof::recover(&members, Trust::Rewind).unwrap_or(places);
    }
    for ((core, log), place) in logs().zip(places).filter_map(|(log, place)| Some((log, place?))) {
        if !config.persistence.aof_load_truncated {
            return Err(refusal::depends_on_sibling(&log.files[place.file].0, place.offset).of_core(core));
        }
        cuts[core] = Cut { is_for_sibling: true, ..log.cut_at(place) };
    }
    Ok(cuts)
}

impl Log {
    /// What must be cut off it, whatever other logs have.
    ///
    /// # Errors
    /// It cannot be read, or `config` does not allow the cut.
    pub fn cut(&self, config: &Config) -> Result<Cut, Refusal> {
        self.flaw.clone().map_or(Ok(()), Err)?;
        self.tail.iter().try_for_each(|tail| tail.check(config))?;
        Ok(self.end.map(|end| self.cut_at(end)).unwrap_or_default())
    }

    /// The base file, if another core has written it than the one that has begun the incremental files.
    fn foreign_base(&self) -> Option<&PathBuf> {
        let is_foreign = self.base_core? != self.first_anchor.as_ref()?.core;
        self.base.as_ref().filter(|_| is_foreign)
    }

    fn cut_at(&self, place: Place) -> Cut {
        let files = self.files.iter().enumerate().skip(place.file).rev();
        let files = files
            .map(|(i, (path, size))| (path.clone(), if i == place.file { place.offset } else { 0 }, *size));
        Cut { files: files.filter(|(_, length, size)| length < size).collect(), is_for_sibling: false }
    }
}

/// The newest of `dumps` that lists the files of its save, and its core.
fn newest_list<'a>(dumps: &[Option<&'a Holding>]) -> Option<(usize, &'a Holding)> {
    let listing = dumps.iter().enumerate().filter_map(|(core, dump)| Some((core, (*dump)?)));
    listing.filter(|(_, dump)| !dump.commit.is_empty()).max_by_key(|(_, dump)| dump.stamp)
}

impl Plan {
    fn add(&mut self, core: usize, is_due: bool, step: Step) {
        self.steps.extend(is_due.then_some((core, step)));
    }

    /// Gives the temporary files of a committed save their names, and deletes all others, including those of an AOF
    /// rewrite. Returns the RDB files after that.
    fn complete_save<'a>(&mut self, directory: &'a Directory) -> Vec<Option<&'a Holding>> {
        let mut dumps = Vec::from_iter(directory.homes.iter().map(|home| home.dump.as_ref()));
        let mut stamps = newest_list(&dumps).map(|(_, dump)| dump.commit.clone()).unwrap_or_default();
        stamps.extend(directory.last_save.iter().flatten().map(|entry| entry.stamp));
        for (core, home) in directory.homes.iter().enumerate() {
            for Dump { path, holding } in &home.temporary {
                if stamps.contains(&holding.stamp) && dumps[core].map_or(0, |old| old.stamp) < holding.stamp {
                    dumps[core] = Some(holding);
                    self.steps.push((core, Step::CompleteSave(path.clone())));
                } else {
                    self.steps.push((core, Step::Remove(path.clone())));
                }
            }
        }
        dumps
    }

    /// Checks that `dumps` have all data of one save. The manifest says which files these are. Each file also lists the
    /// others, so a backup needs no manifest.
    fn check_save(&mut self, directory: &Directory, dumps: &[Option<&Holding>]) -> Result<(), Refusal> {
        let (homes, manifest) = (&directory.homes, manifest::path_beside(&directory.homes[0].files.dump));
        let entries = directory.last_save.as_ref().map_err(|what| refusal::save_manifest(&manifest, what))?;
        let stamps = || dumps.iter().flatten().map(|dump| dump.stamp).filter(|stamp| *stamp > 0);
        let is_listed = |stamp: u64| entries.iter().any(|entry| entry.stamp == stamp);
        let is_in_use = stamps().any(is_listed);
        // Whether a sibling that loads its file of the last save needs that of `entry`, too.
        let has_given_slots = |entry: &Entry| {
            let mut siblings =
                homes.iter().zip(dumps).filter(|(_, dump)| dump.is_some_and(|dump| dump.stamp > 0));
            is_in_use
                && siblings.any(|(sibling, _)| entry.slots.iter().any(|slot| sibling.slots.contains(slot)))
        };
        // For each core: the stamp of its file, and whether that is needed.
        let (expected, witness): (Vec<(u64, bool)>, _) = match newest_list(dumps).filter(|_| !is_in_use) {
            None if dumps.iter().all(Option::is_none) => return Ok(()),
            None => (entries.iter().map(|entry| (entry.stamp, !entry.slots.is_empty())).collect(), &manifest),
            Some((_, dump))
                if !entries.is_empty() && entries.iter().all(|entry| entry.stamp < dump.stamp) =>
            {
                return Err(refusal::save_manifest(
                    &manifest,
                    "is older than the RDB files, or from another process",
                ));
            }
            Some((core, dump)) => {
                let what =
                    "does not name the RDB files, as after a restore. They are checked against each other.";
                self.steps.push((0, Step::Note(format!("{} {what}", manifest.display()))));
                (dump.commit.iter().map(|stamp| (*stamp, *stamp > 0)).collect(), &homes[core].files.dump)
            }
        };
        for (core, (stamp, is_needed)) in expected.into_iter().enumerate() {
            let is_present =
                stamps().any(|it| it == stamp) || homes.iter().any(|home| home.moved.contains(&stamp));
            let what = match dumps.get(core).copied().flatten().map(|dump| dump.stamp) {
                Some(found @ 1..) if stamp > 0 && found != stamp && !is_listed(found) => {
                    match found < stamp {
                        true => "is older than the others, or from another process",
                        false => "is newer than the others, or from another process",
                    }
                }
                _ if !is_needed || is_present => continue,
                Some(0) if entries.get(core).is_some_and(has_given_slots) => {
                    "has replaced the only file with the slots that this core has given to another since the last save"
                }
                Some(0) => {
                    let what = "does not say which save it belongs to. It is loaded in place of the one of the last save.";
                    self.steps
                        .push((core, Step::Warn(format!("{} {what}", homes[core].files.dump.display()))));
                    continue;
                }
                Some(_) => "is a copy of another core's",
                None => "is missing",
            };
            return Err(refusal::other_save(homes, core, what, witness, &manifest));
        }
        Ok(())
    }

    /// An AOF that is off stays where it is, as in Redis, so that a start with the other setting still finds it.
    fn keep_unread_aof(&mut self, core: usize, home: &Home, appendonly: bool) {
        let (old, folder) = (home.files.old_aof.display(), home.files.aof_folder.display());
        let unlisted = if home.has_manifest { &home.unlisted } else { &home.parts };
        self.add(core, !unlisted.is_empty(), Step::SetPartsAside(unlisted.clone()));
        if !home.parts.is_empty() {
            let warning = format!("{old} is not read: it was replaced by {folder}");
            self.add(core, home.has_manifest && home.has_old_aof, Step::Warn(warning));
        }
        if let Some(aof) = home.aof().filter(|_| !appendonly) {
            let what = "is not read, as appendonly is no. To load it instead, start with appendonly yes";
            self.steps.push((core, Step::Warn(format!("{} {what}", aof.display()))));
            self.add(core, home.has_manifest && !home.is_aof_kept, Step::KeepAof);
        }
    }
}
