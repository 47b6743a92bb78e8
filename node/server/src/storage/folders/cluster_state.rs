//! Loads the `nodes.conf` of all cores at a start, and creates those of new cores.

use std::fs;
use std::path::{Path, PathBuf};

use cluster::Cluster;
use config::{Config, read_text, reason};
use runtime::clock;
use runtime::log::warning;

use crate::cluster_node::nodes_file_state::restore_lost;
use crate::cluster_node::quick_file;
use crate::process::folders::{OWN_FOLDER_CONFIG, cluster_file, lock_briefly};
use crate::process::{CoreLocation, own_address, random_u64, settings};
use crate::storage::folders::{first_start, is_locked, resize};

/// Brings the `nodes.conf` files in `dir` up to date after a crash. Call it before anything reads or moves them.
///
/// # Errors
/// A message that names the file and the reason.
pub fn recover(config: &Config) -> Result<(), String> {
    let root = Path::new(&config.general.dir);
    let _lock = lock_briefly(root)?;
    first_start::apply_pending(root)?;
    let folders = resize::idle_ports(root).into_iter().map(|port| root.join(port.to_string()));
    let files =
        folders.map(|folder| folder.join(OWN_FOLDER_CONFIG)).chain([root.join(&config.cluster.config_file)]);
    files.filter(|file| !is_locked(file)).try_for_each(|file| {
        quick_file::recover(&file)
            .map_err(|e| format!("{} cannot be written: {}", file.display(), reason(&e)))
    })
}

/// Loads the cluster state of each core from its `nodes.conf`. If no core has one and `bootstrap` is on, the cores form
/// a new cluster. Otherwise a core without a file starts as a new node, and joins the cluster of the others if there is
/// one.
pub fn load_clusters(config: &Config, locations: &[CoreLocation]) -> Result<Vec<Cluster>, String> {
    let now = clock::unix_ms();
    let configs =
        locations.iter().enumerate().map(|(i, location)| settings::cluster_config(config, i, location));
    let files: Vec<PathBuf> = locations.iter().map(|location| cluster_file(config, location)).collect();
    let fresh = |file: &PathBuf| has_no_state(file);
    if config.bootstraps() && files.iter().all(fresh) {
        let ip = own_address::configured(config).to_owned();
        let siblings = configs.map(|config| (ip.clone(), config)).collect();
        return Ok(cluster::bootstrap(siblings, &mut cluster_random(), now));
    }
    let loaded: Result<Vec<Cluster>, String> = configs
        .zip(&files)
        .map(|(config, file)| {
            if fresh(file) {
                return Ok(Cluster::new(config, cluster_random(), now));
            }
            let text = read_text(file).map_err(|e| format!("{} cannot be read: {e}", file.display()))?;
            Cluster::load(&text, config, cluster_random(), now).map_err(|e| {
                format!("Unrecoverable error: corrupted cluster config file {}: {e}", file.display())
            })
        })
        .collect();
    let mut loaded = loaded?;
    restore_lost(config, locations, &mut loaded, now)?;
    own_address::forget_old(config, &mut loaded);
    cluster::resolve_handovers(&mut loaded, now);
    let is_new: Vec<bool> = files.iter().map(fresh).collect();
    cluster::join_new_cores(&mut loaded, &is_new, now);
    Ok(loaded)
}

/// Makes up for a `bootstrap` that was missing at the first start, and returns whether it did.
pub fn bootstrap_late(config: &Config, cores: &mut Vec<Cluster>) -> bool {
    if !config.bootstraps() || cores.iter().any(|core| core.size() > 0) {
        return false;
    }
    let ip = own_address::configured(config);
    let reason = if !config.ringmaster.cluster_seeds.is_empty() && !config.is_replicated() {
        "this is not the first start, and the cluster-seeds may have the slots"
    } else if Cluster::bootstrap_unused(cores, ip, &mut cluster_random(), clock::unix_ms()) {
        return true;
    } else {
        "this server knows other nodes, or has been in a cluster"
    };
    warning!(
        "'bootstrap yes' is ignored, because {reason}. To create a new cluster, start with an empty dir."
    );
    false
}

fn has_no_state(file: &Path) -> bool {
    !fs::metadata(file).is_ok_and(|meta| meta.is_file() && meta.len() > 0)
}

/// Saves the cluster state of new cores. If the others know them, or if `all_changed`, the states of all cores are saved
/// at once.
pub fn save_new_cores(
    config: &Config,
    locations: &[CoreLocation],
    cores: &[&Cluster],
    all_changed: bool,
) -> Result<(), String> {
    let files = locations.iter().map(|location| cluster_file(config, location)).zip(cores);
    if !all_changed && !files.clone().any(|(file, core)| has_no_state(&file) && core.nodes().count() > 1) {
        let mut new = files.filter(|(file, _)| has_no_state(file));
        return new.try_for_each(|(file, core)| first_start::write(&file, &core.nodes_conf()));
    }
    first_start::write_together(
        config.general.dir.as_ref(),
        files.map(|(file, core)| (file, core.nodes_conf())),
    )
}

pub fn cluster_random() -> cluster::Random {
    cluster::Random::new(std::array::from_fn(|_| random_u64()))
}
