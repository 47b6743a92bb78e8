//! `indexes.ledger`. It exists while the process has peers, and its ledger has entries.

use std::cell::RefCell;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use ::search::ledger::Extract;
use config::{Config, durable, reason};
use runtime::executor;
use runtime::log::warning;

use super::State;
use crate::core::Core;
use crate::storage::folders::replace_file;

#[derive(Default)]
pub(super) struct Saves {
    /// The position that the file has; `None` without a file.
    saved: Option<u64>,
    /// The hash of its directory, which CONFIG SET can change.
    dir: u64,
    is_running: bool,
    has_failed: bool,
}

impl Saves {
    pub(super) fn has_failed(&self) -> bool {
        self.has_failed
    }
}

fn path(config: &Config) -> PathBuf {
    Path::new(&config.general.dir).join("indexes.ledger")
}

fn dir(config: &Config) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(&config.general.dir)
}

pub(super) fn load(config: &Config, state: &mut State) {
    let path = path(config);
    let outcome = match fs::read(&path).map(|bytes| Extract::read(&bytes)) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return,
        _ if state.is_alone() => durable::remove(&path).map_err(|e| reason(&e)),
        Err(e) => Err(reason(&e)),
        Ok(extract) => extract.map(|it| state.ledger.merge(it.entries)).ok_or("it is damaged".to_owned()),
    };
    if let Err(why) = outcome {
        warning!(
            "Ignoring {}: {why}. The data files and the other servers have the indexes.",
            path.display()
        );
    }
    (state.saves.saved, state.saves.dir) = (wanted(state), dir(config));
}

fn wanted(state: &State) -> Option<u64> {
    (!state.is_alone() && state.ledger.digest() != 0).then(|| state.ledger.position())
}

pub(super) fn is_due(state: &State) -> bool {
    state.saves.saved != wanted(state) || state.saves.has_failed
}

/// Waits until the file has the ledger as it is now, or that has failed.
pub(super) async fn save(core: &RefCell<Core>) {
    let (shared, path) = (core.borrow().shared.clone(), path(core.borrow().env.config()));
    let dir = dir(core.borrow().env.config());
    let (position, bytes) = loop {
        {
            let state = &mut *shared.indexes.lock();
            if !is_due(state) && (state.saves.dir == dir || wanted(state).is_none()) {
                return;
            }
            if !std::mem::replace(&mut state.saves.is_running, true) {
                break (wanted(state), state.ledger.extract(0));
            }
        }
        executor::sleep(Duration::from_millis(1)).await;
    };
    let outcome = match position {
        Some(_) => replace_file(&path, &bytes).await,
        None if path.exists() => durable::remove(&path),
        None => Ok(()),
    };
    let saves = Saves { saved: position, dir, is_running: false, has_failed: outcome.is_err() };
    let before = std::mem::replace(&mut shared.indexes.lock().saves, saves);
    if let Some(e) = outcome.err().filter(|_| !before.has_failed) {
        warning!(
            "Could not write {}: {}. Indexes cannot be changed here until a retry succeeds.",
            path.display(),
            reason(&e)
        );
    }
}
