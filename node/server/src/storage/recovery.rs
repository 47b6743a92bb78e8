//! At a start, before any core runs: makes sure that the files which the cores will load are of one state, and removes
//! what an interrupted save or rewrite has left.

use std::fs;
use std::path::{Path, PathBuf};

use cluster::Cluster;
use config::{Config, MismatchedFiles};
use runtime::allocator::uncounted;
use runtime::log::{notice, warning};

use crate::process::CoreLocation;
use crate::process::folders::folder;
use crate::storage::aof::recovery::Expected;
use crate::storage::folders::{DataFiles, unfinished_import_mark};
use crate::storage::rdb::dumps::Holding;
use crate::storage::rdb::files::TEMPORARY;
use crate::storage::{aof, rdb};

/// Call it when the folders are locked. `clusters` are the states of the cores.
///
/// # Errors
/// The files do not belong together, or are damaged. The message names the core and the file, and says what can be done.
pub fn recover_files(config: &Config, cores: &[CoreLocation], clusters: &[Cluster]) -> Result<(), String> {
    let homes: Vec<PathBuf> = cores.iter().map(|core| folder(config, core)).collect();
    if cores.len() > 1 {
        aof::replacement::recover(config, &homes)?;
        let (root, imports) =
            (Path::new(&config.general.dir), unfinished_import_mark(config, cores).exists());
        if imports && (config.persistence.appendonly || !DataFiles::of(config, root).dump.exists()) {
            aof::recovery::verify(config, root)?;
        }
        // Threads allocate what this one frees.
        uncounted(|| match_cores(config, &homes, clusters, imports))?;
    } else if config.persistence.appendonly {
        aof::recovery::verify(config, &homes[0])?;
    }
    for (home, cluster) in homes.iter().zip(clusters) {
        // Other processes may share the folder of a single core.
        let own = if cores.len() > 1 { String::new() } else { cluster.my_id().to_string() };
        remove_files(home, |name| {
            name.starts_with(TEMPORARY)
                && (name.ends_with(".rdb") || name.ends_with(".aof"))
                && name.contains(&own)
        });
        remove_files(home, |name| {
            name.starts_with(&format!("{}.manifest.", config.persistence.dbfilename))
                && name.ends_with(".tmp")
        });
        let (prefix, folder) = (&config.persistence.appendfilename, DataFiles::of(config, home).aof_folder);
        let is_own = |name: &str| {
            name == format!("{TEMPORARY}{prefix}.incr")
                || name.starts_with(&format!("{prefix}.manifest.")) && name.ends_with(".tmp")
        };
        remove_files(&folder, is_own);
    }
    Ok(())
}

/// An import that `begins_again` replaces whatever the cores load.
fn match_cores(
    config: &Config,
    homes: &[PathBuf],
    clusters: &[Cluster],
    begins_again: bool,
) -> Result<(), String> {
    let files: Vec<DataFiles> = homes.iter().map(|home| DataFiles::of(config, home)).collect();
    let (appendonly, mode) = (config.persistence.appendonly, config.ringmaster.load_mismatched_files);
    if mode != MismatchedFiles::No {
        warning!(
            "load-mismatched-files is set. Remove it after this start, or files that are damaged later are loaded too."
        );
    }
    // A replica gets its data from its master.
    let has_slots = |cluster: &Cluster| {
        !begins_again
            && cluster.myself().is_master()
            && (!cluster.myself().slots.is_empty() || cluster.has_open_slots())
    };
    let loads_rdb = |files: &DataFiles| !appendonly || files.aof().is_none();
    let is_restored = |files: &DataFiles| {
        loads_rdb(files) && files.dump.exists() && Holding::of_file(&files.dump).is_none()
    };
    let needs_rdb = files.iter().zip(clusters).any(|(files, cluster)| loads_rdb(files) && has_slots(cluster));
    let has_no_state = !begins_again
        && clusters.iter().all(|cluster| cluster.nodes().count() == 1 && cluster.myself().slots.is_empty());
    if appendonly {
        let expected = homes.iter().zip(&files).zip(clusters).map(|((home, files), cluster)| Expected {
            home: home.clone(),
            node: cluster.my_id().to_string(),
            is_needed: (has_slots(cluster) || has_no_state) && !is_restored(files),
        });
        aof::recovery::recover(config, &Vec::from_iter(expected))?;
    }
    if (needs_rdb || has_no_state && files.iter().any(loads_rdb)) && mode != MismatchedFiles::AsIs {
        rdb::recovery::check(&Vec::from_iter(files.into_iter().map(|files| files.dump)), clusters)?;
    }
    Ok(())
}

fn remove_files(folder: &Path, is_left_over: impl Fn(&str) -> bool) {
    for file in fs::read_dir(folder).into_iter().flatten().flatten() {
        if file.file_name().to_str().is_some_and(&is_left_over) && fs::remove_file(file.path()).is_ok() {
            notice!("Removed the temporary file {}", file.path().display());
        }
    }
}
