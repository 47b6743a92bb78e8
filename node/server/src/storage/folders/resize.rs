//! A start with another `port` or with fewer `cores` than the folders in `dir` were made with.
//!
//! No data may be left unread without a word, and none is deleted. Several processes may share a `dir`, so folders
//! that a running process has locked are not looked at.

use std::fs;
use std::path::{Path, PathBuf};

use base::NodeId;
use cluster::{Cluster, Random};
use config::{Config, read_text};
use recovery::DataFiles;
use recovery::dumps::carry_over;
use runtime::clock;
use runtime::log::{notice, warning};

use crate::process::folders::OWN_FOLDER_CONFIG;
use crate::storage::folders::{self, rename};
use crate::storage::recover_files;

/// What stands between the port and the time in the name of a removed core's folder.
const REMOVED: &str = ".removed-";

/// Fits the folders to `count` cores. Returns the IDs of the cores that are gone, for [`forget`].
///
/// # Errors
/// Data would be left unread. The message names their folders.
pub fn fit_folders(config: &Config, count: usize) -> Result<Vec<NodeId>, String> {
    let (root, first) = (Path::new(&config.general.dir), usize::from(config.main_port()));
    let single = root.join(&config.cluster.config_file);
    let idle = idle_ports(root);
    let is_new = !folder(root, first).exists() && !single.exists();
    let is_shifted = idle.contains(&first) && idle.iter().any(|port| port + 1 == first);
    if is_shifted || (is_new && !idle.is_empty()) {
        let names: Vec<String> = idle.iter().map(usize::to_string).collect();
        return Err(format!(
            "{} holds the data of cores in the folders {}, but port is {first}. Folders are named by port: start with \
             port {}, or rename them so that the first is {first}{}",
            root.display(),
            names.join(", "),
            names[0],
            if is_new {
                ". If the first folder was lost, restore it; to start without its data, create it empty and set load-mismatched-files to as-is. A new node needs another dir"
            } else {
                ""
            },
        ));
    }
    let held = stored_cores(config);
    if held > count { remove_cores(config, first, count, held) } else { Ok(Vec::new()) }
}

/// The cores that earlier starts have removed and that `core` still knows, because such a start was interrupted.
fn left_over(config: &Config, core: &Cluster) -> Vec<NodeId> {
    let entries = fs::read_dir(&config.general.dir).into_iter().flatten().flatten();
    let removed = entries.filter(|entry| entry.file_name().to_string_lossy().contains(REMOVED));
    let ids = removed.filter_map(|entry| Some(load(&entry.path().join(OWN_FOLDER_CONFIG)).ok()?.my_id()));
    // A copy of the folder may have been started elsewhere.
    ids.filter(|id| core.find_node(*id).is_some_and(|node| node.slots.is_empty())).collect()
}

/// The number of cores that have folders from an earlier start. One that has lost its state file counts by its data.
pub fn stored_cores(config: &Config) -> usize {
    let root = Path::new(&config.general.dir);
    let idle = idle_ports(root);
    let has_data = |port| DataFiles::of(config, &folder(root, port)).present().next().is_some();
    let is_stored =
        |port: &usize| idle.contains(port) || (has_data(*port) && !folders::is_locked(&state(root, *port)));
    (usize::from(config.main_port())..).take_while(is_stored).count()
}

/// Takes the cores that are `gone` out of the cluster. Gossip tells the other nodes.
pub fn forget(config: &Config, cores: &mut [Cluster], gone: &[NodeId]) {
    // A removed core that is added again may get its old ID back from its siblings.
    let present: Vec<NodeId> = cores.iter().map(Cluster::my_id).collect();
    for core in cores {
        for id in gone.iter().chain(&left_over(config, core)).filter(|id| !present.contains(id)) {
            if core.find_node(*id).is_some()
                && let Err(e) = core.forget(id.as_str(), clock::unix_ms())
            {
                warning!("Failed to forget the removed core {id}: {e}");
            }
        }
    }
}

fn folder(root: &Path, port: usize) -> PathBuf {
    root.join(port.to_string())
}

fn state(root: &Path, port: usize) -> PathBuf {
    folder(root, port).join(OWN_FOLDER_CONFIG)
}

/// The ports whose folders hold the state of a core that does not run, in ascending order.
pub(super) fn idle_ports(root: &Path) -> Vec<usize> {
    let entries = fs::read_dir(root).into_iter().flatten().flatten();
    let ports = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<u16>().ok()).map(usize::from);
    let is_idle =
        |state: PathBuf| fs::metadata(&state).is_ok_and(|m| m.len() > 0) && !folders::is_locked(&state);
    let mut ports: Vec<usize> = ports.filter(|port| is_idle(state(root, *port))).collect();
    ports.sort_unstable();
    ports
}

/// Sets the folders of the cores from `count` to `held` aside, if none of these cores is needed.
fn remove_cores(config: &Config, first: usize, count: usize, held: usize) -> Result<Vec<NodeId>, String> {
    let root = Path::new(&config.general.dir);
    let idle = idle_ports(root);
    if let Some(port) = (first..first + held).find(|port| !idle.contains(port)) {
        return Err(format!(
            "The folder {} holds the data of {held} cores, but cores is {count}, and {} is missing. Start once with \
             cores {held}, or move the folders from {} on away",
            root.display(),
            state(root, port).display(),
            first + count
        ));
    }
    let cores = (0..held).map(|i| load(&state(root, first + i))).collect::<Result<Vec<_>, _>>()?;
    if let Some((i, reason)) =
        (count..held).find_map(|i| Some((i, reason_to_keep(&cores[i], &cores[..count])?)))
    {
        return Err(format!(
            "The folder {} holds the state of {held} cores, but cores is {count}, and the core in {} {reason}. Start with \
             cores {held} to do that",
            root.display(),
            first + i
        ));
    }
    // What a crash has left can be put right only while all folders are there.
    let homes = Vec::from_iter((first..first + held).map(|port| folder(root, port)));
    recover_files(config, &homes, &cores, count)?;
    // The last first, so that an interrupted start leaves no gap.
    for i in (count..held).rev() {
        let aside = root.join(format!("{}{REMOVED}{}", first + i, clock::unix_ms()));
        carry_over(&DataFiles::of(config, &folder(root, first + i)).dump, &folder(root, first))?;
        rename(&folder(root, first + i), &aside)?;
        notice!("Core {i} had no slots and is removed. Its files are in {}", aside.display());
    }
    Ok(cores[count..].iter().map(Cluster::my_id).collect())
}

fn load(file: &Path) -> Result<Cluster, String> {
    let text = read_text(file).map_err(|e| format!("{} cannot be read: {e}", file.display()))?;
    Cluster::load(&text, cluster::Config::default(), Random::from_number(1), clock::unix_ms())
        .map_err(|e| format!("Unrecoverable error: corrupted cluster config file {}: {e}", file.display()))
}

/// Why `core` is needed, and what ends that. After a crash, only the cores that `stay` may know of slots it was given.
fn reason_to_keep(core: &Cluster, stay: &[Cluster]) -> Option<&'static str> {
    let views = stay.iter().filter_map(|view| Some(&view.find_node(core.my_id())?.slots));
    // The core that gives a slot away saves last, so its file may still claim it.
    let newer =
        || stay.iter().map(Cluster::myself).filter(|taker| taker.config_epoch > core.myself().config_epoch);
    let is_taken = |slot| newer().any(|taker| taker.slots.contains(slot));
    if core.has_open_slots()
        || views.chain([&core.slots_with_doubts()]).any(|slots| !slots.iter().all(is_taken))
    {
        return Some("has slots: move them away first (CLUSTER MIGRATESLOTS)");
    }
    // A core that gives its last slot away may become a replica of the sibling that got it, which protects nothing.
    let master = core.node(core.myself().master?)?.id;
    stay.iter()
        .all(|sibling| sibling.my_id() != master)
        .then_some("is a replica: take it out first (redis-cli --cluster del-node)")
}
